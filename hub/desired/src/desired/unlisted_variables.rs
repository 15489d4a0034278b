//! Decides which of the `${…}` that binding leaves in a bundle's objects were meant for Drover.
//!
//! Scripts and many programs use the same syntax, so a reference is a defect only with evidence: a cluster has a variable
//! of that name, it is built in, typed or a typo of a listed one, or it is in a name or an image. It is the program's own
//! if the bundle or the script defines that name, or if only a remote chart has it. In a script, it gets a note if it is in
//! upper case or comes from a chart.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use proto_model::bind::{self, BIND_ANNOTATION, CLUSTER};

use super::input::{Chart, Engine};
use super::literals::{self, Literal, Place, Shape, is_upper_case, listed_as};
use super::meta::VariantMeta;
use super::recipe::Recipe;
use super::variables::{ClusterFacts, SharedDeclarations};
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Declared, Defect};
use crate::source::typo::is_typo;

/// The defects and notes of one rendering, for the clusters that get it.
pub fn unlisted_variables<'a>(
    item: &Declared<BundleSpec>,
    recipe: &Recipe,
    meta: &VariantMeta,
    common: &SharedDeclarations<'_>,
    clusters: impl Iterator<Item = &'a ClusterFacts>,
) -> Vec<Defect> {
    if meta.objects.iter().all(|object| object.literals.references.is_empty()) {
        return Vec::new();
    }
    let environment: BTreeSet<&str> =
        meta.objects.iter().flat_map(|object| object.literals.environment.split(' ')).collect();
    let defined = common.variable_names(&Vec::from_iter(clusters));
    let written = LazyCell::new(|| written_names(item, recipe));
    let has_chart = super::providers::has_chart(recipe);
    let is_remote =
        |engine: &Engine| matches!(engine, Engine::Helm(helm) if matches!(helm.chart, Chart::Archive { .. }));
    let is_foreign = !recipe.may_use(|engine| !is_remote(engine));
    let mut defects = Vec::new();
    for object in &meta.objects {
        // A name that Git does not have could be part of a password.
        let is_secret = object.identity.kind.is("", "Secret") || object.has_decrypted_values;
        for literal in &object.literals.references {
            let Literal { name, shape, place, pointer } = literal;
            let is_own = environment.contains(&**name) && *place != Place::Identifier && *shape != Shape::Typed;
            let is_defined = defined.contains(&**name);
            let cause = cause(&item.spec, bind::is_flux(&meta.binds), literal, is_defined, is_secret);
            let Some(cause) = cause.filter(|_| !is_own && (!is_foreign || written.contains(name))) else { continue };
            let is_shells = *place == Place::Script
                && *shape != Shape::Typed
                && (is_upper_case(name) || *shape == Shape::Default || has_chart && !written.contains(name));
            let escape = format!("if a program reads it, annotate the object with `{BIND_ANNOTATION}: disabled`");
            let defect = item.defect("spec.variables", format!("{}: {pointer}: {cause}; {escape}", object.identity));
            defects.push(Defect { note: is_shells || *shape == Shape::Operation, ..defect.sanitized() });
        }
    }
    defects
}

/// The names that the bundle's declaration, values files and patches refer to.
fn written_names(item: &Declared<BundleSpec>, recipe: &Recipe) -> BTreeSet<String> {
    let patches = recipe.overrides.iter().flat_map(|extra| &extra.patches).chain(&recipe.patches);
    let texts = patches.map(|patch| patch.content.to_string()).chain(serde_json::to_string(&item.spec).ok());
    let mut names = recipe.names_in_values.clone();
    for text in texts {
        names.extend(literals::names(&text).map(str::to_owned));
    }
    names
}

/// Why a reference was meant for Drover, and how to correct it.
fn cause(spec: &BundleSpec, is_flux: bool, literal: &Literal, is_defined: bool, is_secret: bool) -> Option<String> {
    let Literal { name, shape, place, .. } = literal;
    let entry = listed_as(name);
    let is_built_in = name == "cluster.name" || name.starts_with("cluster.labels.");
    if let Some(listed) = spec.variables.get(entry) {
        let problem = match shape {
            _ if listed.values_only || name == CLUSTER => return None,
            Shape::Spaces => "has spaces, so it is not replaced; remove them",
            Shape::UnknownType => "has an unknown type, so it is not replaced; use |int, |bool or |json",
            Shape::Default if !is_flux => "with a default is not replaced; set `variableSyntax: flux` in the bundle",
            Shape::Operation => "has an operation, which is not supported; use a separate variable",
            _ => "does not exist; write ${cluster.name} or ${cluster.labels.KEY}",
        };
        return Some(format!("${{{name}}} {problem}"));
    }
    if matches!(shape, Shape::Operation | Shape::UnknownType) {
        return None;
    }
    // With Flux's syntax, an unlisted name gets its default.
    let has_value = *shape == Shape::Default && is_flux;
    let list =
        format!("${{{name}}} is not a listed variable; to fill it in, add `{entry}: {{}}` to the bundle's variables");
    if is_defined || is_built_in {
        return Some(list);
    }
    if is_secret {
        return None;
    }
    let (first, rest) = name.split_at(name.find('.').unwrap_or(name.len()));
    for known in spec.variables.keys().filter(|known| is_upper_case(known) == is_upper_case(name)) {
        let (written, rest) = if known == CLUSTER { (first, rest) } else { (name.as_str(), "") };
        if is_typo(written, known) && (known != CLUSTER || !rest.is_empty()) {
            return Some(format!("${{{name}}} is not a listed variable; write ${{{known}{rest}}}, or list it"));
        }
    }
    (*shape == Shape::Typed || *place == Place::Identifier && !has_value).then_some(list)
}
