//! Notes on references to variables that probably do not do what their author expects.

use std::collections::BTreeSet;

use hub_desired::desired::early_binding::ListedVariables;
use hub_desired::desired::{ObjectMeta, RenderInput, unlisted_variables};
use hub_desired::source::catalog::{Declared, Defect};
use hub_desired::source::kind_scope::scope;
use proto_model::Value;
use proto_model::bind::{self, Form};
use proto_model::object::annotation;
use serde_json::Value as Json;

use super::Worktree;

/// Fields of built-in kinds that accept only numbers.
const NUMBERS: [&str; 12] = [
    "/spec/replicas",
    "/spec/minReplicas",
    "/spec/maxReplicas",
    "/spec/parallelism",
    "/spec/completions",
    "/spec/backoffLimit",
    "/containerPort",
    "/hostPort",
    "/nodePort",
    "/port/number",
    "/runAsUser",
    "/fsGroup",
];
const OPT_IN: &str = "set `variableSyntax: flux` in the bundle to read it as Flux does";

impl Worktree {
    pub(super) fn hiding_default_notes(&self, defects: &mut BTreeSet<Defect>) {
        let sets = self.role.root_catalog(&self.catalog).variable_sets.iter();
        let admitted: BTreeSet<&String> =
            sets.flat_map(|set| set.spec.from_cluster.union(&set.spec.from_secret)).collect();
        for item in self.catalog.bundles.values() {
            for (name, _) in
                item.spec.variables.iter().filter(|(name, spec)| spec.default.is_some() && admitted.contains(name))
            {
                let message =
                    format!("the default of {name} overrides what clusters supply; remove it to use their values");
                defects.insert(item.defect(&format!("spec.variables.{name}"), message).as_note());
            }
        }
    }

    /// Word processors and chats replace quotes, and YAML reads the new ones as part of the value.
    pub(super) fn typographic_quote_notes(&self, defects: &mut BTreeSet<Defect>) {
        for item in self.catalog.clusters.values() {
            defects.extend(item.spec.variables.iter().filter_map(|(name, value)| quote_note(item, name, &value.0)));
        }
        for item in &self.catalog.variable_sets {
            defects.extend(item.spec.variables.iter().filter_map(|(name, value)| quote_note(item, name, &value.0)));
        }
        for item in self.catalog.bundles.values() {
            let variables = item.spec.variables.iter();
            defects.extend(variables.filter_map(|(name, spec)| quote_note(item, name, &spec.default.as_ref()?.0)));
        }
    }

    /// For a rendering that failed with assumed values.
    pub(super) fn example_note(&self, input: &RenderInput) -> Option<Defect> {
        let item = self.catalog.bundles.get(&input.bundle).filter(|_| !input.supplied.is_empty())?;
        let names = Vec::from_iter(input.supplied.iter().cloned()).join(", ");
        let message =
            format!("rendered with assumed values for {names}; set realistic ones in the VariableSet's examples");
        Some(item.defect("spec.variables", message).as_note())
    }

    pub(super) fn variable_notes(&self, defects: &mut BTreeSet<Defect>) {
        let common = self.common();
        for (name, variants) in &self.rendered {
            let Some(item) = self.catalog.bundles.get(name) else { continue };
            let Some(recipe) = self.source_recipes.recipes.get(name) else { continue };
            for rendered in variants.values() {
                let found = unlisted_variables(item, recipe, &rendered.meta, &common, self.clusters.iter()).into_iter();
                // Without clusters, no goal has reported the defects.
                defects.extend(found.filter(|defect| defect.note || self.clusters.is_empty()));
            }
            for rendered in variants.values().filter(|rendered| !rendered.meta.binds.is_empty()) {
                for (object, meta) in rendered.objects.iter().zip(&rendered.meta.objects) {
                    for message in messages(&object.manifest(), meta, &rendered.meta.binds) {
                        defects.insert(
                            item.defect("spec.variables", format!("{}: {message}", meta.identity))
                                .sanitized()
                                .as_note(),
                        );
                    }
                }
            }
        }
    }
}

fn quote_note<S>(item: &Declared<S>, name: &str, value: &Value) -> Option<Defect> {
    const QUOTES: [char; 6] = ['“', '”', '„', '‘', '’', '‚'];
    let is_quoted = matches!(value, Value::Text(text) if text.starts_with(QUOTES) && text.ends_with(QUOTES));
    is_quoted.then(|| {
        let message = format!("the typographic quotes around {name} are part of its value; use \" instead");
        item.defect(&format!("spec.variables.{name}"), message).as_note()
    })
}

fn messages(manifest: &Json, meta: &ObjectMeta, listed: &ListedVariables) -> Vec<String> {
    let (mut messages, kind) = (Vec::new(), &meta.identity.kind);
    for used in meta.uses.iter().filter(|used| used.form == Form::Text && used.pointer.starts_with("/spec/")) {
        let (pointer, name) = (&used.pointer, &used.name);
        let is_port = kind.is("", "Service") && pointer.ends_with("/port");
        if is_port || scope(kind).is_some() && NUMBERS.iter().any(|field| pointer.ends_with(field)) {
            messages.push(format!("{pointer} needs a number and gets text; write ${{{name}|int}}"));
        }
    }
    if !bind::disables_substitution(manifest)
        && annotation(manifest, bind::BIND_ANNOTATION).is_none()
        && kind.kind != "CustomResourceDefinition"
    {
        visit(manifest, "", listed, &mut messages);
    }
    messages
}

fn visit(value: &Json, path: &str, listed: &ListedVariables, messages: &mut Vec<String>) {
    match value {
        Json::Array(items) => {
            items.iter().enumerate().for_each(|(index, item)| visit(item, &format!("{path}/{index}"), listed, messages))
        }
        Json::Object(map) => map.iter().for_each(|(key, item)| visit(item, &format!("{path}/{key}"), listed, messages)),
        Json::String(text) => messages.extend(missed_escape(text, listed).map(|message| format!("{path}: {message}"))),
        _ => {}
    }
}

/// Describes the first `$${name}` in a text that is not read as Flux reads it.
fn missed_escape(text: &str, listed: &ListedVariables) -> Option<String> {
    let mut names = text.split("$${").skip(1).filter_map(|rest| rest.split(['}', '|', ':', '=']).next());
    let name = names.find(|name| *name != bind::CLUSTER && listed.contains_key(*name))?;
    (!bind::is_flux(listed)).then(|| format!("$${{{name}}} is not an escape; {OPT_IN}"))
}
