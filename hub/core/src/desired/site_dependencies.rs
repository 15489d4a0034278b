//! Dependencies with `sameLabel`, which the hub's planner enforces. They are not part of a variant, because no spoke sees
//! the other one.

use super::goals::{Goals, RENDERING_IN_PROGRESS};
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, full_name};
use crate::state::command::SiteDependency;

pub(super) fn of(catalog: &Catalog, item: &Declared<BundleSpec>) -> Vec<SiteDependency> {
    let all = item.spec.depends_on.iter().filter_map(|dependency| {
        let (label, bundle) = (dependency.same_label.clone()?, full_name(&item.source, &dependency.bundle));
        let backend = catalog.bundles.get(&bundle).map(|other| other.spec.backend()).unwrap_or_default();
        Some(SiteDependency { bundle, label, backend })
    });
    all.collect()
}

/// Holds the bundles whose dependency is held. The planner would take its previous goal for the current one, and deploy
/// one half of a commit. A preview may render a single bundle, so it does not wait for renderings.
pub(super) fn hold_dependents<B>(goals: &mut Goals<B>, catalog: &Catalog, is_preview: bool) {
    let find = |goals: &Goals<B>| {
        goals.bundles.keys().find_map(|name| {
            let dependencies = of(catalog, catalog.bundles.get(name)?);
            let mut held = dependencies.iter().filter_map(|on| goals.held.get_key_value(&on.bundle));
            let (other, reason) = held.find(|(_, reason)| !is_preview || *reason != RENDERING_IN_PROGRESS)?;
            Some((name.clone(), other.clone(), reason == RENDERING_IN_PROGRESS))
        })
    };
    while let Some((name, other, is_rendering)) = find(goals) {
        goals.bundles.remove(&name);
        let mut reason = RENDERING_IN_PROGRESS.to_owned();
        if let Some(item) = catalog.bundles.get(&name).filter(|_| !is_rendering) {
            reason = format!("dependency {other} has a defect; fix that bundle first");
            goals.defects.push(item.defect("spec.dependsOn", &reason).with_held_bundle(&name));
        }
        goals.held.insert(name, reason);
    }
}
