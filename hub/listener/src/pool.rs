//! A bounded set of unauthenticated connections, which evicts the oldest to admit another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

pub struct Pool {
    capacity: usize,
    grace: Duration,
    /// Makes callers of [`Self::admit`] take turns, so that a free slot wakes only the first.
    queue: tokio::sync::Mutex<()>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    members: Mutex<Members>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct Members {
    last_id: u64,
    /// Oldest first, each with the end of its grace period.
    open: BTreeMap<u64, (Instant, watch::Sender<State>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Held,
    Released,
    Evicted,
}

impl Pool {
    /// No connection is evicted during its first `grace`. Otherwise a burst of slow but valid clients would evict each
    /// other, and none would finish. A full pool therefore admits at least `capacity` connections per `grace`.
    #[must_use]
    pub fn new(capacity: usize, grace: Duration) -> Self {
        Self { capacity: capacity.max(1), grace, queue: tokio::sync::Mutex::new(()), shared: Arc::default() }
    }

    /// Waits until a slot is free or the oldest connection can be evicted. Cancel safe.
    pub async fn admit(&self) -> Slot {
        let _turn = self.queue.lock().await;
        loop {
            match self.try_admit() {
                Ok(slot) => return slot,
                Err(due) => {
                    let _ = timeout_at(due, self.shared.freed.notified()).await;
                }
            }
        }
    }

    /// Fails with the time at which the oldest connection can be evicted.
    fn try_admit(&self) -> Result<Slot, Instant> {
        let mut members = self.shared.members.lock();
        if members.open.len() >= self.capacity {
            members.evict_oldest()?;
        }
        members.last_id += 1;
        let (id, (sender, state)) = (members.last_id, watch::channel(State::Held));
        members.open.insert(id, (Instant::now() + self.grace, sender));
        Ok(Slot(Arc::new(Membership { id, state, pool: Arc::clone(&self.shared) })))
    }

    /// Evicts the oldest connection, if its grace period is over.
    pub(crate) fn shed(&self) {
        let _ = self.shared.members.lock().evict_oldest();
    }
}

impl Members {
    fn evict_oldest(&mut self) -> Result<(), Instant> {
        let Some(oldest) = self.open.first_entry() else { return Ok(()) };
        let due = oldest.get().0;
        if due > Instant::now() {
            return Err(due);
        }
        oldest.remove().1.send_replace(State::Evicted);
        Ok(())
    }
}

/// A connection's place in a [`Pool`]. It is freed with the last clone.
#[derive(Clone, Debug)]
pub struct Slot(Arc<Membership>);

#[derive(Debug)]
struct Membership {
    id: u64,
    state: watch::Receiver<State>,
    pool: Arc<Shared>,
}

impl Slot {
    /// Takes the connection out of the pool, because its client has authenticated.
    pub fn release(&self) {
        if !self.is_released() {
            self.0.leave();
        }
    }

    pub(crate) fn is_released(&self) -> bool {
        *self.0.state.borrow() == State::Released
    }

    /// Resolves when the connection must be closed to make room, which is never after [`Self::release`].
    pub async fn evicted(&self) {
        let is_evicted = self.0.state.clone().wait_for(|state| *state == State::Evicted).await.is_ok();
        if !is_evicted {
            std::future::pending::<()>().await;
        }
    }

    /// Runs `work` to its end, or returns `None` if the connection is evicted first.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.evicted() => None,
        }
    }
}

impl Membership {
    fn leave(&self) {
        if let Some((_, state)) = self.pool.members.lock().open.remove(&self.id) {
            state.send_replace(State::Released);
            self.pool.freed.notify_one();
        }
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.leave();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::join_all;

    use super::*;

    const GRACE: Duration = Duration::from_secs(3);

    fn is_evicted(slot: &Slot) -> bool {
        slot.evicted().now_or_never().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn full_pool_evicts_the_oldest_after_its_grace_period() {
        let (pool, started) = (Pool::new(2, GRACE), Instant::now());
        let slots = [pool.admit().await, pool.admit().await, pool.admit().await];
        assert_eq!(started.elapsed(), GRACE);
        assert_eq!(slots.each_ref().map(is_evicted), [true, false, false]);
        assert_eq!(slots[0].run(std::future::pending::<()>()).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn released_and_dropped_slots_make_room_at_once() {
        let (pool, started) = (Pool::new(1, GRACE), Instant::now());
        let authenticated = pool.admit().await;
        let (closed, ()) = tokio::join!(pool.admit(), async { authenticated.release() });
        let (_idle, ()) = tokio::join!(pool.admit(), async move { drop(closed) });
        assert_eq!(started.elapsed(), Duration::ZERO);
        pool.admit().await;
        assert!(!is_evicted(&authenticated));
    }

    #[tokio::test(start_paused = true)]
    async fn burst_of_slow_clients_gets_through_a_pool_full_of_idle_ones() {
        let pool = Pool::new(10, GRACE);
        let idle = join_all((0..10).map(|_| pool.admit())).await;
        let client = async || pool.admit().await.run(tokio::time::sleep(GRACE * 2 / 3)).await;
        assert!(join_all((0..100).map(|_| client())).await.iter().all(Option::is_some));
        assert!(idle.iter().all(is_evicted));
    }
}
