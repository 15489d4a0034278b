//! Tracks the references whose values only the cluster has, and checks that they are where Drover can bind them.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{Applied, envsubst};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::object::Object;
use crate::unit::{Supply, Unit};
use crate::values::visit_strings;

/// The references that substitution has left in an object.
#[derive(Clone, Default)]
pub(super) struct Unresolved {
    pub(super) supplied: BTreeMap<String, Supply>,
    /// For the references that cannot be translated.
    pub(super) blockers: Vec<Finding>,
}

/// The ConfigMap or Secret with this key as a source of variables.
pub(super) fn from(key: &str, in_git: Option<&Applied>) -> Supply {
    let (kind, name) = key.split_once(' ').unwrap_or_default();
    let place = in_git.map(|applied| applied.object.root().place());
    let origins = vec![place.map_or_else(|| key.to_owned(), |place| format!("{}:{}", place.file, place.line))];
    let (secrets, config_maps) = [name.to_owned()].into_iter().partition(|_| kind == "Secret");
    Supply { config_maps, secrets, origins }
}

pub(super) fn misplaced(name: &str) -> String {
    format!("{name} comes from the cluster, and Drover needs it in Git here; add it to `postBuild.substitute`")
}

/// Flux gives a reference that is a whole scalar the type of its value, which is unknown. Returns a typed reference if
/// the field's name tells the type.
pub(super) fn typed(
    context: &Context<'_>,
    object: &Object,
    pointer: &str,
    text: &str,
) -> Result<Option<String>, String> {
    let inner = text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    let Some(inner) = inner.filter(|inner| !inner.contains('}')) else { return Ok(None) };
    if let Some((name, default)) = [":=", ":-", "="].iter().find_map(|operator| inner.split_once(operator)) {
        let is_typed = matches!(envsubst::unquoted(default), Some(Json::Bool(_) | Json::Number(_)));
        let advice = format!("{pointer}: {name} cannot have both a type and a default; write ${{{name}|int}} or |bool");
        return if is_typed { Err(advice) } else { Ok(None) };
    }
    Ok(match pointer.rsplit('/').next().unwrap_or_default() {
        "replicas" | "replicaCount" | "minReplicas" | "maxReplicas" | "containerPort" | "nodePort" => {
            Some(format!("${{{inner}|int}}"))
        }
        "enabled" | "suspend" => Some(format!("${{{inner}|bool}}")),
        _ => {
            let advice = format!("{inner} is bound as text; for a number or boolean, write ${{{inner}|int}} or |bool");
            context.report([object.finding(Level::Untranslated, &advice).because(Cause::Values)]);
            None
        }
    })
}

impl Unresolved {
    pub(super) fn extend(&mut self, other: &Self) {
        self.supplied.extend(other.supplied.clone());
        self.blockers.extend(other.blockers.iter().cloned());
    }

    pub(super) fn names_in(&self, text: &str) -> Vec<&String> {
        let is_used = |name: &&String| ['}', ':', '='].iter().any(|end| text.contains(&format!("${{{name}{end}")));
        self.supplied.keys().filter(is_used).collect()
    }

    /// The reasons why one of Flux's objects cannot be translated as it is.
    pub(super) fn check(&self, object: &Object) -> Vec<Finding> {
        let mut spec = object.json["spec"].as_object().cloned().unwrap_or_default();
        // These fields are checked where they are used.
        for key in ["values", "postRenderers", "resources", "resourcesTemplate", "inputs"] {
            spec.remove(key);
        }
        let sources = spec.remove("postBuild").map(|options| options["substituteFrom"].clone());
        let names = self.names_in(&json!([spec, sources, object.name(), object.namespace()]).to_string());
        let found = names.into_iter().map(|name| object.finding(Level::Disabled, &misplaced(name)));
        found.map(|finding| finding.because(Cause::Values)).chain(self.blockers.iter().cloned()).collect()
    }

    /// Gives the unit of a release the variables in its values and patches.
    pub(super) fn bind(&self, context: &Context<'_>, release: &Object, unit: &mut Unit) {
        let mut values = Json::from(unit.values.clone());
        let in_values = self.names_in(&values.to_string());
        self.bind_copy(context, release, &mut json!(unit.patches), unit);
        self.bind_copy(context, release, &mut values, unit);
        unit.values = values.as_object().cloned().unwrap_or_default();
        for (name, supply) in unit.supplied.iter_mut().filter(|(name, _)| in_values.contains(name)) {
            if supply.config_maps.is_empty() {
                let advice = format!(
                    "{name} comes from a Secret, which the hub cannot put into Helm values; set the rendered field to \
                     ${{{name}}} with `patches`, or move it to a ConfigMap"
                );
                unit.blockers.push(release.finding(Level::Disabled, &advice).because(Cause::Values));
            } else {
                supply.secrets.clear();
            }
        }
        unit.blockers.extend(self.blockers.iter().cloned());
    }

    /// Gives a unit the variables in a copy of all or part of an object, and gives the references their types.
    pub(super) fn bind_copy(&self, context: &Context<'_>, object: &Object, copy: &mut Json, unit: &mut Unit) {
        let (text, mut keys, mut problems) = (copy.to_string(), copy.clone(), Vec::new());
        for name in self.names_in(&text) {
            if [':', '='].iter().any(|operator| text.contains(&format!("${{{name}{operator}"))) {
                problems.push(format!(
                    "{name} has a default, which needs `variableSyntax: flux`; set that, unless scripts in the bundle \
                     have such forms too"
                ));
            }
            unit.supplied.insert(name.clone(), self.supplied[name].clone());
        }
        visit_strings(&mut keys, "", &mut |_, value| *value = Json::Null);
        problems.extend(self.names_in(&keys.to_string()).into_iter().map(|name| misplaced(name)));
        visit_strings(copy, "", &mut |pointer, value| {
            let is_open = |text: &&str| !(self.names_in(text).is_empty() || super::is_data(object));
            let Some(text) = value.as_str().filter(is_open) else { return };
            match typed(context, object, pointer, text) {
                Ok(Some(reference)) => *value = reference.into(),
                Ok(None) => {}
                Err(problem) => problems.push(problem),
            }
        });
        unit.blockers.extend(problems.iter().map(|text| object.finding(Level::Disabled, text).because(Cause::Values)));
    }
}
