//! Runs the leader loop, the only task that proposes log entries.
//!
//! The loop runs on every replica. On the leader it runs a [`LeaderTerm`]; on a follower it forwards commands and
//! reports to the leader.

mod ca_rotation;
mod cluster_changes;
mod edits;
mod forward;
mod goals;
mod handle;
mod inherited;
mod lost_bodies;
mod membership;
mod metric_gates;
mod monitor;
mod publish_queue;
mod publisher;
mod pushes;
mod relay;
mod term;

use std::sync::Arc;
use std::time::Instant;

use hub_desired::source::catalog::Guard;
use hub_raft::Leader as Role;
use tokio::sync::{mpsc, oneshot, watch};

use crate::metrics::Metrics;
use crate::replicas::Replicas;
use crate::status::StatusStore;
use crate::storage::{Applied, BodyCache, Raft};

use handle::{LeaderRequest, ReportQueue};
use publisher::MissingRenderings;
use term::LeaderTerm;

pub(crate) use ca_rotation::CaRotator;
pub(crate) use goals::{assignable, store_bodies, used_facts_of};
pub(crate) use handle::{CommandError, CommandOutput, LeaderHandle};
pub(crate) use membership::MembershipManager;
pub(crate) use metric_gates::MetricGates;
pub(crate) use publisher::{PreparedCommit, RenderRequest};

type Responder = oneshot::Sender<Result<CommandOutput, CommandError>>;

/// Why a period as leader or follower ended.
enum End {
    RoleChanged,
    /// The replica cannot continue.
    Failed(String),
}

/// The handles and queues that outlive a term.
pub(crate) struct LeaderLoop {
    raft: Raft,
    replicas: Replicas,
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    metrics: Arc<Metrics>,
    guard: Guard,
    role: watch::Receiver<Role>,
    applied: watch::Receiver<Applied>,
    requests: mpsc::Receiver<LeaderRequest>,
    reports: Arc<ReportQueue>,
    /// Commands that arrived while there was no leader, for the next term.
    carried: Vec<LeaderRequest>,
    /// See [`LeaderHandle::terms`].
    terms: watch::Sender<Option<u64>>,
    terms_started: u64,
    missing: watch::Sender<MissingRenderings>,
    backfills: watch::Sender<Vec<hub_delivery::Backfill>>,
    /// The origin of the monotonic clock.
    start: Instant,
}

impl LeaderLoop {
    pub(crate) fn new(
        raft: Raft,
        replicas: Replicas,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        metrics: Arc<Metrics>,
    ) -> (Self, LeaderHandle) {
        let (missing, terms) = (watch::Sender::default(), watch::Sender::default());
        let backfills = watch::Sender::default();
        let (handle, requests, reports) =
            LeaderHandle::new(missing.subscribe(), backfills.subscribe(), terms.subscribe());
        let (role, applied) = (raft.leader(), raft.applied());
        let leader = Self {
            raft,
            replicas,
            bodies,
            status,
            metrics,
            guard: Guard::default(),
            role,
            applied,
            requests,
            reports,
            carried: Vec::new(),
            terms,
            terms_started: 0,
            missing,
            backfills,
            start: Instant::now(),
        };
        (leader, handle)
    }

    /// Runs until the log stops or every handle is dropped, and returns the reason.
    pub(crate) async fn run(mut self) -> String {
        loop {
            let is_leader = matches!(*self.role.borrow_and_update(), Role::This { .. });
            let end = if is_leader { LeaderTerm::begin(&mut self).run().await } else { self.follow().await };
            if let End::Failed(reason) = end {
                return reason;
            }
        }
    }
}
