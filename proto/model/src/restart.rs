//! Predicts whether a change to a workload replaces its Pods.

use serde_json::Value as Json;

use crate::object;

/// Whether applying `after` over `before` makes a controller replace running Pods. Both must be
/// [stamped](crate::bind::stamp).
#[must_use]
pub fn replaces_pods(before: &Json, after: &Json) -> bool {
    let spec = &after["spec"];
    let is_idle = spec["replicas"] == 0 || before["spec"]["replicas"] == 0;
    let is_manual = spec["paused"] == true || spec["updateStrategy"]["type"] == "OnDelete";
    crate::bind::is_workload(after)
        && object::identity(before).ok().map(|old| old.name) == object::identity(after).ok().map(|new| new.name)
        && before["spec"]["template"] != spec["template"]
        && !is_idle
        && !is_manual
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_new_template_of_a_rolling_workload_replaces_pods() {
        let object = |kind: &str, spec: Json| json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec});
        for (kind, spec, expected) in [
            ("Deployment", json!({"template": 2}), true),
            ("DaemonSet", json!({"template": 2}), true),
            ("ReplicaSet", json!({"template": 2}), false),
            ("Deployment", json!({"template": 1, "replicas": 5}), false),
            ("Deployment", json!({"template": 2, "replicas": 0}), false),
            ("Deployment", json!({"template": 2, "paused": true}), false),
            ("StatefulSet", json!({"template": 2, "updateStrategy": {"type": "OnDelete"}}), false),
        ] {
            let after = object(kind, spec);
            assert_eq!(replaces_pods(&object(kind, json!({"template": 1})), &after), expected, "{after}");
        }
    }
}
