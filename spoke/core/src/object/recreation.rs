//! Lets a dry-run test the creation of an object that already exists.

use proto_model::{Digest, Identity};
use serde_json::Value as Json;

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
