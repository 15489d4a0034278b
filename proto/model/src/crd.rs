//! Compares copies of a CustomResourceDefinition, for the spoke, `lint` and `plan`.
//!
//! The API server drops a field from every resource once the schema lacks it. Fields are named as by `kubectl explain`,
//! after their version: `v1.spec.disks.zone`. `v1beta1` is a whole version, and `v1.status.*` the undeclared keys of a map.

use serde_json::Value as Json;

use crate::object;

pub const KIND: &str = "CustomResourceDefinition";
/// Lists the fields and versions that a copy may take from other bundles' copies. Each covers the fields below it.
pub const MAY_DROP: &str = "drover.dev/may-drop";

const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
/// Gives an object the [`IMPLICIT_FIELDS`], which the top level always has.
const EMBEDDED_RESOURCE: &str = "x-kubernetes-embedded-resource";
const IMPLICIT_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// The outermost fields and versions of `full` that `copy` lacks, no longer serves, or gives another type.
#[must_use]
pub fn missing(full: &Json, copy: &Json) -> Vec<String> {
    // A manifest whose versions are ignored leaves them as they are.
    let Some(versions) = copy["spec"]["versions"].as_array() else { return Vec::new() };
    let mut found = Vec::new();
    for version in full["spec"]["versions"].as_array().into_iter().flatten() {
        let name = version["name"].as_str().unwrap_or_default();
        let is_match = |other: &&Json| other["name"] == name && (other["served"] == true || version["served"] != true);
        match versions.iter().find(is_match) {
            Some(other) => walk(name, schema(version), schema(other), &mut found),
            None => found.push(name.to_owned()),
        }
    }
    found
}

fn schema(version: &Json) -> &Json {
    &version["schema"]["openAPIV3Schema"]
}

fn walk(path: &str, full: &Json, copy: &Json, found: &mut Vec<String>) {
    if full == copy {
        return;
    }
    let is_widened = copy["type"].is_null() || full["type"] == "integer" && copy["type"] == "number";
    if copy.is_null() || full["type"] != copy["type"] && !is_widened {
        return found.push(path.to_owned());
    }
    let is_embedded = full[EMBEDDED_RESOURCE] == true;
    if is_embedded && copy[EMBEDDED_RESOURCE] != true && path.contains('.') {
        let is_kept = |name: &str| match &copy["properties"][name] {
            Json::Null => copy[PRESERVES_UNKNOWN] == true,
            field => name != "metadata" || field[PRESERVES_UNKNOWN] == true,
        };
        found.extend(IMPLICIT_FIELDS.iter().filter(|name| !is_kept(name)).map(|name| format!("{path}.{name}")));
    }
    let has_implicit_fields = !path.contains('.') || is_embedded || copy[EMBEDDED_RESOURCE] == true;
    for (name, field) in full["properties"].as_object().into_iter().flatten() {
        if !has_implicit_fields || !IMPLICIT_FIELDS.contains(&name.as_str()) {
            walk(&format!("{path}.{name}"), field, &copy["properties"][name], found);
        }
    }
    if full["items"].is_object() {
        walk(path, &full["items"], &copy["items"], found);
    }
    let values = &full["additionalProperties"];
    if full[PRESERVES_UNKNOWN] == true && copy[PRESERVES_UNKNOWN] != true {
        found.push(format!("{path}.*"));
    } else if values.is_object() || *values == true {
        walk(&format!("{path}.*"), values, &copy["additionalProperties"], found);
    }
}

/// Whether [`MAY_DROP`] on `copy` covers a result of [`missing`].
#[must_use]
pub fn may_drop(copy: &Json, path: &str) -> bool {
    let listed = object::annotation(copy, MAY_DROP).unwrap_or_default().split(',');
    listed.filter_map(|entry| path.strip_prefix(entry.trim())).any(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Names the first `shown` paths and counts the rest.
#[must_use]
pub fn list(paths: &[String], shown: usize) -> String {
    match paths.split_at(shown.min(paths.len())) {
        (first, []) => first.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with_spec(spec: &Json) -> Json {
        let schema = json!({"openAPIV3Schema": {"properties": {"spec": spec}}});
        json!({"spec": {"versions": [{"name": "v1", "served": true, "schema": schema}]}})
    }

    #[test]
    fn finds_missing_fields_at_any_depth() {
        let zone = json!({"properties": {"zone": {"type": "string"}}});
        for (full, copy, expected) in [
            (zone.clone(), json!({}), "v1.spec.zone"),
            (json!({}), zone.clone(), ""),
            (zone.clone(), json!({PRESERVES_UNKNOWN: true}), "v1.spec.zone"),
            (json!({PRESERVES_UNKNOWN: true}), zone.clone(), "v1.spec.*"),
            (json!({"properties": {"disk": zone}}), json!({}), "v1.spec.disk"),
            (json!({"items": zone}), json!({"items": {}}), "v1.spec.zone"),
            (json!({"additionalProperties": zone}), json!({"additionalProperties": {}}), "v1.spec.*.zone"),
            (json!({"additionalProperties": true}), json!({}), "v1.spec.*"),
            (json!({"type": "string"}), json!({"type": "integer"}), "v1.spec"),
            (json!({"type": "string"}), json!({"x-kubernetes-int-or-string": true}), ""),
            (json!({EMBEDDED_RESOURCE: true}), json!({}), "v1.spec.apiVersion v1.spec.kind v1.spec.metadata"),
            (json!({EMBEDDED_RESOURCE: true}), json!({PRESERVES_UNKNOWN: true}), ""),
            (json!({}), json!({EMBEDDED_RESOURCE: true}), ""),
            (json!({"description": "new"}), json!({"description": "old"}), ""),
        ] {
            assert_eq!(missing(&with_spec(&full), &with_spec(&copy)).join(" "), expected, "{full} {copy}");
        }
    }

    #[test]
    fn finds_versions_that_are_missing_or_not_served() {
        let full = with_spec(&json!({}));
        for (field, value) in [("name", json!("v2")), ("served", json!(false))] {
            let mut copy = full.clone();
            copy["spec"]["versions"][0][field] = value;
            assert_eq!(missing(&full, &copy), ["v1"]);
        }
    }

    #[test]
    fn an_approval_covers_only_the_listed_fields() {
        let copy = json!({"metadata": {"annotations": {MAY_DROP: "v1.spec.zone, v2,"}}});
        let paths = ["v1.spec.zone", "v2.spec", "v1.spec.zones", "v1.spec", "v2beta1"];
        assert_eq!(paths.map(|path| may_drop(&copy, path)), [true, true, false, false, false]);
    }
}
