//! Finds the files in a bundle's folders that nothing reads, for `lint`.

use std::collections::{BTreeMap, BTreeSet};

use super::input::Engine;
use super::kustomization::NAMES;
use super::paths::{below, globset, is_in_nested_bundle, join, relative};
use super::source_recipes::SourceRecipes;
use crate::source::catalog::{Catalog, directory};
use crate::source::tree::{Snapshot, is_vendored};

/// The files that no bundle reads or excludes, each with advice on how to deploy it.
#[must_use]
pub fn unread_files(catalog: &Catalog, wanted: &SourceRecipes, snapshot: &Snapshot) -> BTreeMap<String, &'static str> {
    let mut used: BTreeSet<String> =
        wanted.recipes.values().flat_map(|recipe| recipe.files()).map(|file| file.stored_path().clone()).collect();
    let mut boundaries = catalog.boundaries.clone();
    for item in catalog.bundles.values() {
        let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
        let patches =
            item.spec.overrides.iter().flat_map(|override_spec| &override_spec.patches).chain(&item.spec.patches);
        used.extend(patches.filter_map(|patch| join(&folder, patch.get("path")?.as_str()?)));
        boundaries.insert(folder);
    }
    let mut found = BTreeMap::new();
    for (name, recipe) in &wanted.recipes {
        let Some(Ok(exclude)) = catalog.bundles.get(name).map(|item| globset(&item.spec.exclude)) else { continue };
        let is_plain = recipe
            .engine_inputs
            .iter()
            .any(|input| input.engine == Engine::Manifests && input.additions.copy.is_none());
        for (path, file) in below(snapshot, &recipe.path) {
            if !file.mode.is_file()
                || used.contains(path)
                || snapshot.declares(path)
                || is_vendored(path)
                || is_in_nested_bundle(path, &recipe.path, &boundaries)
                || relative(path, &recipe.path).is_none_or(|path| exclude.is_match(path))
            {
                continue;
            }
            if NAMES.iter().filter_map(|name| directory(path, name)).any(|beside| used.contains(&beside)) {
                found.insert(path.clone(), "list it in the kustomization");
            } else if is_plain {
                found.insert(path.clone(), "rename it to match the bundle's `include`");
            }
        }
    }
    found
}
