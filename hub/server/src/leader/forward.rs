//! Runs on a follower: forwards commands and reports to the leader.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use hub_core::state::command::Command;
use hub_raft::Leader as Role;
use proto_model::limits;
use tokio::task::JoinSet;

use super::handle::LeaderRequest;
use super::relay::Relay;
use super::{CommandError, End, LeaderLoop, Responder};

/// A command that has not been forwarded yet.
struct QueuedCommand {
    command: Command,
    responder: Responder,
    since: Instant,
}

impl LeaderLoop {
    /// Forwards until this replica becomes the leader.
    pub(super) async fn follow(&mut self) -> End {
        let mut relay = Relay::new(self.replicas.clone(), self.raft.applied());
        relay.enqueue(self.status.reports());
        let (mut queue, mut in_flight) = (VecDeque::<QueuedCommand>::new(), JoinSet::new());
        let mut interval = tokio::time::interval(Duration::from_secs(1));
        let mut recheck = tokio::time::interval(Duration::from_secs(limits::RELAY_RETRY_SECS));
        loop {
            let role = *self.role.borrow_and_update();
            let leader = match role {
                Role::This { .. } => {
                    relay.end();
                    // The new term handles these.
                    self.carried = queue.into_iter().map(QueuedCommand::into_request).collect();
                    return End::RoleChanged;
                }
                Role::Other(leader) => Some(leader),
                Role::Unknown => {
                    self.status.stop_clock();
                    None
                }
            };
            while let Some(leader) = leader.filter(|_| in_flight.len() < limits::RELAYED_MAX) {
                let Some(QueuedCommand { command, responder, .. }) = queue.pop_front() else { break };
                let done = relay.command(leader, command);
                // The caller may have given up.
                in_flight.spawn(async move { drop(responder.send(done.await)) });
            }
            tokio::select! {
                changed = self.role.changed() => if changed.is_err() {
                    return End::Failed("the hub is stopping".into());
                },
                request = self.requests.recv(), if queue.len() < limits::RELAYED_MAX => match request {
                    Some(LeaderRequest::Command(command, responder)) => {
                        queue.push_back(QueuedCommand { command, responder, since: Instant::now() });
                    }
                    Some(LeaderRequest::Operate(act, responder)) => {
                        queue.push_back(QueuedCommand { command: Command::Operator(act), responder, since: Instant::now() });
                    }
                    // Left over from this replica's own term.
                    Some(LeaderRequest::Publish(_) | LeaderRequest::Forget(_) | LeaderRequest::StopPlanning) => {}
                    None => return End::Failed("the hub is stopping".into()),
                },
                () = self.reports.queued() => {
                    let reports = self.reports.take().into_iter();
                    relay.enqueue(reports.map(|((cluster, _), one)| (cluster, one.session, one.report.into())));
                    if let Some(leader) = leader {
                        relay.send_reports(leader).await;
                    }
                }
                Some(_) = in_flight.join_next() => {}
                _ = recheck.tick() => relay.requeue_unapplied(self.status.reports()),
                _ = interval.tick() => {
                    if let Some(leader) = leader {
                        relay.send_reports(leader).await;
                    }
                    let timeout = Duration::from_secs(limits::LEADERLESS_SECS_MAX);
                    while let Some(expired) = queue.pop_front_if(|one| one.since.elapsed() >= timeout) {
                        let _ = expired.responder.send(Err(CommandError::NoLeader));
                    }
                }
            }
        }
    }
}

impl QueuedCommand {
    fn into_request(self) -> LeaderRequest {
        match self.command {
            Command::Operator(act) => LeaderRequest::Operate(act, self.responder),
            other => LeaderRequest::Command(other, self.responder),
        }
    }
}
