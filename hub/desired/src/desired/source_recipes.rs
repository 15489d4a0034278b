//! Builds the recipes of all bundles in a snapshot, within the limits on the size of a source.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::paths::below;
use super::providers;
use super::recipe::{Recipe, RecipeBuild, RecipeBuilder, RecipeOptions};
use super::remote::Remotes;
use super::settings::settings;
use super::tracked::{Footprint, TrackedTree};
use crate::limits;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Catalog, Declared, Defect, directory};
use crate::source::tree::{Changes, Snapshot};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceRecipes {
    /// By full name of the bundle. Commits share a recipe only if they also have the same declaration of its bundle.
    pub recipes: BTreeMap<String, Arc<Recipe>>,
    /// Bundles that cannot be rendered, with the reason.
    pub held: BTreeMap<String, String>,
    pub defects: Vec<Defect>,
    /// Files whose content is still needed. The caller reads them and tries again.
    pub needed_files: BTreeSet<String>,
    /// The remote content that the files of bundles name, for `drover lock`.
    pub remotes: Remotes,
    /// Whether the source has unread manifests that hold no bundle. They may declare objects that a bundle has lost.
    pub has_stray_manifests: bool,
}

/// Builds a recipe for each bundle that is not held.
#[must_use]
pub fn source_recipes(catalog: &Catalog, snapshot: &Snapshot, rules: RecipeOptions<'_>) -> SourceRecipes {
    RecipePasses::default().next(catalog, snapshot, rules)
}

/// Builds recipes in passes, with files being read between them. A bundle that needs no more files is not built again,
/// so a long chain of files in one bundle does not slow down the others. The same holds for later commits that leave
/// it alone.
#[derive(Debug, Default)]
pub struct RecipePasses {
    /// Each bundle that is not held, by full name.
    bundles: BTreeMap<String, BundleProgress>,
    /// The folders of all bundles; `None` before the first pass.
    boundaries: Option<BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct BundleProgress {
    /// The number of paths below its folder, counted up to the limit.
    paths: Option<usize>,
    /// The error if the bundle exceeds the source's limit on paths.
    limit_error: Option<String>,
    built: Option<BuiltRecipe>,
}

#[derive(Debug)]
struct BuiltRecipe {
    recipe: Arc<Recipe>,
    files: usize,
    scanned_paths: usize,
    needed_files: BTreeSet<String>,
    defects: Vec<Defect>,
    notes: Vec<Defect>,
    remotes: Remotes,
    reads: Footprint,
}

impl BuiltRecipe {
    fn new(build: RecipeBuild, reads: Footprint) -> Self {
        let RecipeBuild { recipe, needed_files, defects, notes, scanned_paths, remotes, .. } = build;
        let (files, reads) = (recipe.files().count(), reads.compacted());
        Self { recipe: Arc::new(recipe), files, scanned_paths, needed_files, defects, notes, remotes, reads }
    }
}

fn valid_bundles(catalog: &Catalog) -> impl Iterator<Item = (&String, &Declared<BundleSpec>)> {
    catalog.bundles.iter().filter(|(bundle_name, _)| !catalog.held.contains_key(*bundle_name))
}

fn boundaries(catalog: &Catalog) -> BTreeSet<String> {
    let folders = catalog.bundles.values().filter_map(|item| directory(&item.file, &item.spec.path));
    folders.chain(catalog.boundaries.iter().cloned()).collect()
}

impl RecipePasses {
    /// Runs one pass. All passes must use the same rules, and the same catalog until [`Self::switch_commit`]. As long as
    /// `needed_files` is not empty, the other fields of the result are.
    pub fn next(&mut self, catalog: &Catalog, snapshot: &Snapshot, rules: RecipeOptions<'_>) -> SourceRecipes {
        let boundaries = &*self.boundaries.get_or_insert_with(|| {
            self.bundles = valid_bundles(catalog).map(|(name, _)| (name.clone(), BundleProgress::default())).collect();
            boundaries(catalog)
        });
        let (mut result, mut budget) = (SourceRecipes::default(), SourceBudget::default());
        for ((_, item), progress) in valid_bundles(catalog).zip(self.bundles.values_mut()) {
            let paths = *progress.paths.get_or_insert_with(|| budget.count_paths(item, snapshot));
            progress.limit_error = budget.consume_paths(paths).err();
            if progress.limit_error.is_none() {
                progress.built.take_if(|built| !built.needed_files.is_empty());
                let built = progress.built.get_or_insert_with(|| {
                    let reads = RefCell::default();
                    let builder =
                        RecipeBuilder { item, snapshot: TrackedTree::new(snapshot, &reads), boundaries, rules };
                    let mut build = builder.build(settings(item, catalog.may.as_ref()));
                    build.recipe.source_namespaces = catalog.may.as_ref().map(|may| may.allowed_namespaces().to_vec());
                    BuiltRecipe::new(build, reads.take())
                });
                budget.scanned_paths = budget.scanned_paths.saturating_add(built.scanned_paths);
                result.needed_files.extend(built.needed_files.iter().cloned());
            }
        }
        if result.needed_files.is_empty() {
            let all = valid_bundles(catalog).zip(self.bundles.values());
            let usable = all.filter_map(|((name, item), progress)| {
                Some((name.clone(), result.admit(name, item, progress, &mut budget)?))
            });
            result.recipes = usable.collect();
            providers::link(catalog, &mut result.recipes);
        }
        result
    }

    /// Discards the recipes that another commit can change. `before` is the catalog of the passes so far.
    pub fn switch_commit(&mut self, before: &Catalog, catalog: &Catalog, changes: &Changes) {
        let mut changed = Footprint::default();
        changes.paths.iter().for_each(|path| changed.add_changed(path));
        changed.has_layout = changes.has_new_layout;
        if !std::ptr::eq(before, catalog) {
            let (old, new) = (self.boundaries.take().unwrap_or_default(), boundaries(catalog));
            old.symmetric_difference(&new).for_each(|folder| changed.add_changed(folder));
            changed.has_layout |= old != new;
            self.boundaries = Some(new);
            let kept = valid_bundles(catalog).map(|(name, item)| {
                let is_same = before.may == catalog.may && before.bundles.get(name) == Some(item);
                (name.clone(), self.bundles.remove(name).filter(|_| is_same).unwrap_or_default())
            });
            self.bundles = kept.collect();
        }
        for progress in self.bundles.values_mut() {
            progress.built.take_if(|built| built.reads.overlaps(&changed));
            if changed.has_layout || progress.limit_error.is_some() {
                progress.paths = None;
            }
        }
    }
}

impl SourceRecipes {
    /// Whether a bundle of another commit has the same recipe here, and the same declaration in `catalog`.
    pub(super) fn has_same(&self, catalog: &Catalog, name: &str, (recipe, other): (&Arc<Recipe>, &Catalog)) -> bool {
        self.recipes.get(name).is_some_and(|own| {
            Arc::ptr_eq(own, recipe) || own == recipe && catalog.bundles.get(name) == other.bundles.get(name)
        })
    }

    /// Takes over a bundle's defects, and returns its recipe unless it is held.
    fn admit(
        &mut self,
        bundle_name: &str,
        item: &Declared<BundleSpec>,
        progress: &BundleProgress,
        budget: &mut SourceBudget,
    ) -> Option<Arc<Recipe>> {
        if let Some(message) = &progress.limit_error {
            self.hold(bundle_name, item.defect("spec.path", message));
            return None;
        }
        let built = progress.built.as_ref()?;
        self.remotes.extend(built.remotes.clone());
        self.defects.extend(built.notes.iter().cloned().map(Defect::sanitized));
        if let Some((first, others)) = built.defects.split_first() {
            self.hold(bundle_name, first.clone());
            self.defects.extend(others.iter().map(|defect| defect.clone().sanitized().with_held_bundle(bundle_name)));
            return None;
        }
        if let Err(message) = budget.consume_files(built.files) {
            self.hold(bundle_name, item.defect("spec.path", message));
            return None;
        }
        Some(Arc::clone(&built.recipe))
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
