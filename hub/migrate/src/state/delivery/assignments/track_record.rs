//! The revisions that worked or failed in each cluster. Every rollback uses this record. From level 11.
//!
//! | event in one cluster | last good | failed |
//! |---|---|---|
//! | it runs release 1, and is assigned 2 | 1 | |
//! | 2 works, and 3 is assigned before the rollout of 2 has ended | 2 | |
//! | 3 cuts the site off, within the failure budget | 2 | 3 |
//! | 4 is assigned | 2 | 3 |
//! | 4 works, and its rollout ends | | 3 |
//!
//! **Invariant:** no rollback assigns a cluster a pair that failed there, unless an operator retries that cluster.

use proto_model::Health;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::delivery::rollouts::verdicts::is_failing;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId, Column, PairId};

/// The failures that are kept per cluster. It decides what is stored, so it cannot change within a level.
const FAILURES_MAX: usize = 20;

/// In a settled fleet, this is empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TrackRecord {
    /// The last pair that worked, for clusters whose assignment has yet to prove itself.
    pub(crate) last_good: Column<PairId>,
    /// The pairs that failed in each cluster or cut it off, oldest first.
    failed: Column<Vec<PairId>>,
    /// The pair that a site had undone when it was replaced. Its new spoke does not know that. From level 12.
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    reverted: Column<PairId>,
}

impl TrackRecord {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.last_good.is_empty() && self.failed.is_empty() && self.reverted.is_empty()
    }

    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &PairId> {
        self.last_good.values().chain(self.reverted.values()).chain(self.failed.values().flatten())
    }

    pub(in crate::state::delivery) fn forget(&mut self, cluster: ClusterId) {
        self.last_good.remove(&cluster);
        self.failed.remove(&cluster);
        self.reverted.remove(&cluster);
    }

    pub(in crate::state::delivery) fn record_replacement_after_revert(&mut self, cluster: ClusterId, pair: PairId) {
        self.add_failure(cluster, pair);
        self.reverted.insert(cluster, pair);
    }

    /// The replaced sites that had undone their pair of `goal`.
    pub(crate) fn reverted_on(&self, goal: &Column<PairId>) -> RoaringBitmap {
        self.reverted
            .iter()
            .filter(|(cluster, pair)| goal.get(cluster) == Some(pair))
            .map(|(cluster, _)| *cluster)
            .collect()
    }

    /// Lets a replaced site have the pair that it had undone.
    pub(in crate::state::delivery) fn forgive_revert(&mut self, cluster: ClusterId) {
        if let Some(pair) = self.reverted.remove(&cluster) {
            self.clear_failure(cluster, pair);
        }
    }

    pub(in crate::state::delivery) fn has_failed(&self, cluster: ClusterId, pair: PairId) -> bool {
        self.failed.get(&cluster).is_some_and(|failed| failed.contains(&pair))
    }

    /// The clusters in which their pair of `goal` has failed.
    pub(crate) fn failed_on(&self, goal: &Column<PairId>) -> RoaringBitmap {
        let has_failed = |cluster: &ClusterId| goal.get(cluster).is_some_and(|pair| self.has_failed(*cluster, *pair));
        self.failed.keys().copied().filter(has_failed).collect()
    }

    /// Oldest first.
    pub(crate) fn failures_in(&self, cluster: ClusterId) -> &[PairId] {
        self.failed.get(&cluster).map_or(&[], Vec::as_slice)
    }

    pub(in crate::state::delivery) fn add_failure(&mut self, cluster: ClusterId, pair: PairId) {
        if !self.has_failed(cluster, pair) {
            let failed = self.failed.get_or_insert(cluster, Vec::new());
            failed.push(pair);
            failed.drain(..failed.len().saturating_sub(FAILURES_MAX));
        }
    }

    pub(in crate::state::delivery) fn clear_failure(&mut self, cluster: ClusterId, pair: PairId) {
        if self.has_failed(cluster, pair) {
            let mut failed = self.failed.remove(&cluster).unwrap_or_default();
            failed.retain(|other| *other != pair);
            self.failed.extend((!failed.is_empty()).then_some((cluster, failed)));
        }
    }
}

impl Bundle {
    /// The last pair that a cluster ran and that did not fail there, or else the one that is proven for it.
    pub(in crate::state::delivery) fn way_back(&self, cluster: ClusterId) -> Option<PairId> {
        // A rollout from before level 11 has only the second.
        let before_rollout = self.rollout.as_ref().and_then(|rollout| *rollout.previous_pairs.get(&cluster)?);
        let candidates = [
            self.proofs.track_record.last_good.get(&cluster).copied(),
            before_rollout,
            self.proofs.proven.get(&cluster).copied(),
        ];
        let is_usable = |pair: &PairId| {
            !self.proofs.rejected_in.contains(&(cluster, *pair)) && !self.proofs.track_record.has_failed(cluster, *pair)
        };
        candidates.into_iter().flatten().find(is_usable)
    }

    /// Whether the current rollback leaves a cluster out, because its release failed there.
    pub(crate) fn is_spared_by_rollback(&self, cluster: ClusterId) -> bool {
        let has_failed =
            self.goals.in_force.get(&cluster).is_some_and(|pair| self.proofs.track_record.has_failed(cluster, *pair));
        has_failed && self.is_rolling_back() && !self.has_goal(cluster)
    }
}

/// Call it before a cluster's assignment is replaced.
pub(in crate::state::delivery) fn record_last_good(bundle: &mut Bundle, cluster: ClusterId) {
    let Some(&pair) = bundle.assignments.pairs.get(&cluster).filter(|_| bundle.rollout.is_some()) else { return };
    // Its rollout may have been replaced before the deadline, or have ended before the cluster joined.
    if is_failing(bundle, cluster) && !has_worked(bundle, cluster, pair) {
        return bundle.proofs.track_record.add_failure(cluster, pair);
    }
    if bundle.is_rolling_back() || bundle.proofs.rejected_in.contains(&(cluster, pair)) {
        return;
    }
    // It missed its deadline within the failure budget, and has recovered since.
    if bundle.is_passing(cluster) {
        bundle.proofs.track_record.clear_failure(cluster, pair);
    }
    if (bundle.is_passing(cluster) || has_worked(bundle, cluster, pair))
        && !bundle.proofs.track_record.has_failed(cluster, pair)
    {
        bundle.proofs.track_record.last_good.insert(cluster, pair);
    }
}

/// Call it before a renamed bundle takes over in `clusters`. Its former name may have failed there since the rename.
pub(in crate::state::delivery) fn inherit_track_record(bundle: &mut Bundle, former: &Bundle, clusters: &RoaringBitmap) {
    let mut former = former.clone();
    for cluster in clusters.iter().filter(|cluster| !bundle.assignments.pairs.contains_key(cluster)) {
        record_last_good(&mut former, cluster);
        bundle.proofs.track_record.forget(cluster);
        bundle.proofs.track_record.last_good.extend(former.way_back(cluster).map(|pair| (cluster, pair)));
        let failed = former.proofs.track_record.failed.get(&cluster);
        bundle.proofs.track_record.failed.extend(failed.map(|pairs| (cluster, pairs.clone())));
    }
}

/// Whether a cluster's assignment has proven itself. An outage long after its rollout is not the fault of a release.
pub(in crate::state::delivery) fn has_worked(bundle: &Bundle, cluster: ClusterId, pair: PairId) -> bool {
    bundle.proofs.proven.get(&cluster) == Some(&pair)
        || match bundle.proofs.track_record.last_good.get(&cluster) {
            Some(last_good) => *last_good == pair,
            None => bundle.reports.installed().contains(cluster) && !bundle.proofs.unproven.contains(cluster),
        }
}

/// Records the failure of each cluster's assignment. One that fails in a rollback may only have been left broken.
pub(in crate::state::delivery) fn record_failures(bundle: &mut Bundle, clusters: &RoaringBitmap) {
    let Some(rollout) = bundle.rollout.clone().filter(|rollout| !rollout.is_rollback) else {
        return;
    };
    for cluster in clusters {
        let is_on_trial = rollout.state != State::Done && rollout.moved.contains(cluster)
            || bundle.proofs.track_record.last_good.contains_key(&cluster)
            || !bundle.reports.installed().contains(cluster)
            || bundle.reports.reverted().contains(cluster);
        let has_release = bundle.has_goal(cluster) || bundle.reports.reverted().contains(cluster);
        let Some(&pair) = bundle.assignments.pairs.get(&cluster).filter(|_| is_on_trial && has_release) else {
            continue;
        };
        bundle.proofs.track_record.add_failure(cluster, pair);
    }
}

/// Call it before `clusters` get another assignment. A release that has left a cluster as broken as a failed one did has not
/// worked there either, although its rollout did not hold that against it.
pub(in crate::state::delivery) fn record_unrepaired(bundle: &mut Bundle, clusters: &RoaringBitmap) {
    for cluster in clusters & &bundle.reports.verdicts().no_evidence.0 {
        let is_still_broken = bundle.reports.health(cluster) == Health::Degraded
            && bundle.proofs.track_record.failed.contains_key(&cluster);
        if let Some(&pair) = bundle.assignments.pairs.get(&cluster).filter(|_| is_still_broken) {
            bundle.proofs.track_record.add_failure(cluster, pair);
        }
    }
}

/// A proven revision has not worked in a cluster that fails while it catches up.
pub(in crate::state::delivery) fn record_failed_catch_ups(bundle: &mut Bundle, overdue: &RoaringBitmap) {
    for cluster in (bundle.failing() | bundle.reports.apply_failed()) & overdue {
        if let Some(&pair) = bundle.assignments.pairs.get(&cluster) {
            bundle.proofs.track_record.add_failure(cluster, pair);
        }
    }
}

/// Call it when a bundle gets waves. No rollout has judged what it deployed without them.
pub(in crate::state::delivery) fn record_failures_without_waves(bundle: &mut Bundle) {
    for cluster in bundle.failing() | bundle.reports.apply_failed() {
        if let Some(&pair) = bundle.assignments.pairs.get(&cluster) {
            bundle.proofs.track_record.add_failure(cluster, pair);
        }
    }
}

/// Call it when a rollout has completed. A cluster in which it works needs nothing older.
pub(in crate::state::delivery) fn drop_needless_last_good(bundle: &mut Bundle) {
    let passing = bundle.passing();
    let is_needed = |cluster: &ClusterId| {
        let assigned = bundle.assignments.pairs.get(cluster);
        assigned.is_some() && (!passing.contains(*cluster) || bundle.proofs.proven.get(cluster) != assigned)
    };
    let needed = bundle.proofs.track_record.last_good.iter().filter(|(cluster, _)| is_needed(cluster));
    bundle.proofs.track_record.last_good = needed.map(|(cluster, pair)| (*cluster, *pair)).collect();
}
