//! Separates the restarts since a release from earlier ones, in Pods that the release has not replaced.
//!
//! The first read after the release records the restart count of each Pod. If a container had exited shortly before, the
//! release may be innocent of further exits, so they only get a note.

use std::collections::BTreeMap;

use super::PodFacts;
use crate::limits;
use crate::object::pod::{ContainerStatus, Pod};

/// By the Pod's uid, without the Pods that have never restarted.
type Counts = BTreeMap<String, u32>;

/// The restarts of one workload with an unchanged template.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    /// `None` until the first read of this release.
    earlier: Option<Counts>,
    /// When that read was, in Unix seconds.
    first_read_at: Option<u64>,
    /// `None` until the first read since the last proven release.
    was_restarting: Option<bool>,
    pub(crate) has_restarted: bool,
}

/// The restarts that one read finds.
#[derive(Debug)]
pub(crate) struct RestartScan {
    /// `None` unless restarts count against the release.
    earlier: Option<Counts>,
    first_read_at: Option<u64>,
    counts: Counts,
    has_recent_exit: bool,
}

impl Restarts {
    /// A fix replaces no Pod either, so each release starts its own count.
    pub(crate) fn on_new_release(&mut self) {
        *self = Self { was_restarting: self.was_restarting, ..Self::default() };
    }

    /// Takes from the ledger what no read can show any more.
    pub(crate) fn recall(&mut self, was_restarting: bool) {
        self.was_restarting.get_or_insert(was_restarting);
    }

    pub(crate) fn was_restarting(&self) -> bool {
        self.was_restarting == Some(true)
    }

    pub(crate) fn was_quiet(&self) -> bool {
        self.was_restarting == Some(false)
    }

    pub(crate) fn start_scan(&self) -> RestartScan {
        let earlier = if self.was_restarting() { None } else { self.earlier.clone() };
        RestartScan { earlier, first_read_at: self.first_read_at, counts: Counts::new(), has_recent_exit: false }
    }

    pub(crate) fn finish_scan(&mut self, scan: &RestartScan, facts: &PodFacts) {
        // Planned exits raise the restart count too.
        self.was_restarting.get_or_insert(scan.has_recent_exit || facts.planned_run_secs.is_some());
        self.first_read_at = scan.first_read_at;
        let earlier = self.earlier.get_or_insert_with(|| scan.counts.clone());
        self.has_restarted |= scan.counts.iter().any(|(uid, count)| Some(count) > earlier.get(uid));
    }
}

impl RestartScan {
    /// `now` is in Unix seconds.
    pub(super) fn add(&mut self, pod: &Pod, now: u64) {
        self.first_read_at.get_or_insert(now);
        let states = containers(pod).flat_map(|container| [&container.state, &container.last_state]);
        let mut exits = states.filter_map(|state| state.terminated.as_ref()?.finished_at.0);
        let count = restart_count(pod);
        if count > 0 && !pod.has_ended() {
            self.counts.insert(pod.metadata.uid.clone(), count);
            self.has_recent_exit |= exits.any(|at| now < at + limits::SLOW_CRASH_RUN_SECS_MAX);
        }
    }

    /// The time from which exits count against the release, if they do.
    pub(super) fn counts_from(&self) -> Option<u64> {
        self.earlier.as_ref().and(self.first_read_at)
    }

    /// Whether the Pod has restarted often enough since the release for a slow crash loop.
    pub(super) fn keeps_restarting(&self, pod: &Pod) -> bool {
        self.earlier.as_ref().is_some_and(|earlier| {
            restart_count(pod) >= earlier.get(&pod.metadata.uid).unwrap_or(&0) + limits::SLOW_CRASH_RESTARTS
        })
    }
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses)
}

fn restart_count(pod: &Pod) -> u32 {
    containers(pod).map(|container| container.restart_count).sum()
}
