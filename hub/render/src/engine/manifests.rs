//! Renders a bundle of plain manifests.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::desired::meta::{MetaError, ObjectMeta};
use hub_desired::desired::{RenderInput, VariantMeta};
use hub_desired::source::catalog::Defect;
use hub_desired::source::kind_scope::{self, Scope};
use hub_desired::source::yaml::{self, Data, Node};
use proto_model::object::identity;
use proto_model::{GroupKind, Identity, Object, bind, json_pointer};
use serde_json::Value as Json;

use crate::engine::input;
use crate::error::{at_file, hold_bundle, truncate_defects};
use crate::limits;
use crate::manifest::document::{self, Manifest};
use crate::manifest::{crds, hooks, labels, validate};
use crate::rendered::Rendered;

const IGNORED_OPT_OUT: &str = "`substitute: disabled` has no effect, so its variables would be replaced; set \
                               `variableSyntax: flux` in the bundle, or the annotation `drover.dev/bind: disabled`";

/// Renders a bundle of plain manifests. `read` returns the content of a file.
pub fn render(input: &RenderInput, read: impl Fn(&str) -> Option<Arc<[u8]>> + Sync) -> Result<Rendered, Vec<Defect>> {
    super::encrypted::reject_exposed(input, &read)?;
    let mut defects = Vec::new();
    let mut documents = read_manifests(input, &read, &mut defects);
    super::encrypted_secrets::attach(input, &read, &mut documents, &mut defects);
    finish(input, documents, defects, Vec::new())
}

/// The last step of every engine: maps hooks, validates and normalizes the manifests, and builds the variant.
pub(crate) fn finish(
    input: &RenderInput,
    documents: Vec<Manifest>,
    mut defects: Vec<Defect>,
    earlier_notes: Vec<Defect>,
) -> Result<Rendered, Vec<Defect>> {
    let hooks::Mapped { manifests: documents, mut notes } = hooks::map(documents, &mut defects);
    // First, so that the limit does not drop them.
    notes.splice(0..0, documents.iter().filter_map(|document| crate::manifest::notes::of(input, document)));
    notes.extend(earlier_notes);
    truncate_defects(&mut notes);
    let documents = within_limits(input, documents, &mut defects);
    let scopes = Scopes::of(&documents);
    let (mut objects, mut metas) = (Vec::new(), Vec::new());
    let mut seen = BTreeMap::new();
    for document in &documents {
        let Ok(Identity { kind, .. }) = identity(&document.node.to_json()) else {
            continue;
        };
        validate::check(document, &kind, &mut defects);
        let manifest = clean(document.node.to_json(), &kind, input.settings.namespace.as_deref(), &scopes);
        labels::check(input, document, (&manifest, &kind), &mut defects);
        defects.extend(crate::manifest::notes::misspelt_kind(document));
        note_duplicate(document, &manifest, &mut seen, &mut defects);
        match Object::new(&manifest) {
            Ok(object) => match ObjectMeta::of(&input.settings, &object) {
                Ok(meta) if !meta.uses.is_empty() && bind::disables_substitution(&manifest) => {
                    let message = format!("{}: {IGNORED_OPT_OUT}", document.display_name());
                    defects.push(document.defect(["metadata"], message));
                }
                Ok(meta) => {
                    metas.push(meta);
                    objects.push(object);
                }
                Err(error) => defects.push(cannot_bind(document, &error)),
            },
            Err(bad) => defects.push(document.defect([], format!("{} {bad}", document.display_name()))),
        }
    }
    if !defects.is_empty() {
        return Err(hold_bundle(input, defects));
    }
    let meta = VariantMeta::new(&input.settings, metas);
    let variant = meta.variant(&input.settings, Vec::new());
    let notes = notes.into_iter().take(limits::DEFECTS_MAX).map(Defect::sanitized).collect();
    Ok(Rendered { variant, objects, meta, notes, ..Rendered::default() })
}

/// Parses the bundle's files in order, within the size limits.
pub(crate) fn read_manifests(
    input: &RenderInput,
    read: impl Fn(&str) -> Option<Arc<[u8]>>,
    defects: &mut Vec<Defect>,
) -> Vec<Manifest> {
    let mut documents = Vec::new();
    let mut charts = Vec::new();
    for (path, bytes) in input::within_limits(input, read, defects) {
        match document::read(path, &bytes) {
            Ok(found) => documents.extend(found),
            Err(_) if is_fleet_config(path, &bytes) => {}
            Err(_) if path.rsplit('/').next() == Some(".sops.yaml") => {}
            Err(_) if path.ends_with("/Chart.yaml") => charts.push(path.trim_end_matches("Chart.yaml")),
            Err(found) => defects.extend(found),
        }
    }
    // In reverse, so that a chart also replaces the defect of its subchart.
    for folder in charts.into_iter().rev() {
        defects.retain(|defect| !defect.file.starts_with(folder));
        defects.push(unrendered_chart(input, folder));
    }
    crds::drop_equal_copies(&mut documents);
    documents
}

/// `folder` ends with a slash.
fn unrendered_chart(input: &RenderInput, folder: &str) -> Defect {
    let root = input.additions.copy.as_ref().map_or(&input.path, |copy| &copy.base.target);
    let inside = folder.strip_prefix(root).unwrap_or(folder).trim_matches('/');
    let message = format!(
        "the folder is a Helm chart, but is read as plain manifests; set render.helm.chart to ./{inside}, or add its files \
         to the bundle's exclude"
    );
    at_file(&format!("{folder}Chart.yaml"), message)
}

/// Whether a file is Rancher Fleet's configuration. A manifest that has this name is still a manifest.
pub(crate) fn is_fleet_config(path: &str, bytes: &[u8]) -> bool {
    let is_config = |root: &Node| {
        let has_manifest_field = ["apiVersion", "kind", "metadata"].iter().any(|field| root.get(field).is_some());
        matches!(root.data, Data::Map(_) | Data::Null) && !has_manifest_field
    };
    matches!(path.rsplit('/').next(), Some("fleet.yaml" | "fleet.yml"))
        && yaml::read(bytes).is_ok_and(|documents| documents.iter().all(|document| is_config(&document.root)))
}

fn within_limits(input: &RenderInput, documents: Vec<Manifest>, defects: &mut Vec<Defect>) -> Vec<Manifest> {
    let (found, max) = (documents.len(), limits::VARIANT_OBJECTS_MAX);
    if found <= max {
        return documents;
    }
    defects.push(at_file(&input.path, format!("the bundle has {found} objects, and the limit is {max}; split it")));
    Vec::new()
}

fn cannot_bind(document: &Manifest, error: &MetaError) -> Defect {
    let pointer = match error {
        MetaError::Bind(error) => error.pointer.as_str(),
        MetaError::Object { .. } => "",
    };
    let steps: Vec<String> = json_pointer::keys(pointer).collect();
    document.defect(steps.iter().map(String::as_str), error.to_string())
}

fn note_duplicate(
    document: &Manifest,
    manifest: &Json,
    seen: &mut BTreeMap<Identity, (String, u32)>,
    defects: &mut Vec<Defect>,
) {
    let Ok(identity) = identity(manifest) else {
        return;
    };
    let name = identity.to_string();
    if let Some((file, line)) = seen.insert(identity, (document.file.clone(), document.line)) {
        // Objects from Helm or Kustomize have a file but no line.
        let location = if line == 0 { file } else { format!("{file}:{line}") };
        let advice = match manifest["kind"] == proto_model::crd::KIND {
            true => ", and the copies differ; remove one, or leave out a chart's crds/ with `render.helm.skipCrds`",
            false => "",
        };
        defects.push(document.defect([], format!("duplicate object: {name} is already defined in {location}{advice}")));
    }
}

/// The scopes of the kinds that the bundle's own CRDs define. The spoke looks up other custom kinds through discovery.
struct Scopes(BTreeMap<GroupKind, Scope>);

impl Scopes {
    fn of(documents: &[Manifest]) -> Self {
        let crds = documents.iter().filter_map(|document| {
            let text = |path: &[&str]| document.node.at(path.iter().copied()).and_then(Node::text);
            if text(&["kind"]) != Some("CustomResourceDefinition") {
                return None;
            }
            let kind = GroupKind {
                group: text(&["spec", "group"])?.to_owned(),
                kind: text(&["spec", "names", "kind"])?.to_owned(),
            };
            let scope = match text(&["spec", "scope"])? {
                "Cluster" => Scope::Cluster,
                _ => Scope::Namespaced,
            };
            Some((kind, scope))
        });
        Self(crds.collect())
    }

    fn scope(&self, kind: &GroupKind) -> Option<Scope> {
        kind_scope::scope(kind).or_else(|| self.0.get(kind).copied())
    }
}

/// Metadata fields that the API server sets.
const SERVER_FIELDS: [&str; 7] =
    ["managedFields", "resourceVersion", "uid", "creationTimestamp", "generation", "selfLink", "deletionTimestamp"];

/// Removes fields that the API server or controllers own, and sets or removes the namespace if the kind's scope is
/// known.
fn clean(mut manifest: Json, kind: &GroupKind, namespace: Option<&str>, scopes: &Scopes) -> Json {
    if let Some(map) = manifest.as_object_mut() {
        map.remove("status");
        // Kubernetes fills in the rules of an aggregated ClusterRole. Manifests often have `rules: []`, which would
        // clear them on every apply.
        if kind.is("rbac.authorization.k8s.io", "ClusterRole") && map.contains_key("aggregationRule") {
            map.remove("rules");
        }
    }
    let Some(metadata) = manifest.get_mut("metadata").and_then(Json::as_object_mut) else {
        return manifest;
    };
    for field in SERVER_FIELDS {
        metadata.remove(field);
    }
    // An exported Deployment has the counter of its controller, which would write it back after every apply.
    if kind.is("apps", "Deployment")
        && let Some(annotations) = metadata.get_mut("annotations").and_then(Json::as_object_mut)
        && annotations.remove("deployment.kubernetes.io/revision").is_some()
        && annotations.is_empty()
    {
        metadata.remove("annotations");
    }
    metadata.retain(|_, value| !value.is_null());
    // The API server treats a null label or annotation, which templates often produce, as an empty string.
    for field in ["labels", "annotations"] {
        let entries = metadata.get_mut(field).and_then(Json::as_object_mut).into_iter().flatten();
        entries.filter(|(_, value)| value.is_null()).for_each(|(_, value)| *value = "".into());
    }
    let missing = metadata.get("namespace").is_none_or(|namespace| namespace == "");
    match scopes.scope(kind) {
        Some(Scope::Cluster) => {
            metadata.remove("namespace");
        }
        // Like `kubectl apply`, fall back to `default`.
        Some(Scope::Namespaced) if missing => {
            metadata.insert("namespace".into(), namespace.unwrap_or("default").into());
        }
        Some(Scope::Namespaced) => {}
        None if missing => {
            metadata.remove("namespace");
        }
        None => {}
    }
    manifest
}
