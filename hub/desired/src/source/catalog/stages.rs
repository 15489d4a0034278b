//! Reads and checks the pipelines that `promotedFrom` declares.

use std::collections::BTreeMap;

use super::spec::BundleSpec;
use super::{Catalog, Declared, Defect, full_name};
use crate::limits;

fn upstream(item: &Declared<BundleSpec>) -> Option<String> {
    Some(full_name(&item.source, item.spec.promoted_from.as_ref()?))
}

impl Catalog {
    /// The bundles of all pipelines, each with its upstream unless it is a first stage. Names are full.
    #[must_use]
    pub fn stages(&self) -> BTreeMap<String, Option<String>> {
        let mut stages = BTreeMap::new();
        for (name, item) in &self.bundles {
            if let Some(from) = upstream(item) {
                stages.entry(from.clone()).or_insert(None);
                stages.insert(name.clone(), Some(from));
            }
        }
        stages
    }
}

pub(super) fn check(catalog: &Catalog, item: &Declared<BundleSpec>) -> Option<Defect> {
    let (from, own) = (upstream(item)?, item.full_name());
    let earlier = std::iter::successors(Some(from.clone()), |name| upstream(catalog.bundles.get(name)?));
    let earlier: Vec<String> = earlier.take(limits::STAGES_MAX).collect();
    let reaches_cycle = earlier.split_last().is_some_and(|(last, others)| others.contains(last));
    let message = if !from.starts_with(&format!("{}/", item.source)) {
        format!("promotedFrom must name a bundle of the same source, because stages share commits; {from:?} is not")
    } else if !catalog.bundles.contains_key(&from) && !catalog.held.contains_key(&from) {
        format!("promotedFrom names the unknown bundle {from:?}; declare it, or name the stage before this one")
    } else if let Some(end) = earlier.iter().position(|name| *name == own) {
        format!("promotion cycle: {own} → {}; remove promotedFrom from the first stage", earlier[..=end].join(" → "))
    } else if earlier.len() == limits::STAGES_MAX && !reaches_cycle {
        format!("a pipeline can have at most {} stages in a row; use waves within a stage", limits::STAGES_MAX)
    } else {
        return None;
    };
    Some(item.defect("spec.promotedFrom", message))
}
