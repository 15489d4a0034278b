//! Links a chart to the bundles in its `dependsOn`, whose CRDs it sees in `.Capabilities`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::input::Engine;
use super::recipe::{ProviderRecipe, Recipe};
use crate::limits;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, full_name};
use crate::source::selector::Index;

/// Gives each recipe with a chart its direct and indirect dependencies in the same source.
pub(super) fn link(catalog: &Catalog, recipes: &mut BTreeMap<String, Arc<Recipe>>) {
    let (mut shared, mut links) = (BTreeMap::new(), BTreeMap::new());
    for (name, _) in recipes.iter().filter(|(_, recipe)| has_chart(recipe)) {
        let mut order = Vec::new();
        visit(catalog, name, &mut BTreeSet::from([name.clone()]), &mut order);
        let providers = order.into_iter().map(|bundle| {
            Arc::clone(shared.entry(bundle.clone()).or_insert_with(|| {
                let valid = catalog.bundles.get(&bundle).cloned().zip(recipes.get(&bundle).cloned());
                Arc::new(ProviderRecipe { bundle, valid })
            }))
        });
        links.insert(name.clone(), providers.collect::<Vec<_>>());
    }
    for (name, recipe) in recipes {
        if let Some(providers) = links.remove(name).filter(|providers| !providers.is_empty()) {
            Arc::make_mut(recipe).providers = providers;
        }
    }
}

/// The clusters in which a bundle depends on each of its providers. One behind a defective provider can be missing.
pub(super) fn dependents(
    item: &Declared<BundleSpec>,
    recipe: &Recipe,
    index: &Index,
) -> BTreeMap<String, RoaringBitmap> {
    let mut found: BTreeMap<String, RoaringBitmap> = BTreeMap::new();
    // In reverse, each bundle comes before its dependencies.
    let providers = recipe.providers.iter().rev().filter_map(|provider| Some(&provider.valid.as_ref()?.0));
    for item in [item].into_iter().chain(providers) {
        for dependency in item.spec.depends_on.iter().filter(|dependency| dependency.same_label.is_none()) {
            let mut clusters = found.get(&item.full_name()).unwrap_or(index.all()).clone();
            if let Some(selector) = &dependency.selector {
                clusters &= index.select(selector);
            }
            *found.entry(full_name(&item.source, &dependency.bundle)).or_default() |= clusters;
        }
    }
    found
}

pub(super) fn has_chart(recipe: &Recipe) -> bool {
    recipe.all_inputs().any(|way| matches!(way.engine, Engine::Helm(_)) || !way.additions.inflations.is_empty())
        || recipe.overrides.iter().any(|extra| !extra.additions.inflations.is_empty())
}

fn visit(catalog: &Catalog, name: &str, seen: &mut BTreeSet<String>, order: &mut Vec<String>) {
    let Some(item) = catalog.bundles.get(name) else { return };
    let in_same_cluster = item.spec.depends_on.iter().filter(|dependency| dependency.same_label.is_none());
    for next in in_same_cluster.map(|dependency| full_name(&item.source, &dependency.bundle)) {
        let is_declared = catalog.bundles.contains_key(&next) || catalog.held.contains_key(&next);
        if is_declared && seen.len() <= limits::CRD_PROVIDERS_MAX && seen.insert(next.clone()) {
            visit(catalog, &next, seen, order);
            order.push(next);
        }
    }
}
