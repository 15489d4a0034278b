//! Owns this replica's status index and keeps it current.
//!
//! The index is built for its first reader, so a hub that nobody queries or scrapes pays nothing. From then on a task
//! follows the changes: at once while there is a watch, and otherwise every few seconds, which merges the steps of a
//! rollout. A reader first applies those that the task has not reached yet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::Fleet;
use hub_views::status::StatusSource as _;
use hub_views::status::index::{ReplicaChanges, StatusIndex};
use parking_lot::{RwLock, RwLockReadGuard, RwLockUpgradableReadGuard, RwLockWriteGuard};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;

use super::StatusStore;
use crate::limits;
use crate::runtime::{StopSignal, stopping};
use crate::storage::LogReader;

pub(crate) struct Indexer {
    log: LogReader,
    status: Arc<StatusStore>,
    state: RwLock<State>,
    first_read: Notify,
    watch_started: Notify,
    versions: watch::Sender<u64>,
    /// Has one receiver for each watch that includes rollouts.
    rollout_demand: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    index: StatusIndex,
    /// The log index and the status store's change counter that the index has reached.
    position: Option<(u64, u64)>,
}

pub(crate) struct SourceSummary {
    pub(crate) name: String,
    pub(crate) commit: String,
    pub(crate) defects: u64,
    pub(crate) error: Option<String>,
    pub(crate) is_rewind_held: bool,
}

impl Indexer {
    pub(crate) fn new(log: LogReader, status: Arc<StatusStore>) -> Self {
        let (versions, rollout_demand) = (watch::Sender::new(0), watch::Sender::new(()));
        let (first_read, watch_started) = (Notify::new(), Notify::new());
        Self { log, status, state: RwLock::default(), first_read, watch_started, versions, rollout_demand }
    }

    /// Reads the index with everything that this replica has applied and received. Blocks.
    pub(crate) fn read_current<T>(&self, read: impl FnOnce(&StatusIndex) -> T) -> T {
        self.first_read.notify_one();
        let state = self.update(false);
        read(&state.index)
    }

    /// Reads the index as of its last update. Blocks while one is in progress.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&StatusIndex) -> T) -> T {
        read(&self.state.read().index)
    }

    /// Announces each new version of the index.
    pub(crate) fn versions(&self) -> watch::Receiver<u64> {
        let versions = self.versions.subscribe();
        self.watch_started.notify_one();
        versions
    }

    pub(crate) fn fleet_time(&self, index: &StatusIndex) -> u64 {
        hub_views::status::fleet_time(index.fleet(), &*self.status)
    }

    /// Updates include the rollouts for as long as the result is kept.
    pub(crate) fn demand_rollouts(&self) -> watch::Receiver<()> {
        self.rollout_demand.subscribe()
    }

    /// The sources, including declared ones that could not be added to the log.
    pub(crate) fn sources(&self, fleet: &Fleet) -> Vec<SourceSummary> {
        let failed = self.status.source_names().into_iter();
        let failed =
            failed.filter(|name| !fleet.sources().contains_key(name) && self.status.source_error(name).is_some());
        let summary = |name: String| {
            let source = fleet.sources().get(&name);
            let head = source.and_then(|source| source.head.as_ref());
            let found = head.and_then(|head| self.status.bodies.defects(&head.defects)).unwrap_or_default();
            SourceSummary {
                commit: head.map(|head| head.commit.clone()).unwrap_or_default(),
                defects: found.defects.iter().filter(|defect| !defect.note).count() as u64 + found.more,
                error: self.status.source_error(&name),
                is_rewind_held: source.and_then(|source| source.rewind.as_ref()).is_some_and(|one| !one.approved),
                name,
            }
        };
        fleet.sources().keys().cloned().chain(failed).map(summary).collect()
    }

    fn update(&self, recheck: bool) -> RwLockReadGuard<'_, State> {
        let state = self.state.upgradable_read();
        // Read the counter before taking the changes, so that a concurrent change causes another update.
        let (applied, counter) = (self.log.state(), *self.status.changes.borrow());
        let position = Some((applied.index, counter));
        let has_changes = recheck || state.position != position;
        let needs_rollouts =
            self.rollout_demand.receiver_count() > 0 && (has_changes || state.index.has_stale_rollouts());
        if !has_changes && !needs_rollouts {
            return RwLockUpgradableReadGuard::downgrade(state);
        }
        let mut state = RwLockUpgradableReadGuard::upgrade(state);
        if has_changes {
            let changes = ReplicaChanges { recheck, ..self.status.change_log.take() };
            state.index.update(applied.fleet(), &*self.status, &changes);
            state.position = position;
        }
        if needs_rollouts {
            state.index.update_rollouts(&*self.status);
        }
        let version = state.index.version();
        self.versions.send_if_modified(|known| std::mem::replace(known, version) != version);
        RwLockWriteGuard::downgrade(state)
    }

    /// Follows changes from the first read until the hub stops.
    pub(crate) async fn run(self: Arc<Self>, mut stop: StopSignal) {
        tokio::select! {
            () = self.follow() => {}
            () = stopping(&mut stop) => {}
        }
    }

    /// Returns only if the log stops or an update panics.
    async fn follow(self: &Arc<Self>) {
        self.first_read.notified().await;
        let (mut applied, mut changes) = (self.log.subscribe(), self.status.changes());
        let interval = Duration::from_secs(limits::INDEX_RECHECK_SECS);
        let mut next_recheck = Instant::now() + interval;
        loop {
            applied.mark_unchanged();
            changes.mark_unchanged();
            let (this, recheck) = (Arc::clone(self), Instant::now() >= next_recheck);
            let update = spawn_blocking(move || {
                // Waiting for a reader's update, such as the first one, is not a sign of load.
                drop(this.state.read());
                let start = Instant::now();
                drop(this.update(recheck));
                start.elapsed()
            });
            let Ok(duration) = update.await else { return };
            if recheck {
                next_recheck = Instant::now() + interval;
            }
            // Under load, the pause limits this task to about a quarter of a core, and coalesces changes.
            let [shortest, longest] =
                [limits::INDEX_PAUSE_MILLIS_MIN, limits::INDEX_PAUSE_MILLIS_MAX].map(Duration::from_millis);
            tokio::time::sleep((duration * 3).clamp(shortest, longest)).await;
            let is_watched = self.versions.receiver_count() > 0;
            tokio::select! {
                changed = applied.changed(), if is_watched => if changed.is_err() { return },
                _ = changes.changed(), if is_watched => {}
                () = self.watch_started.notified() => {}
                () = tokio::time::sleep_until(next_recheck.into()) => {}
            }
        }
    }
}
