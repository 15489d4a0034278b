//! Health rules for Pods and the built-in workload kinds.

use serde_json::Value as Json;

use super::conditions::Conditions;
use super::{Assessment, number, text};

// Waiting reasons of a container that will not start without intervention.
const FATAL_WAITING_REASONS: [&str; 6] = [
    "CrashLoopBackOff",
    "ImagePullBackOff",
    "ErrImagePull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];

fn count(object: &Json, pointer: &str) -> i64 {
    number(object, pointer).unwrap_or(0)
}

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
    if let Some(condition) = conditions.get("Progressing")
        && condition.reason == "ProgressDeadlineExceeded"
    {
        return Assessment::degraded(condition.describe());
    }
    let updated = count(object, "/status/updatedReplicas");
    let shortfall = first_shortfall(desired, &[("updated", updated)]);
    let shortfall = shortfall.or_else(|| {
        let old = count(object, "/status/replicas") - updated;
        (old > 0).then(|| Assessment::progressing(format!("{old} old replicas pending termination")))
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
        // ReplicaFailure explains the shortfall, for example a quota or a webhook.
        Some(shortfall) => conditions
            .when_true("ReplicaFailure")
            .map_or(shortfall, |condition| Assessment::progressing(condition.describe())),
    }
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
    (actual > desired).then(|| Assessment::progressing(format!("{} replicas pending termination", actual - desired)))
}

pub(super) fn replica_set(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    if !is_observed(object) {
        return not_observed();
    }
    if let Some(condition) = conditions.when_true("ReplicaFailure") {
        return Assessment::progressing(condition.describe());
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
        return Assessment { finished: has_ttl.then_some(false), ..Assessment::degraded(condition.describe()) };
    }
    if object.pointer("/spec/suspend").and_then(Json::as_bool).unwrap_or(false) {
        return Assessment::healthy();
    }
    let (done, failed) = (count(object, "/status/succeeded"), count(object, "/status/failed"));
    let desired = number(object, "/spec/completions").unwrap_or(1);
    Assessment::progressing(format!("has no condition Complete yet: {done} of {desired} succeeded, {failed} failed"))
}

pub(super) fn pod(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    match text(object, "/status/phase") {
        "Succeeded" => return Assessment::healthy(),
        "Failed" => {
            let reason = text(object, "/status/reason");
            return Assessment::degraded(format!("phase Failed {reason}").trim_end().to_owned());
        }
        _ => {}
    }
    let containers = ["/status/initContainerStatuses", "/status/containerStatuses"]
        .into_iter()
        .filter_map(|pointer| object.pointer(pointer).and_then(Json::as_array))
        .flatten();
    for container in containers {
        let reason = text(container, "/state/waiting/reason");
        if FATAL_WAITING_REASONS.contains(&reason) {
            let name = text(container, "/name");
            return Assessment::degraded(format!("container {name} is waiting: {reason}"));
        }
    }
    match conditions.get("PodScheduled").filter(|condition| condition.status == "False") {
        Some(condition) => Assessment::progressing(condition.describe()),
        None => conditions.must_be_true("Ready"),
    }
}

/// A hook Pod runs to completion. It is Degraded only once it has ended, because a Degraded hook may be deleted.
pub(super) fn hook_pod(object: &Json, conditions: &Conditions<'_>) -> Assessment {
    let found = pod(object, conditions);
    match text(object, "/status/phase") {
        "Succeeded" => Assessment { finished: Some(true), ..found },
        // Like a failed Job, it runs again when it is deleted.
        "Failed" => found,
        _ if found.message.is_empty() => Assessment::progressing("hook has not finished"),
        _ => Assessment::progressing(proto_model::report::truncate_message(&format!(
            "hook has not finished: {}",
            found.message
        ))),
    }
}
