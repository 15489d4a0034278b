//! Finds policies that no bundle uses and label keys that no cluster has, for `drover lint`. Either can remove a gate.
//! They are notes, because a join token can add labels that Git does not show.

use std::collections::BTreeSet;

use proto_model::profile::is_fact;

use super::variables::ClusterFacts;
use crate::source::catalog::{Catalog, DEFAULT_POLICY, Declared, Defect};
use crate::source::selector::Selector;
use crate::source::yaml::closest;

/// The hub sets labels with this prefix.
const OWN_PREFIX: &str = "drover.dev/";

#[must_use]
pub fn unused_policies(catalog: &Catalog) -> Vec<Defect> {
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
    let unused = catalog.policies.values().filter(|policy| !used.contains(&*policy.name));
    let notes = unused.map(|policy| {
        let name = &policy.name;
        let message = format!(
            "no bundle uses RolloutPolicy {name}, so it gates nothing; set `rollout: {name}` in a bundle, or remove it"
        );
        policy.defect("", message).as_note()
    });
    notes.collect()
}

/// `root` declares the clusters.
#[must_use]
pub fn unknown_labels(catalog: &Catalog, root: &Catalog, clusters: &[ClusterFacts]) -> Vec<Defect> {
    if clusters.is_empty() {
        return Vec::new();
    }
    let grants = root.clusters.values().flat_map(|cluster| &cluster.spec.may_enroll);
    let granted = grants.flat_map(|grant| grant.labels.keys().chain(grant.allowed_labels.keys()));
    let known = clusters.iter().flat_map(|cluster| cluster.labels.keys()).chain(granted).map(String::as_str);
    let mut labels = LabelNotes { known: Vec::from_iter(known.collect::<BTreeSet<_>>()), notes: Vec::new() };
    for item in catalog.bundles.values() {
        for (index, target) in item.spec.targets.iter().enumerate() {
            labels.selector(item, &format!("spec.targets.{index}"), &target.selector);
        }
        for (index, extra) in item.spec.overrides.iter().enumerate() {
            labels.selector(item, &format!("spec.overrides.{index}"), &extra.selector);
        }
        for (index, dependency) in item.spec.depends_on.iter().enumerate() {
            let path = format!("spec.dependsOn.{index}");
            labels.key(item, &path, "sameLabel", dependency.same_label.as_deref());
            dependency.selector.iter().for_each(|selector| labels.selector(item, &path, selector));
        }
    }
    for item in catalog.policies.values() {
        for (index, wave) in item.spec.waves.iter().enumerate() {
            let path = format!("spec.waves.{index}");
            labels.selector(item, &path, &wave.selector);
            labels.key(item, &path, "groupBy", wave.group_by.as_deref());
        }
    }
    catalog.variable_sets.iter().for_each(|item| labels.selector(item, "spec", &item.spec.selector));
    catalog.freezes.values().for_each(|item| labels.selector(item, "spec", &item.spec.selector));
    for item in catalog.sources.values() {
        item.spec.may.clusters.iter().for_each(|limit| labels.selector(item, "spec.may.clusters", &limit.selector));
    }
    labels.notes
}

struct LabelNotes<'a> {
    /// Sorted.
    known: Vec<&'a str>,
    notes: Vec<Defect>,
}

impl LabelNotes<'_> {
    fn selector<S>(&mut self, item: &Declared<S>, parent: &str, selector: &Selector) {
        selector.keys().for_each(|key| self.key(item, parent, "selector", Some(key)));
    }

    fn key<S>(&mut self, item: &Declared<S>, parent: &str, field: &str, key: Option<&str>) {
        let is_unknown =
            |key: &&str| self.known.binary_search(key).is_err() && !is_fact(key) && !key.starts_with(OWN_PREFIX);
        let Some(key) = key.filter(is_unknown) else { return };
        let advice = match closest(key, &self.known) {
            Some(closest) => format!("did you mean {closest:?}?"),
            None => "correct it, unless a join token sets it".into(),
        };
        let message = format!("no declared cluster has the label {key:?} of this {field}; {advice}");
        self.notes.push(item.defect(&format!("{parent}.{field}"), message).as_note());
    }
}
