//! Holds a bundle if a selector that decides its clusters, content or waves has a misspelt label.
//!
//! `env NotIn [prdo]` includes production, and `groupBy: regoin` updates all regions at once. The check needs the labels of
//! the whole fleet, so it runs with each computation of goals. It costs a lookup for each label that a cluster has.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use super::inputs::Inputs;
use crate::source::catalog::known_labels::KnownLabels;
use crate::source::catalog::spec::{BundleSpec, RolloutPolicySpec};
use crate::source::catalog::{Declared, Defect};
use crate::source::selector::{Index, Selector};

pub(super) struct LabelTypos<'a> {
    inputs: Inputs<'a>,
    index: &'a Index,
    known: OnceCell<KnownLabels<'a>>,
    /// The field and the message of each typo in a policy, by the bundles' `rollout`.
    by_policy: BTreeMap<Option<&'a str>, Vec<(String, String)>>,
    /// For each VariableSet with a typo, its position and the message.
    in_sets: Vec<(usize, String)>,
    in_permissions: Option<String>,
}

impl<'a> LabelTypos<'a> {
    pub(super) fn new(inputs: Inputs<'a>, index: &'a Index) -> Self {
        let (known, by_policy) = (OnceCell::new(), BTreeMap::new());
        let mut typos = Self { inputs, index, known, by_policy, in_sets: Vec::new(), in_permissions: None };
        let sets = inputs.common.variable_sets().iter().enumerate();
        typos.in_sets = sets.filter_map(|(at, set)| Some((at, typos.selector(&set.spec.selector)?))).collect();
        let limit = inputs.catalog.may.as_ref().and_then(|may| may.clusters.as_ref());
        typos.in_permissions = limit.and_then(|limit| typos.selector(&limit.selector));
        typos
    }

    pub(super) fn of(&mut self, item: &'a Declared<BundleSpec>) -> Vec<Defect> {
        let mut defects = self.in_bundle(item);
        let Inputs { catalog, common, .. } = self.inputs;
        let rollout = item.spec.rollout.as_deref();
        if !self.by_policy.contains_key(&rollout) {
            let found = common.policy(catalog, item).map(|policy| self.in_policy(&policy)).unwrap_or_default();
            self.by_policy.insert(rollout, found);
        }
        for (field, message) in self.by_policy.get(&rollout).into_iter().flatten() {
            // A defect cannot point at a file of another source.
            defects.push(match catalog.policy_of(item).filter(|_| !catalog.uses_root_policies()) {
                Some(policy) => policy.defect(field, message),
                None => item.defect("spec.rollout", format!("in the root source's rollout policy, {message}")),
            });
        }
        for (at, message) in &self.in_sets {
            let Some(set) = common.variable_sets().get(*at) else { continue };
            let mut names = set.spec.variables.keys().chain(&set.spec.from_cluster).chain(&set.spec.from_secret);
            if names.any(|name| item.spec.variables.contains_key(name)) {
                defects.push(match set.source == item.source {
                    true => set.defect("spec.selector", message),
                    false => item.defect("spec.variables", format!("in VariableSet {}, {message}", set.full_name())),
                });
            }
        }
        let in_permissions = self.in_permissions.iter();
        defects.extend(in_permissions.map(|typo| item.defect("spec.targets", format!("in may.clusters, {typo}"))));
        defects
    }

    fn in_bundle(&self, item: &Declared<BundleSpec>) -> Vec<Defect> {
        let mut defects = Vec::new();
        let mut add = |list: &str, index: usize, typo: Option<String>| {
            defects.extend(typo.map(|message| item.defect(&format!("spec.{list}.{index}"), message)));
        };
        for (index, target) in item.spec.targets.iter().enumerate() {
            add("targets", index, self.selector(&target.selector));
        }
        for (index, extra) in item.spec.overrides.iter().enumerate() {
            add("overrides", index, self.selector(&extra.selector));
        }
        for (index, dependency) in item.spec.depends_on.iter().enumerate() {
            add("dependsOn", index, dependency.selector.as_ref().and_then(|selector| self.selector(selector)));
            add("dependsOn", index, dependency.same_label.as_ref().and_then(|key| self.key("sameLabel", key)));
        }
        defects
    }

    fn in_policy(&self, policy: &RolloutPolicySpec) -> Vec<(String, String)> {
        let mut found = Vec::new();
        for (index, wave) in policy.waves.iter().enumerate() {
            let mut add = |field: &str, typo: Option<String>| {
                found.extend(typo.map(|message| (format!("spec.waves.{index}.{field}"), message)));
            };
            add("selector", self.selector(&wave.selector));
            add("groupBy", wave.group_by.as_ref().and_then(|key| self.key("groupBy", key)));
            add("cover", wave.cover.iter().flatten().find_map(|key| self.key("cover", key)));
        }
        found
    }

    fn selector(&self, selector: &Selector) -> Option<String> {
        let is_in_use = |key: &str, values: &[String]| {
            self.has_key(key) && values.iter().all(|value| self.index.members(key, value).is_some())
        };
        let mut unused = selector.requirements().filter(|(key, _, values)| !is_in_use(key, values));
        unused.find_map(|(key, _, values)| self.known().requirement_typo(key, values))
    }

    fn key(&self, field: &str, key: &str) -> Option<String> {
        if self.has_key(key) { None } else { self.known().key_typo(field, key) }
    }

    fn has_key(&self, key: &str) -> bool {
        self.index.values_of(key).next().is_some()
    }

    fn known(&self) -> &KnownLabels<'a> {
        let Inputs { common, clusters, .. } = self.inputs;
        self.known.get_or_init(|| KnownLabels::new(common.clusters(), clusters.iter().map(|cluster| &cluster.labels)))
    }
}
