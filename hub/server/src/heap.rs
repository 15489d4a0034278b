//! Returns freed heap memory to the operating system. Rendering and publishing a large commit needs much more memory than
//! its result, and glibc keeps the free pages.

use std::time::Duration;

use proto_os::heap::{TrimPolicy, cpu_time, trim};
use tokio::task::spawn_blocking;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// CPU time per check interval up to which the hub counts as quiet. A trim blocks allocations for some milliseconds.
const QUIET_MAX: Duration = Duration::from_millis(100);
/// CPU time since the last trim after which a quiet hub trims again.
const WORK_MIN: Duration = Duration::from_millis(500);
/// CPU time since the last trim after which a busy hub trims too.
const WORK_MAX: Duration = Duration::from_secs(60);

/// Trims the heap after each burst of work. Never returns.
pub(crate) async fn trim_after_work() {
    let mut policy = TrimPolicy::new(QUIET_MAX, WORK_MIN, WORK_MAX);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if policy.is_due(cpu_time()) {
            // It cannot panic, and is cancelled only when the hub stops.
            let _ = spawn_blocking(trim).await;
        }
    }
}

/// Fixes two thresholds that glibc otherwise raises, to 32 and 64 MiB, when a large buffer is freed. Each arena would then
/// keep that much at its end, where a trim does not reach. Call it before starting any thread.
///
/// Also allows one arena per core instead of eight, unless `MALLOC_ARENA_MAX` is set. Blocking tasks move between threads,
/// and memory that one has freed can be reused only within its arena.
#[cfg(target_env = "gnu")]
#[allow(unsafe_code, reason = "the C library offers no other way")]
pub(crate) fn configure() {
    const MIB: libc::c_int = 1024 * 1024;
    let cores = std::thread::available_parallelism().ok().and_then(|cores| libc::c_int::try_from(cores.get()).ok());
    let arenas = cores.filter(|_| std::env::var_os("MALLOC_ARENA_MAX").is_none()).map(|cores| cores.max(2));
    // SAFETY: mallopt takes plain numbers, and no other thread is allocating yet.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MIB);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * MIB);
        if let Some(arenas) = arenas {
            libc::mallopt(libc::M_ARENA_MAX, arenas);
        }
    }
}

#[cfg(not(target_env = "gnu"))]
pub(crate) fn configure() {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trims_once_after_work_and_rarely_during_it() {
        let mut policy = TrimPolicy::new(QUIET_MAX, WORK_MIN, WORK_MAX);
        let mut is_due = |millis| policy.is_due(Duration::from_millis(millis));
        assert!(!is_due(2_000), "still busy");
        assert!(is_due(2_010));
        assert!(!is_due(2_300) && !is_due(2_310), "too little work since the last trim");
        let while_busy: Vec<u64> = (3..130).filter(|secs| is_due(secs * 1_000)).collect();
        assert_eq!(while_busy, [63, 123]);
    }
}
