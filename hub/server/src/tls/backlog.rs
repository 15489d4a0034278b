//! Keeps a replica from spending its CPU on the TLS handshakes of spokes that it could not serve in time.
//!
//! Such spokes would try again, and their handshakes would slow the log further. So while many are waiting for the log,
//! a new connection gets the answer to its `ClientHello` only once some of them have left. Operators and replicas announce
//! themselves in it and pass. That needs no proof, because a false claim gains only a handshake.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hub_listener::Origin;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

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
    room: Notify,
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
            room: Notify::new(),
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
        waiting.len() >= limits::BACKLOG_SPOKES_MAX
            || waiting.len() >= limits::BACKLOG_SPOKES_MIN && waiting.first().is_some_and(is_old)
    }

    /// Returns `false` if a deferred connection should be closed. Its spoke would retry sooner after an early close.
    pub(super) async fn wait_for_room(&self) -> bool {
        let Ok(_permit) = self.held.try_acquire() else { return false };
        timeout(Duration::from_secs(limits::BACKLOG_HOLD_SECS), self.room.notified()).await.is_ok()
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.backlog.waiting.lock().remove(&self.key);
        if !self.backlog.is_long(Instant::now()) {
            // Two, so that the backlog can grow again. The newest ones, because older spokes may be about to give up.
            self.backlog.room.notify_last();
            self.backlog.room.notify_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_very_many_spokes_or_many_with_a_long_wait_defer_handshakes() {
        let backlog = SpokeBacklog::default();
        let start = Instant::now();
        let later = start + Duration::from_secs(limits::BACKLOG_WAIT_SECS);
        let passing = |now| (0..100).filter(|_| !backlog.defers(Origin::default(), now)).count();
        let mut waiting = Vec::from_iter((0..limits::BACKLOG_SPOKES_MIN).map(|_| backlog.enter(start)));
        assert_eq!([start, later].map(passing), [100, limits::BACKLOG_HANDSHAKES_PER_SEC as usize]);
        waiting.pop();
        assert_eq!(passing(later), 100);
        waiting.resize_with(limits::BACKLOG_SPOKES_MAX, || backlog.enter(start));
        assert!(backlog.is_long(start));
    }

    #[tokio::test]
    async fn a_spoke_that_leaves_a_short_backlog_makes_room_for_the_two_newest_connections() {
        let backlog = SpokeBacklog::default();
        let mut waiting = Vec::from_iter((0..=limits::BACKLOG_SPOKES_MAX).map(|_| backlog.enter(Instant::now())));
        let mut held = [(); 3].map(|()| Box::pin(backlog.wait_for_room()));
        waiting.pop();
        assert_eq!(held.each_mut().map(FutureExt::now_or_never), [None; 3]);
        waiting.pop();
        assert_eq!(held.each_mut().map(FutureExt::now_or_never), [None, Some(true), Some(true)]);
    }
}
