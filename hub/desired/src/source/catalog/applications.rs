//! Lints the `application` of bundles: those that cannot start together, and those that may want to.

use std::collections::{BTreeMap, BTreeSet};

use super::spec::BundleSpec;
use super::{Catalog, Declared, Defect, full_name};
use crate::limits;

type Bundle = Declared<BundleSpec>;

/// The bundles named in one note; the rest are only counted.
const NAMED_MAX: usize = 5;

impl Catalog {
    /// The hub finds the same errors when it groups the bundles.
    #[must_use]
    pub fn lint_applications(&self) -> Vec<Defect> {
        self.split_applications().into_iter().chain(self.undeclared_applications()).collect()
    }

    fn split_applications(&self) -> Vec<Defect> {
        let mut starts = BTreeMap::new();
        let mut defects = Vec::new();
        for item in self.bundles.values() {
            let Some(application) = &item.spec.application else { continue };
            let first = self.first_stage(item);
            let start = first.spec.application.as_ref().map(|name| (name, self.policy_name(&first.spec)));
            let start = start.ok_or(&first.name);
            let (expected, other) = *starts.entry(application).or_insert((start, item));
            if start != expected {
                let (bundle, other) = (item.full_name(), other.full_name());
                let message = format!(
                    "{bundle} and {other} are both in the application {application}, but do not start together; give \
                     their first stages the same `application` and the same `rollout`"
                );
                defects.push(item.defect("spec.application", message).with_held_bundle(&bundle));
            }
        }
        defects
    }

    fn first_stage<'a>(&'a self, item: &'a Bundle) -> &'a Bundle {
        let upstream = |item: &&Bundle| self.bundles.get(&full_name(&item.source, item.spec.promoted_from.as_ref()?));
        std::iter::successors(Some(item), upstream).take(limits::STAGES_MAX).last().unwrap_or(item)
    }

    /// One note for each set of first stages that have the same policy and no application, and that `dependsOn` links
    /// within a cluster.
    fn undeclared_applications(&self) -> Vec<Defect> {
        let is_alone = |item: &&Bundle| item.spec.application.is_none() && item.spec.promoted_from.is_none();
        let mut groups: Vec<(&Bundle, BTreeSet<&str>)> = Vec::new();
        for item in self.bundles.values().filter(is_alone) {
            let dependencies = item.spec.depends_on.iter().filter(|own| own.same_label.is_none());
            let dependencies = dependencies.filter_map(|own| self.bundles.get(&full_name(&item.source, &own.bundle)));
            let has_same_policy = |other: &&Bundle| self.policy_name(&other.spec) == self.policy_name(&item.spec);
            let linked = dependencies.filter(is_alone).filter(has_same_policy);
            let mut names = BTreeSet::from_iter(linked.chain([item]).map(|one| one.name.as_str()));
            if names.len() > 1 {
                let joined = Vec::from_iter(groups.extract_if(.., |(_, others)| !others.is_disjoint(&names)));
                let first = joined.first().map_or(item, |(first, _)| *first);
                names.extend(joined.into_iter().flat_map(|(_, others)| others));
                groups.push((first, names));
            }
        }
        groups.into_iter().map(|(item, names)| suggestion(item, &names)).collect()
    }
}

fn suggestion(item: &Bundle, names: &BTreeSet<&str>) -> Defect {
    let mut listed = Vec::from_iter(names.iter().copied().take(NAMED_MAX)).join(", ");
    if names.len() > NAMED_MAX {
        listed += &format!(" and {} more", names.len() - NAMED_MAX);
    }
    let message = format!(
        "bundles {listed} are linked by dependsOn, but are approved and rolled back separately; to release them \
         together, give each the same `application`"
    );
    item.defect("spec.dependsOn", message).as_note()
}
