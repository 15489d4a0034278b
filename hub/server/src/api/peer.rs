//! Implements the gRPC service that replicas call on each other.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use hub_core::state::Cluster;
use hub_core::state::command::{Command, Entry};
use prost::Message as _;
use proto_model::limits;
use proto_wire::control::DiffRequest;
use proto_wire::peer::command_response::Outcome;
use proto_wire::peer::peer_server::Peer;
use proto_wire::peer::{
    AskRequest, AskResponse, Body, ChangeRequest, ChangeResponse, CommandRequest, CommandResponse, Digests, Done,
    HookRequest, HookResponse, IndexRequest, IndexResponse, LogMessage, Memory, PutResponse, ReadyRequest,
    ReadyResponse, RememberRequest, ReportRequest, ReportResponse,
};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::api::{control, webhooks};
use crate::app::Hub;
use crate::identity::Name;
use crate::leader::Refused;
use crate::leader::relay;
use crate::replicas::connections::REMOVED;
use crate::replicas::{bodies, status_sync};
use crate::tls::Remote;

#[derive(Clone)]
pub struct Service {
    hub: Arc<Hub>,
}

impl Service {
    #[must_use]
    pub fn new(hub: Arc<Hub>) -> Self {
        Self { hub }
    }

    fn replica<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        match replica(request) {
            Some(id) if self.hub.raft.was_removed(id) => Err(Status::permission_denied(REMOVED)),
            Some(id) => Ok(id),
            None => Err(Status::unauthenticated(NEEDED)),
        }
    }

    /// Rejects calls that only the leader can serve. The caller then looks up the current leader.
    fn leads(&self) -> Result<(), Status> {
        if self.hub.replicas.leads() { Ok(()) } else { Err(Status::unavailable("this replica is not the leader")) }
    }
}

const NEEDED: &str = "a replica's certificate is needed";

fn replica<T>(request: &Request<T>) -> Option<u64> {
    let peer = request.extensions().get::<Remote>().and_then(|remote| remote.peer.clone());
    match peer.filter(|peer| peer.is_valid_at(SystemTime::now()))?.name {
        Name::Replica(id) => Some(id),
        Name::Cluster(_) | Name::Operator { .. } => None,
    }
}

pub fn only_replicas(request: Request<()>) -> Result<Request<()>, Status> {
    replica(&request).map(|_| request).ok_or_else(|| Status::unauthenticated(NEEDED))
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Peer for Service {
    async fn log(&self, request: Request<LogMessage>) -> Answer<LogMessage> {
        let from = self.replica(&request)?;
        let LogMessage { message, to } = request.into_inner();
        if to != self.hub.replicas.own_id() {
            return Err(Status::unavailable("this address belongs to a different replica"));
        }
        let answer = self.hub.raft.answer(from, &message).await;
        let message = answer.ok_or_else(|| {
            Status::invalid_argument("invalid Raft message, or its sender does not match the certificate")
        })?;
        Ok(Response::new(LogMessage { message: message.into(), to: from }))
    }

    async fn lacks(&self, request: Request<Digests>) -> Answer<Digests> {
        self.replica(&request)?;
        let digests = bodies::decode_digests(request.get_ref())?;
        // Pin the bodies until the entry that references them arrives.
        self.hub.bodies.pin(digests.iter().copied());
        let hub = Arc::clone(&self.hub);
        let missing = tokio::task::spawn_blocking(move || hub.bodies.store().missing(digests)).await;
        let missing = missing.map_err(|_| Status::internal("checking for missing bodies panicked"))?;
        let missing = missing.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(bodies::encode_digests(&missing)))
    }

    async fn put(&self, request: Request<Streaming<Body>>) -> Answer<PutResponse> {
        self.replica(&request)?;
        bodies::store(Arc::clone(&self.hub.bodies), request.into_inner()).await?;
        Ok(Response::new(PutResponse {}))
    }

    type FetchStream = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = Result<Body, Status>> + Send>>;

    async fn fetch(&self, request: Request<Digests>) -> Answer<Self::FetchStream> {
        self.replica(&request)?;
        let digests = bodies::decode_digests(request.get_ref())?;
        let found = bodies::read(Arc::clone(&self.hub.bodies), digests);
        Ok(Response::new(Box::pin(ReceiverStream::new(found).map(Ok))))
    }

    async fn ready(&self, request: Request<ReadyRequest>) -> Answer<ReadyResponse> {
        self.replica(&request)?;
        let applied_index = self.hub.state().index;
        let missing = bodies::lacking(&self.hub).await as u64;
        Ok(Response::new(ReadyResponse { applied_index, missing }))
    }

    async fn index(&self, request: Request<IndexRequest>) -> Answer<IndexResponse> {
        self.replica(&request)?;
        self.leads()?;
        Ok(Response::new(IndexResponse { applied_index: self.hub.state().index }))
    }

    async fn command(&self, request: Request<CommandRequest>) -> Answer<CommandResponse> {
        self.replica(&request)?;
        self.leads()?;
        let entry =
            Entry::decode(&request.get_ref().entry).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let [command] = <[Command; 1]>::try_from(entry.commands)
            .map_err(|_| Status::invalid_argument("expected exactly one command"))?;
        let done = match command {
            Command::Operator(act) => self.hub.leader.operate(act).await,
            other => self.hub.leader.command(other).await,
        };
        let outcome = match done {
            Ok(done) => Outcome::Done(Done { applied_index: done.index, message: done.message }),
            Err(CommandError::Rejected(reason)) => Outcome::Refused(reason),
            Err(other) => return Err(Status::unavailable(other.to_string())),
        };
        Ok(Response::new(CommandResponse { outcome: Some(outcome) }))
    }

    async fn report(&self, request: Request<ReportRequest>) -> Answer<ReportResponse> {
        self.replica(&request)?;
        self.leads()?;
        let now = Instant::now();
        for one in &request.get_ref().reports {
            let (session, report) = relay::decode(one)?;
            let state = self.hub.state();
            let last = state.fleet().clusters.get(&one.cluster).map(Cluster::session_id);
            let Some(session) = session.or(last) else { continue };
            self.hub.leader.report(&one.cluster, session, report, now).await;
        }
        Ok(Response::new(ReportResponse {}))
    }

    async fn change(&self, request: Request<ChangeRequest>) -> Answer<ChangeResponse> {
        self.replica(&request)?;
        self.leads()?;
        let ChangeRequest { replica, address } = request.into_inner();
        let address = Some(address).filter(|address| !address.is_empty());
        let refused = match self.hub.replicas.change(replica, address.as_deref()).await {
            Ok(()) => String::new(),
            Err(status) if status.code() == Code::FailedPrecondition => status.message().to_owned(),
            Err(status) => return Err(status),
        };
        Ok(Response::new(ChangeResponse { refused }))
    }

    type RememberStream = ReceiverStream<Result<Memory, Status>>;

    async fn remember(&self, request: Request<RememberRequest>) -> Answer<Self::RememberStream> {
        self.replica(&request)?;
        let (out, updates) = mpsc::channel(1);
        tokio::spawn(status_sync::tell(Arc::clone(&self.hub), out));
        Ok(Response::new(ReceiverStream::new(updates)))
    }

    async fn hook(&self, request: Request<HookRequest>) -> Answer<HookResponse> {
        self.replica(&request)?;
        self.leads()?;
        webhooks::brought(&self.hub, request.into_inner()).await.map(Response::new)
    }

    async fn ask(&self, request: Request<AskRequest>) -> Answer<AskResponse> {
        self.replica(&request)?;
        let diff = DiffRequest::decode(request.into_inner().request);
        let diff = diff.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let response = control::diff_local(&self.hub, &diff).await?;
        Ok(Response::new(AskResponse { response: response.encode_to_vec().into() }))
    }
}

const _: () = assert!(limits::RELAYED_REPORTS_MAX * limits::SYNC_REPORT_BYTES_MAX < limits::REPLICA_MESSAGE_BYTES_MAX);
