//! Finds the labels of a manifest that the API server validates: in metadata, in templates and in selectors.
//!
//! The renderer checks those without variables, and the goals check the others for each table of variables.

use std::collections::BTreeMap;

use proto_model::variant::Binds;
use proto_model::{GroupKind, Value, Variables, bind, crd};
use serde_json::{Value as Json, json};

use crate::source::kind_scope;
use crate::source::selector::check_label;

const VALUE_RULE: &str = "a label value has at most 63 letters, digits, '-', '_' and '.', and begins and ends with a letter \
                          or digit";

#[derive(Clone, Debug)]
pub struct Label<'a> {
    /// The keys and indexes that lead to its map or expression.
    pub path: Vec<String>,
    pub key: &'a str,
    pub value: &'a Json,
}

impl Label<'_> {
    /// What is invalid, unless it depends on variables. It quotes no value, which could be decrypted.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        let problem = match self.value {
            _ if check_label(self.key, "").is_err() => {
                "is not a valid key; write an optional DNS name and '/', then at most 63 letters, digits, '-', '_' and '.'"
                    .to_owned()
            }
            Json::Null => return None,
            Json::String(text) if text.contains("${") || is_valid_value(text) => return None,
            Json::String(text) => invalid_value(text),
            _ => "must be a string; quote it".to_owned(),
        };
        Some(format!("{} {problem}", self.place()))
    }

    fn place(&self) -> String {
        format!("label {:?} in {}", self.key, self.path.join("."))
    }
}

fn is_valid_value(text: &str) -> bool {
    check_label("a", text).is_ok()
}

fn invalid_value(text: &str) -> String {
    let advice = match text {
        _ if text.contains("@sha256:") => "; keep the image's digest out of the tag that the label uses",
        _ if text.contains("${") => "; add its variable to the bundle's variables",
        _ => "",
    };
    format!("has an invalid value: {VALUE_RULE}{advice}")
}

/// A custom resource decides for itself what its spec may have, so only its metadata counts.
#[must_use]
pub fn labels<'a>(manifest: &'a Json, kind: &GroupKind) -> Vec<Label<'a>> {
    let mut found = Vec::new();
    let is_built_in = kind_scope::scope(kind).is_some() && kind.kind != crd::KIND;
    for field in ["metadata", "spec", "template", "webhooks", "aggregationRule"] {
        if let Some(value) = manifest.get(field).filter(|_| is_built_in || field == "metadata") {
            visit(value, &mut vec![field.to_owned()], &mut found);
        }
    }
    if kind.is("", "Service") || kind.is("", "ReplicationController") {
        add_map(&manifest["spec"]["selector"], &["spec".into(), "selector".into()], &mut found);
    }
    found
}

fn add_map<'a>(map: &'a Json, path: &[String], found: &mut Vec<Label<'a>>) {
    let entries = map.as_object().into_iter().flatten();
    found.extend(entries.map(|(key, value)| Label { path: path.to_vec(), key, value }));
}

fn visit<'a>(value: &'a Json, path: &mut Vec<String>, found: &mut Vec<Label<'a>>) {
    let last = |back: usize| path.iter().rev().nth(back).map_or("", String::as_str);
    match (last(1), last(0)) {
        ("metadata", "labels") | (_, "matchLabels") => return add_map(value, path, found),
        ("spec", "nodeSelector") if value.get("nodeSelectorTerms").is_none() => return add_map(value, path, found),
        ("matchExpressions", _) => {
            let Some(key) = value["key"].as_str() else { return };
            // Releases of Kubernetes differ in what they accept as the values of a node selector.
            let is_for_nodes = path.iter().any(|step| step == "nodeSelectorTerms" || step == "preference");
            let values = value["values"].as_array().filter(|_| !is_for_nodes).into_iter().flatten();
            return found.extend(values.chain([&Json::Null]).map(|value| Label { path: path.clone(), key, value }));
        }
        _ => {}
    }
    let is_nested = |item: &Json| item.is_object() || item.is_array();
    let entries = value.as_object().into_iter().flatten().filter(|(_, item)| is_nested(item));
    let items = value.as_array().into_iter().flatten().enumerate().filter(|(_, item)| is_nested(item));
    let entries = entries.map(|(key, item)| (key.clone(), item));
    for (step, item) in entries.chain(items.map(|(index, item)| (index.to_string(), item))) {
        path.push(step);
        visit(item, path, found);
        path.pop();
    }
}

/// A label whose value has references to variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundLabel {
    place: String,
    pub(super) template: String,
}

impl BoundLabel {
    pub(super) fn all(manifest: &Json, kind: &GroupKind) -> Box<[Self]> {
        let bound = labels(manifest, kind).into_iter().filter_map(|label| {
            let template = label.value.as_str().filter(|text| text.contains("${"))?.to_owned();
            Some(Self { place: label.place(), template })
        });
        bound.collect()
    }

    /// Missing values are reported elsewhere, and only the spoke has those of its Secret.
    pub(super) fn problem(&self, table: &Variables, binds: &BTreeMap<String, Binds>) -> Option<String> {
        if super::literals::names(&self.template).any(|name| table.0.get(name) == Some(&Value::Secret)) {
            return None;
        }
        let problem = match &bind::bind(&json!({"spec": self.template}), table, binds).ok()?["spec"] {
            Json::String(text) if is_valid_value(text) => return None,
            Json::String(text) => invalid_value(text),
            _ => "must be a string; remove the type from its reference".to_owned(),
        };
        Some(format!("{} {problem}", self.place))
    }
}
