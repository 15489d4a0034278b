//! Builds the recipes of all bundles in a snapshot, within the limits on the size of a source.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::below;
use super::providers;
use super::recipe::{Recipe, RecipeBuild, RecipeBuilder, RecipeOptions};
use super::remote::Remotes;
use super::settings::settings;
use crate::limits;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, Defect, directory};
use crate::source::tree::Snapshot;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceRecipes {
    /// By full name of the bundle.
    pub recipes: BTreeMap<String, Recipe>,
    /// Bundles that cannot be rendered, with the reason.
    pub held: BTreeMap<String, String>,
    pub defects: Vec<Defect>,
    /// Files whose content is still needed. The caller reads them and tries again.
    pub needed_files: BTreeSet<String>,
    /// The remote content that the files of bundles name, for `drover lock`.
    pub remotes: Remotes,
}

/// Builds a recipe for each bundle that is not held.
#[must_use]
pub fn source_recipes(catalog: &Catalog, snapshot: &Snapshot, rules: RecipeOptions<'_>) -> SourceRecipes {
    RecipePasses::default().next(catalog, snapshot, rules)
}

/// Builds recipes in passes, with files being read between them. A bundle that needs no more files is not built again,
/// so a long chain of files in one bundle does not slow down the others.
#[derive(Debug, Default)]
pub struct RecipePasses {
    /// By the bundle's full name.
    bundles: BTreeMap<String, BundleProgress>,
}

#[derive(Debug)]
struct BundleProgress {
    /// The number of paths below its folder, counted up to the limit.
    paths: usize,
    /// The error if the bundle exceeds the source's limit on paths.
    limit_error: Option<String>,
    build: Option<RecipeBuild>,
}

impl RecipePasses {
    /// Runs one pass. All passes must use the same catalog. As long as `needed_files` is not empty, the other fields of
    /// the result are.
    pub fn next(&mut self, catalog: &Catalog, snapshot: &Snapshot, rules: RecipeOptions<'_>) -> SourceRecipes {
        let mut boundaries: BTreeSet<String> = catalog.boundaries.clone();
        boundaries.extend(catalog.bundles.values().filter_map(|item| directory(&item.file, &item.spec.path)));
        let (mut result, mut budget) = (SourceRecipes::default(), SourceBudget::default());
        let bundles = || catalog.bundles.iter().filter(|(bundle_name, _)| !catalog.held.contains_key(*bundle_name));
        for (bundle_name, item) in bundles() {
            let progress = self.bundles.entry(bundle_name.clone()).or_insert_with(|| {
                let (limit_error, build) = (None, None);
                BundleProgress { paths: budget.count_paths(item, snapshot), limit_error, build }
            });
            progress.limit_error = budget.consume_paths(progress.paths).err();
            if progress.limit_error.is_none() {
                let builder = RecipeBuilder { item, snapshot, boundaries: &boundaries, rules };
                let complete = progress.build.take().filter(|build| build.needed_files.is_empty());
                let build = progress
                    .build
                    .insert(complete.unwrap_or_else(|| builder.build(settings(item, catalog.may.as_ref()))));
                budget.scanned_paths = budget.scanned_paths.saturating_add(build.scanned_paths);
                result.needed_files.extend(build.needed_files.iter().cloned());
            }
        }
        if result.needed_files.is_empty() {
            for (bundle_name, item) in bundles() {
                if let Some(progress) = self.bundles.remove(bundle_name) {
                    result.add(bundle_name, item, progress, &mut budget);
                }
            }
            providers::link(catalog, &mut result.recipes);
        }
        result
    }
}

impl SourceRecipes {
    fn add(
        &mut self,
        bundle_name: &str,
        item: &Declared<BundleSpec>,
        progress: BundleProgress,
        budget: &mut SourceBudget,
    ) {
        if let Some(message) = progress.limit_error {
            return self.hold(bundle_name, item.defect("spec.path", message));
        }
        let Some(build) = progress.build else { return };
        self.remotes.extend(build.remotes);
        self.defects.extend(build.notes.into_iter().map(Defect::sanitized));
        if let Some(first) = build.defects.first().cloned() {
            self.hold(bundle_name, first);
            self.defects.extend(
                build.defects.into_iter().skip(1).map(|defect| defect.sanitized().with_held_bundle(bundle_name)),
            );
        } else if let Err(message) = budget.consume_files(build.recipe.files().count()) {
            self.hold(bundle_name, item.defect("spec.path", message));
        } else {
            self.recipes.insert(bundle_name.to_owned(), build.recipe);
        }
    }

    pub(super) fn hold(&mut self, bundle_name: &str, defect: Defect) {
        let defect = defect.sanitized();
        self.held.insert(bundle_name.to_owned(), format!("{}: {}", defect.file, defect.message));
        self.defects.push(defect.with_held_bundle(bundle_name));
    }
}

/// Enforces the limits on paths and files per source. Without them, thousands of bundles that each cover a large
/// repository would take quadratic time.
#[derive(Default)]
struct SourceBudget {
    scanned_paths: usize,
    input_files: usize,
}

impl SourceBudget {
    /// Counts the paths below a bundle's folder, stopping just past the limit.
    fn count_paths(&self, item: &Declared<BundleSpec>, snapshot: &Snapshot) -> usize {
        let Some(folder) = directory(&item.file, &item.spec.path) else { return 0 };
        below(snapshot, &folder).take(self.paths_left().saturating_add(1)).count()
    }

    fn consume_paths(&mut self, paths: usize) -> Result<(), String> {
        const MAX: usize = limits::SCANNED_PATHS_PER_SOURCE_MAX;
        if paths > self.paths_left() {
            return Err(format!(
                "the folders of this source's bundles contain more than {MAX} paths, counted once per \
                     bundle; move the bundle to a smaller folder of its own"
            ));
        }
        self.scanned_paths += paths;
        Ok(())
    }

    fn paths_left(&self) -> usize {
        limits::SCANNED_PATHS_PER_SOURCE_MAX.saturating_sub(self.scanned_paths)
    }

    fn consume_files(&mut self, files: usize) -> Result<(), String> {
        const MAX: usize = limits::INPUT_FILES_PER_SOURCE_MAX;
        if self.input_files + files > MAX {
            return Err(format!(
                "this bundle's {files} files bring the source over its limit of {MAX} input files, counted \
                     once per bundle; move the bundle to a smaller folder of its own"
            ));
        }
        self.input_files += files;
        Ok(())
    }
}
