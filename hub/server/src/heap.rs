//! Returns freed heap memory to the operating system. Rendering and publishing a large commit needs much more memory than
//! its result, and glibc keeps the free pages.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::task::spawn_blocking;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// CPU time per check interval up to which the hub counts as quiet. A trim blocks allocations for some milliseconds.
const QUIET_MAX: Duration = Duration::from_millis(100);
/// CPU time since the last trim after which a quiet hub trims again.
const WORK_MIN: Duration = Duration::from_millis(500);
/// CPU time since the last trim after which a busy hub trims too.
const WORK_MAX: Duration = Duration::from_secs(60);

/// Decides when to trim, from the total CPU time of the process.
#[derive(Debug, Default)]
struct TrimPolicy {
    at_last_check: Duration,
    at_last_trim: Duration,
}

impl TrimPolicy {
    fn is_due(&mut self, cpu_time: Duration) -> bool {
        let is_quiet = cpu_time.saturating_sub(std::mem::replace(&mut self.at_last_check, cpu_time)) <= QUIET_MAX;
        let is_due = cpu_time.saturating_sub(self.at_last_trim) >= if is_quiet { WORK_MIN } else { WORK_MAX };
        if is_due {
            self.at_last_trim = cpu_time;
        }
        is_due
    }
}

/// Trims the heap after each burst of work. Never returns.
pub(crate) async fn trim_after_work() {
    let mut policy = TrimPolicy::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if policy.is_due(cpu_time()) {
            // It cannot panic, and is cancelled only when the hub stops.
            let _ = spawn_blocking(trim).await;
        }
    }
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap_or_default(), time.tv_nsec.try_into().unwrap_or_default())
}

/// Fixes two thresholds that glibc otherwise raises, to 32 and 64 MiB, when a large buffer is freed. Each arena would then
/// keep that much at its end, where a trim does not reach. Call it before starting any thread.
#[cfg(target_env = "gnu")]
#[allow(unsafe_code, reason = "the C library offers no other way")]
pub(crate) fn configure() {
    const MIB: libc::c_int = 1024 * 1024;
    // SAFETY: mallopt takes plain numbers, and no other thread is allocating yet.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MIB);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * MIB);
    }
}

#[cfg(target_env = "gnu")]
#[allow(unsafe_code, reason = "the C library offers no other way")]
fn trim() {
    // SAFETY: malloc_trim may be called at any time, from any thread. The argument is the padding to leave at the top.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(not(target_env = "gnu"))]
pub(crate) fn configure() {}

#[cfg(not(target_env = "gnu"))]
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trims_once_after_work_and_rarely_during_it() {
        let mut policy = TrimPolicy::default();
        let mut is_due = |millis| policy.is_due(Duration::from_millis(millis));
        assert!(!is_due(2_000), "still busy");
        assert!(is_due(2_010));
        assert!(!is_due(2_300) && !is_due(2_310), "too little work since the last trim");
        let while_busy: Vec<u64> = (3..130).filter(|secs| is_due(secs * 1_000)).collect();
        assert_eq!(while_busy, [63, 123]);
    }
}
