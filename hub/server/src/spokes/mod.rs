//! Serves the spokes' sync streams.
//!
//! Each stream is a task that moves messages between the transport and `hub_core::sync::session`, which makes the
//! decisions. A stream buffers at most 4 KiB of messages. Changes are not queued: when the transport is ready again, the next
//! message is computed from the latest state.

mod addresses;
mod admission;
mod admissions;
mod caller;
mod log_caller;
mod log_relay;
mod outgoing;
mod prepull;
mod profile;
mod query_queue;
mod rebalance;
mod receipts;
mod registry;
mod resync;
mod strays;
mod stream;
mod trace;

use std::sync::Arc;
use std::time::{Duration, Instant};

pub(crate) use caller::{QueryError, SpokeCaller, deployed_bundle};
use hub_desired::source::catalog::Admissions;
use hub_listener::Origin;
use imbl::ordmap::DiffItem;
pub(crate) use log_relay::{LogRelay, LogStream};
use outgoing::{Batch, Outgoing};
use parking_lot::RwLock;
pub(crate) use prepull::Prepuller;
use proto_model::delta::Refusal;
use proto_wire::sync::SpokeMessage;
pub(crate) use registry::SpokeRegistry;
use tonic::Streaming;
use tracing::{Instrument as _, debug_span};

use crate::identity::{Identity, Peer};
use crate::leader::LeaderHandle;
use crate::limits;
use crate::metrics::Metrics;
use crate::rate_limit::RateLimiter;
use crate::replicas::Replicas;
use crate::runtime::{StopSignal, spawn};
use crate::status::StatusStore;
use crate::storage::{BodyCache, FleetState, LogReader};
use crate::tls::SpokeBacklog;

/// A rollback's streams queue behind those that are woken at once.
const WAKES_PER_TURN: usize = 128;

/// The state shared by all sync streams of this replica.
pub(crate) struct SpokeServer {
    identity: Arc<Identity>,
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    replicas: Replicas,
    leader: LeaderHandle,
    metrics: Arc<Metrics>,
    stop: StopSignal,
    log: LogReader,
    registry: Arc<SpokeRegistry>,
    attaches: RateLimiter,
    attaching: tokio::sync::Semaphore,
    backlog: Arc<SpokeBacklog>,
    /// `None` until the root source's catalog has been read.
    admissions: RwLock<Option<Admissions>>,
}

impl SpokeServer {
    pub(crate) fn new(
        identity: Arc<Identity>,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        replicas: Replicas,
        leader: LeaderHandle,
        metrics: Arc<Metrics>,
        stop: StopSignal,
    ) -> Self {
        let log = replicas.log();
        let registry = Arc::new(SpokeRegistry::new(Arc::clone(&status)));
        let attaches = RateLimiter::new(limits::ATTACHES_PER_SEC_MAX, Instant::now());
        Self {
            identity,
            bodies,
            status,
            replicas,
            leader,
            metrics,
            stop,
            log,
            registry,
            admissions: RwLock::default(),
            attaches,
            attaching: tokio::sync::Semaphore::new(limits::ATTACHES_IN_FLIGHT_MAX),
            backlog: Arc::default(),
        }
    }

    pub(crate) fn backlog(&self) -> Arc<SpokeBacklog> {
        Arc::clone(&self.backlog)
    }

    pub(crate) fn registry(&self) -> Arc<SpokeRegistry> {
        Arc::clone(&self.registry)
    }

    /// Starts the task for an authorized spoke's stream. If many connect at once they wait their turn, and if there
    /// are too many even for that, the spoke is told to retry.
    pub(crate) fn accept(
        self: &Arc<Self>,
        peer: Arc<Peer>,
        origin: Origin,
        clock_skew_secs: i64,
        inbound: Streaming<SpokeMessage>,
    ) -> Outgoing {
        let (out, outgoing) = outgoing::channel();
        if let Some(wait) =
            self.attaches.reserve(origin, Instant::now(), Duration::from_secs(limits::ATTACH_WAIT_SECS_MAX))
        {
            let span = debug_span!("stream", cluster = %peer.name.common_name());
            spawn(stream::serve(Arc::clone(self), peer, wait, clock_skew_secs, inbound, out).instrument(span));
        } else {
            self.metrics.streams_refused.inc();
            // A new channel always has capacity for one message.
            let _ = out.try_send(Ok(Batch::of(stream::refused(Refusal::Retry))));
        }
        outgoing
    }

    /// Tells the streams of the events that must not wait for [`Self::wake_changed`].
    pub(crate) async fn dispatch(self: Arc<Self>) {
        tokio::select! {
            () = self.wake_rolled_back() => {}
            () = self.evacuate() => {}
            () = admissions::follow(&self) => {}
            () = addresses::announce_changes(&self) => {}
        }
    }

    async fn wake_rolled_back(&self) {
        let mut applied = self.log.subscribe();
        let mut before = FleetState::of(&applied.borrow_and_update());
        while applied.changed().await.is_ok() {
            let now = FleetState::of(&applied.borrow_and_update());
            self.metrics.applied_index.set(i64::try_from(now.index).unwrap_or(i64::MAX));
            for change in before.fleet().bundles().diff(now.fleet().bundles()) {
                if let DiffItem::Update { old: (_, old), new: (_, new) } = change
                    && new.is_rolling_back()
                {
                    let first = old.assigned().changed_keys(new.assigned()).take(WAKES_PER_TURN);
                    first
                        .filter_map(|number| now.fleet().names().get(&number))
                        .for_each(|name| self.registry.wake(name));
                }
            }
            before = now;
        }
    }

    /// Watches the log and wakes the streams of the clusters that changed. Run it on the streams' runtime, where each
    /// yield lets the woken ones work. From another, it would put the whole fleet into the run queue at once.
    pub(crate) async fn wake_changed(self: Arc<Self>) {
        let mut applied = self.log.subscribe();
        let mut before = FleetState::of(&applied.borrow_and_update());
        while applied.changed().await.is_ok() {
            let now = FleetState::of(&applied.borrow_and_update());
            let changes: Vec<_> = before.fleet().clusters().diff(now.fleet().clusters()).collect();
            for (count, change) in (1_usize..).zip(changes) {
                if count.is_multiple_of(WAKES_PER_TURN) {
                    tokio::task::yield_now().await;
                }
                match change {
                    DiffItem::Add(name, _) | DiffItem::Update { new: (name, _), .. } => self.registry.wake(name),
                    DiffItem::Remove(name, _) => {
                        self.registry.wake(name);
                        self.registry.forget(name);
                    }
                }
            }
            for change in before.fleet().suspensions().diff(now.fleet().suspensions()) {
                let (DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. }) =
                    change;
                self.registry.wake(name);
            }
            for (count, number) in (1_usize..).zip(clusters_with_news(before.fleet(), now.fleet())) {
                if count.is_multiple_of(WAKES_PER_TURN) {
                    tokio::task::yield_now().await;
                }
                now.fleet().names().get(&number).into_iter().for_each(|name| self.registry.wake(name));
            }
            // Suspensions are sent again when a recovered hub is resumed.
            let is_resumed = before.fleet().recovery().is_some() && now.fleet().recovery().is_none();
            let has_new_fields = before.fleet().live_fields().diff(now.fleet().live_fields()).next().is_some();
            if is_resumed || has_new_fields || before.fleet().level() != now.fleet().level() {
                self.registry.wake_all();
            }
            before = now;
        }
    }
}

/// The clusters whose notices or receipts may have changed.
fn clusters_with_news(before: &hub_core::state::Fleet, now: &hub_core::state::Fleet) -> roaring::RoaringBitmap {
    let mut clusters = roaring::RoaringBitmap::new();
    for change in before.bundles().diff(now.bundles()) {
        let DiffItem::Update { old: (_, old), new: (_, new) } = change else { continue };
        clusters |= now.changed_receipts(new, before, old);
        let soaking = if new.is_soaking() { new } else { old };
        if let Some(rollout) = soaking.rollout.as_ref().filter(|_| old.is_soaking() != new.is_soaking()) {
            clusters |= &rollout.moved.0;
        }
    }
    clusters
}
