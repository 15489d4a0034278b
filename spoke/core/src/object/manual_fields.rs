//! Finds fields that users added with kubectl, from `managedFields` alone.
//!
//! Controllers have their own field managers, and fields from mutating webhooks have none, so neither counts.

use proto_model::{annotations, json_pointer};
use serde_json::Value as Json;

use crate::limits;
use crate::object::live::FieldPath;
use crate::object::managed_fields::{entries_of, is_owned_by_bundle, value_at};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

pub(crate) fn find(metadata: &Json) -> Vec<FieldPath> {
    let mut found = Vec::new();
    for entry in entries_of(metadata).filter(|entry| entry.subresource().is_empty()) {
        let last_applied: Option<Json> = match entry.manager() {
            // The creator of an adopted object also owns every server default.
            "kubectl-create" | "kubectl-expose" | "kubectl-run" | "kubectl-rollout" => continue,
            // It may be the creator too, so only the fields of the applied file count.
            "kubectl-client-side-apply" => {
                let text = metadata["annotations"][LAST_APPLIED].as_str().unwrap_or_default();
                Some(serde_json::from_str(text).unwrap_or_default())
            }
            manager if manager == "kubectl" || manager.starts_with("kubectl-") => None,
            _ => continue,
        };
        let mut paths = Vec::new();
        collect(metadata, entry.fields().unwrap_or(&Json::Null), &mut Vec::new(), &mut paths);
        let is_in =
            |file: &Json, path: &FieldPath| path.iter().try_fold(file, |value, step| value_at(value, step)).is_some();
        found.extend(paths.into_iter().filter(|path| last_applied.as_ref().is_none_or(|file| is_in(file, path))));
    }
    found.truncate(limits::MANUAL_FIELDS_MAX);
    found
}

/// Collects the outermost fields that the entry created and no bundle owns.
fn collect(metadata: &Json, fields: &Json, path: &mut FieldPath, found: &mut Vec<FieldPath>) {
    for (step, children) in fields.as_object().into_iter().flatten().filter(|(step, _)| *step != ".") {
        path.push(step.clone());
        // Others may have added keys to a map or items to a list that a person created.
        let has_items = children.as_object().is_some_and(|children| children.keys().any(|step| step.starts_with("k:")));
        let is_container = has_items || matches!(step.as_str(), "f:labels" | "f:annotations") || path.len() == 1;
        let is_leaf = children.as_object().is_none_or(serde_json::Map::is_empty);
        let is_whole = (is_leaf || children.get(".").is_some()) && !is_container;
        if !is_exempt(path) {
            if is_whole && !is_owned_by_bundle(metadata, path) {
                found.push(path.clone());
            } else {
                collect(metadata, children, path, found);
            }
        }
        path.pop();
    }
}

/// Exempts bookkeeping, Drover's own annotations, and a replica count that Git does not set.
fn is_exempt(path: &[String]) -> bool {
    let names: Vec<&str> = path.iter().map(|step| step.strip_prefix("f:").unwrap_or(step)).collect();
    match names.as_slice() {
        ["status"] | ["spec", "replicas"] | ["metadata", "finalizers" | "ownerReferences"] => true,
        [.., "annotations" | "labels", key] => {
            let prefixes =
                ["kubectl.kubernetes.io/", "kubernetes.io/change-cause", "drover.dev/", "kustomize.toolkit.fluxcd.io/"];
            prefixes.iter().any(|prefix| key.starts_with(prefix)) || annotations::POLICY_ANNOTATIONS.contains(key)
        }
        _ => false,
    }
}

/// Whether a field and an ignored JSON pointer overlap. Field paths have no list positions, so a position matches every item.
pub(crate) fn is_covered(path: &[String], pointer: &str) -> bool {
    pointer.split('/').skip(1).zip(path).all(|(segment, step)| match step.strip_prefix("f:") {
        _ if segment == "*" => true,
        Some(name) => name == json_pointer::key(segment),
        None => segment.parse::<usize>().is_ok(),
    })
}

/// The message for a report. It names fields and never their values.
pub(crate) fn describe<'a>(paths: impl Iterator<Item = &'a FieldPath>) -> String {
    let pointer =
        |path: &FieldPath| path.iter().flat_map(|step| ["/", step.strip_prefix("f:").unwrap_or("*")]).collect();
    let pointers: Vec<String> = paths.map(pointer).collect();
    format!(
        "has fields that were added with kubectl; add them to Git, list them in `ignore`, or set `drift: strict` to remove them: {}",
        pointers.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(manager: &str, fields: Json) -> Vec<String> {
        let ours = json!({"manager": "drover/main/web", "fieldsV1": {"f:data": {"f:a": {}}}});
        let metadata = json!({
            "annotations": {LAST_APPLIED: r#"{"data": {"b": "1"}}"#},
            "managedFields": [ours, {"manager": manager, "fieldsV1": fields}],
        });
        find(&metadata).iter().map(|path| path.join(" ")).collect()
    }

    #[test]
    fn finds_only_fields_added_with_kubectl() {
        let data = || json!({"f:data": {"f:a": {}, "f:b": {}, "f:c": {}}});
        assert_eq!(found("kubectl-edit", data()), ["f:data f:b", "f:data f:c"]);
        assert_eq!(found("kubectl-client-side-apply", data()), ["f:data f:b"]);
        for manager in ["kube-controller-manager", "kubectl-create", "kubectl-rollout"] {
            assert!(found(manager, data()).is_empty(), "{manager}");
        }
        let annotations = json!({"f:metadata": {"f:annotations": {".": {}, "f:drover.dev/prune": {}, "f:team": {}}}});
        assert_eq!(found("kubectl-annotate", annotations), ["f:metadata f:annotations f:team"]);
    }

    #[test]
    fn ignored_fields_are_covered() {
        let path = ["f:containers", r#"k:{"name":"app"}"#, "f:resources", "f:limits"].map(String::from);
        assert!(
            is_covered(&path, "/containers/*/resources") && is_covered(&path, "/containers/0/resources/limits/cpu")
        );
        assert!(!is_covered(&path, "/containers/*/env"));
    }
}
