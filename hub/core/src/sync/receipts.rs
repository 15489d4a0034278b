//! Keeps a spoke's receipts up to date. A stream remembers eight bytes of each.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use proto_model::receipt;

use crate::state::command::{Moment, Receipt};
use crate::state::{Cluster, Fleet, passed_release};

/// Receipts for the server to seal and send.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IssuedReceipts {
    /// By bundle, each with its id.
    pub receipts: BTreeMap<String, (u64, Receipt)>,
    /// Whether they replace those of all other bundles too.
    pub is_complete: bool,
}

/// The receipts of one stream.
#[derive(Debug)]
pub(super) struct Receipts {
    /// The sum from the spoke's Hello, until it has been compared.
    announced: Option<u64>,
    /// The ids that the spoke has or is about to get, sorted.
    ids: Box<[u64]>,
    unsent: Option<Box<IssuedReceipts>>,
}

impl Receipts {
    pub(super) fn new(announced: u64) -> Self {
        Self { announced: Some(announced), ids: Box::default(), unsent: None }
    }

    pub(super) fn update(&mut self, fleet: &Fleet, known: &Cluster) {
        // Until the resume, the operator may still restore another backup, which needs the receipts as they are.
        if fleet.recovery().is_some() || !fleet.is_resynced(known) {
            return;
        }
        let issued = Moment { epoch: fleet.epoch(), revision: fleet.revision() };
        let own = fleet.bundles().iter().filter(|(_, bundle)| bundle.assigned().contains_key(&known.number));
        let mut current = Vec::from_iter(own.map(|(name, bundle)| {
            let facts = (fleet.bundle_facts(bundle), fleet.cluster_facts(bundle, known.number));
            // Another version may hash differently, and then only sends the receipts again.
            let mut hasher = DefaultHasher::new();
            (name, &facts).hash(&mut hasher);
            (hasher.finish(), name, bundle, facts)
        }));
        current.sort_unstable_by_key(|(id, ..)| *id);
        let ids: Box<[u64]> = current.iter().map(|(id, ..)| *id).collect();
        let is_complete = match self.announced.take() {
            Some(sum) if sum == receipt::sum(ids.iter().copied()) => return self.ids = ids,
            Some(_) => true,
            None => ids.len() < self.ids.len(),
        };
        current.retain(|(id, ..)| is_complete || self.ids.binary_search(id).is_err());
        self.ids = ids;
        if is_complete {
            self.unsent = Some(Box::new(IssuedReceipts { is_complete, ..IssuedReceipts::default() }));
        }
        for (id, name, state, (bundle, cluster)) in current {
            let receipt = Receipt { issued, bundle, cluster, passed: passed_release(state) };
            self.unsent.get_or_insert_default().receipts.insert(name.clone(), (id, receipt));
        }
    }

    pub(super) fn take_unsent(&mut self) -> Option<Box<IssuedReceipts>> {
        self.unsent.take()
    }
}
