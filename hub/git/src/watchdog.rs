//! A watchdog thread that aborts a fetch at its size or memory limit. The server controls how much data arrives and how
//! far it decompresses.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use parking_lot::Mutex;
use proto_os::budget::anonymous_bytes;

use crate::error::FetchError;
use crate::source::{Fetched, Request};
use crate::{child, mirror};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// If a partial result exists, it is sent when 1/N of the timeout remains.
const DEADLINE_SHARE: u64 = 10;

/// The head, once it is fully fetched. It is returned if the following history search exceeds a limit.
#[derive(Debug, Clone, Default)]
pub(crate) struct PartialResult(Arc<Mutex<Option<Fetched>>>);

impl PartialResult {
    pub(crate) fn set(&self, fetched: &Fetched) {
        *self.0.lock() = Some(fetched.clone());
    }

    fn get(&self) -> Option<Fetched> {
        self.0.lock().clone()
    }
}

/// Starts the watchdog. When a limit is reached it sends a response and exits the process.
pub(crate) fn start(request: &Request) -> PartialResult {
    // Where the kernel kills single processes, as under cgroup v1, it should kill this one and not the hub.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let partial = PartialResult::default();
    let (watched, source, limits) = (partial.clone(), request.source.clone(), request.limits);
    let url = source.url.clone();
    let start = Instant::now();
    let cutoff = Duration::from_millis(limits.deadline_millis - limits.deadline_millis / DEADLINE_SHARE);
    let before = mirror::bytes(&source.dir);
    thread::spawn(move || {
        let error = loop {
            if mirror::bytes(&source.dir) > before.saturating_add(limits.fetch_bytes_max) {
                break FetchError::TooLarge { url, max: limits.fetch_bytes_max };
            }
            if anonymous_bytes("self") > limits.memory_bytes_max {
                break FetchError::TooMuchMemory { url, max: limits.memory_bytes_max };
            }
            // Without a partial result, the parent enforces the timeout.
            if start.elapsed() > cutoff && watched.get().is_some() {
                break FetchError::TimedOut { url, secs: limits.deadline_millis / 1000 };
            }
            thread::sleep(POLL_INTERVAL);
        };
        let response = watched.get().ok_or(error);
        if let Ok(fetched) = &response {
            mirror::mark_ancestry_unknown(&source, &fetched.commit);
        }
        child::respond(&response);
        mirror::clear(&source.dir);
        std::process::exit(0);
    });
    partial
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_anonymous_memory() {
        let before = anonymous_bytes("self");
        let buffer = vec![1_u8; 64 << 20];
        let after = anonymous_bytes("self");
        assert!(before > 0 && after > before + (48 << 20), "{before} {after} {}", buffer.len());
    }
}
