//! Rules for paths in a snapshot: joining, listing, globs and the boundaries between bundles.

use std::collections::BTreeSet;

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};

pub(super) use crate::source::tree::IN_SUBMODULE;
use crate::source::tree::{File, Snapshot};

pub(super) const INVALID_NAME: &str = "the path is longer than 1,024 bytes, or its name is not UTF-8, has control characters or is \
                                       reserved; rename or exclude the file";
const _: () = assert!(crate::limits::TREE_PATH_BYTES_MAX == 1_024, "INVALID_NAME states the limit");

/// All entries below a folder. The empty folder is the root.
pub(super) fn below<'a>(snapshot: &'a Snapshot, folder: &str) -> impl Iterator<Item = (&'a String, &'a File)> {
    let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
    let end = prefix.clone();
    snapshot.files.range(prefix..).take_while(move |(file, _)| file.starts_with(&end))
}

/// Resolves `path` relative to `folder`; `None` if it is outside the source.
#[must_use]
pub fn join(folder: &str, path: &str) -> Option<String> {
    // `directory` resolves relative to a file, so invent one in the folder.
    crate::source::catalog::directory(&format!("{folder}/x"), path)
}

pub(super) fn relative<'a>(file: &'a str, path: &str) -> Option<&'a str> {
    if path.is_empty() { Some(file) } else { file.strip_prefix(path)?.strip_prefix('/') }
}

/// The folders above a path, from the root inwards.
pub(super) fn folders_above(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    std::iter::once("").chain(path.match_indices('/').map(|(end, _)| &path[..end]))
}

/// Whether `file` belongs to another bundle whose folder is nested in `path`.
pub(super) fn is_in_nested_bundle(file: &str, path: &str, boundaries: &BTreeSet<String>) -> bool {
    let mut directory = file;
    while let Some((parent, _)) = directory.rsplit_once('/') {
        if parent == path {
            return false;
        }
        if boundaries.contains(parent) {
            return true;
        }
        directory = parent;
    }
    false
}

pub(super) fn globset(globs: &[String]) -> Result<GlobSet, globset::Error> {
    let mut set = GlobSetBuilder::new();
    for glob in globs {
        set.add(GlobBuilder::new(glob).literal_separator(true).build()?);
    }
    set.build()
}
