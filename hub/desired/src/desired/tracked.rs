//! Records the paths that a recipe is built from, so that it is built again only if a commit changes one of them.
//!
//! **Invariant:** recipe builders reach the snapshot only through [`TrackedTree`]. A path that is absent counts as read too.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::paths::below;
use crate::source::links::LinkError;
use crate::source::tree::{File, Snapshot, Submodules};

/// Parts of a tree: those that were read, or those that have changed.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// Files, and folders with a final slash. The root is empty.
    paths: BTreeSet<String>,
    /// The existence of any file, on which the targets of links depend.
    pub(super) has_layout: bool,
}

impl Footprint {
    /// Adds a path and the folders above it.
    pub(super) fn add_changed(&mut self, path: &str) {
        let folders = path.match_indices('/').map(|(end, _)| &path[..=end]);
        self.paths.extend(folders.chain(["", path]).map(str::to_owned));
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.has_layout && other.has_layout || !self.paths.is_disjoint(&other.paths)
    }

    /// Drops the paths that a folder covers.
    pub(super) fn compacted(mut self) -> Self {
        let mut folder: Option<String> = None;
        self.paths.retain(|path| {
            let is_covered = folder.as_deref().is_some_and(|folder| path.starts_with(folder));
            if !is_covered && (path.is_empty() || path.ends_with('/')) {
                folder = Some(path.clone());
            }
            !is_covered
        });
        self
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TrackedTree<'a> {
    snapshot: &'a Snapshot,
    reads: Option<&'a RefCell<Footprint>>,
}

impl<'a> From<&'a Snapshot> for TrackedTree<'a> {
    /// Records nothing.
    fn from(snapshot: &'a Snapshot) -> Self {
        Self { snapshot, reads: None }
    }
}

impl<'a> TrackedTree<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, reads: &'a RefCell<Footprint>) -> Self {
        Self { snapshot, reads: Some(reads) }
    }

    fn record(self, path: &str) {
        if let Some(reads) = self.reads {
            reads.borrow_mut().paths.insert(path.to_owned());
        }
    }

    fn record_layout(self) {
        if let Some(reads) = self.reads {
            reads.borrow_mut().has_layout = true;
        }
    }

    pub(super) fn entry(self, path: &str) -> Option<(&'a String, &'a File)> {
        self.record(path);
        self.snapshot.files.get_key_value(path)
    }

    pub(super) fn get(self, path: &str) -> Option<&'a File> {
        self.entry(path).map(|(_, file)| file)
    }

    pub(super) fn has(self, path: &str) -> bool {
        self.entry(path).is_some()
    }

    pub(super) fn read(self, path: &str) -> Option<&'a Arc<[u8]>> {
        self.get(path)?.bytes.as_ref()
    }

    pub(super) fn below(self, folder: &str) -> impl Iterator<Item = (&'a String, &'a File)> {
        self.record(format!("{folder}/").trim_start_matches('/'));
        below(self.snapshot, folder)
    }

    pub(super) fn is_folder(self, path: &str) -> bool {
        path.is_empty() || self.below(path).next().is_some()
    }

    /// The links themselves are not recorded, because nothing is reused after one changes.
    pub(super) fn resolve(self, path: &str) -> Result<String, LinkError> {
        let stored = self.snapshot.resolve(path);
        if stored.as_deref() != Ok(path) {
            self.record_layout();
        }
        stored
    }

    pub(super) fn declares(self, path: &str) -> bool {
        if path.ends_with("drover.yml") {
            self.record("drover.yml");
        }
        self.snapshot.declares(path)
    }

    pub(super) fn was_requested(self, path: &str) -> bool {
        self.snapshot.requested.contains(path)
    }

    pub(super) fn submodules(self) -> &'a Submodules {
        &self.snapshot.submodules
    }
}
