//! Reduces a live object to a row of the tree, and ranks it among its siblings.

use std::cmp::Reverse;

use proto_model::object_list::ObjectHealth;
use proto_model::object_tree::{ContainerSummary, PodSummary, TreeNode};
use proto_model::report::abridge_message;
use proto_model::{Health, Identity, object};
use serde_json::Value as Json;

use super::reader::{text, unix_millis};
use super::secrets::Secrets;
use crate::object::health::pods::{Cause, Inspector, describe_exit};
use crate::object::health::{self, Checks};
use crate::object::pod::{Container, ContainerStatus, Pod};

const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

/// The greatest is the one to look at first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    urgency: Urgency,
    restarts: u32,
    created_unix_millis: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    /// Also a Pod that was evicted or is terminating: it has been replaced.
    #[default]
    None,
    Succeeded,
    Running,
    /// An object other than a Pod.
    Unhealthy,
    Failing(Cause),
}

pub(super) fn summarize(identity: &Identity, object: &Json, secrets: &Secrets, now_secs: u64) -> (TreeNode, Rank) {
    let redactor = secrets.redactor(object);
    let (health, message, urgency, pod) = match identity.kind.is("", "Pod").then(|| Pod::read(object)).flatten() {
        Some(pod) => {
            let inspector = Inspector { pod: &pod, names_pod: false, redactor: redactor.as_ref(), now: Some(now_secs) };
            let (health, message, urgency) = assess_pod(&inspector);
            (health, secrets.without_values(&message), urgency, Some(summarize_pod(&inspector, object, secrets)))
        }
        None => {
            let checks = Checks::default();
            let health = health::assess(&identity.kind, object, &checks).health;
            let is_healthy = health == Health::Healthy;
            // Masking comes first, because a message that has been shortened may end within a secret.
            let masked = (!is_healthy).then(|| secrets.with_masked_status(object));
            let message = masked.map(|masked| health::assess(&identity.kind, &masked, &checks).message.to_string());
            (health, message.unwrap_or_default(), if is_healthy { Urgency::None } else { Urgency::Unhealthy }, None)
        }
    };
    let created_unix_millis = unix_millis(object, "/metadata/creationTimestamp").unwrap_or(0);
    let rank = Rank { urgency, restarts: pod.as_ref().map_or(0, PodSummary::restarts), created_unix_millis };
    let status = ObjectHealth { object: identity.clone(), health, message: abridge_message(&message) };
    (TreeNode { created_unix_millis, pod, ..TreeNode::from(status) }, rank)
}

fn assess_pod(inspector: &Inspector<'_>) -> (Health, String, Urgency) {
    match inspector.inspect() {
        _ if inspector.pod.is_terminating() => (Health::Progressing, "is being deleted".into(), Urgency::None),
        None if inspector.pod.status.phase == "Succeeded" => (Health::Healthy, String::new(), Urgency::Succeeded),
        None => (Health::Healthy, String::new(), Urgency::Running),
        Some(finding) if finding.cause == Cause::Evicted => (Health::Degraded, finding.message.into(), Urgency::None),
        Some(finding) => {
            let health = if finding.cause.is_routine() { Health::Progressing } else { Health::Degraded };
            (health, finding.message.into(), Urgency::Failing(finding.cause))
        }
    }
}

fn summarize_pod(inspector: &Inspector<'_>, object: &Json, secrets: &Secrets) -> PodSummary {
    let Pod { spec, status, .. } = inspector.pod;
    let redact = |text: &str| abridge_message(&secrets.field(text, inspector.redactor));
    let container = |spec: &Container, is_init: bool| {
        let mut statuses = status.container_statuses.iter().chain(&status.init_container_statuses);
        let summary = statuses.find(|status| status.name == spec.name).map(summarize_container).unwrap_or_default();
        ContainerSummary { name: spec.name.clone(), image: redact(&spec.image), is_init, ..summary }
    };
    let init = spec.init_containers.iter().map(|spec| container(spec, spec.restart_policy != "Always"));
    let mut containers: Vec<_> = spec.containers.iter().map(|spec| container(spec, false)).chain(init).collect();
    let default = object::annotation(object, DEFAULT_CONTAINER);
    containers.sort_by_cached_key(|container| {
        let cause = inspector.container_cause(&container.name);
        // An unfinished init container holds up the others.
        let is_blocking = cause.is_some() && container.is_init;
        Reverse((cause, is_blocking, default == Some(container.name.as_str())))
    });
    let phase = if inspector.pod.is_terminating() { "Terminating" } else { &status.phase };
    PodSummary { phase: abridge_message(phase), node: redact(text(object, "/spec/nodeName")), containers }
}

fn summarize_container(status: &ContainerStatus) -> ContainerSummary {
    let state = match (&status.state.waiting, &status.state.terminated) {
        (Some(waiting), _) => waiting.reason.as_str(),
        (_, Some(exit)) => exit.reason.as_str(),
        _ if status.state.running.is_some() => "Running",
        _ => "",
    };
    let exit = status.state.terminated.as_ref().or(status.last_state.terminated.as_ref());
    ContainerSummary {
        is_ready: status.ready,
        restarts: status.restart_count,
        state: abridge_message(state),
        last_exit: exit.map(|exit| describe_exit(exit, false)).unwrap_or_default(),
        ..ContainerSummary::default()
    }
}
