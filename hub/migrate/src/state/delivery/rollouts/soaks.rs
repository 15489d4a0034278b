//! Runs the soak and the deadline of clusters whose spoke gives verdicts. From level 10.
//!
//! With a soak of 10 minutes and a deadline of 5:
//!
//! | minute | verdict | soak ends at | fails at |
//! |---|---|---|---|
//! | 0 | Passing | 10 | |
//! | 6 | Pending, after an eviction | paused | 11 |
//! | 8 | Passing | 12 | |
//! | 9 | Failing | | 14 |
//! | 10 | Passing | 20 | |
//! | 13 | Failing | | 14, because it has not passed a soak since minute 9 |

use hub_desired::goal::Bits;
use proto_model::verdict::Verdict;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::rollout::Rollout;
use crate::state::{ClusterId, Column};

/// The time before an outage is noticed, which is no proof. It decides what is stored, so it cannot change within a level.
pub(in crate::state::delivery) const UNNOTICED_OUTAGE_MILLIS: u64 = 20_000;

/// Times are fleet time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Soaks {
    /// The clusters whose last report had a verdict. [`Relapses`](crate::state::Relapses) covers the others.
    pub(crate) judged: Bits,
    /// The clusters that have stopped passing, each with the soak time that it keeps.
    interrupted: Column<u64>,
    /// When each cluster first failed after it had passed.
    failing_since: Column<u64>,
    /// The clusters that have lost their connection while they were starting the release.
    pub(crate) disconnected: Bits,
    /// Those that have come back, and have had a new deadline for it.
    extended: Bits,
}

impl Soaks {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.judged.is_empty()
            && self.interrupted.is_empty()
            && self.failing_since.is_empty()
            && self.disconnected.is_empty()
    }

    pub(super) fn is_interrupted(&self, cluster: ClusterId) -> bool {
        self.interrupted.contains_key(&cluster)
    }

    /// Returns the time that the cluster has soaked already.
    pub(super) fn resume(&mut self, cluster: ClusterId) -> u64 {
        self.interrupted.remove(&cluster).unwrap_or(0)
    }

    pub(super) fn restart_soaks(&mut self) {
        self.interrupted = self.interrupted.keys().map(|cluster| (*cluster, 0)).collect();
    }

    pub(super) fn restart_deadlines(&mut self, clusters: &RoaringBitmap) {
        for cluster in clusters {
            self.failing_since.remove(&cluster);
        }
    }
}

impl Rollout {
    /// Call it after each report of an updated cluster.
    pub(in crate::state::delivery) fn record_verdict(
        &mut self,
        cluster: ClusterId,
        verdict: Option<Verdict>,
        is_passing: bool,
        now_millis: u64,
    ) {
        if verdict.is_none() {
            self.soaks.judged.0.remove(cluster);
            self.soaks.interrupted.remove(&cluster);
            return self.record_health(cluster, is_passing, now_millis);
        }
        self.soaks.judged.0.insert(cluster);
        if is_passing {
            return self.record_health(cluster, true, now_millis);
        }
        self.interrupt(cluster, 0, now_millis);
        if verdict == Some(Verdict::Pending)
            && self.soaks.disconnected.contains(cluster)
            && self.soaks.extended.0.insert(cluster)
        {
            self.unhealthy.insert(cluster, now_millis);
        }
        if verdict == Some(Verdict::Failing) && self.soaks.is_interrupted(cluster) {
            self.soaks.interrupted.insert(cluster, 0);
            let failing_since = *self.soaks.failing_since.get_or_insert(cluster, now_millis);
            let deadline_start = self.unhealthy.get_or_insert(cluster, now_millis);
            *deadline_start = failing_since.min(*deadline_start);
        }
    }

    /// Pauses the soak of a cluster that was passing until `unnoticed_millis` ago, and gives it a whole deadline.
    pub(super) fn interrupt(&mut self, cluster: ClusterId, unnoticed_millis: u64, now_millis: u64) {
        if !self.moved.contains(cluster) || self.unhealthy.contains_key(&cluster) {
            return;
        }
        let soaked =
            self.healthy_since.remove(&cluster).map_or(0, |since| now_millis.saturating_sub(since + unnoticed_millis));
        self.soaks.interrupted.insert(cluster, soaked);
        self.unhealthy.insert(cluster, now_millis);
        if self.relapses.update(|relapses| relapses.forget_if_stable(cluster, now_millis)) == Some(true) {
            self.soaks.failing_since.remove(&cluster);
        }
    }
}
