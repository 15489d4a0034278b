//! Replaces one cluster's variables, Helm values and values in patches with variables that have no default.

use hub_desired::source::yaml;
use proto_model::json_pointer;
use serde_json::Value as Json;

use super::{Comparison, is_version};
use crate::path_variables;
use crate::paths::{base_name, parent};
use crate::unit::Unit;
use crate::yaml_text;

/// A key that ends with one of these, in any case, has a version.
const VERSION_KEYS: [&str; 4] = ["digest", "image", "tag", "version"];
/// A patch finds its object by these keys.
const IDENTITY_KEYS: [&str; 4] = ["apiVersion", "kind", "name", "namespace"];
/// A patch finds a list item by these keys.
const MERGE_KEYS: [&str; 4] = ["containerPort", "mountPath", "name", "port"];
/// A strategic merge patch finds items in these lists. It replaces others, or only adds to them.
const MERGED_LISTS: [&str; 12] = [
    "claims",
    "containers",
    "env",
    "ephemeralContainers",
    "initContainers",
    "matchConditions",
    "ports",
    "resourceClaims",
    "variables",
    "volumeMounts",
    "volumes",
    "webhooks",
];

impl Comparison<'_> {
    pub(super) fn replace_values(&self, newcomer: &mut Unit) {
        for (name, value) in &self.unit.variables {
            let is_shared = self.others.iter().any(|other| other.variables.get(name) == Some(value));
            if !is_shared && !has_version(name, value) && self.is_particular(value, name) {
                newcomer.variables.remove(name);
                newcomer.unknown_variables.push(name.clone());
            }
        }
        let others: Vec<Json> = self.others.iter().map(|other| other.values.clone().into()).collect();
        for (key, value) in &mut newcomer.values {
            visit_scalars(value, &json_pointer::child("", key), &mut |pointer, scalar| {
                if others.iter().all(|other| other.pointer(pointer) != Some(scalar)) {
                    self.replace(pointer, scalar, &mut newcomer.unknown_variables);
                }
            });
        }
        self.replace_in_patches(newcomer);
    }

    fn replace_in_patches(&self, newcomer: &mut Unit) {
        let mut others = Vec::new();
        for patch in self.others.iter().flat_map(|other| &other.patches).filter(|_| !newcomer.patches.is_empty()) {
            visit_patch(patch, &mut |pointer, scalar| others.push((pointer.to_owned(), scalar.clone())));
        }
        for patch in &mut newcomer.patches {
            let asked = &mut newcomer.unknown_variables;
            let count = asked.len();
            let documents = visit_patch(patch, &mut |pointer, scalar| {
                if !others.iter().any(|(place, other)| place == pointer && other == scalar) {
                    self.replace(pointer, scalar, asked);
                }
            });
            if asked.len() > count {
                patch["patch"] = documents.iter().map(yaml_text::write).collect::<Vec<_>>().join("---\n").into();
            }
        }
    }

    /// For a scalar that no other cluster has there. A boolean switches a feature, and so belongs to the profile.
    fn replace(&self, pointer: &str, scalar: &mut Json, asked: &mut Vec<String>) {
        let (text, form) = match &*scalar {
            Json::String(text) => (text.clone(), ""),
            Json::Number(number) => (number.to_string(), if number.is_i64() { "|int" } else { "|json" }),
            _ => return,
        };
        let plain = path_variables::name(&self.prefix, pointer);
        let mut names = (0..=asked.len()).map(|count| path_variables::numbered(&plain, count));
        let variable = names.find(|name| !asked.contains(name)).unwrap_or_default();
        let is_reference = text.starts_with("${") && text.find('}') == Some(text.len() - 1);
        if !is_reference && !has_version(pointer, &text) && self.is_particular(&text, &variable) {
            *scalar = format!("${{{variable}{form}}}").into();
            asked.push(variable);
        }
    }
}

/// A comment on a value is a marker for a bot that updates it.
fn has_version(key: &str, text: &str) -> bool {
    let key = key.to_ascii_lowercase();
    VERSION_KEYS.iter().any(|end| key.ends_with(end))
        || yaml_text::has_comment(text)
        || text.starts_with('v') && is_version(text)
}

pub(super) fn visit_scalars(value: &mut Json, pointer: &str, visit: &mut impl FnMut(&str, &mut Json)) {
    match value {
        Json::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                visit_scalars(item, &format!("{pointer}/{index}"), visit);
            }
        }
        Json::Object(map) => {
            map.iter_mut().for_each(|(key, item)| visit_scalars(item, &json_pointer::child(pointer, key), visit))
        }
        _ => visit(pointer, value),
    }
}

/// Visits the values that a patch sets, each with its pointer in the object. Returns the changed documents.
fn visit_patch(patch: &Json, visit: &mut impl FnMut(&str, &mut Json)) -> Vec<Json> {
    let documents = yaml::read(patch["patch"].as_str().unwrap_or_default().as_bytes()).unwrap_or_default();
    let mut documents: Vec<Json> = documents.iter().map(|document| document.root.to_json()).collect();
    for document in &mut documents {
        let Json::Array(operations) = document else {
            visit_scalars(document, "", &mut |pointer, scalar| {
                if !is_address(pointer) {
                    visit(pointer, scalar);
                }
            });
            continue;
        };
        for operation in operations.iter_mut().filter(|operation| operation["op"] != "test") {
            let pointer = operation["path"].as_str().unwrap_or_default().to_owned();
            if let Some(value) = operation.get_mut("value").filter(|_| !is_identity(&pointer)) {
                visit_scalars(value, &pointer, visit);
            }
        }
    }
    documents
}

/// Such a field takes no ordinary variable.
fn is_identity(pointer: &str) -> bool {
    matches!(parent(pointer), "" | "/metadata") && IDENTITY_KEYS.contains(&base_name(pointer))
}

/// Whether a field of a strategic merge patch selects its place. Variables are bound only after the patch.
fn is_address(pointer: &str) -> bool {
    let key = base_name(pointer);
    let item = parent(pointer);
    let is_merged_item = base_name(item).parse::<usize>().is_ok() && MERGED_LISTS.contains(&base_name(parent(item)));
    key.starts_with('$') || is_identity(pointer) || is_merged_item && MERGE_KEYS.contains(&key)
}
