//! Explains why the spoke's Pod does not run, from the status of the Deployment and its Pods. Does no I/O.

use proto_model::limits;
use serde_json::Value as Json;

use crate::failure::Failure;
use crate::manifests::TOKEN_CHECKSUM;

const LOGS: &str = "`kubectl -n drover-system logs deploy/drover-spoke`";

/// With a `checksum`, ignores the Pods of earlier attempts, which have another token. `flag` is the prefix of the
/// caller's flags for the image and the tolerations, such as `--`.
pub fn diagnose(deployment: &Json, pods: &Json, checksum: Option<&str>, flag: &str) -> Option<Failure> {
    let is_current = |pod: &&Json| {
        let metadata = &pod["metadata"];
        metadata["deletionTimestamp"].is_null()
            && checksum.is_none_or(|checksum| metadata["annotations"][TOKEN_CHECKSUM] == checksum)
    };
    let mut pods = items(&pods["items"]).filter(is_current).peekable();
    if pods.peek().is_some() {
        return pods.find_map(|pod| of_pod(pod, flag));
    }
    let cause = text(&condition(deployment, "ReplicaFailure", "True")?["message"]);
    let message = format!("the Pod cannot be created: {cause}; allow it in that policy or quota");
    Some(Failure::new("Pod", &message).final_after(limits::JOIN_SETTLE_SECS))
}

fn of_pod(pod: &Json, flag: &str) -> Option<Failure> {
    if let Some(unscheduled) = condition(pod, "PodScheduled", "False") {
        let cause = text(&unscheduled["message"]).trim_end_matches('.');
        let message = format!("no node can run the Pod: {cause}; add or free a node, or pass {flag}tolerate");
        return Some(Failure::new("scheduling", &message).final_after(limits::JOIN_SCHEDULING_SECS));
    }
    let status = &pod["status"];
    items(&status["initContainerStatuses"])
        .chain(items(&status["containerStatuses"]))
        .find_map(|status| of_container(status, flag))
}

fn of_container(status: &Json, flag: &str) -> Option<Failure> {
    let waiting = &status["state"]["waiting"];
    let (reason, cause) = (text(&waiting["reason"]), text(&waiting["message"]));
    match reason {
        "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => {
            let image = text(&status["image"]);
            let message = format!("cannot pull {image}: {cause}; check {flag}image, or pass {flag}image-pull-secret");
            Some(Failure::new("image", &message).final_if(reason != "ErrImagePull"))
        }
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            let message =
                format!("the container cannot start: {cause}; check that {flag}image is a drover-spoke image");
            Some(Failure::new("Pod", &message).final_after(limits::JOIN_SETTLE_SECS))
        }
        "CrashLoopBackOff" => Some(crash(&status["lastState"]["terminated"])),
        _ => {
            let terminated = status["state"].get("terminated")?;
            Some(crash(terminated).final_if(status["restartCount"].as_u64() > Some(0)))
        }
    }
}

/// The termination message is the end of the log, whose last line is the spoke's fatal error.
fn crash(terminated: &Json) -> Failure {
    let mut lines = text(&terminated["message"]).lines().filter(|line| !line.trim().is_empty());
    let usage_error = lines.clone().find(|line| line.starts_with("error: "));
    let line = usage_error.or(lines.next_back()).unwrap_or(text(&terminated["reason"]));
    let cause = line.split_once(" ERROR ").map_or(line, |(_, message)| message);
    let step = if cause.starts_with("RBAC ") { "RBAC" } else { "Pod" };
    Failure::new(step, &format!("the spoke exited with code {}: {cause}; see {LOGS}", terminated["exitCode"]))
}

fn condition<'a>(object: &'a Json, kind: &str, status: &str) -> Option<&'a Json> {
    items(&object["status"]["conditions"]).find(|one| one["type"] == kind && one["status"] == status)
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    fn pods(status: Json) -> Json {
        json!({"items": [{"metadata": {"annotations": {TOKEN_CHECKSUM: "new"}}, "status": status}]})
    }

    fn verdict(deployment: &Json, pods: &Json) -> Option<(String, Option<u64>)> {
        diagnose(deployment, pods, Some("new"), "--").map(|one| (one.step, one.patience.map(|time| time.as_secs())))
    }

    #[test]
    fn waits_only_for_causes_that_can_pass() {
        let waiting = |reason: &str| pods(json!({"containerStatuses": [{"state": {"waiting": {"reason": reason}}}]}));
        assert_eq!(verdict(&Json::Null, &waiting("ContainerCreating")), None);
        assert_eq!(verdict(&Json::Null, &waiting("ErrImagePull")), Some(("image".into(), None)));
        assert_eq!(verdict(&Json::Null, &waiting("ImagePullBackOff")), Some(("image".into(), Some(0))));
        assert_eq!(diagnose(&Json::Null, &waiting("ImagePullBackOff"), Some("newer"), "--"), None);
        let pending = pods(json!({"conditions": [{"type": "PodScheduled", "status": "False"}]}));
        assert_eq!(verdict(&Json::Null, &pending), Some(("scheduling".into(), Some(limits::JOIN_SCHEDULING_SECS))));
        let rejected = json!({"status": {"conditions": [{"type": "ReplicaFailure", "status": "True"}]}});
        assert_eq!(verdict(&rejected, &Json::Null), Some(("Pod".into(), Some(limits::JOIN_SETTLE_SECS))));
    }

    #[test]
    fn crash_quotes_the_fatal_error_as_plain_text() {
        let of = |log: &str| crash(&json!({"exitCode": 1, "message": log}));
        let denied = of("2026-01-01T00:00:00Z  INFO started\n2026-01-01T00:00:01Z ERROR RBAC denies \u{1b}[2J it\n\n");
        assert_eq!(denied.step, "RBAC");
        assert!(denied.message.contains("code 1: RBAC denies") && !denied.message.contains('\u{1b}'), "{denied}");
        let too_old = of("error: unexpected argument '--identity' found\n\nFor more information, try '--help'.\n");
        assert!(too_old.step == "Pod" && too_old.message.contains("'--identity'"), "{too_old}");
    }
}
