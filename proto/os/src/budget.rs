//! Shares the memory of the hub's container between concurrent runs of child processes: renderings and Git fetches.
//!
//! Reserving the limit of a run for each would allow only one at a time in 2 GiB, although most need under a tenth of
//! it. So a run starts with a small reservation, which grows with its resident memory. A run whose reservation cannot
//! grow is stopped, and starts again once it can reserve its whole limit.
//!
//! **Invariant:** a run that waits holds nothing, so runs cannot block each other for longer than their timeout.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// How often to measure a run, and to check whether a waiting one can start.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Reservations grow in these steps. One step is kept ahead, for what a run allocates between two checks.
const STEP_BYTES: u64 = 64 << 20;
/// The first reservation of a run, and the least that one run may use in any container.
pub const START_BYTES: u64 = 2 * STEP_BYTES;

#[derive(Debug, Default)]
pub struct Budget {
    /// `None` without a limit.
    container_bytes: Option<u64>,
    reserved_bytes: Mutex<u64>,
    released: Condvar,
}

/// Released on drop.
#[derive(Debug)]
pub struct Reservation<'a> {
    budget: &'a Budget,
    bytes: u64,
}

impl Budget {
    #[must_use]
    pub fn new(container_bytes: Option<u64>) -> Self {
        Self { container_bytes, ..Self::default() }
    }

    /// The memory for all runs: what this process leaves of the container, less an eighth for small fetches and the kernel.
    pub fn capacity(&self) -> u64 {
        let left = |container: u64| (container - container / 8).saturating_sub(anonymous_bytes("self"));
        self.container_bytes.map_or(u64::MAX, left).max(START_BYTES)
    }

    /// Succeeds if `bytes` are free, or nothing else runs. An empty reservation, which can grow later, always succeeds.
    pub fn try_reserve(&self, bytes: u64) -> Option<Reservation<'_>> {
        let capacity = self.capacity();
        let mut reserved = self.reserved_bytes.lock();
        (bytes == 0 || *reserved == 0 || reserved.saturating_add(bytes) <= capacity).then(|| {
            *reserved += bytes;
            Reservation { budget: self, bytes }
        })
    }

    /// Waits until [`Self::try_reserve`] succeeds. `None` if `is_wanted` returns `false` first.
    pub fn reserve(&self, bytes: u64, is_wanted: &dyn Fn() -> bool) -> Option<Reservation<'_>> {
        loop {
            if let Some(reservation) = self.try_reserve(bytes) {
                return Some(reservation);
            }
            self.released.wait_for(&mut self.reserved_bytes.lock(), POLL_INTERVAL);
            if !is_wanted() {
                return None;
            }
        }
    }
}

impl Reservation<'_> {
    /// Grows to cover a run's resident memory, up to the run's limit. Returns `false` if other runs hold that memory.
    pub fn cover(&mut self, resident_bytes: u64, limit_bytes: u64) -> bool {
        let needed = (resident_bytes + STEP_BYTES).next_multiple_of(STEP_BYTES).min(limit_bytes);
        if needed <= self.bytes {
            return true;
        }
        let capacity = self.budget.capacity();
        let mut reserved = self.budget.reserved_bytes.lock();
        let total = *reserved - self.bytes + needed;
        if total > capacity {
            return false;
        }
        (*reserved, self.bytes) = (total, needed);
        true
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        *self.budget.reserved_bytes.lock() -= self.bytes;
        self.budget.released.notify_all();
    }
}

/// The memory of a process, given by its id or as `self`.
///
/// Mapped files, such as Git packs, do not count, because the kernel can drop them. 0 on a system without `/proc`.
pub fn anonymous_bytes(process: impl std::fmt::Display) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok()).unwrap_or_default() * 1024
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn at_once(budget: &Budget, bytes: u64) -> Option<Reservation<'_>> {
        budget.reserve(bytes, &|| false)
    }

    #[test]
    fn small_runs_start_beside_a_large_one_and_a_second_large_one_waits() {
        let budget = Budget::new(Some(2 * GIB));
        let (mut large, mut other) = (at_once(&budget, START_BYTES).unwrap(), at_once(&budget, START_BYTES).unwrap());
        assert!(large.cover(GIB - 1, GIB));
        assert!(other.cover(GIB / 8, GIB));
        assert!(!other.cover(GIB - 1, GIB));
        drop(other);
        assert!(at_once(&budget, GIB).is_none());
        assert!(at_once(&budget, START_BYTES).is_some());
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| budget.reserve(GIB, &|| true).is_some());
            drop(large);
            assert!(waiting.join().unwrap());
        });
        assert_eq!(*budget.reserved_bytes.lock(), 0);
    }

    #[test]
    fn one_run_starts_in_any_container() {
        let budget = Budget::new(Some(1));
        assert_eq!(budget.capacity(), START_BYTES);
        let _first = at_once(&budget, GIB).unwrap();
        assert!(at_once(&budget, START_BYTES).is_none());
    }

    #[test]
    fn nothing_waits_without_a_limit() {
        let budget = Budget::default();
        let all: Option<Vec<_>> = (0..100).map(|_| at_once(&budget, GIB)).collect();
        assert!(all.is_some());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn memory_of_this_process_is_not_available() {
        assert!(Budget::new(Some(8 * GIB)).capacity() < 7 * GIB);
    }
}
