//! Finds damage in a mirror, such as the empty files that a power cut leaves, and replaces a damaged mirror.
//!
//! Only the mirror's own files decide, so no answer or failure of a server counts as damage. Every fetch checks the refs.
//! Reading all objects costs more, so it happens only after a failed read has left a marker.

use std::collections::HashSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use gix::objs::Kind;
use gix::{ObjectId, Repository};

use super::{ACCEPTED, FetchJob, NAME, UNKNOWN, open_at, remove, remove_leftovers, size};
use crate::error::{FetchError, explain};
use crate::{child, copy, limits};

/// Marker file that asks the next fetch to check the objects. It names the commit that could not be read, if any.
const SUSPECT: &str = "suspect";

/// Has the next fetch check the mirror's objects. Does nothing in a directory without a mirror, such as a user's checkout.
pub(crate) fn suspect(dir: &Path, commit: &str) {
    if dir.join(NAME).is_dir() {
        // If the write fails, the next failed read tries again.
        let _ = fs::write(dir.join(SUSPECT), commit);
    }
}

pub(crate) fn is_suspect(dir: &Path) -> bool {
    dir.join(SUSPECT).exists()
}

impl FetchJob<'_> {
    /// Replaces a damaged mirror with one that has at most the accepted commit. Returns whether it was damaged.
    pub(super) fn repair(&self, git: &Path) -> Result<bool, FetchError> {
        let marker = self.source.dir.join(SUSPECT);
        let damage = if git.exists() { self.find_damage(git, &marker).err() } else { None };
        if let Some(damage) = &damage {
            child::warn(&format!("the Git mirror is damaged; fetching it again: {damage}"));
            self.replace(git, |fresh| self.salvage(git, fresh))?;
            let _ = fs::remove_file(self.source.dir.join(UNKNOWN));
        }
        let _ = fs::remove_file(marker);
        Ok(damage.is_some())
    }

    fn find_damage(&self, git: &Path, marker: &Path) -> Result<(), String> {
        // A fetch reports it if they cannot be removed.
        let _ = remove_leftovers(git);
        let unreadable = fs::read(marker).ok();
        guarded(|| {
            let repository = self.open(git).map_err(|error| error.to_string())?;
            let mut tips = ref_targets(&repository).map_err(|error| explain(&error))?;
            if !repository.is_bare() {
                return Err("its configuration is incomplete".to_owned());
            }
            if tips.is_empty() && size(git).0 > 0 {
                return Err("it has packs but no refs".to_owned());
            }
            let named = unreadable.as_ref().and_then(|commit| ObjectId::from_hex(commit).ok());
            tips.extend(self.accepted().into_iter().chain(named).filter(|id| repository.has_object(id)));
            match check_objects(&repository, tips, unreadable.is_some()) {
                Err(error) if !error.is_resource_exhausted() => Err(explain(&error)),
                _ => Ok(()),
            }
        })?
    }

    /// Clusters run the accepted commit, and the server may no longer have it.
    fn salvage(&self, git: &Path, fresh: &Path) -> Result<(), FetchError> {
        let repository = self.open_or_create(fresh)?;
        let Some(accepted) = self.accepted() else { return Ok(()) };
        let copied = guarded(|| {
            let old = open_objects(git, fresh)?;
            copy::commit(&old, &repository, accepted, ACCEPTED).map_err(|error| explain(&error))
        });
        if !matches!(copied, Ok(Ok(()))) {
            remove(fresh)?;
            // While the server is down, the readable files of the damaged mirror are better than none.
            self.remote.resolve(&self.open_or_create(fresh)?, &self.reference, &self.source.reference)?;
        }
        Ok(())
    }
}

/// gix trusts the offsets in a pack's index, and can panic if the pack is shorter.
pub(crate) fn guarded<T>(read: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(read)).map_err(|_| "a pack does not match its index".to_owned())
}

/// Opens a damaged mirror for its objects, if need be with the metadata of the intact repository `template`.
fn open_objects(git: &Path, template: &Path) -> Result<Repository, String> {
    if let Ok(repository) = open_at(git) {
        return Ok(repository);
    }
    // Whether these worked shows in the second attempt.
    let _ = fs::remove_file(git.join("packed-refs"));
    let _ = fs::create_dir(git.join("refs"));
    for name in ["config", "HEAD"] {
        let _ = fs::copy(template.join(name), git.join(name));
    }
    open_at(git).map_err(|error| explain(&error))
}

/// Fails if a ref or the list of shallow commits cannot be read.
fn ref_targets(repository: &Repository) -> gix::Result<Vec<ObjectId>> {
    repository.shallow_commits()?;
    let mut targets = Vec::new();
    for reference in repository.references()?.all()? {
        targets.extend(reference?.target().try_id().map(ToOwned::to_owned));
    }
    Ok(targets)
}

/// Reads each tip and its root tree; with `is_thorough` also its files and the commits before it.
fn check_objects(repository: &Repository, tips: Vec<ObjectId>, is_thorough: bool) -> gix::Result<()> {
    let (mut commits, mut pending) = (Vec::new(), Vec::new());
    for tip in tips {
        let object = repository.find_object(tip)?.peel_tags_to_end()?;
        if object.kind == Kind::Commit {
            commits.push(object.id);
            pending.push(object.into_commit().tree()?.id);
        }
    }
    if !is_thorough {
        return Ok(());
    }
    for commit in repository.rev_walk(commits).all()?.take(limits::HISTORY_COMMITS_MAX) {
        commit?;
    }
    let mut seen = HashSet::new();
    while let Some(id) = pending.pop() {
        let object = repository.find_object(id)?;
        if object.kind != Kind::Tree {
            continue;
        }
        // A malformed tree came from the server, and would come again. A submodule is in another repository.
        let tree = object.into_tree();
        let entries = tree.iter().map_while(Result::ok).filter(|entry| !entry.mode().is_commit());
        pending.extend(entries.map(|entry| entry.object_id()).filter(|id| seen.insert(*id)));
    }
    Ok(())
}
