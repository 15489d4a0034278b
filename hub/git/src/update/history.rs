//! Walks the fetched history, and finds the images that people reverted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};

use gix::ObjectId;
use gix::bstr::ByteSlice as _;
use hub_desired::image_updates::Image;
use hub_desired::image_updates::message::{self, Images};
use hub_desired::image_updates::reverts::{self, Effect};

use super::marked::{File, Scanner};
use super::objects::{self, unreadable};
use crate::limits;

pub(crate) struct Commit {
    pub(crate) id: ObjectId,
    /// Only those that were fetched.
    pub(crate) parents: Vec<ObjectId>,
    /// From its trailers, so it is empty for a person's commit.
    pub(super) images: Images,
}

/// The newest commits from `tip`, without those in `hidden` and their ancestors. All parents are followed, because a
/// `git pull` moves the commits of the server to a second parent.
pub(crate) fn walk(repository: &gix::Repository, tip: ObjectId, hidden: &[Commit]) -> Result<Vec<Commit>, String> {
    let mut seen: HashSet<ObjectId> = hidden.iter().map(|commit| commit.id).collect();
    let (mut found, mut queue) = (Vec::new(), BinaryHeap::new());
    if seen.insert(tip) {
        queue.push((0, Reverse(0), tip));
    }
    while let Some((_, _, id)) = queue.pop()
        && found.len() < limits::IMAGE_HISTORY_COMMITS_MAX as usize
    {
        let commit = repository.find_commit(id).map_err(unreadable)?;
        let parents: Vec<ObjectId> =
            commit.parent_ids().map(gix::Id::detach).filter(|parent| repository.has_object(parent)).collect();
        for parent in &parents {
            if seen.insert(*parent) {
                let time = repository.find_commit(*parent).map_err(unreadable)?.time().map_or(0, |time| time.seconds);
                queue.push((time, Reverse(seen.len()), *parent));
            }
        }
        found.push(Commit { id, parents, images: message::images_in(&commit.message_raw_sloppy().to_str_lossy()) });
    }
    Ok(children_first(found))
}

/// Keeps the order, except that no commit precedes one of its children. Commit times can be equal or wrong.
fn children_first(commits: Vec<Commit>) -> Vec<Commit> {
    let mut children: HashMap<ObjectId, usize> = HashMap::new();
    for parent in commits.iter().flat_map(|commit| &commit.parents) {
        *children.entry(*parent).or_default() += 1;
    }
    let (mut waiting, mut sorted) = (commits, Vec::new());
    while let Some(index) = waiting.iter().position(|commit| children.get(&commit.id).is_none_or(|count| *count == 0)) {
        let commit = waiting.remove(index);
        for parent in &commit.parents {
            children.entry(*parent).and_modify(|count| *count -= 1);
        }
        sorted.push(commit);
    }
    sorted
}

/// The newest commit of `tracked` that is a parent of one of the commits in `own`.
pub(super) fn merge_base(tracked: &[Commit], own: &[Commit]) -> Option<ObjectId> {
    let parents: HashSet<ObjectId> = own.iter().flat_map(|commit| commit.parents.iter().copied()).collect();
    tracked.iter().map(|commit| commit.id).find(|id| parents.contains(id))
}

/// For each of the images that a person replaced and nobody applied again, the commit that replaced it.
pub(super) fn reverted(
    scanner: &Scanner<'_>,
    commits: &[Commit],
    images: &Images,
) -> Result<BTreeMap<String, ObjectId>, String> {
    let (mut undecided, mut reverted) = (images.clone(), BTreeMap::new());
    for commit in commits {
        for (policy, effect) in effects(scanner, commit, &undecided)? {
            if effect == Effect::Applied {
                undecided.remove(&policy);
            } else if commit.images.is_empty() {
                undecided.remove(&policy);
                reverted.insert(policy, commit.id);
            }
        }
    }
    Ok(reverted)
}

/// A merge has only the effects that it has on every parent. Any other belongs to one of the merged commits.
fn effects(scanner: &Scanner<'_>, commit: &Commit, images: &Images) -> Result<BTreeMap<String, Effect>, String> {
    let mut common: Option<BTreeMap<String, Effect>> = None;
    for parent in &commit.parents {
        if images.is_empty() || common.as_ref().is_some_and(BTreeMap::is_empty) {
            break;
        }
        let (before, after) = changed_files(scanner, *parent, commit.id)?;
        let effect = |(policy, image): (&String, &Image)| {
            let [before, after] = [&before, &after]
                .map(|files| files.iter().flat_map(|file| scanner.marks(file, policy)).collect::<Vec<_>>());
            let effect = reverts::effect(&before, &after, image)?;
            common.as_ref().is_none_or(|common| common.get(policy) == Some(&effect)).then(|| (policy.clone(), effect))
        };
        common = Some(images.iter().filter_map(effect).collect());
    }
    Ok(common.unwrap_or_default())
}

/// The old and the new versions of the marked files that differ between two commits.
fn changed_files(scanner: &Scanner<'_>, old: ObjectId, new: ObjectId) -> Result<(Vec<File>, Vec<File>), String> {
    let folder = |commit| objects::folder(scanner.repository, commit, &scanner.folder);
    let (mut before, mut after) = (Vec::new(), Vec::new());
    for change in objects::diff(scanner.repository, folder(old)?, folder(new)?)? {
        before.extend(scanner.file(&change.path, change.old)?);
        after.extend(scanner.file(&change.path, change.new)?);
    }
    Ok((before, after))
}
