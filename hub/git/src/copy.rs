//! Copies a commit between mirrors. A local fetch would need `git-upload-pack`, which may not be installed.

use std::fs::OpenOptions;
use std::io::Write as _;

use gix::objs::{Kind, Write as _};
use gix::refs::transaction::PreviousValue;
use gix::{ObjectId, Repository};

/// Copies a commit and its files, without history, and points `reference` at it. Discard `to` after an error: it may
/// hold incomplete trees.
pub(crate) fn commit(from: &Repository, to: &Repository, id: ObjectId, reference: &str) -> gix::Result<()> {
    if to.has_object(id) {
        return Ok(());
    }
    let commit = from.find_commit(id)?;
    let mut pending = vec![id, commit.tree_id()?.detach()];
    while let Some(next) = pending.pop() {
        if to.has_object(next) {
            continue;
        }
        let object = from.find_object(next)?;
        to.objects.write_buf(object.kind, &object.data)?;
        if object.kind == Kind::Tree {
            let tree = object.into_tree();
            // A submodule entry names a commit in another repository.
            let entries = tree.decode()?.entries.into_iter().filter(|entry| !entry.mode.is_commit());
            pending.extend(entries.map(|entry| entry.oid.to_owned()));
        }
    }
    if commit.parent_ids().any(|parent| !to.has_object(parent)) {
        let shallow = OpenOptions::new().create(true).append(true).open(to.git_dir().join("shallow"));
        shallow.and_then(|mut file| writeln!(file, "{id}")).map_err(gix::Error::from_error)?;
    }
    to.reference(reference, id, PreviousValue::Any, "copied")?;
    Ok(())
}
