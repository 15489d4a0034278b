//! Finds the commits of a push that bring or take words which the hub may never have seen in a head.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;

use gix::ObjectId;
use gix::bstr::{BString, ByteSlice as _};
use gix::diff::tree::recorder::Change;
use gix::diff::tree::{Recorder, State};
use gix::objs::TreeRefIter;

use crate::error::ReadError;
use crate::history::{on_mirror, parse};
use crate::limits;
use crate::pushed::PushedCommit;

/// The ids of those `commits` that add one of the `words` to a file, which has fewer of them at `head`. A commit that cannot
/// be compared with its first parent counts too.
pub async fn with_short_lived_words(
    dir: &Path,
    commits: &[PushedCommit],
    head: &str,
    words: &'static [&'static str],
) -> Result<BTreeSet<String>, ReadError> {
    // The head comes first, and cannot differ from itself.
    let (head, earlier) = (parse(head)?, commits.get(1..).unwrap_or_default());
    select(dir, earlier, move |repository, change| {
        let at_head = repository.find_commit(head)?.tree()?;
        let last = at_head.lookup_entry(change.path.split_str("/"))?.map(|entry| entry.object_id());
        if last == change.new {
            return Ok(false);
        }
        let added = count(repository, change.new, words)?;
        Ok(added > 0 && added > count(repository, change.old, words)? && added > count(repository, last, words)?)
    })
    .await
}

/// The ids of those `commits` that remove one of the `words` from a file, or cannot be compared with their first parent.
pub async fn with_removed_words(
    dir: &Path,
    commits: &[PushedCommit],
    words: &'static [&'static str],
) -> Result<BTreeSet<String>, ReadError> {
    select(dir, commits, move |repository, change| {
        Ok(count(repository, change.old, words)? > count(repository, change.new, words)?)
    })
    .await
}

struct FileChange {
    path: BString,
    old: Option<ObjectId>,
    new: Option<ObjectId>,
}

/// The ids of the commits with a change that passes `test`.
async fn select(
    dir: &Path,
    commits: &[PushedCommit],
    test: impl Fn(&gix::Repository, &FileChange) -> Result<bool, Box<dyn Error>> + Send + 'static,
) -> Result<BTreeSet<String>, ReadError> {
    let pairs = commits.iter().filter_map(|commit| Some((commit.parents.first()?, &commit.id)));
    let pairs =
        pairs.map(|(parent, commit)| Ok([parse(parent)?, parse(commit)?])).collect::<Result<Vec<_>, ReadError>>()?;
    if pairs.is_empty() {
        return Ok(BTreeSet::new());
    }
    on_mirror(dir.to_owned(), move |repository| {
        let passes = |change: &FileChange| test(repository, change).unwrap_or(true);
        let found = pairs
            .into_iter()
            .filter(|&pair| changed_files(repository, pair).ok().is_none_or(|changes| changes.iter().any(passes)));
        Ok(found.map(|[_, commit]| commit.to_string()).collect())
    })
    .await
}

fn changed_files(
    repository: &gix::Repository,
    [parent, commit]: [ObjectId; 2],
) -> Result<Vec<FileChange>, Box<dyn Error>> {
    let (before, after) = (repository.find_commit(parent)?.tree()?, repository.find_commit(commit)?.tree()?);
    let mut changes = Recorder::default();
    let [old, new] = [&before, &after].map(|tree| TreeRefIter::from_bytes(&tree.data, repository.object_hash()));
    gix::diff::tree(old, new, State::default(), &repository.objects, &mut changes)?;
    let of_file = |change: Change| {
        let (entry_mode, path, old, new) = match change {
            Change::Addition { entry_mode, oid, path, .. } => (entry_mode, path, None, Some(oid)),
            Change::Deletion { entry_mode, oid, path, .. } => (entry_mode, path, Some(oid), None),
            Change::Modification { entry_mode, previous_oid, oid, path, .. } => {
                (entry_mode, path, Some(previous_oid), Some(oid))
            }
        };
        entry_mode.is_blob().then_some(FileChange { path, old, new })
    };
    Ok(changes.records.into_iter().filter_map(of_file).collect())
}

/// A file that is too large to be deployed has none.
fn count(repository: &gix::Repository, blob: Option<ObjectId>, words: &[&str]) -> Result<usize, Box<dyn Error>> {
    let Some(blob) = blob else { return Ok(0) };
    if repository.find_header(blob)?.size() > limits::FILE_BYTES_MAX as u64 {
        return Ok(0);
    }
    let object = repository.find_object(blob)?;
    Ok(words.iter().map(|word| object.data.find_iter(word).count()).sum())
}
