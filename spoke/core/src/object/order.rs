//! Orders a bundle's objects into apply stages. Deletion uses the reverse order.
//!
//! Namespaces come first, then CRDs, ordinary objects, webhook configurations and post hooks. Ordinary objects are
//! sorted by `drover.dev/order`, and within one value by kind, as in Helm and kubectl. An admission object with that annotation
//! is the last ordinary object of its value.

use std::collections::BTreeSet;

use proto_model::annotations::WAIT_FOR_ENDPOINTS;
use proto_model::apply_order::{Class, Position, is_admission, position, position_of};
pub use proto_model::apply_order::{ORDER_ANNOTATION, SYNC_WAVE_ANNOTATION, may_depend_on};
use proto_model::hook::Hook;
use proto_model::{GroupKind, object};
use serde_json::Value as Json;

use crate::limits;

/// One step of applying a bundle. Objects in the same stage are applied concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stage {
    position: Position,
    /// The position of a hook that must finish before anything later starts; 0 for other objects.
    sequence: u32,
}

impl Stage {
    /// The stage for a kind and an order annotation.
    #[must_use]
    pub fn of(kind: &GroupKind, order: i32) -> Self {
        Self { position: position(kind, order), sequence: 0 }
    }

    #[must_use]
    pub fn of_manifest(manifest: &Json) -> Self {
        Self { position: position_of(manifest), sequence: 0 }
    }

    /// A webhook is deleted before its server whatever its order, or it would block the other deletions.
    #[must_use]
    pub fn for_deletion(kind: &GroupKind, order: i32) -> Self {
        Self::of(kind, if is_admission(kind) { 0 } else { order })
    }

    #[must_use]
    pub fn is_ordered_admission(&self, kind: &GroupKind) -> bool {
        is_admission(kind) && self.position.class == Class::Main
    }

    /// A stage of its own for a hook that runs alone.
    #[must_use]
    pub fn in_sequence(self, sequence: u32) -> Self {
        Self { sequence, ..self }
    }

    /// Whether it is the first stage of post hooks, and follows no hook that must finish first.
    #[must_use]
    pub fn starts_post_hooks(&self, before: &Self) -> bool {
        self.position.class == Class::PostHooks && before.position.class < Class::PostHooks && before.sequence == 0
    }

    /// Whether the previous stage must be Healthy, not just applied, before this one starts. That is the case between
    /// different order values and after a sequential hook.
    #[must_use]
    pub fn requires_healthy(&self, before: &Self) -> bool {
        let (this, previous) = (self.position, before.position);
        match this.class {
            _ if before.sequence > 0 => true,
            Class::Main => previous.class == Class::Main && this.order > previous.order,
            Class::PostHooks => previous.class < Class::PostHooks || this.order > previous.order,
            _ => false,
        }
    }
}

/// Parses an object's order annotation; 0 if it has none.
pub fn parse_order(manifest: &Json) -> Result<i32, String> {
    for name in [ORDER_ANNOTATION, SYNC_WAVE_ANNOTATION] {
        if let Some(text) = object::annotation(manifest, name) {
            return text.trim().parse().map_err(|_| format!("annotation {name} must be an integer, such as \"2\""));
        }
    }
    Ok(0)
}

/// The namespace and name of each Service that a webhook configuration calls. Until those are ready, the webhook would
/// reject every matching request. Webhooks with `failurePolicy: Ignore` or without rules reject nothing and are
/// skipped.
#[must_use]
pub fn called_services(kind: &GroupKind, manifest: &Json) -> Vec<(String, String)> {
    if kind.group != "admissionregistration.k8s.io" {
        return Vec::new();
    }
    let webhooks = manifest.get("webhooks").and_then(Json::as_array).into_iter().flatten();
    let text = |service: &Json, key: &str| service.get(key).and_then(Json::as_str).map(str::to_owned);
    let can_reject = |webhook: &&Json| {
        let has_rules = webhook.get("rules").and_then(Json::as_array).is_some_and(|rules| !rules.is_empty());
        has_rules && webhook.get("failurePolicy").and_then(Json::as_str) != Some("Ignore")
    };
    let called = webhooks.filter(can_reject).filter_map(|webhook| {
        let service = webhook.pointer("/clientConfig/service")?;
        Some((text(service, "namespace")?, text(service, "name")?))
    });
    called.collect::<BTreeSet<_>>().into_iter().collect()
}

/// How long a webhook configuration waits for its Services. The wait is limited because some operators read the
/// configuration before they become ready. It is longer if an unavailable webhook would block built-in kinds across the
/// cluster.
#[must_use]
pub fn endpoint_wait_millis(manifest: &Json) -> u64 {
    fn items<'a>(value: &'a Json, key: &str) -> impl Iterator<Item = &'a Json> {
        value[key].as_array().into_iter().flatten()
    }
    let rules = items(manifest, "webhooks").flat_map(|webhook| items(webhook, "rules"));
    let mut groups = rules.flat_map(|rule| items(rule, "apiGroups")).filter_map(Json::as_str);
    if object::annotation(manifest, WAIT_FOR_ENDPOINTS) == Some("false") {
        0
    } else if groups.any(|group| !group.contains('.') || group.ends_with(".k8s.io")) {
        limits::BUILT_IN_WEBHOOK_WAIT_MILLIS
    } else {
        limits::CUSTOM_WEBHOOK_WAIT_MILLIS
    }
}

/// Whether an EndpointSlice has an endpoint that is ready.
#[must_use]
pub fn has_ready_endpoint(slice: &Json) -> bool {
    ready_endpoints(slice).next().is_some()
}

pub(crate) fn ready_endpoints(slice: &Json) -> impl Iterator<Item = &Json> {
    let endpoints = slice.get("endpoints").and_then(Json::as_array).into_iter().flatten();
    // Kubernetes treats a missing `ready` condition as true.
    endpoints.filter(|endpoint| endpoint.pointer("/conditions/ready").and_then(Json::as_bool).unwrap_or(true))
}

/// Whether a list in a role's rule has one of these values.
fn lists(list: &Json, wanted: &[&str]) -> bool {
    list.as_array().into_iter().flatten().filter_map(Json::as_str).any(|item| item == "*" || wanted.contains(&item))
}

/// The resources, such as `statefulsets`, that a hook's role allows deleting.
#[must_use]
pub fn deletable_by_hook(kind: &GroupKind, manifest: &Json) -> Vec<String> {
    if kind.group != "rbac.authorization.k8s.io" || Hook::of(manifest).is_none() {
        return Vec::new();
    }
    let rules = manifest["rules"].as_array().into_iter().flatten().filter(|rule| lists(&rule["verbs"], &["delete"]));
    let resources = rules.flat_map(|rule| rule["resources"].as_array().into_iter().flatten());
    resources.filter_map(Json::as_str).map(str::to_owned).collect()
}

/// Whether a role or binding allows changes to CRDs, as for an operator or a hook that installs its own.
#[must_use]
pub fn grants_crds(kind: &GroupKind, manifest: &Json) -> bool {
    let grants = |rule: &Json| {
        lists(&rule["apiGroups"], &["apiextensions.k8s.io"])
            && lists(&rule["resources"], &["customresourcedefinitions"])
            && lists(&rule["verbs"], &["update", "patch"])
    };
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("rbac.authorization.k8s.io", "ClusterRole") => manifest["rules"].as_array().into_iter().flatten().any(grants),
        ("rbac.authorization.k8s.io", "ClusterRoleBinding") => manifest["roleRef"]["name"] == "cluster-admin",
        _ => false,
    }
}

#[must_use]
pub fn is_crd(kind: &GroupKind) -> bool {
    kind.is("apiextensions.k8s.io", "CustomResourceDefinition")
}

#[must_use]
pub fn is_api_service(kind: &GroupKind) -> bool {
    kind.is("apiregistration.k8s.io", "APIService")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::annotations::HOOK_ORDER_OFFSET;

    use super::*;
    use proto_model::Identity;
    use serde_json::json;

    fn stage(api_version: &str, kind: &str, order: i32) -> Stage {
        Stage::of(&GroupKind::of(api_version, kind), order)
    }

    #[test]
    fn built_in_order() {
        let stages = [
            stage("v1", "Namespace", 0),
            stage("apiextensions.k8s.io/v1", "CustomResourceDefinition", 0),
            stage("v1", "ConfigMap", 0),
            stage("v1", "Service", 0),
            stage("apps/v1", "Deployment", 0),
            stage("batch/v1", "Job", 0),
            stage("networking.k8s.io/v1", "Ingress", 0),
            stage("example.com/v1", "Widget", 0),
            stage("v1", "ConfigMap", 1),
            stage("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", 0),
        ];
        assert!(stages.is_sorted_by(|a, b| a < b), "{stages:?}");
        assert!(stage("batch/v1", "Job", -1) < stage("v1", "ConfigMap", 0));
    }

    #[test]
    fn order_annotation_does_not_move_namespaces() {
        assert_eq!(stage("v1", "Namespace", 7), stage("v1", "Namespace", 0));
    }

    #[test]
    fn only_order_annotations_require_health_between_stages() {
        let (config, deployment) = (stage("v1", "ConfigMap", 0), stage("apps/v1", "Deployment", 0));
        assert!(!deployment.requires_healthy(&config));
        assert!(stage("v1", "ConfigMap", 1).requires_healthy(&deployment));
        assert!(!config.requires_healthy(&stage("v1", "Namespace", 0)));
        let webhook = stage("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", 0);
        let (first, second) =
            (stage("batch/v1", "Job", HOOK_ORDER_OFFSET), stage("batch/v1", "Job", HOOK_ORDER_OFFSET + 1));
        assert!(webhook < first && first.requires_healthy(&webhook) && second.requires_healthy(&first));
        assert!(stage("batch/v1", "Job", -HOOK_ORDER_OFFSET) < config);
    }

    #[test]
    fn recognizes_prerequisites() {
        let identity = |api: &str, kind: &str, namespace: &str, name: &str| Identity {
            kind: GroupKind::of(api, kind),
            namespace: namespace.into(),
            name: name.into(),
        };
        let widget = identity("example.com/v1", "Widget", "shop", "w");
        let binding = identity("rbac.authorization.k8s.io/v1", "RoleBinding", "shop", "b");
        let pod = identity("v1", "Pod", "shop", "p");
        let definition = |name| identity("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", name);
        assert!(may_depend_on(&widget, &definition("widgets.example.com")));
        assert!(!may_depend_on(&widget, &definition("widgets.example.org")));
        assert!(may_depend_on(&widget, &identity("v1", "Namespace", "", "shop")));
        assert!(!may_depend_on(&widget, &identity("v1", "Namespace", "", "other")));
        assert!(may_depend_on(&binding, &identity("rbac.authorization.k8s.io/v1", "Role", "shop", "r")));
        assert!(may_depend_on(&pod, &identity("v1", "ServiceAccount", "shop", "a")));
        assert!(!may_depend_on(&pod, &identity("v1", "ConfigMap", "shop", "c")));
        assert!(!may_depend_on(
            &identity("apps/v1", "Deployment", "shop", "d"),
            &identity("v1", "ServiceAccount", "shop", "a")
        ));
    }

    #[test]
    fn webhooks_name_the_services_that_they_call() {
        let kind = GroupKind::of("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration");
        let service = |name: &str, policy: &str, rules: Json| json!({"clientConfig": {"service": {"namespace": "n", "name": name}}, "failurePolicy": policy, "rules": rules});
        let url = json!({"clientConfig": {"url": "https://example.com"}, "rules": [{}]});
        let failing = |name: &str| service(name, "Fail", json!([{}]));
        let harmless = [service("c", "Ignore", json!([{}])), service("d", "Fail", json!([]))];
        let manifest = json!({"webhooks": [failing("b"), url, failing("a"), failing("b"), harmless[0], harmless[1]]});
        let all = called_services(&kind, &manifest);
        assert_eq!(all, [("n".to_owned(), "a".to_owned()), ("n".to_owned(), "b".to_owned())]);
        assert!(called_services(&GroupKind::of("v1", "ConfigMap"), &manifest).is_empty());
        assert!(has_ready_endpoint(&json!({"endpoints": [{"conditions": {"ready": false}}, {"conditions": {}}]})));
        assert!(!has_ready_endpoint(&json!({"endpoints": [{"conditions": {"ready": false}}]})));
        assert!(!has_ready_endpoint(&json!({"endpoints": null})));
    }

    #[test]
    fn numbers_are_read_from_either_annotation() {
        let with = |name: &str, text: &str| json!({"metadata": {"annotations": {name: text}}});
        assert_eq!(parse_order(&with(ORDER_ANNOTATION, "-3")), Ok(-3));
        assert_eq!(parse_order(&with(SYNC_WAVE_ANNOTATION, "5")), Ok(5));
        assert_eq!(parse_order(&json!({})), Ok(0));
        assert!(parse_order(&with(ORDER_ANNOTATION, "soon")).unwrap_err().contains("drover.dev/order"));
    }
}
