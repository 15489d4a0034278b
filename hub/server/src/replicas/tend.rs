//! What the leader does for the replicas of the hub: it knows their addresses, and gives a vote to those that have
//! learned what the others know.

use std::sync::Arc;
use std::time::Duration;

use hub_core::state::command::Command;
use hub_core::state::{LEVEL, agreed};
use hub_raft::{ChangeError, Member};
use proto_model::limits;
use proto_wire::peer::ReadyRequest;
use tracing::{debug, info, warn};

use super::bodies::Id;
use super::{Replicas, within};
use crate::hub::{Hub, stopping};

/// Looks after the replicas until the hub stops.
pub async fn tend(hub: Arc<Hub>) {
    let mut often = tokio::time::interval(Duration::from_millis(limits::TEND_MILLIS));
    let mut stop = hub.stop.clone();
    loop {
        tokio::select! {
            () = stopping(&mut stop) => return,
            _ = often.tick() => {}
        }
        let members = hub.replicas.members();
        let voters = members.iter().filter(|member| member.votes).count();
        hub.metrics.voters.set(i64::try_from(voters).unwrap_or(i64::MAX));
        hub.metrics.recovering.set(i64::from(hub.state().fleet().recovery.is_some()));
        if hub.raft.was_removed(hub.replicas.own_id()) {
            hub.raft.end_as_removed();
        }
        mind_disk(&hub, &members);
        hub.replicas.say_where().await;
        if hub.replicas.leads() {
            if let Err(error) = hub.raft.finish_change().await {
                debug!(%error, "a change of the replicas is not at its end yet");
            }
            raise(&hub, &members).await;
            for learner in members.iter().filter(|member| !member.votes) {
                hub.replicas.promote(learner, &members).await;
            }
        }
    }
}

/// Why a replica ends whose disk takes no more.
const REFUSED: &str =
    "its disk takes no more, as the log says above, and the other replicas go on; free or replace it, then start again";

/// A replica whose disk takes no more would lead and bring nothing about: where the others can go on without it, it ends.
fn mind_disk(hub: &Hub, members: &[Member]) {
    let patience = Duration::from_secs(limits::DISK_REFUSED_SECS_MAX);
    if hub.bodies.refused_since().is_none_or(|since| since.elapsed() < patience) {
        return;
    }
    let own_id = hub.replicas.own_id();
    let voters = members.iter().filter(|member| member.votes);
    let heard = voters.clone().filter(|one| one.id != own_id && hub.node.others().heard(one.id).is_some());
    if heard.count() > voters.count() / 2 {
        hub.raft.end(REFUSED);
    }
}

/// Lets a later behaviour begin once all who vote support it.
async fn raise(hub: &Hub, members: &[Member]) {
    let own_id = hub.replicas.own_id();
    let supports = |id| if id == own_id { Some(LEVEL) } else { hub.node.others().level(id) };
    let voters = members.iter().filter(|member| member.votes).map(|member| supports(member.id));
    let Some(level) = agreed(hub.state().fleet().level, voters) else { return };
    match hub.leader.command(Command::Level(level)).await {
        Ok(_) => info!(level, "all replicas are of a later version: its behaviour begins"),
        Err(error) => debug!(%error, level, "a later behaviour does not begin yet"),
    }
}

impl Replicas {
    /// The others must know where this one is; it may have moved.
    async fn say_where(&self) {
        let own_id = self.own_id();
        let is_known = self.members().iter().any(|member| member.id == own_id && member.address == self.own_address());
        // One that is no member yet is about to be told that it is.
        if is_known || self.members().iter().all(|member| member.id != own_id) {
            return;
        }
        match self.change(own_id, Some(&self.own_address())).await {
            Ok(()) => info!(address = self.own_address(), "the other replicas know where this one is"),
            Err(status) => debug!(reason = status.message(), "the other replicas do not know yet where this one is"),
        }
    }

    /// Gives a replica a vote once it has the log and all bodies.
    async fn promote(&self, learner: &Member, members: &[Member]) {
        let own_id = self.own_id();
        let last = members.iter().find(|member| member.id == own_id).and_then(|member| member.index);
        let has_learned =
            learner.index.zip(last).is_some_and(|(there, here)| there + limits::PROMOTE_BEHIND_MAX >= here);
        if !has_learned {
            return;
        }
        let Ok(mut client) = self.client(learner.id) else { return };
        let is_ready = match within(client.ready(ReadyRequest {})).await {
            Ok(answer) => {
                answer.get_ref().missing == 0
                    && learner
                        .index
                        .is_some_and(|index| answer.get_ref().applied_index + limits::PROMOTE_BEHIND_MAX >= index)
            }
            Err(_) => false,
        };
        if !is_ready {
            return;
        }
        match self.raft.promote(learner.id).await {
            Ok(()) => {
                info!(replica = %Id(learner.id), "a replica has learned what the others know: it votes from now on")
            }
            Err(ChangeError::Busy | ChangeError::NotLeader) => {}
            Err(error) => warn!(replica = %Id(learner.id), %error, "a replica could not be given a vote"),
        }
    }
}
