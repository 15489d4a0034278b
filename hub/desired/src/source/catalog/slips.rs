//! Finds declarations that are valid alone, but that the rest of the catalog shows to be slips which lose a gate, a limit
//! or a value.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::ignored_files::Hold;
use super::known_labels::KnownLabels;
use super::spec::{BundleSpec, RolloutPolicySpec};
use super::{Catalog, DEFAULT_POLICY, Declared, Defect};
use crate::source::typo::is_typo;

/// The policies that no bundle uses, and that no other source may use.
pub(crate) fn unused_policies(catalog: &Catalog) -> Vec<&Declared<RolloutPolicySpec>> {
    let own = catalog.bundles.values().map(|item| item.spec.rollout.as_deref().unwrap_or(DEFAULT_POLICY));
    let mut used: BTreeSet<&str> = own.collect();
    for source in catalog.sources.values() {
        match &source.spec.may.rollouts {
            Some(names) => used.extend(names.iter().map(String::as_str)),
            None => used.extend([DEFAULT_POLICY]),
        }
    }
    // The default is meant for bundles that are still to come.
    used.extend(catalog.bundles.is_empty().then_some(DEFAULT_POLICY));
    catalog.policies.values().filter(|policy| !used.contains(&*policy.name)).collect()
}

/// The defects that hold bundles, by their full names.
pub(super) fn of_bundles(catalog: &Catalog, ignored: &[Hold]) -> BTreeMap<String, Vec<Defect>> {
    let mut found: BTreeMap<String, Vec<Defect>> = BTreeMap::new();
    for policy in unused_policies(catalog).into_iter().filter(|policy| policy.name != DEFAULT_POLICY) {
        for item in meant_for(catalog, policy) {
            let name = &policy.name;
            let message = format!(
                "no bundle uses RolloutPolicy {name}, which seems meant for this one; set `rollout: {name}`, or remove the \
                 policy"
            );
            found.entry(item.full_name()).or_default().push(item.defect("spec.rollout", message));
        }
    }
    for item in catalog.bundles.values() {
        if let Some(hold) = ignored.iter().find(|hold| hold.applies_to(item)) {
            found.entry(item.full_name()).or_default().push(hold.defect.clone());
        }
    }
    for (defect, meant) in misspelt_variables(catalog) {
        for item in catalog.bundles.values().filter(|item| item.spec.variables.contains_key(meant)) {
            found.entry(item.full_name()).or_default().push(defect.clone());
        }
    }
    found
}

/// The bundles without `rollout` that have the policy's name, that are alone with it in a file, or all of them if its
/// name is a typo of `default`.
fn meant_for<'a>(catalog: &'a Catalog, policy: &Declared<RolloutPolicySpec>) -> Vec<&'a Declared<BundleSpec>> {
    let is_default = catalog.policy_named(DEFAULT_POLICY).is_none() && is_typo(&policy.name, DEFAULT_POLICY);
    let files = catalog.bundles.values().map(|item| &item.file).chain(catalog.policies.values().map(|item| &item.file));
    let files = files.chain(catalog.clusters.values().map(|item| &item.file));
    let is_pair = files.filter(|file| **file == policy.file).count() == 2;
    let is_meant =
        |item: &Declared<BundleSpec>| is_default || item.name == policy.name || is_pair && item.file == policy.file;
    catalog.bundles.values().filter(|item| item.spec.rollout.is_none() && is_meant(item)).collect()
}

/// Values that no bundle lists, with the listed name that each is a typo of. Another source might list them, so only a
/// fleet with one source is checked.
fn misspelt_variables(catalog: &Catalog) -> Vec<(Defect, &str)> {
    if catalog.may.is_some() || !catalog.sources.is_empty() || !catalog.held.is_empty() {
        return Vec::new();
    }
    let listed: BTreeSet<&String> = catalog.bundles.values().flat_map(|item| item.spec.variables.keys()).collect();
    let clusters = catalog.clusters.values().map(|item| (&item.spec.variables, &item.file, &item.lines, item.line));
    let sets = catalog.variable_sets.iter().map(|item| (&item.spec.variables, &item.file, &item.lines, item.line));
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for (values, file, lines, line) in sets.chain(clusters) {
        for name in values.keys().filter(|name| !listed.contains(name) && seen.insert(*name)) {
            let mut unset = listed.iter().filter(|known| !values.contains_key(**known) && **known != "cluster");
            let Some(meant) = unset.find(|known| is_typo(name, known)) else { continue };
            let line = lines.get(&format!("spec.variables.{name}")).copied().unwrap_or(line);
            let message = format!("no bundle has {name:?} in spec.variables; write {meant:?}, or remove it");
            found.push((Defect::new(file, line, message), meant.as_str()));
        }
    }
    found
}

/// Reports misspelt labels in the root source's limits, and makes each limit fail closed. A Freeze holds its clusters
/// without that requirement, and a RoleBinding grants nothing. The goals of a Source's bundles check its `may.clusters`.
pub(super) fn close_misspelt_limits(catalog: &mut Catalog, defects: &mut BTreeSet<Defect>) {
    let Catalog { clusters, freezes, role_bindings, sources, .. } = catalog;
    let labels = LazyCell::new(|| KnownLabels::new(clusters.values(), std::iter::empty()));
    for item in freezes.values_mut() {
        let Some(message) = labels.selector_typo(&item.spec.selector) else { continue };
        let effect = format!("Freeze {} holds clusters whatever that label says", item.name);
        defects.insert(item.defect("spec.selector", format!("{message}; until then, {effect}")));
        let selector = &mut item.spec.selector;
        selector.match_labels.retain(|key, value| labels.requirement_typo(key, std::slice::from_ref(value)).is_none());
        selector.match_expressions.retain(|one| labels.requirement_typo(&one.key, &one.values).is_none());
    }
    for item in sources.values() {
        let message = item.spec.may.clusters.as_ref().and_then(|limit| labels.selector_typo(&limit.selector));
        defects.extend(message.map(|message| item.defect("spec.may.clusters", message)));
    }
    role_bindings.retain(|_, item| {
        // A typo in any other requirement only grants less.
        let requirements = item.spec.clusters.iter().flat_map(|limit| &limit.selector.match_expressions);
        let mut negative = requirements.filter(|one| one.operator.is_negative());
        let message = negative.find_map(|one| labels.requirement_typo(&one.key, &one.values));
        let is_valid = message.is_none();
        defects.extend(message.map(|message| item.defect("spec.clusters", message)));
        is_valid
    });
}
