//! Samples this replica's progress, links and clock, for `hub_core`'s `sync` and `leader::wall_clock`.

use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hub_core::leader::wall_clock::{Clocks, Reading, Trust};
use hub_core::sync::links::LinkTracker;
use hub_core::sync::progress::{Fault, Peer, ProgressTracker, Sample, has_better_peer};
use hub_raft::Leader;
use parking_lot::Mutex;

use super::Replicas;
use crate::limits;
use crate::metrics::Metrics;
use crate::runtime::unix_millis;
use crate::storage::DataDir;

const INTERVAL_MILLIS: u64 = limits::MEMBERSHIP_POLL_MILLIS;

#[derive(Default)]
struct DiskProbe {
    /// The milliseconds for which the current test write has waited; `None` between writes.
    wait: Mutex<Option<u64>>,
    is_directory_lost: AtomicBool,
}

impl Replicas {
    /// Never returns. It counts time in samples, so that a pause of the whole process is not taken for a fault.
    pub(crate) async fn watch_health(self, data_dir: PathBuf, metrics: Arc<Metrics>) {
        let disk = Arc::new(DiskProbe::default());
        let shared = Arc::downgrade(&disk);
        // The runtime would wait for a hung task of its blocking pool when the process stops.
        std::thread::spawn(move || probe_disk(&DataDir::new(data_dir), &shared));
        let mut tracker = ProgressTracker::default();
        let mut links = LinkTracker::default();
        for count in 0..u64::MAX {
            let broken = links.sample(self.own_id(), &self.link_states(), count * INTERVAL_MILLIS);
            *self.broken_links.lock() = broken;
            let disk_wait_millis =
                disk.wait.lock().as_mut().map_or(0, |wait| std::mem::replace(wait, *wait + INTERVAL_MILLIS));
            let sample = self.sample(disk_wait_millis, disk.is_directory_lost.load(Ordering::Relaxed));
            let fault = tracker.sample(sample, count * INTERVAL_MILLIS);
            if self.fault.send_if_modified(|before| std::mem::replace(before, fault) != fault) {
                self.status.notify();
            }
            self.raft.set_stalled(fault == Some(Fault::DiskStalled) && self.voters().len() > 1);
            metrics.stalled.set(i64::from(fault.is_some_and(Fault::is_stall)));
            metrics.clock_skew.set(self.clock_skew_millis(self.own_id()).unwrap_or_default() / 1_000);
            let backup_unix_millis = self.log().state().fleet().backup_unix_millis().unwrap_or_default();
            metrics.last_backup.set((backup_unix_millis / 1_000).cast_signed());
            // A follower must know of a jump before it leads.
            self.now();
            tokio::time::sleep(Duration::from_millis(INTERVAL_MILLIS)).await;
        }
    }

    fn sample(&self, disk_wait_millis: u64, is_directory_lost: bool) -> Sample {
        let index_of = |id| Some(self.status.remote().progress(id)?.0);
        let leader = *self.leader().borrow();
        let has_leader = match leader {
            Leader::This { .. } => true,
            Leader::Other(id) => index_of(id).is_some(),
            Leader::Unknown => false,
        };
        let newest_index = self.others().iter().filter_map(|member| index_of(member.id)).max().unwrap_or_default();
        let is_ready = |id| self.status.remote().readiness(id).is_some_and(|readiness| readiness.reason.is_empty());
        Sample {
            has_leader,
            has_ready_peer: self.others().iter().any(|member| is_ready(member.id)),
            disk_wait_millis,
            is_directory_lost,
            has_lost_entries: self.has_lost_entries(self.own_id()),
            applied_index: self.log().state().index,
            newest_index,
        }
    }

    pub(crate) fn fault(&self) -> Option<Fault> {
        *self.fault.borrow()
    }

    pub(crate) async fn faulty(&self) -> Fault {
        let mut fault = self.fault.subscribe();
        // The sender lives as long as `self`.
        fault.wait_for(Option::is_some).await.ok().and_then(|fault| *fault).unwrap_or(Fault::NoLeader)
    }

    /// Resolves when a watcher should move to another replica. The delay slows one down that has no other.
    pub(crate) async fn isolated(self) {
        if self.fault().is_some() {
            tokio::time::sleep(Duration::from_secs(limits::LEADER_LOST_SECS)).await;
        }
        self.faulty().await;
    }

    pub(crate) fn should_redirect_spokes(&self) -> bool {
        let remote = self.status.remote();
        let peer = |id: u64| match (remote.progress(id), remote.readiness(id)) {
            (None, _) => Peer::Unreachable,
            (_, Some(readiness)) if readiness.is_fault => Peer::Faulty,
            _ => Peer::Working,
        };
        let peers = || Vec::from_iter(self.voters().into_iter().filter(|id| *id != self.own_id()).map(peer));
        self.fault().is_some() && has_better_peer(&peers())
    }

    /// The time that the hub goes by.
    pub(crate) fn now(&self) -> Reading {
        let clocks = self.clocks();
        self.wall_clock.lock().read(unix_millis(), &clocks, self.started.elapsed().as_millis() as u64)
    }

    pub(crate) fn confirmed_unix_millis(&self) -> Option<u64> {
        let now = self.now();
        (now.trust == Trust::Confirmed).then_some(now.unix_millis)
    }

    /// `None` if the replica is unreachable.
    pub(crate) fn clock_skew_millis(&self, id: u64) -> Option<i64> {
        Some(self.clocks().skew_millis(self.clock_of(id)?))
    }

    fn clock_of(&self, id: u64) -> Option<u64> {
        if id == self.own_id() { Some(unix_millis()) } else { self.status.remote().clock(id) }
    }

    fn clocks(&self) -> Clocks {
        let voters = self.voters();
        Clocks { times: voters.iter().filter_map(|id| self.clock_of(*id)).collect(), voters: voters.len() }
    }
}

/// Syncs a file without a name, because a hang in the body store or a Git mirror keeps the log from being written at all.
fn probe_disk(dir: &DataDir, probe: &Weak<DiskProbe>) {
    let mut file = None;
    while let Some(probe) = probe.upgrade() {
        *probe.wait.lock() = Some(0);
        // Writes to open files still succeed after they are deleted.
        let is_lost = [dir.hub_file(), dir.raft()].iter().any(|path| matches!(path.try_exists(), Ok(false)));
        probe.is_directory_lost.store(is_lost, Ordering::Relaxed);
        file = file.or_else(|| tempfile::tempfile_in(dir.root()).ok());
        // The log and the body store report errors themselves.
        let _ = file.as_ref().map(|file| file.write_all_at(&[0], 0).and_then(|()| file.sync_data()));
        *probe.wait.lock() = None;
        std::thread::sleep(Duration::from_secs(limits::DISK_PROBE_SECS));
    }
}
