//! Adapts openraft's RPCs to a byte transport that the caller provides.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, iter};

use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, SnapshotMismatch, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{AnyError, BasicNode, RaftNetwork, RaftNetworkFactory, SnapshotSegmentId};
use proto_model::limits;
use tokio::sync::watch;

use crate::message::{PeerRequest, Reply};
use crate::raft::REMOVED;
use crate::types::Types;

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
    /// The peer is running, but [`Raft::handle`](crate::Raft::handle) rejected the message: its release does not know it.
    #[error("the replica does not support this Raft message")]
    Unsupported,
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
}

/// The connection to one peer.
pub(crate) struct Link<N> {
    network: N,
    stop_reason: Arc<watch::Sender<Option<&'static str>>>,
    target: u64,
    address: String,
}

impl<N: Network> Links<N> {
    pub(crate) fn to(&self, target: u64, node: &BasicNode) -> Link<N> {
        let (network, stop_reason) = (self.network.clone(), Arc::clone(&self.stop_reason));
        Link { network, stop_reason, target, address: node.addr.clone() }
    }
}

impl<N: Network> RaftNetworkFactory<Types> for Links<N> {
    type Network = Link<N>;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Link<N> {
        self.to(target, node)
    }
}

type Failed<E> = RPCError<u64, BasicNode, RaftError<u64, E>>;

impl<N: Network> Link<N> {
    pub(crate) async fn call(&self, lane: Lane, rpc: PeerRequest) -> Result<Reply, SendError> {
        let response = self.network.call(self.target, &self.address, lane, rpc.encode()).await;
        if response == Err(SendError::Removed) {
            self.stop_reason.send_replace(Some(REMOVED));
        }
        match Reply::decode(&response?) {
            Ok(Reply::Stopped(error)) => Err(SendError::Unreachable(error)),
            Ok(reply) => Ok(reply),
            Err(malformed) => Err(SendError::Unreachable(format!("the reply {malformed}"))),
        }
    }

    async fn send<E: std::error::Error>(&self, lane: Lane, rpc: PeerRequest) -> Result<Reply, Failed<E>> {
        self.call(lane, rpc).await.map_err(|error| Unreachable::new(&error).into())
    }

    /// The error for a reply of the wrong type.
    fn unexpected_reply<E: std::error::Error>(&self, reply: &impl fmt::Debug) -> Failed<E> {
        let error = AnyError::error(format!("replica {:016x} sent an unexpected reply: {reply:?}", self.target));
        NetworkError::new(&error).into()
    }
}

impl<N: Network> RaftNetwork<Types> for Link<N> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        match self.send(Lane::Log, PeerRequest::Append(request)).await? {
            Reply::Appended => Ok(AppendEntriesResponse::Success),
            Reply::AppendedUpTo(upto) => Ok(AppendEntriesResponse::PartialSuccess(upto.map(Into::into))),
            Reply::Conflict => Ok(AppendEntriesResponse::Conflict),
            Reply::Outvoted(vote) => Ok(AppendEntriesResponse::HigherVote(vote.into())),
            other => Err(self.unexpected_reply(&other)),
        }
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RPCError<u64, BasicNode, RaftError<u64, InstallSnapshotError>>> {
        let segment = |offset| SnapshotSegmentId { id: request.meta.snapshot_id.clone(), offset };
        let mismatch = SnapshotMismatch { expect: segment(0), got: segment(request.offset) };
        match self.send(Lane::Snapshots, PeerRequest::Snapshot(request)).await? {
            Reply::Received(vote) => Ok(InstallSnapshotResponse { vote: vote.into() }),
            Reply::BeginAgain => Err(RemoteError::new(self.target, RaftError::APIError(mismatch.into())).into()),
            other => Err(self.unexpected_reply(&other)),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        match self.send(Lane::Votes, PeerRequest::Vote(request)).await? {
            Reply::Voted { vote, last, is_granted } => {
                Ok(VoteResponse { vote: vote.into(), vote_granted: is_granted, last_log_id: last.map(Into::into) })
            }
            other => Err(self.unexpected_reply(&other)),
        }
    }

    /// Retries often: a restarted replica serves nothing current until it hears from the leader.
    fn backoff(&self) -> Backoff {
        Backoff::new(iter::repeat(Duration::from_millis(limits::REPLICA_RETRY_MILLIS)))
    }
}
