//! Updates the bundles of a cluster that is being removed, is gone, or was replaced.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::state::delivery::assignments::parking::has_reverted_assignment;
use crate::state::delivery::bundle::{adopt_guard, update_rollout_health};
use crate::state::delivery::restores::evidence::forget_missing;
use crate::state::delivery::rollouts::approvals::update_exemptions;
use crate::state::delivery::rollouts::supersede::{as_failed, start_next_rollout};
use crate::state::delivery::rollouts::turns::name_removed_member;
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::{Bundle, Cluster, ClusterId, Delivery};

impl Delivery {
    /// Full names of the bundles that are assigned to a cluster or still being removed from it.
    pub(crate) fn bundles_in(&self, cluster: &Cluster) -> Vec<&str> {
        let all = self.bundles.iter().filter(|(_, bundle)| bundle.assignments.is_deployed_to(cluster.number));
        all.map(|(name, _)| &**name).collect()
    }
}

/// Forgets the reports of the cluster's previous incarnation.
pub(in crate::state::delivery) fn reset_replaced_cluster(handler: &mut DeliveryHandler<'_>, cluster: &Cluster) {
    let number = cluster.number;
    let generation = cluster.generation + 1;
    for (bundle, known) in handler.delivery.bundles.clone() {
        let mut next = (*known).clone();
        next.reports.reset(number);
        next.assignments.forget_applied(number);
        // The approval was for the previous cluster.
        next.deletions.approved.remove(&number);

        // Permits stay. If the same cluster re-enrolls, its deletions are still pending; a different cluster has
        // nothing to delete.
        if next.assignments.pairs.contains_key(&number) {
            next.reports.await_generation(number, generation);
            update_rollout_health(&mut next, number, handler.header.clock_millis());
        }
        if next != *known {
            handler.delivery.bundles.insert(bundle, Arc::new(next));
        }
    }
}

pub(in crate::state::delivery) fn replace_cluster(handler: &mut DeliveryHandler<'_>, cluster: &Cluster) {
    unassign_withdrawn(handler, cluster.number);
    reset_replaced_cluster(handler, cluster);
}

/// Call it when a replaced cluster joins. More of its releases may have been withdrawn since it was replaced.
pub(in crate::state::delivery) fn readmit_replaced(
    handler: &mut DeliveryHandler<'_>,
    cluster: ClusterId,
    moved: &mut BTreeSet<u32>,
) {
    if unassign_withdrawn(handler, cluster) {
        moved.insert(cluster);
    }
}

/// Unassigns what a new incarnation must not get, and returns whether there was any. It then takes the route of a new
/// cluster. If it is the same cluster with a new spoke, that keeps the bundle's objects meanwhile.
fn unassign_withdrawn(handler: &mut DeliveryHandler<'_>, number: ClusterId) -> bool {
    let mut is_changed = false;
    for (name, known) in &handler.delivery.bundles.clone() {
        let Some(&pair) = known.assigned().get(&number).filter(|_| known.rollout.is_some()) else { continue };
        let has_reverted = known.reports.reverted().contains(number);
        let has_failed = has_failed_release(known, number) || handler.view().has_failed_revision(known, number);
        // A new cluster gets the proven revision even after its revert.
        let is_taken_back = (has_reverted_assignment(known, number) || has_withdrawn_goal(handler, known, number))
            && known.proofs.proven.get(&number) != Some(&pair);
        if has_reverted || known.proofs.rejected_in.contains(&(number, pair)) || has_failed || is_taken_back {
            let mut bundle = Bundle::clone(known);
            bundle.mark_removed(number);
            forget_missing(&mut bundle, number);
            if has_reverted {
                bundle.proofs.track_record.record_replacement_after_revert(number, pair);
            }
            // A rollback leaves a cluster its content if it has nothing better.
            if bundle.is_rolling_back() && bundle.goal().get(&number) == Some(&pair) {
                bundle.goals.in_force.remove(&number);
            }
            update_exemptions(handler.delivery, &mut bundle);
            handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            is_changed = true;
        }
    }
    is_changed
}

/// Whether a cluster got its assignment from a rollout that has failed since, in any cluster.
fn has_failed_release(bundle: &Bundle, cluster: ClusterId) -> bool {
    let failed = bundle.rollout.as_deref().and_then(as_failed).filter(|rollout| !rollout.is_rollback);
    failed.is_some_and(|rollout| rollout.without_exempt(&rollout.moved.0).contains(cluster))
}

/// Whether a cluster has a stage's goal that an earlier stage has rolled back, or that a force-push has removed.
fn has_withdrawn_goal(handler: &DeliveryHandler<'_>, bundle: &Bundle, cluster: ClusterId) -> bool {
    !bundle.is_rolling_back() && bundle.has_goal(cluster) && handler.delivery.withdrawal(bundle).is_some()
}

/// Takes a leaving cluster out of all goals. If its objects are to be deleted, the planner moves it past the guard.
pub(in crate::state::delivery) fn withdraw_from_cluster(
    handler: &mut DeliveryHandler<'_>,
    cluster: &Cluster,
    deletes_objects: bool,
    moved: &mut BTreeSet<u32>,
) {
    let number = cluster.number;
    let generation = cluster.generation + 1;
    for (bundle, known) in handler.delivery.bundles.clone() {
        let mut next = (*known).clone();
        next.goals.remove_cluster(number);
        if !deletes_objects && next.assignments.is_deployed_to(number) {
            next.release(number, generation);
            moved.insert(number);
        }
        if next != *known {
            handler.delivery.bundles.insert(bundle.clone(), Arc::new(next));
            tidy_bundle(handler, &bundle);
        }
    }
}

pub(in crate::state::delivery) fn forget_cluster(handler: &mut DeliveryHandler<'_>, number: u32, name: &str) {
    for (bundle, known) in handler.delivery.bundles.clone() {
        let mut next = (*known).clone();
        next.forget(number);
        name_removed_member(&mut next, number, name);
        if next != *known {
            // This may have been the last cluster off the goal, which activates the new guard and starts a queued
            // goal.
            adopt_guard(&mut next);
            start_next_rollout(handler, &mut next);
            handler.delivery.bundles.insert(bundle, Arc::new(next));
        }
    }
}
