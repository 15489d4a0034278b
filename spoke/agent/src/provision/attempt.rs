//! One attempt to enroll a cluster: reads it, asks the hub, installs the spoke and shows the result on the object.
//!
//! **Invariant:** the hub gets only names, labels and a UID, never the kubeconfig or the cluster's address.

use std::sync::Arc;
use std::time::Duration;

use proto_install::options::ClusterApi;
use proto_model::token::JoinToken;
use proto_wire::enroll::RequestJoinTokenRequest;
use proto_wire::enroll::provision_service_client::ProvisionServiceClient;
use spoke_core::port::Failure;
use spoke_core::provision::object::{ClusterObject, Enrollment, Phase};
use spoke_core::provision::plan::{self, Answer, Step};
use spoke_core::provision::status::{State, Status};
use spoke_kube::{ManagementCluster, WorkloadCluster};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;
use tracing::{debug, info, warn};

use crate::limits;

pub(super) struct Enroller {
    management: ManagementCluster,
    settings: ClusterApi,
    hub: watch::Receiver<Option<Channel>>,
}

impl Enroller {
    pub(super) fn new(
        management: ManagementCluster,
        settings: ClusterApi,
        hub: watch::Receiver<Option<Channel>>,
    ) -> Self {
        Self { management, settings, hub }
    }

    /// Returns the object's UID, its state, and whether its annotations show that state.
    pub(super) async fn attempt(self: Arc<Self>, object: ClusterObject) -> (String, State, bool) {
        let status = match &object.phase {
            Phase::Idle => return (object.uid, State::Waiting, true),
            Phase::Blocked(status) => status.clone(),
            Phase::Ready(enrollment) => Box::pin(self.enroll(&object, enrollment)).await.unwrap_or_else(|early| early),
        };
        let is_shown = Box::pin(self.show(&object, &status)).await;
        (object.uid, status.state, is_shown)
    }

    /// An error is the status of an attempt that ended early.
    async fn enroll(&self, object: &ClusterObject, enrollment: &Enrollment) -> Result<Status, Status> {
        let secret = format!("Secret {}/{}-kubeconfig", object.namespace, object.name);
        let kubeconfig = self.management.kubeconfig(object).await.map_err(in_management)?;
        let kubeconfig =
            kubeconfig.ok_or_else(|| State::Waiting.with(format!("there is no {secret} with the key value yet")))?;
        let cluster = WorkloadCluster::new(&kubeconfig).map_err(|problem| {
            let advice = format!("fix the Secret, or run `drover cluster join {}`", enrollment.cluster);
            State::Refused.with(format!("the kubeconfig in {secret} {problem}; {advice}"))
        })?;
        let found = Box::pin(cluster.read()).await.map_err(in_workload)?;
        if let Some(status) = found.preflight(&enrollment.cluster, &self.management.uid().await.map_err(in_management)?)
        {
            return Ok(status);
        }
        let request = RequestJoinTokenRequest {
            cluster: enrollment.cluster.clone(),
            labels: enrollment.labels.clone(),
            cluster_uid: found.uid.clone(),
            object_namespace: object.namespace.clone(),
            object_name: object.name.clone(),
            check_only: !found.needs_token(),
        };
        let (step, status) = found.decide(&enrollment.cluster, &Box::pin(self.ask_hub(request)).await?);
        match step {
            Step::None => {}
            Step::Install(token) => self.install(&cluster, &enrollment.cluster, &token).await?,
            Step::DeleteToken => cluster.delete_token().await.map_err(in_workload)?,
        }
        Ok(status)
    }

    async fn ask_hub(&self, request: RequestJoinTokenRequest) -> Result<Answer, Status> {
        let channel = self.hub.borrow().clone().ok_or_else(|| {
            State::Waiting.with("the management cluster is not connected to the hub; `drover-spoke status` shows why")
        })?;
        let mut client =
            ProvisionServiceClient::new(channel).max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX);
        let patience = Duration::from_secs(limits::PROVISION_REQUEST_SECS_MAX);
        let response = timeout(patience, client.request_join_token(request)).await;
        let response = response.map_err(|_| State::Retrying.with("the hub did not answer in time"))?;
        let response = response.map_err(|error| match error.code() {
            Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied => {
                State::Refused.with(error.message())
            }
            _ => State::Retrying.with(format!("cannot ask the hub: {}", error.message())),
        })?;
        let response = response.into_inner();
        Ok(match response.token.as_str() {
            _ if response.has_joined => Answer::Joined { has_connected: response.has_connected },
            "" => Answer::NotJoined,
            token => Answer::Token(JoinToken::parse(token).map_err(|error| State::Retrying.with(error.to_string()))?),
        })
    }

    async fn install(&self, cluster: &WorkloadCluster, name: &str, token: &str) -> Result<(), Status> {
        let mut pull_secrets = Vec::new();
        for secret in &self.settings.image_pull_secrets {
            pull_secrets.push(self.management.pull_secret(secret).await.map_err(in_management)?);
        }
        let objects = plan::objects(&self.settings, (name, token), cluster.server(), pull_secrets);
        for object in objects.map_err(|error| State::Retrying.with(error.to_string()))? {
            cluster.apply(&object).await.map_err(in_workload)?;
        }
        Ok(())
    }

    /// Writes a new status to the log, the annotations and an Event. Returns whether the annotations have it.
    async fn show(&self, object: &ClusterObject, status: &Status) -> bool {
        let Some(patch) = object.patch(status) else { return true };
        let (name, state) = (format!("{}/{}", object.namespace, object.name), status.state.name());
        match status.state.is_warning() {
            true => warn!(object = name, state, "Cluster API: {}", status.message),
            false => info!(object = name, state, "Cluster API: {}", status.message),
        }
        if let Err(failure) = self.management.patch(object, &patch).await {
            warn!(object = name, "cannot annotate the Cluster API object: {}", failure.message);
            return false;
        }
        if let Err(failure) = self.management.record_event(object, status).await {
            debug!(object = name, "cannot record an Event: {}", failure.message);
        }
        true
    }
}

fn in_management(failure: Failure) -> Status {
    State::Retrying.with(format!("in the management cluster: {}", failure.message))
}

fn in_workload(failure: Failure) -> Status {
    State::Retrying.with(format!("in the new cluster: {}", failure.message))
}
