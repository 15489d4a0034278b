//! Rule 19: once faults stop, every reachable spoke reaches its generation, the fleet settles, and all writes stop.

use std::collections::BTreeSet;

use hub_delivery::facts::{Bundle, Status};
use hub_desired::goal::Pair;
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
        out.extend(unsettled_bundle(world, name, bundle));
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

/// A rename changes no object, so a cluster can be settled with another pair than Git's head gives it.
fn unsettled_bundle(world: &World, name: &str, bundle: &Bundle) -> Vec<String> {
    let objects = |pair: Option<Pair>| world.bodies().of_pair(&pair?);
    let mut out = Vec::new();
    for cluster in bundle.wanted.clusters() | bundle.assigned() {
        if objects(bundle.wanted.get(cluster)) != objects(bundle.released(cluster)) {
            out.push(format!("{name} is not at Git's head in cluster {cluster}; holds: {:?}", world.holds(name)));
        }
    }
    for (name, entries) in &bundle.entries {
        for cluster in entries.generations.keys().copied() {
            let works = entries.has(cluster, Status::Sync(Sync::Applied))
                && entries.has(cluster, Status::Health(Health::Healthy));
            let is_busy =
                [Status::Removing, Status::Drifted, Status::Stray].iter().any(|status| entries.has(cluster, *status));
            if !works || is_busy {
                let status =
                    Vec::from_iter(entries.status.iter().filter(|(_, all)| all.contains(cluster)).map(|(own, _)| own));
                out.push(format!("{name} in cluster {cluster} is {status:?}: {:?}", world.problems(cluster, name)));
            }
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
