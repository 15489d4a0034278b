//! Recognizes autoscalers and their targets, so that Drover leaves those replica counts to the autoscaler.

use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use crate::object::live::Kind;
use crate::object::managed_fields::entries_of;

/// The autoscaler kinds, at the versions used to list them.
pub(crate) fn kinds() -> [Kind; 2] {
    let kind = |api: &str, kind: &str, version: &str| Kind { kind: GroupKind::of(api, kind), version: version.into() };
    [kind("autoscaling/v2", "HorizontalPodAutoscaler", "v2"), kind("keda.sh/v1alpha1", "ScaledObject", "v1alpha1")]
}

/// The object that an autoscaler, Rollout or Canary scales; `None` for any other manifest.
pub(crate) fn target(identity: &Identity, manifest: &Json) -> Option<Identity> {
    if !kinds().iter().any(|kind| kind.kind == identity.kind) {
        return super::progressive::scaled_workload(identity, manifest);
    }
    let target = manifest.pointer("/spec/scaleTargetRef")?;
    let text = |key: &str| target.get(key).and_then(Json::as_str);
    let (api_version, kind) = (text("apiVersion"), text("kind"));
    // KEDA's defaults.
    let kind = GroupKind::of(api_version.unwrap_or("apps/v1"), kind.unwrap_or("Deployment"));
    Some(Identity { kind, namespace: identity.namespace.clone(), name: text("name")?.to_owned() })
}

/// Whether an autoscaler, as opposed to `kubectl scale`, set a live object's replicas.
pub(crate) fn is_autoscaled(metadata: &Json) -> bool {
    entries_of(metadata).any(|entry| {
        entry.subresource() == "scale"
            && !entry.manager().starts_with("kubectl")
            && entry.fields().is_some_and(|fields| fields["f:spec"].get("f:replicas").is_some())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_the_scale_target() {
        let identity = |api: &str, kind: &str, name: &str| Identity {
            kind: GroupKind::of(api, kind),
            namespace: "shop".into(),
            name: name.into(),
        };
        let hpa = identity("autoscaling/v1", "HorizontalPodAutoscaler", "h");
        let manifest =
            json!({"spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db"}}});
        assert_eq!(target(&hpa, &manifest), Some(identity("apps/v1", "StatefulSet", "db")));
        let keda = identity("keda.sh/v1alpha1", "ScaledObject", "k");
        assert_eq!(
            target(&keda, &json!({"spec": {"scaleTargetRef": {"name": "web"}}})),
            Some(identity("apps/v1", "Deployment", "web"))
        );
        assert_eq!(target(&identity("apps/v1", "Deployment", "web"), &manifest), None);
    }

    #[test]
    fn kubectl_scale_is_not_an_autoscaler() {
        let metadata = |manager: &str, subresource: &str| {
            json!({"managedFields": [{"manager": manager, "subresource": subresource, "operation": "Update",
                "fieldsV1": {"f:spec": {"f:replicas": {}}}}]})
        };
        assert!(is_autoscaled(&metadata("kube-controller-manager", "scale")));
        assert!(!is_autoscaled(&metadata("kubectl", "scale")));
        assert!(!is_autoscaled(&metadata("kube-controller-manager", "")));
        assert!(!is_autoscaled(&json!({})));
    }
}
