//! What operators read and command, over gRPC. Every call needs an operator's certificate.

mod diff;
mod execute;
mod rollout_actions;
mod rollouts;
mod views;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hub_raft::Leader;
use proto_model::limits;
use proto_wire::LEADERLESS;
use proto_wire::control::control_server::Control;
use proto_wire::control::{
    BackupPart, BackupRequest, DiffRequest, DiffResponse, ExecuteRequest, ExecuteResponse, ExplainRequest,
    ExplainResponse, GetRequest, GetResponse, StatusRequest, StatusResponse,
};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

pub(crate) use diff::ask_here;

use crate::app::Hub;
use crate::backup;
use crate::identity::{Name, Role};
use crate::storage::state_machine::State;
use crate::tls::Remote;

/// The service for operators.
#[derive(Clone)]
pub struct Service {
    hub: Arc<Hub>,
    watches: Arc<Semaphore>,
}

impl Service {
    /// The service of a hub.
    #[must_use]
    pub fn new(hub: Arc<Hub>) -> Self {
        Self { hub, watches: Arc::new(Semaphore::new(limits::WATCHES_MAX)) }
    }

    /// Works out an answer from a state at or after an index.
    async fn read<T: Send + 'static>(
        &self,
        min_applied_index: u64,
        answer: impl FnOnce(&Hub, &FleetState) -> Result<T, Status> + Send + 'static,
    ) -> Result<Response<T>, Status> {
        // Who has seen nothing yet shall see what others were answered before.
        let (min_applied_index, is_old) = match min_applied_index {
            0 => self.hub.replicas.leader_index().await.map_or((0, true), |index| (index, false)),
            seen => (seen, *self.hub.replicas.leader().borrow() == Leader::Unknown),
        };
        let state = self.hub.state_at(min_applied_index).await?;
        let hub = Arc::clone(&self.hub);
        // Guards list objects, which reads bodies.
        let answer = spawn_blocking(move || answer(&hub, &state)).await;
        let answer = answer.map_err(|_| Status::internal("a defect of the hub; see its log"))??;
        Ok(respond(answer, is_old))
    }
}

/// An answer that says where it may be old: the client asks the other replicas before it believes it.
fn respond<T>(answer: T, is_old: bool) -> Response<T> {
    let mut response = Response::new(answer);
    if is_old {
        response.metadata_mut().insert(LEADERLESS, MetadataValue::from_static("true"));
    }
    response
}

/// The operator that a request's certificate names.
fn operator<T>(request: &Request<T>) -> Result<(Role, String), Status> {
    let peer = request.extensions().get::<Remote>().and_then(|remote| remote.peer.clone());
    let peer =
        peer.ok_or_else(|| Status::unauthenticated("an operator's certificate is needed; name a context file"))?;
    if !peer.is_valid_at(SystemTime::now()) {
        return Err(Status::unauthenticated("the certificate has ended; make a new one with `drover-hub operator`"));
    }
    match &peer.name {
        Name::Operator { role, name } => Ok((*role, name.clone())),
        Name::Cluster(_) | Name::Replica(_) => {
            Err(Status::permission_denied("this is a cluster's or a replica's certificate, not an operator's"))
        }
    }
}

/// The operator, where it is an administrator.
fn admin<T>(request: &Request<T>) -> Result<String, Status> {
    match operator(request)? {
        (Role::Admin, who) => Ok(who),
        (role, who) => Err(Status::permission_denied(format!("{who} is a {role} and may read alone; ask an admin"))),
    }
}

/// Lets operators alone through to a service that does not look itself.
///
/// # Errors
/// The request's certificate is no operator's.
pub fn only_operators(request: Request<()>) -> Result<Request<()>, Status> {
    operator(&request)?;
    Ok(request)
}

#[tonic::async_trait]
impl Control for Service {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        operator(&request)?;
        let request = request.into_inner();
        self.read(request.min_applied_index, move |hub, state| Ok(views::status(hub, state, &request))).await
    }

    type WatchStream = ReceiverStream<Result<StatusResponse, Status>>;

    async fn watch(&self, request: Request<StatusRequest>) -> Result<Response<Self::WatchStream>, Status> {
        operator(&request)?;
        let request = request.into_inner();
        let place = Arc::clone(&self.watches)
            .try_acquire_owned()
            .map_err(|_| Status::resource_exhausted("too many watches are open at this hub; close some"))?;
        let (out, answers) = mpsc::channel(1);
        let this = self.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = this.keep_answering(request, &out) => {}
                // Nothing would change here any more, and look like a quiet fleet. Whoever is gone needs no reason.
                () = this.hub.replicas.clone().isolated() => {
                    let _ = out.send(Err(Status::unavailable("this replica is cut off from the leader; watch at another"))).await;
                }
            }
            drop(place);
        });
        Ok(respond(ReceiverStream::new(answers), self.hub.replicas.leader_index().await.is_none()))
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        operator(&request)?;
        let request = request.into_inner();
        self.read(request.min_applied_index, move |hub, state| views::explain(hub, state, &request)).await
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        operator(&request)?;
        let request = request.into_inner();
        self.read(request.min_applied_index, move |hub, state| views::get(hub, state, &request)).await
    }

    async fn diff(&self, request: Request<DiffRequest>) -> Result<Response<DiffResponse>, Status> {
        operator(&request)?;
        diff::diff(&self.hub, request.get_ref()).await.map(Response::new)
    }

    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        let who = admin(&request)?;
        execute::execute(&self.hub, who, request.into_inner()).await.map(Response::new)
    }

    type BackupStream = ReceiverStream<Result<BackupPart, Status>>;

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let who = admin(&request)?;
        let BackupRequest { request_id, reason } = request.into_inner();
        // The hub's keys go with it: it is written down who has them.
        let index = execute::note_backup(&self.hub, who, request_id, reason).await?;
        let state = self.hub.state_at(index).await?;
        Ok(Response::new(ReceiverStream::new(backup::send(&self.hub, state))))
    }
}

impl Service {
    /// Answers at each change, at most once in `limits::WATCH_MILLIS_MIN`, until the client goes
    /// or the hub stops.
    async fn keep_answering(&self, request: StatusRequest, out: &mpsc::Sender<Result<StatusResponse, Status>>) {
        let (mut applied, mut memory) = (self.hub.applied.clone(), self.hub.status.changes());
        let mut stop = self.hub.stop.clone();
        loop {
            let start = Instant::now();
            applied.mark_unchanged();
            memory.mark_unchanged();
            let asked = request.clone();
            let answer = self
                .read(request.min_applied_index, move |hub, state| Ok(views::status(hub, state, &asked)))
                .await
                .map(Response::into_inner);
            let failed = answer.is_err();
            if out.send(answer).await.is_err() || failed {
                return;
            }
            let pause = Duration::from_millis(limits::WATCH_MILLIS_MIN).saturating_sub(start.elapsed());
            let next = async {
                tokio::time::sleep(pause).await;
                tokio::select! {
                    changed = applied.changed() => changed.is_ok(),
                    changed = memory.changed() => changed.is_ok(),
                }
            };
            let goes_on = tokio::select! {
                goes_on = next => goes_on,
                () = out.closed() => false,
                _ = stop.wait_for(|stop| *stop) => false,
            };
            if !goes_on {
                return;
            }
        }
    }
}
