//! Returns freed heap memory to the operating system when the process becomes idle. A large change leaves the heap
//! fragmented and glibc keeps the free pages, so a spoke that has applied ten thousand objects would otherwise hold
//! several times the memory that it uses.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// CPU time since the last trim that makes another one worthwhile.
const WORK_MIN: Duration = Duration::from_millis(40);
/// CPU time per check interval up to which the process counts as idle.
const IDLE_MAX: Duration = Duration::from_millis(10);

/// Decides when to trim, from the total CPU time of the process.
#[derive(Debug, Default)]
struct TrimPolicy {
    at_last_check: Duration,
    at_last_trim: Duration,
}

impl TrimPolicy {
    fn is_due(&mut self, cpu_time: Duration) -> bool {
        let is_idle = cpu_time.saturating_sub(std::mem::replace(&mut self.at_last_check, cpu_time)) <= IDLE_MAX;
        let is_due = is_idle && cpu_time.saturating_sub(self.at_last_trim) >= WORK_MIN;
        if is_due {
            self.at_last_trim = cpu_time;
        }
        is_due
    }
}

/// Trims the heap whenever the process goes idle after some work. Never returns.
pub(crate) async fn run() {
    let mut policy = TrimPolicy::default();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if policy.is_due(cpu_time()) {
            trim();
        }
    }
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap_or_default(), time.tv_nsec.try_into().unwrap_or_default())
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
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trims_once_when_idle_after_work() {
        let mut policy = TrimPolicy::default();
        let at = |millis| Duration::from_millis(millis);
        assert!(!policy.is_due(at(500)), "still busy");
        assert!(policy.is_due(at(505)));
        assert!(!policy.is_due(at(506)), "no work since the last trim");
        assert!(!policy.is_due(at(540)), "busy again");
        assert!(!policy.is_due(at(541)), "too little work since the last trim");
        assert!(!policy.is_due(at(560)) && policy.is_due(at(560)));
    }
}
