//! Transfers leadership before a planned stop (Ongaro, "Consensus: Bridging Theory and Practice", 3.10).
//!
//! The leader tells a follower with a complete log to start an election at once, and votes for it. With up to three
//! voters that is a majority. With more, the election succeeds once the other followers' leases have expired.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use proto_model::limits;
use tokio::time::{Instant, timeout, timeout_at};

use crate::election::{Voter, VoterState};
use crate::machine::Machine;
use crate::message::{PeerRequest, Reply};
use crate::network::{Lane, Links, Network};
use crate::types::{Fatal, Metrics, Types, Vote};

/// Makes another voter the leader, if this replica leads. The caller stops proposals first and limits the time.
pub(crate) async fn hand_over<M: Machine, N: Network>(voter: &Voter<M>, links: &Links<N>) -> Result<(), Fatal> {
    let state = voter.state().await?;
    if !state.is_leader || state.membership.voter_ids().all(|id| id == voter.id) {
        return Ok(());
    }
    // A leader refuses to vote for one lease after its own election.
    Types::sleep_until(state.renewed + voter.timing.lease).await;
    let (mut metrics, mut asked) = (voter.raft.metrics(), BTreeSet::new());
    let lag_limit = Instant::now() + voter.timing.answer;
    while Instant::now() < lag_limit {
        let current = up_to_date(&metrics.borrow_and_update());
        let candidates = &current - &asked;
        if offer(voter, links, &state, &candidates).await {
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

/// Offers leadership to one candidate after another, and returns whether one accepted. A pre-vote request serves as a
/// probe, so that a dead or stalled follower delays nothing, and one of an older release is left out.
async fn offer<M: Machine, N: Network>(
    voter: &Voter<M>,
    links: &Links<N>,
    state: &VoterState,
    candidates: &BTreeSet<u64>,
) -> bool {
    let deadline = Instant::now() + voter.timing.answer;
    let mut probes = voter.ask(links, state, |id| candidates.contains(&id) && !links.acknowledged.has_lost_entries(id));
    while let Ok(Some(Ok((id, reply)))) = timeout_at(deadline, probes.join_next()).await {
        let Some(node) = state.membership.get_node(&id).filter(|_| reply.is_ok()) else { continue };
        let link = links.to(id, node);
        let offered = timeout(voter.timing.answer, link.call(Lane::Votes, PeerRequest::Transfer(state.vote)));
        if offered.await == Ok(Ok(Reply::Granted)) {
            return true;
        }
    }
    false
}

/// Accepts leadership from the leader with this vote. A delayed offer of an earlier leader is refused.
pub(crate) async fn accept<M: Machine>(voter: &Voter<M>, from: Vote) -> Result<Reply, Fatal> {
    if voter.state().await?.vote != from {
        return Ok(Reply::Refused);
    }
    voter.raft.trigger().elect(false).await?;
    Ok(Reply::Granted)
}
