//! Moves the value of a variable out of the bundles: to its cluster's declaration, or to a set if all clusters share it.
//!
//! **Invariant:** both take precedence over a bundle's default, so a value moves only if all bundles of a cluster agree on it.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::selector::{Operator, Selector};
use serde_json::json;

use crate::bundles::declaration;
use crate::context::Context;
use crate::paths::declaration_path;
use crate::profiles::{PROFILE_LABEL, declared_labels};
use crate::selectors::{NAME_LABEL, labelled, with};
use crate::unit::Unit;
use crate::yaml_text;

/// The name of the set with the shared values.
pub(crate) const SHARED: &str = "shared-values";

type Values = BTreeMap<String, String>;

#[derive(Default)]
pub(crate) struct ClusterValues {
    /// By cluster.
    pub(crate) own: BTreeMap<String, Values>,
    pub(crate) shared: Values,
}

/// Whether the import writes the cluster's declaration, with a profile.
fn is_writable(context: &Context<'_>, cluster: &str) -> bool {
    let path = declaration_path("clusters", cluster);
    let mut in_file = context.catalog.clusters.values().filter(|declared| declared.file == path);
    declared_labels(context, cluster).is_none() || in_file.any(|declared| declared.labels.contains_key(PROFILE_LABEL))
}

/// The value that new clusters get too. One that only a single cluster has may be particular to it.
fn common_value<'a>(context: &Context<'_>, values: &'a Values) -> Option<&'a String> {
    let first = values.values().next().filter(|_| values.len() > 1 || context.options.keeps_groups)?;
    values.values().all(|value| value == first).then_some(first)
}

/// The value of each cluster that has one. `None` if the variable has to stay in the bundles.
fn by_cluster(context: &Context<'_>, units: &[Unit], name: &String) -> Option<Values> {
    let (users, others): (Vec<&Unit>, Vec<&Unit>) = units.iter().partition(|unit| unit.variables.contains_key(name));
    let mut values = Values::new();
    for unit in &users {
        let cluster = unit.only_cluster().filter(|cluster| is_writable(context, cluster))?;
        let value = unit.variables.get(name).filter(|value| !value.is_empty())?;
        if values.insert(cluster.to_owned(), value.clone()).is_some_and(|known| known != *value) {
            return None;
        }
    }
    let is_in_bundle_of_user = |unit: &Unit| {
        users
            .iter()
            .any(|user| user.name == unit.name || !context.options.keeps_groups && user.application == unit.application)
    };
    let needs_no_value = |unit: &&Unit| {
        unit.unknown_variables.contains(name) || unit.unset_variables.contains(name) && is_in_bundle_of_user(unit)
    };
    let is_listed_by_hand = context.catalog.bundles.values().any(|bundle| bundle.spec.variables.contains_key(name));
    let is_local = users.iter().all(|unit| unit.name == users[0].name) && common_value(context, &values).is_some();
    let was_moved = context.catalog.clusters.values().any(|cluster| cluster.spec.variables.contains_key(name));
    (!others.iter().any(needs_no_value) && (was_moved || !is_listed_by_hand && !is_local)).then_some(values)
}

impl ClusterValues {
    pub(crate) fn take(context: &Context<'_>, units: &mut [Unit]) -> Self {
        let mut this = Self::default();
        let names = units.iter().flat_map(|unit| unit.variables.keys()).filter(|_| context.options.is_shared());
        for name in names.cloned().collect::<BTreeSet<_>>() {
            let Some(values) = by_cluster(context, units, &name) else { continue };
            match common_value(context, &values) {
                Some(only) => drop(this.shared.insert(name.clone(), only.clone())),
                None => {
                    for (cluster, value) in &values {
                        this.own.entry(cluster.clone()).or_default().insert(name.clone(), value.clone());
                    }
                }
            }
            for unit in units.iter_mut() {
                unit.unknown_variables.extend(unit.variables.remove(&name).map(|_| name.clone()));
            }
        }
        this
    }

    /// The declaration of the shared values, if there are any.
    pub(crate) fn shared_set(&self) -> Option<String> {
        let selector = with(&Selector::default(), PROFILE_LABEL, Operator::Exists, &[]);
        (!self.shared.is_empty()).then(|| set(SHARED, &selector, &self.shared))
    }

    /// A cluster's values as a set, for checking the bundles before an edited declaration has been updated.
    pub(crate) fn as_sets(&self) -> String {
        let sets = self.own.iter().enumerate().map(|(index, (cluster, values))| {
            set(&format!("imported-values-{index}"), &labelled(NAME_LABEL, cluster), values)
        });
        sets.collect::<Vec<_>>().join("---\n")
    }
}

fn set(name: &str, selector: &Selector, values: &Values) -> String {
    yaml_text::write(&declaration("VariableSet", name, json!({"selector": selector, "variables": values})))
}
