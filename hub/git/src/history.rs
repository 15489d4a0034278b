//! Commit metadata, ancestry checks and ref resolution.

use std::collections::{BTreeSet, HashSet};
use std::path::Path;

use gix::ObjectId;
use gix::revision::walk::Sorting;
use gix::traverse::commit::simple::CommitTimeOrder;
use hub_desired::image_updates::message::images_in;
use tokio::task::spawn_blocking;

use crate::error::{ReadError, explain, printable};
use crate::{limits, mirror};

/// Maximum length of a commit's author and subject, and of a name in its trailers.
const TEXT_CHARS_MAX: usize = 200;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommitInfo {
    pub author: String,
    /// Commit time, in Unix seconds.
    pub time: i64,
    pub subject: String,
    /// The ImagePolicies in its trailers; empty unless the hub wrote it.
    pub image_policies: BTreeSet<String>,
}

/// Whether a commit descends from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ancestry {
    Yes,
    No,
    /// The fetched history is too short to tell.
    Unknown,
}

/// Whether `new` is `old` or descends from it. If not, the source was force-pushed. [`crate::fetch`] fetches history
/// back to `old` if that is the accepted head.
///
/// # Errors
/// [`ReadError::HistoryTooLong`] if the search exceeds [`limits::HISTORY_COMMITS_MAX`].
pub async fn is_descendant(dir: &Path, old: &str, new: &str) -> Result<bool, ReadError> {
    let (dir, old, new) = (dir.to_owned(), old.to_owned(), new.to_owned());
    let too_long = ReadError::HistoryTooLong { old: old.clone(), new: new.clone(), max: limits::HISTORY_COMMITS_MAX };
    on_mirror(dir, move |repository| {
        let (from, to) = (parse(&old)?, parse(&new)?);
        if !repository.has_object(to) {
            return Err(ReadError::NoCommit { commit: new });
        }
        match ancestry(repository, from, to).map_err(|error| corrupt(&new, &error))? {
            Ancestry::Yes => Ok(true),
            Ancestry::No => Ok(false),
            Ancestry::Unknown => Err(too_long),
        }
    })
    .await
}

/// The commits that `new` adds to `old`, without `new` itself, oldest first. Only first parents are followed, because
/// the branch never pointed to the others. At most the newest `max`.
pub async fn commits_between(dir: &Path, old: &str, new: &str, max: usize) -> Result<Vec<String>, ReadError> {
    let (old, new) = (old.to_owned(), new.to_owned());
    on_mirror(dir.to_owned(), move |repository| {
        let walk = repository.rev_walk([parse(&new)?]).first_parent_only().with_hidden([parse(&old)?]);
        let list = || -> gix::Result<Vec<String>> {
            walk.all()?.skip(1).take(max).map(|commit| Ok(commit?.id.to_string())).collect()
        };
        Ok(list().map_err(|error| corrupt(&new, &error))?.into_iter().rev().collect())
    })
    .await
}

/// Reads a commit's author, time, subject and trailers from the mirror.
pub(crate) fn info_of(repository: &gix::Repository, commit: &str) -> Result<CommitInfo, ReadError> {
    let found =
        repository.find_commit(parse(commit)?).map_err(|_| ReadError::NoCommit { commit: commit.to_owned() })?;
    let read = || -> gix::Result<CommitInfo> {
        let author = found.author()?.name.to_string();
        let subject = found.message()?.summary().to_string();
        let images = images_in(&String::from_utf8_lossy(found.message_raw_sloppy()));
        let policies = images.keys().take(limits::IMAGE_POLICIES_PER_SOURCE_MAX);
        Ok(CommitInfo {
            author: shortened(&author),
            time: found.time()?.seconds,
            subject: shortened(&subject),
            image_policies: policies.map(|policy| shortened(policy)).collect(),
        })
    };
    read().map_err(|error| corrupt(commit, &error))
}

/// Resolves a branch, tag, revision such as `HEAD~2`, or abbreviated id in a local repository to a full commit id.
pub async fn resolve(dir: &Path, reference: &str) -> Result<String, ReadError> {
    let missing = ReadError::NoRef { dir: dir.to_owned(), reference: reference.to_owned() };
    let reference = reference.to_owned();
    on_mirror(dir.to_owned(), move |repository| {
        let found = repository.rev_parse_single(reference.as_str()).map_err(|_| missing.clone())?;
        let object = found.object().map_err(|error| corrupt(&found.to_string(), &error))?;
        object.peel_to_commit().map(|commit| commit.id.to_string()).map_err(|_| missing)
    })
    .await
}

/// Searches for `old` among the ancestors of `new`, newest first, because it is usually the first parent.
pub(crate) fn ancestry(repository: &gix::Repository, old: ObjectId, new: ObjectId) -> gix::Result<Ancestry> {
    if old == new {
        return Ok(Ancestry::Yes);
    }
    let shallow: HashSet<ObjectId> =
        repository.shallow_commits()?.map(|ids| ids.iter().copied().collect()).unwrap_or_default();
    let order = Sorting::ByCommitTime(CommitTimeOrder::NewestFirst);
    let mut is_truncated = false;
    for (count, commit) in repository.rev_walk([new]).sorting(order).all()?.enumerate() {
        let id = commit?.id;
        if id == old {
            return Ok(Ancestry::Yes);
        }
        is_truncated |= shallow.contains(&id);
        if count >= limits::HISTORY_COMMITS_MAX {
            return Ok(Ancestry::Unknown);
        }
    }
    Ok(if is_truncated { Ancestry::Unknown } else { Ancestry::No })
}

/// Opens the mirror and runs `work` on the blocking pool. After a failed read, the next fetch checks the mirror.
pub(crate) async fn on_mirror<T: Send + 'static>(
    dir: std::path::PathBuf,
    work: impl FnOnce(&gix::Repository) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    let at = dir.clone();
    let done = spawn_blocking(move || {
        let read = || {
            let mut repository = mirror::open_any(&dir)
                .map_err(|error| ReadError::Mirror { dir: dir.clone(), reason: explain(&error) })?;
            // Commits and trees are read twice.
            repository.object_cache_size_if_unset(4 * 1024 * 1024);
            work(&repository)
        };
        let result = mirror::guarded(read).unwrap_or_else(|reason| Err(ReadError::Mirror { dir: dir.clone(), reason }));
        match &result {
            Err(ReadError::Corrupt { commit, .. } | ReadError::NoCommit { commit }) => mirror::suspect(&dir, commit),
            Err(ReadError::Mirror { .. }) => mirror::suspect(&dir, ""),
            _ => {}
        }
        result
    });
    done.await.unwrap_or_else(|error| Err(ReadError::Mirror { dir: at, reason: error.to_string() }))
}

pub(crate) fn parse(commit: &str) -> Result<ObjectId, ReadError> {
    ObjectId::from_hex(commit.as_bytes()).map_err(|_| ReadError::NoCommit { commit: commit.to_owned() })
}

pub(crate) fn corrupt(commit: &str, error: &gix::Error) -> ReadError {
    ReadError::Corrupt { commit: commit.to_owned(), reason: explain(error) }
}

fn shortened(text: &str) -> String {
    printable(text, TEXT_CHARS_MAX)
}
