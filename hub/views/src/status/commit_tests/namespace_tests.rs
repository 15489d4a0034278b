//! Tests the deletion guard on a custom resource that gets another namespace.

use hub_desired::removals::Crd;
use proto_model::annotations::Prune;
use serde_json::json;

use super::*;

fn only(api_version: &str, kind: &str, namespace: &str, name: &str) -> Identities {
    let identity = Identity { kind: GroupKind::of(api_version, kind), namespace: namespace.into(), name: name.into() };
    Identities { objects: [(identity, Prune::Confirm)].into(), ..Identities::default() }
}

#[test]
fn only_a_namespaced_resource_is_deleted_when_its_namespace_changes() {
    for (scope, is_held) in [("Cluster", false), ("Namespaced", true)] {
        let manifest = json!({"spec": {"group": "example.com", "names": {"kind": "Issuer"}, "scope": scope}});
        let mut operator = only("apiextensions.k8s.io/v1", "CustomResourceDefinition", "", "issuers.example.com");
        let crd = Arc::new(Crd::of(Digest::default(), &manifest));
        operator.crds = operator.objects.keys().map(|identity| (identity.clone(), Arc::clone(&crd))).collect();

        let mut hub = Hub::empty();
        hub.content("operator", &[]).identities = Some(operator);
        for namespace in ["old", "new"] {
            hub.content(namespace, &[]).identities = Some(only("example.com/v1", "Issuer", namespace, "main"));
        }
        hub.bundles.insert("main/operator", "operator");
        hub.commit(1, "old").settle();
        let status = hub.commit(2, "new").settle().status(2);
        assert_eq!(status.message.contains("the deletion guard holds"), is_held, "{scope}: {status:?}");
        assert!(hub.assigns([if is_held { "old" } else { "new" }; 3]), "{scope}: {status:?}");
    }
}
