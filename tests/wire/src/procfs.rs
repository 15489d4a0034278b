//! Reads process liveness, descendants, memory and CPU time from `/proc`.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use tests_tools::sys;

/// Identifies a process by pid and start time, so that pid reuse is detected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    pub pid: u32,
    started: String,
}

impl Process {
    #[must_use]
    pub fn of(pid: u32) -> Option<Self> {
        let started = stat(pid)?.get(19)?.clone();
        Some(Self { pid, started })
    }

    /// A zombie counts as not running.
    #[must_use]
    pub fn is_running(&self) -> bool {
        stat(self.pid).is_some_and(|fields| {
            fields.get(19) == Some(&self.started) && !fields.first().is_some_and(|state| state == "Z" || state == "X")
        })
    }
}

pub fn descendants(pid: u32) -> Result<BTreeSet<Process>> {
    let mut found = BTreeSet::new();
    let mut pending = vec![pid];
    while let Some(parent) = pending.pop() {
        for child in sys::children(parent).context("cannot list the processes in /proc")? {
            if let Some(process) = Process::of(child)
                && found.insert(process)
            {
                pending.push(child);
            }
        }
    }
    Ok(found)
}

/// Resident memory of a process, in bytes.
pub fn rss_bytes(pid: u32) -> Result<u64> {
    status_bytes(pid, "VmRSS:")
}

/// The most resident memory that a process has had, in bytes.
pub fn peak_rss_bytes(pid: u32) -> Result<u64> {
    status_bytes(pid, "VmHWM:")
}

fn status_bytes(pid: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).with_context(|| format!("no process {pid}"))?;
    let line =
        status.lines().find_map(|line| line.strip_prefix(field)).with_context(|| format!("no {field} in /proc"))?;
    let kib: u64 =
        line.trim().trim_end_matches("kB").trim().parse().with_context(|| format!("{field} is not a number"))?;
    Ok(kib * 1024)
}

/// User plus system CPU time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuTime {
    pub own: Duration,
    /// CPU time of children that have exited.
    pub children: Duration,
}

pub fn cpu_time(pid: u32) -> Result<CpuTime> {
    /// `USER_HZ`, which is the same on every Linux architecture.
    const TICKS_PER_SEC: u64 = 100;
    let fields = stat(pid).with_context(|| format!("no process {pid}"))?;
    let ticks =
        |at: usize| -> Result<u64> { fields.get(at).context("truncated stat line in /proc")?.parse().context("ticks") };
    let time =
        |at: usize| Ok::<_, anyhow::Error>(Duration::from_millis((ticks(at)? + ticks(at + 1)?) * 1000 / TICKS_PER_SEC));
    Ok(CpuTime { own: time(11)?, children: time(13)? })
}

/// The fields of `/proc/PID/stat` from the state onwards. The command name before it may contain any character.
fn stat(pid: u32) -> Option<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, rest) = stat.rsplit_once(')')?;
    Some(rest.split_whitespace().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::process::Command;

    use super::*;

    #[test]
    fn detects_child_start_and_exit() {
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        let seen = Process::of(child.id()).unwrap();
        assert!(seen.is_running() && descendants(std::process::id()).unwrap().contains(&seen));
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(!seen.is_running());
        assert!(rss_bytes(std::process::id()).unwrap() > 1 << 20);
        cpu_time(std::process::id()).unwrap();
    }
}
