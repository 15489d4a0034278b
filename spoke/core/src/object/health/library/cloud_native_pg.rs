//! The states of a CloudNativePG cluster.

use proto_model::object::annotation;
use serde_json::Value as Json;

use super::super::{count, text};

pub(super) const FAILED_PHASES: &[&str] = &[
    "Failing over",
    "Waiting for user action",
    "Unable to create required cluster objects",
    "Cluster cannot proceed to reconciliation due to an unknown plugin being required",
    "Cluster cannot proceed to reconciliation due to an error while interacting with plugins",
    "Cluster cannot execute instance online upgrade due to missing architecture binary",
    "Invalid cluster definition",
    "Cluster has incomplete or invalid image catalog",
    "Cluster is unrecoverable and needs manual intervention",
    "Cluster is in an unrecoverable state, needs manual intervention",
];
const ALL_INSTANCES: &str = "*";

/// Whether fencing alone keeps it from being ready. The Pod of a fenced instance runs, but PostgreSQL is shut down. The operator
/// waits for that Pod, and meanwhile updates neither the phase nor the condition Ready.
pub(crate) fn is_fenced(object: &Json) -> bool {
    let list = annotation(object, "cnpg.io/fencedInstances").unwrap_or_default();
    let fenced: Vec<String> = serde_json::from_str(list).unwrap_or_default();
    // The operator fences such a replica by itself.
    let has_diverged = object["status"]["divergedInstances"].as_object().is_some_and(|all| !all.is_empty());
    if has_diverged || FAILED_PHASES.contains(&text(object, "/status/phase")) {
        return false;
    }
    if fenced.iter().any(|name| name == ALL_INSTANCES) {
        return true;
    }
    let instances = object["status"]["instanceNames"].as_array().into_iter().flatten();
    let stopped = instances.filter(|instance| fenced.iter().any(|name| *instance == name)).count();
    let unready = count(object, "/status/instances") - count(object, "/status/readyInstances");
    stopped > 0 && i64::try_from(stopped).is_ok_and(|stopped| unready <= stopped)
}
