//! Connects a bundle's plan to its rollout, which decides whose turn it is.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use hub_desired::removals::Removals;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use super::cluster_index::ClusterIndex;
use super::decision::{Reason, Route};
use super::inputs::{PlannerInputs, Windowed};
use super::succession;
use crate::planner::guard::Facts;
use crate::planner::rollout::{self, Evaluation, RolloutInputs};
use crate::state::{Bundle, Fleet};

/// Evaluates the bundle's rollout, if it has one, and returns the fleet time at which to do so again.
pub(super) fn evaluate_plan(
    fleet: &Fleet,
    inputs: &PlannerInputs,
    clusters: &ClusterIndex,
    plan: &mut BundlePlan<'_>,
) -> Option<u64> {
    let bundle = plan.bundle;
    let rollout = bundle.rollout.as_deref()?;
    let reverted = succession::reverted(fleet, plan);
    plan.holds.set(Reason::Reverted, if rollout.ignores_revert() { RoaringBitmap::new() } else { reverted.clone() });
    let members = &*plan.members;
    // A completed removal counts as healthy.
    let removed = (&(&rollout.moved.0 - &members.deployed) - &members.targeted) - &bundle.removing.0;
    let observing = plan.holds.of(Reason::Observing);
    let Windowed { open, closed } = inputs.windowed(&rollout.policy, members.waves());
    let rollout_inputs = RolloutInputs {
        groups: members.groups(),
        off_goal: &(&members.off_goal | &observing),
        targeted: &members.targeted,
        handed_over: &plan.handed_over(),
        holds: &plan.holds,
        connectivity: &inputs.connectivity,
        healthy: &((bundle.passing() - &clusters.unsynced) | removed),
        apply_failed: &bundle.apply_failed(),
        failing: &bundle.failing(),
        has_waiting_fix: fleet.delivery().has_waiting_fix(bundle),
        window_closed: &closed,
        now_millis: inputs.now_millis,
    };
    let Evaluation { mut steps, start, holds, again_at_millis } = rollout::evaluate(rollout, &rollout_inputs);
    steps.extend(succession::revert_step(rollout, reverted));
    let mut first_observed = (&observing & &members.off_goal) - &members.deployed;
    if rollout.turns.is_some() && !bundle.proven.is_empty() {
        first_observed.clear();
    }
    let is_taken_over = |removals: &Removals| !removals.transferred.is_empty() && removals.pending_owners.is_empty();
    let relabelled = plan
        .removals
        .iter()
        .filter(|(cluster, removals)| is_taken_over(removals) && plan.joint_route(**cluster) == Route::Relabel);
    plan.requested = BTreeMap::from([
        (holds.goal_route(), start),
        (Route::Relabel, relabelled.map(|(cluster, _)| *cluster).collect()),
        (Route::ClusterRemoval, &clusters.leaving & &members.off_goal),
        // It is compared with what the old tool has already deployed from the same commit.
        (Route::Observe, observing & &members.off_goal),
        (Route::FirstObserve, first_observed),
    ]);
    plan.holds = holds;
    // A rollout from before a hub recovery takes no steps.
    plan.steps = if bundle.stale || plan.withdrawn_in.is_some() { Vec::new() } else { steps };
    plan.in_window = open;
    again_at_millis
}

/// Checks that a bundle can be rolled back to a revision or release. The error is meant for the operator.
pub fn check_rollback(fleet: &Fleet, facts: &impl Facts, bundle: &Bundle, to: &Digest) -> Result<(), String> {
    let target = fleet.rollback_target(bundle, to);
    let target = target.ok_or_else(|| format!("release {} is no longer in the history", to.short()))?;
    let is_unchanged = target.pairs.iter().all(|(cluster, pair)| fleet.assigned(bundle, *cluster) == Some(*pair));
    if let Some(cluster) = target
        .unreached
        .min()
        .and_then(|number| fleet.names().get(&number))
        .filter(|_| is_unchanged && !bundle.is_rolling_back())
    {
        return Err(format!(
            "commit {:.8} has neither run in {cluster} nor passed its wave, and no other cluster would change; name a commit whose rollout completed, or revert to this one in Git",
            target.commit
        ));
    }
    let pairs: BTreeSet<Pair> = target.pairs.into_iter().map(|(_, pair)| pair).collect();
    match pairs.iter().all(|pair| facts.has_all_variables(pair)) {
        true => Ok(()),
        false => Err(format!(
            "release {} uses variables that the hub does not have for every cluster; revert to it in Git instead",
            target.release.short()
        )),
    }
}
