//! Checks that a release that failed in a cluster is not assigned to it again, by any commit, without an operator
//! request. A failed release that no cluster runs or last ran successfully is not assigned to newly joined clusters
//! either.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::command::{Command, Entry, OperatorAction, Pair, RolloutAction};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Fleet};
use proto_model::Digest;

use super::{Context, Invariant, Occurrence, pacing};

/// The name of the simulated operator.
pub(crate) const OPERATOR: &str = "ann";

/// Tracks failed releases by bundle and cluster.
#[derive(Debug, Default)]
pub struct NoAutoRetry {
    failed: BTreeMap<String, BTreeSet<(u32, Pair)>>,
    /// By bundle, cluster and variant: whether the cluster was settled when it was last seen on that variant.
    last_settled: BTreeMap<String, BTreeMap<(u32, Digest), bool>>,
}

/// Bundles that the operator retries or rolls back in this entry.
fn retried_by_operator(entry: &Entry) -> impl Iterator<Item = &String> {
    entry.commands.iter().filter_map(|command| match command {
        Command::Operator(act) if act.actor == OPERATOR => match &act.action {
            OperatorAction::Rollout {
                bundle,
                action: RolloutAction::Retry { .. } | RolloutAction::RollBack { .. },
                ..
            } => Some(bundle),
            _ => None,
        },
        _ => None,
    })
}

/// A bundle's rollout after the steps of an entry.
fn rollout_after(name: &str, bundle: &Bundle, entry: &Entry, clock_millis: u64) -> Option<Rollout> {
    let mut rollout = bundle.rollout.as_deref()?.clone();
    for command in &entry.commands {
        if let Command::Move(moves) = command
            && moves.bundle == name
        {
            pacing::apply_steps(&mut rollout, moves, clock_millis);
        }
    }
    Some(rollout)
}

impl NoAutoRetry {
    /// Records whether each cluster is settled on its assigned variant.
    fn record_health(&mut self, entry: &Entry, after: &Fleet) {
        if !entry.commands.iter().any(|command| matches!(command, Command::Observe(_))) {
            return;
        }
        for (name, bundle) in &after.bundles {
            // A replaced cluster has not yet reported on its predecessor's assignments.
            let clusters = bundle.assigned.keys().copied().filter(|cluster| !bundle.unconfirmed.contains_key(cluster));
            let last = clusters.filter_map(|cluster| {
                Some(((cluster, after.assigned(bundle, cluster)?.variant), bundle.is_settled(cluster)))
            });
            self.last_settled.entry(name.clone()).or_default().extend(last);
        }
    }

    /// Records the failures of rollouts that this entry replaces.
    fn record_failures(&mut self, entry: &Entry, before: &Fleet, after: &Fleet) {
        for (name, previous) in &before.bundles {
            let Some(current) = after.bundles.get(name) else { continue };
            let number = |bundle: &Bundle| bundle.rollout.as_ref().map(|rollout| rollout.number);
            if number(previous) == number(current) {
                continue;
            }
            let Some(rollout) = rollout_after(name, previous, entry, after.clock_millis) else { continue };
            if matches!(rollout.state, State::Failed(_)) {
                let had = |cluster: u32| Some((cluster, before.pair_of(previous.assigned.get(&cluster).copied())?));
                self.failed.entry(name.clone()).or_default().extend(rollout.failed.0.iter().filter_map(had));
            }
        }
    }

    fn check(&self, entry: &Entry, before: &Fleet, after: &Fleet) -> Result<(), String> {
        for command in &entry.commands {
            let Command::Move(moves) = command else { continue };
            let (Some(bad), Some(previous)) = (self.failed.get(&moves.bundle), before.bundles.get(&moves.bundle))
            else {
                continue;
            };
            for (pair, clusters) in &moves.fallbacks {
                let mut last = self.last_settled.get(&moves.bundle).into_iter().flatten();
                let is_healthy = last.any(|((_, variant), is_healthy)| *is_healthy && *variant == pair.variant);
                if !is_healthy && bad.iter().any(|(_, failed)| failed.variant == pair.variant) {
                    return Err(format!(
                        "a failed release of {} was assigned to the new clusters {clusters:?}, but no \
                             cluster has run it successfully",
                        moves.bundle
                    ));
                }
            }
            let given = moves
                .clusters
                .0
                .iter()
                .filter_map(|cluster| Some((cluster, before.pair_of(previous.goal.get(&cluster).copied())?)));
            let again = given.filter(|assignment| bad.contains(assignment)).map(|(cluster, _)| cluster).next();
            if let Some(cluster) = again.filter(|_| previous.rollout.is_some() && previous.pinned.is_none()) {
                let number = after
                    .bundles
                    .get(&moves.bundle)
                    .and_then(|current| current.rollout.as_ref())
                    .map(|rollout| rollout.number);
                return Err(format!(
                    "a failed release of {} was assigned to cluster {cluster} again by rollout {number:?}, \
                         without an operator request",
                    moves.bundle
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for NoAutoRetry {
    fn name(&self) -> &'static str {
        "no_auto_retry"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Applied { entry, before, after } => {
                self.check(entry, before, after)?;
                self.record_health(entry, after);
                self.record_failures(entry, before, after);
                retried_by_operator(entry).for_each(|bundle| drop(self.failed.remove(bundle)));
                // A bundle without a policy has no rollout that could fail.
                let has_policy = |name: &String| after.bundles.get(name).is_some_and(|bundle| bundle.rollout.is_some());
                self.failed.retain(|name, _| has_policy(name));
            }
            // The backup may predate the failure.
            Occurrence::Recovered => self.failed.clear(),
            _ => {}
        }
        Ok(())
    }
}
