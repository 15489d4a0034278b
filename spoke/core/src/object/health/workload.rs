//! Health rules for Pods and the built-in workload kinds.

use proto_model::ProblemReason;
use proto_model::decrypted::Redactor;
use proto_model::plural::counted;
use proto_model::report::truncate_message;
use serde_json::Value as Json;

use super::conditions::Conditions;
use super::pods::{Finding, Inspector};
use super::{Assessment, count, number, text};
use crate::object::pod::Pod;

// Waiting reasons of a container that will not start without intervention.
const FATAL_WAITING_REASONS: [&str; 6] = [
    "CrashLoopBackOff",
    "ImagePullBackOff",
    "ErrImagePull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];

fn replicas(object: &Json) -> i64 {
    number(object, "/spec/replicas").unwrap_or(1)
}

fn is_observed(object: &Json) -> bool {
    number(object, "/status/observedGeneration").is_some()
}

fn not_observed() -> Assessment {
    Assessment::progressing("has not been observed by its controller yet")
}

/// Reports the first count that is below `desired`.
fn first_shortfall(desired: i64, counts: &[(&str, i64)]) -> Option<Assessment> {
    counts
        .iter()
        .find(|(_, actual)| *actual < desired)
        .map(|(state, actual)| Assessment::progressing(format!("{actual} of {desired} replicas {state}")))
}

pub(super) fn deployment(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    let desired = replicas(object);
    let is_paused = object.pointer("/spec/paused").and_then(Json::as_bool).unwrap_or(false);
    if is_paused {
        return Assessment::healthy();
    }
    if !is_observed(object) {
        return not_observed();
    }
    // ReplicaFailure explains a shortfall, for example by a quota or a webhook.
    let replica_failure = replica_failure(conditions);
    if let Some(condition) = conditions.get("Progressing")
        && condition.reason == "ProgressDeadlineExceeded"
    {
        return match replica_failure {
            Some(failure) => Assessment::degraded(failure.message).because(ProblemReason::ReplicaFailure),
            None => Assessment::degraded(condition.describe()).because(ProblemReason::ProgressDeadline),
        };
    }
    let updated = count(object, "/status/updatedReplicas");
    let shortfall = first_shortfall(desired, &[("updated", updated)]);
    let shortfall = shortfall.or_else(|| {
        let old = count(object, "/status/replicas") - updated;
        // The status does not say which replicas are available. Old ones stay only while they are.
        let available = (count(object, "/status/availableReplicas") - old).max(0);
        (old > 0).then(|| match available < desired {
            true => Assessment::progressing(format!("{available} of {desired} updated replicas available")),
            false => Assessment::progressing(counted(old, "old replica") + " pending termination"),
        })
    });
    let shortfall = shortfall.or_else(|| {
        first_shortfall(
            desired,
            &[
                ("available", count(object, "/status/availableReplicas")),
                ("ready", count(object, "/status/readyReplicas")),
            ],
        )
    });
    match shortfall {
        None if desired == 0 => Assessment::healthy(),
        None => deployment_conditions(object, conditions),
        Some(shortfall) => replica_failure.unwrap_or(shortfall),
    }
}

fn replica_failure(conditions: &Conditions<'_>) -> Option<Assessment> {
    let condition = conditions.when_true("ReplicaFailure")?;
    Some(Assessment::progressing(condition.describe()).because(ProblemReason::ReplicaFailure))
}

/// Assesses the conditions of a Deployment that has all of its replicas.
fn deployment_conditions(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    // Without a deadline, the controller never reports completion.
    let has_deadline = number(object, "/spec/progressDeadlineSeconds").is_some_and(|secs| secs < i64::from(i32::MAX));
    let progress = conditions.get("Progressing").filter(|condition| {
        has_deadline && !(condition.status == "True" && condition.reason == "NewReplicaSetAvailable")
    });
    let available = conditions.get("Available").filter(|condition| condition.status != "True");
    progress.or(available).map_or_else(Assessment::healthy, |condition| Assessment::progressing(condition.describe()))
}

/// Reports replicas in excess of `desired`.
fn surplus(desired: i64, actual: i64) -> Option<Assessment> {
    (actual > desired).then(|| Assessment::progressing(counted(actual - desired, "replica") + " pending termination"))
}

pub(super) fn replica_set(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    if !is_observed(object) {
        return not_observed();
    }
    if let Some(failure) = replica_failure(conditions) {
        return failure;
    }
    let counts =
        [("available", count(object, "/status/availableReplicas")), ("ready", count(object, "/status/readyReplicas"))];
    let desired = replicas(object);
    first_shortfall(desired, &counts)
        .or_else(|| surplus(desired, count(object, "/status/replicas")))
        .unwrap_or_else(Assessment::healthy)
}

pub(super) fn stateful_set(object: &Json) -> Assessment {
    if !is_observed(object) {
        return not_observed();
    }
    let desired = replicas(object);
    let shortfall = first_shortfall(desired, &[("ready", count(object, "/status/readyReplicas"))]);
    if let Some(shortfall) = shortfall.or_else(|| surplus(desired, count(object, "/status/replicas"))) {
        return shortfall;
    }
    if text(object, "/spec/updateStrategy/type") == "OnDelete" {
        return Assessment::healthy();
    }
    let partition = count(object, "/spec/updateStrategy/rollingUpdate/partition");
    let (current, update) = (text(object, "/status/currentRevision"), text(object, "/status/updateRevision"));
    if partition == 0 && (update.is_empty() || current == update) {
        return Assessment::healthy();
    }
    let to_update = (desired - partition).max(0);
    let updated = count(object, "/status/updatedReplicas");
    first_shortfall(to_update, &[("updated", updated)]).unwrap_or_else(Assessment::healthy)
}

pub(super) fn daemon_set(object: &Json) -> Assessment {
    let Some(desired) = number(object, "/status/desiredNumberScheduled").filter(|_| is_observed(object)) else {
        return not_observed();
    };
    let on_nodes = |state: &str, actual: i64| {
        (actual < desired).then(|| Assessment::progressing(format!("{actual} of {desired} nodes {state}")))
    };
    let is_rolling = text(object, "/spec/updateStrategy/type") != "OnDelete";
    let updated = is_rolling.then(|| on_nodes("updated", count(object, "/status/updatedNumberScheduled"))).flatten();
    updated.or_else(|| on_nodes("ready", count(object, "/status/numberReady"))).unwrap_or_else(Assessment::healthy)
}

pub(super) fn job(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    if conditions.when_true("Complete").is_some() {
        return Assessment { finished: Some(true), ..Assessment::healthy() };
    }
    if let Some(condition) = conditions.when_true("Failed") {
        // Without a TTL only a person deletes a failed Job, and that is a request to run it again.
        let has_ttl = object.pointer("/spec/ttlSecondsAfterFinished").is_some_and(|ttl| !ttl.is_null());
        let failed = Assessment::degraded(condition.describe()).because(ProblemReason::JobFailed);
        return Assessment { finished: has_ttl.then_some(false), ..failed };
    }
    if object.pointer("/spec/suspend").and_then(Json::as_bool).unwrap_or(false) {
        return Assessment::healthy();
    }
    let (done, failed) = (count(object, "/status/succeeded"), count(object, "/status/failed"));
    let desired = number(object, "/spec/completions").unwrap_or(1);
    Assessment::progressing(format!("has no condition Complete yet: {done} of {desired} succeeded, {failed} failed"))
}

fn inspect(object: &Json) -> Option<Finding> {
    let (pod, redactor) = (Pod::read(object)?, Redactor::of(object));
    Inspector { pod: &pod, names_pod: false, redactor: redactor.as_ref(), now: None }.inspect()
}

pub(super) fn pod(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    match text(object, "/status/phase") {
        "Succeeded" => return Assessment::healthy(),
        "Failed" => {
            let exit = inspect(object).filter(|finding| finding.cause.is_exit());
            let message = match &exit {
                Some(exit) => truncate_message(&format!("phase Failed: {}", exit.message)),
                None => format!("phase Failed {}", text(object, "/status/reason")).trim_end().to_owned(),
            };
            let reason = exit.map_or(ProblemReason::PodFailed, |exit| exit.cause.reason());
            return Assessment::degraded(message).because(reason);
        }
        _ => {}
    }
    let mut containers = ["/status/initContainerStatuses", "/status/containerStatuses"]
        .into_iter()
        .filter_map(|pointer| object.pointer(pointer).and_then(Json::as_array))
        .flatten();
    if containers.any(|container| FATAL_WAITING_REASONS.contains(&text(container, "/state/waiting/reason")))
        && let Some(finding) = inspect(object)
    {
        return Assessment::degraded(finding.message).because(finding.cause.reason());
    }
    match conditions.get("PodScheduled").filter(|condition| condition.status == "False") {
        Some(condition) => Assessment::progressing(condition.describe()).because(ProblemReason::Unschedulable),
        None => conditions.must_be_true("Ready"),
    }
}

/// A hook Pod runs to completion. It is Degraded only once it has ended, because a Degraded hook may be deleted.
pub(super) fn hook_pod(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    let found = pod(object, conditions);
    match text(object, "/status/phase") {
        "Succeeded" => Assessment { finished: Some(true), ..found },
        // Like a failed Job, it runs again when it is deleted.
        "Failed" => found.because(ProblemReason::JobFailed),
        _ if found.message.is_empty() => Assessment::progressing("hook has not finished"),
        _ => {
            // The end of a full message is its cause.
            let prefixed = format!("hook has not finished: {}", found.message);
            let message =
                if prefixed.len() <= proto_model::limits::PROBLEM_BYTES_MAX { prefixed.into() } else { found.message };
            Assessment { reason: found.reason, ..Assessment::progressing(message) }
        }
    }
}
