//! Translates `postBuild`. Flux substitutes in YAML text and Drover in parsed strings, so a reference that Flux would
//! turn into a number or boolean gets a patch that gives it that type.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::source::yaml;
use serde_json::{Value as Json, json};

use super::sources::{Pool, key_at};
use crate::context::Context;
use crate::finding::{Finding, Level};
use crate::object::Object;
use crate::unit::Unit;
use crate::values::visit_strings;

pub(super) struct Substitution {
    values: BTreeMap<String, String>,
    /// The Secrets and ConfigMaps whose values are not known.
    unknown_sources: Vec<String>,
}

/// The references in some objects.
#[derive(Default)]
struct References {
    names: BTreeSet<String>,
    /// Those that have no value, and no default if every source is known.
    unset: BTreeSet<String>,
    /// Those with a string operation, such as `${name/a/b}`.
    unsupported: BTreeSet<String>,
}

impl Substitution {
    /// `None` if the Kustomization substitutes nothing.
    pub(super) fn read(context: &Context<'_>, pool: &Pool, kustomization: &Object) -> Option<Self> {
        let (options, mut unknown_sources) = (kustomization.get("spec.postBuild"), Vec::new());
        let mut values = serde_json::Map::new();
        for reference in options.get("substituteFrom").items() {
            reference.get("optional").flag();
            let key = key_at(&reference, "", kustomization);
            match pool.get(&key) {
                Some(config_map) => {
                    values.extend(config_map.get("data").map());
                    let text = format!("the values of {key} were copied to `variables`; change them there from now on");
                    context.note(&reference, Level::Note, &text);
                }
                None => unknown_sources.push(key),
            }
        }
        values.extend(options.get("substitute").map());
        let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), |text| text.replace('\n', ""));
        let values: BTreeMap<_, _> = values.iter().map(|(name, value)| (name.clone(), text(value))).collect();
        (!(values.is_empty() && unknown_sources.is_empty())).then_some(Self { values, unknown_sources })
    }

    fn text(&self, mut rest: &str, found: &mut References) -> String {
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once("${")
            && let Some((reference, after)) = after.split_once('}')
        {
            rest = after;
            text += before;
            if before.ends_with('$') {
                text += &format!("{{{reference}}}");
                continue;
            }
            let end = reference.find(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '_'));
            let (name, operation) = reference.split_at(end.unwrap_or(reference.len()));
            let default = [":=", ":-", "="].iter().find_map(|operator| operation.strip_prefix(operator));
            let value = self.values.get(name).map(String::as_str);
            if name.is_empty() || operation.contains("${") || default.is_none() && !operation.is_empty() {
                found.unsupported.insert(name.to_owned());
                text += &format!("${{{reference}}}");
                continue;
            }
            if value.is_some() {
                found.names.insert(name.to_owned());
            } else if default.is_none() || !self.unknown_sources.is_empty() {
                found.unset.insert(name.to_owned());
            }
            match value.filter(|value| !value.is_empty()).or(default) {
                // The reference is kept for the user to give it a value.
                _ if value.is_none() && !self.unknown_sources.is_empty() => text += &format!("${{{reference}}}"),
                value => text += value.unwrap_or_default(),
            }
        }
        text + rest
    }

    /// The object as Flux would apply it, and the pointers of the strings that became another type.
    fn object(&self, object: &Object, found: &mut References) -> (Json, Vec<String>) {
        let (mut json, mut typed) = (object.json.clone(), Vec::new());
        let is_disabled = |key| json["metadata"][key]["kustomize.toolkit.fluxcd.io/substitute"] == "disabled";
        if is_disabled("labels") || is_disabled("annotations") {
            return (json, typed);
        }
        visit_strings(&mut json, "", &mut |pointer, value| {
            let original = value.as_str().unwrap_or_default().to_owned();
            if !original.contains("${") {
                return;
            }
            let text = self.text(&original, found);
            let parsed = yaml::read(text.as_bytes()).ok().and_then(|all| Some(all.first()?.root.to_json()));
            let must_be_text = ["/metadata/", "/env/", "/postBuild/"].iter().any(|part| pointer.contains(part))
                || matches!(object.kind(), "ConfigMap" | "Secret");
            *value = match parsed.filter(|_| !original.contains([' ', '\n'])) {
                Some(parsed @ (Json::Number(_) | Json::Bool(_))) if !must_be_text => {
                    typed.push(pointer.to_owned());
                    parsed
                }
                // Users quote a value to keep it a string.
                Some(Json::String(unquoted)) if text.starts_with(['"', '\'']) => {
                    typed.push(pointer.to_owned());
                    unquoted.into()
                }
                _ => text.into(),
            };
        });
        (json, typed)
    }

    /// Gives a unit the variables that its objects use.
    pub(super) fn bind(&self, kustomization: &Object, objects: &[&Object], unit: &mut Unit) {
        let mut found = References::default();
        for object in objects {
            let (json, typed) = self.object(object, &mut found);
            let operations: Vec<Json> = typed.iter().map(|pointer| self.typed(object, &json, pointer)).collect();
            if !operations.is_empty() {
                let name = object.name().replace('$', "[$]").replace('{', "[{]").replace('}', "[}]");
                let patch = crate::yaml_text::write(&operations.into());
                let mut target = json!({"kind": object.kind(), "name": name});
                if objects.iter().filter(|other| other.subject == object.subject).count() > 1 {
                    target["namespace"] = object.namespace().into();
                }
                unit.patches.push(json!({"target": target, "patch": patch}));
            }
            let mut in_name = References::default();
            self.text(&format!("{} {}", object.name(), object.namespace()), &mut in_name);
            unit.identity_variables.extend(in_name.names);
        }
        for name in found.names.iter().chain(&found.unset) {
            unit.variables.insert(name.clone(), self.values.get(name).cloned().unwrap_or_default());
        }
        if !self.unknown_sources.is_empty() {
            unit.unknown_variables.extend(found.unset.iter().cloned());
        }
        unit.settings.has_flux_syntax = true;
        self.check(kustomization, &found, unit);
    }

    /// The operation that gives a reference its type.
    fn typed(&self, object: &Object, substituted: &Json, pointer: &str) -> Json {
        let value = substituted.pointer(pointer).cloned().unwrap_or_default();
        let inner = object.text(pointer).strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        let name = inner
            .and_then(|inner| inner.split([':', '=']).next())
            .filter(|_| inner.is_some_and(|inner| !inner.contains('}')));
        let is_plain = |name: &&str| self.values.get(*name) == Some(&value.to_string());
        let value = match name.filter(is_plain) {
            Some(name) if value.is_boolean() => format!("${{{name}|bool}}").into(),
            Some(name) if value.is_i64() => format!("${{{name}|int}}").into(),
            Some(name) => format!("${{{name}|json}}").into(),
            None => value,
        };
        json!({"op": "replace", "path": pointer, "value": value})
    }

    /// Substitutes in one of Flux's own objects. `unit` is what it inherits.
    pub(super) fn apply(&self, kustomization: &Object, object: &Object, unit: &mut Unit) -> Object {
        let mut found = References::default();
        let (json, _) = self.object(object, &mut found);
        self.check(kustomization, &found, unit);
        object.with(json)
    }

    fn check(&self, kustomization: &Object, found: &References, unit: &mut Unit) {
        let list = |names: &BTreeSet<String>| names.iter().cloned().collect::<Vec<_>>().join(", ");
        let field = kustomization.get("spec.postBuild");
        let mut block = |text: String| {
            unit.blockers.push(Finding {
                place: field.place(),
                ..kustomization.finding(Level::Disabled, &format!("spec.postBuild: {text}"))
            })
        };
        if !found.unsupported.is_empty() {
            block(format!(
                "string operations are not supported; use separate variables for {}",
                list(&found.unsupported)
            ));
        }
        if !found.unset.is_empty() && !self.unknown_sources.is_empty() {
            block(format!(
                "{} can come from {}, which was not read; list each in `variables` with its value, unless it is secret",
                list(&found.unset),
                self.unknown_sources.join(" or ")
            ));
        }
    }
}
