//! Transfers leadership before a planned stop (Ongaro, "Consensus: Bridging Theory and Practice", 3.10).
//!
//! This module chooses a follower with a complete log, and openraft has it start an election for which the voters waive
//! their leases.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use proto_model::limits;
use tokio::time::{Instant, timeout, timeout_at};

use crate::election::{Voter, VoterState};
use crate::machine::Machine;
use crate::message::Reply;
use crate::network::{Links, Network};
use crate::types::{Fatal, Metrics, Vote};

/// Makes another voter the leader, if this replica leads. The caller stops proposals first and limits the time.
pub(crate) async fn hand_over<M: Machine, N: Network>(voter: &Voter<M>, links: &Links<N>) -> Result<(), Fatal> {
    let state = voter.state().await?;
    if !state.is_leader || state.membership.voter_ids().all(|id| id == voter.id) {
        return Ok(());
    }
    let (mut metrics, mut asked) = (voter.raft.metrics(), BTreeSet::new());
    let lag_limit = Instant::now() + voter.timing.answer;
    while Instant::now() < lag_limit {
        let current = up_to_date(&metrics.borrow_and_update());
        let candidates = &current - &asked;
        if offer(voter, links, &state, &candidates).await? {
            // The successor needs this replica's vote, and perhaps its log for a majority.
            let is_replaced = |now: &Metrics| now.current_leader.is_some_and(|leader| leader != voter.id);
            let _ = metrics.wait_until(is_replaced).await;
            break;
        }
        asked.extend(candidates);
        if state.membership.voter_ids().all(|id| id == voter.id || asked.contains(&id)) {
            break;
        }
        let _ = timeout(Duration::from_millis(limits::REPLICA_RETRY_MILLIS), metrics.changed()).await;
    }
    Ok(())
}

/// The replicas that have the leader's whole log.
fn up_to_date(metrics: &Metrics) -> BTreeSet<u64> {
    let replicas = metrics.replication.iter().flatten();
    replicas.filter(|(_, last)| last.map(|id| id.index) == metrics.last_log_index).map(|(id, _)| *id).collect()
}

/// Offers leadership to one candidate after another, and returns whether an election has begun. A pre-vote request serves
/// as a probe, so that a dead, stalled or leaving follower delays nothing, and one that cannot take over is left out.
async fn offer<M: Machine, N: Network>(
    voter: &Voter<M>,
    links: &Links<N>,
    state: &VoterState,
    candidates: &BTreeSet<u64>,
) -> Result<bool, Fatal> {
    let deadline = Instant::now() + voter.timing.answer;
    let mut probes = voter.ask(links, state, |id| candidates.contains(&id) && !links.acknowledged.has_lost_entries(id));
    let mut metrics = voter.raft.metrics();
    while let Ok(Some(Ok((id, reply)))) = timeout_at(deadline, probes.join_next()).await {
        if reply.is_err() {
            continue;
        }
        voter.raft.trigger().transfer_leader(id).await?;
        let has_voted = |now: &Metrics| now.current_term > state.vote.leader_id.term;
        if timeout(voter.timing.append, metrics.wait_until(has_voted)).await.is_ok() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Accepts leadership from the leader with this vote. A delayed offer of an earlier leader is refused.
pub(crate) async fn accept<M: Machine>(voter: &Voter<M>, from: Vote) -> Result<Reply, Fatal> {
    // The leader has compared the logs, and the voters do so again.
    let accepted = voter.raft.handle_transfer_leader(TransferLeaderRequest::new(from, voter.id, None)).await?;
    Ok(if accepted.is_ok() { Reply::Granted } else { Reply::Refused })
}
