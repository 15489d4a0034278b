//! Finds the files that a tree needs.

use std::collections::BTreeSet;
use std::path::Path;

use hub_desired::desired::{InputFile, RecipePasses, UnreadFiles};
use hub_desired::source::catalog::{Cache, Catalog, Parsed};
use hub_desired::source::inventory::Inventory;
use hub_desired::source::tree::{Snapshot, is_declaration};
use proto_model::Digest;

use super::{SourceRole, TreeError, Worktree, recipe_options, tree};
use crate::renderer::Renderer;

#[derive(Debug)]
pub struct Loader<'a> {
    role: &'a SourceRole,
    renderer: &'a Renderer,
    parsed: Parsed,
    unread: UnreadFiles,
    passes: RecipePasses,
}

impl<'a> Loader<'a> {
    /// `snapshot` must have the content of the declarations. `last` supplies the last valid version of invalid ones.
    /// It looks for no unread files.
    #[must_use]
    pub fn new(snapshot: &Snapshot, role: &'a SourceRole, last: Option<&'a Catalog>, renderer: &'a Renderer) -> Self {
        Self::with_inventory(snapshot, Inventory::default(), role, last, renderer)
    }

    /// Like [`Self::new`], and makes defects of the files in `inventory` that nothing reads.
    #[must_use]
    pub fn with_inventory(
        snapshot: &Snapshot,
        inventory: Inventory,
        role: &'a SourceRole,
        last: Option<&Catalog>,
        renderer: &'a Renderer,
    ) -> Self {
        let mut unread = UnreadFiles::new(inventory);
        let parsed = unread.parse(snapshot, &role.source, role.may.as_ref(), last, &mut Cache::default());
        Self { role, renderer, parsed, unread, passes: RecipePasses::default() }
    }

    /// Reads a folder, with the content of every file that rendering needs.
    pub(super) fn read(
        path: &Path,
        role: &'a SourceRole,
        last: Option<&'a Catalog>,
        renderer: &'a Renderer,
    ) -> Result<(Self, Snapshot), TreeError> {
        let mut snapshot = tree::paths(path)?;
        let declarations = snapshot.files.keys().filter(|path| is_declaration(path)).cloned().collect();
        tree::read(path, &mut snapshot, declarations)?;
        let mut loader = Self::with_inventory(&snapshot, tree::inspect(path, &snapshot), role, last, renderer);
        loop {
            let needed = loader.needed_files(&snapshot);
            if needed.is_empty() {
                return Ok((loader, snapshot));
            }
            tree::read(path, &mut snapshot, needed)?;
        }
    }

    /// The files whose content is needed and has not been requested yet. Once there are none, call [`Self::finish`].
    pub fn needed_files(&mut self, snapshot: &Snapshot) -> BTreeSet<String> {
        let wanted = self.passes.next(&self.parsed.catalog, snapshot, recipe_options(self.renderer));
        if !wanted.needed_files.is_empty() {
            return wanted.needed_files;
        }
        let files = wanted.recipes.values().flat_map(|recipe| recipe.files()).map(InputFile::stored_path);
        files.filter(|path| !snapshot.requested.contains(*path)).cloned().collect()
    }

    /// Renders the tree, and reuses all that it shares with `before`, which must come from this function too.
    #[must_use]
    pub fn finish(self, mut snapshot: Snapshot, before: Option<&Worktree>) -> Worktree {
        // A commit has Git's ids, and a folder only paths.
        for file in snapshot.files.values_mut() {
            file.id = file.bytes.as_ref().map_or_else(|| file.id.clone(), |bytes| Digest::of(bytes).to_string());
        }
        self.evaluate(&snapshot, before, None)
    }

    pub(super) fn evaluate(self, snapshot: &Snapshot, before: Option<&Worktree>, only: Option<&str>) -> Worktree {
        Worktree::evaluate((snapshot, self.parsed, self.unread), self.role, before, only, self.renderer)
    }
}
