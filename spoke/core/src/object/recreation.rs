//! Lets a dry-run test the creation of an object that already exists.

use proto_model::{Digest, Identity};
use serde_json::Value as Json;

use super::live::{Failure, Reason};

/// Renames a manifest so that a dry-run treats it as a creation.
pub(crate) fn as_new_object(bundle: &str, identity: &Identity, mut manifest: Json) -> Json {
    let digest = Digest::of_parts([bundle.as_bytes(), identity.name.as_bytes()]);
    manifest["metadata"]["name"] = format!("drover-{}", digest.short()).into();
    without_claims(identity, manifest)
}

/// Removes the values that only one object may have, because the existing one still holds them.
pub(crate) fn without_claims(identity: &Identity, mut manifest: Json) -> Json {
    if identity.kind.is("scheduling.k8s.io", "PriorityClass") && manifest["globalDefault"] == true {
        manifest["globalDefault"] = false.into();
    }
    if identity.kind.is("", "Service")
        && let Some(spec) = manifest.get_mut("spec").and_then(Json::as_object_mut)
    {
        // A headless Service must stay headless.
        if spec.get("clusterIP").is_some_and(|address| address != "None") {
            spec.remove("clusterIP");
            spec.remove("clusterIPs");
        }
        spec.remove("healthCheckNodePort");
        let ports = spec.get_mut("ports").and_then(Json::as_array_mut).into_iter().flatten();
        for port in ports.filter_map(Json::as_object_mut) {
            port.remove("nodePort");
        }
    }
    manifest
}

/// Whether a creation was refused only because a quota counts the existing object, whose deletion makes room.
///
/// Quota is the last admission check, so all others have passed. The API server names only the first full quota, which is
/// not enough for an object that also uses CPU, storage or ports.
pub(crate) fn lacks_only_its_own_slot(identity: &Identity, manifest: &Json, failure: &Failure) -> bool {
    let has_ports = ["NodePort", "LoadBalancer"].iter().any(|kind| manifest["spec"]["type"] == *kind);
    let uses_more = ["Pod", "PersistentVolumeClaim", "ResourceClaim"].contains(&&*identity.kind.kind)
        || identity.kind.is("", "Service") && has_ports;
    let amounts = failure.message.split_once(", used: ").and_then(|(_, rest)| rest.split_once(", limited: "));
    failure.reason == Reason::Quota && !uses_more && amounts.is_some_and(|(used, limit)| used == limit)
}
