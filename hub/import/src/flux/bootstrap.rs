//! The objects that a cluster has before Flux applies anything: its first Kustomization, and the source of that.

use std::rc::Rc;

use serde_json::json;

use super::kustomization::parts;
use super::roots::sync_of;
use super::sources::{key_at, key_of, local_folder};
use super::{SYSTEM, is_own};
use crate::context::Context;
use crate::inspect;
use crate::object::{Document, Object};
use crate::paths::child;
use crate::unit::Unit;

pub(super) struct Bootstrap {
    pub(super) kustomization: Object,
    /// Whether the Kustomization is among the objects that it applies.
    pub(super) applies_itself: bool,
    pub(super) others: Vec<Object>,
}

/// `own` are all documents of Flux.
pub(super) fn read(context: &Context<'_>, own: &[&Rc<Document>], folder: &str, cluster: &Unit) -> Bootstrap {
    let is_here = |path: &str| local_folder(context, path).as_deref() == Some(folder);
    // A folder that cannot be built is reported when its Kustomization is read.
    let built = |folder: &str| -> Vec<Object> {
        let units = parts(context, cluster, folder);
        units.iter().flat_map(|unit| inspect::objects(context, unit).unwrap_or_default()).filter(is_own).collect()
    };
    let is_first = |one: &Object| one.kind() == "Kustomization" && one.name() == SYSTEM;
    // Kustomizations for other repositories often have the path of the root folder too.
    let applies_folder = |one: &Object| {
        one.kind() == "Kustomization" && is_here(one.text("/spec/path")) && (is_first(one) || !folder.is_empty())
    };
    let mut others = built(folder);
    let first = others.iter().position(|one| is_first(one) && applies_folder(one));
    let is_local = |one: &Object| {
        let source = key_at(&one.get("spec.sourceRef"), "", one);
        let source = others.iter().find(|other| key_of(other) == source);
        source.is_none_or(|source| context.check_repository(&source.get("spec.url"), source.text("/spec/url")).is_ok())
    };
    if let Some(index) = first.or_else(|| others.iter().position(|one| applies_folder(one) && is_local(one))) {
        let kustomization = others.remove(index);
        let source = key_at(&kustomization.get("spec.sourceRef"), "", &kustomization);
        others.retain(|one| key_of(one) == source);
        return Bootstrap { kustomization, applies_itself: true, others };
    }
    let mut others = built(&child(folder, SYSTEM));
    if let Some(index) = others.iter().position(is_first) {
        return Bootstrap { kustomization: others.remove(index), applies_itself: false, others };
    }
    let mut instances = own.iter().copied().map(Object::of);
    let instance =
        instances.find(|one| sync_of(one).and_then(|sync| sync.get("path").text()).is_some_and(|at| is_here(&at)));
    generated(context, instance.as_ref(), folder)
}

/// The objects that the Flux Operator creates for an instance. Without one, those that `flux bootstrap` would.
fn generated(context: &Context<'_>, instance: Option<&Object>, folder: &str) -> Bootstrap {
    let sync = instance.and_then(sync_of);
    let text = |key: &str| sync.as_ref().and_then(|sync| sync.get(key).text());
    let namespace = instance.map(Object::namespace).filter(|namespace| !namespace.is_empty()).unwrap_or(SYSTEM);
    let name = text("name").unwrap_or_else(|| namespace.to_owned());
    let kind = text("kind").unwrap_or_else(|| "GitRepository".into());
    let metadata = json!({"name": name, "namespace": namespace});
    let mut others = Vec::new();
    if let Some(place) = sync.as_ref().map(|sync| sync.place()) {
        let key = if kind == "GitRepository" { "name" } else { "tag" };
        let source = json!({"apiVersion": "source.toolkit.fluxcd.io/v1", "kind": kind, "metadata": metadata,
            "spec": {"url": text("url"), "ref": {key: text("ref")}}});
        others.push(Object::new(source, vec![inspect::position(&place.file, place.line)]));
    }
    let spec = json!({"path": child(&context.options.folder, folder), "prune": true,
        "sourceRef": {"kind": kind, "name": name}});
    let json = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
        "metadata": metadata, "spec": spec});
    Bootstrap { kustomization: Object::new(json, vec![inspect::position(folder, 0)]), applies_itself: false, others }
}
