//! Raft timeouts and snapshot settings.

use openraft::{Config, SnapshotPolicy};
use proto_model::limits;

/// Timeout presets for the distance between replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Timeouts {
    /// All replicas within one site: round trips of at most a few milliseconds, appends that
    /// reach the disk within 50 ms. A lost leader is replaced in about two seconds.
    #[default]
    OneSite,
    /// Replicas in several regions: round trips of up to 200 ms. A lost leader is replaced in about
    /// ten seconds.
    Regions,
}

impl Timeouts {
    /// The heartbeat interval and the minimum and maximum election timeout, in milliseconds.
    fn millis(self) -> (u64, u64, u64) {
        match self {
            Self::OneSite => (150, 500, 900),
            Self::Regions => (1_000, 3_000, 5_000),
        }
    }
}

/// Settings of one replica. The hub uses the defaults.
#[derive(Debug, Clone)]
pub struct Options {
    pub timeouts: Timeouts,
    /// Number of entries between snapshots.
    pub snapshot_entries: u64,
    /// Entries kept in the log after a snapshot, so that a slightly lagging follower needs no snapshot.
    pub kept_entries: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            timeouts: Timeouts::default(),
            snapshot_entries: limits::SNAPSHOT_ENTRIES,
            kept_entries: limits::LOG_ENTRIES_KEPT,
        }
    }
}

impl Options {
    pub(crate) fn config(&self) -> Config {
        let (heartbeat_interval, election_timeout_min, election_timeout_max) = self.timeouts.millis();
        Config {
            cluster_name: "drover".to_owned(),
            heartbeat_interval,
            election_timeout_min,
            election_timeout_max,
            // With openraft's default of 200 ms, a large snapshot would restart forever.
            install_snapshot_timeout: limits::SNAPSHOT_INSTALL_SECS_MAX * 1000,
            snapshot_max_chunk_size: limits::SNAPSHOT_PART_BYTES as u64,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            max_in_snapshot_log_to_keep: self.kept_entries,
            replication_lag_threshold: self.snapshot_entries + self.kept_entries,
            ..Config::default()
        }
    }
}
