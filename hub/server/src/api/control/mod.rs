//! Implements the gRPC service for operators: commands, backups and the deprecated reads.

mod actions;
mod deprecated;
mod diff;
mod execute;
mod freezes;
mod names;
mod promotion;
mod rollout_actions;
mod suspensions;

use std::sync::Arc;

use proto_wire::control::control_server::Control;
use proto_wire::control::get_request::What;
use proto_wire::control::{
    BackupPart, BackupRequest, ConfirmBackupRequest, ConfirmBackupResponse, DiffRequest, DiffResponse, ExecuteRequest,
    ExecuteResponse, ExplainRequest, ExplainResponse, GetRequest, GetResponse, PreviewSuspensionRequest,
    PreviewSuspensionResponse, RefreshSourceRequest, RefreshSourceResponse, StatusRequest, StatusResponse,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::SourceRefresher;
use super::auth::{Action, Authenticator, Guarded};
use super::read::read;
use super::status::{DetailQueries, live_diff};
use crate::api::invalid::invalid_field;
use crate::backup::BackupWriter;
use crate::identity::Identity;
use crate::leader::LeaderHandle;
use crate::replicas::Replicas;
use crate::sources::Triggers;
use crate::status::StatusStore;
use crate::storage::{BodyCache, LogReader};

use execute::Commands;

pub(crate) use diff::LiveDiffs;
pub(super) use execute::validate;

#[derive(Clone)]
pub(crate) struct ControlService {
    auth: Authenticator,
    diffs: LiveDiffs,
    log: LogReader,
    details: DetailQueries,
    commands: Arc<Commands>,
    backups: BackupWriter,
    sources: SourceRefresher,
    status: Arc<StatusStore>,
}

impl ControlService {
    pub(crate) fn new(
        identity: Arc<Identity>,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        replicas: Replicas,
        leader: LeaderHandle,
        (diffs, details): (LiveDiffs, DetailQueries),
        triggers: Arc<Triggers>,
    ) -> Self {
        Self {
            auth: Authenticator::new(Arc::clone(&identity), replicas.clone()),
            log: replicas.log(),
            sources: SourceRefresher::new(triggers, replicas.clone()),
            status: Arc::clone(&status),
            commands: Arc::new(Commands::new(Arc::clone(&identity), status, replicas.clone(), leader)),
            backups: BackupWriter::new(identity, bodies, replicas),
            diffs,
            details,
        }
    }
}

#[tonic::async_trait]
impl Control for ControlService {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let caller = self.auth.require_at(&request, Action::Read, request.get_ref().min_applied_index).await?;
        self.details.read(caller, move |views, caller| Ok(deprecated::status(views, caller, request.get_ref()))).await
    }

    type WatchStream = Guarded<StatusResponse>;

    async fn watch(&self, request: Request<StatusRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let caller = self.auth.require(&request, Action::Read).await?;
        let query = request.get_ref().clone();
        self.details.follow(&caller, request.map(drop), query.min_applied_index, move |views, caller| {
            vec![deprecated::status(views, caller, &query)]
        })
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        let caller = self.auth.require_at(&request, Action::Read, request.get_ref().min_applied_index).await?;
        self.details.read(caller, move |views, caller| deprecated::explain(views, caller, request.get_ref())).await
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        let action = match request.get_ref().what {
            Some(What::Tokens(_) | What::Audit(_)) => Action::ReadFleet,
            Some(What::Clusters(_) | What::Bundles(_) | What::Sources(_) | What::Replicas(_) | What::Rollouts(_))
            | None => Action::Read,
        };
        let caller = self.auth.require_at(&request, action, request.get_ref().min_applied_index).await?;
        self.details.read(caller, move |views, caller| deprecated::get(views, caller, request.get_ref())).await
    }

    async fn diff(&self, request: Request<DiffRequest>) -> Result<Response<DiffResponse>, Status> {
        let caller = self.auth.require(&request, Action::Read).await?;
        let DiffRequest { cluster, bundle } = request.into_inner();
        let diff = live_diff::scoped(&self.diffs, &caller, cluster.clone(), bundle).await?;
        diff.map(Response::new).ok_or_else(|| LiveDiffs::pending(&cluster))
    }

    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteResponse>, Status> {
        let caller = self.auth.identify(&request, actions::of(request.get_ref()), 0).await?;
        if request.get_ref().command.is_none() {
            return Err(invalid_field(
                "command",
                "a command is required; set one field of `command`, such as suspend or steerRollout",
            ));
        }
        self.commands.execute(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn preview_suspension(
        &self,
        request: Request<PreviewSuspensionRequest>,
    ) -> Result<Response<PreviewSuspensionResponse>, Status> {
        let caller = self.auth.require(&request, Action::SuspendSelected).await?;
        let status = Arc::clone(&self.status);
        read(caller, move |caller| suspensions::preview(caller, &status, request.into_inner())).await
    }

    async fn refresh_source(
        &self,
        request: Request<RefreshSourceRequest>,
    ) -> Result<Response<RefreshSourceResponse>, Status> {
        let source = request.get_ref().source.as_str();
        self.auth.require(&request, Action::RefreshSource { source }).await?;
        self.sources.refresh(request.get_ref()).await.map(Response::new)
    }

    type BackupStream = Guarded<BackupPart>;

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let caller = self.auth.require(&request, Action::ManageHub).await?;
        let BackupRequest { request_id, reason, will_confirm } = request.into_inner();
        // A backup contains the hub's keys, so audit who takes it first.
        let index = self.commands.audit_backup(caller.actor(), request_id, reason).await?;
        let commands = Arc::clone(&self.commands);
        let on_sent = async move {
            if !will_confirm && let Err(status) = commands.record_backup().await {
                tracing::warn!(error = status.message(), "cannot record the time of a backup");
            }
        };
        let parts = ReceiverStream::new(self.backups.send(self.log.state_at(index).await?, on_sent));
        Ok(Response::new(caller.guard(self.log.clone(), Action::ManageHub, parts)))
    }

    async fn confirm_backup(
        &self,
        request: Request<ConfirmBackupRequest>,
    ) -> Result<Response<ConfirmBackupResponse>, Status> {
        self.auth.require(&request, Action::ManageHub).await?;
        self.commands.record_backup().await?;
        Ok(Response::new(ConfirmBackupResponse {}))
    }
}
