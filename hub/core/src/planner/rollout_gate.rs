//! Connects a bundle's plan to its rollout, which decides whose turn it is.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use hub_desired::removals::Removals;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use super::cluster_index::ClusterIndex;
use super::decision::{Reason, Route};
use super::inputs::{PlannerInputs, Windowed};
use super::{application, succession};
use crate::planner::guard::Facts;
use crate::planner::rollout::{self, Evaluation, RolloutInputs};
use crate::state::rollout::{Rollout, Step};
use crate::state::{Bundle, ClusterId, Fleet};

/// A rollout that has passed more clusters is beyond its canaries, and reading all their variables would be costly.
const VALUE_WITNESSES_MAX: u64 = 100;

/// Evaluates the bundle's rollout, if it has one, and returns the fleet time at which to do so again.
pub(super) fn evaluate_plan(
    fleet: &Fleet,
    facts: &dyn Facts,
    inputs: &PlannerInputs,
    clusters: &ClusterIndex,
    plan: &mut BundlePlan<'_>,
) -> Option<u64> {
    let bundle = plan.bundle;
    let findings = plan.findings.clone().map(Step::Findings);
    let mut rollout = Cow::Borrowed(bundle.rollout.as_deref()?);
    findings.iter().for_each(|step| rollout.to_mut().apply_step(step, inputs.now_millis));
    let rollout = &*rollout;
    application::set_holds(&mut plan.holds, rollout);
    let with_findings = rollout.application.clusters_where(|_| true);
    // A hook that has failed permanently leaves nothing to wait for.
    let failed_hooks = &bundle.reports.verdicts().with_failed_hook.0 - plan.holds.without_deadline();
    let reverted = succession::reverted(fleet, plan);
    plan.holds.set(Reason::Reverted, if rollout.ignores_revert() { RoaringBitmap::new() } else { reverted.clone() });
    let members = &*plan.members;
    // A completed removal counts as healthy.
    let removed = (&(&rollout.moved.0 - &members.deployed) - &members.targeted) - &bundle.assignments.removing().0;
    let observing = plan.holds.of(Reason::Observing);
    let Windowed { open, closed } = inputs.windowed(&rollout.policy, members.waves());
    let closed = bundle.awaiting_window(&closed);
    if rollout.is_rollback {
        // The evaluation must know that its wave goes on without these.
        plan.holds.set(Reason::Window, &closed & &members.off_goal);
        plan.holds.set(Reason::Images, rollout::lacking_images(rollout, members.groups()) & &members.off_goal);
    }
    let suspended = plan.holds.of(Reason::Suspended) | plan.holds.of(Reason::SuspendedOnSite);
    let absent = suspended | plan.holds.of(Reason::Recovery) | &inputs.connectivity.offline;
    let unenrolled = &observing | &inputs.connectivity.unenrolled;
    let rollout_inputs = RolloutInputs {
        groups: members.groups(),
        off_goal: &(&members.off_goal | &observing),
        targeted: &members.targeted,
        missed: &bundle.proofs.missed().0,
        handed_over: &plan.handed_over(),
        holds: &plan.holds,
        connectivity: &inputs.connectivity,
        healthy: &(((bundle.reports.passing_alone() - &clusters.unsynced) | removed) - with_findings),
        apply_failed: &(bundle.reports.apply_failed() | failed_hooks),
        failing: &bundle.failing(),
        with_untried_values: &with_untried_values(fleet, facts, plan, rollout, &absent),
        absent_canaries: &clusters.waves.absent_canaries(rollout, members.waves(), members.take_choice(), &unenrolled),
        has_later_stage: fleet.has_later_stage(plan.name, bundle),
        has_waiting_fix: fleet.delivery().has_waiting_fix(bundle),
        window_closed: &closed,
        now_millis: inputs.now_millis,
    };
    let Evaluation { mut steps, start, busy_slots, slots, holds, again_at_millis } =
        rollout::evaluate(rollout, &rollout_inputs);
    steps.splice(0..0, findings);
    steps.extend(succession::revert_step(rollout, reverted));
    plan.requested = requests_outside_waves(clusters, plan, &observing);
    plan.requested.insert(holds.goal_route(), start);
    plan.holds = holds;
    plan.busy_slots = busy_slots;
    plan.slots = slots;
    // A rollout from before a hub recovery takes no steps.
    plan.steps = if bundle.goals.stale() || plan.withdrawn_in.is_some() { Vec::new() } else { steps };
    plan.in_window = open;
    again_at_millis
}

/// The clusters that ask for their goal without waiting for their turn, by route.
fn requests_outside_waves(
    clusters: &ClusterIndex,
    plan: &BundlePlan<'_>,
    observing: &RoaringBitmap,
) -> BTreeMap<Route, RoaringBitmap> {
    let members = &*plan.members;
    BTreeMap::from([
        (Route::Relabel, relabelled(plan)),
        (Route::ClusterRemoval, &clusters.leaving & &members.off_goal),
        // It is compared with the objects that the old tool has already deployed from the same commit.
        (Route::Observe, (observing & &members.off_goal) - (plan.recalls() - &members.targeted)),
        (Route::FirstObserve, first_observed(plan, observing)),
    ])
}

/// The observing clusters that get a bundle's first release.
fn first_observed(plan: &BundlePlan<'_>, observing: &RoaringBitmap) -> RoaringBitmap {
    match plan.bundle.proofs.proven().is_empty() {
        true => (observing & &plan.members.off_goal) - &plan.members.deployed,
        false => RoaringBitmap::new(),
    }
}

/// The clusters whose new labels hand the bundle's objects to another bundle.
fn relabelled(plan: &BundlePlan<'_>) -> RoaringBitmap {
    let is_taken_over = |removals: &Removals| !removals.transferred.is_empty() && removals.pending_owners.is_empty();
    let taken_over = plan.removals.iter().filter(|(_, removals)| is_taken_over(removals));
    taken_over.map(|(cluster, _)| *cluster).filter(|cluster| plan.joint_route(*cluster) == Route::Relabel).collect()
}

/// A cluster that has run a new image says nothing about a new value that it does not get. This looks at one cluster of each
/// group that has a soak and only `absent` clusters left to update, and at the values that a later group gets too.
fn with_untried_values(
    fleet: &Fleet,
    facts: &dyn Facts,
    plan: &BundlePlan<'_>,
    rollout: &Rollout,
    absent: &RoaringBitmap,
) -> RoaringBitmap {
    let bundle = plan.bundle;
    if absent.is_empty() || rollout.moved.0.union_len(&rollout.passed.0) > VALUE_WITNESSES_MAX {
        return RoaringBitmap::new();
    }
    let table = |pair: Option<Pair>| facts.variable_table(&pair.filter(|pair| !pair.is_withheld())?.variables);
    let is_updated = |cluster: &ClusterId| bundle.has_goal(*cluster) || rollout.is_ahead(*cluster);
    let witnesses: RoaringBitmap = (&rollout.moved.0 | &rollout.passed.0).into_iter().filter(is_updated).collect();
    let has_untried_value = |cluster: ClusterId, later: &RoaringBitmap| {
        let tables = table(fleet.assigned(bundle, cluster)).zip(table(fleet.goal(bundle, cluster)));
        let Some((before, goal)) = tables else { return false };
        goal.0.iter().filter(|(name, value)| before.0.get(*name) != Some(value)).any(|(name, value)| {
            let gets_it = |other| table(fleet.goal(bundle, other)).is_some_and(|own| own.0.get(name) == Some(value));
            !witnesses.iter().any(gets_it) && later.iter().any(gets_it)
        })
    };
    let mut found = RoaringBitmap::new();
    let mut later = RoaringBitmap::new();
    for (group, members) in plan.members.groups().iter().rev().filter(|(group, _)| !rollout.has_passed(group)) {
        let waiting = (members & &plan.members.off_goal) - &rollout.skipped.0;
        let has_soak = rollout.policy.waves.get(group.wave as usize).is_some_and(|wave| wave.soak.secs > 0);
        if has_soak && waiting.is_subset(absent) {
            found.extend(waiting.min().filter(|cluster| has_untried_value(*cluster, &later)));
        }
        later |= waiting;
    }
    found
}

/// Checks that a bundle can be rolled back to a revision or release. The error is meant for the operator.
pub fn check_rollback(fleet: &Fleet, facts: &dyn Facts, bundle: &Bundle, to: &Digest) -> Result<(), String> {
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
