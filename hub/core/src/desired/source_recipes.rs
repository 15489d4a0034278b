//! Builds the recipes of all bundles in a snapshot, within the limits on the size of a source.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::limits;

use super::paths::below;
use super::providers;
use super::recipe::{Made, Maker, Recipe};
use super::remote::Remotes;
use super::settings::settings;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, Defect, directory};
use crate::source::tree::Snapshot;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wanted {
    /// By full name of the bundle.
    pub recipes: BTreeMap<String, Recipe>,
    /// Bundles that cannot be rendered, with the reason.
    pub held: BTreeMap<String, String>,
    pub defects: Vec<Defect>,
    /// Files whose content is still needed. The caller reads them and tries again.
    pub asks: BTreeSet<String>,
    /// The remote content that the files of bundles name, for `drover lock`.
    pub remotes: Remotes,
}

/// The hub's settings for all bundles of a source.
#[derive(Clone, Copy, Debug)]
pub struct Rules<'a> {
    /// The default Kubernetes version for charts.
    pub kube_version: &'a str,
    /// Whether the root source is a local path. Its authors then already have access to this machine.
    pub is_local: bool,
}

impl<'a> From<&'a str> for Rules<'a> {
    /// The rules for a remote source, with this Kubernetes version.
    fn from(kube_version: &'a str) -> Self {
        Self { kube_version, is_local: false }
    }
}

/// Builds a recipe for each bundle that is not held.
#[must_use]
pub fn wanted(catalog: &Catalog, snapshot: &Snapshot, rules: Rules<'_>) -> Wanted {
    Turns::default().next(catalog, snapshot, rules)
}

/// Builds recipes in passes, with files being read between them. A bundle that needs no more files is not built again,
/// so a long chain of files in one bundle does not slow down the others.
#[derive(Debug, Default)]
pub struct Turns {
    /// By the bundle's full name.
    known: BTreeMap<String, Known>,
}

#[derive(Debug)]
struct Known {
    /// The number of paths below its folder, counted up to the limit.
    paths: usize,
    /// The error if the bundle exceeds the source's limit on paths.
    over: Option<String>,
    made: Option<Made>,
}

impl Turns {
    /// Runs one pass. All passes must use the same catalog. As long as `needed_files` is not empty, the other fields of
    /// the result are.
    pub fn next(&mut self, catalog: &Catalog, snapshot: &Snapshot, rules: Rules<'_>) -> Wanted {
        let mut boundaries: BTreeSet<String> = catalog.boundaries.clone();
        boundaries.extend(catalog.bundles.values().filter_map(|item| directory(&item.file, &item.spec.path)));
        let (mut result, mut budget) = (Wanted::default(), Room::default());
        let bundles = || catalog.bundles.iter().filter(|(bundle_name, _)| !catalog.held.contains_key(*bundle_name));
        for (bundle_name, item) in bundles() {
            let progress = self.known.entry(bundle_name.clone()).or_insert_with(|| {
                let (limit_error, build) = (None, None);
                Known { paths: budget.paths(item, snapshot), over: limit_error, made: build }
            });
            progress.over = budget.looks(progress.paths).err();
            if progress.over.is_none() {
                let builder = Maker { item, snapshot, borders: &boundaries, rules };
                let complete = progress.made.take().filter(|build| build.asks.is_empty());
                let build = progress.made.insert(complete.unwrap_or_else(|| builder.make(settings(item))));
                budget.looked = budget.looked.saturating_add(build.looked);
                result.asks.extend(build.asks.iter().cloned());
            }
        }
        if result.asks.is_empty() {
            for (bundle_name, item) in bundles() {
                if let Some(progress) = self.known.remove(bundle_name) {
                    result.take(bundle_name, item, progress, &mut budget);
                }
            }
            providers::link(catalog, &mut result.recipes);
        }
        result
    }
}

impl Wanted {
    fn take(&mut self, bundle_name: &str, item: &Declared<BundleSpec>, progress: Known, budget: &mut Room) {
        if let Some(message) = progress.over {
            return self.hold(bundle_name, item.defect("spec.path", message));
        }
        let Some(build) = progress.made else { return };
        self.remotes.extend(build.remotes);
        self.defects.extend(build.notes.into_iter().map(Defect::shown));
        if let Some(first) = build.defects.first().cloned() {
            self.hold(bundle_name, first);
            self.defects.extend(build.defects.into_iter().skip(1).map(|defect| defect.shown().holding(bundle_name)));
        } else if let Err(message) = budget.reads(build.recipe.files().count()) {
            self.hold(bundle_name, item.defect("spec.path", message));
        } else {
            self.recipes.insert(bundle_name.to_owned(), build.recipe);
        }
    }

    fn hold(&mut self, bundle_name: &str, defect: Defect) {
        let defect = defect.shown();
        self.held.insert(bundle_name.to_owned(), format!("{}: {}", defect.file, defect.message));
        self.defects.push(defect.holding(bundle_name));
    }
}

/// Enforces the limits on paths and files per source. Without them, thousands of bundles that each cover a large
/// repository would take quadratic time.
#[derive(Default)]
struct Room {
    looked: usize,
    read: usize,
}

impl Room {
    /// Counts the paths below a bundle's folder, stopping just past the limit.
    fn paths(&self, item: &Declared<BundleSpec>, snapshot: &Snapshot) -> usize {
        let Some(folder) = directory(&item.file, &item.spec.path) else { return 0 };
        below(snapshot, &folder).take(self.left().saturating_add(1)).count()
    }

    fn looks(&mut self, paths: usize) -> Result<(), String> {
        const MAX: usize = limits::LOOKED_PATHS_PER_SOURCE_MAX;
        if paths > self.left() {
            return Err(format!(
                "the folders of this source's bundles contain more than {MAX} paths, counted once per \
                     bundle; move the bundle to a smaller folder of its own"
            ));
        }
        self.looked += paths;
        Ok(())
    }

    fn left(&self) -> usize {
        limits::LOOKED_PATHS_PER_SOURCE_MAX.saturating_sub(self.looked)
    }

    fn reads(&mut self, files: usize) -> Result<(), String> {
        const MAX: usize = limits::INPUT_FILES_PER_SOURCE_MAX;
        if self.read + files > MAX {
            return Err(format!(
                "this bundle's {files} files bring the source over its limit of {MAX} input files, counted \
                     once per bundle; move the bundle to a smaller folder of its own"
            ));
        }
        self.read += files;
        Ok(())
    }
}
