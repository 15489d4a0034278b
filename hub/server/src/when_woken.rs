//! Skips the polls of a future that has not been woken.
//!
//! `select!` polls every branch whenever one of them wakes the task. For a spoke's connection, each message would
//! otherwise take the locks of several signals that all connections share and that almost never fire.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

pub(crate) struct WhenWoken<'a, F> {
    future: Pin<&'a mut F>,
    signal: Arc<Signal>,
}

struct Signal {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl<'a, F> WhenWoken<'a, F> {
    pub(crate) fn new(future: Pin<&'a mut F>) -> Self {
        Self { future, signal: Arc::new(Signal { is_woken: AtomicBool::new(true), task: AtomicWaker::new() }) }
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<F: Future> Future for WhenWoken<'_, F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        // Registering first means that a wake after the check still reaches the task.
        self.signal.task.register(context.waker());
        if !self.signal.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(&self.signal));
        self.future.as_mut().poll(&mut Context::from_waker(&waker))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn polls_once_per_wake_and_wakes_the_latest_task() {
        let ((sender, mut receiver), polls) = (futures::channel::oneshot::channel(), Cell::new(0));
        let counted = std::pin::pin!(std::future::poll_fn(|context| {
            polls.set(polls.get() + 1);
            receiver.poll_unpin(context)
        }));
        let mut future = WhenWoken::new(counted);
        let task = Arc::new(Signal { is_woken: AtomicBool::new(false), task: AtomicWaker::new() });
        for waker in [Waker::noop(), &Waker::from(Arc::clone(&task))] {
            assert!(future.poll_unpin(&mut Context::from_waker(waker)).is_pending());
        }
        assert_eq!((polls.get(), task.is_woken.load(Ordering::Acquire)), (1, false));
        assert_eq!(sender.send(7), Ok(()));
        assert!(task.is_woken.load(Ordering::Acquire));
        assert_eq!((future.now_or_never(), polls.get()), (Some(Ok(7)), 2));
    }
}
