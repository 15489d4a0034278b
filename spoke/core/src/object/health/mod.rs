//! Assesses an object's health from its own status, following kstatus.
//!
//! Differences from kstatus: a Job is Healthy only when Complete, a PersistentVolumeClaim that waits for its first
//! consumer is Healthy, DaemonSets count ready nodes, and anything suspended, paused or scaled to zero is Healthy.
//!
//! The first applicable source decides: custom checks ([`Checks`]), rules for built-in kinds, rules for popular
//! operators ([`library`]), and common status conventions ([`generic`]).

mod checks;
mod conditions;
mod explanation;
mod generic;
mod library;
pub(crate) mod pods;
pub mod signal;
mod workload;

use proto_model::{GroupKind, Health, ProblemReason, object};
use serde_json::Value as Json;

use crate::object::live::Depth;
pub use checks::Checks;
use conditions::Conditions;
pub use explanation::Explanation;
pub(crate) use library::is_fenced;
pub use pods::Workload;

/// The health of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    pub health: Health,
    /// The reason it is not Healthy; empty if it is.
    pub message: Explanation,
    pub reason: Option<ProblemReason>,
    /// For a finished Job or hook Pod that may be cleaned up: whether it succeeded.
    pub finished: Option<bool>,
    /// The object has no status yet, although a controller may write one. It counts as Healthy unless its kind has a
    /// status subresource.
    pub lacks_status: bool,
    /// False if the object is Healthy only because no rule understands its status.
    pub is_understood: bool,
    /// Its controller is busy with work that leaves it available, such as scaling or a renewal.
    pub is_routine: bool,
    /// It keeps running its earlier spec until someone restarts it.
    pub awaits_restart: bool,
    /// The storage class of a claim that waits for its first consumer. The claim never binds if that class does not
    /// exist.
    pub storage_class: Option<Box<str>>,
}

impl Assessment {
    fn new(health: Health, message: Explanation) -> Self {
        Self {
            health,
            message,
            reason: None,
            finished: None,
            lacks_status: false,
            is_understood: true,
            is_routine: false,
            awaits_restart: false,
            storage_class: None,
        }
    }

    fn because(self, reason: ProblemReason) -> Self {
        Self { reason: Some(reason), ..self }
    }

    #[must_use]
    pub fn healthy() -> Self {
        Self::new(Health::Healthy, Explanation::default())
    }

    #[must_use]
    pub fn unknown(message: impl Into<Explanation>) -> Self {
        Self::new(Health::Unknown, message.into())
    }

    #[must_use]
    pub fn progressing(message: impl Into<Explanation>) -> Self {
        Self::new(Health::Progressing, message.into())
    }

    #[must_use]
    pub fn degraded(message: impl Into<Explanation>) -> Self {
        Self::new(Health::Degraded, message.into())
    }
}

/// How much of each object to watch: whole objects if health depends on their status, otherwise only metadata.
#[must_use]
pub fn depth(kind: &GroupKind) -> Depth {
    match (kind.group.as_str(), kind.kind.as_str()) {
        (
            "",
            "ConfigMap" | "Secret" | "ServiceAccount" | "Namespace" | "LimitRange" | "ResourceQuota" | "Endpoints"
            | "PodTemplate",
        )
        | (
            "rbac.authorization.k8s.io"
            | "admissionregistration.k8s.io"
            | "storage.k8s.io"
            | "scheduling.k8s.io"
            | "node.k8s.io"
            | "coordination.k8s.io"
            | "networking.k8s.io"
            | "discovery.k8s.io",
            _,
        )
        | ("batch", "CronJob") => Depth::Metadata,
        _ if matches!(library::lookup(kind), Some(library::KindHealth::NoStatus)) => Depth::Metadata,
        _ => Depth::Whole,
    }
}

/// Whether objects of a kind are known to get a status from their controller.
#[must_use]
pub fn gets_status(kind: &GroupKind) -> bool {
    matches!(library::lookup(kind), Some(library::KindHealth::Rule(_)))
}

/// Whether an API group is built into Kubernetes, so that no CRD can add a missing kind to it.
#[must_use]
pub fn is_built_in(group: &str) -> bool {
    const GROUPS: [&str; 17] = [
        "admissionregistration.k8s.io",
        "apiextensions.k8s.io",
        "apiregistration.k8s.io",
        "authentication.k8s.io",
        "authorization.k8s.io",
        "certificates.k8s.io",
        "coordination.k8s.io",
        "discovery.k8s.io",
        "events.k8s.io",
        "flowcontrol.apiserver.k8s.io",
        "internal.apiserver.k8s.io",
        "networking.k8s.io",
        "node.k8s.io",
        "rbac.authorization.k8s.io",
        "resource.k8s.io",
        "scheduling.k8s.io",
        "storage.k8s.io",
    ];
    // Other k8s.io groups, such as gateway.networking.k8s.io, are ordinary CRDs.
    !group.contains('.') || GROUPS.contains(&group)
}

/// Assesses an object. A custom check that selects it decides, unless the object is being deleted or its status refers
/// to an older generation.
#[must_use]
pub fn assess(kind: &GroupKind, object: &Json, checks: &Checks) -> Assessment {
    if object.pointer("/metadata/deletionTimestamp").is_some_and(|time| !time.is_null()) {
        // Record the outcome even during deletion, because cleanup can follow completion immediately.
        let finished = outcome(kind, object);
        return Assessment { finished, ..Assessment::progressing("is being deleted") };
    }
    let check = checks.for_object(kind, object);
    if depth(kind) == Depth::Metadata && check.is_none() {
        return Assessment::healthy();
    }
    let conditions = Conditions::of(object);
    if check.is_none()
        && let Some(library::KindHealth::Rule(rule)) = library::lookup(kind)
    {
        return rule.assess(object, &conditions);
    }
    // A finished Pod may never observe a later generation.
    if check.is_none() && is_hook_pod(kind, object) {
        return workload::hook_pod(object, &conditions);
    }
    if check.is_none() && !is_built_in(&kind.group) && generic::is_switched_off(object) {
        return generic::assess(object, &conditions);
    }
    if let Some(lag) = generation_lag(object) {
        return lag;
    }
    if let Some(check) = check {
        // Regardless of the check's result, a finished Job must not run again because it was cleaned up.
        let finished = outcome(kind, object);
        return Assessment { finished, ..check.assess(object) };
    }
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("apps", "Deployment") => workload::deployment(object, &conditions),
        ("apps", "StatefulSet") => workload::stateful_set(object),
        ("apps", "DaemonSet") => workload::daemon_set(object),
        ("apps", "ReplicaSet") | ("", "ReplicationController") => workload::replica_set(object, &conditions),
        ("batch", "Job") => workload::job(object, &conditions),
        ("", "Pod") => workload::pod(object, &conditions),
        ("", "PersistentVolumeClaim") => volume_claim(object),
        ("", "PersistentVolume") => volume(object),
        ("", "Service") => service(object),
        ("apiextensions.k8s.io", "CustomResourceDefinition") => crd(&conditions),
        ("apiregistration.k8s.io", "APIService") => conditions.must_be_true("Available"),
        ("policy", "PodDisruptionBudget") => disruption_budget(object, &conditions),
        ("autoscaling", "HorizontalPodAutoscaler") => autoscaler(object, &conditions),
        _ => generic::assess(object, &conditions),
    }
}

fn is_hook_pod(kind: &GroupKind, object: &Json) -> bool {
    kind.is("", "Pod") && object::annotation(object, proto_model::hook::RUN).is_some()
}

/// The value of [`Assessment::finished`].
fn outcome(kind: &GroupKind, object: &Json) -> Option<bool> {
    if kind.is("batch", "Job") {
        workload::job(object, &Conditions::of(object)).finished
    } else if is_hook_pod(kind, object) {
        workload::hook_pod(object, &Conditions::of(object)).finished
    } else {
        None
    }
}

/// `autoscaling/v1` has no conditions field, so the API server returns them in an annotation.
fn autoscaler(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    let annotation = object::annotation(object, "autoscaling.alpha.kubernetes.io/conditions");
    match annotation.and_then(|text| serde_json::from_str::<Json>(text).ok()) {
        Some(list) if conditions.get("AbleToScale").is_none() => {
            Conditions::of_part(object, &serde_json::json!({"conditions": list})).degraded_unless("AbleToScale")
        }
        _ => conditions.degraded_unless("AbleToScale"),
    }
}

/// The first Degraded assessment, or else the first of any.
fn worst(found: impl Iterator<Item = Assessment>) -> Option<Assessment> {
    let mut first = None;
    for item in found {
        if item.health == Health::Degraded {
            return Some(item);
        }
        first = first.or(Some(item));
    }
    first
}

fn number(object: &Json, pointer: &str) -> Option<i64> {
    object.pointer(pointer).and_then(Json::as_i64)
}

/// A number field; 0 if it is missing.
fn count(object: &Json, pointer: &str) -> i64 {
    number(object, pointer).unwrap_or(0)
}

/// A string field; empty if it is missing.
fn text<'a>(object: &'a Json, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Json::as_str).unwrap_or_default()
}

/// Progressing if the status refers to an older generation.
fn generation_lag(object: &Json) -> Option<Assessment> {
    let generation = number(object, "/metadata/generation")?;
    let observed = number(object, "/status/observedGeneration")?;
    (observed < generation).then(|| {
        Assessment::progressing(format!(
            "its controller has not observed generation {generation} yet (last observed: {observed})"
        ))
    })
}

fn volume_claim(object: &Json) -> Assessment {
    let annotation = |name: &str| object.pointer("/metadata/annotations")?.get(name)?.as_str();
    let annotated = |name: &str| annotation(name).is_some();
    match text(object, "/status/phase") {
        "Bound" => Assessment::healthy(),
        "Lost" => Assessment::degraded("phase Lost: its PersistentVolume no longer exists"),
        // Kubernetes sets the provisioner annotation when provisioning starts. With WaitForFirstConsumer, that happens
        // only once a consumer exists.
        "Pending"
            if !annotated("volume.kubernetes.io/storage-provisioner")
                && !annotated("volume.beta.kubernetes.io/storage-provisioner")
                && text(object, "/spec/volumeName").is_empty() =>
        {
            // The storage class decides whether the claim waits for a consumer. Old claims name it in an annotation.
            let class = annotation("volume.beta.kubernetes.io/storage-class");
            match class.unwrap_or_else(|| text(object, "/spec/storageClassName")) {
                "" => Assessment::progressing("phase Pending: no PersistentVolume matches and no storage class is set"),
                class => Assessment { storage_class: Some(class.into()), ..Assessment::healthy() },
            }
        }
        "" => Assessment::progressing("has no phase yet"),
        phase => Assessment::progressing(format!("phase {phase}")),
    }
}

fn volume(object: &Json) -> Assessment {
    match text(object, "/status/phase") {
        "Failed" => Assessment::degraded("phase Failed"),
        _ => Assessment::healthy(),
    }
}

fn service(object: &Json) -> Assessment {
    let has_address =
        ["/status/loadBalancer/ingress/0", "/spec/externalIPs/0"].iter().any(|first| object.pointer(first).is_some());
    if text(object, "/spec/type") == "LoadBalancer" && !has_address {
        return Assessment::progressing("waiting for a load balancer address");
    }
    Assessment::healthy()
}

fn crd(conditions: &Conditions<'_>) -> Assessment {
    if let Some(failure) = conditions.get("NamesAccepted").filter(|item| item.status == "False") {
        return Assessment::degraded(failure.describe());
    }
    let established =
        conditions.get("Established").filter(|item| item.status == "False" && item.reason != "Installing");
    if let Some(failure) = established {
        return Assessment::degraded(failure.describe());
    }
    conditions.must_be_true("Established")
}

/// A budget is Healthy once its controller has computed a status. Too few ready pods is the workload's problem.
fn disruption_budget(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    if let Some(failed) = conditions.get("DisruptionAllowed").filter(|item| item.reason == "SyncFailed") {
        return Assessment::degraded(failed.describe());
    }
    match number(object, "/status/desiredHealthy") {
        None => Assessment::progressing("has not been observed by its controller yet"),
        Some(_) => Assessment::healthy(),
    }
}

#[cfg(test)]
mod tests;
