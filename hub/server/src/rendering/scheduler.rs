//! Schedules renderings on one slot per core.
//!
//! A slow rendering moves to a separate, memory-bounded pool and frees its slot. **Invariant:** a slow rendering delays
//! only its own bundle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use proto_model::limits;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::sleep;

/// The render slots of one source.
pub(super) struct Turns {
    quick: Arc<Semaphore>,
    slow: Arc<Semaphore>,
    /// The number of slow renderings per bundle. Such a bundle starts no more, because they would be slow too.
    late: Arc<watch::Sender<BTreeMap<String, usize>>>,
    patience: Duration,
}

pub(super) struct Turn {
    /// Never `None`: the semaphore is not closed.
    quick: Option<OwnedSemaphorePermit>,
    slow: Arc<Semaphore>,
    late: Arc<watch::Sender<BTreeMap<String, usize>>>,
    bundle: String,
    patience: Duration,
}

/// Counts one slow rendering of a bundle until dropped.
struct Late<'a>(&'a watch::Sender<BTreeMap<String, usize>>, &'a str);

impl<'a> Late<'a> {
    fn new(late: &'a watch::Sender<BTreeMap<String, usize>>, bundle: &'a str) -> Self {
        late.send_modify(|late| *late.entry(bundle.to_owned()).or_default() += 1);
        Self(late, bundle)
    }
}

impl Drop for Late<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|late| {
            if let Some(count) = late.get_mut(self.1) {
                *count -= 1;
            }
            late.retain(|_, count| *count > 0);
        });
    }
}

impl Default for Turns {
    fn default() -> Self {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let patience = Duration::from_secs(limits::RENDERING_SLOW_SECS);
        Self::new(cores.min(limits::RENDERINGS_AT_ONCE_MAX), limits::RENDERINGS_SLOW_MAX, patience)
    }
}

impl Turns {
    fn new(quick: usize, slow: usize, patience: Duration) -> Self {
        let (quick, slow) = (Arc::new(Semaphore::new(quick)), Arc::new(Semaphore::new(slow)));
        Self { quick, slow, late: Arc::default(), patience }
    }

    /// Waits until the bundle has no slow rendering, and then for a slot, in FIFO order.
    pub(super) async fn begin(&self, bundle: &str) -> Turn {
        let mut late = self.late.subscribe();
        loop {
            // The channel stays open as long as `self` exists.
            drop(late.wait_for(|late| !late.contains_key(bundle)).await);
            let quick = Arc::clone(&self.quick).acquire_owned().await.ok();
            if !late.borrow_and_update().contains_key(bundle) {
                let (slow, late) = (Arc::clone(&self.slow), Arc::clone(&self.late));
                return Turn { quick, slow, late, bundle: bundle.to_owned(), patience: self.patience };
            }
        }
    }
}

impl Turn {
    /// Waits for `work`. If it is slow, frees the slot as soon as the slow pool has capacity.
    pub(super) async fn over<T>(self, mut work: JoinHandle<T>) -> Result<T, JoinError> {
        let Self { quick, slow, late, bundle, patience } = self;
        tokio::select! {
            done = &mut work => return done,
            () = sleep(patience) => {}
        }
        let _late = Late::new(&late, &bundle);
        tokio::select! {
            done = &mut work => done,
            _place = slow.acquire_owned() => {
                drop(quick);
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
    async fn stuck(turns: &Turns, bundle: &str) -> JoinHandle<Result<(), JoinError>> {
        let turn = turns.begin(bundle).await;
        tokio::spawn(turn.over(tokio::spawn(pending())))
    }

    #[tokio::test]
    async fn slots_are_limited_and_released() {
        let turns = Turns::new(2, 1, Duration::MAX);
        let first = stuck(&turns, "a").await;
        let second = turns.begin("a").await;
        assert!(turns.begin("b").now_or_never().is_none());
        assert!(second.over(tokio::spawn(async {})).await.is_ok());
        let _second = stuck(&turns, "b").await;
        assert!(turns.begin("b").now_or_never().is_none());
        first.abort();
        turns.begin("b").await;
    }

    #[tokio::test]
    async fn slow_work_frees_its_slot_while_slow_pool_has_capacity() {
        let turns = Turns::new(2, 1, Duration::ZERO);
        let all = [stuck(&turns, "a").await, stuck(&turns, "b").await, stuck(&turns, "c").await];
        // One moved to the slow pool, which is now full; the other two keep their slots.
        assert!(turns.begin("d").now_or_never().is_none());
        all.iter().for_each(JoinHandle::abort);
        turns.begin("d").await;
    }

    #[tokio::test]
    async fn bundle_with_slow_work_starts_nothing_new() {
        let turns = Turns::new(2, 4, Duration::ZERO);
        let first = stuck(&turns, "a").await;
        let is_slow = |late: &BTreeMap<String, usize>| late.contains_key("a");
        turns.late.subscribe().wait_for(is_slow).await.unwrap();
        assert!(turns.begin("a").now_or_never().is_none());
        turns.begin("b").await;
        first.abort();
        turns.begin("a").await;
        assert!(turns.late.borrow().is_empty());
    }
}
