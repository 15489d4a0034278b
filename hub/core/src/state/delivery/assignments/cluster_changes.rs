//! Updates the bundles of a cluster that is being removed, is gone, or was replaced.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::state::delivery::DeliveryHandler;
use crate::state::{Cluster, Delivery};

impl Delivery {
    /// Full names of the bundles that are assigned to a cluster or still being removed from it.
    #[must_use]
    pub fn bundles_in(&self, cluster: &Cluster) -> Vec<&str> {
        let all = self.bundles.iter().filter(|(_, bundle)| bundle.is_deployed_to(cluster.number));
        all.map(|(name, _)| &**name).collect()
    }
}

impl DeliveryHandler<'_> {
    /// Takes a leaving cluster out of all goals. If its objects are to be deleted, the planner moves it past the guard.
    pub(in crate::state) fn withdraw_from_cluster(
        &mut self,
        cluster: &Cluster,
        deletes_objects: bool,
        moved: &mut BTreeSet<u32>,
    ) {
        let number = cluster.number;
        let generation = cluster.generation + 1;
        for (bundle, known) in self.delivery.bundles.clone() {
            let mut next = (*known).clone();
            next.remove_from_goals(number);
            if !deletes_objects && next.is_deployed_to(number) {
                next.release(number, generation);
                moved.insert(number);
            }
            if next != *known {
                self.delivery.bundles.insert(bundle.clone(), Arc::new(next));
                self.tidy_bundle(&bundle);
            }
        }
    }

    pub(in crate::state) fn forget_cluster(&mut self, number: u32, name: &str) {
        for (bundle, known) in self.delivery.bundles.clone() {
            let mut next = (*known).clone();
            next.forget(number);
            next.name_removed_member(number, name);
            if next != *known {
                // This may have been the last cluster off the goal, which activates the new guard and starts a queued
                // goal.
                next.adopt_guard();
                self.start_next_rollout(&mut next);
                self.delivery.bundles.insert(bundle, Arc::new(next));
            }
        }
    }

    /// Forgets the reports of the cluster's previous incarnation.
    pub(in crate::state) fn reset_replaced_cluster(&mut self, cluster: &Cluster) {
        let number = cluster.number;
        let generation = cluster.generation + 1;
        for (bundle, known) in self.delivery.bundles.clone() {
            let mut next = (*known).clone();
            next.clear_status(number);
            next.forget_applied(number);
            // The approval was for the previous cluster.
            next.approved.remove(&number);
            next.installed.0.remove(number);
            // Permits stay. If the same cluster re-enrolls, its deletions are still pending; a different cluster has
            // nothing to delete.
            if next.assigned.contains_key(&number) {
                next.unconfirmed.insert(number, generation);
                next.update_rollout_health(number, self.header.clock_millis());
            }
            if next != *known {
                self.delivery.bundles.insert(bundle, Arc::new(next));
            }
        }
    }
}
