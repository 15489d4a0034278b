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
mod registry;
mod resync;
mod strays;
mod stream;
mod trace;
mod turn;
mod wakes;

use std::sync::Arc;
use std::time::{Duration, Instant};

pub(crate) use caller::{QueryError, SpokeCaller, deployed_bundle};
use hub_desired::source::catalog::Admissions;
use hub_listener::Origin;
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
use crate::storage::{BodyCache, LogReader};
use crate::tls::SpokeBacklog;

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
    resyncing: Arc<tokio::sync::Semaphore>,
    checked_variants: resync::CheckedVariants,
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
            resyncing: Arc::new(tokio::sync::Semaphore::new(limits::OPEN_RESYNCS_MAX)),
            checked_variants: resync::CheckedVariants::default(),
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
}
