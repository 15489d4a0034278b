//! Holds the history records of applied entries until they are on disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::history::Record;
use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use crate::limits;
use crate::storage::state::State as Applied;

/// Clones share one journal. Its lock is never held during I/O.
#[derive(Clone)]
pub(crate) struct Journal(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    urged: Notify,
    written: Condvar,
}

struct State {
    pending: Batch,
    /// The revision and the time of the last write.
    written: Option<(u64, Instant)>,
    /// The highest revision that a caller of [`Journal::flush`] has waited for.
    awaited: u64,
    /// The number of changes in clusters among the pending records.
    cluster_changes: usize,
}

/// The records of all entries between two states.
#[derive(Clone)]
pub(super) struct Batch {
    /// The source of a baseline, if the stored history does not reach this state.
    pub(super) from: Applied,
    pub(super) to: Applied,
    pub(super) records: Vec<Arc<Record>>,
}

impl Journal {
    pub(crate) fn new(applied: &Applied) -> Self {
        let pending = Batch { from: applied.clone(), to: applied.clone(), records: Vec::new() };
        let state = Mutex::new(State { pending, written: None, awaited: 0, cluster_changes: 0 });
        Self(Arc::new(Shared { state, urged: Notify::new(), written: Condvar::new() }))
    }

    /// Adds the record of an entry that was applied, with the resulting state.
    pub(crate) fn record(&self, record: Option<Record>, after: &Applied) {
        let mut state = self.0.state.lock();
        let State { pending, cluster_changes, .. } = &mut *state;
        let before = std::mem::replace(&mut pending.to, after.clone());
        let Some(mut record) = record else { return };
        // While the disk fails, flapping clusters must not push operators' actions out of the journal.
        if *cluster_changes >= limits::HISTORY_BATCH_CLUSTER_CHANGES_MAX {
            record.cluster_changes = Vec::new();
            if record.is_empty() {
                return;
            }
        }
        *cluster_changes += record.cluster_changes.len();
        if pending.records.len() >= limits::HISTORY_PENDING_RECORDS_MAX {
            // This leaves a gap in the stored spans, which another replica can fill.
            pending.records.clear();
            pending.from = before;
        }
        pending.records.push(Arc::new(record));
    }

    /// Waits, for a limited time, until all entries recorded so far are on disk. Returns whether they are.
    pub(crate) fn flush(&self) -> bool {
        let deadline = Instant::now() + Duration::from_secs(limits::HISTORY_FLUSH_SECS_MAX);
        let mut state = self.0.state.lock();
        let revision = state.pending.to.revision();
        state.awaited = revision;
        while state.written.is_none_or(|(written, _)| written < revision) {
            self.0.urged.notify_one();
            if self.0.written.wait_until(&mut state, deadline).timed_out() {
                return false;
            }
        }
        true
    }

    /// Resolves when a caller waits for a write.
    pub(super) async fn urged(&self) {
        self.0.urged.notified().await;
    }

    /// The pending batch, if it is worth a write. It stays in the journal until [`Self::written`].
    pub(super) fn due(&self) -> Option<Batch> {
        let state = self.0.state.lock();
        let is_due = state.written.is_none_or(|(revision, at)| {
            let is_old = at.elapsed() >= Duration::from_secs(limits::HISTORY_IDLE_WRITE_SECS);
            let is_wanted = is_old || state.awaited > revision || !state.pending.records.is_empty();
            is_wanted && state.pending.to.revision() > revision
        });
        is_due.then(|| state.pending.clone())
    }

    pub(super) fn written(&self, batch: Batch) {
        let mut state = self.0.state.lock();
        let revision = batch.to.revision();
        state.pending.records.retain(|record| record.revision > revision);
        state.cluster_changes = state.pending.records.iter().map(|record| record.cluster_changes.len()).sum();
        if state.pending.from.revision() < revision {
            state.pending.from = batch.to;
        }
        state.written = Some((revision, Instant::now()));
        self.0.written.notify_all();
    }
}
