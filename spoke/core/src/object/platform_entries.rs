//! Keeps the entries that AKS and OpenShift append to atomic lists.
//!
//! Such a list has one owner, so an update sends Git's entries together with the platform's. That can remove the platform from
//! `managedFields`, so an annotation records that the entries are not from an earlier commit.

use proto_model::object;
use serde_json::{Value as Json, json};

use crate::object::managed_fields;

const ANNOTATION: &str = "drover.dev/platform-entries";
const AKS: &str = "admissionsenforcer";
const OPENSHIFT: [&str; 2] = ["openshift.io/image-registry-pull-secrets", "openshift-controller-manager"];

pub(crate) fn is_platform(manager: &str) -> bool {
    manager == AKS || OPENSHIFT.iter().any(|prefix| manager.starts_with(prefix))
}

/// AKS excludes its own namespaces from every webhook.
pub(crate) fn keep_namespace_exclusions(manifest: &mut Json, live: &Json) {
    let is_exclusion = |entry: &Json| {
        *entry == json!({"key": "control-plane", "operator": "NotIn", "values": ["true"]})
            || *entry == json!({"key": "control-plane", "operator": "DoesNotExist"})
            || entry["key"] == "kubernetes.azure.com/managedby"
    };
    if object::annotation(manifest, "admissions.enforcer/disabled")
        .or(object::label(manifest, "admissions.enforcer/disabled"))
        == Some("true")
    {
        return;
    }
    let mut has_kept = false;
    for webhook in manifest.get_mut("webhooks").and_then(Json::as_array_mut).into_iter().flatten() {
        let mut all = live["webhooks"].as_array().into_iter().flatten();
        let Some(current) = all.find(|other| other["name"] == webhook["name"]) else { continue };
        let selector = &webhook["namespaceSelector"];
        if (selector.is_object() || selector.is_null() && has_kept_before(live))
            && let Some(list) = merged(
                &selector["matchExpressions"],
                &current["namespaceSelector"]["matchExpressions"],
                live,
                is_exclusion,
            )
        {
            webhook["namespaceSelector"]["matchExpressions"] = list;
            has_kept = true;
        }
    }
    if has_kept {
        annotate(manifest);
    }
}

/// OpenShift gives every ServiceAccount a pull secret for its internal registry.
pub(crate) fn keep_pull_secret(manifest: &mut Json, live: &Json) {
    let is_internal = |entry: &Json| entry["name"].as_str().is_some_and(|name| name.contains("-dockercfg-"));
    if (manifest["imagePullSecrets"].is_array() || has_kept_before(live))
        && let Some(list) = merged(&manifest["imagePullSecrets"], &live["imagePullSecrets"], live, is_internal)
    {
        manifest["imagePullSecrets"] = list;
        annotate(manifest);
    }
}

/// If so, a list that Git has dropped must still be sent, to take Git's entries out.
fn has_kept_before(live: &Json) -> bool {
    object::annotation(live, ANNOTATION).is_some()
}

fn annotate(manifest: &mut Json) {
    manifest["metadata"]["annotations"][ANNOTATION] = "kept".into();
}

/// Git's list with the platform's entries of the `current` one; `None` if there are none.
fn merged(desired: &Json, current: &Json, live: &Json, is_appended: impl Fn(&Json) -> bool) -> Option<Json> {
    if !has_kept_before(live) && !managed_fields::entries(live).any(|entry| is_platform(entry.manager())) {
        return None;
    }
    let desired = desired.as_array().map_or(&[][..], Vec::as_slice);
    let appended =
        Vec::from_iter(current.as_array()?.iter().filter(|entry| is_appended(entry) && !desired.contains(entry)));
    (!appended.is_empty()).then(|| desired.iter().chain(appended).cloned().collect())
}
