//! The fields of a Pod that explain why it is not working, and that name the objects which it needs.
//!
//! A list is decoded straight into these types, so the rest of each Pod, including the values of its environment, is never kept.

mod planned_exits;
mod references;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value as Json;

pub(crate) use planned_exits::PlannedExits;
use references::{EnvSource, EnvVariable, Reference, Volume};

/// One page of a Pod list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodPage {
    pub pods: Vec<Pod>,
    /// The token that requests the next page; `None` on the last.
    pub next: Option<String>,
}

impl PodPage {
    /// Decodes a `PodList`.
    pub fn decode(body: &[u8]) -> Result<Self, serde_json::Error> {
        let PodList { items, metadata } = serde_json::from_slice(body)?;
        Ok(Self { pods: items.unwrap_or_default(), next: metadata.next.filter(|token| !token.is_empty()) })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodList {
    metadata: ListMetadata,
    items: Option<Vec<Pod>>,
}

#[derive(Default, Deserialize)]
struct ListMetadata {
    #[serde(rename = "continue")]
    next: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Pod {
    pub(crate) metadata: PodMetadata,
    pub(crate) spec: PodSpec,
    pub(crate) status: PodStatus,
}

impl Pod {
    /// `None` if a field has the wrong type.
    #[must_use]
    pub fn read(object: &Json) -> Option<Self> {
        Self::deserialize(object).ok()
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    pub(crate) fn condition(&self, name: &str) -> Option<&PodCondition> {
        self.status.conditions.iter().find(|condition| condition.name == name)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.condition("Ready").is_some_and(|condition| condition.status == "True")
    }

    /// In Unix seconds. A Pod that was never ready has been so since its creation.
    pub(crate) fn not_ready_since(&self) -> Option<u64> {
        let changed = self.condition("Ready").and_then(|condition| condition.last_transition_time.0);
        changed.or(self.metadata.creation_timestamp.0)
    }

    /// Whether its readiness probe has begun to fail, without a restart. A lost node leaves the containers marked as ready.
    pub(crate) fn has_lost_readiness(&self) -> bool {
        let unready = self.status.container_statuses.iter().filter(|container| !container.ready);
        let mut started = unready.filter_map(|container| container.state.running.as_ref()?.started_at.0);
        !self.is_ready()
            && started.any(|started| self.not_ready_since() > Some(started + crate::limits::POD_STATUS_LAG_SECS))
    }

    /// Whether a container last ended because its node went down.
    pub(crate) fn was_rebooted(&self) -> bool {
        let states =
            self.status.container_statuses.iter().flat_map(|container| [&container.state, &container.last_state]);
        states.filter_map(|state| state.terminated.as_ref()).any(ContainerExit::was_lost_with_its_node)
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.status.phase.as_str(), "Succeeded" | "Failed")
    }

    /// Whether the kubelet evicted it for its own storage limits, and not for pressure on the node.
    pub(crate) fn has_exceeded_its_limits(&self) -> bool {
        self.status.reason == "Evicted" && is_about_own_limits(&self.status.message)
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.0.is_some()
    }

    /// Not every operator marks its reference as the controller.
    pub(crate) fn is_owned_by(&self, uid: &str) -> bool {
        self.metadata.owner_references.iter().any(|owner| owner.uid == uid)
    }

    /// The revision of the StatefulSet or DaemonSet that created it.
    pub(crate) fn revision(&self) -> &str {
        self.metadata.labels.get(REVISION_LABEL).map_or("", String::as_str)
    }
}

/// Only its message tells an eviction for a Pod's own limits from one for pressure on the node.
pub(crate) fn is_about_own_limits(eviction: &str) -> bool {
    const MESSAGES: [&str; 3] = ["exceeds the limit", "exceeds the total limit", "exceeded its local ephemeral"];
    MESSAGES.iter().any(|text| eviction.contains(text))
}

pub(crate) const REVISION_LABEL: &str = "controller-revision-hash";

/// A timestamp in Unix seconds; `None` if it is missing, null or invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Option<String>")]
pub(crate) struct UnixSecs(pub(crate) Option<u64>);

impl From<Option<String>> for UnixSecs {
    fn from(text: Option<String>) -> Self {
        Self(text.as_deref().and_then(proto_model::time::parse_unix_secs))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodMetadata {
    pub(crate) name: String,
    pub(crate) uid: String,
    pub(crate) resource_version: String,
    pub(crate) creation_timestamp: UnixSecs,
    deletion_timestamp: UnixSecs,
    labels: BTreeMap<String, String>,
    owner_references: Vec<PodOwner>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct PodOwner {
    uid: String,
    controller: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodSpec {
    /// Empty means `Always`.
    pub(crate) restart_policy: String,
    pub(crate) init_containers: Vec<Container>,
    pub(crate) containers: Vec<Container>,
    pub(crate) node_name: String,
    service_account_name: String,
    image_pull_secrets: Vec<Reference>,
    volumes: Vec<Volume>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) name: String,
    pub(crate) image: String,
    pub(crate) resources: Json,
    /// `Always` on an init container makes it a sidecar.
    pub(crate) restart_policy: String,
    pub(crate) startup_probe: Option<Probe>,
    pub(crate) readiness_probe: Option<Probe>,
    pub(crate) liveness_probe: Option<Probe>,
    env: Vec<EnvVariable>,
    env_from: Vec<EnvSource>,
}

/// A probe's command and headers are left out, because they may hold credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Probe {
    pub(crate) http_get: Option<ProbeTarget>,
    pub(crate) tcp_socket: Option<ProbeTarget>,
    pub(crate) grpc: Option<ProbeTarget>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct ProbeTarget {
    pub(crate) path: String,
    /// A number or a name.
    pub(crate) port: Json,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodStatus {
    pub(crate) phase: String,
    pub(crate) reason: String,
    pub(crate) message: String,
    pub(crate) nominated_node_name: String,
    conditions: Vec<PodCondition>,
    pub(crate) init_container_statuses: Vec<ContainerStatus>,
    pub(crate) container_statuses: Vec<ContainerStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodCondition {
    #[serde(rename = "type")]
    name: String,
    pub(crate) status: String,
    pub(crate) reason: String,
    pub(crate) message: String,
    last_transition_time: UnixSecs,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ContainerStatus {
    pub(crate) name: String,
    pub(crate) ready: bool,
    /// Whether its startup probe has succeeded.
    pub(crate) started: Option<bool>,
    pub(crate) restart_count: u32,
    pub(crate) state: ContainerState,
    pub(crate) last_state: ContainerState,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct ContainerState {
    pub(crate) waiting: Option<ContainerWaiting>,
    pub(crate) running: Option<ContainerRunning>,
    pub(crate) terminated: Option<ContainerExit>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct ContainerWaiting {
    pub(crate) reason: String,
    pub(crate) message: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ContainerRunning {
    pub(crate) started_at: UnixSecs,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ContainerExit {
    pub(crate) exit_code: i64,
    pub(crate) reason: String,
    /// Written by the container, or taken from its log, so only a fixed phrase of it is kept.
    #[serde(rename = "message")]
    pub(crate) runtime_error: RuntimeError,
    pub(crate) started_at: UnixSecs,
    pub(crate) finished_at: UnixSecs,
}

impl ContainerExit {
    pub(crate) fn was_lost_with_its_node(&self) -> bool {
        matches!(self.reason.as_str(), "Unknown" | "ContainerStatusUnknown")
    }
}

/// The well-known phrase in a container runtime's error. The rest may quote arguments and environment variables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuntimeError(pub(crate) Option<&'static str>);

impl RuntimeError {
    pub(crate) fn of(message: &str) -> Self {
        const PHRASES: [&str; 9] = [
            "executable file not found",
            "exec format error",
            "no command specified",
            "no such file or directory",
            "not a directory",
            "permission denied",
            "read-only file system",
            "memory limit too low",
            "unable to find user",
        ];
        Self(PHRASES.into_iter().find(|phrase| message.contains(phrase)))
    }
}

impl<'de> Deserialize<'de> for RuntimeError {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::of(&String::deserialize(deserializer)?))
    }
}
