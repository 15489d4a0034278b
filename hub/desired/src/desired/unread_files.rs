//! Finds the files in a bundle's folders that nothing reads, and the patterns that match none, for `lint`.

use std::collections::{BTreeMap, BTreeSet};

use super::collector::InputCollector;
use super::input::Engine;
use super::kustomization::NAMES;
use super::paths::{below, globset, is_in_nested_bundle, join, relative};
use super::source_recipes::SourceRecipes;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Defect, directory};
use crate::source::path_template::{escape, has_variables};
use crate::source::tree::{Snapshot, is_vendored};

/// The folder or template at which `include` and `exclude` start.
fn manifests_folder(bundle_folder: &str, spec: &BundleSpec) -> Option<String> {
    spec.manifests_path().map_or_else(|| Some(bundle_folder.to_owned()), |path| join(bundle_folder, &escape(path)))
}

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
        let Some(item) = catalog.bundles.get(name) else { continue };
        let Ok(exclude) = globset(&item.spec.exclude) else { continue };
        let Some(folder) = manifests_folder(&recipe.path, &item.spec) else { continue };
        let is_plain = recipe.engine_inputs.iter().any(|input| {
            input.engine == Engine::Manifests && input.stands_for.is_none() && input.additions.copy.is_none()
        });
        for (path, file) in below(snapshot, &folder) {
            if !file.mode.is_file()
                || used.contains(path)
                || snapshot.declares(path)
                || is_vendored(path)
                || is_in_nested_bundle(path, &folder, &boundaries)
                || relative(path, &folder).is_none_or(|path| exclude.is_match(path))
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

/// Notes on the patterns in `include` and `exclude` that match nothing. Bundles from one `folders` count together.
#[must_use]
pub fn unused_patterns(catalog: &Catalog, snapshot: &Snapshot) -> Vec<Defect> {
    let mut is_used: BTreeMap<Defect, bool> = BTreeMap::new();
    for item in catalog.bundles.values().filter(|item| item.spec.from.is_none()) {
        let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
        let Some(template) = manifests_folder(&folder, &item.spec) else { continue };
        let folders =
            if has_variables(&template) { InputCollector::new(snapshot).matching(&template) } else { vec![template] };
        for (field, patterns) in [("include", &item.spec.include), ("exclude", &item.spec.exclude)] {
            for (index, pattern) in patterns.iter().enumerate() {
                let place = format!("spec.{field}.{index}");
                // A default has no line.
                let Some(glob) =
                    globset(std::slice::from_ref(pattern)).ok().filter(|_| item.lines.contains_key(&place))
                else {
                    continue;
                };
                let matches = folders.iter().any(|folder| {
                    below(snapshot, folder).any(|(path, file)| {
                        let inside = relative(path, folder).unwrap_or(path);
                        glob.is_match(inside) || !file.mode.is_file() && pattern.starts_with(inside)
                    })
                });
                let message = format!(
                    "{pattern:?} in {field} matches no file; give a path below the bundle's folder, with /** after a folder"
                );
                *is_used.entry(item.defect(&place, message).sanitized().as_note()).or_default() |= matches;
            }
        }
    }
    is_used.into_iter().filter(|(_, is_used)| !is_used).map(|(note, _)| note).collect()
}
