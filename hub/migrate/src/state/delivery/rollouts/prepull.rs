//! The replicated progress of the clusters that pull a rollout's images ahead. The leader asks, and logs only changes.
//!
//! **Invariant:** a record is about the cluster's current goal. It is dropped when that changes or is assigned.

use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use imbl::OrdMap;
use proto_model::prepull::{Problem, Progress};
use serde::{Deserialize, Serialize};

use crate::state::ClusterId;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::rollouts::supersede::start_next_rollout;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Prepulls {
    pub progress: OrdMap<u32, Progress>,
    /// Clusters that were found to have all images when they were due for their update.
    pub ready: Bits,
    /// Clusters that were due for a whole deadline without having them.
    pub late: Bits,
}

/// One cluster's part of [`Prepulls`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PrepullRecord {
    pub progress: Progress,
    pub is_ready: bool,
    pub is_late: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PrepullUpdate {
    pub cluster: ClusterId,
    pub rollout: u64,
    pub goal: Option<Pair>,
    /// `None` drops the record.
    pub record: Option<PrepullRecord>,
}

impl Prepulls {
    pub(crate) fn is_empty(&self) -> bool {
        self.progress.is_empty()
    }

    pub(crate) fn problem(&self, cluster: ClusterId) -> Option<&Problem> {
        self.progress.get(&cluster)?.problem.as_ref()
    }

    pub(in crate::state::delivery) fn forget(&mut self, clusters: impl IntoIterator<Item = u32>) {
        if self.is_empty() {
            return;
        }
        for cluster in clusters {
            self.progress.remove(&cluster);
            self.ready.0.remove(cluster);
            self.late.0.remove(cluster);
        }
    }
}

/// Ignores updates about another rollout or goal.
pub(in crate::state::delivery) fn record_prepulls(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    updates: &[PrepullUpdate],
) {
    let Some(known) = handler.delivery.bundles.get(name) else { return };
    let Some(mut rollout) = known.rollout.as_deref().cloned() else { return };
    let mut bundle = (**known).clone();
    for PrepullUpdate { cluster, rollout: number, goal, record } in updates {
        if *number != rollout.number || *goal != handler.delivery.goal(&bundle, *cluster) {
            continue;
        }
        let prepulls = &mut rollout.prepulls;
        prepulls.forget([*cluster]);
        if let Some(record) = record.as_ref().filter(|_| !bundle.has_goal(*cluster)) {
            prepulls.progress.insert(*cluster, record.progress.clone());
            prepulls.ready.0.extend(record.is_ready.then_some(*cluster));
            prepulls.late.0.extend(record.is_late.then_some(*cluster));
        }
    }
    bundle.rollout = Some(Arc::new(rollout));
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(name.to_owned(), Arc::new(bundle));
}
