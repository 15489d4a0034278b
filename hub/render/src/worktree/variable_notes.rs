//! Notes on references to variables that probably do not do what their author expects.

use std::collections::BTreeSet;

use hub_desired::desired::early_binding::ListedVariables;
use hub_desired::desired::{ObjectMeta, RenderInput};
use hub_desired::source::catalog::Defect;
use hub_desired::source::kind_scope::scope;
use proto_model::ansible;
use proto_model::bind::{self, Form};
use proto_model::object::annotation;
use serde_json::Value as Json;

use super::Worktree;
use crate::rendered::Rendered;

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

    /// For a rendering that failed with assumed values.
    pub(super) fn example_note(&self, input: &RenderInput) -> Option<Defect> {
        let item = self.catalog.bundles.get(&input.bundle).filter(|_| !input.supplied.is_empty())?;
        let names = Vec::from_iter(input.supplied.iter().cloned()).join(", ");
        let message =
            format!("rendered with assumed values for {names}; set realistic ones in the VariableSet's examples");
        Some(item.defect("spec.variables", message).as_note())
    }

    pub(super) fn variable_notes(&self, defects: &mut BTreeSet<Defect>) {
        for (name, variants) in &self.rendered {
            let Some(item) = self.catalog.bundles.get(name) else { continue };
            if !item.spec.variables.contains_key(bind::CLUSTER) {
                let message = variants.values().find_map(|rendered| unlisted_cluster(rendered));
                defects.extend(message.map(|message| item.defect("spec.variables", message).sanitized().as_note()));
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

/// Describes the first reference to the built-in variable in a bundle that does not list it. No shell script has such a name.
fn unlisted_cluster(rendered: &Rendered) -> Option<String> {
    rendered.objects.iter().zip(&rendered.meta.objects).find_map(|(object, meta)| {
        let text = str::from_utf8(&object.body).ok().filter(|_| !ansible::is_file(&meta.identity.kind))?;
        let is_used = |start: &&str| text.match_indices(*start).any(|(at, _)| !text.split_at(at).0.ends_with('$'));
        let start = ["${cluster.name", "${cluster.labels."].into_iter().find(is_used)?;
        let rest = if start.ends_with('.') { "KEY" } else { "" };
        Some(format!(
            "{}: {start}{rest}}} is deployed as it is; to fill it in, add `cluster: {{}}` to variables",
            meta.identity
        ))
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
    if bind::disables_substitution(manifest) {
        messages.extend((!meta.uses.is_empty()).then(|| format!("`substitute: disabled` has no effect; {OPT_IN}")));
    } else if annotation(manifest, bind::BIND_ANNOTATION).is_none() && kind.kind != "CustomResourceDefinition" {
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
        Json::String(text) => {
            let found = flux_form(text, listed).into_iter().chain(near_misses(text, listed));
            messages.extend(found.map(|message| format!("{path}: {message}")));
        }
        _ => {}
    }
}

/// Describes the references in a text whose name is not listed, but is almost a listed one.
fn near_misses(text: &str, listed: &ListedVariables) -> Vec<String> {
    let references = text.split("${").zip(text.split("${").skip(1)).filter(|(before, _)| !before.ends_with('$'));
    let near_miss = |(_, reference): (&str, &str)| {
        let written = reference.split_once('}')?.0;
        let (name, rest) = written.split_at(written.find(['|', ':', '=', '.']).unwrap_or(written.len()));
        // A default may have spaces.
        let rest = if rest.contains([':', '=']) { rest.to_owned() } else { rest.replace(' ', "") };
        let name = name.trim();
        if listed.contains_key(name) {
            if rest
                .strip_prefix('|')
                .is_some_and(|form| form.chars().all(char::is_alphabetic) && !["int", "bool", "json"].contains(&form))
            {
                return Some(format!(
                    "${{{written}}} has an unknown type, so it is not replaced; use |int, |bool or |json"
                ));
            }
            let has_spaces = name.len() + rest.len() < written.len();
            return has_spaces
                .then(|| format!("${{{written}}} has spaces, so it is not replaced; write ${{{name}{rest}}}"));
        }
        let closest = listed.keys().filter_map(|known| Some((typo_distance(name, known)?, known))).min()?.1;
        Some(format!("${{{written}}} is not a listed variable; did you mean ${{{closest}{rest}}}?"))
    };
    references.filter_map(near_miss).collect()
}

/// The number of edits between two names, if they are few enough for a typo. Scripts use the same syntax for their own
/// variables, so short names must differ only in case, and `${PORT}` is not taken for `${port}`.
fn typo_distance(name: &str, known: &str) -> Option<usize> {
    let is_upper_case = |name: &str| !name.contains(char::is_lowercase);
    let distance_max = (known.len() / 4).min(2);
    if is_upper_case(name) != is_upper_case(known) || name.len().abs_diff(known.len()) > distance_max {
        return None;
    }
    let distance = strsim::damerau_levenshtein(&name.to_lowercase(), &known.to_lowercase());
    (distance <= distance_max).then_some(distance)
}

/// Describes the first of Flux's forms in a text that is not read as Flux reads it.
fn flux_form(text: &str, listed: &ListedVariables) -> Option<String> {
    let is_flux = bind::is_flux(listed);
    text.split("${").zip(text.split("${").skip(1)).find_map(|(before, reference)| {
        let (name, rest) = reference.split_at(reference.find(['}', '|', ':', '=', '/', '%', '#', '^', ','])?);
        let has_default = [":=", ":-", "="].iter().any(|operator| rest.starts_with(operator)) && rest.contains('}');
        if name == bind::CLUSTER || !listed.contains_key(name) {
            None
        } else if before.ends_with('$') {
            (!is_flux).then(|| format!("$${{{name}}} is not an escape; {OPT_IN}"))
        } else if has_default {
            (!is_flux).then(|| format!("${{{name}}} with a default is not replaced; {OPT_IN}"))
        } else {
            (!rest.starts_with(['}', '|']))
                .then(|| format!("this operation on ${{{name}}} is not supported; use a separate variable"))
        }
    })
}
