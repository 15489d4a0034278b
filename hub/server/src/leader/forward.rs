//! Runs on a follower: forwards commands and reports to the leader.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use hub_core::state::command::Command;
use hub_raft::Leader as Leads;
use proto_model::limits;
use tokio::task::JoinSet;

use super::handle::Ask;
use super::{Answer, End, Leader, Refused};
use crate::replicas::Relay;

/// A command that has not been forwarded yet.
struct Waits {
    command: Command,
    answer: Answer,
    since: Instant,
}

impl Leader {
    /// Forwards until this replica becomes the leader.
    pub(super) async fn follow(&mut self) -> End {
        let mut relay = Relay::new(self.replicas.clone(), self.raft.applied());
        relay.take(self.node.reports());
        let (mut waiting, mut in_flight) = (VecDeque::<Waits>::new(), JoinSet::new());
        let mut interval = tokio::time::interval(Duration::from_secs(1));
        let mut recheck = tokio::time::interval(Duration::from_secs(limits::RELAY_AGAIN_SECS));
        loop {
            let role = *self.leads.borrow_and_update();
            let leader = match role {
                Leads::This { .. } => {
                    relay.end();
                    // The new term handles these.
                    self.carried = waiting.into_iter().map(Waits::ask).collect();
                    return End::Lost;
                }
                Leads::Other(leader) => Some(leader),
                Leads::Unknown => {
                    self.node.stand_still();
                    None
                }
            };
            while let Some(leader) = leader.filter(|_| in_flight.len() < limits::RELAYED_MAX) {
                let Some(Waits { command, answer, .. }) = waiting.pop_front() else { break };
                let done = relay.command(leader, command);
                // The caller may have given up.
                in_flight.spawn(async move { drop(answer.send(done.await)) });
            }
            tokio::select! {
                changed = self.leads.changed() => if changed.is_err() {
                    return End::Failed("the hub is stopping".into());
                },
                ask = self.asks.recv(), if waiting.len() < limits::RELAYED_MAX => match ask {
                    Some(Ask::Command(command, answer)) => {
                        waiting.push_back(Waits { command, answer, since: Instant::now() });
                    }
                    Some(Ask::Operate(act, answer)) => {
                        waiting.push_back(Waits { command: Command::Operator(act), answer, since: Instant::now() });
                    }
                    // Left over from this replica's own term.
                    Some(Ask::Prepared(_) | Ask::Forget(_) | Ask::StopPlanning) => {}
                    None => return End::Failed("the hub is stopping".into()),
                },
                () = self.reports.some() => {
                    let reports = self.reports.take().into_iter();
                    relay.take(reports.map(|((cluster, _), one)| (cluster, one.session, one.report.into())));
                    if let Some(leader) = leader {
                        relay.report(leader).await;
                    }
                }
                Some(_) = in_flight.join_next() => {}
                _ = recheck.tick() => relay.look_again(self.node.reports()),
                _ = interval.tick() => {
                    if let Some(leader) = leader {
                        relay.report(leader).await;
                    }
                    let patience = Duration::from_secs(limits::LEADERLESS_SECS_MAX);
                    while let Some(late) = waiting.pop_front_if(|one| one.since.elapsed() >= patience) {
                        let _ = late.answer.send(Err(Refused::Leaderless));
                    }
                }
            }
        }
    }
}

impl Waits {
    fn ask(self) -> Ask {
        match self.command {
            Command::Operator(act) => Ask::Operate(act, self.answer),
            other => Ask::Command(other, self.answer),
        }
    }
}
