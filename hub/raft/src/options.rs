//! Raft timeouts and snapshot settings.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::limits;

/// Timeout presets for the distance between replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Timeouts {
    /// All replicas within one site: round trips of at most a few milliseconds, appends that
    /// reach the disk within 50 ms. A lost leader is replaced within a second.
    #[default]
    OneSite,
    /// Replicas in several regions: round trips of up to 200 ms. A lost leader is replaced in about
    /// five seconds.
    Regions,
}

/// The durations behind a preset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    /// The interval between heartbeats.
    pub(crate) heartbeat: Duration,
    /// The timeout of an append, a heartbeat or a vote. A later reply does not count towards the leader's majority.
    pub(crate) append: Duration,
    /// For this long after a message from its leader, a follower neither campaigns nor votes. No read relies on it.
    pub(crate) lease: Duration,
    /// The timeout of a pre-vote. A leader that does not answer within it counts as dead.
    pub(crate) answer: Duration,
    /// How long a leader that still answers may send no heartbeats, or lack a majority, before it is given up. It must
    /// exceed the lease of releases without pre-vote: 900 ms and 5 s.
    pub(crate) stall: Duration,
}

impl Timeouts {
    pub(crate) fn timing(self) -> Timing {
        let millis = match self {
            Self::OneSite => [200, 1_000, 400, 400, 2_000],
            Self::Regions => [1_000, 3_000, 3_000, 2_000, 10_000],
        };
        let [heartbeat, append, lease, answer, stall] = millis.map(Duration::from_millis);
        Timing { heartbeat, append, lease, answer, stall }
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
        let Timing { append, stall, .. } = self.timeouts.timing();
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Config {
            cluster_name: "drover".to_owned(),
            // `election` sends the heartbeats, because openraft also uses their interval as the timeout of an append.
            enable_heartbeat: false,
            heartbeat_interval: millis(append),
            // `election` starts the elections, and decides when a lease has expired. That leaves the minimum as the
            // timeout of a vote, and the maximum as the time for which a leader without a majority accepts proposals.
            enable_elect: false,
            election_timeout_min: millis(append) + 1,
            election_timeout_max: millis(stall),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            max_in_snapshot_log_to_keep: self.kept_entries,
            replication_lag_threshold: self.snapshot_entries + self.kept_entries,
            ..Config::default()
        }
    }
}
