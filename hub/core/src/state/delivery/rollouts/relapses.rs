//! Remembers how updated clusters have behaved, so that a flapping or crashing one fails in time.
//!
//! A container that runs for 30 seconds and exits makes its cluster Healthy again and again. Such a cluster keeps its
//! first deadline until it has stayed Healthy for its soak. The constants decide what is stored, so they cannot change
//! within a level. Relapses are counted only for clusters without a [verdict](crate::state::Soaks).

use hub_desired::goal::Bits;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::{ClusterId, Column};

/// How long a cluster must stay Healthy to count as stable, if its soak is shorter.
const STABLE_MILLIS_MIN: u64 = 120_000;
/// A long soak outlasts the deadline. This many relapses, such as a drained node, get time to recover even then.
const RELAPSES_TOLERATED: u8 = 2;
/// That time, for a cluster that is connected.
pub(in crate::state::delivery) const RELAPSE_MILLIS: u64 = 60_000;

/// Times are fleet time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Relapses {
    /// Clusters that have been Healthy on the goal.
    recovered: Column<Recovery>,
    /// When each cluster first reported that the update keeps crashing.
    crashing_since: Column<u64>,
    /// Clusters whose last report says so.
    crashing: Bits,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Recovery {
    deadline_start: u64,
    stable_at: u64,
    relapses: u8,
}

impl Relapses {
    pub(super) fn record_healthy(
        &mut self,
        cluster: ClusterId,
        deadline_start: u64,
        soak_millis: u64,
        now_millis: u64,
    ) {
        let recovery = self.recovered.get_or_insert(cluster, Recovery { deadline_start, stable_at: 0, relapses: 0 });
        recovery.stable_at = now_millis + soak_millis.max(STABLE_MILLIS_MIN);
    }

    /// Returns the start of the deadline of a cluster that is no longer Healthy. `tolerated_start` is the start that
    /// would leave it enough time to recover.
    pub(super) fn record_relapse(&mut self, cluster: ClusterId, tolerated_start: u64, now_millis: u64) -> u64 {
        self.forget_if_stable(cluster, now_millis);
        let Some(recovery) = self.recovered.get(&cluster).copied() else { return now_millis };
        let relapses = recovery.relapses.saturating_add(1);
        self.recovered.insert(cluster, Recovery { relapses, ..recovery });
        if relapses > RELAPSES_TOLERATED {
            recovery.deadline_start
        } else {
            recovery.deadline_start.max(tolerated_start)
        }
    }

    /// Returns whether the cluster has been Healthy for long enough that its earlier trouble no longer counts.
    pub(super) fn forget_if_stable(&mut self, cluster: ClusterId, now_millis: u64) -> bool {
        let is_stable = self.recovered.get(&cluster).is_none_or(|recovery| now_millis >= recovery.stable_at);
        if is_stable {
            self.recovered.remove(&cluster);
            self.crashing_since.remove(&cluster);
        }
        is_stable
    }

    pub(in crate::state::delivery) fn record_crashing(
        &mut self,
        cluster: ClusterId,
        is_crashing: bool,
        now_millis: u64,
    ) {
        if is_crashing {
            self.crashing.0.insert(cluster);
            self.crashing_since.get_or_insert(cluster, now_millis);
        } else {
            self.crashing.0.remove(cluster);
        }
    }

    /// For clusters whose deadline starts again. One that is crashing gets a new grace period too.
    pub(super) fn restart(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        for cluster in clusters {
            self.recovered.remove(&cluster);
            self.crashing_since.remove(&cluster);
            self.crashing_since.extend(self.crashing.contains(cluster).then_some((cluster, now_millis)));
        }
    }

    pub(super) fn has_crashed(&self, cluster: ClusterId) -> bool {
        self.crashing_since.contains_key(&cluster)
    }

    /// `None` unless the cluster's last report says that it is crashing.
    pub(super) fn crashing_since(&self, cluster: ClusterId) -> Option<u64> {
        self.crashing_since.get(&cluster).copied().filter(|_| self.crashing.contains(cluster))
    }
}
