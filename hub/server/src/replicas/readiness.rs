//! Decides whether this replica should receive traffic, and whether a rolling restart may go on to the next one.
//!
//! A task keeps the answer current, so that a probe never waits for the network or the disk. Catching up is checked
//! only at the start and after a fault: lag under load must not take every follower out of service at once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::sync::progress::Fault;
use proto_wire::peer;
use tracing::{info, warn};

use super::connections::OTHER_RELEASE;
use crate::limits;
use crate::metrics::Metrics;
use crate::replicas::{BodySync, Replicas};
use crate::runtime::{StopSignal, stopping};

const RETRY_DELAY: Duration = Duration::from_millis(limits::MEMBERSHIP_POLL_MILLIS);

/// Looking for missing bodies reads every variant, so it is repeated less often.
const BODIES_RETRY_DELAY: Duration = Duration::from_secs(limits::MISSING_BODIES_RETRY_SECS);

/// Why a replica is not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotReady {
    #[error("{0}")]
    Faulty(Fault),
    #[error("{}", Fault::NoLeader)]
    NoLeader,
    #[error("catching up with the leader, which has applied log entry {0}")]
    Behind(u64),
    #[error("this replica has joined, but does not vote yet; see `drover hub status`")]
    Learner,
    #[error("fetching rendered content from the other replicas")]
    MissingBodies,
    #[error("the replica is stopping")]
    Stopping,
}

impl Replicas {
    pub(crate) fn readiness(&self) -> Result<(), NotReady> {
        self.fault().map_or(*self.readiness.lock(), |fault| Err(NotReady::Faulty(fault)))
    }

    pub(crate) fn readiness_message(&self) -> peer::Readiness {
        let reason = self.readiness().err();
        let is_fault = matches!(reason, Some(NotReady::Faulty(_)));
        peer::Readiness { reason: reason.map(|reason| reason.to_string()).unwrap_or_default(), is_fault }
    }

    /// Whether a rolling upgrade may go on although this replica is not ready: it has no leader before a majority runs
    /// this release, and the replicas of the old one serve until then.
    pub(crate) fn awaits_upgrade_of_others(&self) -> bool {
        let voters = self.voters();
        let older = || voters.iter().filter(|id| self.status.remote().is_other_release(**id)).count();
        matches!(self.readiness(), Err(NotReady::NoLeader | NotReady::Faulty(Fault::NoLeader)))
            && !self.log().state().is_converted()
            && voters.contains(&self.own_id())
            && 2 * older() >= voters.len()
    }

    /// `None` if the replica is unreachable.
    pub(crate) fn readiness_of(&self, id: u64) -> Option<peer::Readiness> {
        if id == self.own_id() {
            return Some(self.readiness_message());
        }
        if self.status.remote().is_other_release(id) {
            return Some(peer::Readiness { reason: OTHER_RELEASE.into(), is_fault: true });
        }
        let reported = self.status.remote().readiness(id)?;
        // The replica does not learn of the loss if its old log lacks the leader's address.
        let reverted = peer::Readiness { reason: Fault::LogReverted.to_string(), is_fault: true };
        Some(if self.has_lost_entries(id) { reverted } else { reported })
    }
}

struct ReadinessTask {
    replicas: Replicas,
    body_sync: BodySync,
    metrics: Arc<Metrics>,
}

/// Tracks readiness until the hub stops.
pub(crate) async fn track(replicas: Replicas, body_sync: BodySync, metrics: Arc<Metrics>, mut stop: StopSignal) {
    let task = ReadinessTask { replicas, body_sync, metrics };
    tokio::select! {
        () = task.run() => {}
        () = stopping(&mut stop) => task.set(Err(NotReady::Stopping)),
    }
}

impl ReadinessTask {
    async fn run(&self) {
        loop {
            while let Err(reason) = self.check_log().await {
                if matches!(reason, NotReady::Faulty(_)) && *self.replicas.readiness.lock() != Err(reason) {
                    warn!("not ready: {reason}");
                }
                self.set(Err(reason));
                tokio::time::sleep(RETRY_DELAY).await;
            }
            self.wait_for_bodies().await;
            self.set(Ok(()));
            info!("ready");
            let fault = self.replicas.faulty().await;
            self.set(Err(NotReady::Faulty(fault)));
            warn!("not ready: {fault}");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Checks that this replica votes and has applied everything that the leader had when asked.
    async fn check_log(&self) -> Result<(), NotReady> {
        if let Some(fault) = self.replicas.fault() {
            return Err(NotReady::Faulty(fault));
        }
        let index = self.replicas.leader_index().await.ok_or(NotReady::NoLeader)?;
        let log = self.replicas.log();
        if log.state().index < index {
            self.set(Err(NotReady::Behind(index)));
            log.state_at(index).await.map_err(|_| NotReady::Behind(index))?;
        }
        let own_id = self.replicas.own_id();
        let votes = self.replicas.members().iter().any(|member| member.id == own_id && member.votes);
        if votes { Ok(()) } else { Err(NotReady::Learner) }
    }

    /// Content published while this replica was down may be on a bare majority, so no other replica may stop yet.
    async fn wait_for_bodies(&self) {
        let deadline = Instant::now() + Duration::from_secs(limits::READY_BODIES_WAIT_SECS_MAX);
        while !self.replicas.others().is_empty() && self.body_sync.check_missing().await > 0 {
            if Instant::now() >= deadline {
                warn!("some rendered content is still missing on this replica; reporting ready without it");
                return;
            }
            self.set(Err(NotReady::MissingBodies));
            tokio::time::sleep(BODIES_RETRY_DELAY).await;
        }
    }

    fn set(&self, state: Result<(), NotReady>) {
        self.metrics.ready.set(i64::from(state.is_ok()));
        if std::mem::replace(&mut *self.replicas.readiness.lock(), state) != state {
            self.replicas.status.notify();
        }
    }
}
