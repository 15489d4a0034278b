//! Finds the clusters whose own inputs differ between two computations of goals.
//!
//! | Change | Clusters | Bundles |
//! |---|---|---|
//! | a cluster is added or removed; its labels, variables or reported values | that one | all |
//! | its facts | that one | those that use a fact; for its Kubernetes version, also those with a chart |
//! | a value in a VariableSet | the set's members | those that list the variable |
//! | a set's selector, or its place among the others | its members before and after | those that list one of its variables |

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;

use super::inputs::Inputs;
use super::variables::ClusterFacts;
use crate::sorted::aligned;
use crate::source::catalog::Declared;
use crate::source::catalog::spec::{BundleSpec, VariableSetSpec};
use crate::source::selector::Index;

#[derive(Default)]
pub(super) struct ClusterChanges<'a> {
    clusters: RoaringBitmap,
    /// Those of which only the facts differ.
    with_other_facts: RoaringBitmap,
    /// Those among them whose Kubernetes version differs.
    with_other_version: RoaringBitmap,
    /// The names that `clusters` had before.
    earlier_names: BTreeMap<u32, &'a str>,
    /// The clusters in which a VariableSet may give a variable another value, by its name.
    by_variable: BTreeMap<&'a str, RoaringBitmap>,
}

impl<'a> ClusterChanges<'a> {
    /// `index` has the clusters of `now`.
    pub(super) fn between(before: Inputs<'a>, now: Inputs<'a>, index: &Index) -> Self {
        let mut changes = Self::default();
        changes.compare_clusters(before, now);
        changes.compare_sets(before.common.variable_sets(), now.common.variable_sets(), index);
        changes
    }

    /// The clusters in which one of these bundles may have other inputs.
    pub(super) fn in_bundles<'b>(
        &self,
        bundles: impl Iterator<Item = &'b BundleSpec>,
        has_chart: bool,
    ) -> RoaringBitmap {
        let by_bundle = bundles.flat_map(|bundle| {
            let by_variable = bundle.variables.keys().filter_map(|name| self.by_variable.get(&**name));
            by_variable.chain(bundle.used_facts().next().map(|_| &self.with_other_facts))
        });
        by_bundle
            .chain(has_chart.then_some(&self.with_other_version))
            .fold(self.clusters.clone(), |all, members| all | members)
    }

    /// Whether a VariableSet has gained, changed or lost a variable.
    pub(super) fn affects_variable(&self, name: &str) -> bool {
        self.by_variable.contains_key(name)
    }

    pub(super) fn earlier_name(&self, cluster: u32) -> Option<&'a str> {
        self.earlier_names.get(&cluster).copied()
    }

    /// Lists that are not sorted by name only give more changes.
    fn compare_clusters(&mut self, before: Inputs<'a>, now: Inputs<'a>) {
        let edited = before.common.clusters_with_other_variables(now.common);
        let [old, new] = [before, now].map(|inputs| inputs.clusters.iter().map(|cluster| (&*cluster.name, cluster)));
        for (name, was, is) in aligned(old, new) {
            if was.map(without_facts) != is.map(without_facts) || edited.contains(name) {
                self.clusters.extend(was.into_iter().chain(is).map(|cluster| cluster.number));
                self.earlier_names.extend(was.map(|cluster| (cluster.number, name)));
            } else if was.map(|cluster| &cluster.facts) != is.map(|cluster| &cluster.facts) {
                self.with_other_facts.extend(is.map(|cluster| cluster.number));
                if was.map(ClusterFacts::kube_version) != is.map(ClusterFacts::kube_version) {
                    self.with_other_version.extend(is.map(|cluster| cluster.number));
                }
            }
        }
    }

    fn compare_sets(
        &mut self,
        old: &[&'a Declared<VariableSetSpec>],
        new: &[&'a Declared<VariableSetSpec>],
        index: &Index,
    ) {
        let mut add = |set: &VariableSetSpec, names: BTreeSet<&'a String>| {
            let members = if names.is_empty() { RoaringBitmap::new() } else { index.select(&set.selector) };
            names.into_iter().for_each(|name| *self.by_variable.entry(name).or_default() |= &members);
        };
        let mut unmatched: BTreeMap<_, _> =
            old.iter().enumerate().map(|(at, set)| ((&set.source, &set.name), (at, &set.spec))).collect();
        let mut last_matched = None;
        for set in new {
            let key = (&set.source, &set.name);
            let is_in_place =
                |(at, old): &&(usize, &VariableSetSpec)| Some(*at) > last_matched && old.selector == set.spec.selector;
            match unmatched.get(&key).filter(is_in_place).copied() {
                Some((at, old)) => {
                    let mut differing = names(old).chain(names(&set.spec)).collect::<BTreeSet<_>>();
                    differing.retain(|name| entry(old, name) != entry(&set.spec, name));
                    add(old, differing);
                    unmatched.remove(&key);
                    last_matched = Some(at);
                }
                None => add(&set.spec, names(&set.spec).collect()),
            }
        }
        unmatched.into_values().for_each(|(_, set)| add(set, names(set).collect()));
    }
}

/// Without the name too, by which the clusters are paired.
fn without_facts(cluster: &ClusterFacts) -> impl PartialEq + use<'_> {
    let ClusterFacts { number, name: _, labels, facts: _, variables } = cluster;
    (number, labels, variables)
}

fn names(set: &VariableSetSpec) -> impl Iterator<Item = &String> {
    set.variables.keys().chain(&set.from_cluster).chain(&set.from_secret).chain(set.examples.keys())
}

/// All that a set says of one name.
fn entry<'a>(set: &'a VariableSetSpec, name: &str) -> impl PartialEq + use<'a> {
    let VariableSetSpec { selector: _, variables, from_cluster, from_secret, examples } = set;
    (variables.get(name), from_cluster.contains(name), from_secret.contains(name), examples.get(name))
}
