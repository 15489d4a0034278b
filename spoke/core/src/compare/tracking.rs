//! Reads how Flux and Argo CD record their objects: in the status of their own resources, and on each object.

use proto_model::object::{annotation, label};
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use crate::object::foreign_owner::is_managed_by_argo;
use crate::object::managed_fields;

pub(super) fn text<'a>(object: &'a Json, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Json::as_str).unwrap_or_default()
}

fn identity(group: &str, kind: &str, namespace: &str, name: &str) -> Identity {
    Identity {
        kind: GroupKind { group: group.into(), kind: kind.into() },
        namespace: namespace.into(),
        name: name.into(),
    }
}

/// Each object of a Flux inventory, with its API version. An id is `NAMESPACE_NAME_GROUP_KIND`, with `__` for a colon.
pub(super) fn flux_objects(owner: &Json) -> Option<Vec<(Identity, String)>> {
    let entries = owner.pointer("/status/inventory")?["entries"].as_array().into_iter().flatten();
    let read = |entry: &Json| {
        let (namespace, rest) = text(entry, "/id").split_once('_')?;
        let (rest, kind) = rest.rsplit_once('_')?;
        let (name, group) = rest.rsplit_once('_')?;
        Some((identity(group, kind, namespace, &name.replace("__", ":")), text(entry, "/v").to_owned()))
    };
    entries.map(read).collect()
}

/// Each object of an Argo CD Application, with its API version; none if it deploys to another cluster.
pub(super) fn argo_objects(application: &Json) -> Option<Vec<(Identity, String)>> {
    let is_local = text(application, "/spec/destination/name") == "in-cluster"
        || text(application, "/spec/destination/server").starts_with("https://kubernetes.default.svc");
    if !is_local {
        return Some(Vec::new());
    }
    let Some(resources) = application["status"]["resources"].as_array() else {
        return (text(application, "/status/sync/status") == "Synced").then(Vec::new);
    };
    let read = |item: &Json| {
        let [group, kind, namespace, name, version] =
            ["/group", "/kind", "/namespace", "/name", "/version"].map(|pointer| text(item, pointer));
        (identity(group, kind, namespace, name), version.to_owned())
    };
    Some(resources.iter().filter(|item| item["hook"] != true).map(read).collect())
}

/// The unit that has marked an object, which may be in another cluster. Controllers copy marks to the objects that they
/// create, so a mark counts only if it names the object or if the tool manages fields of it.
pub(super) fn marked_by(identity: &Identity, object: &Json) -> Option<String> {
    if proto_model::hook::Hook::of(object).is_some() {
        return None;
    }
    let tracked = annotation(object, "argocd.argoproj.io/tracking-id").and_then(|id| id.split_once(':'));
    let own_kind = format!("{}/{}:", identity.kind.group, identity.kind.kind);
    let is_own = |id: &str| {
        let named = id.strip_prefix(&own_kind).and_then(|rest| rest.split_once('/'));
        named.is_some_and(|(namespace, name)| {
            name == identity.name && (identity.namespace.is_empty() || namespace == identity.namespace)
        })
    };
    let labelled = label(object, "argocd.argoproj.io/instance").or_else(|| label(object, "app.kubernetes.io/instance"));
    let tracked = tracked.filter(|(_, id)| is_own(id)).map(|(application, _)| application);
    if let Some(application) = tracked.or(labelled.filter(|_| is_managed_by_argo(object))) {
        return Some(format!("Application/{}", application.replace('_', "/")));
    }
    managed_fields::entries(object).find(|entry| entry.manager() == "kustomize-controller")?;
    let namespace = label(object, "kustomize.toolkit.fluxcd.io/namespace")?;
    Some(format!("Kustomization/{namespace}/{}", label(object, "kustomize.toolkit.fluxcd.io/name")?))
}

/// Whether objects of a kind configure the old tool, so that an import turns them into declarations.
pub(super) fn is_tool_kind(kind: &GroupKind) -> bool {
    match kind.group.as_str() {
        "argoproj.io" => matches!(kind.kind.as_str(), "Application" | "ApplicationSet" | "AppProject"),
        "fleet.cattle.io" | "fluxcd.controlplane.io" => true,
        group => group.ends_with(".toolkit.fluxcd.io"),
    }
}
