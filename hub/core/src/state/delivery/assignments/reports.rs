//! Stores the status that spokes report, and passes it on to the rollouts.
//!
//! Example: a cluster is assigned a release at generation 8. Its report from generation 7 is ignored, even if it says
//! Healthy. The one from generation 8 confirms the assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;

use crate::state::command::{Observation, Observations};
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::{Bundle, Cluster, Refused};

impl DeliveryView<'_> {
    pub(in crate::state) fn is_healthy(&self, bundle: &Bundle, cluster: &Cluster) -> bool {
        self.header.is_resynced(cluster) && bundle.is_passing(cluster.number)
    }
}

impl DeliveryHandler<'_> {
    pub(in crate::state) fn observe(
        &mut self,
        observations: &Observations,
        moved: &mut BTreeSet<u32>,
    ) -> Result<(), Refused> {
        let mut by_bundle: Vec<Vec<&Observation>> = vec![Vec::new(); observations.bundles.len()];
        for item in &observations.items {
            if let Some(list) = by_bundle.get_mut(item.bundle as usize) {
                list.push(item);
            }
        }
        // Replicas below level 3 do not keep this generation, and all replicas must reach the same state.
        let keeps_generation = self.header.supports(Feature::ConfirmedGenerations);
        for (name, items) in observations.bundles.iter().zip(by_bundle) {
            let Some(known) = self.delivery.bundles.get(name) else {
                continue;
            };
            let mut bundle = (**known).clone();
            for item in items {
                // Ignore reports that predate the current assignment.
                if bundle.is_stale_report(item.cluster, item.generation) {
                    continue;
                }
                match item.status {
                    Some(status) if bundle.assigned.contains_key(&item.cluster) => {
                        if let Some(at) = bundle.unconfirmed.remove(&item.cluster).filter(|_| keeps_generation) {
                            bundle.confirmed.insert(item.cluster, at);
                        }
                        bundle.record_status(item.cluster, status);
                        if self.header.supports(Feature::AppliedVersions) && !self.membership.is_observing(item.cluster)
                        {
                            bundle.record_applied(item.cluster);
                        }
                        if bundle.reverted.contains(item.cluster) && bundle.keeps_track_record() {
                            bundle.record_failures(&[item.cluster].into());
                            self.delivery.record_site_revert(&mut bundle, item.cluster);
                        }
                        bundle.update_rollout_health(item.cluster, self.header.clock_millis());
                    }
                    Some(status) if bundle.removing.contains(item.cluster) => {
                        bundle.record_status(item.cluster, status);
                    }
                    None if bundle.removing.contains(item.cluster) => {
                        bundle.mark_removed(item.cluster);
                        moved.insert(item.cluster);
                    }
                    _ => {}
                }
            }
            if bundle.queued.is_some() {
                // If only moves held by the guard remain, the queued goal can start.
                self.start_next_rollout(&mut bundle);
            }
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            self.tidy_bundle(name);
        }
        Ok(())
    }
}
