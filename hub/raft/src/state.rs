//! Adapts a [`Machine`] to openraft's state machine interface.

use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use tokio::fs::File;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::machine::{Applied, Machine, Stop};
use crate::snapshot::{self, Snapshots};
use crate::snapshot_transfer::SnapshotFile;
use crate::types::{Entry, LogId, Membership, Payload, Response, Snapshot, SnapshotMeta, StoredMembership, Types};

/// The state machine, its last applied entry and its watchers.
pub(crate) struct State<M> {
    machine: M,
    last: Option<LogId>,
    membership: StoredMembership,
    /// Former members. Ids are random and never reused.
    removed: watch::Sender<BTreeSet<u64>>,
    applied: watch::Sender<Applied<M>>,
    snapshots: Arc<Snapshots>,
}

/// Builds a snapshot from a clone, so that entries can be applied concurrently.
pub(crate) struct Builder<M> {
    machine: M,
    last: Option<LogId>,
    membership: StoredMembership,
    removed: BTreeSet<u64>,
    snapshots: Arc<Snapshots>,
}

impl<M: Machine> State<M> {
    /// Starts from a snapshot's metadata, or from an empty log. Also returns the watches of the applied state and the
    /// removed replicas.
    pub(crate) fn new(
        machine: M,
        meta: Option<SnapshotMeta>,
        removed: BTreeSet<u64>,
        snapshots: Arc<Snapshots>,
    ) -> (Self, watch::Receiver<Applied<M>>, watch::Receiver<BTreeSet<u64>>) {
        let meta = meta.unwrap_or_default();
        let (applied, watching) = watch::channel(published(&machine, meta.last_log_id));
        let (removed, removed_ids) = watch::channel(removed);
        let state =
            Self { machine, last: meta.last_log_id, membership: meta.last_membership, removed, applied, snapshots };
        (state, watching, removed_ids)
    }

    fn publish(&self) {
        self.applied.send_replace(published(&self.machine, self.last));
    }

    fn record_removed(&self, next: &Membership) {
        let is_removed = |id: &u64| next.get_node(id).is_none();
        let removed_ids: Vec<u64> =
            self.membership.membership().nodes().map(|(id, _)| *id).filter(is_removed).collect();
        if !removed_ids.is_empty() {
            self.removed.send_modify(|removed| removed.extend(removed_ids));
        }
    }

    fn apply_one(&mut self, entry: Entry) -> Result<Response, Stop> {
        let index = entry.log_id.index;
        let response = match entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Membership(membership) => {
                self.record_removed(&membership);
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                None
            }
            EntryPayload::Normal(Payload(bytes)) => Some(apply_or_stop(&mut self.machine, index, &bytes)?),
        };
        self.last = Some(entry.log_id);
        Ok(Response(response))
    }
}

fn published<M: Machine>(machine: &M, last: Option<LogId>) -> Applied<M> {
    Applied { index: last.map_or(0, |id| id.index), machine: Arc::new(machine.clone()) }
}

/// Turns a panic into a [`Stop`]. Otherwise the apply task would die silently and proposals would hang. The machine is
/// not used afterwards.
pub(crate) fn apply_or_stop<M: Machine>(machine: &mut M, index: u64, bytes: &[u8]) -> Result<Vec<u8>, Stop> {
    let outcome = catch_unwind(AssertUnwindSafe(|| machine.apply(index, bytes)));
    let outcome = outcome.unwrap_or_else(|_| Err(Stop("applying it panicked".to_owned())));
    outcome.map_err(|stop| {
        Stop(format!("entry {index} cannot be applied: {stop}; start the version that wrote it, or a later one"))
    })
}

impl<M: Machine> RaftStateMachine<Types> for State<M> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder<M>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut responses = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            let response = self.apply_one(entry).map_err(io::Error::other)?;
            responses.extend(responder.map(|responder| (responder, response)));
        }
        // Publish before responding, so that a proposer always sees its own entry.
        self.publish();
        for (responder, response) in responses {
            responder.send(response);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder<M> {
        Builder {
            machine: self.machine.clone(),
            last: self.last,
            membership: self.membership.clone(),
            removed: self.removed.borrow().clone(),
            snapshots: Arc::clone(&self.snapshots),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        snapshot.file.sync_all().await?;
        let path = snapshot.received.ok_or_else(|| io::Error::other("the snapshot is not from a transfer"))?;
        let read = path.to_path_buf();
        let contents = blocking(move || snapshot::read(&read)).await?;
        if contents.meta.last_log_id != meta.last_log_id {
            return Err(io::Error::other("the received snapshot differs from the announced one"));
        }
        let mut body = contents.body;
        self.machine = blocking(move || M::restore(&mut body)).await?;
        self.last = contents.meta.last_log_id;
        self.membership = contents.meta.last_membership.clone();
        self.removed.send_replace(contents.removed);
        let snapshots = Arc::clone(&self.snapshots);
        blocking(move || snapshots.adopt(&contents.meta, &path)).await?;
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        open_newest(&self.snapshots).await
    }
}

impl<M: Machine> RaftSnapshotBuilder<Types> for Builder<M> {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let last = self.last.ok_or_else(|| io::Error::other("nothing is applied yet"))?;
        let meta = snapshot::meta(last, self.membership.clone());
        let (machine, snapshots, removed) = (self.machine.clone(), Arc::clone(&self.snapshots), self.removed.clone());
        blocking(move || snapshots.save(&meta, removed, |out| machine.snapshot(out))).await?;
        open_newest(&self.snapshots).await?.ok_or_else(|| io::Error::other("the new snapshot is missing"))
    }
}

async fn open_newest(snapshots: &Snapshots) -> io::Result<Option<Snapshot>> {
    let Some((meta, path)) = snapshots.newest() else { return Ok(None) };
    Ok(Some(Snapshot { meta, snapshot: SnapshotFile { file: File::open(&path).await?, received: None } }))
}

async fn blocking<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> io::Result<T>
where
    T: Send + 'static,
    E: std::error::Error + Send + Sync + 'static,
{
    spawn_blocking(work).await?.map_err(io::Error::other)
}
