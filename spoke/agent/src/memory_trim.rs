//! Gives memory back that was needed for a while. What a large change frees lies between what stays, and the C library
//! keeps it: a spoke that has applied ten thousand objects would hold on to several times what it uses. Of the program
//! itself a third is needed to start and to join, and never again.

use std::time::Duration;

use rustix::mm::Advice;
use rustix::time::{ClockId, clock_gettime};

/// Between two looks at how busy the process is.
const LOOK: Duration = Duration::from_secs(20);
/// Processor time after which it is worth looking for what was freed.
const WORK: Duration = Duration::from_millis(40);
/// Processor time between two looks up to which the process counts as idle.
const IDLE: Duration = Duration::from_millis(10);

/// Whether to give memory back now; pure.
#[derive(Debug, Default)]
struct Tidy {
    last: Duration,
    tidied: Duration,
}

impl Tidy {
    /// `used` is the processor time of the process since its start.
    fn is_due(&mut self, used: Duration) -> bool {
        let is_idle = used.saturating_sub(std::mem::replace(&mut self.last, used)) <= IDLE;
        let is_due = is_idle && used.saturating_sub(self.tidied) >= WORK;
        if is_due {
            self.tidied = used;
        }
        is_due
    }
}

/// Gives memory back whenever the process has worked and rests, for as long as it runs.
pub(crate) async fn tidy() {
    let mut tidy = Tidy::default();
    loop {
        tokio::time::sleep(LOOK).await;
        if tidy.is_due(used()) {
            give_back();
            unmap_code();
        }
    }
}

fn used() -> Duration {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(used.tv_sec.try_into().unwrap_or_default(), used.tv_nsec.try_into().unwrap_or_default())
}

#[cfg(target_env = "gnu")]
#[allow(unsafe_code, reason = "the C library offers no other way")]
fn give_back() {
    // SAFETY: it may be called at any time, from any thread; the number is what to leave at the top.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(not(target_env = "gnu"))]
fn give_back() {}

/// Lets go of the program's code. What runs is mapped again from the file, which is in memory as long as there is room.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "the kernel is told about addresses")]
fn unmap_code() {
    let (Ok(maps), Ok(program)) = (std::fs::read_to_string("/proc/self/maps"), std::env::current_exe()) else {
        return;
    };
    for (start, end) in code(&maps, &program.to_string_lossy()) {
        // SAFETY: these pages are code, mapped from a file and never written: each comes back as it was.
        let result = unsafe {
            rustix::mm::madvise(std::ptr::with_exposed_provenance_mut(start), end - start, Advice::LinuxDontNeed)
        };
        if let Err(error) = result {
            tracing::debug!(%error, "the program's pages stay in memory");
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn unmap_code() {}

/// Where the code of a program is mapped. What can be written, or once was, is left out: it would not come back.
fn code(maps: &str, program: &str) -> Vec<(usize, usize)> {
    let range = |line: &str| {
        let (addresses, rest) = line.split_once(' ')?;
        let is_code = rest.starts_with("r-xp ") && rest.ends_with(&format!(" {program}"));
        let (start, end) = addresses.split_once('-').filter(|_| is_code)?;
        Some((usize::from_str_radix(start, 16).ok()?, usize::from_str_radix(end, 16).ok()?))
    };
    maps.lines().filter_map(range).filter(|(start, end)| start < end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_of_the_program_is_let_go() {
        let maps = "\
            1000-3000 r--p 00000000 fd:00 12 /bin/spoke\n\
            3000-9000 r-xp 00002000 fd:00 12 /bin/spoke\n\
            9000-a000 rw-p 00008000 fd:00 12 /bin/spoke\n\
            b000-c000 r-xp 00000000 fd:00 13 /lib/libc.so.6\n\
            d000-e000 r-xp 00000000 00:00 0 [vdso]\n";
        assert_eq!(code(maps, "/bin/spoke"), [(0x3000, 0x9000)]);
        // What stands behind it runs on.
        unmap_code();
        assert_eq!(code(maps, "/bin/other"), []);
    }

    #[test]
    fn memory_is_given_back_once_after_work() {
        let mut tidy = Tidy::default();
        let at = |millis| Duration::from_millis(millis);
        assert!(!tidy.is_due(at(500)), "it is busy");
        assert!(tidy.is_due(at(505)));
        assert!(!tidy.is_due(at(506)), "nothing was done since");
        assert!(!tidy.is_due(at(540)), "it is busy again");
        assert!(!tidy.is_due(at(541)), "with little");
        assert!(!tidy.is_due(at(560)) && tidy.is_due(at(560)));
    }
}
