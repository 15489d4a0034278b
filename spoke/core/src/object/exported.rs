//! Names the fields of an object from `kubectl get -o yaml` that an API server generated, and refuses in a manifest.

use proto_model::GroupKind;
use serde_json::Value as Json;

use super::live::{Failure, Reason};

const JOB_LABELS: [&str; 4] =
    ["controller-uid", "batch.kubernetes.io/controller-uid", "job-name", "batch.kubernetes.io/job-name"];

/// The rejection with the fields to remove; `None` if it has another cause.
pub(crate) fn with_remedy(kind: &GroupKind, manifest: &Json, failure: &Failure) -> Option<String> {
    if failure.is_admission_denial || !matches!(failure.reason, Reason::Invalid | Reason::Forbidden) {
        return None;
    }
    let mentions = |parts: &[&str]| parts.iter().any(|part| failure.message.contains(part));
    let spec = &manifest["spec"];
    let mut fields = match (kind.group.as_str(), kind.kind.as_str()) {
        ("batch", "Job") if mentions(&["selector", "labels"]) => of_job(spec),
        ("", "Service") if mentions(&["clusterIP", "odePort"]) => of_service(spec, mentions(&["allocated"])),
        ("", "Pod") if mentions(&["priority", "Overhead", "ephemeralContainers", "PreemptionPolicy"]) => {
            present(spec, "spec", &["priority", "preemptionPolicy", "overhead", "ephemeralContainers"])
        }
        _ => Vec::new(),
    };
    if mentions(&["deletionGracePeriodSeconds"]) {
        fields.extend(present(&manifest["metadata"], "metadata", &["deletionGracePeriodSeconds"]));
    }
    (!fields.is_empty())
        .then(|| format!("has fields that an API server generated; remove {}: {failure}", fields.join(", ")))
}

fn present(parent: &Json, path: &str, names: &[&str]) -> Vec<String> {
    names.iter().filter(|name| !parent[name].is_null()).map(|name| format!("{path}.{name}")).collect()
}

fn of_job(spec: &Json) -> Vec<String> {
    let has_generated = |labels: &Json| JOB_LABELS.iter().any(|label| !labels[label].is_null());
    let mut fields = Vec::new();
    if spec["manualSelector"] == true {
        return fields;
    }
    if has_generated(&spec["selector"]["matchLabels"]) {
        fields.push("spec.selector".to_owned());
    }
    if has_generated(&spec["template"]["metadata"]["labels"]) {
        fields.push("the template's controller-uid and job-name labels".to_owned());
    }
    fields
}

/// People also choose an address or a port, but they seldom write `clusterIPs` or `internalTrafficPolicy`.
fn of_service(spec: &Json, is_taken: bool) -> Vec<String> {
    let has_address = spec["clusterIPs"][0].as_str().is_some_and(|address| address != "None");
    if !(has_address || is_taken && !spec["internalTrafficPolicy"].is_null()) {
        return Vec::new();
    }
    let mut fields = if has_address { present(spec, "spec", &["clusterIP", "clusterIPs"]) } else { Vec::new() };
    fields.extend(present(spec, "spec", &["healthCheckNodePort"]));
    if spec["ports"].as_array().into_iter().flatten().any(|port| !port["nodePort"].is_null()) {
        fields.push("any nodePort that you did not choose".to_owned());
    }
    fields
}
