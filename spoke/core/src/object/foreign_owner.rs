//! Recognizes the labels and annotations of other deployment tools, and describes how to check whether that owner still
//! exists.
//!
//! An owner that still exists would fight over the object, so Drover does not adopt it and reports the owner instead.

use std::collections::BTreeMap;

use proto_model::{GroupKind, object};
use serde_json::Value as Json;

use crate::object::live::Kind;

/// Another tool's claim on an object. It is active as long as an object matches `kind`, `namespace`, `name` and
/// `labels`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForeignOwner {
    /// The owner's display name.
    pub(crate) owner: String,
    pub(crate) kind: Kind,
    /// Empty matches any namespace.
    pub(crate) namespace: String,
    /// Empty matches any name.
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
}

impl ForeignOwner {
    pub(crate) fn is_of_helm_release(&self, namespace: &str, release: &str) -> bool {
        self.is_helm() && self.namespace == namespace && self.labels.get("name").is_some_and(|name| name == release)
    }

    pub(crate) fn is_helm(&self) -> bool {
        self.labels.get("owner").is_some_and(|owner| owner == "helm")
    }
}

/// Whether an object belongs to a Helm release. Helm does not annotate hooks and CRDs with the release.
pub(crate) fn belongs_to_release(kind: &GroupKind, live: &Json, namespace: &str, release: &str) -> bool {
    foreign_owners(live).iter().any(|owner| owner.is_of_helm_release(namespace, release))
        || object::annotation(live, proto_model::hook::HELM_HOOK).is_some()
        || super::order::is_crd(kind)
}

fn qualified(namespace: &str, name: &str) -> String {
    if namespace.is_empty() { name.to_owned() } else { format!("{namespace}/{name}") }
}

/// The claims of other tools on a live object.
pub(crate) fn foreign_owners(live: &Json) -> Vec<ForeignOwner> {
    let annotation = |name: &str| object::annotation(live, name).filter(|value| !value.is_empty());
    let label = |name: &str| object::label(live, name).filter(|value| !value.is_empty());
    let namespace = live.pointer("/metadata/namespace").and_then(Json::as_str).unwrap_or_default();
    let kind = |api: &str, kind: &str| {
        let version = api.rsplit('/').next().unwrap_or(api).to_owned();
        Kind { kind: GroupKind::of(api, kind), version }
    };
    let mut found = Vec::new();
    let mut add = |owner: String, kind: Kind, namespace: &str, name: &str, labels: &[(&str, &str)]| {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        found.push(ForeignOwner { owner, kind, namespace: namespace.into(), name: name.into(), labels });
    };
    if let Some(release) = annotation("meta.helm.sh/release-name") {
        let owner_namespace = annotation("meta.helm.sh/release-namespace").unwrap_or(namespace);
        // Helm stores a release in Secrets, or optionally in ConfigMaps.
        let labels = [("owner", "helm"), ("name", release)];
        for store in ["Secret", "ConfigMap"] {
            add(format!("Helm release {owner_namespace}/{release}"), kind("v1", store), owner_namespace, "", &labels);
        }
    }
    // Before 3.0, Argo CD tracks objects by a label by default. Other tools set that label too.
    let tracked = annotation("argocd.argoproj.io/tracking-id").map(|id| id.split(':').next().unwrap_or(id));
    let labelled = label("app.kubernetes.io/instance").filter(|_| is_managed_by_argo(live));
    if let Some(app) = tracked.or(labelled) {
        // An application outside Argo CD's own namespace is written as `namespace_name`.
        let (owner_namespace, app) = app.split_once('_').unwrap_or(("", app));
        let owner = format!("Argo CD application {}", qualified(owner_namespace, app));
        add(owner, kind("argoproj.io/v1alpha1", "Application"), owner_namespace, app, &[]);
    }
    for (group, flux, version) in [("kustomize", "Kustomization", "v1"), ("helm", "HelmRelease", "v2")] {
        let group = format!("{group}.toolkit.fluxcd.io");
        let (name_key, namespace_key) = (format!("{group}/name"), format!("{group}/namespace"));
        if let Some(name) = label(&name_key) {
            let owner_namespace = label(&namespace_key).unwrap_or_default();
            let description = format!("Flux {flux} {owner_namespace}/{name}");
            add(description, kind(&format!("{group}/{version}"), flux), owner_namespace, name, &[]);
        }
    }
    if let Some(id) = annotation("objectset.rio.cattle.io/id") {
        // Fleet's agent is a Deployment or a StatefulSet depending on its version, and runs in a different namespace in
        // Rancher's own cluster.
        for agent in ["Deployment", "StatefulSet"] {
            add(format!("Rancher Fleet bundle {id}"), kind("apps/v1", agent), "", "fleet-agent", &[]);
        }
    }
    // Rancher's apply library records the object that created this one. k3s uses it for add-ons.
    let owner = annotation("objectset.rio.cattle.io/owner-gvk").and_then(|owner| owner.split_once(", Kind="));
    if let (Some((api, owner_kind)), Some(name)) = (owner, annotation("objectset.rio.cattle.io/owner-name")) {
        let owner_namespace = annotation("objectset.rio.cattle.io/owner-namespace").unwrap_or_default();
        let owner = format!("{owner_kind} {}", qualified(owner_namespace, name));
        add(owner, kind(api.trim_start_matches('/'), owner_kind), owner_namespace, name, &[]);
    }
    found
}

/// Whether an Argo CD component manages any of the object's fields.
pub(crate) fn is_managed_by_argo(live: &Json) -> bool {
    super::managed_fields::entries(live).any(|entry| entry.manager().starts_with("argocd-"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn recognizes_other_deployment_tools() {
        let live = json!({"metadata": {"namespace": "shop",
            "labels": {"kustomize.toolkit.fluxcd.io/name": "apps", "kustomize.toolkit.fluxcd.io/namespace": "flux-system"},
            "annotations": {"meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "prod",
                "argocd.argoproj.io/tracking-id": "teams_shop:apps/Deployment:shop/web",
                "objectset.rio.cattle.io/id": "default-shop"}}});
        let all = foreign_owners(&live);
        let owners: Vec<&str> = all.iter().map(|claim| claim.owner.as_str()).collect();
        assert_eq!(
            owners,
            [
                "Helm release prod/web",
                "Helm release prod/web",
                "Argo CD application teams/shop",
                "Flux Kustomization flux-system/apps",
                "Rancher Fleet bundle default-shop",
                "Rancher Fleet bundle default-shop"
            ]
        );
        assert_eq!((all[0].namespace.as_str(), all[0].labels.len()), ("prod", 2));
        let stores: Vec<String> = all[..2].iter().map(|claim| claim.kind.kind.to_string()).collect();
        assert_eq!(stores, ["Secret", "ConfigMap"]);
        assert_eq!((all[2].namespace.as_str(), all[2].name.as_str()), ("teams", "shop"));
        assert_eq!(all[3].kind.kind.to_string(), "Kustomization.kustomize.toolkit.fluxcd.io");
        // In Rancher's own cluster the agent runs in another namespace.
        assert_eq!((all[5].namespace.as_str(), all[5].name.as_str()), ("", "fleet-agent"));
        assert!(foreign_owners(&json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "Helm"}}})).is_empty());
    }

    #[test]
    fn recognizes_k3s_add_ons() {
        let live = json!({"metadata": {"namespace": "kube-system", "annotations": {
            "objectset.rio.cattle.io/id": "", "objectset.rio.cattle.io/owner-gvk": "k3s.cattle.io/v1, Kind=Addon",
            "objectset.rio.cattle.io/owner-name": "coredns", "objectset.rio.cattle.io/owner-namespace": "kube-system"}}});
        let all = foreign_owners(&live);
        assert_eq!(all.len(), 1);
        assert_eq!((all[0].owner.as_str(), all[0].name.as_str()), ("Addon kube-system/coredns", "coredns"));
        assert_eq!((all[0].kind.kind.to_string(), all[0].kind.version.as_str()), ("Addon.k3s.cattle.io".into(), "v1"));
    }

    #[test]
    fn instance_label_means_argo_only_with_an_argo_field_manager() {
        let managed_by = |manager: &str| {
            json!({"metadata": {"labels": {"app.kubernetes.io/instance": "shop"},
            "managedFields": [{"manager": "kubectl"}, {"manager": manager}]}})
        };
        let all = foreign_owners(&managed_by("argocd-application-controller"));
        assert_eq!(all.len(), 1);
        assert_eq!((all[0].owner.as_str(), all[0].name.as_str()), ("Argo CD application shop", "shop"));
        assert_eq!(foreign_owners(&managed_by("argocd-controller")).len(), 1);
        assert!(foreign_owners(&managed_by("helm")).is_empty());
    }
}
