//! Serves `StreamLogs`. No line reaches a caller before the read is in the audit log, or after its access has ended.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use hub_core::access::{Claims, authorize};
use hub_core::state::command::{OperatorAction, OperatorRequest};
use proto_model::printable;
use proto_wire::status::{LogSource, StreamLogsRequest};
use tokio::time::sleep;
use tonic::{Request, Status};

use crate::api::auth::{Action, Authenticator, end_on, to_status};
use crate::api::invalid::invalid_field;
use crate::leader::LeaderHandle;
use crate::limits;
use crate::rate_limit::random_below;
use crate::runtime::{StopSignal, stopping, unix_millis};
use crate::spokes::{LogStream, QueryError, SpokeCaller, deployed_bundle};
use crate::storage::LogReader;

pub(crate) struct LogQueries {
    spokes: SpokeCaller,
    leader: LeaderHandle,
    stop: StopSignal,
}

impl LogQueries {
    pub(crate) fn new(spokes: SpokeCaller, leader: LeaderHandle, stop: StopSignal) -> Self {
        Self { spokes, leader, stop }
    }

    pub(super) async fn stream(
        &self,
        auth: &Authenticator,
        call: Request<StreamLogsRequest>,
    ) -> Result<LogStream, Status> {
        let caller = auth.require(&call, Action::ReadAnyLog).await?;
        let (mut request, fleet) = (call.into_inner(), caller.state.fleet());
        if request.cluster.is_empty() || request.bundle.is_empty() {
            return Err(invalid_field(
                if request.cluster.is_empty() { "cluster" } else { "bundle" },
                "cluster and bundle are required; `drover status` lists them",
            ));
        }
        let visible = caller.deployed_bundle(&request.cluster, request.bundle.clone())?;
        request.bundle = deployed_bundle(fleet, &request.cluster, &visible)?;
        caller.authorize(action(&request)).map_err(to_status)?;
        let mut log = Box::pin(self.spokes.open_log(request.clone())).await?;
        let first = log.next().await.ok_or(QueryError::WrongAnswer)??;
        let source = first.source.as_ref().ok_or(QueryError::WrongAnswer)?;
        self.leader.operate(audit(caller.actor(), &request, source)).await?;

        let (replicas, mut stop) = (self.spokes.replicas().clone(), self.stop.clone());
        let denied = access_ended(replicas.log(), caller.claims.clone(), request);
        let ended = async move {
            tokio::select! {
                error = denied => error,
                // It would not hear of a revocation.
                () = replicas.isolated() => Status::unavailable("the hub replica lost its leader; try again"),
                () = stopping(&mut stop) => Status::unavailable("the hub replica is stopping; try again"),
            }
        };
        Ok(end_on(ended, stream::iter([Ok(first)]).chain(log)))
    }
}

fn action(request: &StreamLogsRequest) -> Action<'_> {
    Action::ReadLog { cluster: &request.cluster, bundle: &request.bundle }
}

fn audit(actor: String, request: &StreamLogsRequest, source: &LogSource) -> OperatorRequest {
    let name = |name: &str| printable::truncate(printable::line(name), limits::LOG_NAME_BYTES_MAX);
    let action = OperatorAction::ReadLog {
        cluster: request.cluster.clone(),
        bundle: request.bundle.clone(),
        pod: name(&source.pod),
        container: name(&source.container),
    };
    OperatorRequest {
        groups: Vec::new(),
        answer: None,
        request: format!("log-{:016x}", random_below(u64::MAX)),
        actor,
        reason: String::new(),
        action,
    }
}

/// Besides a revocation or a role binding, a cluster's new labels can end the access.
async fn access_ended(log: LogReader, claims: Claims, request: StreamLogsRequest) -> Status {
    loop {
        let now = unix_millis();
        if let Err(denial) = authorize(log.state().fleet(), &claims.principal, action(&request), now) {
            return to_status(denial);
        }
        if claims.expires_unix_millis <= now {
            return Status::unauthenticated("the session expired; sign in again");
        }
        sleep(Duration::from_millis(limits::LOG_ACCESS_CHECK_MILLIS)).await;
    }
}
