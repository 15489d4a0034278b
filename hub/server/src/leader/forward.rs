//! Runs on a follower: forwards commands and reports to the leader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::command::Command;
use hub_core::sync::progress::Fault;
use hub_raft::Leader as Role;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::handle::{LeaderRequest, ReportQueue};
use super::relay::{self, Relay};
use super::{CommandError, CommandOutput, End, LeaderLoop, Responder};
use crate::limits;

/// A command that has not been forwarded yet.
struct QueuedCommand {
    command: Command,
    responder: Responder,
    since: Instant,
}

impl LeaderLoop {
    /// Forwards until this replica becomes the leader.
    pub(super) async fn follow(&mut self) -> End {
        let relay = Relay::new(self.replicas.clone(), self.raft.applied(), Arc::clone(&self.status));
        // In a task of its own, so that no command waits for a leader that is busy with reports.
        let mut relaying = JoinSet::new();
        relaying.spawn(forward_reports(relay, Arc::clone(&self.reports), self.role.clone()));
        let (mut queue, mut in_flight) = (VecDeque::<QueuedCommand>::new(), JoinSet::new());
        let mut interval = tokio::time::interval(Duration::from_secs(1));
        loop {
            let role = *self.role.borrow_and_update();
            let leader = match role {
                Role::This { .. } => {
                    relaying.shutdown().await;
                    // The change of role ends the commands in flight. The new term handles those that can be retried.
                    while let Some(done) = in_flight.join_next().await {
                        queue.extend(done.ok().flatten());
                    }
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
                let Some(queued) = queue.pop_front() else { break };
                let attempt = relay::command(self.replicas.clone(), leader, queued.command.clone());
                in_flight.spawn(queued.complete(attempt, leader, self.role.clone()));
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
                Some(done) = in_flight.join_next() => if let Ok(Some(retry)) = done {
                    queue.push_front(retry);
                },
                _ = interval.tick() => {
                    // No election helps a stalled replica, so its callers should try another.
                    let is_stalled = self.replicas.fault().is_some_and(Fault::is_stall);
                    let limit = Duration::from_secs(limits::LEADERLESS_SECS_MAX);
                    while let Some(expired) = queue.pop_front_if(|one| is_stalled || one.since.elapsed() >= limit) {
                        let _ = expired.responder.send(Err(CommandError::NoLeader));
                    }
                }
            }
        }
    }
}

/// Runs until the log stops.
async fn forward_reports(mut relay: Relay, reports: Arc<ReportQueue>, mut role: watch::Receiver<Role>) {
    loop {
        let current = *role.borrow_and_update();
        if let Role::Other(leader) = current {
            let mut role = role.clone();
            tokio::select! {
                () = relay.send_reports(leader) => {}
                () = replaced(&mut role, leader) => {}
            }
        }
        tokio::select! {
            changed = role.changed() => if changed.is_err() {
                return;
            },
            () = reports.queued() => {
                let queued = reports.take().into_iter();
                relay.enqueue(queued.map(|((cluster, _), one)| (cluster, one.session, one.report.into())));
            }
            () = tokio::time::sleep(Duration::from_secs(1)) => {}
        }
    }
}

async fn replaced(role: &mut watch::Receiver<Role>, leader: u64) {
    // A closed channel means that the log has stopped.
    let _ = role.wait_for(|role| *role != Role::Other(leader)).await;
}

impl QueuedCommand {
    /// Responds with the result of `attempt`, or returns the command if the next leader should get it. The old leader may
    /// have applied it, so only two kinds are retried: an operator's command has a request id, and Fleet refuses a second
    /// attach of the same session.
    async fn complete(
        self,
        attempt: impl Future<Output = Result<CommandOutput, CommandError>>,
        leader: u64,
        mut role: watch::Receiver<Role>,
    ) -> Option<Self> {
        let result = tokio::select! {
            result = attempt => result,
            () = replaced(&mut role, leader) => Err(CommandError::NoLeader),
        };
        let is_repeatable = matches!(self.command, Command::Operator(_) | Command::Attach { .. });
        let can_retry = is_repeatable && result == Err(CommandError::NoLeader);
        let wait = Duration::from_millis(limits::RELAY_FAILOVER_MILLIS_MAX);
        if can_retry && timeout(wait, replaced(&mut role, leader)).await.is_ok() {
            return Some(self);
        }
        // The caller may have given up.
        let _ = self.responder.send(result);
        None
    }

    fn into_request(self) -> LeaderRequest {
        match self.command {
            Command::Operator(act) => LeaderRequest::Operate(act, self.responder),
            other => LeaderRequest::Command(other, self.responder),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    /// Whether a command is kept for the next leader after its own has died.
    async fn is_retried(command: Command) -> bool {
        let (responder, mut response) = oneshot::channel();
        let (role, roles) = watch::channel(Role::Other(1));
        let attempt = async {
            role.send_replace(Role::Other(2));
            Err(CommandError::NoLeader)
        };
        let kept = QueuedCommand { command, responder, since: Instant::now() }.complete(attempt, 1, roles).await;
        assert_eq!(response.try_recv().ok(), kept.is_none().then_some(Err(CommandError::NoLeader)));
        kept.is_some()
    }

    #[tokio::test]
    async fn attach_waits_for_the_next_leader_and_an_enrollment_does_not() {
        let (cluster, uid, backend) = ("a".to_owned(), "u".to_owned(), <_>::default());
        assert!(
            is_retried(Command::Attach {
                cluster,
                session: 1,
                presented: 0,
                uid,
                incarnation: 0,
                backend,
                observing: false,
                is_fresh: false
            })
            .await
        );
        let key = proto_model::Digest::of(b"a");
        assert!(!is_retried(Command::Enrol { cluster: "a".into(), token: "t".into(), key }).await);
    }
}
