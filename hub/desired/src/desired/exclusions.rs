//! Decides whether a file is left unread on purpose, and notes the patterns of bundles that match nothing.

use std::collections::{BTreeMap, BTreeSet};

use globset::GlobSet;

use super::collector::InputCollector;
use super::paths::{below, folders_above, globset, is_in_nested_bundle, join, relative};
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Defect, directory};
use crate::source::inventory::{Content, Inventory, UNREAD_FILE};
use crate::source::path_template::{escape, has_variables};
use crate::source::tree::Snapshot;

/// Folders whose manifests and declarations are not meant to be deployed, or belong to Flux itself.
const SAMPLE_FOLDERS: &str =
    "doc docs e2e example examples fixtures flux-system hack node_modules samples testdata tests";

/// Whether a path leads through a hidden folder or a folder of samples.
pub(super) fn is_sample(path: &str) -> bool {
    let is_sample = |name: &str| name.starts_with('.') || SAMPLE_FOLDERS.split(' ').any(|known| known == name);
    path.rsplit('/').skip(1).any(is_sample)
}

/// The folders at which a bundle's `include` and `exclude` start.
pub(super) fn manifests_folders(bundle_folder: &str, spec: &BundleSpec, snapshot: &Snapshot) -> Vec<String> {
    let Some(path) = spec.manifests_path() else { return vec![bundle_folder.to_owned()] };
    let Some(template) = join(bundle_folder, &escape(path)) else { return Vec::new() };
    if has_variables(&template) { InputCollector::new(snapshot).matching(&template) } else { vec![template] }
}

pub(super) struct Exclusions {
    /// The patterns of [`UNREAD_FILE`].
    listed: GlobSet,
    /// Those of `folders.exclude`.
    folders: GlobSet,
    /// The `exclude` of each bundle, by the folder at which it starts.
    by_folder: BTreeMap<String, Vec<GlobSet>>,
    /// The folders of all bundles.
    pub(super) boundaries: BTreeSet<String>,
}

impl Exclusions {
    pub(super) fn new(catalog: &Catalog, snapshot: &Snapshot, inventory: &Inventory) -> Self {
        let (mut by_folder, mut folders) = (BTreeMap::<String, Vec<GlobSet>>::new(), BTreeSet::new());
        let mut boundaries = catalog.boundaries.clone();
        for item in catalog.bundles.values() {
            let patterns = item.spec.folders.iter().flat_map(|folders| &folders.exclude);
            folders.extend(patterns.filter_map(|pattern| directory(&globset::escape(&item.file), pattern)));
            let Some(own) = directory(&item.file, &item.spec.path) else { continue };
            if let Some(exclude) = globset(&item.spec.exclude).ok().filter(|set| !set.is_empty()) {
                for folder in manifests_folders(&own, &item.spec, snapshot).into_iter().chain([own.clone()]) {
                    by_folder.entry(folder).or_default().push(exclude.clone());
                }
            }
            boundaries.insert(own);
        }
        let lines = match inventory.files().get(UNREAD_FILE) {
            Some(Content::Patterns(lines)) => &lines[..],
            _ => &[],
        };
        let listed = lines.iter().map(|line| line.trim_start_matches("./").trim_matches('/').to_owned());
        // An invalid pattern lists nothing, so its files stay defects.
        let listed = Vec::from_iter(listed.filter(|pattern| globset::Glob::new(pattern).is_ok()));
        let [listed, folders] =
            [listed, Vec::from_iter(folders)].map(|patterns| globset(&patterns).unwrap_or_default());
        Self { listed, folders, by_folder, boundaries }
    }

    /// Whether [`UNREAD_FILE`] lists the file or a folder above it.
    pub(super) fn is_listed(&self, path: &str) -> bool {
        self.listed.is_match(path) || folders_above(path).any(|folder| self.listed.is_match(folder))
    }

    /// A bundle's `exclude` ends where another bundle begins.
    pub(super) fn is_excluded(&self, path: &str) -> bool {
        let excludes = |folder: &str| {
            let inside = relative(path, folder).unwrap_or(path);
            self.by_folder.get(folder).is_some_and(|sets| sets.iter().any(|set| set.is_match(inside)))
                && !is_in_nested_bundle(path, folder, &self.boundaries)
        };
        self.is_listed(path) || folders_above(path).any(|folder| excludes(folder) || self.folders.is_match(folder))
    }
}

/// Notes on the patterns in `include` and `exclude` that match nothing. Bundles from one `folders` count together.
#[must_use]
pub fn unused_patterns(catalog: &Catalog, snapshot: &Snapshot) -> Vec<Defect> {
    let mut is_used: BTreeMap<Defect, bool> = BTreeMap::new();
    for item in catalog.bundles.values().filter(|item| item.spec.from.is_none()) {
        let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
        let folders = manifests_folders(&folder, &item.spec, snapshot);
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
