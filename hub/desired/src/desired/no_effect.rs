//! Finds policies that no bundle uses and labels that no cluster has, for `drover lint`. Either can remove a gate.
//! They are notes, because a join token can add labels that Git does not show. `label_typos` and the catalog's `slips`
//! make defects of the clear cases.

use super::variables::ClusterFacts;
use crate::source::catalog::known_labels::{KnownLabels, is_declarable};
use crate::source::catalog::{Catalog, Declared, Defect, slips};
use crate::source::selector::Selector;
use crate::source::yaml::closest;

#[must_use]
pub fn unused_policies(catalog: &Catalog) -> Vec<Defect> {
    let notes = slips::unused_policies(catalog).into_iter().map(|policy| {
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
    let known = KnownLabels::new(root.clusters.values(), clusters.iter().map(|cluster| &cluster.labels));
    let mut labels = LabelNotes { known, notes: Vec::new() };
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
    known: KnownLabels<'a>,
    notes: Vec<Defect>,
}

impl LabelNotes<'_> {
    fn selector<S>(&mut self, item: &Declared<S>, parent: &str, selector: &Selector) {
        for (key, _, values) in selector.requirements() {
            if self.known.requirement_typo(key, values).is_some() {
                continue;
            }
            self.key(item, parent, "selector", Some(key));
            values.iter().for_each(|value| self.value(item, parent, key, value));
        }
    }

    fn key<S>(&mut self, item: &Declared<S>, parent: &str, field: &str, key: Option<&str>) {
        let Some(key) = key.filter(|key| !self.known.values.contains_key(key) && is_declarable(key)) else { return };
        let known = closest(key, &Vec::from_iter(self.known.values.keys().copied()));
        let advice = advice(known.filter(|known| has_close_ending(key, known)));
        let message = format!("no declared cluster has the label {key:?} of this {field}; {advice}");
        self.notes.push(item.defect(&format!("{parent}.{field}"), message).as_note());
    }

    fn value<S>(&mut self, item: &Declared<S>, parent: &str, key: &str, value: &str) {
        let Some(values) = self.known.values.get(key).filter(|_| is_declarable(key)) else { return };
        if self.known.has_value(key, value) {
            return;
        }
        let values = Vec::from_iter(values.iter().copied());
        // `prod` for `production` is the usual slip, and too distant for `closest`.
        let is_abbreviation =
            |known: &&str| known.len().min(value.len()) >= 3 && (known.starts_with(value) || value.starts_with(known));
        let advice = advice(
            closest(value, &values)
                .filter(|_| value.len() >= 3)
                .or_else(|| values.iter().copied().find(is_abbreviation)),
        );
        let message =
            format!("no declared cluster has the value {value:?} for the label {key:?} of this selector; {advice}");
        self.notes.push(item.defect(&format!("{parent}.selector"), message).as_note());
    }
}

/// Labels share long prefixes, which make `cluster-group` seem close to `cluster-profile`.
fn has_close_ending(key: &str, known: &str) -> bool {
    let [key_words, known_words] = [key, known].map(|text| text.split_inclusive(['-', '_', '.', '/']));
    let shared = key_words.zip(known_words).take_while(|(one, other)| one == other);
    let length: usize = shared.map(|(word, _)| word.len()).sum();
    closest(&key[length..], &[&known[length..]]).is_some()
}

fn advice(closest: Option<&str>) -> String {
    closest.map_or_else(|| "correct it, unless a join token sets it".into(), |known| format!("did you mean {known:?}?"))
}
