//! Translates `postBuild`. Flux substitutes in YAML text and Drover in parsed strings, so a patch makes up for each
//! difference: a value of another type, a reference in a key or a CRD, or a form that Drover lacks.
//!
//! **Invariant:** a patch first tests the text that it replaces, so that it never hides an edit of the manifest.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use proto_model::json_pointer;
use serde_json::{Value as Json, json};

use super::Applied;
use super::envsubst::{self, References, Value};
use super::kept::Kept;
use super::sources::{Pool, key_at};
use super::supplied::{self, Unresolved};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::object::{Document, Object};
use crate::unit::{Supply, Unit};
use crate::values::Values;

const PATCH_END: &str = "# If a test fails after an edit of the manifest, change or remove its two operations.\n";

#[derive(Default)]
pub(super) struct Substitution {
    values: BTreeMap<String, Value>,
    /// The Secrets and ConfigMaps that are not in Git, which can have any other name.
    unknown: Supply,
    /// The ConfigMaps whose values were copied.
    pub(super) documents: Vec<Rc<Document>>,
}

/// One string or key that substitution concerns. Its pointer has the original keys.
struct Site {
    pointer: String,
    original: String,
    text: String,
    value: Json,
    is_key: bool,
    found: References,
}

impl Substitution {
    /// `None` if the Kustomization substitutes nothing.
    pub(super) fn read(context: &Context<'_>, pool: &Pool, kustomization: &Applied) -> Option<Self> {
        let (options, mut this) = (kustomization.object.get("spec.postBuild"), Self::default());
        let mut copied = Supply::default();
        for reference in options.get("substituteFrom").items() {
            reference.get("optional").flag();
            let key = key_at(&reference, "", &kustomization.object);
            let note = |level, text: String| context.report([reference.finding(level, &text).because(Cause::Values)]);
            let supply = supplied::from(context, &key, pool.get(&key));
            match pool.get(&key) {
                Some(secret) if secret.object.kind() == "Secret" => {
                    let names = ["data", "stringData"].into_iter().flat_map(|field| secret.object.get(field).map());
                    let supply = Supply { is_certain: true, ..supply };
                    this.values.extend(names.map(|(name, _)| (name, Value::Supplied(supply.clone()))));
                }
                Some(config_map) => {
                    this.extend(config_map.object.get("data").map(), &config_map.unresolved);
                    this.documents.extend(config_map.documents.iter().cloned());
                    copied.extend(&supply);
                    context.copied.borrow_mut().insert(config_map.object.root().place());
                    let text = "were copied to `variables`; import with --update when they change";
                    note(Level::Note, format!("the values of {key} {text}"));
                }
                None => {
                    this.unknown.extend(&supply);
                    if supply.secrets.is_empty() {
                        // It can replace each value so far, so the spoke has to read all of these ConfigMaps.
                        copied.extend(&supply);
                        let known = this.values.values_mut().filter(|value| matches!(value, Value::Text(_)));
                        known.for_each(|value| *value = Value::Supplied(copied.clone()));
                    } else if !this.values.is_empty() {
                        let text =
                            "is taken not to replace a value of an earlier entry; if it does, correct `variables`";
                        note(Level::Untranslated, format!("{key} {text}"));
                    }
                }
            }
        }
        this.extend(options.get("substitute").map(), &kustomization.unresolved);
        let is_forced = options.get("substituteStrategy").text().is_some_and(|strategy| strategy == "Always");
        (is_forced || !this.values.is_empty() || this.unknown != Supply::default()).then_some(this)
    }

    fn extend(&mut self, values: Values, unresolved: &Unresolved) {
        for (name, value) in values.into_iter().filter(|(_, value)| !value.is_null()) {
            let text = value.as_str().map_or_else(|| value.to_string(), |text| text.replace('\n', ""));
            let value = match unresolved.supplied.get(&name) {
                Some(supply) if text == format!("${{{name}}}") => Value::Supplied(supply.clone()),
                _ if !unresolved.names_in(&text).is_empty() => Value::Derived,
                _ if !unresolved.blockers.is_empty() && text.contains("${") => Value::Derived,
                _ => Value::Text(text),
            };
            self.values.insert(name, value);
        }
    }

    fn value(&self, name: &str) -> Value {
        let other =
            || if self.unknown == Supply::default() { Value::Unset } else { Value::Supplied(self.unknown.clone()) };
        self.values.get(name).cloned().unwrap_or_else(other)
    }

    fn site(&self, pointer: &str, original: &str, is_key: bool) -> Site {
        let mut found = References::default();
        let text = envsubst::expand(original, &|name| self.value(name), &mut found);
        let value = envsubst::reparse(original, &text);
        Site { pointer: pointer.to_owned(), original: original.to_owned(), text, value, is_key, found }
    }

    /// Substitutes in `json`. The site of a key follows those below it.
    fn visit(&self, object: &Object, json: &mut Json, pointer: &str, sites: &mut Vec<Site>) {
        let has_reference = |text: &str| text.contains("${") || text.contains("$$");
        match json {
            Json::String(original) if has_reference(original) => {
                let mut site = self.site(pointer, original, false);
                if must_be_text(object, pointer) && !site.value.is_string() {
                    site.value = site.text.as_str().into();
                }
                *json = site.value.clone();
                sites.push(site);
            }
            Json::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.visit(object, item, &format!("{pointer}/{index}"), sites);
                }
            }
            Json::Object(map) => {
                for (mut key, mut item) in std::mem::take(map) {
                    self.visit(object, &mut item, &json_pointer::child(pointer, &key), sites);
                    if has_reference(&key) {
                        let site = self.site(pointer, &key, true);
                        key = site.value.as_str().unwrap_or(&site.text).to_owned();
                        sites.push(Site { text: key.clone(), ..site });
                    }
                    map.insert(key, item);
                }
            }
            _ => {}
        }
    }

    /// The object as Flux would apply it.
    fn object(&self, object: &Object) -> (Json, Vec<Site>) {
        let (mut json, mut sites) = (object.json.clone(), Vec::new());
        let is_disabled = |key| object.json["metadata"][key]["kustomize.toolkit.fluxcd.io/substitute"] == "disabled";
        if !(is_disabled("labels") || is_disabled("annotations")) {
            self.visit(object, &mut json, "", &mut sites);
        }
        (json, sites)
    }

    /// Gives a unit the variables that its objects use.
    pub(super) fn bind(&self, context: &Context<'_>, kustomization: &Object, objects: &[&Object], unit: &mut Unit) {
        for object in objects {
            let (sites, mut operations) = (self.object(object).1, Vec::new());
            unit.blockers.extend(unsupported(kustomization, &sites));
            for site in sites {
                match site.operation(context, object, unit) {
                    Ok(None) => {}
                    Ok(Some(operation)) => operations.extend(site.guarded(context, object, operation)),
                    Err(text) => unit.blockers.push(object.finding(Level::Disabled, &text).because(Cause::Values)),
                }
                let References { mut known, defaulted, supplied, .. } = site.found;
                unit.unset_variables.extend(defaulted.iter().cloned());
                if matches!(&*site.pointer, "/metadata/name" | "/metadata/namespace") {
                    known.extend(defaulted.into_iter().map(|name| (name, String::new())));
                    unit.identity_variables.extend(known.keys().cloned());
                }
                if !site.is_key {
                    unit.variables.extend(known);
                }
                unit.supplied.extend(supplied);
            }
            if !operations.is_empty() {
                let mut target = json!({"kind": object.kind(), "name": crate::inspect::literal(object.name())});
                if objects.iter().filter(|other| other.subject == object.subject).count() > 1 {
                    target["namespace"] = crate::inspect::literal(object.namespace()).into();
                }
                // Kustomize trims a patch, which would take the last line break from a final block scalar.
                let end = if context.options.is_shared() { PATCH_END } else { "" };
                unit.patches
                    .push(json!({"target": target, "patch": crate::yaml_text::write(&operations.into()) + end}));
            }
        }
        unit.settings.has_flux_syntax = true;
    }

    /// Gives a unit every variable, because some of its objects are remote and were not read.
    pub(super) fn bind_all(&self, context: &Context<'_>, kustomization: &Object, unit: &mut Unit) {
        for (name, value) in self.values.iter().filter(|(name, _)| *name != "cluster") {
            match value {
                Value::Text(text) => {
                    unit.variables.insert(name.clone(), text.clone());
                    unit.identity_variables.push(name.clone());
                }
                Value::Supplied(supply) => drop(unit.supplied.insert(name.clone(), supply.clone())),
                Value::Unset | Value::Derived => {}
            }
        }
        unit.settings.has_flux_syntax = true;
        let advice = "remote objects get only the listed variables, as text; after `drover lock`, look for ${ in the \
                      output of `drover render`";
        context.report([finding(kustomization, Level::Untranslated, advice)]);
    }

    /// Substitutes in an object that Flux reads.
    pub(super) fn apply(&self, kustomization: &Object, object: &Object) -> (Object, Unresolved) {
        let (json, sites) = self.object(object);
        let blockers = unsupported(kustomization, &sites).into_iter().collect();
        let supplied = sites.into_iter().flat_map(|site| site.found.supplied).collect();
        let kept = Kept::of(&object.json, &|name| self.value(name));
        (object.with(json), Unresolved { supplied, blockers, kept })
    }
}

impl Site {
    /// The operation after a test of the text that it replaces. A copy of more than a reference is reported.
    fn guarded(&self, context: &Context<'_>, object: &Object, operation: Json) -> Vec<Json> {
        if self.is_key {
            return vec![operation];
        }
        if operation["value"].as_str().is_none_or(|text| !(text.starts_with("${") && text.contains('|'))) {
            let text = "Drover cannot substitute here as Flux does, so a patch has a copy of the result; after an edit, \
                        `drover lint` fails until the patch is changed too";
            context.report([object.finding(Level::Untranslated, text).because(Cause::Values)]);
        }
        vec![json!({"op": "test", "path": self.pointer, "value": self.original}), operation]
    }

    /// The operation of a JSON patch with which Drover gets the result of Flux, if it needs one.
    fn operation(&self, context: &Context<'_>, object: &Object, unit: &mut Unit) -> Result<Option<Json>, String> {
        let Self { pointer, original, text, value, found, .. } = self;
        let is_bound = object.kind() != "CustomResourceDefinition" && !matches!(&**pointer, "/kind" | "/apiVersion");
        let needs_patch = found.needs_patch || found.has_dollars && !context.options.is_shared();
        let is_same = is_bound && !self.is_key && !needs_patch && value == text;
        let replace = |value: Json| json!({"op": "replace", "path": pointer, "value": value});
        if let Some((name, supply)) = found.supplied.iter().next() {
            if !is_same || matches!(&**pointer, "/metadata/name" | "/metadata/namespace") {
                return Err(format!("{pointer}: {}", supplied::misplaced(name)));
            }
            if must_be_text(object, pointer) {
                return Ok(None);
            }
            let typed = supplied::typed(context, object, pointer, text, supply);
            if let Some(default) = supplied::default_of(text).filter(|_| typed.is_some()) {
                supplied::add_fallback(unit, name, default)?;
            }
            return Ok(typed.map(|reference| replace(reference.into())));
        }
        if self.is_key {
            return Ok(Some(
                json!({"op": "move", "from": json_pointer::child(pointer, original), "path": json_pointer::child(pointer, text)}),
            ));
        }
        if is_same {
            return Ok(None);
        }
        if object.kind() == "Secret" && !pointer.starts_with("/metadata/") {
            return Err(format!("{pointer}: Flux changes `$$`, quotes or a nested reference here; write the result"));
        }
        let written = value.to_string();
        let whole = found.known.iter().find(|(_, known)| is_bound && *known == text && **known == written);
        Ok(Some(replace(match (whole, value) {
            (Some((name, _)), Json::Bool(_)) => format!("${{{name}|bool}}").into(),
            (Some((name, _)), _) if value.is_i64() => format!("${{{name}|int}}").into(),
            (Some((name, _)), Json::Number(_)) => format!("${{{name}|json}}").into(),
            (_, Json::String(text)) if is_bound && context.options.is_shared() => text.replace('$', "$$").into(),
            (_, Json::String(text)) if is_bound => text.replace("${", "$${").into(),
            _ => value.clone(),
        })))
    }
}

/// Whether the API server accepts only a string there.
fn must_be_text(object: &Object, pointer: &str) -> bool {
    let is_text = ["/metadata/", "/env/", "/postBuild/"].iter().any(|part| pointer.contains(part));
    super::is_data(object) || is_text && !pointer.starts_with("/spec/values/")
}

fn unsupported(kustomization: &Object, sites: &[Site]) -> Option<Finding> {
    let names: BTreeSet<&str> = sites.iter().flat_map(|site| &site.found.unsupported).map(String::as_str).collect();
    let text = format!(
        "string operations, and values that are built from the cluster's, are not supported; use separate variables for {}",
        Vec::from_iter(names.iter().copied()).join(", ")
    );
    (!names.is_empty()).then(|| finding(kustomization, Level::Disabled, &text))
}

/// Unlike a field's finding, it leaves the unread fields of `postBuild` to be reported.
fn finding(kustomization: &Object, level: Level, text: &str) -> Finding {
    let place = kustomization.get("spec.postBuild").place();
    Finding { place, ..kustomization.finding(level, &format!("spec.postBuild: {text}")).because(Cause::Values) }
}
