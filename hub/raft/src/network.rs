//! Adapts openraft's RPCs to a byte transport that the caller provides.

use std::future::Future;
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, ErrorSubject, ErrorVerb, RaftNetworkFactory, RaftNetworkV2, StorageError};
use proto_model::limits;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::acknowledged::Acknowledgements;
use crate::message::{PeerRequest, Reply};
use crate::raft::REMOVED;
use crate::snapshot_transfer::{self, SnapshotFile, TransferError};
use crate::types::{Snapshot, Types, Vote};

/// The class of a message. Each needs its own connection, or heartbeats would queue behind large transfers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Entries and heartbeats.
    Log,
    /// Votes, pre-votes and leader transfers.
    Votes,
    Snapshots,
}

/// A message could not be delivered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The peer is down or cannot be reached.
    #[error("{0}")]
    Unreachable(String),
    #[error("this replica was removed from the hub")]
    Removed,
}

/// Delivers messages to other replicas, which pass them to [`Raft::handle`](crate::Raft::handle).
pub trait Network: Clone + Send + Sync + 'static {
    /// Sends a message to replica `to` and returns its response. The future is dropped on timeout.
    fn call(
        &self,
        to: u64,
        address: &str,
        lane: Lane,
        message: Vec<u8>,
    ) -> impl Future<Output = Result<Vec<u8>, SendError>> + Send;
}

/// The network of a single-replica hub.
#[derive(Debug, Clone, Copy)]
pub struct NoPeers;

impl Network for NoPeers {
    async fn call(&self, to: u64, _: &str, _: Lane, _: Vec<u8>) -> Result<Vec<u8>, SendError> {
        Err(SendError::Unreachable(format!("replica {to:016x} cannot be reached: this hub has a single replica")))
    }
}

#[derive(Clone)]
pub(crate) struct Links<N> {
    pub(crate) network: N,
    /// Set when a peer reports that this replica was removed.
    pub(crate) stop_reason: Arc<watch::Sender<Option<&'static str>>>,
    pub(crate) acknowledged: Arc<Acknowledgements>,
}

/// The connection to one peer.
pub(crate) struct Link<N> {
    links: Links<N>,
    target: u64,
    address: String,
}

impl<N: Network> Links<N> {
    pub(crate) fn to(&self, target: u64, node: &BasicNode) -> Link<N> {
        Link { links: self.clone(), target, address: node.addr.clone() }
    }
}

impl<N: Network> RaftNetworkFactory<Types> for Links<N> {
    type Network = Link<N>;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Link<N> {
        self.to(target, node)
    }
}

impl<N: Network> Link<N> {
    pub(crate) async fn call(&self, lane: Lane, rpc: PeerRequest) -> Result<Reply, SendError> {
        let response = self.links.network.call(self.target, &self.address, lane, rpc.encode()).await;
        if response == Err(SendError::Removed) {
            self.links.stop_reason.send_replace(Some(REMOVED));
        }
        match Reply::decode(&response?) {
            Ok(Reply::Stopped(error)) => Err(SendError::Unreachable(error)),
            Ok(reply) => Ok(reply),
            Err(malformed) => Err(SendError::Unreachable(format!("the reply {malformed}"))),
        }
    }

    /// openraft does not limit the time of its messages.
    pub(crate) async fn call_within(&self, limit: Duration, lane: Lane, rpc: PeerRequest) -> Result<Reply, SendError> {
        let reply = timeout(limit, self.call(lane, rpc)).await;
        reply.unwrap_or_else(|_| Err(SendError::Unreachable(format!("no reply within {limit:?}"))))
    }
}

/// The error for a reply that the request cannot use.
pub(crate) fn unexpected(reply: &Reply) -> SendError {
    SendError::Unreachable(format!("unexpected reply: {reply:?}"))
}

impl From<SendError> for RPCError<Types> {
    fn from(error: SendError) -> Self {
        Unreachable::new(&error).into()
    }
}

impl<N: Network> RaftNetworkV2<Types> for Link<N> {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (vote, previous, last) = (request.vote, request.prev_log_id, request.last_log_id());
        let acknowledged = &self.links.acknowledged;
        // Read before sending, because a concurrent request may store the entry just after this one has missed it.
        let must_match = previous.is_some_and(|id| acknowledged.includes(self.target, vote, id.index));
        let reply = self.call_within(option.hard_ttl(), Lane::Log, PeerRequest::Append(request)).await?;
        match (reply, previous) {
            (Reply::Appended, _) => {
                if let Some(last) = last {
                    acknowledged.record(self.target, vote, last.index);
                }
                Ok(Ok(last))
            }
            // As a conflict, the reply would still count towards the leader's majority.
            (Reply::Conflict, _) if must_match => {
                acknowledged.record_loss(self.target);
                Err(SendError::Unreachable("it has lost log entries that it had acknowledged".to_owned()).into())
            }
            (Reply::AppendedUpTo(upto), _) => Ok(Ok(upto.map(Into::into))),
            (Reply::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (Reply::Outvoted(vote), _) => Ok(Err(AppendError::HigherVote(vote.into()))),
            (other, _) => Err(unexpected(&other).into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let sent = tokio::select! {
            closed = cancel => return Err(closed.into()),
            sent = snapshot_transfer::send(self, vote, snapshot.meta, snapshot.snapshot.file) => sent,
        };
        sent.map(SnapshotResponse::new).map_err(|error| match error {
            TransferError::Read(error) => {
                StorageError::from_io_error(ErrorSubject::Snapshot(None), ErrorVerb::Read, error).into()
            }
            TransferError::Send(error) => Unreachable::new(&error).into(),
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        match self.call_within(option.hard_ttl(), Lane::Votes, PeerRequest::Vote(request)).await? {
            Reply::Voted { vote, last, is_granted } => {
                Ok(VoteResponse::new(Vote::from(vote), last.map(Into::into), is_granted))
            }
            other => Err(unexpected(&other).into()),
        }
    }

    /// Only the successor is told. The other voters learn of the transfer from its request for their votes.
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        if *request.to_node_id() != self.target {
            return Ok(Ok(()));
        }
        match self.call_within(option.hard_ttl(), Lane::Votes, PeerRequest::Transfer(*request.from_leader())).await? {
            Reply::Granted => Ok(Ok(())),
            other => Err(unexpected(&other).into()),
        }
    }

    /// Retries often: a restarted replica serves nothing current until it hears from the leader.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(iter::repeat(Duration::from_millis(limits::REPLICA_RETRY_MILLIS))))
    }
}
