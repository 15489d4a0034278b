//! Reads a Cluster API `Cluster` object, at v1beta1 or v1beta2, and builds the annotations that show its progress.

use std::collections::BTreeMap;

use proto_model::{limits, name};
use serde_json::{Value as Json, json};

use super::status::{State, Status};

pub const GROUP: &str = "cluster.x-k8s.io";
/// In order of preference.
pub const VERSIONS: [&str; 2] = ["v1beta2", "v1beta1"];

const NAME: &str = "enroll.drover.dev/name";
const LABELS: &str = "enroll.drover.dev/labels";
const SKIP: &str = "enroll.drover.dev/skip";
const STATE: &str = "enroll.drover.dev/state";
const MESSAGE: &str = "enroll.drover.dev/message";
/// Holds the object's UID, so that a copy of the object is checked again.
const ENROLLED: &str = "enroll.drover.dev/enrolled";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterObject {
    pub version: &'static str,
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub phase: Phase,
    /// The state and message in its annotations.
    shown: (String, String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Paused, being deleted, skipped or enrolled. Neither the object nor its cluster is touched.
    Idle,
    /// Only this status is shown, until the object changes.
    Blocked(Status),
    Ready(Enrollment),
}

/// The name and labels to request from the hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enrollment {
    pub cluster: String,
    pub labels: BTreeMap<String, String>,
}

impl ClusterObject {
    #[must_use]
    pub fn read(object: &Json, version: &'static str) -> Self {
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let metadata = &object["metadata"];
        Self {
            version,
            namespace: text(&metadata["namespace"]),
            name: text(&metadata["name"]),
            uid: text(&metadata["uid"]),
            phase: phase(object),
            shown: (text(&metadata["annotations"][STATE]), text(&metadata["annotations"][MESSAGE])),
        }
    }

    /// The merge patch that shows the status; `None` if the object already does. It fails on a recreated object.
    #[must_use]
    pub fn patch(&self, status: &Status) -> Option<Json> {
        let is_enrolled = status.state == State::Enrolled;
        if !is_enrolled && self.shown.0 == status.state.name() && self.shown.1 == status.message {
            return None;
        }
        let enrolled = is_enrolled.then_some(&self.uid);
        let annotations = json!({STATE: status.state.name(), MESSAGE: status.message, ENROLLED: enrolled});
        Some(json!({"metadata": {"uid": self.uid, "annotations": annotations}}))
    }
}

fn phase(object: &Json) -> Phase {
    let (metadata, annotations) = (&object["metadata"], &object["metadata"]["annotations"]);
    // `clusterctl move` pauses an object on both sides.
    let is_paused = object["spec"]["paused"] == true || !annotations["cluster.x-k8s.io/paused"].is_null();
    let is_skipped = annotations[SKIP].as_str().is_some_and(|value| value != "false");
    if is_paused || is_skipped || !metadata["deletionTimestamp"].is_null() || annotations[ENROLLED] == metadata["uid"] {
        return Phase::Idle;
    }
    match enrollment(metadata) {
        Err(message) => Phase::Blocked(State::Refused.with(message)),
        Ok(enrollment) if accepts_requests(&object["status"]) => Phase::Ready(enrollment),
        Ok(_) => Phase::Blocked(State::Waiting.with("the control plane is not initialized yet")),
    }
}

/// `controlPlaneReady` of v1beta1 is not enough: it can wait for a network plugin that a bundle is to install.
fn accepts_requests(status: &Json) -> bool {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    status["initialization"]["controlPlaneInitialized"] == true
        || status["controlPlaneReady"] == true
        || conditions.any(|one| one["type"] == "ControlPlaneInitialized" && one["status"] == "True")
}

fn enrollment(metadata: &Json) -> Result<Enrollment, String> {
    let annotations = &metadata["annotations"];
    let cluster = annotations[NAME].as_str().or(metadata["name"].as_str()).unwrap_or_default().trim();
    name::check_cluster(cluster).map_err(|error| format!("{error}; set a valid name in the annotation {NAME}"))?;
    let mut labels = BTreeMap::new();
    let terms = annotations[LABELS].as_str().unwrap_or_default().split([',', '\n']);
    for term in terms.map(str::trim).filter(|term| !term.is_empty()) {
        let (key, value) = term
            .split_once('=')
            .ok_or_else(|| format!("the annotation {LABELS} must have the form KEY=VALUE,KEY=VALUE, not {term:?}"))?;
        if labels.insert(key.trim().to_owned(), value.trim().to_owned()).is_some() {
            return Err(format!("the annotation {LABELS} has the key {key:?} twice; remove one"));
        }
        if labels.len() > limits::CLUSTER_LABELS_MAX {
            return Err(format!("the annotation {LABELS} has more than {} labels", limits::CLUSTER_LABELS_MAX));
        }
    }
    Ok(Enrollment { cluster: cluster.to_owned(), labels })
}
