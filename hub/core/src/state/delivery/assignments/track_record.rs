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

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::rollout::State;
use crate::state::{Bundle, Column};

/// The failures that are kept per cluster. It decides what is stored, so it cannot change within a level.
const FAILURES_MAX: usize = 20;

/// In a settled fleet, this is empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TrackRecord {
    /// The last pair that worked, for clusters whose assignment has yet to prove itself.
    last_good: Column<u32>,
    /// The pairs that failed in each cluster or cut it off, oldest first.
    failed: Column<Vec<u32>>,
}

impl TrackRecord {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.last_good.is_empty() && self.failed.is_empty()
    }

    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &u32> {
        self.last_good.values().chain(self.failed.values().flatten())
    }

    pub(in crate::state::delivery) fn forget(&mut self, cluster: u32) {
        self.last_good.remove(&cluster);
        self.failed.remove(&cluster);
    }

    pub(in crate::state::delivery) fn has_failed(&self, cluster: u32, pair: u32) -> bool {
        self.failed.get(&cluster).is_some_and(|failed| failed.contains(&pair))
    }

    /// The clusters in which their pair of `goal` has failed.
    pub fn failed_on(&self, goal: &Column<u32>) -> RoaringBitmap {
        let has_failed = |cluster: &u32| goal.get(cluster).is_some_and(|pair| self.has_failed(*cluster, *pair));
        self.failed.keys().copied().filter(has_failed).collect()
    }

    fn add_failure(&mut self, cluster: u32, pair: u32) {
        if !self.has_failed(cluster, pair) {
            let failed = self.failed.get_or_insert(cluster, Vec::new());
            failed.push(pair);
            failed.drain(..failed.len().saturating_sub(FAILURES_MAX));
        }
    }

    pub(in crate::state::delivery) fn clear_failure(&mut self, cluster: u32, pair: u32) {
        if self.has_failed(cluster, pair) {
            let mut failed = self.failed.remove(&cluster).unwrap_or_default();
            failed.retain(|other| *other != pair);
            self.failed.extend((!failed.is_empty()).then_some((cluster, failed)));
        }
    }
}

impl Bundle {
    /// Whether the bundle's rollout follows the rules of level 11.
    pub(in crate::state::delivery) fn keeps_track_record(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.turns.is_some())
    }

    /// Call it before a cluster's assignment is replaced.
    pub(in crate::state::delivery) fn record_last_good(&mut self, cluster: u32) {
        let Some(&pair) = self.assigned.get(&cluster).filter(|_| self.keeps_track_record()) else { return };
        // Its rollout may have been replaced before the deadline, or have ended before the cluster joined.
        if self.is_failing(cluster) && !self.has_worked(cluster, pair) {
            return self.track_record.add_failure(cluster, pair);
        }
        if self.is_rolling_back() || self.rejected_in.contains(&(cluster, pair)) {
            return;
        }
        // It missed its deadline within the failure budget, and has recovered since.
        if self.is_passing(cluster) {
            self.track_record.clear_failure(cluster, pair);
        }
        if (self.is_passing(cluster) || self.has_worked(cluster, pair)) && !self.track_record.has_failed(cluster, pair)
        {
            self.track_record.last_good.insert(cluster, pair);
        }
    }

    /// Call it before a renamed bundle takes over in `clusters`. Its former name may have failed there since the rename.
    pub(in crate::state::delivery) fn inherit_track_record(&mut self, former: &Self, clusters: &RoaringBitmap) {
        let mut former = former.clone();
        for cluster in clusters.iter().filter(|cluster| !self.assigned.contains_key(cluster)) {
            former.record_last_good(cluster);
            self.track_record.forget(cluster);
            self.track_record.last_good.extend(former.way_back(cluster).map(|pair| (cluster, pair)));
            let failed = former.track_record.failed.get(&cluster);
            self.track_record.failed.extend(failed.map(|pairs| (cluster, pairs.clone())));
        }
    }

    /// Whether a cluster's assignment has proven itself. An outage long after its rollout is not the fault of a release.
    fn has_worked(&self, cluster: u32, pair: u32) -> bool {
        self.proven.get(&cluster) == Some(&pair)
            || match self.track_record.last_good.get(&cluster) {
                Some(last_good) => *last_good == pair,
                None => self.installed.contains(cluster) && !self.unproven.contains(cluster),
            }
    }

    /// Records the failure of each cluster's assignment. One that fails in a rollback may only have been left broken.
    pub(in crate::state::delivery) fn record_failures(&mut self, clusters: &RoaringBitmap) {
        let Some(rollout) = self.rollout.clone().filter(|rollout| rollout.turns.is_some() && !rollout.is_rollback)
        else {
            return;
        };
        for cluster in clusters {
            let is_on_trial = rollout.state != State::Done && rollout.moved.contains(cluster)
                || self.track_record.last_good.contains_key(&cluster)
                || !self.installed.contains(cluster)
                || self.reverted.contains(cluster);
            let has_release = self.has_goal(cluster) || self.reverted.contains(cluster);
            let Some(&pair) = self.assigned.get(&cluster).filter(|_| is_on_trial && has_release) else { continue };
            self.track_record.add_failure(cluster, pair);
        }
    }

    /// A proven revision has not worked in a cluster that fails while it catches up.
    pub(in crate::state::delivery) fn record_failed_catch_ups(&mut self, overdue: &RoaringBitmap) {
        for cluster in (self.failing() | self.apply_failed()) & overdue {
            if let Some(&pair) = self.assigned.get(&cluster) {
                self.track_record.add_failure(cluster, pair);
            }
        }
    }

    /// Call it when a bundle gets waves. No rollout has judged what it deployed without them.
    pub(in crate::state::delivery) fn record_failures_without_waves(&mut self) {
        for cluster in self.failing() | self.apply_failed() {
            if let Some(&pair) = self.assigned.get(&cluster) {
                self.track_record.add_failure(cluster, pair);
            }
        }
    }

    /// Call it when a rollout has completed. A cluster in which it works needs nothing older.
    pub(in crate::state::delivery) fn drop_needless_last_good(&mut self) {
        let passing = self.passing();
        let is_needed = |cluster: &u32| {
            let assigned = self.assigned.get(cluster);
            assigned.is_some() && (!passing.contains(*cluster) || self.proven.get(cluster) != assigned)
        };
        let needed = self.track_record.last_good.iter().filter(|(cluster, _)| is_needed(cluster));
        self.track_record.last_good = needed.map(|(cluster, pair)| (*cluster, *pair)).collect();
    }

    /// The last pair that a cluster ran and that did not fail there, or else the one that is proven for it.
    pub(in crate::state::delivery) fn way_back(&self, cluster: u32) -> Option<u32> {
        // A rollout from before level 11 has only the second.
        let before_rollout = self.rollout.as_ref().and_then(|rollout| *rollout.previous_pairs.get(&cluster)?);
        let candidates =
            [self.track_record.last_good.get(&cluster).copied(), before_rollout, self.proven.get(&cluster).copied()];
        let is_usable =
            |pair: &u32| !self.rejected_in.contains(&(cluster, *pair)) && !self.track_record.has_failed(cluster, *pair);
        candidates.into_iter().flatten().find(is_usable)
    }

    /// Whether the current rollback leaves a cluster out, because its release failed there.
    #[must_use]
    pub fn is_spared_by_rollback(&self, cluster: u32) -> bool {
        let has_failed = self.goal.get(&cluster).is_some_and(|pair| self.track_record.has_failed(cluster, *pair));
        has_failed && self.is_rolling_back() && !self.has_goal(cluster)
    }
}
