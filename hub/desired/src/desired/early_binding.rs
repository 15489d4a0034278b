//! Early binding: substitutes the variables that a template computes on, before Helm or Kustomize runs.
//!
//! It applies to Helm values and to the inputs of Kustomize generators. All other variables are bound late, by the
//! spoke. The rules of [`proto_model::bind`] apply here too: only listed names are replaced, and substituted text is
//! not scanned again.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Variables;
use proto_model::bind::{self, BindError, Form};
use proto_model::variant::Binds;
use serde_json::{Value as Json, json};

/// A variable that a rendering needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NeededVariable {
    pub name: String,
    /// The type that its value must have.
    pub form: Form,
    /// Whether the reference has its own default.
    pub has_default: bool,
}

/// The variables that a bundle lists.
pub type ListedVariables = BTreeMap<String, Binds>;

/// The kustomization fields that generate objects.
const GENERATORS: [&str; 2] = ["configMapGenerator", "secretGenerator"];

/// The variables that a values document references. Fails if a typed reference has other text around it.
pub fn needs(values: &Json, listed: &ListedVariables) -> Result<BTreeSet<NeededVariable>, String> {
    // Nested under a key, no field is mistaken for an object's name or kind.
    let wrapped = json!({"values": values});
    let uses = bind::uses(&wrapped, listed).map_err(|error| describe(&error))?;
    Ok(uses
        .into_iter()
        .map(|entry| NeededVariable { name: entry.name, form: entry.form, has_default: entry.has_default })
        .collect())
}

/// Substitutes variables in a values document. Fails if a value is missing or has the wrong type.
pub fn bind(values: &Json, variables: &Variables, listed: &ListedVariables) -> Result<Json, String> {
    let mut values = values.clone();
    if bind::is_flux(listed) {
        let escape = if bind::escapes_dollars(listed) { ("$$", "$$$$") } else { ("$${", "$$${") };
        keep_escapes(&mut values, escape);
    }
    bind_once(&values, variables, listed)
}

/// Like [`bind`], for a bundle whose rendered objects are not bound again.
pub fn bind_once(values: &Json, variables: &Variables, listed: &ListedVariables) -> Result<Json, String> {
    let wrapped = json!({"values": values});
    let mut bound = bind::bind(&wrapped, variables, listed).map_err(|error| describe(&error))?;
    Ok(bound.get_mut("values").map(Json::take).unwrap_or_default())
}

/// Adds a level of escaping, because the rendered objects are bound a second time.
fn keep_escapes(value: &mut Json, escape: (&str, &str)) {
    match value {
        Json::String(text) => *text = text.replace(escape.0, escape.1),
        Json::Array(items) => items.iter_mut().for_each(|item| keep_escapes(item, escape)),
        Json::Object(map) => map.values_mut().for_each(|item| keep_escapes(item, escape)),
        _ => {}
    }
}

/// The variables that a text references, such as a file that a generator reads.
pub fn text_needs(text: &str, listed: &ListedVariables) -> Result<BTreeSet<NeededVariable>, String> {
    needs(&Json::from(text), listed)
}

pub fn bind_text(text: &str, variables: &Variables, listed: &ListedVariables) -> Result<String, String> {
    match bind(&Json::from(text), variables, listed)? {
        Json::String(bound) => Ok(bound),
        // The whole text was one typed reference.
        other => Ok(other.to_string()),
    }
}

/// The variables that the literals of a kustomization's generators reference.
pub fn generator_needs(kustomization: &Json, listed: &ListedVariables) -> Result<BTreeSet<NeededVariable>, String> {
    let mut found = BTreeSet::new();
    for literals in generators(kustomization).filter_map(|entry| entry.get("literals")) {
        found.extend(needs(literals, listed)?);
    }
    Ok(found)
}

/// Substitutes variables in the literals of a kustomization's generators, and nowhere else.
pub fn bind_generators(kustomization: &Json, variables: &Variables, listed: &ListedVariables) -> Result<Json, String> {
    let mut bound = kustomization.clone();
    for field in GENERATORS {
        let all = bound.get_mut(field).and_then(Json::as_array_mut).into_iter().flatten();
        for literals in all.filter_map(|entry| entry.get_mut("literals")) {
            *literals = bind(literals, variables, listed)?;
        }
    }
    Ok(bound)
}

pub(super) fn generators(kustomization: &Json) -> impl Iterator<Item = &Json> {
    GENERATORS.iter().filter_map(|field| kustomization.get(field)?.as_array()).flatten()
}

fn describe(error: &BindError) -> String {
    let pointer = error.pointer.strip_prefix("/values").unwrap_or(&error.pointer);
    if pointer.is_empty() { error.problem.to_string() } else { format!("{pointer}: {}", error.problem) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::Value;

    use super::*;

    fn listed() -> ListedVariables {
        ["size", "name"].map(|name| (name.to_owned(), Binds::default())).into()
    }

    fn variables() -> Variables {
        let text = |text: &str| Value::Text(text.into());
        [("size".to_owned(), text("3")), ("name".to_owned(), text("${size}"))].into_iter().collect()
    }

    #[test]
    fn binds_typed_values_without_rescanning() {
        let values = json!({"kind": "${name}", "n": "${size|int}", "other": "${unlisted}", "list": ["a-${size}"]});
        let needs = needs(&values, &listed()).unwrap();
        assert_eq!(needs.iter().map(|need| &*need.name).collect::<Vec<_>>(), ["name", "size", "size"]);
        let bound = bind(&values, &variables(), &listed()).unwrap();
        assert_eq!(bound, json!({"kind": "${size}", "n": 3, "other": "${unlisted}", "list": ["a-3"]}));
    }

    #[test]
    fn binds_only_generator_literals() {
        let kustomization = json!({
            "namePrefix": "${name}-",
            "configMapGenerator": [{"name": "${name}", "literals": ["size=${size}"]}],
        });
        assert_eq!(generator_needs(&kustomization, &listed()).unwrap().len(), 1);
        let bound = bind_generators(&kustomization, &variables(), &listed()).unwrap();
        assert_eq!(bound["configMapGenerator"], json!([{"name": "${name}", "literals": ["size=3"]}]));
        assert_eq!(bound["namePrefix"], "${name}-");
    }

    #[test]
    fn reports_path_of_missing_variable() {
        let error = bind(&json!({"a": {"b": "${size}"}}), &Variables::default(), &listed()).unwrap_err();
        assert!(error.starts_with("/a/b: variable size has no value"), "{error}");
        assert_eq!(bind_text("x=${size}", &variables(), &listed()).unwrap(), "x=3");
    }
}
