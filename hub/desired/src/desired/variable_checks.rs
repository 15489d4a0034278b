//! Checks that a cluster's table has a valid value for each reference of a render input or variant.

use std::collections::BTreeSet;

use proto_model::bind::{BindError, Problem, Use, check_value};
use proto_model::{Variables, limits};

use super::early_binding::NeededVariable;
use super::meta::{ObjectMeta, VariantMeta};
use super::object_labels::BoundLabel;
use super::sops;

/// Describes each needed variable that is missing or invalid in `table`.
pub(super) fn early_problems<'a>(
    table: &'a Variables,
    needs: &'a BTreeSet<NeededVariable>,
) -> impl Iterator<Item = String> + 'a {
    needs.iter().filter_map(|need| match table.0.get(&need.name) {
        None => Some(format!("variable {} has no value", need.name)),
        Some(value) if sops::in_text(value.text()) => {
            Some(format!("SOPS ciphertext is not decrypted, so variable {} has no plain value", need.name))
        }
        Some(value) => check_value(need.form, value).err().map(|error| format!("variable {} {error}", need.name)),
    })
}

/// Checks tables of variables against one variant.
pub(super) struct VariableChecker<'a> {
    meta: &'a VariantMeta,
    /// One reference for each distinct requirement, so that a valid table costs no pass over the objects.
    distinct: Vec<&'a Use>,
    /// One label for each distinct text.
    labels: Vec<(&'a ObjectMeta, &'a BoundLabel)>,
    binds_identities: bool,
    /// The references of the object that has the most.
    references_max: usize,
}

impl<'a> VariableChecker<'a> {
    pub(super) fn new(meta: &'a VariantMeta) -> Self {
        let mut seen = BTreeSet::new();
        let uses = meta.objects.iter().flat_map(|object| &object.uses);
        let distinct = uses.filter(|used| seen.insert((used.name.clone(), used.form, used.has_default))).collect();
        let references = meta.objects.iter().map(|object| object.uses.iter().map(|used| used.count as usize).sum());
        let labels =
            meta.objects.iter().flat_map(|object| object.bound_labels.iter().map(move |label| (object, label)));
        let mut templates = BTreeSet::new();
        Self {
            meta,
            labels: labels.filter(|&(_, label)| templates.insert(&label.template)).collect(),
            distinct,
            references_max: references.max().unwrap_or_default(),
            binds_identities: meta.binds_identities(),
        }
    }

    pub(super) fn problems(&self, table: &Variables) -> Vec<String> {
        let encrypted = table.0.iter().filter(|(_, value)| sops::in_text(value.text()));
        let mut found: Vec<String> = encrypted.map(|(name, _)| format!("variable {name} {}", sops::REFUSAL)).collect();
        if self.distinct.iter().any(|used| problem(used, table).is_some()) {
            for object in &self.meta.objects {
                found.extend(object.uses.iter().filter_map(|used| {
                    let (problem, pointer) = (problem(used, table)?, used.pointer.clone());
                    Some(BindError { object: object.identity.to_string(), pointer, problem }.to_string())
                }));
            }
        }
        found.extend(self.size_problems(table));
        if found.is_empty() && self.binds_identities {
            found.extend(name_collisions(self.meta, table));
        }
        found
    }

    /// The labels that are invalid after binding.
    pub(super) fn label_problems(&self, table: &Variables) -> impl Iterator<Item = String> {
        self.labels.iter().filter_map(move |(object, label)| {
            Some(format!("{}: {}", object.identity, label.problem(table, &self.meta.binds)?))
        })
    }

    /// The sizes that a spoke refuses.
    fn size_problems(&self, table: &Variables) -> Vec<String> {
        let mut found = Vec::new();
        let longest = table.0.values().map(|value| value.text().len()).max().unwrap_or_default();
        if longest.saturating_mul(self.references_max) > limits::BINDING_BYTES_MAX {
            let large =
                self.meta.objects.iter().filter(|object| object.substituted_bytes(table) > limits::BINDING_BYTES_MAX);
            found.extend(large.filter_map(|object| {
                let pointer = object.uses.iter().max_by_key(|used| used.substituted_bytes(table))?.pointer.clone();
                Some(BindError { object: object.identity.to_string(), pointer, problem: Problem::TooLarge }.to_string())
            }));
        }
        found
    }
}

pub(super) fn problem(used: &Use, table: &Variables) -> Option<Problem> {
    match table.0.get(&used.name) {
        None => (!used.has_default).then(|| Problem::Missing(used.name.clone())),
        Some(value) => {
            check_value(used.form, value).err().map(|bad| Problem::BadValue { name: used.name.clone(), bad })
        }
    }
}

/// Reports objects whose names collide after binding.
fn name_collisions(meta: &VariantMeta, table: &Variables) -> Vec<String> {
    let identities = match meta.identities(table) {
        Ok(identities) => identities,
        Err(error) => return vec![error.to_string()],
    };
    let mut visible = BTreeSet::new();
    identities
        .iter()
        .filter(|identity| !visible.insert(*identity))
        .map(|identity| format!("two objects are both named {identity} after variable substitution"))
        .collect()
}
