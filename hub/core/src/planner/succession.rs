//! Decides whether a newer commit replaces a running rollout. The rule is the same for plain bundles and for stages.
//!
//! | the rollout | and | result |
//! |---|---|---|
//! | has a change left that the head has taken back | nobody has approved it since | those clusters are held, and it makes way |
//! | waits for a dependency's part of its commit | that has stopped, or a newer commit has replaced it | it makes way |
//! | waits for the other side of a transfer | that has stopped, or is paused | it makes way |
//! | only waits for maintenance windows | it has no approval, and has used no window | it makes way |
//! | the same | otherwise | it goes on, and its first wave gets a *head start* with the newer commit |
//!
//! **Invariant:** a store loses at most one window to newer commits, however many arrive.

use std::collections::BTreeMap;

use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::Approval;
use proto_model::{Digest, Permit};
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use super::decision::{Admitted, Reason, Route};
use super::guard::{self, Facts, RemovalCache};
use super::holds::own_holds;
use super::inputs::PlannerInputs;
use super::{RevertComparison, fallback};
use crate::limits;
use crate::state::command::RolloutAction;
use crate::state::rollout::{Rollout, State, Step};
use crate::state::{Bundle, ClusterId, Column, Fleet, PairId};

#[derive(Clone, Debug, Default)]
pub(super) struct HeadStart {
    pub(super) clusters: Admitted,
    /// As in [`crate::state::command::BundleMoves`].
    pub(super) permits: Vec<(u32, Permit, u64)>,
}

/// Finds the clusters for which the head has taken back a change that a goal would make.
#[derive(Default)]
pub(super) struct RevertFinder {
    /// By the assignment, the goal and the head. Most clusters differ at most in variables that none of them changes.
    known: BTreeMap<[Pair; 3], bool>,
    fields: RevertComparison,
}

impl RevertFinder {
    pub(super) fn is_taken_back(
        &mut self,
        fleet: &Fleet,
        facts: &dyn Facts,
        bundle: &Bundle,
        goal: &Column<PairId>,
        cluster: ClusterId,
    ) -> bool {
        let [assigned, goal, latest] =
            [bundle.assigned(), goal, bundle.goals.latest_goal()].map(|pairs| pairs.get(&cluster).copied());
        if goal == latest || goal == assigned || assigned.is_none() {
            return false;
        }
        if latest == assigned {
            return true;
        }
        let [Some(assigned), Some(goal), Some(latest)] =
            [assigned, goal, latest].map(|pair| fleet.pair_of(pair).filter(|pair| !pair.is_withheld()))
        else {
            return false;
        };
        let pairs = [assigned, goal, latest];
        self.fields.is_undone(facts, pairs).unwrap_or_else(|| self.undoes(facts, pairs))
    }

    /// Whether the third pair returns a whole object to the first, after the second had changed it. It needs no manifests.
    fn undoes(&mut self, facts: &dyn Facts, pairs: [Pair; 3]) -> bool {
        let [_, goal, _] = pairs;
        let has_same_variables = pairs.iter().all(|pair| pair.variables == goal.variables);
        let key =
            if has_same_variables { pairs.map(|pair| Pair { variables: Digest::default(), ..pair }) } else { pairs };
        *self.known.entry(key).or_insert_with(|| {
            let [Some(assigned), Some(goal), Some(latest)] = pairs.map(|pair| facts.contents(&pair)) else {
                return false;
            };
            let mut changed =
                goal.keys().chain(assigned.keys()).filter(|object| goal.get(object) != assigned.get(object));
            changed.any(|object| latest.get(object) == assigned.get(object))
        })
    }
}

/// A rollout from before 0.4.0 cannot store what this module finds.
fn replaceable_rollout(bundle: &Bundle) -> Option<&Rollout> {
    bundle
        .rollout
        .as_deref()
        .filter(|rollout| rollout.turns.is_stored() && !rollout.is_rollback && !bundle.goals.stale())
}

/// The clusters whose part of the rollout the head has taken back, whether or not that has been approved since.
pub(super) fn reverted(fleet: &Fleet, plan: &BundlePlan<'_>) -> RoaringBitmap {
    let BundlePlan { bundle, members, .. } = plan;
    let Some(Rollout { turns, .. }) = replaceable_rollout(bundle) else {
        return RoaringBitmap::new();
    };
    let mut reverted = members.taken_back.clone();
    if !members.outdated.is_empty() && fleet.is_goal_reverted(bundle) {
        // Until the rollout has ended, that includes the clusters that have its objects in another bundle.
        let unfinished = bundle.rollout.as_ref().filter(|rollout| rollout.state != State::Done);
        let arriving = unfinished.map(|rollout| rollout.without_exempt(&members.targeted)).unwrap_or_default();
        reverted |= &members.outdated & &members.off_goal & (arriving | &members.deployed);
    }
    reverted - &turns.ahead.0 - &bundle.goals.other_stages().0
}

/// Refuses an approval that would deploy a change which the head has taken back. The error is meant for the operator.
pub fn check_approval(fleet: &Fleet, facts: &dyn Facts, name: &str, action: &RolloutAction) -> Result<(), String> {
    // The log words the refusal of an action that fails for another reason.
    let Some(after) = fleet.after_action(name, action) else { return Ok(()) };
    let Some(bundle) = after.bundles().get(name) else { return Ok(()) };
    let Some(rollout) = replaceable_rollout(bundle) else { return Ok(()) };
    let before = fleet.bundles().get(name).and_then(|bundle| bundle.rollout.as_deref());
    if before.is_some_and(|before| before.goal == rollout.goal && before.ignores_revert()) {
        return Ok(());
    }
    let commit = &rollout.commit;
    let head = fleet.sources().get(name.split('/').next().unwrap_or_default()).and_then(|source| source.head.as_ref());
    if head.is_some_and(|head| facts.hides_change_after(&head.defects, name, commit)) {
        return Err(format!(
            "{name} has a defect, so the hub cannot tell whether Git has since reverted commit {commit:.8}; fix the \
             defect that `drover status` lists, and approve again"
        ));
    }
    let mut finder = RevertFinder::default();
    let is_reverted = |cluster: ClusterId| {
        bundle.assigned().contains_key(&cluster)
            && !bundle.has_goal(cluster)
            && (after.is_goal_reverted(bundle) || finder.is_taken_back(&after, facts, bundle, bundle.goal(), cluster))
    };
    let outdated: RoaringBitmap = bundle.goal().changed_keys(bundle.goals.latest_goal()).collect();
    if !(outdated - &rollout.turns.ahead.0 - &bundle.goals.other_stages().0).into_iter().any(is_reverted) {
        return Ok(());
    }
    let next_step = match bundle.goals.promoted_from() {
        Some(_) => format!(
            "approve a newer commit of `drover get stages`, or deploy this one anyway with `drover rollout hotfix {name} \
             --commit {commit:.12} --reason TEXT`"
        ),
        None => format!("approve the newer commit once it has started; `drover rollout describe {name}` shows it"),
    };
    Err(format!("Git has reverted a change of commit {commit:.8}, so it is not approved for {name}; {next_step}"))
}

/// Call it after the rollout has been evaluated.
pub(super) fn make_way(
    fleet: &Fleet,
    guard_context: (&dyn Facts, &Guard),
    inputs: &PlannerInputs,
    plan: &mut BundlePlan<'_>,
) {
    let bundle = plan.bundle;
    plan.head_start = HeadStart::default();
    let Some(rollout) = replaceable_rollout(bundle).filter(|_| plan.withdrawn_in.is_none()) else { return };
    let is_paused = matches!(rollout.state, State::Paused(_));
    let reverted = plan.holds.of(Reason::Reverted).min();
    if rollout.state != State::Running && !(is_paused && reverted.is_some()) {
        return;
    }
    let turns = &rollout.turns;
    let waiting = &plan.members.off_goal & &plan.members.deployed;
    if turns.is_postponed && !turns.has_used_window && !plan.in_window.is_disjoint(&waiting) {
        return plan.steps.push(Step::UseWindow);
    }
    let candidate = || Some(&fleet.delivery().next_candidate(bundle)?.content.as_ref()?.goal);
    let Some(next) =
        bundle.goals.queued().as_ref().map(|queued| &queued.goal).or_else(candidate).filter(|_| !turns.makes_way)
    else {
        return;
    };
    if let Some(cluster) = reverted {
        // A commit between the change and its revert has the change too.
        let has_change = bundle.goals.queued().is_none()
            && RevertFinder::default().is_taken_back(fleet, guard_context.0, bundle, next, cluster);
        return plan.steps.extend((!has_change).then_some(Step::MakeWay(false)));
    }
    if has_lost_other_part(fleet, plan, rollout) && *next != *bundle.goal() {
        return plan.steps.push(Step::MakeWay(false));
    }
    if !only_waits_for_windows(plan, rollout) || *next == *bundle.goal() || fleet.delivery().is_rejected(bundle, next) {
        return;
    }
    let windowed = inputs.windowed(&rollout.policy, plan.members.waves());
    let has_begun = turns.has_used_window || !(windowed.open | windowed.closed).is_disjoint(&rollout.moved.0);
    let is_ordered = !rollout.approved.is_empty()
        || !rollout.approvers.is_empty()
        || bundle.current_candidate().is_some_and(|own| own.is_chosen);
    if has_begun || is_ordered {
        plan.head_start = head_start(fleet, guard_context, inputs, plan, rollout).unwrap_or_default();
    } else {
        plan.steps.push(Step::MakeWay(true));
    }
}

/// Whether the rollout waits for another bundle's part of its commit, which will not come by itself. That bundle's fix may
/// need this bundle's part of the fix in its first wave.
fn has_lost_other_part(fleet: &Fleet, plan: &BundlePlan<'_>, rollout: &Rollout) -> bool {
    let is_newer = |commit: &str| fleet.commit_order(plan.name, commit, &rollout.commit).is_gt();
    let waits = plan.dependencies.iter().filter(|wait| wait.shared_commit.is_some());
    let mut awaited = waits.filter_map(|wait| fleet.bundles().get(&wait.bundle).map(|other| &**other));
    let is_lost =
        |other: &Bundle| other.has_stopped() || other.current_revision().is_some_and(|own| is_newer(&own.commit));
    !rollout.is_awaiting_approval() && (plan.has_stopped_partner || awaited.any(is_lost))
}

fn only_waits_for_windows(plan: &BundlePlan<'_>, rollout: &Rollout) -> bool {
    let closed = plan.holds.of(Reason::Window);
    if closed.is_empty() || !plan.steps.is_empty() || rollout.in_flight() > 0 || rollout.is_awaiting_approval() {
        return false;
    }
    let pending = (&rollout.members.0 & &plan.members.off_goal) - plan.holds.left_behind() - &rollout.deferred.0;
    !pending.is_empty() && pending.is_subset(&closed)
}

/// The first group gets the queued goal if nothing would hold it in that goal's own rollout.
fn head_start(
    fleet: &Fleet,
    (facts, hub): (&dyn Facts, &Guard),
    inputs: &PlannerInputs,
    plan: &BundlePlan<'_>,
    rollout: &Rollout,
) -> Option<HeadStart> {
    let bundle = plan.bundle;
    let queued = bundle.goals.queued().as_ref()?;
    let policy = queued.policy.as_deref().filter(|policy| policy.has_same_approvals(&rollout.policy))?;
    let (group, members) = plan.members.groups().first_key_value().filter(|(group, _)| rollout.has_passed(group))?;
    let mut waves = policy.waves.iter().take(group.wave as usize + 1);
    if waves.any(|wave| wave.approval != Approval::None || wave.windows.is_some() || wave.prepull)
        || !bundle.declaration.site_dependencies().is_empty()
    {
        return None;
    }
    let next = bundle.with_goal(queued.goal.clone());
    let is_due = |cluster: &ClusterId| {
        let has_returned = rollout.is_ahead(*cluster) && bundle.has_goal(*cluster);
        // A skip lasts until the cluster has other content.
        let is_skipped = rollout.skipped.contains(*cluster) && next.goal().get(cluster) == bundle.goal().get(cluster);
        next.assigned().contains_key(cluster)
            && next.goal().contains_key(cluster)
            && !next.has_goal(*cluster)
            && !has_returned
            && !is_skipped
    };
    let due: RoaringBitmap = members.iter().filter(is_due).collect();
    let mut holds = own_holds(fleet, facts, plan.name, &next, &due);
    holds.add(Reason::Offline, &due & &inputs.connectivity.disconnected);
    let admitted = holds.admit(Route::HeadStart, &due);
    let with_slot = plan.slots.clone().take(Route::HeadStart, policy, (group, members), admitted.clusters());
    let mut permits = Vec::new();
    let mut starting = RoaringBitmap::new();
    for (cluster, removals) in RemovalCache::new(fleet, facts).for_clusters(
        plan.name,
        &next,
        with_slot.iter().take(limits::FALLBACKS_PER_ENTRY_MAX),
    ) {
        let pair = fleet.goal(&next, cluster)?;
        let is_independent = facts.depends_on(&pair.variant)?.iter().all(|dependency| {
            fleet
                .bundles()
                .get(&dependency.bundle)
                .is_some_and(|other| other.goals.latest_goal().get(&cluster) == other.assigned().get(&cluster))
        });
        let is_free = fallback::owners(fleet, facts, plan.name, cluster, &pair).next().is_none();
        if is_independent && is_free && guard::is_harmless(&removals, [hub, bundle.deletions.guard()]) {
            starting.insert(cluster);
            permits
                .extend(Some((cluster, removals.permit(hub), 0)).filter(|(_, permit, _)| *permit != Permit::default()));
        }
    }
    Some(HeadStart { clusters: admitted.within(&starting), permits })
}

/// Stores a change of the reverted clusters, for the views. Once they are approved, each move would change them.
pub(super) fn revert_step(rollout: &Rollout, reverted: RoaringBitmap) -> Option<Step> {
    let stored = &rollout.turns.reverted.0;
    let is_accepted = rollout.ignores_revert() && !stored.is_empty();
    (*stored != reverted && !is_accepted).then_some(Step::Reverted(Bits(reverted)))
}
