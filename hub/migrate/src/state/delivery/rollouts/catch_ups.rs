//! Tracks the assignments that clusters get outside their wave, until they pass: catch-ups, first installations and head
//! starts. Each takes a slot and has a deadline, like any other. From level 12.
//!
//! Example: three stores were offline during release 2, and return while release 3 soaks in the lab. With `maxConcurrent: 1`,
//! one gets release 2. If it misses its deadline beyond the failure budget, the other two keep release 1.

use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::Sync;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::BundleMoves;
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, Column};

/// It passes from one rollout to the next, also through a rollback.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CatchUps {
    /// With the fleet time of each assignment.
    updating: Column<u64>,
    overdue: Bits,
    /// Those of both that did not have the bundle. Their failure has broken nothing.
    installing: Bits,
    /// Those of `updating` whose spoke waits for a dependency. Their deadline starts again afterwards.
    waiting: Bits,
}

impl CatchUps {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.updating.is_empty() && self.overdue.is_empty()
    }

    pub(super) fn begin(&mut self, cluster: ClusterId, is_installation: bool, now_millis: u64) {
        self.forget(cluster);
        self.updating.insert(cluster, now_millis);
        self.installing.0.extend(is_installation.then_some(cluster));
    }

    pub(super) fn record_overdue(&mut self, clusters: &RoaringBitmap) {
        self.overdue.0.extend(clusters.iter().filter(|cluster| self.updating.remove(cluster).is_some()));
    }

    pub(super) fn forget(&mut self, cluster: ClusterId) {
        self.updating.remove(&cluster);
        self.overdue.0.remove(cluster);
        self.installing.0.remove(cluster);
        self.waiting.0.remove(cluster);
    }
}

/// Call it when a cluster passes, or loses its assignment.
pub(in crate::state::delivery) fn end_catch_up(bundle: &mut Bundle, cluster: ClusterId) {
    let is_listed = |own: &CatchUps| own.updating.contains_key(&cluster) || own.overdue.contains(cluster);
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| is_listed(&rollout.catch_ups)) {
        Arc::make_mut(rollout).catch_ups.forget(cluster);
    }
}

/// Call it after the assignments of `moves`. `before` lacks them.
pub(in crate::state::delivery) fn record_catch_ups(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    before: &Bundle,
    moves: &BundleMoves,
) {
    let Some(rollout) = bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback) else { return };
    let mut clusters = moves.fallbacks.iter().fold(moves.head_starts.0.clone(), |all, (_, own)| all | &own.0);
    // No wave is left that would stop for their failure.
    if rollout.state == State::Done {
        clusters |= &moves.clusters.0 & &before.proofs.missed.0;
    }
    if clusters.is_empty() {
        return;
    }
    let is_applied = |cluster: &ClusterId| {
        bundle.assignments.pairs.get(cluster).is_some_and(|pair| before.assignments.pairs.get(cluster) != Some(pair))
            && !handler.membership.is_observing(*cluster)
    };
    let clusters = Vec::from_iter(clusters.iter().filter(is_applied));
    let Some(catch_ups) = bundle.rollout.as_mut().map(|rollout| &mut Arc::make_mut(rollout).catch_ups) else {
        return;
    };
    for cluster in clusters {
        catch_ups.begin(cluster, !before.assignments.pairs.contains_key(&cluster), handler.header.clock_millis());
    }
}

/// Call it after a cluster's report.
pub(in crate::state::delivery) fn follow_dependency_wait(bundle: &mut Bundle, cluster: ClusterId, now_millis: u64) {
    let is_waiting = bundle.reports.sync(cluster) == Sync::Waiting && !bundle.declaration.depends_on.is_empty();
    let has_changed =
        |own: &CatchUps| own.updating.contains_key(&cluster) && own.waiting.contains(cluster) != is_waiting;
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| has_changed(&rollout.catch_ups)) {
        let catch_ups = &mut Arc::make_mut(rollout).catch_ups;
        catch_ups.waiting.0 ^= RoaringBitmap::from([cluster]);
        catch_ups.updating.insert(cluster, now_millis);
    }
}
