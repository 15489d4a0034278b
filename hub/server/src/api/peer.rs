//! Implements the gRPC service that replicas call on each other.

use std::sync::Arc;
use std::time::Instant;

use hub_core::state::command::{Command, Entry};
use prost::Message as _;
use proto_wire::peer::command_response::Outcome;
use proto_wire::peer::peer_v2_server::PeerV2;
use proto_wire::peer::{
    Body, ChangeRequest, ChangeResponse, CommandRequest, CommandResponse, Digests, Done, HistoryRequest,
    HistoryResponse, HookRequest, HookResponse, ImagesRequest, ImagesResponse, IndexRequest, IndexResponse, LogMessage,
    Memory, PutResponse, QueryRequest, QueryResponse, ReadyRequest, ReadyResponse, RefreshRequest, RefreshResponse,
    RelayLogsRequest, RelayLogsResponse, RememberRequest, ReportRequest, ReportResponse,
};
use proto_wire::status::{StreamLogsRequest, StreamLogsResponse};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::status::list_images_on_leader;
use super::{SourceRefresher, auth, webhooks};
use crate::leader::{CommandError, LeaderHandle};
use crate::limits;
use crate::replicas::{BodySync, HistorySync, Replicas, StatusSync, bodies, report_codec};
use crate::runtime::spawn;
use crate::sources::Triggers;
use crate::spokes::SpokeCaller;
use crate::storage::{BodyCache, LogReader};

pub(crate) struct PeerService {
    replicas: Replicas,
    bodies: Arc<BodyCache>,
    leader: LeaderHandle,
    body_sync: BodySync,
    status_sync: StatusSync,
    history_sync: HistorySync,
    spokes: SpokeCaller,
    triggers: Arc<Triggers>,
    log: LogReader,
}

impl PeerService {
    pub(crate) fn new(
        replicas: Replicas,
        bodies: Arc<BodyCache>,
        leader: LeaderHandle,
        (body_sync, status_sync, history_sync): (BodySync, StatusSync, HistorySync),
        spokes: SpokeCaller,
        triggers: Arc<Triggers>,
    ) -> Self {
        let spokes = spokes.without_forwarding();
        Self { log: replicas.log(), replicas, bodies, leader, body_sync, status_sync, history_sync, spokes, triggers }
    }

    /// Rejects calls that only the leader can serve. The caller then looks up the current leader.
    fn require_leader(&self) -> Result<(), Status> {
        if self.replicas.is_leader() { Ok(()) } else { Err(not_leader()) }
    }

    /// Like [`Self::require_leader`], for the calls that followers make as soon as they hear of a new leader.
    async fn await_leadership(&self) -> Result<(), Status> {
        if self.replicas.is_leader_once_known().await { Ok(()) } else { Err(not_leader()) }
    }
}

fn not_leader() -> Status {
    Status::unavailable("this replica is not the leader")
}

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl PeerV2 for PeerService {
    async fn log(&self, request: Request<LogMessage>) -> RpcResult<LogMessage> {
        let from = auth::require_member(&request, &self.replicas)?;
        let LogMessage { message } = request.into_inner();
        let answer = self.replicas.handle_raft_message(from, &message).await;
        let message = answer.ok_or_else(|| {
            Status::invalid_argument("invalid Raft message, or its sender does not match the certificate")
        })?;
        Ok(Response::new(LogMessage { message: message.into() }))
    }

    async fn lacks(&self, request: Request<Digests>) -> RpcResult<Digests> {
        auth::require_member(&request, &self.replicas)?;
        let digests = bodies::decode_digests(request.get_ref())?;
        // Pin the bodies until the entry that references them arrives.
        self.bodies.pin(digests.iter().copied());
        let cache = Arc::clone(&self.bodies);
        let missing = tokio::task::spawn_blocking(move || cache.store().missing(digests)).await;
        let missing = missing.map_err(|_| Status::internal("checking for missing bodies panicked"))?;
        let missing = missing.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(bodies::encode_digests(&missing)))
    }

    async fn put(&self, request: Request<Streaming<Body>>) -> RpcResult<PutResponse> {
        auth::require_member(&request, &self.replicas)?;
        bodies::store(Arc::clone(&self.bodies), request.into_inner()).await?;
        Ok(Response::new(PutResponse {}))
    }

    type FetchStream = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = Result<Body, Status>> + Send>>;

    async fn fetch(&self, request: Request<Digests>) -> RpcResult<Self::FetchStream> {
        auth::require_member(&request, &self.replicas)?;
        let digests = bodies::decode_digests(request.get_ref())?;
        let found = bodies::read(Arc::clone(&self.bodies), digests);
        Ok(Response::new(Box::pin(ReceiverStream::new(found).map(Ok))))
    }

    async fn ready(&self, request: Request<ReadyRequest>) -> RpcResult<ReadyResponse> {
        auth::require_member(&request, &self.replicas)?;
        let applied_index = self.log.state().index;
        let missing = self.body_sync.check_missing().await as u64;
        Ok(Response::new(ReadyResponse { applied_index, missing }))
    }

    async fn index(&self, request: Request<IndexRequest>) -> RpcResult<IndexResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.await_leadership().await?;
        Ok(Response::new(IndexResponse { applied_index: self.log.state().index }))
    }

    async fn command(&self, request: Request<CommandRequest>) -> RpcResult<CommandResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.await_leadership().await?;
        let entry =
            Entry::decode(&request.get_ref().entry).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let [command] = <[Command; 1]>::try_from(entry.commands)
            .map_err(|_| Status::invalid_argument("expected exactly one command"))?;
        let done = match command {
            Command::Operator(act) => self.leader.operate(act).await,
            other => self.leader.command(other).await,
        };
        let outcome = match done {
            Ok(done) => Outcome::Done(Done { applied_index: done.index, message: done.message }),
            Err(CommandError::Rejected(reason)) => Outcome::Refused(reason),
            Err(other) => return Err(Status::unavailable(other.to_string())),
        };
        Ok(Response::new(CommandResponse { outcome: Some(outcome) }))
    }

    async fn report(&self, request: Request<ReportRequest>) -> RpcResult<ReportResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.await_leadership().await?;
        let now = Instant::now();
        for one in &request.get_ref().reports {
            let (session, report) = report_codec::decode(one)?;
            self.leader.report(&one.cluster, session, report, now).await;
        }
        Ok(Response::new(ReportResponse {}))
    }

    async fn change(&self, request: Request<ChangeRequest>) -> RpcResult<ChangeResponse> {
        auth::require_member(&request, &self.replicas)?;
        let ChangeRequest { replica, address } = request.into_inner();
        let address = Some(address).filter(|address| !address.is_empty());
        // A follower checks this too, because a copy of the leader asks only followers.
        if let Some(Err(status)) = address.as_deref().map(|address| self.replicas.refuse_copy(replica, address)) {
            return Ok(Response::new(ChangeResponse { refused: status.message().to_owned() }));
        }
        self.require_leader()?;
        let refused = match self.replicas.change_membership(replica, address.as_deref()).await {
            Ok(()) => String::new(),
            Err(status) if status.code() == Code::FailedPrecondition => status.message().to_owned(),
            Err(status) => return Err(status),
        };
        Ok(Response::new(ChangeResponse { refused }))
    }

    type RememberStream = ReceiverStream<Result<Memory, Status>>;

    async fn remember(&self, request: Request<RememberRequest>) -> RpcResult<Self::RememberStream> {
        auth::require_member(&request, &self.replicas)?;
        let (out, updates) = mpsc::channel(1);
        spawn(self.status_sync.clone().send(Instant::now(), out));
        Ok(Response::new(ReceiverStream::new(updates)))
    }

    async fn history(&self, request: Request<HistoryRequest>) -> RpcResult<HistoryResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.history_sync.serve(request.into_inner()).await.map(Response::new)
    }

    async fn hook(&self, request: Request<HookRequest>) -> RpcResult<HookResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.require_leader()?;
        webhooks::handle_forwarded(&self.triggers, request.into_inner()).await.map(Response::new)
    }

    async fn refresh(&self, request: Request<RefreshRequest>) -> RpcResult<RefreshResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.await_leadership().await?;
        let sources = SourceRefresher::new(Arc::clone(&self.triggers), self.replicas.clone());
        sources.refresh_for_peer(request.into_inner()).await.map(Response::new)
    }

    async fn images(&self, request: Request<ImagesRequest>) -> RpcResult<ImagesResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.require_leader()?;
        list_images_on_leader(&self.triggers, request.into_inner()).map(Response::new)
    }

    async fn query(&self, request: Request<QueryRequest>) -> RpcResult<QueryResponse> {
        auth::require_member(&request, &self.replicas)?;
        self.spokes.ask_for_peer(request.into_inner()).await.map(Response::new)
    }

    type RelayLogsStream = futures::stream::BoxStream<'static, Result<RelayLogsResponse, Status>>;

    async fn relay_logs(&self, request: Request<RelayLogsRequest>) -> RpcResult<Self::RelayLogsStream> {
        auth::require_member(&request, &self.replicas)?;
        let wanted = StreamLogsRequest::decode(request.into_inner().request);
        let log = self.spokes.open_log(wanted.map_err(|error| Status::invalid_argument(error.to_string()))?).await?;
        let encode = |part: StreamLogsResponse| RelayLogsResponse { response: part.encode_to_vec().into() };
        Ok(Response::new(Box::pin(log.map(move |part| part.map(encode)))))
    }
}

const _: () = assert!(limits::RELAYED_REPORTS_MAX * limits::SYNC_REPORT_BYTES_MAX < limits::REPLICA_MESSAGE_BYTES_MAX);
