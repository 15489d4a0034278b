//! Annotates pod templates with a digest, so that pods restart when their ConfigMaps or Secrets change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value as Json};

use super::kind_of;
use crate::digest::canonical;
use crate::{Digest, Settings, Variables, shared_config};

/// Annotation of a pod template: a digest over the bound ConfigMaps and Secrets that its pods use.
pub const STAMP_ANNOTATION: &str = "drover.dev/bound";

// Kind (ConfigMap or Secret), namespace, name.
type Key = (&'static str, String, String);

/// Sets [`STAMP_ANNOTATION`] on each Deployment, StatefulSet and DaemonSet that uses a bound ConfigMap or Secret.
///
/// `objects` are all objects of one bundle after [`super::bind`], and `bound[i]` is true if binding changed
/// `objects[i]`. An object with decrypted values counts as bound, and with [`Settings::restarts_on_any_change`] every
/// object does. Jobs are skipped, because they read their configuration when they run and their templates are immutable.
/// `variables` has the digests of the [objects of dependencies](shared_config).
pub fn stamp(objects: &mut [Json], bound: &[bool], settings: &Settings, variables: &Variables) {
    if settings.keeps_pods {
        return;
    }
    let default_namespace = settings.namespace.as_deref().unwrap_or_default();
    let digests: BTreeMap<Key, Digest> = objects
        .iter()
        .zip(bound)
        .filter(|(object, bound)| settings.restarts_on_any_change || **bound || crate::decrypted::is_marked(object))
        .filter_map(|(object, _)| Some((key(object, default_namespace)?, config_digest(object))))
        .collect();
    let digest_of = |key: &Key| {
        let (kind, namespace, name) = key;
        let shared = || Some(variables.0.get(&shared_config::variable(kind, namespace, name))?.to_string());
        digests.get(key).map(Digest::to_string).or_else(shared)
    };
    for object in objects {
        let used: BTreeSet<Key> = used_configs(object, default_namespace).into_iter().collect();
        let parts: Vec<Vec<u8>> = used
            .iter()
            .filter_map(|key| Some((key, digest_of(key)?)))
            .map(|((kind, _, name), digest)| format!("{kind}/{name}/{digest}").into_bytes())
            .collect();
        if !parts.is_empty() {
            let digest = Digest::of_parts(parts.iter().map(Vec::as_slice));
            annotate(object, &digest.short());
        }
    }
}

fn namespace<'a>(object: &'a Json, default: &'a str) -> &'a str {
    object.pointer("/metadata/namespace").and_then(Json::as_str).filter(|name| !name.is_empty()).unwrap_or(default)
}

fn key(object: &Json, default_namespace: &str) -> Option<Key> {
    let kind = kind_of(object);
    let kind_name = ["ConfigMap", "Secret"].into_iter().find(|kind_name| kind.is("", kind_name))?;
    let name = object.pointer("/metadata/name")?.as_str()?;
    Some((kind_name, namespace(object, default_namespace).to_owned(), name.to_owned()))
}

/// The digest of a ConfigMap's or Secret's data. It covers only what pods can read, so a label change restarts nothing.
#[must_use]
pub fn config_digest(object: &Json) -> Digest {
    let parts: Vec<Vec<u8>> = ["data", "binaryData", "stringData"]
        .iter()
        .map(|field| object.get(field).map(canonical).unwrap_or_default())
        .collect();
    Digest::of_parts(parts.iter().map(Vec::as_slice))
}

/// Whether a controller replaces the object's Pods when its template changes.
#[must_use]
pub fn is_workload(object: &Json) -> bool {
    let kind = kind_of(object);
    ["Deployment", "StatefulSet", "DaemonSet"].iter().any(|kind_name| kind.is("apps", kind_name))
}

/// Whether a workload has [`STAMP_ANNOTATION`].
#[must_use]
pub fn is_stamped(object: &Json) -> bool {
    crate::object::annotation(&object["spec"]["template"], STAMP_ANNOTATION).is_some()
}

fn list<'a>(value: &'a Json, field: &str) -> impl Iterator<Item = &'a Json> {
    value.get(field).and_then(Json::as_array).into_iter().flatten()
}

/// The kind, namespace and name of each ConfigMap and Secret that the pods of a workload read.
#[must_use]
pub fn used_configs(object: &Json, default_namespace: &str) -> Vec<Key> {
    let mut found = Vec::new();
    let Some(pod) = object.pointer("/spec/template/spec").filter(|_| is_workload(object)) else {
        return found;
    };
    let mut add = |kind: &'static str, from: &Json, pointer: &str| {
        if let Some(name) = from.pointer(pointer).and_then(Json::as_str) {
            found.push((kind, namespace(object, default_namespace).to_owned(), name.to_owned()));
        }
    };
    for volume in list(pod, "volumes") {
        add("ConfigMap", volume, "/configMap/name");
        add("Secret", volume, "/secret/secretName");
        for source in volume.get("projected").into_iter().flat_map(|it| list(it, "sources")) {
            add("ConfigMap", source, "/configMap/name");
            add("Secret", source, "/secret/name");
        }
    }
    for container in list(pod, "containers").chain(list(pod, "initContainers")) {
        for from in list(container, "envFrom") {
            add("ConfigMap", from, "/configMapRef/name");
            add("Secret", from, "/secretRef/name");
        }
        for env in list(container, "env") {
            add("ConfigMap", env, "/valueFrom/configMapKeyRef/name");
            add("Secret", env, "/valueFrom/secretKeyRef/name");
        }
    }
    found
}

// If the template's metadata is not a map, it is left for the API server to reject.
fn annotate(object: &mut Json, digest: &str) {
    fn map<'a>(value: &'a mut Json, field: &str) -> Option<&'a mut Json> {
        let member = value.as_object_mut()?.entry(field).or_insert(Json::Null);
        if member.is_null() {
            *member = Json::Object(Map::new());
        }
        Some(member)
    }
    let annotations = object
        .pointer_mut("/spec/template")
        .and_then(|template| map(template, "metadata"))
        .and_then(|metadata| map(metadata, "annotations"))
        .and_then(Json::as_object_mut);
    if let Some(annotations) = annotations {
        annotations.insert(STAMP_ANNOTATION.to_owned(), digest.into());
    }
}
