//! Serves `Watch`: turns a watcher's changes into messages, and paces them.
//!
//! A resume token is `<scope>.<version>`. The scope identifies this process's index and the request, so a token from
//! anywhere else leads to a resync.

mod messages;
mod sent;

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use hub_views::status::index::{Filter, Kind};
use prost::Message as _;
use proto_model::Digest;
use proto_wire::status as wire;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use self::messages::Messages;
use super::fleet_wire;
use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::{StopSignal, panicked, spawn, stopping};
use crate::status::Indexer;

/// Threads that build messages at the same time, however many watches are open.
const BUILDERS_MAX: usize = 2;

/// Sources and stages can change without a new version of the index.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const STOPPING: &str = "this replica is stopping; use another replica";

type Sender = mpsc::Sender<Result<wire::WatchResponse, Status>>;

#[derive(Clone)]
pub(super) struct Watches {
    indexer: Arc<Indexer>,
    replicas: Replicas,
    stop: StopSignal,
    /// Random, because the versions of different processes are unrelated.
    index_id: u64,
    open: Arc<Semaphore>,
    builders: Arc<Semaphore>,
}

/// A watch that has not started yet.
pub(super) struct Admitted {
    kinds: BTreeSet<Kind>,
    scope: String,
    resume_from: Option<u64>,
    _permit: OwnedSemaphorePermit,
    _rollout_demand: Option<watch::Receiver<()>>,
}

impl Watches {
    pub(super) fn new(indexer: Arc<Indexer>, replicas: Replicas, stop: StopSignal) -> Self {
        let [open, builders] =
            [limits::STATUS_WATCHES_MAX, BUILDERS_MAX].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { index_id: RandomState::new().hash_one(replicas.own_id()), indexer, replicas, stop, open, builders }
    }

    /// Update the index between this and [`Self::start`], so that it has the rollouts that the watch needs.
    pub(super) fn admit(&self, request: &wire::WatchRequest, is_scoped: bool) -> Result<Admitted, Status> {
        let kinds = fleet_wire::kinds(&request.kinds)?;
        let permit = Arc::clone(&self.open).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted("too many watches are open on this replica; close some, or use another replica")
        })?;
        let query = wire::WatchRequest { resume_token: String::new(), ..request.clone() }.encode_to_vec();
        // A client that gains fleet-wide access needs a snapshot.
        let scope = format!("{:016x}{}{}", self.index_id, Digest::of(&query).short(), if is_scoped { "s" } else { "" });
        let version = request.resume_token.split_once('.').filter(|(token_scope, _)| *token_scope == scope);
        let resume_from = version.and_then(|(_, version)| version.parse().ok());
        let demand = (kinds.is_empty() || kinds.contains(&Kind::Rollout) || kinds.contains(&Kind::Stage))
            .then(|| self.indexer.demand_rollouts());
        Ok(Admitted { kinds, scope, resume_from, _permit: permit, _rollout_demand: demand })
    }

    pub(super) fn start(
        &self,
        admitted: Admitted,
        filter: Filter,
    ) -> ReceiverStream<Result<wire::WatchResponse, Status>> {
        let (out, responses) = mpsc::channel(2);
        // With a slot reserved for the final error, a stalled client cannot keep this task alive.
        let last_slot = out.clone().try_reserve_owned();
        let this = self.clone();
        spawn(async move {
            let watcher = Messages::new(filter, admitted.kinds.clone(), admitted.resume_from);
            let mut stop = this.stop.clone();
            let error = tokio::select! {
                error = this.stream(watcher, &admitted.scope, &out) => error,
                () = out.closed() => None,
                // An isolated replica would look like a fleet in which nothing changes.
                () = this.replicas.clone().isolated() => {
                    Some(Status::unavailable("this replica cannot reach the leader; use another replica"))
                }
                () = stopping(&mut stop) => Some(Status::unavailable(STOPPING)),
            };
            if let (Some(error), Ok(slot)) = (error, last_slot) {
                slot.send(Err(error));
            }
            drop(admitted);
        });
        ReceiverStream::new(responses)
    }

    /// Sends messages until the client disconnects, or until an error, which it returns.
    async fn stream(&self, mut watcher: Messages, scope: &str, out: &Sender) -> Option<Status> {
        let mut versions = self.indexer.versions();
        // The first message is sent even if it is empty, to confirm a resumed watch.
        let mut keepalive_at = Instant::now();
        loop {
            // Wait for room first, so that a slow client gets the rows as they are then.
            let slot = out.reserve().await.ok()?;
            let (builder, indexer) = (self.builders.acquire().await.ok()?, Arc::clone(&self.indexer));
            let built = spawn_blocking(move || (indexer.read(|index| watcher.next(index, &indexer)), watcher)).await;
            drop(builder);
            let Ok(((mut message, changes, progress), returned)) = built else {
                return Some(Status::internal(panicked("a watch")));
            };
            watcher = returned;
            // A stopping replica drops its spokes, which is no outage of theirs.
            if *self.stop.borrow() {
                return Some(Status::unavailable(STOPPING));
            }
            if changes > 0 || progress.resync || progress.synced || Instant::now() >= keepalive_at {
                message.resume_token = progress.version.map(|version| format!("{scope}.{version}")).unwrap_or_default();
                slot.send(Ok(message));
                keepalive_at = Instant::now() + Duration::from_secs(limits::STATUS_WATCH_KEEPALIVE_SECS);
            }
            if !progress.has_more {
                let pause = (changes as u64)
                    .clamp(limits::STATUS_WATCH_PAUSE_MILLIS_MIN, limits::STATUS_WATCH_PAUSE_MILLIS_MAX);
                sleep(Duration::from_millis(pause)).await;
                let wake_at = if watcher.is_polled() { Instant::now() + POLL_INTERVAL } else { keepalive_at };
                let _ = timeout_at(wake_at, versions.wait_for(|version| Some(*version) > progress.version)).await;
            }
        }
    }
}
