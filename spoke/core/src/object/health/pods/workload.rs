//! The fields of a workload that find its Pods and identify those with its current revision.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::decrypted::Redactor;
use proto_model::{Digest, GroupKind, Identity, object};
use serde_json::Value as Json;

use super::stuck::RollingUpdate;
use crate::limits;
use crate::object::health::conditions::Conditions;
use crate::object::health::{Checks, number, text};
use crate::object::live::Kind;
use crate::object::pod::{Pod, REVISION_LABEL};
use crate::object::ports::PodPorts;
use crate::object::progressive;

const DEPLOYMENT_REVISION: &str = "deployment.kubernetes.io/revision";
const DAEMON_SET_REVISION: &str = "deprecated.daemonset.template.generation";
const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";
/// `"true"` on a Pod template whose containers exit with 0 in order to be restarted.
const PLANNED_EXITS: &str = "drover.dev/planned-exits";

/// An object whose controller creates Pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    pub(crate) controller: Controller,
    /// Identifies the object and its Pod template. Findings about one subject say nothing about another.
    pub(crate) subject: Digest,
    pub(super) uid: String,
    /// The selector's `matchLabels`. Ownership decides, so expressions are not needed.
    pub(crate) labels: BTreeMap<String, String>,
    /// Changes with the current revision: its number, or for a StatefulSet its name.
    pub(crate) revision_marker: String,
    /// Whether the status, and with it the current revision, reflects the spec.
    pub(crate) is_observed: bool,
    /// Whether it has had an earlier revision.
    pub(crate) is_revised: bool,
    /// Paused or scaled to zero.
    pub(crate) is_idle: bool,
    pub(crate) lacks_ready_pods: bool,
    pub(crate) is_paused: bool,
    pub(crate) pods: PodCounts,
    pub(crate) template: Template,
    pub(crate) has_readiness_probe: bool,
    /// How long it may be down before it is Degraded.
    pub(crate) deadline_secs: u64,
    /// Whether Pods of earlier revisions stay by design: under `OnDelete`, or below a partition.
    pub(crate) keeps_old_pods: bool,
    pub(super) rolling_update: Option<RollingUpdate>,
    pub(super) redactor: Option<Redactor>,
}

/// From a workload's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PodCounts {
    pub(crate) desired: i64,
    pub(crate) ready: i64,
    /// With the current template.
    pub(crate) updated: i64,
    pub(crate) outdated: i64,
}

impl PodCounts {
    fn of(controller: Controller, object: &Json) -> Self {
        let count = |field: &str| object["status"][field].as_i64().unwrap_or(0);
        let replicas = number(object, "/spec/replicas").unwrap_or(1);
        let (desired, [ready, updated, all]) = match controller {
            Controller::DaemonSet => {
                (count("desiredNumberScheduled"), ["numberReady", "updatedNumberScheduled", "currentNumberScheduled"])
            }
            Controller::Deployment | Controller::StatefulSet => {
                (replicas, ["readyReplicas", "updatedReplicas", "replicas"])
            }
            Controller::ReplicaSet | Controller::Job { .. } => (replicas, ["readyReplicas", "replicas", "replicas"]),
        };
        Self { desired, ready: count(ready), updated: count(updated), outdated: (count(all) - count(updated)).max(0) }
    }
}

/// What a verdict needs of a Pod template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template {
    pub(crate) labels: BTreeMap<String, String>,
    /// Digest of the fields that decide which nodes can take the Pod.
    pub(crate) placement: Digest,
    /// Without those that depend on a secret.
    pub(crate) images: BTreeSet<String>,
    pub(crate) ports: PodPorts,
    pub(crate) declares_planned_exits: bool,
    /// See [`progressive::promoted_form`].
    pub(crate) promoted_form: Digest,
    /// See [`Pod::configuration`].
    configuration: Vec<(&'static str, Box<str>)>,
}

impl Template {
    /// `object` is a ConfigMap or Secret in the workload's namespace.
    pub(crate) fn reads(&self, object: &Identity) -> bool {
        self.configuration.iter().any(|(kind, name)| object.kind.is("", kind) && **name == object.name)
    }

    fn of(template: &Json, redactor: Option<&Redactor>) -> Self {
        const PLACEMENT: [&str; 8] = [
            "nodeName",
            "nodeSelector",
            "affinity",
            "tolerations",
            "topologySpreadConstraints",
            "resources",
            "runtimeClassName",
            "schedulingGates",
        ];
        let spec = &template["spec"];
        let items = |field: &str| spec[field].as_array().into_iter().flatten();
        let containers = || items("initContainers").chain(items("containers"));
        let claims = items("volumes").filter_map(|volume| volume.get("persistentVolumeClaim"));
        let needs = containers().flat_map(|container| [&container["resources"], &container["ports"]]);
        let placement = PLACEMENT.iter().map(|field| &spec[field]).chain(claims).chain(needs);
        let is_public =
            |image: &&str| !image.is_empty() && redactor.is_none_or(|redactor| redactor.redact(image) == *image);
        let images = containers().filter_map(|container| container["image"].as_str()).filter(is_public);
        Self {
            labels: serde_json::from_value(template["metadata"]["labels"].clone()).unwrap_or_default(),
            placement: Digest::of_json(&placement.cloned().collect()),
            images: images.map(str::to_owned).collect(),
            ports: PodPorts::of(containers()),
            declares_planned_exits: object::annotation(template, PLANNED_EXITS) == Some("true"),
            promoted_form: progressive::promoted_form(template),
            configuration: Pod::read(template).map(|pod| pod.configuration()).unwrap_or_default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Controller {
    Deployment,
    StatefulSet,
    DaemonSet,
    ReplicaSet,
    Job { has_failed: bool },
}

/// Identifies the Pods of a workload's current revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Revision {
    /// The uid of the Pods' controller.
    pub(super) owner: String,
    /// The label that tells revisions apart, and its current value.
    pub(super) label: Option<(&'static str, String)>,
}

impl Workload {
    /// `None` for other kinds, for an object that is being deleted, and if a custom check decides its health.
    #[must_use]
    pub fn of(kind: &GroupKind, object: &Json, checks: &Checks) -> Option<Self> {
        Self::redacted_by(kind, object, checks, None)
    }

    /// `of_owner` takes the place of the object's own redactor.
    pub(crate) fn redacted_by(
        kind: &GroupKind,
        object: &Json,
        checks: &Checks,
        of_owner: Option<Redactor>,
    ) -> Option<Self> {
        let controller = match (kind.group.as_str(), kind.kind.as_str()) {
            ("apps", "Deployment") => Controller::Deployment,
            ("apps", "StatefulSet") => Controller::StatefulSet,
            ("apps", "DaemonSet") => Controller::DaemonSet,
            ("apps", "ReplicaSet") => Controller::ReplicaSet,
            ("batch", "Job") => Controller::Job { has_failed: Conditions::of(object).when_true("Failed").is_some() },
            _ => return None,
        };
        let (spec, uid) = (&object["spec"], text(object, "/metadata/uid"));
        if checks.for_object(kind, object).is_some() || !object["metadata"]["deletionTimestamp"].is_null() {
            return None;
        }
        let count = |pointer| number(object, pointer).unwrap_or(0);
        let generation = count("/metadata/generation");
        let pods = PodCounts::of(controller, object);
        let redactor = of_owner.or_else(|| Redactor::of(object));
        let marker = match controller {
            Controller::Deployment => object::annotation(object, DEPLOYMENT_REVISION).unwrap_or_default(),
            Controller::DaemonSet => object::annotation(object, DAEMON_SET_REVISION).unwrap_or_default(),
            _ => text(object, "/status/updateRevision"),
        };
        let labels = spec["selector"]["matchLabels"].as_object().into_iter().flatten();
        let mut containers = spec["template"]["spec"]["containers"].as_array().into_iter().flatten();
        let deadline = number(object, "/spec/progressDeadlineSeconds").filter(|secs| *secs < i64::from(i32::MAX));
        let is_job = matches!(controller, Controller::Job { .. });
        Some(Self {
            controller,
            subject: Digest::of_parts([uid.as_bytes(), &Digest::of_json(&spec["template"]).0[..]]),
            uid: uid.to_owned(),
            labels: labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect(),
            revision_marker: marker.to_owned(),
            is_observed: is_job || number(object, "/status/observedGeneration").is_some_and(|seen| seen >= generation),
            is_revised: marker.parse().unwrap_or(generation) > 1,
            is_idle: pods.desired == 0 || spec["paused"] == true,
            lacks_ready_pods: !is_job && pods.ready < pods.desired,
            is_paused: spec["paused"] == true,
            pods,
            template: Template::of(&spec["template"], redactor.as_ref()),
            has_readiness_probe: containers.any(|container| container["readinessProbe"].is_object()),
            deadline_secs: deadline.and_then(|secs| secs.try_into().ok()).unwrap_or(limits::WORKLOAD_DOWN_SECS),
            keeps_old_pods: spec["updateStrategy"]["type"] == "OnDelete"
                || count("/spec/updateStrategy/rollingUpdate/partition") > 0,
            rolling_update: RollingUpdate::of(object).filter(|_| controller == Controller::StatefulSet),
            redactor,
        })
    }

    pub(crate) fn is_job(&self) -> bool {
        matches!(self.controller, Controller::Job { .. })
    }

    /// Whether it should have a ready Pod, and has none.
    pub(crate) fn is_down(&self) -> bool {
        self.lacks_ready_pods && self.pods.ready == 0
    }

    /// Whether some of its Pods are outdated or not ready, or may be.
    pub(crate) fn is_unfinished(&self) -> bool {
        !self.is_observed || self.pods.outdated > 0 || self.lacks_ready_pods
    }

    pub(crate) fn is_failed_job(&self) -> bool {
        self.controller == Controller::Job { has_failed: true }
    }

    /// The current revision or, if the object does not name it, the kind to list for [`Self::newest_revision`].
    pub(crate) fn revision(&self) -> Result<Revision, Kind> {
        let history = |kind| Err(Kind { kind: GroupKind::of("apps/v1", kind), version: "v1".into() });
        let label = match self.controller {
            Controller::Deployment => return history("ReplicaSet"),
            Controller::DaemonSet => return history("ControllerRevision"),
            Controller::StatefulSet => Some((REVISION_LABEL, self.revision_marker.clone())),
            Controller::ReplicaSet | Controller::Job { .. } => None,
        };
        Ok(Revision { owner: self.uid.clone(), label })
    }

    /// Picks the current revision from ReplicaSets or ControllerRevisions. A rollback renumbers the old revision.
    pub(crate) fn newest_revision(&self, history: &[Arc<Json>]) -> Option<Revision> {
        let is_owned = |item: &&Arc<Json>| {
            let mut owners = item["metadata"]["ownerReferences"].as_array().into_iter().flatten();
            owners.any(|owner| owner["uid"] == *self.uid)
        };
        let newest = history.iter().filter(is_owned).max_by_key(|item| {
            number(item, "/revision").or_else(|| object::annotation(item, DEPLOYMENT_REVISION)?.parse().ok())
        })?;
        let (owner, label) = match self.controller {
            Controller::Deployment => (text(newest, "/metadata/uid"), TEMPLATE_HASH_LABEL),
            _ => (self.uid.as_str(), REVISION_LABEL),
        };
        Some(Revision { owner: owner.to_owned(), label: Some((label, object::label(newest, label)?.to_owned())) })
    }

    /// The labels to list Pods by. Only a Deployment's earlier Pods never matter.
    pub(crate) fn pod_labels(&self, revision: &Revision) -> BTreeMap<String, String> {
        let hash = revision.label.iter().filter(|_| self.controller == Controller::Deployment);
        self.labels.clone().into_iter().chain(hash.map(|(key, value)| ((*key).to_owned(), value.clone()))).collect()
    }
}
