//! The parameters of one generated Application. A row can stand for many clusters or folders: its parameters then have
//! references such as `${cluster.name}`, which a template may copy but must not compute with.

use hub_desired::source::selector::Selector;
use serde_json::Value as Json;

use crate::values::Values;

/// Starts a reference to Drover's variable `cluster`.
pub(super) const PER_CLUSTER: &str = "${cluster.";
pub(super) const ANY_NAME: &str = "${cluster.name}";
/// Starts a placeholder of a bundle with `folders`.
pub(super) const PER_FOLDER: &str = "${folder.";
/// A map with this key stands for the labels of any cluster.
pub(super) const ANY_LABEL: &str = "*";

#[derive(Clone, Default)]
pub(super) struct Row {
    /// Flat for the original template syntax.
    pub(super) parameters: Values,
    /// Set if the row stands for all clusters that match.
    pub(super) selector: Option<Selector>,
    /// What Git generators matched.
    pub(super) matches: Vec<Match>,
}

#[derive(Clone, PartialEq)]
pub(super) enum Match {
    File,
    Folder(String),
    /// `path` has placeholders.
    AnyFolder {
        path: String,
        include: Vec<String>,
        exclude: Vec<String>,
    },
}

impl Row {
    pub(super) fn new(parameters: Json) -> Self {
        let Json::Object(parameters) = parameters else { return Self::default() };
        Self { parameters, ..Self::default() }
    }
}

pub(super) fn has_references(value: &Json) -> bool {
    let text = value.to_string();
    text.contains(PER_CLUSTER) || text.contains(PER_FOLDER)
}

/// Joins nested keys with dots, and turns the values into text.
pub(super) fn flatten(parameters: &Values) -> Values {
    let mut flat = Values::new();
    let mut rest: Vec<(String, &Json)> = parameters.iter().map(|(key, value)| (key.clone(), value)).collect();
    while let Some((name, value)) = rest.pop() {
        match value {
            Json::Object(map) => rest.extend(map.iter().map(|(key, inner)| (format!("{name}.{key}"), inner))),
            Json::Array(items) => {
                rest.extend(items.iter().enumerate().map(|(index, inner)| (format!("{name}.{index}"), inner)));
            }
            Json::Null => {}
            Json::String(_) => drop(flat.insert(name, value.clone())),
            _ => drop(flat.insert(name, value.to_string().into())),
        }
    }
    flat
}

/// Argo CD's rule for names.
pub(super) fn normalize(text: &str) -> String {
    let is_invalid = |letter: char| !(letter.is_ascii_alphanumeric() || letter == '.');
    text.to_lowercase().replace(is_invalid, "-").trim_matches(['-', '.']).to_owned()
}
