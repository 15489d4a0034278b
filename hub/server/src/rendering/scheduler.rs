//! Schedules renderings on one slot per core.
//!
//! A slow rendering moves to a separate, memory-bounded pool and frees its slot. **Invariant:** a slow rendering delays
//! only its own bundle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::sleep;

use crate::limits;

/// The render slots of one source.
pub(super) struct Scheduler {
    pub(super) slots: usize,
    regular: Arc<Semaphore>,
    slow: Arc<Semaphore>,
    /// The number of slow renderings per bundle. Such a bundle starts no more, because they would be slow too.
    slow_bundles: Arc<watch::Sender<BTreeMap<String, usize>>>,
    slow_after: Duration,
}

pub(super) struct Slot {
    /// Never `None`: the semaphore is not closed.
    regular: Option<OwnedSemaphorePermit>,
    slow: Arc<Semaphore>,
    slow_bundles: Arc<watch::Sender<BTreeMap<String, usize>>>,
    bundle: String,
    slow_after: Duration,
}

/// Counts one slow rendering of a bundle until dropped.
struct SlowGuard<'a>(&'a watch::Sender<BTreeMap<String, usize>>, &'a str);

impl<'a> SlowGuard<'a> {
    fn new(slow_bundles: &'a watch::Sender<BTreeMap<String, usize>>, bundle: &'a str) -> Self {
        slow_bundles.send_modify(|slow_bundles| *slow_bundles.entry(bundle.to_owned()).or_default() += 1);
        Self(slow_bundles, bundle)
    }
}

impl Drop for SlowGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|slow_bundles| {
            if let Some(count) = slow_bundles.get_mut(self.1) {
                *count -= 1;
            }
            slow_bundles.retain(|_, count| *count > 0);
        });
    }
}

impl Default for Scheduler {
    fn default() -> Self {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let slow_after = Duration::from_secs(limits::RENDERING_SLOW_SECS);
        Self::new(cores.min(limits::CONCURRENT_RENDERINGS_MAX), limits::RENDERINGS_SLOW_MAX, slow_after)
    }
}

impl Scheduler {
    /// Leaves a core to other work, unless there is only one.
    pub(super) fn background() -> Self {
        let Self { slots, slow_after, .. } = Self::default();
        Self::new(slots.saturating_sub(1).max(1), limits::RENDERINGS_SLOW_MAX, slow_after)
    }

    fn new(slots: usize, slow: usize, slow_after: Duration) -> Self {
        let (regular, slow) = (Arc::new(Semaphore::new(slots)), Arc::new(Semaphore::new(slow)));
        Self { slots, regular, slow, slow_bundles: Arc::default(), slow_after }
    }

    /// Waits until the bundle has no slow rendering, and then for a slot, in FIFO order.
    pub(super) async fn acquire(&self, bundle: &str) -> Slot {
        let mut slow_bundles = self.slow_bundles.subscribe();
        loop {
            // The channel stays open as long as `self` exists.
            drop(slow_bundles.wait_for(|slow_bundles| !slow_bundles.contains_key(bundle)).await);
            let regular = Arc::clone(&self.regular).acquire_owned().await.ok();
            if !slow_bundles.borrow_and_update().contains_key(bundle) {
                let (slow, slow_bundles) = (Arc::clone(&self.slow), Arc::clone(&self.slow_bundles));
                return Slot { regular, slow, slow_bundles, bundle: bundle.to_owned(), slow_after: self.slow_after };
            }
        }
    }
}

impl Slot {
    /// Waits for `work`. If it is slow, frees the slot as soon as the slow pool has capacity.
    pub(super) async fn run<T>(self, mut work: JoinHandle<T>) -> Result<T, JoinError> {
        let Self { regular, slow, slow_bundles, bundle, slow_after } = self;
        tokio::select! {
            done = &mut work => return done,
            () = sleep(slow_after) => {}
        }
        let _guard = SlowGuard::new(&slow_bundles, &bundle);
        tokio::select! {
            done = &mut work => done,
            _permit = slow.acquire_owned() => {
                drop(regular);
                work.await
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::future::pending;

    use futures::FutureExt as _;

    use super::*;

    /// Starts work that never finishes.
    async fn start_hanging(scheduler: &Scheduler, bundle: &str) -> JoinHandle<Result<(), JoinError>> {
        let slot = scheduler.acquire(bundle).await;
        tokio::spawn(slot.run(tokio::spawn(pending())))
    }

    #[tokio::test]
    async fn slots_are_limited_and_released() {
        let scheduler = Scheduler::new(2, 1, Duration::MAX);
        let first = start_hanging(&scheduler, "a").await;
        let second = scheduler.acquire("a").await;
        assert!(scheduler.acquire("b").now_or_never().is_none());
        assert!(second.run(tokio::spawn(async {})).await.is_ok());
        let _second = start_hanging(&scheduler, "b").await;
        assert!(scheduler.acquire("b").now_or_never().is_none());
        first.abort();
        scheduler.acquire("b").await;
    }

    #[tokio::test]
    async fn slow_work_frees_its_slot_while_slow_pool_has_capacity() {
        let scheduler = Scheduler::new(2, 1, Duration::ZERO);
        let all = [
            start_hanging(&scheduler, "a").await,
            start_hanging(&scheduler, "b").await,
            start_hanging(&scheduler, "c").await,
        ];
        // One moved to the slow pool, which is now full; the other two keep their slots.
        assert!(scheduler.acquire("d").now_or_never().is_none());
        all.iter().for_each(JoinHandle::abort);
        scheduler.acquire("d").await;
    }

    #[tokio::test]
    async fn bundle_with_slow_work_starts_nothing_new() {
        let scheduler = Scheduler::new(2, 4, Duration::ZERO);
        let first = start_hanging(&scheduler, "a").await;
        let is_slow = |slow_bundles: &BTreeMap<String, usize>| slow_bundles.contains_key("a");
        scheduler.slow_bundles.subscribe().wait_for(is_slow).await.unwrap();
        assert!(scheduler.acquire("a").now_or_never().is_none());
        scheduler.acquire("b").await;
        first.abort();
        scheduler.acquire("a").await;
        assert!(scheduler.slow_bundles.borrow().is_empty());
    }
}
