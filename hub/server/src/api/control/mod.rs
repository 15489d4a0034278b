//! Implements the gRPC service for operators: commands and backups.

mod actions;
mod execute;
mod freezes;
mod names;
mod rollout_actions;
mod suspensions;

use std::sync::Arc;

use proto_wire::control::control_server::Control;
use proto_wire::control::{
    BackupPart, BackupRequest, ConfirmBackupRequest, ConfirmBackupResponse, ExecuteRequest, ExecuteResponse,
    PreviewSuspensionRequest, PreviewSuspensionResponse, RefreshSourceRequest, RefreshSourceResponse,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::SourceRefresher;
use super::auth::{Action, Authenticator, Guarded};
use super::read::read;
use crate::api::invalid::invalid_field;
use crate::backup::BackupWriter;
use crate::identity::Identity;
use crate::leader::LeaderHandle;
use crate::replicas::Replicas;
use crate::sources::Triggers;
use crate::status::StatusStore;
use crate::storage::{BodyCache, LogReader};

use execute::Commands;

pub(super) use execute::validate;

#[derive(Clone)]
pub(crate) struct ControlService {
    auth: Authenticator,
    log: LogReader,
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
        triggers: Arc<Triggers>,
    ) -> Self {
        Self {
            auth: Authenticator::new(Arc::clone(&identity), replicas.clone()),
            log: replicas.log(),
            sources: SourceRefresher::new(triggers, replicas.clone()),
            status: Arc::clone(&status),
            commands: Arc::new(Commands::new(
                Arc::clone(&identity),
                Arc::clone(&bodies),
                status,
                replicas.clone(),
                leader,
            )),
            backups: BackupWriter::new(identity, bodies, replicas),
        }
    }
}

#[tonic::async_trait]
impl Control for ControlService {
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
