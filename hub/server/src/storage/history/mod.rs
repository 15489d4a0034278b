//! Stores the fleet's [history](hub_core::history) in a file of its own, outside the replicated state.
//!
//! The state machine adds records to an in-memory [`Journal`], and [`History::run`] writes them in the background.
//!
//! **Invariant:** a slow, full or damaged history file fails only the queries of the history. Applying the log never waits
//! for it.

mod cluster_changes;
mod journal;
mod query;
mod store;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::{info, warn};

pub(crate) use journal::Journal;
pub(crate) use query::{EventFilter, EventKey, FoundChange, FoundEvent, Reader};
pub(crate) use store::{Store, StoreError};

use super::LogReader;
use crate::limits;
use crate::runtime::{panicked, unix_millis};

/// This replica's history. Clones share it.
#[derive(Clone)]
pub(crate) struct History(Arc<Shared>);

struct Shared {
    path: PathBuf,
    hub_id: String,
    retention: Duration,
    state: Mutex<State>,
    /// Signalled when a span starts, because another replica may have the history before it.
    span_started: Notify,
}

#[derive(Default)]
struct State {
    /// `None` before the first write and after a failure, because redb must then be opened again.
    store: Option<Arc<Store>>,
    failure: Option<String>,
}

impl History {
    /// Does not touch the disk.
    pub(crate) fn new(path: PathBuf, hub_id: String, retention: Duration) -> Self {
        Self(Arc::new(Shared { path, hub_id, retention, state: Mutex::default(), span_started: Notify::new() }))
    }

    /// The start of the retention period.
    pub(crate) fn cutoff_unix_millis(&self) -> u64 {
        unix_millis().saturating_sub(u64::try_from(self.0.retention.as_millis()).unwrap_or(u64::MAX))
    }

    pub(crate) async fn span_started(&self) {
        self.0.span_started.notified().await;
    }

    /// The store, once it has every entry that is in the journal now. Blocks for a limited time.
    pub(crate) fn flushed(&self, journal: &Journal) -> Result<Arc<Store>, Status> {
        let is_failing = self.0.state.lock().failure.is_some();
        let is_flushed = !is_failing && journal.flush();
        let state = self.0.state.lock();
        state.store.clone().filter(|_| is_flushed).ok_or_else(|| {
            let cause = state.failure.as_deref().unwrap_or("it is still being written; try again");
            Status::unavailable(format!("this replica's history is unavailable: {cause}"))
        })
    }

    /// Writes the journal and prunes old records until the task is aborted.
    pub(crate) async fn run(self, log: LogReader, is_clock_confirmed: impl Fn() -> bool) {
        let prune_interval = self.0.retention.min(Duration::from_secs(limits::HISTORY_PRUNE_SECS));
        let mut next_prune = Instant::now();
        loop {
            // Installing a snapshot replaces the journal.
            let journal = log.state().journal();
            let prunes = Instant::now() >= next_prune && is_clock_confirmed();
            let (history, pending) = (self.clone(), journal.clone());
            let result = match spawn_blocking(move || history.write(&pending, prunes)).await {
                Ok(result) => result.map_err(|error| error.to_string()),
                Err(_) => Err(panicked("writing it")),
            };
            if prunes && result == Ok(false) {
                next_prune = Instant::now() + prune_interval;
            }
            self.set_failure(result.err());
            let _ = tokio::time::timeout(Duration::from_millis(limits::HISTORY_WRITE_MILLIS), journal.urged()).await;
        }
    }

    /// Returns whether more remains to be pruned.
    fn write(&self, journal: &Journal, prunes: bool) -> Result<bool, StoreError> {
        let open = self.0.state.lock().store.clone();
        let store = match open {
            Some(store) => store,
            None => Arc::new(Store::open(&self.0.path, &self.0.hub_id)?),
        };
        self.0.state.lock().store = Some(Arc::clone(&store));
        if let Some(batch) = journal.due() {
            if store.append(&batch)? {
                self.0.span_started.notify_one();
            }
            journal.written(batch);
        }
        Ok(prunes && (store.prune(self.cutoff_unix_millis())? || store.thin(unix_millis())?))
    }

    fn set_failure(&self, error: Option<String>) {
        let failure = error.map(|error| format!("{}: {error}", self.0.path.display()));
        let mut state = self.0.state.lock();
        match &failure {
            _ if state.failure == failure => {}
            Some(failure) => warn!("cannot write the history; deployments are not affected: {failure}"),
            None => info!("writing the history again"),
        }
        let failed = state.store.take_if(|_| failure.is_some());
        state.failure = failure;
        // Closing the database writes to the disk.
        if let Some(store) = failed {
            spawn_blocking(move || drop(store));
        }
    }
}
