//! Health functions for Argo Rollouts and Flagger Canaries, which are Healthy only once their newest revision is promoted.

use proto_model::object::annotation;
use proto_model::plural::counted;
use proto_model::report::truncate_message;
use serde_json::Value as Json;

use super::super::conditions::Conditions;
use super::super::signal::CanaryStatus;
use super::super::{Assessment, count, number, text};
use super::custom::first_shortfall;

/// An Argo Rollout.
pub(super) fn rollout(object: &Json, conditions: &Conditions<'_>) -> Option<Assessment> {
    if let Some(lag) = rollout_lag(object).or_else(|| workload_lag(object)) {
        return Some(lag);
    }
    if let Some(condition) = conditions.when_true("InvalidSpec") {
        return Some(Assessment::degraded(condition.describe()));
    }
    let stopped = conditions.get("Progressing").filter(|condition| {
        ["RolloutAborted", "ProgressDeadlineExceeded"].contains(&condition.reason) && condition.status != "True"
    });
    if let Some(condition) = stopped {
        return Some(Assessment::degraded(condition.describe()));
    }
    if text(object, "/status/phase") == "Degraded" {
        return Some(Assessment::degraded(truncate_message(&format!(
            "phase is Degraded: {}",
            text(object, "/status/message")
        ))));
    }
    let step = rollout_step(object);
    if step.is_some() && object["status"]["abort"] == true {
        return Some(Assessment::degraded("is aborted"));
    }
    let pause = object["status"]["pauseConditions"][0]["reason"].as_str();
    if let Some(pause) = pause.or((object["spec"]["paused"] == true).then_some("spec.paused")) {
        let message = format!("{}; paused before its promotion: {pause}", step?.message);
        return Some(Assessment::progressing(truncate_message(&message)));
    }
    match (step, rollout_count(object)) {
        (Some(step), Some(count)) => {
            Some(Assessment { message: format!("{}: {}", step.message, count.message).into(), ..step })
        }
        (step, count) => step.or(count),
    }
}

/// Rollouts store the observed generation as a string, and old versions store a hash instead.
fn rollout_lag(object: &Json) -> Option<Assessment> {
    let generation = number(object, "/metadata/generation")?;
    let field = object.pointer("/status/observedGeneration");
    let observed = match field {
        Some(Json::String(text)) => text.parse().ok(),
        other => other.and_then(Json::as_i64),
    };
    match (field, observed) {
        (None, _) => Some(Assessment::progressing("has not been observed by its controller yet")),
        (_, Some(observed)) if observed < generation => Some(Assessment::progressing(format!(
            "its controller has not observed generation {generation} yet (last observed: {observed})"
        ))),
        _ => None,
    }
}

/// The controller copies the generation of a `workloadRef` into an annotation before it acts on it.
fn workload_lag(object: &Json) -> Option<Assessment> {
    let generation: i64 = annotation(object, "rollout.argoproj.io/workload-generation")?.parse().ok()?;
    let observed: i64 = text(object, "/status/workloadObservedGeneration").parse().ok()?;
    (observed < generation)
        .then(|| Assessment::progressing("its controller has not observed the change of its workload yet"))
}

fn rollout_count(object: &Json) -> Option<Assessment> {
    let desired = number(object, "/spec/replicas").unwrap_or(1);
    let updated = count(object, "/status/updatedReplicas");
    let old = count(object, "/status/replicas") - updated;
    // With traffic routing, as with blue-green, old Pods get no traffic and stay for `scaleDownDelaySeconds`.
    let old_pods_serve =
        object.pointer("/spec/strategy/canary").is_some_and(|canary| canary["trafficRouting"].is_null());
    first_shortfall(
        desired,
        "replicas",
        &[("updated", updated), ("available", count(object, "/status/availableReplicas"))],
    )
    .or_else(|| {
        (old_pods_serve && old > 0)
            .then(|| Assessment::progressing(counted(old, "old replica") + " pending termination"))
    })
}

/// Reports a rollout whose newest pods have not been promoted yet.
fn rollout_step(object: &Json) -> Option<Assessment> {
    let newest = text(object, "/status/currentPodHash");
    let stable = match text(object, "/status/stableRS") {
        "" => text(object, "/status/canary/stableRS"),
        stable => stable,
    };
    let description = if object.pointer("/spec/strategy/blueGreen").is_some() {
        if text(object, "/status/blueGreen/activeSelector") != newest {
            "its active service still points to the old replicas"
        } else if !stable.is_empty() && stable != newest {
            "its analysis has not finished yet"
        } else {
            return None;
        }
    } else if stable != newest {
        let step = count(object, "/status/currentStepIndex");
        let steps = object.pointer("/spec/strategy/canary/steps").and_then(Json::as_array).map_or(0, Vec::len);
        return Some(Assessment::progressing(format!("is at step {step} of {steps}")));
    } else {
        return None;
    };
    Some(Assessment::progressing(description))
}

/// A Flagger Canary. A revert to the promoted revision starts no analysis, so the phase stays Failed.
pub(super) fn canary(object: &Json, _: &Conditions<'_>) -> Option<Assessment> {
    let phase = text(object, "/status/phase");
    let message = match text(object, "/status/conditions/0/message") {
        "" => format!("phase is {phase}"),
        message => truncate_message(&format!("phase is {phase}: {message}")),
    };
    // The hashes cover only the Pod template, so they are also equal after a ConfigMap alone has failed.
    let status = CanaryStatus::of(object);
    match phase {
        "Initialized" | "Succeeded" => None,
        "Failed" if status.is_template_promoted && !status.tracks_configs => None,
        "Failed" => Some(Assessment::degraded(message)),
        "" => Some(Assessment::progressing("has no phase yet")),
        _ => Some(Assessment::progressing(message)),
    }
}
