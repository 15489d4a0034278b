//! Gives a cluster its table of variables, for the renderer or for its spoke. A name gets its value from Git, else from
//! the cluster, else from the defaults of its references.
//!
//! **Invariant:** a value from the cluster is validated here, for each place that uses it. Messages never quote a value.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::bind::{Form, Use, check_value};
use proto_model::supplied::{OBJECT_NAME, may_hold_secret};
use proto_model::{Value, Variables};

use super::early_binding::NeededVariable;
use super::sops;
use super::variables::{Admitted, ClusterFacts, Layers, needed_variables};
use crate::source::catalog::UNSET_PREFIX;

/// The punctuation that a template may get. A chart pastes values into YAML text, may run them as templates, and its
/// output is bound again, so this has no quotes, brackets, `#`, `$` or line breaks. The renderer checks the rest.
const TEMPLATE_PUNCTUATION: &str = "-_./:@+=,*?&%~;() ";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    /// Helm values or the input of a Kustomize generator.
    Template,
    /// The same for a late variable, for which the program can get a placeholder.
    LateTemplate,
    /// An object's name or namespace.
    Identity,
    /// A field that status shows unmasked.
    PublicField,
    Field,
}

/// One way in which a bundle uses a variable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Need<'a> {
    name: &'a str,
    form: Form,
    has_default: bool,
    place: Place,
    /// Of the field in an object; empty for a template.
    pointer: &'a str,
}

impl<'a> Need<'a> {
    pub(super) fn early(need: &'a NeededVariable, is_late: bool) -> Self {
        let place = if is_late { Place::LateTemplate } else { Place::Template };
        Self { name: &need.name, form: need.form, has_default: need.has_default, place, pointer: "" }
    }

    pub(super) fn late(used: &'a Use) -> Self {
        let field = if may_hold_secret(&used.pointer) { Place::Field } else { Place::PublicField };
        let place = if used.identity { Place::Identity } else { field };
        // Other uses must stay equal, so that each is checked once.
        let pointer = if place == Place::PublicField { &used.pointer } else { "" };
        Self { name: &used.name, form: used.form, has_default: used.has_default, place, pointer }
    }

    /// The error is worded to follow the variable's name.
    fn check(&self, value: &Value) -> Result<(), String> {
        let is_safe = |one: char| one.is_ascii_alphanumeric() || TEMPLATE_PUNCTUATION.contains(one);
        let problem = match (value, self.place) {
            (_, Place::Identity) => "cannot be used in an object's name or namespace; set it in Git",
            _ if self.form == Form::Json => "cannot be used with |json; use a variable for each scalar",
            (Value::Secret, Place::Template) => {
                "can be used in Helm values or generators only with `late: true` and without a default in the reference, \
                 because the hub renders them; mark it, or use it in a manifest or a patch"
            }
            (Value::Secret, Place::PublicField) => {
                return Err(format!(
                    "cannot be used in a name, a label or an annotation that Drover reads, as in {}; move it to the \
                     ConfigMap",
                    self.pointer
                ));
            }
            (Value::Secret, _) if self.form != Form::Text => "can only be text; remove the type from its reference",
            (Value::Secret, _) => return Ok(()),
            _ if sops::in_text(value.text()) => "is SOPS ciphertext; supply the plain value",
            (_, Place::Template | Place::LateTemplate) if !value.text().chars().all(is_safe) => {
                return Err(format!(
                    "is used in Helm values or a generator, so it may have only letters, digits, spaces and \
                     {TEMPLATE_PUNCTUATION}in it; change the value, or use it in a patch"
                ));
            }
            _ => return check_value(self.form, value).map_err(|error| error.to_string()),
        };
        Err(problem.into())
    }
}

/// The variables of one cluster. A name that Git should have set and has not is left out.
pub(super) struct ClusterValues {
    pub(super) table: Variables,
    /// The names whose values the cluster chose.
    pub(super) supplied: BTreeSet<String>,
}

/// Resolves the variables of one render input or variant.
pub(super) struct Resolver<'a> {
    layers: &'a Layers<'a>,
    needs: BTreeSet<Need<'a>>,
    /// For each name, whether all its references have a default.
    is_optional: BTreeMap<&'a str, bool>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(layers: &'a Layers<'a>, needs: impl Iterator<Item = Need<'a>>) -> Self {
        let needs: BTreeSet<Need<'a>> = needs.collect();
        let mut is_optional = BTreeMap::new();
        for need in &needs {
            *is_optional.entry(need.name).or_insert(true) &= need.has_default;
        }
        Self { layers, needs, is_optional }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.needs.is_empty()
    }

    /// The error is a problem with a value that the cluster must supply.
    pub(super) fn resolve(&self, cluster: &ClusterFacts) -> Result<ClusterValues, String> {
        let mut table = needed_variables(self.layers, self.is_optional.keys().copied(), cluster);
        let own = self.supplied(&table, cluster)?;
        let supplied = own.keys().cloned().collect();
        table.0.extend(own);
        // The empty value selects the default of each reference.
        for (name, _) in self.is_optional.iter().filter(|(_, is_optional)| **is_optional) {
            table.0.entry((*name).to_owned()).or_insert_with(|| Value::Text(String::new()));
        }
        Ok(ClusterValues { table, supplied })
    }

    fn supplied(&self, from_git: &Variables, cluster: &ClusterFacts) -> Result<BTreeMap<String, Value>, String> {
        let layers = self.layers;
        let mut supplied: BTreeMap<String, Value> = BTreeMap::new();
        // In reverse, so that a typed reference chooses the placeholder.
        for need in self.needs.iter().rev().filter(|need| !from_git.0.contains_key(need.name)) {
            let name = need.name;
            let Some(admitted) = layers.admitted(name, cluster) else { continue };
            let known = supplied.get(name).cloned().or_else(|| layers.supplied(name, cluster).map(|found| found.value));
            let assumed = || (layers.uses_examples() && !need.has_default).then(|| placeholder(need));
            let Some(value) = known.or_else(assumed) else {
                let is_unset =
                    cluster.variables.as_ref().is_some_and(|all| all.contains_key(&format!("{UNSET_PREFIX}{name}")));
                if need.has_default && (is_unset || layers.uses_examples()) {
                    continue;
                }
                return Err(missing(name, admitted, cluster));
            };
            let kind = if value == Value::Secret { "Secret" } else { "ConfigMap" };
            need.check(&value).map_err(|problem| format!("variable {name} from the cluster's {kind} {problem}"))?;
            supplied.insert(name.to_owned(), value);
        }
        Ok(supplied)
    }
}

fn missing(name: &str, admitted: Admitted<'_>, cluster: &ClusterFacts) -> String {
    if cluster.variables.is_none() {
        return format!("the spoke has not reported variable {name}; if this lasts, read its log or upgrade it");
    }
    let kind = match (admitted.config_map, admitted.secret) {
        (Some(_), Some(_)) => "ConfigMap or Secret",
        (Some(_), None) => "ConfigMap",
        (None, _) => "Secret",
    };
    format!(
        "variable {name} has no value; add it to the cluster's {kind} drover-system/{OBJECT_NAME}, or set it in Git"
    )
}

/// The start of the text that a check without a hub assumes for a value from a cluster.
pub const ASSUMED_PREFIX: &str = "from-cluster-";

fn placeholder(need: &Need<'_>) -> Value {
    Value::Text(match need.form {
        Form::Int => "1".into(),
        Form::Bool => "true".into(),
        Form::Text | Form::Json => format!("{ASSUMED_PREFIX}{}", need.name.to_lowercase().replace(['_', '.'], "-")),
    })
}
