//! Turns a commit into a catalog and recipes, reusing all that it shares with the commit compiled before.
//!
//! The hub reads only the folders that differ, and parses only the declaration files that changed. A bundle whose
//! declaration and recorded paths are unchanged keeps its recipe, renderings and goals. A changed symbolic link or
//! submodule rebuilds all recipes.
//!
//! **Invariant:** the result does not depend on which commit that was.

use std::mem::take;
use std::path::PathBuf;
use std::sync::Arc;

use hub_desired::desired::{RecipeOptions, RecipePasses, SourceRecipes, UnreadFiles};
use hub_desired::source::catalog::spec::May;
use hub_desired::source::catalog::{self, Catalog, Defect};
use hub_desired::source::tree::{Changes, Snapshot};
use hub_git::Tree;
use tokio::task::spawn_blocking;

use super::{SourceConfig, SourceError, SourceService};
use crate::rendering::{first_within, sizes};
use crate::runtime::Panicked;
use crate::{ROOT_SOURCE, limits};

/// The inputs besides the commit. Nothing is reused when they change.
#[derive(Clone, Default, PartialEq)]
pub(super) struct CompileOptions {
    pub(super) mirror: PathBuf,
    pub(super) source: String,
    pub(super) path: String,
    pub(super) permissions: Option<May>,
    pub(super) kube_version: String,
    pub(super) is_local: bool,
    pub(super) decryption_key: Option<String>,
    /// The limit for all files that are loaded to build recipes.
    pub(super) loaded_bytes_max: u64,
    /// For a commit that clusters have run already, which its unread files must not hold afterwards.
    pub(super) ignores_unread_files: bool,
}

impl CompileOptions {
    pub(super) fn of(service: &SourceService, spec: &SourceConfig, mirror: PathBuf) -> Self {
        let state = service.log.state();
        Self {
            mirror,
            source: spec.name.clone(),
            path: spec.path.clone(),
            permissions: spec.permissions.clone(),
            kube_version: service.rendering.renderer().kube_version.clone(),
            // The authors of a local root source already have access to this machine.
            is_local: state.fleet().sources().get(ROOT_SOURCE).is_some_and(|root| super::is_local(&root.url)),
            decryption_key: spec.decryption_key.clone(),
            loaded_bytes_max: limits::BUILD_FILES_BYTES_MAX as u64,
            ignores_unread_files: false,
        }
    }
}

#[derive(Default)]
pub(super) struct Compilation {
    options: CompileOptions,
    /// Only declarations have content.
    tree: Tree,
    /// Since the commit before; `None` if unknown.
    changes: Option<Changes>,
    parsed_files: catalog::Cache,
    pub(super) catalog: Arc<Catalog>,
    catalog_defects: Vec<Defect>,
    /// The catalog that supplied the last valid versions.
    fallback: Option<Arc<Catalog>>,
    passes: RecipePasses,
    unread: UnreadFiles,
    /// The remaining limit after the files loaded for `passes`, over all commits.
    free_bytes: u64,
    /// Whether a file did not fit. Which bundles that holds depends on all of them.
    is_over_limit: bool,
}

impl Compilation {
    /// Compiles another commit. A defective declaration keeps its version in `fallback`.
    pub(super) async fn next(
        mut self: Box<Self>,
        options: CompileOptions,
        commit: &str,
        fallback: Option<Arc<Catalog>>,
    ) -> Result<(Box<Self>, SourceRecipes), SourceError> {
        if self.options != options {
            *self = Self { options, ..Self::default() };
        }
        let CompileOptions { mirror, path, .. } = &self.options;
        (self.tree, self.changes) = hub_git::read_declarations(mirror, commit, path, take(&mut self.tree)).await?;
        if !self.options.ignores_unread_files {
            let (snapshot, inventory) = (&self.tree.snapshot, take(&mut self.unread.inventory));
            self.unread.inventory = hub_git::inspect(mirror, snapshot, self.changes.as_ref(), inventory).await?;
        }
        let mut reuses_recipes = self.changes.is_some() && !self.is_over_limit;
        let before = Arc::clone(&self.catalog);
        let first_pass = spawn_blocking(move || {
            self.parse(fallback);
            match self.changes.as_ref().filter(|_| reuses_recipes) {
                Some(changes) => self.passes.switch_commit(&before, &self.catalog, changes),
                None => self.discard_recipes(),
            }
            self.pass()
        });
        let (mut this, mut recipes) = first_pass.await.map_err(|_| Panicked("parsing"))?;
        // Files can refer to further files. The nesting limit of charts and kustomizations bounds this loop.
        while !recipes.needed_files.is_empty() {
            let (mirror, snapshot) = (&this.options.mirror, &mut this.tree.snapshot);
            // A requested file that stays unloaded is too large, which the bundle that needs it reports.
            snapshot.requested.extend(recipes.needed_files.iter().cloned());
            let (needed, sizes) = (recipes.needed_files.len(), sizes(mirror, snapshot, &recipes.needed_files).await?);
            let (paths, free_bytes) = first_within(recipes.needed_files, &sizes, this.free_bytes);
            hub_git::fill(mirror, snapshot, &paths).await?;
            this.free_bytes = free_bytes;
            this.is_over_limit |= paths.len() < needed;
            if this.is_over_limit && take(&mut reuses_recipes) {
                // The files of earlier commits must not count against this one.
                this.discard_recipes();
            }
            let pass = spawn_blocking(move || this.pass());
            (this, recipes) = pass.await.map_err(|_| Panicked("computing render recipes"))?;
        }
        // Each render batch loads the files it needs.
        this.unload_files();
        Ok((this, recipes))
    }

    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.tree.snapshot
    }

    /// A copy of the snapshot. That is cheap if `earlier` is one of the commit before.
    pub(super) fn copy_snapshot(&self, earlier: Option<Snapshot>) -> Snapshot {
        let adjacent = earlier.zip(self.changes.as_ref()).filter(|(earlier, changes)| earlier.commit == changes.base);
        let Some((mut copy, changes)) = adjacent else { return self.snapshot().clone() };
        for path in &changes.paths {
            copy.files.remove(path);
            copy.files.extend(self.snapshot().files.get(path).map(|file| (path.clone(), file.clone())));
        }
        Snapshot { commit: self.snapshot().commit.clone(), ..copy }
    }

    /// The defects of the tree and of the declarations.
    pub(super) fn defects(&self) -> Vec<Defect> {
        self.tree.defects.iter().chain(&self.catalog_defects).cloned().collect()
    }

    fn parse(&mut self, fallback: Option<Arc<Catalog>>) {
        let address = fallback.as_ref().map(Arc::as_ptr);
        // A catalog without defects takes nothing from itself.
        let has_same_fallback = address == self.fallback.as_ref().map(Arc::as_ptr)
            || address == Some(Arc::as_ptr(&self.catalog)) && self.catalog_defects.iter().all(|defect| defect.note);
        self.fallback = fallback;
        let has_same_inventory = self.options.ignores_unread_files || !self.unread.inventory.has_changed();
        if has_same_fallback
            && has_same_inventory
            && self.changes.as_ref().is_some_and(|changes| !changes.affects_declarations())
        {
            return;
        }
        let (source, may) = (&self.options.source, self.options.permissions.as_ref());
        let parsed =
            self.unread.parse(&self.tree.snapshot, source, may, self.fallback.as_deref(), &mut self.parsed_files);
        // Later steps recognize an unchanged catalog by its address.
        let unchanged = self.fallback.clone().filter(|fallback| **fallback == parsed.catalog);
        self.catalog = unchanged.unwrap_or_else(|| Arc::new(parsed.catalog));
        self.catalog_defects = parsed.defects;
    }

    fn pass(mut self: Box<Self>) -> (Box<Self>, SourceRecipes) {
        let CompileOptions { kube_version, is_local, decryption_key, .. } = &self.options;
        let rules = RecipeOptions { kube_version, is_local: *is_local, decryption_key: decryption_key.as_deref() };
        let mut recipes = self.passes.next(&self.catalog, &self.tree.snapshot, rules);
        if recipes.needed_files.is_empty() {
            self.unread.enforce(&self.catalog, &self.tree.snapshot, &mut recipes);
        }
        (self, recipes)
    }

    fn discard_recipes(&mut self) {
        self.unload_files();
        self.passes = RecipePasses::default();
        (self.free_bytes, self.is_over_limit) = (self.options.loaded_bytes_max, false);
    }

    fn unload_files(&mut self) {
        for path in take(&mut self.tree.snapshot.requested) {
            if let Some(file) = self.tree.snapshot.files.get_mut(&path) {
                file.bytes = None;
            }
        }
    }
}

#[cfg(test)]
mod tests;
