//! Implements the gRPC service for operators: reads, commands and backups.

mod diff;
mod execute;
mod names;
mod rollout_actions;
mod rollouts;
mod views;

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto_model::limits;
use proto_wire::control::control_server::Control;
use proto_wire::control::{
    BackupPart, BackupRequest, DiffRequest, DiffResponse, ExecuteRequest, ExecuteResponse, ExplainRequest,
    ExplainResponse, GetRequest, GetResponse, StatusRequest, StatusResponse,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::auth::{self, Action};
use super::read::{read, respond};
use crate::backup::BackupWriter;
use crate::identity::Identity;
use crate::leader::LeaderHandle;
use crate::replicas::Replicas;
use crate::runtime::StopSignal;
use crate::status::StatusStore;
use crate::storage::{BodyCache, FleetState, LogReader};

use execute::Commands;
use views::Views;

pub(crate) use diff::LiveDiffs;

#[derive(Clone)]
pub(crate) struct ControlService {
    status: Arc<StatusStore>,
    replicas: Replicas,
    diffs: LiveDiffs,
    stop: StopSignal,
    log: LogReader,
    views: Arc<Views>,
    commands: Arc<Commands>,
    backups: BackupWriter,
    watches: Arc<Semaphore>,
}

impl ControlService {
    pub(crate) fn new(
        identity: Arc<Identity>,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        replicas: Replicas,
        leader: LeaderHandle,
        diffs: LiveDiffs,
        stop: StopSignal,
    ) -> Self {
        Self {
            log: replicas.log(),
            views: Arc::new(Views::new(Arc::clone(&status), Arc::clone(&bodies), replicas.clone())),
            commands: Arc::new(Commands::new(Arc::clone(&identity), Arc::clone(&status), replicas.clone(), leader)),
            backups: BackupWriter::new(identity, bodies, replicas.clone()),
            watches: Arc::new(Semaphore::new(limits::WATCHES_MAX)),
            status,
            replicas,
            diffs,
            stop,
        }
    }

    /// Sends the status after each change, at most once per `limits::WATCH_MILLIS_MIN`, until the client disconnects or
    /// the hub stops.
    async fn stream_status(&self, request: StatusRequest, out: &mpsc::Sender<Result<StatusResponse, Status>>) {
        let (mut applied, mut changes) = (self.log.subscribe(), self.status.changes());
        let mut stop = self.stop.clone();
        loop {
            let start = Instant::now();
            applied.mark_unchanged();
            changes.mark_unchanged();
            let query = request.clone();
            let response = self
                .read(request.min_applied_index, move |views, state| Ok(views.status(state, &query)))
                .await
                .map(Response::into_inner);
            let failed = response.is_err();
            if out.send(response).await.is_err() || failed {
                return;
            }
            let pause = Duration::from_millis(limits::WATCH_MILLIS_MIN).saturating_sub(start.elapsed());
            let next = async {
                tokio::time::sleep(pause).await;
                tokio::select! {
                    changed = applied.changed() => changed.is_ok(),
                    changed = changes.changed() => changed.is_ok(),
                }
            };
            let is_open = tokio::select! {
                is_open = next => is_open,
                () = out.closed() => false,
                _ = stop.wait_for(|stop| *stop) => false,
            };
            if !is_open {
                return;
            }
        }
    }

    /// Computes a response from a state at or after `min_applied_index`.
    async fn read<T: Send + 'static>(
        &self,
        min_applied_index: u64,
        compute: impl FnOnce(&Views, &FleetState) -> Result<T, Status> + Send + 'static,
    ) -> Result<Response<T>, Status> {
        let views = Arc::clone(&self.views);
        read(&self.replicas, min_applied_index, move |state| compute(&views, state)).await
    }
}

#[tonic::async_trait]
impl Control for ControlService {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        auth::require(&request, Action::Read)?;
        let request = request.into_inner();
        self.read(request.min_applied_index, move |views, state| Ok(views.status(state, &request))).await
    }

    type WatchStream = ReceiverStream<Result<StatusResponse, Status>>;

    async fn watch(&self, request: Request<StatusRequest>) -> Result<Response<Self::WatchStream>, Status> {
        auth::require(&request, Action::Read)?;
        let request = request.into_inner();
        let permit = Arc::clone(&self.watches).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted("too many watches are open on this replica; close some, or use another replica")
        })?;
        let (out, responses) = mpsc::channel(1);
        let this = self.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = this.stream_status(request, &out) => {}
                // An isolated replica would look like a fleet in which nothing changes.
                () = this.replicas.clone().isolated() => {
                    let _ = out.send(Err(Status::unavailable("this replica cannot reach the leader; use another replica"))).await;
                }
            }
            drop(permit);
        });
        Ok(respond(ReceiverStream::new(responses), self.replicas.leader_index().await.is_none()))
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        auth::require(&request, Action::Read)?;
        let request = request.into_inner();
        self.read(request.min_applied_index, move |views, state| views.explain(state, &request)).await
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        auth::require(&request, Action::Read)?;
        let request = request.into_inner();
        self.read(request.min_applied_index, move |views, state| views.get(state, &request)).await
    }

    async fn diff(&self, request: Request<DiffRequest>) -> Result<Response<DiffResponse>, Status> {
        auth::require(&request, Action::Read)?;
        self.diffs.diff(request.get_ref()).await.map(Response::new)
    }

    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        let operator = auth::require(&request, Action::Administer)?.name.common_name();
        self.commands.execute(operator, request.into_inner()).await.map(Response::new)
    }

    type BackupStream = ReceiverStream<Result<BackupPart, Status>>;

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let operator = auth::require(&request, Action::Administer)?.name.common_name();
        let BackupRequest { request_id, reason } = request.into_inner();
        // A backup contains the hub's keys, so audit who takes it first.
        let index = self.commands.audit_backup(operator, request_id, reason).await?;
        let state = self.log.state_at(index).await?;
        Ok(Response::new(ReceiverStream::new(self.backups.send(state))))
    }
}
