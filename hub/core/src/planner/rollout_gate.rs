//! Connects a bundle's plan to its rollout, which decides which of the eligible clusters may move now.

use std::collections::BTreeSet;

use proto_model::Digest;
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use super::cluster_index::ClusterIndex;
use super::inputs::{PlannerInputs, Windowed};
use crate::planner::guard::Facts;
use crate::planner::rollout::{self, Candidate, Evaluation, GroupMembers, RolloutInputs};
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::state::command::Pair;
use crate::state::rollout::State;
use crate::state::{Bundle, Fleet};

/// Evaluates the bundle's rollout, and also returns the clusters whose window is open. `None` if there is no rollout.
pub(super) fn evaluate_plan(
    (inputs, clusters): (&PlannerInputs, &ClusterIndex),
    plan: &BundlePlan<'_>,
) -> Option<(Evaluation, RoaringBitmap)> {
    let (bundle, members) = (plan.bundle, &*plan.members);
    let rollout = bundle.rollout.as_deref()?;
    let groups = members.groups();
    // A completed removal counts as healthy.
    let removed = (&(&rollout.moved.0 - &members.deployed) - &members.targeted) - &bundle.removing.0;
    // Whatever an observing cluster is assigned, its wave treats it like one that has not joined.
    let observing = &clusters.observing & (&members.targeted | &members.deployed);
    let excluded = (&members.off_goal - &plan.eligible - &plan.pending) | &observing;
    let Windowed { open, closed: window_closed } = inputs.windowed(&rollout.policy, members.waves());
    let parked = &bundle.frozen.parked.0 - &members.off_goal;
    let rollout_inputs = RolloutInputs {
        groups,
        off_goal: &(&members.off_goal | &observing),
        held: &(&plan.held | &plan.awaiting_transfer | &plan.pending),
        excluded: &excluded,
        suspended: &(&excluded & &members.targeted),
        disconnected: &inputs.connectivity.disconnected,
        offline: &inputs.connectivity.offline,
        unenrolled: &(&inputs.connectivity.unenrolled | &observing),
        healthy: &((bundle.settled() - &clusters.unsynced) | removed),
        apply_failed: &bundle.apply_failed(),
        // An offline cluster's dependency may have been met long ago, so its deadline runs.
        blocked: &((&plan.blocked - &inputs.connectivity.offline) | parked),
        frozen: &bundle.frozen_clusters(),
        window_closed: &window_closed,
        now_millis: inputs.now_millis,
        is_impaired: inputs.connectivity.is_impaired,
    };
    let mut evaluation = rollout::evaluate(rollout, &rollout_inputs);
    // An operator requested the cluster's removal, so it does not wait for a wave.
    evaluation.start |= &clusters.leaving & (&members.targeted | &members.deployed);
    // It applies nothing, and is compared with what the old tool has already deployed from the same commit.
    if matches!(rollout.state, State::Running | State::Done) {
        evaluation.start |= (observing & &plan.eligible) - &inputs.connectivity.disconnected;
    }
    Some((evaluation, open))
}

/// Checks that a bundle can be rolled back to a revision or release. The error is meant for the operator.
pub fn check_rollback(fleet: &Fleet, facts: &impl Facts, bundle: &Bundle, to: &Digest) -> Result<(), String> {
    let target = fleet.rollback_target(bundle, to);
    let target = target.ok_or_else(|| format!("release {} is no longer in the history", to.short()))?;
    let pairs: BTreeSet<Pair> = target.pairs.into_iter().map(|(_, pair)| pair).collect();
    match pairs.iter().all(|pair| facts.has_all_variables(pair)) {
        true => Ok(()),
        false => Err(format!(
            "release {} uses variables that the hub does not have for every cluster; revert to it in Git instead",
            target.release.short()
        )),
    }
}

/// Groups the clusters that have or should have a bundle by the waves of a policy.
#[must_use]
pub fn wave_groups(fleet: &Fleet, bundle: &Bundle, policy: &RolloutPolicySpec) -> GroupMembers {
    let clusters = bundle.goal.keys().chain(bundle.assigned.keys()).copied().collect();
    group_clusters(fleet, &clusters, policy, &deferred_clusters(bundle))
}

pub(super) fn deferred_clusters(bundle: &Bundle) -> RoaringBitmap {
    bundle.rollout.as_ref().map(|rollout| rollout.deferred.0.clone()).unwrap_or_default()
}

pub(super) fn group_clusters(
    fleet: &Fleet,
    clusters: &RoaringBitmap,
    policy: &RolloutPolicySpec,
    deferred: &RoaringBitmap,
) -> GroupMembers {
    let clusters = clusters.iter().filter_map(|number| fleet.by_number(number));
    let labelled: Vec<_> = clusters.map(|(name, known)| (known.number, name, known.labels())).collect();
    let candidates = labelled.iter().map(|(number, name, labels)| Candidate {
        number: *number,
        name,
        labels,
        is_deferred: deferred.contains(*number),
    });
    rollout::assign_groups(policy, &candidates.collect::<Vec<_>>())
}
