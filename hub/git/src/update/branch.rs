//! The branch that proposes images. Each of its commits has the tree of the tracked branch, the changes that people
//! made on the branch, and the new images. It merges the tracked branch when needed, so it is never force-pushed.

use gix::ObjectId;
use gix::bstr::{BString, ByteSlice as _};
use hub_desired::image_updates::markers;
use hub_desired::image_updates::message::Images;
use proto_model::printable;

use super::history::{self, Commit};
use super::objects::{self, Change, Edits, Entry};

/// An existing branch.
pub(super) struct Branch {
    pub(super) tip: ObjectId,
    /// The commits that the tracked branch lacks, newest first.
    pub(super) own: Vec<Commit>,
    base: Option<ObjectId>,
}

impl Branch {
    pub(super) fn read(repository: &gix::Repository, tip: ObjectId, tracked: &[Commit]) -> Result<Self, String> {
        let own = history::walk(repository, tip, tracked)?;
        Ok(Self { tip, base: history::merge_base(tracked, &own), own })
    }

    /// The images in Drover's newest commit.
    pub(super) fn images(&self) -> Images {
        self.own.iter().map(|commit| &commit.images).find(|images| !images.is_empty()).cloned().unwrap_or_default()
    }

    /// The parents of the next commit.
    pub(super) fn parents(&self, head: ObjectId) -> Vec<ObjectId> {
        match self.base {
            _ if self.own.is_empty() => vec![head],
            Some(base) if base == head => vec![self.tip],
            _ => vec![self.tip, head],
        }
    }

    /// The files that were changed on the branch.
    pub(super) fn changes(&self, repository: &gix::Repository, name: &str) -> Result<Vec<Change>, String> {
        match (self.base, self.own.first()) {
            (Some(base), _) => objects::diff(
                repository,
                Some(objects::root(repository, base)?),
                Some(objects::root(repository, self.tip)?),
            ),
            (None, Some(tip)) if tip.images.is_empty() => Err(format!(
                "branch {name} has no recent commit in common with the tracked branch: delete it, or use another branch"
            )),
            // It was merged, or Drover left it behind long ago.
            (None, _) => Ok(Vec::new()),
        }
    }

    /// Whether the branch already has the result of editing the tracked tree, in every file that a merge would take
    /// from it. Other files may lag behind without a conflict.
    pub(super) fn is_current(
        &self,
        repository: &gix::Repository,
        tracked: ObjectId,
        changes: &[Change],
        edits: &Edits,
    ) -> Result<bool, String> {
        let own = objects::root(repository, self.tip)?;
        let paths: Vec<&BString> = edits.keys().chain(changes.iter().map(|change| &change.path)).collect();
        for path in paths {
            let expected =
                edits.get(path).map_or_else(|| objects::find(repository, tracked, path), |entry| Ok(*entry))?;
            if objects::find(repository, own, path)? != expected {
                return Ok(false);
            }
        }
        Ok(self.base.is_some())
    }
}

/// The changes of people that the tracked tree does not have yet.
pub(super) fn carried<'a>(
    repository: &gix::Repository,
    tracked: ObjectId,
    changes: impl Iterator<Item = &'a Change>,
    name: &str,
) -> Result<Edits, String> {
    let mut edits = Edits::new();
    for Change { path, old, new } in changes {
        let current = objects::find(repository, tracked, path)?;
        if is_equivalent(repository, *old, *new)? || is_equivalent(repository, current, *new)? {
            continue;
        }
        if current != *old {
            return Err(conflict(path, name));
        }
        edits.insert(path.clone(), *new);
    }
    Ok(edits)
}

pub(super) fn conflict(path: &[u8], name: &str) -> String {
    format!(
        "{} was changed both on branch {name} and on the tracked branch: merge the tracked branch into {name}, \
         or delete {name}",
        printable::line(&path.to_str_lossy())
    )
}

/// Whether two files are equal apart from their marked values.
fn is_equivalent(repository: &gix::Repository, one: Option<Entry>, other: Option<Entry>) -> Result<bool, String> {
    match (one, other) {
        (Some(one), Some(other)) if one != other && one.mode == other.mode => {
            let contents = objects::content(repository, one)?.zip(objects::content(repository, other)?);
            Ok(contents.is_some_and(|(one, other)| markers::differ_only_in_values(&one, &other)))
        }
        _ => Ok(one == other),
    }
}
