//! Runs periodic membership upkeep on every replica.
//!
//! Each replica announces its address and stops if it was removed or its disk is failing. The leader also promotes
//! learners.

use std::sync::Arc;
use std::time::Duration;

use hub_core::sync::progress::Fault;
use hub_raft::{ChangeError, Member};
use tonic::Code;
use tracing::{debug, info, warn};

use super::LeaderHandle;
use super::lost_bodies::LostBodies;
use crate::limits;
use crate::metrics::Metrics;
use crate::replicas::{ReplicaId, Replicas};
use crate::runtime::{StopSignal, stopping};
use crate::status::StatusStore;
use crate::storage::{BodyCache, LogReader, Raft};

pub(crate) struct MembershipManager {
    raft: Raft,
    replicas: Replicas,
    status: Arc<StatusStore>,
    bodies: Arc<BodyCache>,
    leader: LeaderHandle,
    metrics: Arc<Metrics>,
    stop: StopSignal,
    log: LogReader,
}

impl MembershipManager {
    pub(crate) fn new(
        raft: Raft,
        replicas: Replicas,
        status: Arc<StatusStore>,
        bodies: Arc<BodyCache>,
        leader: LeaderHandle,
        metrics: Arc<Metrics>,
        stop: StopSignal,
    ) -> Self {
        Self { log: replicas.log(), raft, replicas, status, bodies, leader, metrics, stop }
    }

    pub(crate) async fn run(self) {
        let mut interval = tokio::time::interval(Duration::from_millis(limits::MEMBERSHIP_POLL_MILLIS));
        let mut stop = self.stop.clone();
        let mut lost_bodies = LostBodies::default();
        let mut last_warning = None;
        loop {
            tokio::select! {
                () = stopping(&mut stop) => return,
                _ = interval.tick() => {}
            }
            let members = self.replicas.members();
            let voters = members.iter().filter(|member| member.votes).count();
            self.metrics.voters.set(i64::try_from(voters).unwrap_or(i64::MAX));
            self.metrics.recovering.set(i64::from(self.log.state().fleet().recovery().is_some()));
            if self.raft.was_removed(self.replicas.own_id()) {
                self.raft.stop_as_removed();
            }
            self.check_disk(&members);
            let warning = self.announce_address().await;
            if let Some(cause) = warning.as_ref().filter(|_| warning != last_warning) {
                warn!("cannot announce this replica's address: {cause}");
            }
            last_warning = warning;
            let mut waiting = Vec::new();
            if self.replicas.is_leader() {
                if let Err(error) = self.raft.finish_change().await {
                    debug!(%error, "a membership change is still in progress");
                }
                lost_bodies.check(&self.replicas, &self.bodies, &self.leader).await;
                for learner in members.iter().filter(|member| !member.votes) {
                    match self.replicas.obstacle_to_voting(learner.id).await {
                        Some(obstacle) => waiting.push((ReplicaId(learner.id).to_string(), obstacle.label())),
                        None => self.promote(learner).await,
                    }
                }
            }
            self.metrics.waiting_learners(waiting);
        }
    }

    /// Stops this replica if its disk keeps failing or is gone, and the others have a quorum. As leader it would block all
    /// progress.
    fn check_disk(&self, members: &[Member]) {
        let grace = Duration::from_secs(limits::DISK_FAILING_SECS_MAX);
        let reason = if self.replicas.fault() == Some(Fault::DirectoryLost) {
            DIRECTORY_LOST
        } else if self.bodies.disk_failing_since().is_some_and(|since| since.elapsed() >= grace) {
            DISK_FAILING
        } else {
            return;
        };
        let own_id = self.replicas.own_id();
        let voters = members.iter().filter(|member| member.votes);
        let reachable =
            voters.clone().filter(|one| one.id != own_id && self.status.remote().progress(one.id).is_some());
        if reachable.count() > voters.count() / 2 {
            self.raft.stop(reason);
        }
    }

    /// Updates this replica's address in the membership list if it changed. Returns the cause of a failure that needs an
    /// operator.
    async fn announce_address(&self) -> Option<String> {
        let own_id = self.replicas.own_id();
        let (members, address) = (self.replicas.members(), self.replicas.own_address());
        let is_known = members.iter().any(|member| member.id == own_id && member.address == address);
        // A replica that is still joining gets its address with its membership.
        if is_known || members.iter().all(|member| member.id != own_id) {
            return None;
        }
        match self.replicas.change_membership(own_id, Some(&address)).await {
            Ok(()) => info!(address, "announced this replica's address"),
            Err(status) if status.code() == Code::FailedPrecondition => return Some(status.message().to_owned()),
            Err(status) => debug!(reason = status.message(), "cannot announce this replica's address yet"),
        }
        // An election is no reason to warn.
        self.replicas.fault().and(self.replicas.unannounced_address()).map(|blocker| blocker.to_string())
    }

    async fn promote(&self, learner: &Member) {
        match self.raft.promote(learner.id).await {
            Ok(()) => {
                info!(replica = %ReplicaId(learner.id), "promoted a learner to voter")
            }
            Err(ChangeError::Busy | ChangeError::NotLeader) => {}
            Err(error) => warn!(replica = %ReplicaId(learner.id), %error, "cannot promote a learner to voter"),
        }
    }
}

const DISK_FAILING: &str = "disk writes keep failing (see the errors above), and the other replicas have a quorum without this one; \
         free up or replace the disk, then restart";

const DIRECTORY_LOST: &str = "the data directory was deleted or unmounted, and the other replicas have a quorum without this one; \
         mount it again and restart, or run `drover hub remove` and add a new replica";
