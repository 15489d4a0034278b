//! Finds the commits of a push that add a word to a file, where the head no longer has it.

use std::collections::BTreeSet;
use std::error::Error;
use std::path::Path;

use gix::ObjectId;
use gix::bstr::ByteSlice as _;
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
    let earlier = commits.iter().filter(|commit| commit.id != head);
    let pairs = earlier.filter_map(|commit| Some((commit.parents.first()?, &commit.id)));
    let pairs =
        pairs.map(|(parent, commit)| Ok([parse(parent)?, parse(commit)?])).collect::<Result<Vec<_>, ReadError>>()?;
    if pairs.is_empty() {
        return Ok(BTreeSet::new());
    }
    let head = parse(head)?;
    on_mirror(dir.to_owned(), move |repository| {
        let found = pairs.into_iter().filter(|&[parent, commit]| {
            adds_short_lived_word(repository, [parent, commit, head], words).unwrap_or(true)
        });
        Ok(found.map(|[_, commit]| commit.to_string()).collect())
    })
    .await
}

fn adds_short_lived_word(
    repository: &gix::Repository,
    [parent, commit, head]: [ObjectId; 3],
    words: &[&str],
) -> Result<bool, Box<dyn Error>> {
    let tree = |id: ObjectId| -> Result<gix::Tree<'_>, Box<dyn Error>> { Ok(repository.find_commit(id)?.tree()?) };
    let (before, after, at_head) = (tree(parent)?, tree(commit)?, tree(head)?);
    let mut changes = Recorder::default();
    let [old, new] = [&before, &after].map(|tree| TreeRefIter::from_bytes(&tree.data, repository.object_hash()));
    gix::diff::tree(old, new, State::default(), &repository.objects, &mut changes)?;
    for change in changes.records {
        let (previous, blob, path) = match change {
            Change::Addition { entry_mode, oid, path, .. } if entry_mode.is_blob() => (None, oid, path),
            Change::Modification { entry_mode, previous_oid, oid, path, .. } if entry_mode.is_blob() => {
                (Some(previous_oid), oid, path)
            }
            _ => continue,
        };
        let last = at_head.lookup_entry(path.split_str("/"))?.map(|entry| entry.object_id());
        if last == Some(blob) {
            continue;
        }
        let added = count(repository, Some(blob), words)?;
        if added > 0 && added > count(repository, previous, words)? && added > count(repository, last, words)? {
            return Ok(true);
        }
    }
    Ok(false)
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
