//! The planner: computes the moves that bring clusters to their goals. A move assigns one cluster its goal for one
//! bundle.
//!
//! Planning is a pure function of `Fleet`, facts about stored bodies, connectivity and time. A bundle with a rollout
//! policy moves wave by wave; any other moves in all clusters at once. [`decision`] has the table of what holds
//! a cluster, and every move goes through it.
//!
//! **Invariant:** an object that is transferred between bundles is never deleted and recreated. The previous owner
//! moves in the same entry as the new owner or later, never earlier.

mod application;
mod bundle_plan;
mod cluster_index;
pub(crate) mod deadlock;
pub mod decision;
pub mod dependencies;
mod dependents;
pub mod facts;
mod fallback;
pub mod guard;
mod handover;
pub mod holds;
mod index;
mod inputs;
mod revert_comparison;
pub mod rollout;
mod rollout_gate;
mod slots;
mod succession;
pub mod waits;
mod wave_index;
mod wave_progress;
mod withdrawn;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bundle_plan::{BundlePlan, changes_state};
use cluster_index::ClusterIndex;
use decision::{AdmittedMoves, Reason};
pub use handover::{PendingTransfers, awaits_first_install, connected, is_step_back, pending_transfers};
use holds::Subject;
use hub_desired::source::catalog::Guard;
pub use index::PlannerIndex;
pub use inputs::{Connectivity, Maintenance, PlannerInputs, maintenance};
pub use revert_comparison::{RevertComparison, without_generated_hash};
use roaring::RoaringBitmap;
pub use rollout_gate::check_rollback;
pub use succession::check_approval;
pub use wave_index::{FleetWaves, TakeChoice, wave_groups};
pub use wave_progress::WaveProgress;
pub(crate) use withdrawn::has_moved_objects;

use crate::limits;
use crate::planner::guard::{Facts, RemovalCache};
use crate::state::Fleet;
use crate::state::rollout::Rollout;

/// The planner's output for one revision of `Fleet`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Moves {
    /// The moves are valid only at this revision.
    pub parent: u64,
    /// Moves and holds; each inner list must go into a single entry. Bundles without changes are omitted.
    pub groups: Vec<Vec<AdmittedMoves>>,
    /// Bundles that wait for a transfer or a missing body. They must be planned again after every change.
    pub waiting: BTreeSet<String>,
    /// The fleet time at which each bundle must be planned again, for a soak or deadline.
    pub again_at_millis: BTreeMap<String, u64>,
}

/// Plans the bundles in `dirty`. Planning all bundles gives the same moves for these and none for the others. The index
/// only speeds planning up; it never changes the result.
pub fn plan<'a>(
    index: &mut PlannerIndex,
    fleet: &Fleet,
    facts: &dyn Facts,
    hub: &Guard,
    inputs: &PlannerInputs,
    dirty: impl IntoIterator<Item = &'a String>,
) -> Moves {
    if fleet.recovery().is_some() {
        return Moves { parent: fleet.revision(), ..Moves::default() };
    }
    let mut plans = bundle_plans(index, fleet, facts, hub, inputs, dirty);
    handover::leave_behind(fleet, &mut plans);
    handover::delay_until_owners_move(&mut plans);
    let mut again_at_millis = schedule_moves(fleet, (facts, hub), (inputs, &index.clusters), &mut plans);
    while hold_fleet_wide(fleet, facts, hub, &mut plans) {
        handover::delay_until_owners_move(&mut plans);
        again_at_millis = schedule_moves(fleet, (facts, hub), (inputs, &index.clusters), &mut plans);
    }
    handover::delay_until_owners_move(&mut plans);
    let groups = handover::groups(&mut plans);
    let moves = groups.into_iter().map(|group| {
        let members: Vec<&BundlePlan<'_>> = group.into_iter().filter_map(|at| plans.get(at)).collect();
        let clusters = next_batch(&members);
        let moves = members.iter().map(|plan| plan.moves(fleet, hub, &clusters));
        moves.filter(|moves| changes_state(fleet, moves)).collect::<Vec<_>>()
    });
    let waiting = plans.iter().filter(|plan| plan.depends_on_others()).map(|plan| plan.name.to_owned()).collect();
    let groups = moves.filter(|group| !group.is_empty()).collect();
    Moves { parent: fleet.revision(), groups, waiting, again_at_millis }
}

/// The bundles of `dirty` that can be planned ahead of the others, so that a rollback does not wait for those. Empty if
/// no rollback has clusters left.
///
/// Plans affect each other only through removed objects, which are either transferred or counted by the fleet's guard.
pub fn urgent(
    index: &mut PlannerIndex,
    fleet: &Fleet,
    facts: &dyn Facts,
    dirty: &BTreeSet<String>,
) -> BTreeSet<String> {
    let bundles = || dirty.iter().filter_map(|name| fleet.bundles().get_key_value(name));
    if fleet.recovery().is_some() || !bundles().any(|(_, bundle)| bundle.is_rolling_back() && !bundle.is_at_goal()) {
        return BTreeSet::new();
    }
    index.update(fleet, facts);
    let mut cache = RemovalCache::new(fleet, facts);
    let urgent = bundles().filter(|(name, bundle)| {
        bundle.is_rolling_back() || !bundle.deletions.held().is_empty() || index.may_remove(name, bundle, &mut cache)
    });
    urgent.map(|(name, _)| name.clone()).collect()
}

/// Builds the initial plans of the dirty bundles and of the bundles that take objects over from them.
fn bundle_plans<'a, 'b>(
    index: &mut PlannerIndex,
    fleet: &'a Fleet,
    facts: &dyn Facts,
    hub: &Guard,
    inputs: &PlannerInputs,
    dirty: impl IntoIterator<Item = &'b String>,
) -> Vec<BundlePlan<'a>> {
    let connectivity = &inputs.connectivity;
    let offline = &connectivity.offline;
    let mut plans = Vec::new();
    let mut cache = RemovalCache::new(fleet, facts);
    let mut seen = BTreeSet::new();
    let mut names: Vec<String> = dirty.into_iter().cloned().collect();
    index.update(fleet, facts);
    let withdrawals = withdrawn::with_moved_objects(fleet, facts);
    let links = fleet.delivery().links();
    while let Some(name) = names.pop() {
        let can_move = |bundle: &crate::state::Bundle| {
            !bundle.goals.stale()
                || bundle.assigned().keys().any(|cluster| bundle.goals.must_release(*cluster))
                || !fleet.newcomers_before_promotion(bundle).is_empty()
        };
        let known = fleet.bundles().get_key_value(&name).filter(|(_, bundle)| can_move(bundle));
        let Some((name, bundle)) = known.filter(|_| seen.insert(name)) else { continue };
        let members = index.members(name, bundle, &mut cache);
        // Also after the last wave: clusters that catch up can change health, and deferred clusters can reconnect.
        let is_active = |rollout: &Arc<Rollout>| rollout.needs_clock() || !rollout.deferred.is_empty();
        let has_observers = || !index.clusters.observing.is_disjoint(&members.deployed);
        if members.off_goal.is_empty()
            && bundle.deletions.held().is_empty()
            && bundle.findings().is_empty()
            && !bundle.rollout.as_ref().is_some_and(is_active)
            && !has_observers()
        {
            continue;
        }
        let subject = Subject { fleet, name, bundle, members: &members, clusters: &index.clusters };
        let mut decision = subject.decide(facts, &mut index.queued_transfers, offline);
        // An offline cluster's dependency may have been met long ago, so its deadline runs.
        decision.holds.add(Reason::DependencyInCluster, index.blocked(&members, &mut cache) - offline);
        let mut plan = BundlePlan::new(name, bundle, members, decision);
        plan.findings = application::new_findings(fleet, &links, name, bundle, inputs);
        withdrawn::hold_repetition(fleet, facts, &withdrawals, &mut plan);
        plan.find_taken_back(&connectivity.disconnected);
        plan.find_removals(&mut cache);
        plan.guard(fleet, facts, hub, &index.clusters.undeclared);
        names.extend(plan.removals.values().flat_map(|removals| &removals.pending_owners).cloned());
        plans.push(plan);
    }
    // Make the result independent of the order of `dirty`.
    plans.sort_by_key(|plan| plan.name);
    plans
}

/// Decides which clusters may move now, given rollouts and transfers between bundles. Returns when to plan each bundle
/// again.
fn schedule_moves(
    fleet: &Fleet,
    guard_context: (&dyn Facts, &Guard),
    observed: (&PlannerInputs, &ClusterIndex),
    plans: &mut [BundlePlan<'_>],
) -> BTreeMap<String, u64> {
    loop {
        let mut again = BTreeMap::new();
        for plan in &mut *plans {
            let again_at_millis = rollout_gate::evaluate_plan(fleet, guard_context.0, observed.0, observed.1, plan);
            again.extend(again_at_millis.map(|at| (plan.name.to_owned(), at)));
            let mut slots = std::mem::take(&mut plan.slots);
            plan.fallback = fallback::plan_fallback(fleet, guard_context, observed.0, plan, &mut slots);
            plan.slots = slots;
            succession::make_way(fleet, guard_context, observed.0, plan);
        }
        // A cluster that cannot move must not use up a slot, so evaluate again without it.
        if !handover::align_transfers(plans) {
            return again;
        }
    }
}

/// The clusters in which a group of bundles moves in the next entry.
fn next_batch(group: &[&BundlePlan<'_>]) -> RoaringBitmap {
    let all = group.iter().fold(RoaringBitmap::new(), |all, plan| all | plan.moving().clusters());
    all.into_iter().take((limits::MOVES_PER_ENTRY_MAX / group.len().max(1)).max(1)).collect()
}

/// The fleet-wide guard: if this plan would exceed the fleet's daily deletion limit, holds every move with counted
/// deletions and returns true. Moves of later waves are counted when their wave runs.
fn hold_fleet_wide(fleet: &Fleet, facts: &dyn Facts, hub: &Guard, plans: &mut [BundlePlan<'_>]) -> bool {
    let unapproved = |plan: &BundlePlan<'_>| {
        let deleting = plan.moving_removals().filter(|(cluster, _)| !guard::is_approved(plan.bundle, *cluster));
        deleting.map(|(cluster, removals)| (cluster, removals.counted)).collect::<Vec<_>>()
    };
    let counted: u64 = plans.iter().flat_map(unapproved).map(|(_, counted)| counted).sum();
    if counted == 0 {
        return false;
    }
    let recent = guard::fleet_recently_deleted(fleet);
    if recent + counted <= guard::fleet_allowance(fleet, hub, facts) {
        return false;
    }
    for plan in plans {
        let more = unapproved(plan).into_iter().filter(|(_, counted)| *counted > 0);
        plan.holds.add(Reason::Guard, more.map(|(cluster, _)| cluster).collect());
    }
    true
}
