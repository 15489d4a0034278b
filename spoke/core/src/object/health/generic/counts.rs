//! Reads the replica counts of custom workloads.

use serde_json::Value as Json;

use super::super::{Assessment, number, text};

/// The ready and the wanted count, as the built-in workloads name them.
const PAIRS: [(&str, &str); 3] = [
    ("/status/readyReplicas", "/status/replicas"),
    ("/status/availableReplicas", "/status/replicas"),
    ("/status/numberReady", "/status/desiredNumberScheduled"),
];
/// Fields with a value such as `1/3`.
const RATIOS: [&str; 4] =
    ["/status/ready", "/status/readyReplicas", "/status/tasksReady", "/status/scale/statusReplicas"];

/// The ready and the wanted count.
pub(super) fn read(object: &Json) -> Option<(i64, i64)> {
    // In a pool such as an Agones Fleet, a replica in use no longer counts as ready.
    if object["status"].get("allocatedReplicas").is_some() {
        return None;
    }
    let pair = PAIRS.into_iter().find_map(|(ready, wanted)| number(object, ready).zip(number(object, wanted)));
    pair.or_else(|| {
        let (ready, wanted) = RATIOS.into_iter().find_map(|pointer| text(object, pointer).split_once('/'))?;
        ready.parse().ok().zip(wanted.parse().ok())
    })
}

pub(super) fn shortfall(object: &Json) -> Option<Assessment> {
    let Some((ready, wanted)) = read(object) else {
        // A count of zero ready replicas is often left out.
        let unavailable = number(object, "/status/unavailableReplicas").filter(|count| *count > 0)?;
        return Some(Assessment::progressing(format!("unavailableReplicas is {unavailable}")));
    };
    (ready < wanted).then(|| Assessment::progressing(format!("{ready} of {wanted} ready")))
}
