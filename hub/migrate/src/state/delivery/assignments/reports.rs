//! Stores the status that spokes report, and passes it on to the rollouts.
//!
//! Example: a cluster is assigned a release at generation 8. Its report from generation 7 is ignored, even if it says
//! Healthy. The one from generation 8 confirms the assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::state::command::{Observation, Observations};
use crate::state::delivery::assignments::applied::{record_applied, record_site_revert};
use crate::state::delivery::assignments::track_record::record_failures;
use crate::state::delivery::bundle::{record_status, update_rollout_health};
use crate::state::delivery::rollouts::catch_ups::follow_dependency_wait;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::delivery::{DeliveryHandler, DeliveryView, tidy_bundle};
use crate::state::{Bundle, Cluster, Refused};

impl DeliveryView<'_> {
    pub(in crate::state) fn is_healthy(&self, bundle: &Bundle, cluster: &Cluster) -> bool {
        self.header.is_resynced(cluster) && bundle.is_passing(cluster.number)
    }
}

pub(in crate::state::delivery) fn observe(
    handler: &mut DeliveryHandler<'_>,
    observations: &Observations,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let mut by_bundle: Vec<Vec<&Observation>> = vec![Vec::new(); observations.bundles.len()];
    for item in &observations.items {
        if let Some(list) = by_bundle.get_mut(item.bundle as usize) {
            list.push(item);
        }
    }
    for (name, items) in observations.bundles.iter().zip(by_bundle) {
        let Some(known) = handler.delivery.bundles.get(name) else {
            continue;
        };
        let mut bundle = (**known).clone();
        for item in items {
            // Ignore reports that predate the current assignment.
            if bundle.reports.is_stale_report(item.cluster, item.generation) {
                continue;
            }
            match item.status {
                Some(status) if bundle.assignments.pairs.contains_key(&item.cluster) => {
                    bundle.reports.confirm(item.cluster);
                    record_status(&mut bundle, item.cluster, status);
                    if !handler.membership.is_observing(item.cluster) {
                        record_applied(&mut bundle, item.cluster);
                    }
                    if bundle.reports.reverted().contains(item.cluster) && bundle.rollout.is_some() {
                        record_failures(&mut bundle, &[item.cluster].into());
                        record_site_revert(handler.delivery, &mut bundle, item.cluster);
                    }
                    update_rollout_health(&mut bundle, item.cluster, handler.header.clock_millis());
                    follow_dependency_wait(&mut bundle, item.cluster, handler.header.clock_millis());
                }
                Some(status) if bundle.assignments.removing.contains(item.cluster) => {
                    record_status(&mut bundle, item.cluster, status);
                }
                None if bundle.assignments.removing.contains(item.cluster) => {
                    bundle.mark_removed(item.cluster);
                    moved.insert(item.cluster);
                }
                _ => {}
            }
        }
        if bundle.goals.queued.is_some() {
            // If only moves held by the guard remain, the queued goal can start.
            start_next_rollout(handler, &mut bundle);
        }
        handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        tidy_bundle(handler, name);
    }
    Ok(())
}
