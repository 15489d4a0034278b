//! Notes and defects on a manifest that a cluster will refuse, or will not treat as its author meant.

use hub_desired::desired::{Engine, RenderInput};
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{Data, Node};
use proto_model::GroupKind;
use proto_model::annotations::REPLACE;
use proto_model::protected_kinds::stands_for_machines_or_data;

use crate::manifest::builtin_apis;
use crate::manifest::document::Manifest;

pub(crate) fn of(input: &RenderInput, manifest: &Manifest) -> Option<Defect> {
    let text = |path: &[&str]| manifest.node.at(path.iter().copied()).and_then(Node::text);
    let (api_version, kind) = (text(&["apiVersion"])?, text(&["kind"])?);
    let note = |path: &[&str], message: String| {
        Some(manifest.defect(path.iter().copied(), format!("{}: {message}", manifest.display_name())).as_note())
    };
    if let Some(message) = removed_api(input, api_version, kind) {
        return note(&["apiVersion"], message);
    }
    // The object keeps its identity, and a later release of Kubernetes may have that version.
    if let Some((known, _)) = builtin_apis::near_miss(api_version, kind)
        && misspelt_kind(manifest).is_none()
    {
        return note(&["kind"], format!("Kubernetes has no such kind in {api_version}; write `apiVersion: {known}`"));
    }
    if api_version == "v1"
        && matches!(kind, "ConfigMap" | "Secret")
        && let Some(key) = stray_key(manifest)
    {
        return note(&[key], format!("a {kind} has no field {key:?}; if it is a key, indent it below the others"));
    }
    let replace = ["metadata", "annotations", REPLACE];
    if text(&replace).is_some_and(|value| value != "never")
        && stands_for_machines_or_data(&GroupKind::of(api_version, kind))
    {
        let message =
            format!("its kind is protected and is never recreated, so {REPLACE} has no effect; remove the annotation");
        return note(&replace, message);
    }
    None
}

/// A top-level value that neither a ConfigMap nor a Secret has.
fn stray_key(manifest: &Manifest) -> Option<&str> {
    const FIELDS: [&str; 7] = ["apiVersion", "kind", "type", "immutable", "data", "binaryData", "stringData"];
    let Data::Map(entries) = &manifest.node.data else { return None };
    let scalars =
        entries.iter().filter(|(_, value)| matches!(value.data, Data::Text(_) | Data::Number(..) | Data::Bool(..)));
    scalars
        .map(|(key, _)| key.text.as_str())
        .find(|key| !FIELDS.contains(key) && *key != proto_model::encrypted::FILES_FIELD)
}

/// No cluster has such a kind, and the object with the right one would count as removed.
pub(crate) fn misspelt_kind(manifest: &Manifest) -> Option<Defect> {
    let text = |field: &str| manifest.node.get(field).and_then(Node::text);
    let (api_version, kind) = (text("apiVersion")?, text("kind")?);
    if !kind.is_ascii() {
        let message = format!("{}: the kind has characters that are not ASCII; type it again", manifest.display_name());
        return Some(manifest.defect(["kind"], message));
    }
    let (known_version, known_kind) = builtin_apis::near_miss(api_version, kind)?;
    if GroupKind::of(api_version, kind) == GroupKind::of(known_version, known_kind)
        || builtin_apis::removed_in(api_version, kind).is_some()
    {
        return None;
    }
    let advice = match (known_version == api_version, known_kind == kind) {
        (true, _) => format!("`kind: {known_kind}`"),
        (false, true) => format!("`apiVersion: {known_version}`"),
        (false, false) => format!("`apiVersion: {known_version}` and `kind: {known_kind}`"),
    };
    let name = manifest.display_name();
    Some(manifest.defect(["kind"], format!("{name}: Kubernetes has no such kind in {api_version}; write {advice}")))
}

/// A chart can choose its API by the Kubernetes version, so only the removals up to that version count for it.
fn removed_api(input: &RenderInput, api_version: &str, kind: &str) -> Option<String> {
    let removed_in = builtin_apis::removed_in(api_version, kind)?;
    let own = if let Engine::Helm(helm) = &input.engine { Some(&**helm) } else { None };
    let chart = own.or_else(|| input.additions.inflations.first().map(|item| &item.helm));
    if chart.is_some_and(|helm| builtin_apis::minor_of(&helm.kube_version) < removed_in) {
        return None;
    }
    let advice = match builtin_apis::current_version(kind) {
        _ if own.is_some() => "update the chart, or set render.kubeVersion".to_owned(),
        Some(current) => format!("convert the object to {current}"),
        None => "remove the object".to_owned(),
    };
    Some(format!("Kubernetes does not serve it at {api_version} since 1.{removed_in}; {advice}"))
}
