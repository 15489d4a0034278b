//! Finds the files that nothing reads, and the patterns that match none, for `lint` and `plan`.

use std::collections::{BTreeMap, BTreeSet};

use super::collector::InputCollector;
use super::input::Engine;
use super::kustomization::NAMES;
use super::paths::{below, globset, is_in_nested_bundle, join, relative};
use super::source_recipes::SourceRecipes;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Defect, directory};
use crate::source::path_template::{escape, has_variables};
use crate::source::tree::{Snapshot, has_data_name, is_vendored};

/// Folders whose manifests are not meant to be deployed.
const SAMPLE_FOLDERS: [&str; 4] = ["docs", "examples", "testdata", "tests"];

/// The place of a file that no bundle reads or excludes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unread {
    BesideKustomization,
    /// In a bundle of plain manifests.
    NotIncluded,
    Elsewhere {
        /// The largest folder around it from which nothing is read.
        folder: Option<String>,
        is_in_bundle: bool,
    },
}

/// The folder or template at which `include` and `exclude` start.
fn manifests_folder(bundle_folder: &str, spec: &BundleSpec) -> Option<String> {
    spec.manifests_path().map_or_else(|| Some(bundle_folder.to_owned()), |path| join(bundle_folder, &escape(path)))
}

/// The folders at which `include` and `exclude` start.
fn manifests_folders(template: String, snapshot: &Snapshot) -> Vec<String> {
    if has_variables(&template) { InputCollector::new(snapshot).matching(&template) } else { vec![template] }
}

/// The files that no bundle reads or excludes.
#[must_use]
pub fn unread_files(catalog: &Catalog, wanted: &SourceRecipes, snapshot: &Snapshot) -> BTreeMap<String, Unread> {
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
                found.insert(path.clone(), Unread::BesideKustomization);
            } else if is_plain {
                found.insert(path.clone(), Unread::NotIncluded);
            }
        }
    }
    // A bundle or overlay with a defect might read any file.
    let mut matches = wanted.recipes.values().flat_map(|recipe| &recipe.choices).flat_map(|path| path.matches.values());
    let is_complete = catalog.held.is_empty() && wanted.held.is_empty() && catalog.boundaries.is_empty();
    if is_complete && matches.all(Result::is_ok) && !catalog.bundles.is_empty() {
        for (path, place) in unread_elsewhere(catalog, snapshot, &used, &boundaries) {
            found.entry(path.clone()).or_insert(place);
        }
    }
    found
}

fn unread_elsewhere<'a>(
    catalog: &Catalog,
    snapshot: &'a Snapshot,
    used: &BTreeSet<String>,
    bundle_folders: &BTreeSet<String>,
) -> Vec<(&'a String, Unread)> {
    let excluded = excluded_files(catalog, snapshot);
    let is_read = |path: &String| used.contains(path) || snapshot.declares(path);
    let read_folders: BTreeSet<&str> =
        snapshot.files.keys().filter(|path| is_read(path)).flat_map(|path| folders_above(path)).collect();
    let mut found = Vec::new();
    for (path, file) in &snapshot.files {
        let is_sample = path.split('/').any(|name| name.starts_with('.') || SAMPLE_FOLDERS.contains(&name));
        let is_candidate = file.mode.is_file() && has_data_name(path) && !is_sample && !is_vendored(path);
        if is_candidate && !is_read(path) && !excluded.contains(path) {
            let folder = folders_above(path).find(|folder| !read_folders.contains(folder)).map(str::to_owned);
            let is_in_bundle = folders_above(path).chain([""]).any(|folder| bundle_folders.contains(folder));
            found.push((path, Unread::Elsewhere { folder, is_in_bundle }));
        }
    }
    found
}

/// Outermost first, without the root.
fn folders_above(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}

/// The files that a declaration leaves out on purpose. An Ansible bundle has no manifests to leave out.
fn excluded_files<'a>(catalog: &Catalog, snapshot: &'a Snapshot) -> BTreeSet<&'a String> {
    let (mut excluded, mut folder_patterns) = (BTreeSet::new(), BTreeSet::new());
    for item in catalog.bundles.values() {
        let patterns = item.spec.folders.iter().flat_map(|folders| &folders.exclude);
        folder_patterns.extend(patterns.filter_map(|pattern| directory(&globset::escape(&item.file), pattern)));
        let is_ansible = item.spec.ansible().is_some();
        let Some(own) = directory(&item.file, &item.spec.path) else { continue };
        let Some(exclude) = globset(&item.spec.exclude).ok().filter(|set| is_ansible || !set.is_empty()) else {
            continue;
        };
        let folders = manifests_folder(&own, &item.spec).map(|template| manifests_folders(template, snapshot));
        for folder in BTreeSet::from_iter(folders.into_iter().flatten().chain([own])) {
            let is_excluded = |path: &&String| is_ansible || exclude.is_match(relative(path, &folder).unwrap_or(path));
            excluded.extend(below(snapshot, &folder).map(|(path, _)| path).filter(is_excluded));
        }
    }
    let folders = globset(&Vec::from_iter(folder_patterns.iter().map(|pattern| format!("{pattern}/**"))));
    excluded.extend(snapshot.files.keys().filter(|path| folders.as_ref().is_ok_and(|set| set.is_match(path))));
    excluded
}

/// Notes on the patterns in `include` and `exclude` that match nothing. Bundles from one `folders` count together.
#[must_use]
pub fn unused_patterns(catalog: &Catalog, snapshot: &Snapshot) -> Vec<Defect> {
    let mut is_used: BTreeMap<Defect, bool> = BTreeMap::new();
    for item in catalog.bundles.values().filter(|item| item.spec.from.is_none()) {
        let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
        let Some(template) = manifests_folder(&folder, &item.spec) else { continue };
        let folders = manifests_folders(template, snapshot);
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
