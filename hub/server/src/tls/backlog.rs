//! Keeps a replica from spending its CPU on the TLS handshakes of spokes that it could not serve in time.
//!
//! Such spokes would try again, and their handshakes would slow the log further. So while many have long been waiting for
//! the log, a new connection gets no answer to its `ClientHello`. Operators and replicas announce themselves in it and
//! pass. That needs no proof, because a false claim gains only a handshake.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hub_listener::Origin;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::limits;
use crate::rate_limit::RateLimiter;

/// The authenticated spokes that wait for their turn to write to the log.
#[derive(Debug)]
pub struct SpokeBacklog {
    waiting: Mutex<BTreeSet<(Instant, u64)>>,
    last_id: AtomicU64,
    /// For API clients that do not announce themselves.
    exceptions: RateLimiter,
    held: Semaphore,
}

/// Counts one spoke until it is dropped.
pub struct Waiting<'a> {
    backlog: &'a SpokeBacklog,
    key: (Instant, u64),
}

impl Default for SpokeBacklog {
    fn default() -> Self {
        Self {
            waiting: Mutex::default(),
            last_id: AtomicU64::new(0),
            exceptions: RateLimiter::new(limits::BACKLOG_HANDSHAKES_PER_SEC, Instant::now()),
            held: Semaphore::new(limits::BACKLOG_HELD_CONNECTIONS_MAX),
        }
    }
}

impl SpokeBacklog {
    pub fn enter(&self, now: Instant) -> Waiting<'_> {
        let key = (now, self.last_id.fetch_add(1, Ordering::Relaxed));
        self.waiting.lock().insert(key);
        Waiting { backlog: self, key }
    }

    pub(super) fn defers(&self, origin: Origin, now: Instant) -> bool {
        self.is_long(now) && !self.exceptions.take(origin, now)
    }

    fn is_long(&self, now: Instant) -> bool {
        let waiting = self.waiting.lock();
        let is_old = |(since, _): &(Instant, u64)| now - *since >= Duration::from_secs(limits::BACKLOG_WAIT_SECS);
        waiting.len() >= limits::BACKLOG_SPOKES_MIN && waiting.first().is_some_and(is_old)
    }

    /// Resolves when a deferred connection should be closed. Its spoke would retry sooner after an early close.
    pub(super) async fn hold(&self) {
        if let Ok(_permit) = self.held.try_acquire() {
            tokio::time::sleep(Duration::from_secs(limits::BACKLOG_HOLD_SECS)).await;
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.backlog.waiting.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_spokes_with_a_long_wait_defer_handshakes() {
        let backlog = SpokeBacklog::default();
        let start = Instant::now();
        let later = start + Duration::from_secs(limits::BACKLOG_WAIT_SECS);
        let passing = |now| (0..100).filter(|_| !backlog.defers(Origin::default(), now)).count();
        let mut waiting = Vec::from_iter((0..limits::BACKLOG_SPOKES_MIN).map(|_| backlog.enter(start)));
        assert_eq!([start, later].map(passing), [100, limits::BACKLOG_HANDSHAKES_PER_SEC as usize]);
        waiting.pop();
        assert_eq!(passing(later), 100);
    }
}
