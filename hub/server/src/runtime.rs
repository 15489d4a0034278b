//! Helpers for background tasks: the stop signal, the wall clock and timers.

use std::pin::Pin;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Becomes true when the hub stops.
pub(crate) type StopSignal = watch::Receiver<bool>;

/// Resolves when the hub stops, or when the signal's sender is dropped.
pub(crate) async fn stopping(stop: &mut StopSignal) {
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Like `tokio::spawn`, which would compile its task code again for each type of future.
pub(crate) fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let future: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(future);
    tokio::spawn(future)
}

pub(crate) fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Sleeps until `deadline`, or forever if there is none.
pub(crate) async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}

/// Names a task that panicked.
#[derive(Debug, thiserror::Error)]
#[error("{0} panicked; this is a bug in drover-hub, see the log for details")]
pub(crate) struct Panicked(pub(crate) &'static str);

pub(crate) fn panicked(task: &'static str) -> String {
    Panicked(task).to_string()
}

/// Further readable sockets wait in the kernel. In the runtime's queue, a rollback's stream would wait for them.
const SOCKETS_PER_TURN: usize = 24;
/// A stream that another runtime has woken waits for this many tasks. By default it can be over a hundred.
const TASKS_PER_REMOTE_WAKE: u32 = 8;
/// A busy thread begins the next turn after this many tasks. It must exceed those that one turn causes, or the queue grows.
const TASKS_PER_TURN_MAX: u32 = 512;

/// The threads for TLS handshakes and spokes. On shared threads, Raft's heartbeats and operators' requests would queue behind
/// thousands of their tasks.
pub(crate) struct SpokeRuntime(Option<tokio::runtime::Runtime>);

impl SpokeRuntime {
    pub(crate) fn start() -> std::io::Result<(Self, tokio::runtime::Handle)> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.max_io_events_per_tick(SOCKETS_PER_TURN).event_interval(TASKS_PER_TURN_MAX);
        builder.global_queue_interval(TASKS_PER_REMOTE_WAKE);
        let runtime = builder.thread_name("spokes").enable_all().build()?;
        let handle = runtime.handle().clone();
        Ok((Self(Some(runtime)), handle))
    }
}

impl Drop for SpokeRuntime {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which tokio forbids in a task.
        self.0.take().into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
    }
}
