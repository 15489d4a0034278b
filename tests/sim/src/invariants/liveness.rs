//! Rule 19: once faults stop, every reachable spoke reaches its generation, the fleet settles, and all writes stop.

use std::collections::BTreeSet;

use proto_model::delta::ToHub;
use proto_model::{Health, Identity, Sync};
use spoke_core::port::Op;

use super::{Context, Invariant, Occurrence, owners};
use crate::bodies::payload;
use crate::world::World;

/// Checks that nothing is written during the quiet period.
#[derive(Debug, Default)]
pub struct NoWritesWhenSettled {
    is_quiet: bool,
}

impl Invariant for NoWritesWhenSettled {
    fn name(&self) -> &'static str {
        "liveness"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        let violation = |write: String| Err(format!("after the fleet had settled, {write}"));
        match seen {
            Occurrence::QuietStarted => self.is_quiet = true,
            Occurrence::QuietEnded => self.is_quiet = false,
            _ if !self.is_quiet => {}
            Occurrence::Applied { entry, .. } => {
                return violation(format!("the log received an entry: {:?}", entry.commands));
            }
            Occurrence::RequestSent {
                cluster,
                op: op @ (Op::Apply { .. } | Op::Delete { .. } | Op::Patch { .. } | Op::EnsureNamespace(_)),
            } => {
                return violation(format!("{cluster} sent {op:?}"));
            }
            Occurrence::Durable { cluster, key, .. } => {
                return violation(format!("{cluster} wrote {key} to its ledger"));
            }
            Occurrence::SpokeSent { cluster, message: ToHub::Report(report) } => {
                return violation(format!("{cluster} reported {report:?}"));
            }
            _ => {}
        }
        Ok(())
    }
}

/// The reasons why the world has not settled. Clusters are inspected only once the hub considers them settled.
#[must_use]
pub fn unsettled(world: &World) -> Vec<String> {
    let hub = unsettled_hub(world);
    if !hub.is_empty() {
        return hub;
    }
    world.fleet().iter().flat_map(|fleet| fleet.clusters().keys()).flat_map(|name| differences(world, name)).collect()
}

/// The reasons that are visible in the hub's state.
fn unsettled_hub(world: &World) -> Vec<String> {
    let mut out = Vec::new();
    let Some(fleet) = world.fleet() else { return vec!["the hub has no leader".into()] };
    out.extend(world.lagging_replicas().into_iter().map(|replica| format!("replica {replica} is behind")));
    for (cluster, all) in fleet.suspensions() {
        out.push(format!("{cluster} is suspended: {all:?}"));
    }
    for (name, bundle) in fleet.bundles() {
        if !bundle.is_at_goal() {
            let off: Vec<u32> = bundle.goal().keys().copied().filter(|cluster| !bundle.has_goal(*cluster)).collect();
            let (holds, rollout) = (world.holds(name), bundle.rollout.as_deref());
            out.push(format!("{name} is not at its goal in {off:?}; holds: {holds:?}; rollout: {rollout:?}"));
        }
        if let Some(rollout) = bundle.rollout.as_ref().filter(|rollout| rollout.is_in_progress()) {
            out.push(format!("the rollout of {name} is {:?} at {:?}", rollout.state, rollout.current));
        }
        if bundle.goals.queued().is_some()
            || bundle.goals.pinned().is_some()
            || bundle.goals.latest_goal() != bundle.goals.wanted().0
        {
            out.push(format!("{name} does not follow Git: pinned {:?}", bundle.goals.pinned()));
        }
        if !bundle.assignments.removing().0.is_empty() {
            out.push(format!("{name} is still being removed from {:?}", bundle.assignments.removing().0));
        }
        for number in bundle.assigned().keys() {
            let (sync, health) = (bundle.reports.sync(*number), bundle.reports.health(*number));
            if !bundle.reports.is_settled(*number) || (sync, health) != (Sync::Applied, Health::Healthy) {
                let unseen = bundle.reports.unconfirmed().get(number);
                out.push(format!(
                    "{name} in cluster {number} is {sync} and {health}, unseen {unseen:?}: {:?}",
                    world.problems(*number, name)
                ));
            }
            if bundle.reports.drifted().contains(*number) {
                out.push(format!("{name} in cluster {number} is drifted"));
            }
        }
    }
    for (name, known) in fleet.clusters() {
        if known.leaving.is_some() {
            out.push(format!("{name} is still leaving"));
        }
        if !world.is_current(name) {
            out.push(format!("{name} did not reach its generation"));
        }
    }
    out
}

/// The differences between a cluster and its durable ledger.
#[must_use]
pub fn differences(world: &World, cluster: &str) -> Vec<String> {
    let mut out = Vec::new();
    let Some(state) = world.state(cluster) else { return out };
    let Some(last) = world.ledger(cluster).and_then(|ledger| ledger.last()) else {
        return out;
    };
    let mut wanted: BTreeSet<(String, Identity)> = BTreeSet::new();
    for (bundle, entry) in &last.entries {
        let Some(all) = crate::history::expected(world.bodies(), Some(entry)) else { continue };
        for (identity, expected) in &*all {
            wanted.insert((bundle.clone(), identity.clone()));
            match state.object(identity) {
                // A finished Job may have been removed.
                None if identity.kind.is("batch", "Job") => {}
                // Objects without an owner label are not watched, only polled rarely.
                None if expected.is_create_only && world.is_unlabelled(cluster, identity) => {}
                None => out.push(format!("{cluster} lacks {identity} of {bundle}")),
                // A create-only object may have any content and any creator.
                Some(_) if expected.is_create_only => {}
                Some(live) if payload(&live) != expected.text => {
                    let (is, text) = (payload(&live), &expected.text);
                    out.push(format!("{cluster} has {identity} of {bundle} as {is}, not as {text}"));
                }
                Some(live) if expected.data.as_ref().is_some_and(|data| live.get("data") != Some(data)) => {
                    out.push(format!("{cluster} has unexpected data in {identity} of {bundle}"));
                }
                Some(live) if !owners(&live).contains(bundle) => {
                    out.push(format!("{identity} of {bundle} in {cluster} has no owner label"));
                }
                Some(_) => {}
            }
        }
    }
    for identity in state.identities() {
        let Some(live) = state.object(identity) else { continue };
        let is_wanted = |bundle: &String| wanted.contains(&(bundle.clone(), identity.clone()));
        let labelled_owners = owners(&live);
        if !labelled_owners.is_empty() && !labelled_owners.iter().any(is_wanted) && !world.is_copy(cluster, identity) {
            out.push(format!("{cluster} still has {identity} of {labelled_owners:?}"));
        }
    }
    out
}
