//! `src/engine.rs` for the hub's core of 0.5.0. Only `make bench-engine` compiles it.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use hub_core::leader::proposals::ProposalQueue;
use hub_core::planner::facts::InMemoryFacts;
use hub_core::publish::{DesiredBundle, Head};
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest, RolloutAction};
use hub_desired::desired::VariantMeta;
use hub_desired::goal::Pair;
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::{Digest, Object, Variables, Variant};
use roaring::RoaringBitmap;

use crate::release::{SOURCE, Variants};

#[derive(Default)]
pub(crate) struct Store(InMemoryFacts);

impl Store {
    pub(crate) fn add_variables(&mut self, variables: Variables) -> Digest {
        let digest = variables.digest();
        self.0.add_variables(digest, Arc::new(variables));
        digest
    }

    pub(crate) fn add_variant(&mut self, variant: &Variant, objects: &[Object]) -> Result<Digest> {
        let digest = Digest::of(&variant.encode());
        self.0.add_variant(digest, VariantMeta::of(&variant.settings, objects)?);
        Ok(digest)
    }
}

pub(crate) fn start(queue: &mut ProposalQueue) {
    queue.push(Command::Level(hub_desired::feature::LEVEL));
}

pub(crate) fn publish(
    queue: &mut ProposalQueue,
    fleet: &Fleet,
    commit: &str,
    (variants, tables): (&Variants, &BTreeMap<u32, Digest>),
    policy: &Arc<RolloutPolicySpec>,
) {
    let mut users = BTreeMap::<Digest, RoaringBitmap>::new();
    tables.iter().for_each(|(cluster, table)| _ = users.entry(*table).or_default().insert(*cluster));
    let bundles = variants.iter().map(|(name, variant)| {
        let goal = users.iter().map(|(table, own)| (Pair { variant: *variant, variables: *table }, own.clone()));
        (name.clone(), DesiredBundle { policy: Some(Arc::clone(policy)), goal: goal.collect(), ..DesiredBundle::default() })
    });
    let head = Head { source: SOURCE.into(), commit: commit.into(), bundles: bundles.collect(), ..Head::default() };
    hub_core::publish::publish(fleet, &head).into_iter().for_each(|command| queue.push(command));
}

pub(crate) fn approval(fleet: &Fleet, bundle: &str) -> Result<Command> {
    let action = RolloutAction::Approve { wave: 0 };
    let goal = fleet.action_digest(fleet.bundles().get(bundle).context("no such bundle")?, &action);
    Ok(Command::Operator(OperatorRequest {
        groups: Vec::new(),
        request: bundle.into(),
        actor: "bench".into(),
        reason: String::new(),
        action: OperatorAction::Rollout { bundle: bundle.into(), goal, action },
    }))
}

pub(crate) fn next(queue: &mut ProposalQueue, fleet: &Fleet, store: &Store, unix_millis: u64) -> Option<Entry> {
    Some(queue.next(fleet, &store.0, &Guard::default(), unix_millis)?.entry)
}

pub(crate) fn updating(fleet: &Fleet, bundle: &str, count: usize) -> Vec<u32> {
    let rollout = fleet.bundles().get(bundle).and_then(|bundle| bundle.rollout.as_ref());
    rollout.into_iter().flat_map(|rollout| rollout.unhealthy.keys().copied()).take(count).collect()
}
