//! Moves a snapshot to another commit by reading only the folders that differ.
//!
//! **Invariant:** the result equals a complete read. Anything unusual gives `None`, and is left to that read with its
//! limits and errors.

use std::path::Path;

use gix::ObjectId;
use gix::objs::tree::{EntryKind, EntryRef};
use hub_desired::source::tree::{Changes, File, Mode, is_declaration, path_of};

use super::{Blobs, Reader, Tree, admit_declaration, read, root_tree};
use crate::error::ReadError;
use crate::history::on_mirror;
use crate::limits;

/// Like [`read`] with the content of declarations. `previous` is empty, or this function's result for any commit and the
/// same `path`. The changes are `None` if the whole tree was read.
pub async fn read_declarations(
    dir: &Path,
    commit: &str,
    path: &str,
    previous: Tree,
) -> Result<(Tree, Option<Changes>), ReadError> {
    if !previous.snapshot.commit.is_empty() && !previous.is_irregular && previous.defects.is_empty() {
        let (commit, path) = (commit.to_owned(), path.to_owned());
        let moved = on_mirror(dir.to_owned(), move |repository| {
            let mut reader = Reader { repository, commit: &commit, path: &path, tree: previous };
            let changes = reader.apply_changes();
            Ok(changes.map(|changes| (reader.tree, changes)))
        });
        if let Some((tree, changes)) = moved.await? {
            return Ok((tree, Some(changes)));
        }
    }
    Ok((read(dir, commit, path, |path, _| is_declaration(path)).await?, None))
}

impl Reader<'_> {
    fn apply_changes(&mut self) -> Option<Changes> {
        let base = std::mem::replace(&mut self.tree.snapshot.commit, self.commit.to_owned());
        let (old_root, root) = (root_tree(self.repository, &base).ok()?, root_tree(self.repository, self.commit).ok()?);
        let mut pending = vec![(String::new(), [Some(self.folder(old_root).ok()?), Some(self.folder(root).ok()?)])];
        let mut changes = Changes { base, ..Changes::default() };
        while let Some((prefix, ids)) = pending.pop() {
            let [old, new] = ids.map(|id| id.map(|id| self.tree(id)).transpose().ok());
            let (old, new) = (old?, new?);
            for [before, after] in differing(entries(old.as_ref())?, entries(new.as_ref())?) {
                let entry = after.or(before)?;
                let (path, true) = path_of(&prefix, entry.filename) else { return None };
                if entry.mode.is_tree() {
                    self.tree.trees += usize::from(before.is_none());
                    pending.push((format!("{path}/"), [before, after].map(|side| Some(ObjectId::from(side?.oid)))));
                } else {
                    self.replace_file(&path, after)?;
                    changes.has_new_layout |= before.is_none() || after.is_none();
                    changes.paths.push(path);
                }
                if self.tree.trees.max(self.tree.snapshot.files.len()) > limits::TREE_PATHS_MAX {
                    return None;
                }
            }
        }
        let submodules = std::mem::take(&mut self.tree.snapshot.submodules);
        self.modules(root).ok()?;
        (submodules == self.tree.snapshot.submodules).then_some(changes)
    }

    fn replace_file(&mut self, path: &str, entry: Option<EntryRef<'_>>) -> Option<()> {
        if self.tree.snapshot.files.remove(path).is_some_and(|old| !old.mode.is_file()) {
            return None;
        }
        let Some(entry) = entry else { return Some(()) };
        let mode = match entry.mode.kind() {
            EntryKind::Blob => Mode::Regular,
            EntryKind::BlobExecutable => Mode::Executable,
            EntryKind::Link | EntryKind::Commit | EntryKind::Tree => return None,
        };
        let mut file = File { id: entry.oid.to_string(), mode, bytes: None };
        if is_declaration(path) {
            let mut blobs = Blobs::new(self.repository, self.commit);
            let fits = admit_declaration(blobs.size(entry.oid.into()).ok()?, &mut self.tree.declaration_bytes);
            if !fits || blobs.read(path, &mut file).ok()?.is_some() {
                return None;
            }
        }
        self.tree.snapshot.files.insert(path.to_owned(), file);
        Some(())
    }
}

/// `None` unless they are in Git's order, without duplicates.
fn entries<'t>(tree: Option<&'t gix::Tree<'_>>) -> Option<Vec<EntryRef<'t>>> {
    let Some(tree) = tree else { return Some(Vec::new()) };
    Some(tree.decode().ok()?.entries).filter(|entries| entries.is_sorted_by(|one, next| one < next))
}

/// The old and new version of each entry that differs. In Git's order, a file never pairs with a folder.
fn differing<'t>(old: Vec<EntryRef<'t>>, new: Vec<EntryRef<'t>>) -> Vec<[Option<EntryRef<'t>>; 2]> {
    let (mut old, mut found) = (old.into_iter().peekable(), Vec::new());
    for entry in new {
        if old.next_if_eq(&entry).is_some() {
            continue;
        }
        while let Some(removed) = old.next_if(|other| *other < entry) {
            found.push([Some(removed), None]);
        }
        let before = old.next_if(|other| *other <= entry);
        if before != Some(entry) {
            found.push([before, Some(entry)]);
        }
    }
    found.extend(old.map(|removed| [Some(removed), None]));
    found
}
