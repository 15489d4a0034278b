//! Runs periodic membership upkeep on every replica.
//!
//! Each replica announces its address and stops if it was removed or its disk is failing. The leader also promotes
//! learners and raises the feature level.

use std::sync::Arc;
use std::time::Duration;

use hub_core::state::command::Command;
use hub_core::state::{LEVEL, agreed};
use hub_raft::{ChangeError, Member};
use proto_model::limits;
use proto_wire::peer::ReadyRequest;
use tracing::{debug, info, warn};

use crate::app::{Hub, stopping};
use crate::replicas::bodies::ReplicaId;
use crate::replicas::{Replicas, with_timeout};

pub async fn tend(hub: Arc<Hub>) {
    let mut interval = tokio::time::interval(Duration::from_millis(limits::TEND_MILLIS));
    let mut stop = hub.stop.clone();
    loop {
        tokio::select! {
            () = stopping(&mut stop) => return,
            _ = interval.tick() => {}
        }
        let members = hub.replicas.members();
        let voters = members.iter().filter(|member| member.votes).count();
        hub.metrics.voters.set(i64::try_from(voters).unwrap_or(i64::MAX));
        hub.metrics.recovering.set(i64::from(hub.state().fleet().recovery.is_some()));
        if hub.raft.was_removed(hub.replicas.own_id()) {
            hub.raft.end_as_removed();
        }
        check_disk(&hub, &members);
        hub.replicas.announce_address().await;
        if hub.replicas.leads() {
            if let Err(error) = hub.raft.finish_change().await {
                debug!(%error, "a membership change is still in progress");
            }
            raise_level(&hub, &members).await;
            for learner in members.iter().filter(|member| !member.votes) {
                hub.replicas.promote(learner, &members).await;
            }
        }
    }
}

const DISK_FAILING: &str = "disk writes keep failing (see the errors above), and the other replicas have a quorum without this one; \
         free up or replace the disk, then restart";

/// Stops this replica if its disk keeps failing and the others have a quorum. As leader it would block all progress.
fn check_disk(hub: &Hub, members: &[Member]) {
    let grace = Duration::from_secs(limits::DISK_REFUSED_SECS_MAX);
    if hub.bodies.disk_failing_since().is_none_or(|since| since.elapsed() < grace) {
        return;
    }
    let own_id = hub.replicas.own_id();
    let voters = members.iter().filter(|member| member.votes);
    let reachable = voters.clone().filter(|one| one.id != own_id && hub.status.remote().progress(one.id).is_some());
    if reachable.count() > voters.count() / 2 {
        hub.raft.end(DISK_FAILING);
    }
}

/// Raises the feature level once every voter supports the new one.
async fn raise_level(hub: &Hub, members: &[Member]) {
    let own_id = hub.replicas.own_id();
    let supports = |id| if id == own_id { Some(LEVEL) } else { hub.status.remote().level(id) };
    let voters = members.iter().filter(|member| member.votes).map(|member| supports(member.id));
    let Some(level) = agreed(hub.state().fleet().level, voters) else { return };
    match hub.leader.command(Command::Level(level)).await {
        Ok(_) => info!(level, "all replicas are upgraded; raised the feature level"),
        Err(error) => debug!(%error, level, "cannot raise the feature level yet"),
    }
}

impl Replicas {
    /// Updates this replica's address in the membership list if it changed.
    async fn announce_address(&self) {
        let own_id = self.own_id();
        let is_known = self.members().iter().any(|member| member.id == own_id && member.address == self.own_address());
        // A replica that is still joining gets its address with its membership.
        if is_known || self.members().iter().all(|member| member.id != own_id) {
            return;
        }
        match self.change(own_id, Some(&self.own_address())).await {
            Ok(()) => info!(address = self.own_address(), "announced this replica's address"),
            Err(status) => debug!(reason = status.message(), "cannot announce this replica's address yet"),
        }
    }

    /// Promotes a learner to voter once it has caught up on the log and has all bodies.
    async fn promote(&self, learner: &Member, members: &[Member]) {
        let own_id = self.own_id();
        let last = members.iter().find(|member| member.id == own_id).and_then(|member| member.index);
        let has_caught_up =
            learner.index.zip(last).is_some_and(|(there, here)| there + limits::PROMOTE_BEHIND_MAX >= here);
        if !has_caught_up {
            return;
        }
        let Ok(mut client) = self.client(learner.id) else { return };
        let is_ready = match with_timeout(client.ready(ReadyRequest {})).await {
            Ok(responder) => {
                responder.get_ref().missing == 0
                    && learner
                        .index
                        .is_some_and(|index| responder.get_ref().applied_index + limits::PROMOTE_BEHIND_MAX >= index)
            }
            Err(_) => false,
        };
        if !is_ready {
            return;
        }
        match self.raft.promote(learner.id).await {
            Ok(()) => {
                info!(replica = %ReplicaId(learner.id), "promoted a learner to voter")
            }
            Err(ChangeError::Busy | ChangeError::NotLeader) => {}
            Err(error) => warn!(replica = %ReplicaId(learner.id), %error, "cannot promote a learner to voter"),
        }
    }
}
