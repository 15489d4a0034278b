//! Checks that a change of members leaves a majority that answers.
//!
//! Raft itself accepts any change that the present majority stores. The change takes effect at once, so without a
//! majority of the new voters, not even its reversal could be committed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::{BasicNode, ChangeMembers, Membership};
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::limits;
use crate::members::ChangeError;
use crate::message::PeerRequest;
use crate::network::{Lane, Links, Network};

/// Asks each of these replicas, and yields the ids of those that answer.
type Probe = Box<dyn Fn(BTreeMap<u64, BasicNode>) -> JoinSet<Option<u64>> + Send + Sync>;

pub(crate) struct MajorityCheck {
    own_id: u64,
    probe: Probe,
    /// Two changes can each be safe alone, and not together.
    changing: Mutex<()>,
}

impl MajorityCheck {
    pub(crate) fn new<N: Network>(own_id: u64, links: Links<N>) -> Self {
        let probe = move |nodes: BTreeMap<u64, BasicNode>| {
            let mut answers = JoinSet::new();
            for (id, node) in nodes.into_iter().filter(|(id, _)| !links.acknowledged.has_lost_entries(*id)) {
                // A pre-vote changes nothing, and is answered only by the replica with that id, if its disk works.
                let (link, request) = (links.to(id, &node), PeerRequest::PreVote { from: own_id, last: None });
                answers.spawn(async move { link.call(Lane::Votes, request).await.is_ok().then_some(id) });
            }
            answers
        };
        Self { own_id, probe: Box::new(probe), changing: Mutex::new(()) }
    }

    /// Hold the guard from the check until the change is done.
    pub(crate) fn begin(&self) -> Result<MutexGuard<'_, ()>, ChangeError> {
        self.changing.try_lock().map_err(|_| ChangeError::Busy)
    }

    /// Fails unless a majority of the voters before the change answers, and a majority of those after it.
    pub(crate) async fn check(
        &self,
        membership: &Membership<u64, BasicNode>,
        change: &ChangeMembers<u64, BasicNode>,
    ) -> Result<(), ChangeError> {
        let before: BTreeSet<u64> = membership.voter_ids().collect();
        let mut nodes: BTreeMap<u64, BasicNode> = membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
        let after = match change {
            ChangeMembers::AddVoterIds(ids) if !ids.is_empty() => &before | ids,
            ChangeMembers::RemoveVoters(ids) => &before - ids,
            ChangeMembers::SetNodes(moved) if moved.keys().any(|id| before.contains(id)) => {
                nodes.extend(moved.clone());
                before.clone()
            }
            // The voters and their addresses stay as they are.
            _ => return Ok(()),
        };
        nodes.retain(|id, _| *id != self.own_id && (before.contains(id) || after.contains(id)));
        let mut answers = (self.probe)(nodes);
        let mut reachable = BTreeSet::from([self.own_id]);
        let deadline = Instant::now() + Duration::from_secs(limits::MEMBER_PROBE_SECS_MAX);
        while let Some(voters) = [&after, &before].into_iter().find(|voters| !is_majority(&reachable, voters)) {
            let Ok(Some(answer)) = timeout_at(deadline, answers.join_next()).await else {
                return Err(ChangeError::NoMajority(Vec::from_iter(voters - &reachable)));
            };
            reachable.extend(answer.ok().flatten());
        }
        Ok(())
    }
}

pub(crate) fn is_majority(ids: &BTreeSet<u64>, voters: &BTreeSet<u64>) -> bool {
    2 * voters.intersection(ids).count() > voters.len()
}
