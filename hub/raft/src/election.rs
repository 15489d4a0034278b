//! Sends heartbeats, detects a lost leader and starts elections, with a pre-vote (Ongaro, "Consensus: Bridging Theory
//! and Practice", 9.6).
//!
//! openraft's own election timer and pre-vote are off: they cannot tell a dead leader from one that is waiting for its
//! disk, because both send no heartbeats. Here, a follower whose leader lease has expired first asks every voter,
//! which changes no term. It starts an election only if a majority would vote for it and no leader answers. A leader
//! answers without touching its disk.
//!
//! **Invariant:** this module decides only when an election starts. Votes are openraft's, so a wrong answer here can cost
//! an election but never an entry.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::RaftError;
use openraft::raft::VoteRequest;
use openraft::type_config::TypeConfigExt as _;
use openraft::{Instant as _, ServerState};
use proto_model::limits;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

use crate::machine::Machine;
use crate::majority::is_majority;
use crate::message::{PeerRequest, Reply};
use crate::network::{Lane, Links, Network, SendError};
use crate::options::Timing;
use crate::state::State;
use crate::types::{Fatal, Instant, LogId, Metrics, StoredMembership, Types, Vote};

/// Delay between two pre-votes.
const RETRY_DELAY: Duration = Duration::from_millis(limits::REPLICA_RETRY_MILLIS);

/// This replica's side of elections: its own state, and its answers to the others.
#[derive(Clone)]
pub(crate) struct Voter<M: Machine> {
    pub(crate) id: u64,
    pub(crate) raft: openraft::Raft<Types, State<M>>,
    pub(crate) timing: Timing,
    /// See [`Raft::set_stalled`](crate::Raft::set_stalled).
    pub(crate) is_stalled: watch::Sender<bool>,
}

/// The part of openraft's state that elections depend on.
pub(crate) struct VoterState {
    pub(crate) vote: Vote,
    /// When this replica last heard from its leader or cast a vote. The lease runs from here.
    pub(crate) renewed: Instant,
    pub(crate) is_leader: bool,
    pub(crate) last: Option<LogId>,
    pub(crate) membership: Arc<StoredMembership>,
}

impl VoterState {
    fn leader(&self) -> Option<u64> {
        self.vote.committed.then_some(self.vote.leader_id.node_id)
    }

    /// During a membership change, both the old and the new voters need a majority.
    fn is_quorum(&self, ids: &BTreeSet<u64>) -> bool {
        self.membership.membership().get_joint_config().iter().all(|voters| is_majority(ids, voters))
    }
}

impl<M: Machine> Voter<M> {
    /// Queues behind openraft's disk writes, so a replica with a stalled disk neither campaigns nor supports others.
    pub(crate) async fn state(&self) -> Result<VoterState, Fatal> {
        let data = self.raft.data_metrics();
        let read = self.raft.with_raft_state(move |state| VoterState {
            vote: *state.vote_ref(),
            renewed: state.vote_last_modified().unwrap_or_else(Instant::now),
            is_leader: state.server_state == ServerState::Leader,
            last: data.borrow_watched().last_log,
            membership: Arc::clone(state.membership_state.effective()),
        });
        read.await
    }

    /// Sends heartbeats whenever this replica leads, until it stops.
    ///
    /// A leader without a majority pauses them. Otherwise the followers that it still reaches would refuse every
    /// pre-vote. The pauses alternate with heartbeats, through which it may regain its majority.
    pub(crate) async fn send_heartbeats(self) -> Result<(), Fatal> {
        loop {
            sleep(self.timing.heartbeat).await;
            // This also keeps the metrics current, and heartbeats from piling up behind a stalled disk.
            let is_leader = self.state().await?.is_leader;
            let unconfirmed = since_confirmed(&self.raft.metrics().borrow_watched()).unwrap_or_default();
            let periods = unconfirmed.as_millis() / self.timing.stall.as_millis();
            if is_leader && periods.is_multiple_of(2) && !*self.is_stalled.borrow() {
                self.raft.trigger().heartbeat().await?;
            }
        }
    }

    /// Answers a request for a vote.
    pub(crate) async fn vote(&self, mut request: VoteRequest<Types>) -> Result<Reply, Fatal> {
        // openraft's own lease is longer, and a leader never gives it up. It waives the lease for a request that is
        // marked as a transfer from the current leader.
        let state = self.state().await?;
        if state.renewed.elapsed() > self.timing.lease {
            request.leadership_transfer_from = Some(state.vote);
        }
        self.raft.vote(request).await.map(Into::into).map_err(|RaftError::Fatal(fatal)| fatal)
    }

    /// Answers a pre-vote of a replica whose log ends at `last`.
    pub(crate) async fn pre_vote(&self, last: Option<LogId>) -> Result<Reply, Fatal> {
        if is_leading(&self.raft.metrics().borrow_watched(), self.timing) && !*self.is_stalled.borrow() {
            return Ok(Reply::Leading);
        }
        let state = self.state().await?;
        let would_vote = state.renewed.elapsed() > self.timing.lease && last >= state.last;
        Ok(if would_vote { Reply::Granted } else { Reply::Refused })
    }

    /// Sends a pre-vote request to each of the other voters that `is_wanted`.
    pub(crate) fn ask<N: Network>(
        &self,
        links: &Links<N>,
        state: &VoterState,
        is_wanted: impl Fn(u64) -> bool,
    ) -> JoinSet<(u64, Result<Reply, SendError>)> {
        let mut replies = JoinSet::new();
        for id in state.membership.voter_ids().filter(|id| *id != self.id && is_wanted(*id)) {
            let Some(node) = state.membership.get_node(&id) else { continue };
            let (link, request) = (links.to(id, node), PeerRequest::PreVote { from: self.id, last: state.last });
            replies.spawn(async move { (id, link.call(Lane::Votes, request).await) });
        }
        replies
    }
}

/// The time since a majority confirmed this leader; `None` before the first time, and on a follower.
pub(crate) fn since_confirmed(metrics: &Metrics) -> Option<Duration> {
    let is_alone = metrics.membership_config.voter_ids().eq([metrics.id]);
    if is_alone { Some(Duration::ZERO) } else { metrics.last_quorum_acked.map(|at| at.elapsed()) }
}

/// Whether this replica leads, and a majority has recently confirmed it.
fn is_leading(metrics: &Metrics, timing: Timing) -> bool {
    let is_confirmed = since_confirmed(metrics).is_some_and(|ago| ago <= timing.stall);
    metrics.state == ServerState::Leader && is_confirmed
}

/// The result of a pre-vote.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    LeaderAlive,
    Won,
    Lost,
}

/// Watches the leader, and campaigns when it is gone.
pub(crate) struct Campaign<'a, M: Machine, N> {
    pub(crate) voter: &'a Voter<M>,
    pub(crate) links: &'a Links<N>,
    /// The vote of a leader that this replica has given up on. openraft keeps naming it until there is a new term.
    pub(crate) lost_leader: watch::Sender<Option<Vote>>,
}

impl<M: Machine, N: Network> Campaign<'_, M, N> {
    /// Returns only when the replica stops.
    pub(crate) async fn run(&self) -> Result<(), Fatal> {
        let Timing { lease, stall, .. } = self.voter.timing;
        let mut led = Instant::now();
        loop {
            let state = self.voter.state().await?;
            if state.leader().is_some() {
                led = if state.is_leader { Instant::now() } else { state.renewed };
            }
            if state.is_leader || state.renewed.elapsed() <= lease {
                self.set_lost(None);
                let from = if state.is_leader { led } else { state.renewed };
                // The jitter makes it rare that two followers campaign at once.
                Types::sleep_until(from + lease + (lease / 8).mul_f64(rand::random())).await;
                continue;
            }
            let outcome = self.pre_vote(&state, led.elapsed() > stall).await;
            // A leader or another candidate may have been heard in the meantime.
            if self.voter.state().await?.renewed != state.renewed {
                continue;
            }
            self.set_lost((outcome != Outcome::LeaderAlive).then_some(state.vote));
            if outcome == Outcome::Won {
                // A learner ignores this.
                self.voter.raft.trigger().elect(false).await?;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Asks the other voters. Once `is_overdue`, a leader that answers but sends no heartbeats is still replaced.
    async fn pre_vote(&self, state: &VoterState, is_overdue: bool) -> Outcome {
        let deadline = tokio::time::Instant::now() + self.voter.timing.answer;
        let mut replies = self.voter.ask(self.links, state, |_| true);
        let mut supporters = BTreeSet::from([self.voter.id]);
        let is_asked = |id: &u64| *id != self.voter.id && state.membership.voter_ids().any(|voter| voter == *id);
        let mut awaited_leader = state.leader().filter(|id| !is_overdue && is_asked(id));
        while awaited_leader.is_some() || !state.is_quorum(&supporters) {
            let Ok(Some(Ok((id, reply)))) = timeout_at(deadline, replies.join_next()).await else { break };
            awaited_leader.take_if(|leader| *leader == id);
            match reply {
                Ok(Reply::Leading) if !is_overdue => return Outcome::LeaderAlive,
                Ok(Reply::Granted) => supporters.extend([id]),
                _ => {}
            }
        }
        if state.is_quorum(&supporters) { Outcome::Won } else { Outcome::Lost }
    }

    fn set_lost(&self, vote: Option<Vote>) {
        self.lost_leader.send_if_modified(|before| std::mem::replace(before, vote) != vote);
    }
}
