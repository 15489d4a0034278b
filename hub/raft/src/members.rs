//! Raft membership: lists, adds, promotes and removes replicas, one change at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers};

use crate::machine::Machine;
use crate::raft::{Raft, reason};

/// A replica in the Raft membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    /// Its peer address; empty until it has announced one.
    pub address: String,
    /// False for a learner, which receives the log but does not count for the quorum.
    pub votes: bool,
    /// Its last replicated index. Known only on the leader.
    pub index: Option<u64>,
    /// Whether its log has gone back, so that it counts towards no majority. Known only on the leader.
    pub has_lost_entries: bool,
}

/// A failed membership change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("this replica is not the leader; try again")]
    NotLeader,
    #[error("another membership change is in progress; try again in a moment")]
    Busy,
    #[error("cannot remove the hub's last voting replica")]
    LastVoter,
    /// Names the voters that do not answer.
    #[error(
        "this change would leave the hub without a majority, because {}; start it and check its address, or if it \
         is lost, first run `drover hub remove {:016x}`",
        unreachable(.0),
        .0.first().copied().unwrap_or_default()
    )]
    NoMajority(Vec<u64>),
    /// Ids of removed replicas are never reused.
    #[error("replica {0:016x} was removed from the hub; join with an empty directory and a new token")]
    Removed(u64),
    #[error("the hub has no replica {0:016x}; `drover hub status` lists them")]
    Unknown(u64),
    /// Whether the change took effect is known only after a restart.
    #[error("this replica has stopped: {0}")]
    Stopped(String),
}

fn unreachable(ids: &[u64]) -> String {
    let each = ids.iter().map(|id| format!("replica {id:016x} does not answer"));
    Vec::from_iter(each).join(" and ")
}

impl<M: Machine> Raft<M> {
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let metrics = self.openraft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let index = |id: u64| match &metrics.replication {
            _ if id == metrics.id => metrics.last_log_index,
            Some(replication) => replication.get(&id).copied().flatten().map(|last| last.index),
            None => None,
        };
        let member = |(id, node): (&u64, &BasicNode)| Member {
            id: *id,
            address: node.addr.clone(),
            votes: voters.contains(id),
            index: index(*id),
            has_lost_entries: metrics.replication.is_some() && self.acknowledged().has_lost_entries(*id),
        };
        membership.nodes().map(member).collect()
    }

    /// Adds a replica as a learner, or updates its address.
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<(), ChangeError> {
        if self.members().iter().any(|member| member.id == id && member.address == address) {
            return Ok(());
        }
        if self.was_removed(id) {
            return Err(ChangeError::Removed(id));
        }
        let node = BTreeMap::from([(id, BasicNode::new(address))]);
        self.change(ChangeMembers::SetNodes(node)).await
    }

    /// Completes a joint-consensus change that a previous leader left unfinished. Until then, both the old and the new
    /// voters need a majority.
    pub async fn finish_change(&self) -> Result<(), ChangeError> {
        let is_joint = {
            let metrics = self.openraft().metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().get_joint_config().len() > 1
        };
        if is_joint { self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await } else { Ok(()) }
    }

    /// Promotes a learner to a voter.
    pub async fn promote(&self, id: u64) -> Result<(), ChangeError> {
        self.change(ChangeMembers::AddVoterIds([id].into())).await
    }

    /// Removes a replica permanently. The last voter cannot be removed. A repeated call succeeds.
    pub async fn remove(&self, id: u64) -> Result<(), ChangeError> {
        let members = self.members();
        let Some(member) = members.iter().find(|member| member.id == id) else {
            // A replica leaves the list before its removal is applied. An empty change waits for that.
            self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await?;
            return if self.was_removed(id) { Ok(()) } else { Err(ChangeError::Unknown(id)) };
        };
        let ids = BTreeSet::from([id]);
        if !member.votes {
            return self.change(ChangeMembers::RemoveNodes(ids)).await;
        }
        if members.iter().filter(|member| member.votes).count() < 2 {
            return Err(ChangeError::LastVoter);
        }
        self.change(ChangeMembers::RemoveVoters(ids)).await
    }

    /// Every change of members goes through here, and must leave a majority that answers.
    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), ChangeError> {
        let _changing = self.majority().begin()?;
        // The metrics may not show the previous change yet.
        let current = self.openraft().with_raft_state(|state| Arc::clone(state.membership_state.effective())).await;
        let current = current.map_err(|fatal| ChangeError::Stopped(reason(&fatal)))?;
        self.majority().check(current.membership(), &change).await?;
        // `false`: a removed voter does not stay as a learner.
        let changed = self.openraft().change_membership(change, false).await;
        let Err(error) = changed else { return Ok(()) };
        Err(match error {
            RaftError::Fatal(fatal) => ChangeError::Stopped(reason(&fatal)),
            RaftError::APIError(ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_)) => {
                ChangeError::NotLeader
            }
            // Another change came between the two steps of this one.
            RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => ChangeError::Busy,
            RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
                ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                    ChangeError::Busy
                }
                ChangeMembershipError::EmptyMembership(_) => ChangeError::LastVoter,
                ChangeMembershipError::LearnerNotFound(unknown) => ChangeError::Unknown(unknown.node_id),
                // These concern kinds of membership and of change that Drover does not use.
                other => ChangeError::Stopped(other.to_string()),
            },
        })
    }
}
