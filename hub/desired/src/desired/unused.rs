//! Finds unused variables and health checks, for `drover lint`. These are only notes, because bundles of other sources,
//! or clusters labelled by their join token, may still use them.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::plural::counted;

use super::health;
use super::meta::VariantMeta;
use crate::source::catalog::{Catalog, Defect};
use crate::source::yaml::closest;

/// Notes on unused variables and health checks. `metas` has the renderings of each bundle, by full name.
#[must_use]
pub fn unused(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>) -> Vec<Defect> {
    let mut notes = Vec::new();
    own_checks(catalog, metas, &mut notes);
    super::live_fields::lint(catalog, metas, &mut notes);
    // Skip the checks if a bundle has no valid version, because it might use anything.
    let is_known = |bundle_name: &String| catalog.bundles.contains_key(bundle_name);
    if catalog.held.keys().all(is_known) && !catalog.bundles.is_empty() {
        variables(catalog, metas, &mut notes);
        if catalog.bundles.keys().all(|bundle_name| metas.contains_key(bundle_name.as_str())) {
            fleet_checks(catalog, metas, &mut notes);
        }
    }
    notes
}

fn variables(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>, notes: &mut Vec<Defect>) {
    let mut bound: BTreeSet<&str> =
        catalog.bundles.values().flat_map(|item| item.spec.variables.keys()).map(String::as_str).collect();
    let known: Vec<&str> = bound.iter().copied().filter(|name| *name != "cluster").collect();
    // An object refers to these, so they must be listed and not removed.
    let objects = metas.values().flatten().flat_map(|meta| &meta.objects);
    bound.extend(objects.flat_map(|object| &object.literals.references).map(|literal| literal.name.as_str()));
    let message = |name: &str| {
        let advice = match closest(name, &known) {
            Some(closest) => format!("did you mean {closest:?}?"),
            None => "remove it unless another source uses it".into(),
        };
        format!("no bundle of this source has {name:?} in spec.variables; {advice}")
    };
    for set in &catalog.variable_sets {
        for name in set.spec.variables.keys().filter(|name| !bound.contains(name.as_str())) {
            notes.push(set.defect(&format!("spec.variables.{name}"), message(name)).as_note());
        }
        for (field, names) in [("spec.fromCluster", &set.spec.from_cluster), ("spec.fromSecret", &set.spec.from_secret)]
        {
            let unbound = names.iter().filter(|name| !bound.contains(name.as_str()));
            notes.extend(unbound.map(|name| set.defect(field, message(name)).as_note()));
        }
    }
    // One note per name, because many clusters usually set the same variables.
    let mut by_name: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for cluster in catalog.clusters.values() {
        for name in cluster.spec.variables.keys().filter(|name| !bound.contains(name.as_str())) {
            by_name.entry(name).or_default().push(cluster);
        }
    }
    for (name, clusters) in by_name {
        let Some(first) = clusters.first() else { continue };
        let more = match clusters.len() - 1 {
            0 => String::new(),
            more => format!(" (also set in {})", counted(more, "more cluster")),
        };
        notes.push(first.defect(&format!("spec.variables.{name}"), message(name) + &more).as_note());
    }
}

fn fleet_checks(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>, notes: &mut Vec<Defect>) {
    for check in &catalog.health_checks {
        if !metas.values().flatten().any(|meta| health::is_used(&check.spec, meta)) {
            notes.push(
                check.defect("spec", "the health check matches no object in any bundle of this source").as_note(),
            );
        }
    }
}

fn own_checks(catalog: &Catalog, metas: &BTreeMap<&str, Vec<&VariantMeta>>, notes: &mut Vec<Defect>) {
    for (bundle_name, item) in &catalog.bundles {
        let (Some(metas), Some(health)) = (metas.get(bundle_name.as_str()), &item.spec.health) else { continue };
        for (index, check) in health.checks.iter().enumerate() {
            if !metas.iter().any(|meta| health::is_used(check, meta)) {
                let path = format!("spec.health.checks.{index}");
                notes.push(item.defect(&path, "the health check matches no object of the bundle").as_note());
            }
        }
    }
}
