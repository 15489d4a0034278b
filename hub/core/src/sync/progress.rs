//! Decides whether a replica makes progress, and whether its spokes are better off elsewhere.
//!
//! **Invariant:** being slow is no fault. A redirect costs another replica a handshake, a log entry and every report, so
//! a replica that shed spokes under load would add to that load.

use crate::limits;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    #[error(
        "its data directory was deleted or unmounted, so a restart loses its state; run `drover hub backup` now, then \
         replace the replica, or restore that backup if it is the only one"
    )]
    DirectoryLost,
    #[error("its disk does not complete writes; check the volume of its data directory")]
    DiskStalled,
    #[error(
        "its log has gone back, as on an older copy of its directory, so it counts towards no majority; replace it with \
         `drover hub remove` and `drover hub add`"
    )]
    LogReverted,
    #[error("no leader is reachable; a majority of the replicas must be running and connected")]
    NoLeader,
    #[error("the hub has a leader, but this replica is cut off from it; check the network between the two")]
    CutOff,
    #[error("it has stopped applying the log; check its disk and CPU, and that the leader can connect to it")]
    LogStalled,
}

impl Fault {
    #[must_use]
    pub fn is_stall(self) -> bool {
        !matches!(self, Self::NoLeader | Self::CutOff)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// Whether it leads, or knows the leader and can connect to it.
    pub has_leader: bool,
    /// Whether it reaches another replica that is ready, and thus has a leader.
    pub has_ready_peer: bool,
    /// The age of a test write that has not returned.
    pub disk_wait_millis: u64,
    pub is_directory_lost: bool,
    /// Whether the leader has found that its log lacks entries that it had acknowledged.
    pub has_lost_entries: bool,
    pub applied_index: u64,
    /// The highest that another replica reports.
    pub newest_index: u64,
}

/// All times are milliseconds since the replica started.
#[derive(Debug, Default)]
pub struct ProgressTracker {
    led_at: u64,
    advanced_at: u64,
    applied_index: u64,
}

impl ProgressTracker {
    pub fn sample(&mut self, sample: Sample, now_millis: u64) -> Option<Fault> {
        if sample.has_leader {
            self.led_at = now_millis;
        }
        if sample.applied_index > self.applied_index || sample.applied_index >= sample.newest_index {
            self.advanced_at = now_millis;
        }
        self.applied_index = sample.applied_index;
        if sample.is_directory_lost {
            return Some(Fault::DirectoryLost);
        }
        if sample.has_lost_entries {
            return Some(Fault::LogReverted);
        }
        let leaderless = if sample.has_ready_peer { Fault::CutOff } else { Fault::NoLeader };
        let faults = [
            (Fault::DiskStalled, sample.disk_wait_millis, limits::DISK_STALL_SECS),
            (leaderless, now_millis - self.led_at, limits::LEADER_LOST_SECS),
            (Fault::LogStalled, now_millis - self.advanced_at, limits::APPLY_STALL_SECS),
        ];
        faults.into_iter().find(|(_, millis, limit_secs)| *millis >= limit_secs * 1_000).map(|(fault, ..)| fault)
    }
}

/// Another voter, as a replica sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Peer {
    Working,
    Faulty,
    Unreachable,
}

/// Whether a replica with a fault should redirect its spokes. Unreachable voters may be a working majority.
#[must_use]
pub fn has_better_peer(peers: &[Peer]) -> bool {
    let unreachable = peers.iter().filter(|peer| **peer == Peer::Unreachable).count();
    peers.contains(&Peer::Working) || 2 * unreachable > peers.len() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_replica_has_no_fault_until_it_stops() {
        let mut tracker = ProgressTracker::default();
        let behind =
            |applied_index| Sample { has_leader: true, applied_index, newest_index: 9_000, ..Sample::default() };
        assert!((1..=10).all(|step| tracker.sample(behind(step), step * 14_000).is_none()));
        assert_eq!(tracker.sample(behind(10), 155_000), Some(Fault::LogStalled));
        assert_eq!(tracker.sample(Sample { has_lost_entries: true, ..behind(10) }, 155_500), Some(Fault::LogReverted));
        assert_eq!(tracker.sample(behind(9_000), 156_000), None);
        assert_eq!(tracker.sample(behind(9_000), 900_000), None, "the hub is idle");
        let leaderless = Sample { has_leader: false, ..behind(9_000) };
        assert_eq!(tracker.sample(leaderless, 904_000), None);
        assert_eq!(tracker.sample(leaderless, 905_000), Some(Fault::NoLeader));
        assert_eq!(tracker.sample(Sample { has_ready_peer: true, ..leaderless }, 905_500), Some(Fault::CutOff));
        assert_eq!(tracker.sample(Sample { disk_wait_millis: 5_000, ..leaderless }, 906_000), Some(Fault::DiskStalled));
        assert_eq!(
            tracker.sample(Sample { is_directory_lost: true, ..leaderless }, 907_000),
            Some(Fault::DirectoryLost)
        );
    }

    #[test]
    fn spokes_stay_unless_another_replica_may_work() {
        assert!(!has_better_peer(&[]) && !has_better_peer(&[Peer::Faulty, Peer::Unreachable]));
        assert!(has_better_peer(&[Peer::Working, Peer::Unreachable]) && has_better_peer(&[Peer::Unreachable; 2]));
    }
}
