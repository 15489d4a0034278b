//! The planner: computes the moves that bring clusters to their goals. A move assigns one cluster its goal for one
//! bundle.
//!
//! Planning is a pure function of `Fleet`, facts about stored bodies, connectivity and time. A bundle with a rollout
//! policy moves wave by wave; any other moves in all clusters at once. Moves that the deletion guard holds are left
//! out.
//!
//! **Invariant:** an object that is transferred between bundles is never deleted and recreated. The previous owner
//! moves in the same entry as the new owner or later, never earlier.

mod bundle_plan;
mod cluster_index;
pub(crate) mod deadlock;
pub mod facts;
mod fallback;
pub mod guard;
mod handover;
mod index;
mod inputs;
pub mod rollout;
mod rollout_gate;
pub(crate) mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::limits;
use crate::planner::guard::{Facts, RemovalCache};
use crate::source::catalog::Guard;
use crate::state::command::BundleMoves;
use crate::state::rollout::Rollout;
use crate::state::{Bundle, Fleet};
use bundle_plan::{BundlePlan, changes_state};
use cluster_index::ClusterIndex;

pub(crate) use handover::{PendingTransfers, connected, pending_transfers};
pub use index::PlannerIndex;
pub use inputs::{Connectivity, Maintenance, PlannerInputs, maintenance};
pub use rollout_gate::{check_rollback, wave_groups};

/// The planner's output for one revision of `Fleet`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Moves {
    /// The moves are valid only at this revision.
    pub parent: u64,
    /// Moves and holds; each inner list must go into a single entry. Bundles without changes are omitted.
    pub groups: Vec<Vec<BundleMoves>>,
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
    facts: &impl Facts,
    hub: &Guard,
    inputs: &PlannerInputs,
    dirty: impl IntoIterator<Item = &'a String>,
) -> Moves {
    if fleet.recovery.is_some() {
        return Moves { parent: fleet.revision, ..Moves::default() };
    }
    let (mut plans, mut waiting) = bundle_plans(index, fleet, facts, hub, dirty);
    for plan in &mut plans {
        plan.hold_frozen();
        sites::hold(fleet, &inputs.connectivity.offline, plan);
    }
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
    waiting.extend(plans.iter().filter(|plan| plan.depends_on_other_goals()).map(|plan| plan.name.to_owned()));
    let groups = moves.filter(|group| !group.is_empty()).collect();
    Moves { parent: fleet.revision, groups, waiting, again_at_millis }
}

/// Builds the initial plans of the dirty bundles and of the bundles that take objects over from them. Also returns the
/// names of bundles that lack a body.
fn bundle_plans<'a, 'b>(
    index: &mut PlannerIndex,
    fleet: &'a Fleet,
    facts: &impl Facts,
    hub: &Guard,
    dirty: impl IntoIterator<Item = &'b String>,
) -> (Vec<BundlePlan<'a>>, BTreeSet<String>) {
    let (mut plans, mut cache) = (Vec::new(), RemovalCache::new(fleet, facts));
    let (mut partial, mut observed) = (BTreeSet::new(), BTreeSet::new());
    let mut names: Vec<String> = dirty.into_iter().cloned().collect();
    index.update(fleet, facts);
    while let Some(name) = names.pop() {
        // A goal from before a hub recovery would redeploy old content.
        let known = fleet.bundles.get_key_value(&name).filter(|(_, bundle)| !bundle.stale);
        let Some((name, bundle)) = known.filter(|_| observed.insert(name)) else { continue };
        let members = index.members(name, bundle, &mut cache);
        let mut plan = BundlePlan::new(name, bundle, members);
        let barred = barred_clusters(index, fleet, name, bundle);
        plan.pending = &plan.members.pending - &barred;
        let eligible = &plan.members.off_goal
            - barred
            - (index.clusters.older_than(bundle.required_rules()) & &plan.members.targeted)
            - plan.members.unsupported(&index.clusters);
        plan.removals = cache.for_clusters(name, bundle, &eligible & &plan.members.with_removals);
        let with_removals: RoaringBitmap = plan.removals.keys().copied().collect();
        plan.eligible = (&eligible - &plan.members.with_removals - &plan.members.unknown_removals) | with_removals;
        if plan.eligible != eligible {
            partial.insert(name.clone());
        }
        names.extend(plan.removals.values().flat_map(|removals| &removals.pending_owners).cloned());
        // Also after the last wave: clusters that catch up can change health, and deferred clusters can reconnect.
        let is_active = |rollout: &Arc<Rollout>| rollout.needs_clock() || !rollout.deferred.is_empty();
        let has_rollout = bundle.rollout.as_ref().is_some_and(is_active);
        if plan.eligible.is_empty() && bundle.held.is_empty() && !has_rollout {
            continue;
        }
        plan.blocked = index.blocked(&plan.members, &mut cache);
        plan.held = guard::guarded(bundle, hub, &plan.removals, fleet.at_unix_millis).into_iter().collect();
        plan.hold_possible_transfers(fleet, facts);
        // Two removals always need approval: a bundle that left Git together with the cluster's declaration, as in an
        // emptied repository, and a bundle that a cluster reported after a recovery but has no goal for, which the hub
        // may have forgotten.
        let mut needs_approval = &index.clusters.undeclared | (&bundle.discovered.0 - &plan.members.targeted);
        needs_approval &= &plan.eligible;
        plan.held.extend(needs_approval.iter().filter(|cluster| !guard::is_approved(bundle, *cluster)));
        for (_, clusters) in index.queued_transfers.awaited(fleet, facts, name, bundle) {
            plan.awaiting_transfer |= clusters & &plan.eligible;
        }
        // Do not ask for approval to delete objects that will be transferred.
        plan.held -= &plan.awaiting_transfer;
        plans.push(plan);
    }
    // Make the result independent of the order of `dirty`.
    plans.sort_by_key(|plan| plan.name);
    (plans, partial)
}

/// Clusters that keep their assignment whatever the goal: undeclared, suspended, or not resynchronized since a
/// recovery.
fn barred_clusters(index: &PlannerIndex, fleet: &Fleet, name: &str, bundle: &Bundle) -> RoaringBitmap {
    let clusters = &index.clusters;
    let mut barred = clusters.unsynced.clone();
    if bundle.declared {
        barred |= &clusters.undeclared;
    }
    let suspended = fleet.suspensions.keys().filter(|cluster| fleet.suspension(cluster, name).is_some());
    barred.extend(suspended.filter_map(|cluster| Some(fleet.clusters.get(cluster)?.number)));
    barred
}

/// Decides which clusters may move now, given rollouts and transfers between bundles. Returns when to plan each bundle
/// again.
fn schedule_moves(
    fleet: &Fleet,
    guard_context: (&impl Facts, &Guard),
    observed: (&PlannerInputs, &ClusterIndex),
    plans: &mut [BundlePlan<'_>],
) -> BTreeMap<String, u64> {
    loop {
        let mut again = BTreeMap::new();
        for plan in &mut *plans {
            let Some((evaluation, in_window)) = rollout_gate::evaluate_plan(observed, plan) else { continue };
            again.extend(evaluation.again_at_millis.map(|at| (plan.name.to_owned(), at)));
            plan.fallback = fallback::plan_fallback(fleet, guard_context, observed.0, plan, &evaluation.start);
            (plan.start, plan.steps) = (Some(evaluation.start), evaluation.steps);
            (plan.limits, plan.in_window) = (evaluation.limits, in_window);
        }
        handover::align_transfers(plans);
        // A cluster that cannot move must not use up a slot, so evaluate again without it.
        let mut changed = false;
        for plan in &mut *plans {
            changed |= plan.mark_cancelled_as_waiting();
        }
        if !changed {
            return again;
        }
    }
}

/// The clusters in which a group of bundles moves in the next entry.
fn next_batch(group: &[&BundlePlan<'_>]) -> RoaringBitmap {
    let all = group.iter().fold(RoaringBitmap::new(), |all, plan| all | plan.moving_clusters());
    all.into_iter().take((limits::MOVES_PER_ENTRY_MAX / group.len().max(1)).max(1)).collect()
}

/// The fleet-wide guard: if this plan would exceed the fleet's daily deletion limit, holds every move with counted
/// deletions and returns true. Moves of later waves are counted when their wave runs.
fn hold_fleet_wide(fleet: &Fleet, facts: &impl Facts, hub: &Guard, plans: &mut [BundlePlan<'_>]) -> bool {
    let unapproved = |plan: &BundlePlan<'_>| {
        let deleting = plan.moving_removals().filter(|(cluster, _)| !guard::is_approved(plan.bundle, *cluster));
        deleting.map(|(cluster, removals)| (cluster, removals.counted)).collect::<Vec<_>>()
    };
    let counted: u64 = plans.iter().flat_map(unapproved).map(|(_, counted)| counted).sum();
    if counted == 0 {
        return false;
    }
    let recent = guard::fleet_recently_deleted(fleet, fleet.at_unix_millis);
    if recent + counted <= guard::fleet_allowance(fleet, hub, facts) {
        return false;
    }
    for plan in plans {
        let more = unapproved(plan).into_iter().filter(|(_, counted)| *counted > 0);
        plan.held.extend(more.map(|(cluster, _)| cluster));
    }
    true
}
