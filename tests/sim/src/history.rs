//! The sequence of durable ledger roots of each cluster, and how many of them the spoke knows to be durable. Built from
//! the stored records, not from the spoke's memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::assign::{self, Entry};
use proto_model::{Digest, Fence, Identity, Settings};
use spoke_core::ledger::inventory::Inventory;
use spoke_core::ledger::suspension::Suspensions;
use spoke_core::ledger::trial::Trial;
use spoke_core::ledger::{Ledger, ROOT_KEY};

use crate::bodies::{Bodies, Expected};

#[derive(Clone, Debug, Default)]
pub struct Root {
    pub fence: Fence,
    /// The digest over the entries that the hub assigned.
    pub root: Digest,

    /// The entries in effect.
    pub entries: BTreeMap<String, Entry>,
    pub trials: BTreeMap<String, Trial>,
    /// Suspensions set at the hub.
    pub suspensions: Suspensions,
    /// Suspensions set locally at the cluster.
    pub local_suspensions: Suspensions,
}

/// The current and past states of one cluster's ledger.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Durable roots, oldest first.
    pub roots: Vec<Root>,
    /// A lower bound on the number of roots that the spoke knows to be durable.
    pub acknowledged: usize,
    /// Durable inventories, by bundle.
    pub inventories: BTreeMap<String, Inventory>,
}

impl History {
    /// Records a durable write, or a deletion if `bytes` is `None`.
    pub(crate) fn record(&mut self, key: &str, bytes: Option<&[u8]>) -> Result<(), String> {
        if let Some(bundle) = Inventory::bundle_of(key) {
            match bytes {
                Some(bytes) => {
                    let inventory = Inventory::decode(bytes, bundle).map_err(|error| error.to_string())?;
                    self.inventories.insert(bundle.to_owned(), inventory);
                }
                None => {
                    self.inventories.remove(bundle);
                }
            }
        }
        if key == ROOT_KEY
            && let Some(bytes) = bytes
        {
            let ledger = Ledger::decode(bytes).map_err(|error| error.to_string())?;
            let assigned = ledger.assigned().into_iter().map(|(name, entry)| (name, entry.digest())).collect();
            let root = assign::root(&assigned);
            let Ledger { fence, entries, trials, hub_suspensions: suspensions, suspensions: suspensions_here, .. } =
                ledger;
            self.roots.push(Root { fence, root, entries, trials, suspensions, local_suspensions: suspensions_here });
        }
        Ok(())
    }

    /// Marks all roots as acknowledged to the spoke.
    pub(crate) fn acknowledge(&mut self) {
        self.acknowledged = self.roots.len();
    }

    /// Roots that the spoke may be acting on: the newest that it knows of, and those after it.
    pub fn current(&self) -> &[Root] {
        &self.roots[self.first_current()..]
    }

    /// The index of the first of [`Self::current`].
    #[must_use]
    pub fn first_current(&self) -> usize {
        self.acknowledged.saturating_sub(1).min(self.roots.len())
    }

    /// The index of the first root in the unbroken run, ending at `root`, in which the bundle's entry is unchanged.
    #[must_use]
    pub fn unchanged_since(&self, bundle: &str, root: &Root) -> usize {
        let is_other = |other: &Root| other.entries.get(bundle) != root.entries.get(bundle);
        let last = self.roots.iter().rposition(|other| std::ptr::eq(other, root));
        let before = self.roots.iter().take(last.unwrap_or_default()).rposition(is_other);
        before.map_or(0, |at| at + 1)
    }

    #[must_use]
    pub fn last(&self) -> Option<&Root> {
        self.roots.last()
    }

    /// Whether any root that the spoke may act on gives a bundle this identity with this content.
    #[must_use]
    pub fn assigns(&self, bodies: &Bodies, bundle: &str, identity: &Identity, payload: &str) -> bool {
        self.current().iter().any(|root| {
            expected(bodies, root.entries.get(bundle))
                .is_some_and(|all| all.get(identity).is_some_and(|object| payload_matches(&object.text, payload)))
        })
    }
}

/// Whether an applied payload matches the expected text. Empty parts match, because the spoke omits contested fields.
fn payload_matches(text: &str, payload: &str) -> bool {
    text.split('/').zip(payload.split('/')).all(|(wanted, sent)| sent.is_empty() || sent == wanted)
}

/// The bundle settings of a ledger entry.
#[must_use]
pub(crate) fn settings(bodies: &Bodies, entry: Option<&Entry>) -> Option<Settings> {
    match entry? {
        Entry::Run(run) => bodies.settings(&run.variant),
        Entry::Remove(_) => None,
    }
}

/// The objects that a ledger entry should produce.
#[must_use]
pub(crate) fn expected(bodies: &Bodies, entry: Option<&Entry>) -> Option<Arc<Expected>> {
    match entry? {
        Entry::Run(run) => bodies.expected(&run.variant, &run.variables),
        Entry::Remove(_) => None,
    }
}
