//! The hub's identity, and the position and time of the last log entry. Every other part reads it.
//!
//! | event | epoch | revision | wall clock | fleet time |
//! |---|---|---|---|---|
//! | an entry at 12:00:00 | 1 | 41 | 12:00:00 | 900 s |
//! | `Pass(5_000)` at 12:00:05 | 1 | 42 | 12:00:05 | 905 s |
//! | an entry after an hour without a leader | 1 | 43 | 13:00:05 | 905 s |
//! | a restore at 14:00:00 | that time in Unix seconds | 44 | 14:00:00 | 905 s |

mod guard_window;

use proto_model::Fence;

use crate::state::stored_form::StoredFleet;
use crate::state::{Cluster, Source};

/// The epoch of a hub that was never recovered.
const FIRST_EPOCH: u64 = 1;

/// Where the state stands in the log, and in time.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Header {
    /// 32 hexadecimal digits.
    hub_id: String,
    /// Increases only when the hub is restored or force-recovered.
    epoch: u64,
    /// The number of applied entries; the parent of the next one.
    revision: u64,
    /// The latest wall-clock time in the log.
    at_unix_millis: u64,
    /// The last confirmed time in the log, while the leader doubts its clock.
    doubted_since: Option<u64>,
    /// Fleet time, which drives soaks and deadlines. It stops while there is no leader.
    clock_millis: u64,
    /// The fleet time until which an operator has overridden the "hub impaired" check.
    impairment_ignored_until: u64,
}

impl Header {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            hub_id: stored.hub_id.clone(),
            epoch: stored.epoch,
            revision: stored.revision,
            at_unix_millis: stored.at_unix_millis,
            doubted_since: stored.doubted_since,
            clock_millis: stored.clock_millis,
            impairment_ignored_until: stored.impairment_ignored_until,
        }
    }

    pub(super) fn hub_id(&self) -> &str {
        &self.hub_id
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn impairment_ignored_until(&self) -> u64 {
        self.impairment_ignored_until
    }

    pub(super) fn ignore_impairment(&mut self) {
        self.impairment_ignored_until = self.clock_millis + crate::limits::IMPAIRED_SECS_MAX * 1_000;
    }

    pub(super) fn at_unix_millis(&self) -> u64 {
        self.at_unix_millis
    }

    pub(super) fn doubted_since(&self) -> Option<u64> {
        self.doubted_since
    }

    pub(super) fn clock_millis(&self) -> u64 {
        self.clock_millis
    }

    pub(super) fn advance_wall_clock(&mut self, at_unix_millis: u64) {
        self.at_unix_millis = self.at_unix_millis.max(at_unix_millis);
    }

    pub(super) fn set_wall_clock(&mut self, at_unix_millis: u64) {
        self.at_unix_millis = at_unix_millis;
    }

    pub(super) fn set_doubt(&mut self, since_unix_millis: Option<u64>) {
        self.doubted_since = since_unix_millis;
    }

    pub(super) fn advance_fleet_time(&mut self, millis: u64) {
        self.clock_millis += millis;
    }

    pub(super) fn raise_revision(&mut self) {
        self.revision += 1;
    }

    /// Starts the epoch of a recovered hub.
    pub(super) fn begin_epoch(&mut self, now_unix_millis: u64) {
        // Use the time, so that two recoveries from the same state get different epochs.
        self.epoch = (self.epoch + 1).max(now_unix_millis / 1_000);
        self.advance_wall_clock(now_unix_millis);
        self.raise_revision();
    }

    #[must_use]
    pub(super) fn was_recovered(&self) -> bool {
        self.epoch != FIRST_EPOCH
    }

    /// Whether a source has been published since the last recovery, if there was one.
    #[must_use]
    pub(super) fn is_published(&self, source: &Source) -> bool {
        !self.was_recovered() || source.published_in == self.epoch
    }

    /// Whether the hub knows a cluster's assignments: it has resynchronized since the last recovery, if there was one.
    #[must_use]
    pub(super) fn is_resynced(&self, cluster: &Cluster) -> bool {
        !self.was_recovered() || cluster.resynced_in == self.epoch
    }

    /// The fence of a cluster's current assignments.
    #[must_use]
    pub(super) fn fence(&self, cluster: &Cluster) -> Fence {
        Fence {
            hub_id: self.hub_id.clone(),
            epoch: self.epoch,
            incarnation: cluster.incarnation,
            generation: cluster.generation,
        }
    }
}
