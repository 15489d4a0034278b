//! The calls that differ between releases of the hub's core. `baseline/engine.rs` replaces this file for 0.5.0.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use hub_core::leader::proposals::{Facts, ProposalQueue};
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest, Publish, RolloutAction};
use hub_delivery::facts::Status;
use hub_delivery::{Bodies, Desired, Inputs, SourceGoals};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::{Digest, Object, Variables, Variant};

use crate::release::{SOURCE, Variants};

#[derive(Default)]
pub(crate) struct Store(BTreeMap<Digest, Arc<[u8]>>);

impl Store {
    pub(crate) fn add_variables(&mut self, variables: Variables) -> Digest {
        self.add(variables.encode())
    }

    pub(crate) fn add_variant(&mut self, variant: &Variant, objects: &[Object]) -> Result<Digest> {
        self.0.extend(objects.iter().map(|object| (object.digest, Arc::clone(&object.body))));
        Ok(self.add(variant.encode()))
    }

    fn add(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.0.insert(digest, body.into());
        digest
    }
}

impl Bodies for Store {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.get(digest).cloned()
    }
}

impl Facts for Store {}

pub(crate) fn start(_: &mut ProposalQueue) {}

pub(crate) fn publish(
    queue: &mut ProposalQueue,
    fleet: &Fleet,
    commit: &str,
    (variants, tables): (&Variants, &BTreeMap<u32, Digest>),
    policy: &Arc<RolloutPolicySpec>,
) {
    let bundles = variants.iter().map(|(name, variant)| {
        // The server, too, starts from the last head, so that the two share their memory.
        let mut wanted = fleet.bundle(name).map(|bundle| bundle.wanted.clone()).unwrap_or_default();
        tables
            .iter()
            .for_each(|(cluster, table)| wanted.put(*cluster, Some(Pair { variant: *variant, variables: *table })));
        let inputs = Inputs { is_edited: true, ..Inputs::default() };
        (name.clone(), Desired { wanted, inputs, policy: Arc::clone(policy), ..Desired::default() })
    });
    let goals = SourceGoals { bundles: bundles.collect(), ..SourceGoals::default() };
    queue
        .push_publication(Publish { source: SOURCE.into(), commit: commit.into(), ..Publish::default() }, goals.into());
}

pub(crate) fn approval(_: &Fleet, bundle: &str) -> Result<Command> {
    let action = RolloutAction::Approve { commit: None, wave: None };
    Ok(Command::Operator(OperatorRequest {
        groups: Vec::new(),
        request: bundle.into(),
        actor: "bench".into(),
        reason: String::new(),
        action: OperatorAction::Rollout { bundle: bundle.into(), goal: None, action },
        answer: None,
    }))
}

pub(crate) fn next(queue: &mut ProposalQueue, fleet: &Fleet, store: &Store, unix_millis: u64) -> Option<Entry> {
    Some(queue.next(fleet, store, unix_millis)?.entry)
}

/// The first clusters that have been given the release, and have not reported on it.
pub(crate) fn updating(fleet: &Fleet, bundle: &str, count: usize) -> Vec<u32> {
    let fresh = fleet.bundle(bundle).map(|bundle| bundle.with_status(Status::Fresh));
    fresh.into_iter().flatten().take(count).collect()
}
