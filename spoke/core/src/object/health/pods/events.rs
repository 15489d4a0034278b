//! Explains a Pending Pod by its Events. Its status names no missing volume source, and no autoscaler.

use proto_model::decrypted::Redactor;
use proto_model::time::parse_unix_secs;
use serde_json::Value as Json;

use super::{Cause, Finding};
use crate::limits;
use crate::object::health::text;
use crate::object::pod::Pod;

/// With these reasons, the cluster autoscaler and Karpenter announce a node for a Pod.
const NODE_IS_COMING: [&str; 2] = ["TriggeredScaleUp", "Nominated"];

/// Whether the Events of a Pod can show that it will not start by itself.
pub(super) fn may_explain(pod: &Pod, cause: Cause, is_outage: bool, now: u64) -> bool {
    if pod.not_ready_since().is_none_or(|since| now < since + limits::POD_EVENTS_CHECK_SECS) {
        return false;
    }
    match cause {
        // The kubelet mounts the volumes before it creates the sandbox.
        Cause::Starting => {
            !pod.spec.node_name.is_empty()
                && !pod.configuration().is_empty()
                && pod.condition("PodReadyToStartContainers").is_none_or(|sandbox| sandbox.status != "True")
        }
        // Not while it is gated, preempts other Pods, or waits for a volume that is being provisioned.
        Cause::Unschedulable => {
            let is_refused = pod
                .condition("PodScheduled")
                .is_some_and(|scheduled| scheduled.reason == "Unschedulable" && !scheduled.message.contains("unbound"));
            is_outage && is_refused && pod.status.nominated_node_name.is_empty()
        }
        _ => false,
    }
}

/// `events` are those of the finding's Pod.
pub(super) fn explain(finding: &mut Finding, events: &[&Json], redactor: Option<&Redactor>, now: u64) {
    if finding.cause == Cause::Unschedulable {
        finding.fits_no_node = events.iter().all(|event| !NODE_IS_COMING.contains(&text(event, "/reason")));
    } else if let Some(missing) = events.iter().find_map(|event| missing_source(event, now)) {
        let missing = redactor.map_or_else(|| missing.to_owned(), |redactor| redactor.redact(missing));
        let (since, is_outdated) = (finding.since, finding.is_outdated);
        *finding =
            Finding { since, is_outdated, ..Finding::of_pod(Cause::Config, &finding.pod, "FailedMount", &missing) };
    }
}

/// Such as `secret "broker-tls" not found`.
fn missing_source(event: &Json, now: u64) -> Option<&str> {
    let seen_at = parse_unix_secs(text(event, "/lastTimestamp"))?;
    if event["reason"] != "FailedMount" || seen_at + limits::MOUNT_RETRY_SECS_MAX < now {
        return None;
    }
    let (_, cause) = text(event, "/message").split_once(" : ")?;
    (cause.contains("\" not found") || cause.contains("references non-existent")).then_some(cause)
}
