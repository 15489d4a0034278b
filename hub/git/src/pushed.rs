//! Lists the commits that a new head adds to the previous one, including those of merged branches.

use std::path::Path;

use gix::ObjectId;

use crate::error::ReadError;
use crate::history::{CommitInfo, info_of, on_mirror, parse};
use crate::update::history::walk;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pushed {
    /// The head first, and no commit before one of its children.
    pub commits: Vec<PushedCommit>,
    /// Whether they lead back to the previous head.
    pub is_complete: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushedCommit {
    pub id: String,
    /// Empty if its author or message is malformed.
    pub info: CommitInfo,
    /// The commits to compare it with; empty if none is known.
    pub parents: Vec<String>,
}

/// Commits with their parents.
type Graph = Vec<(ObjectId, Vec<ObjectId>)>;

/// At most `max` commits. If merged branches are longer than that or than the fetched history, each merge commit stands
/// for its branch. Without `old`, it is only the head.
pub async fn pushed(dir: &Path, old: Option<&str>, new: &str, max: usize) -> Result<Pushed, ReadError> {
    let (old, new) = (old.map(parse).transpose()?, parse(new)?);
    on_mirror(dir.to_owned(), move |repository| {
        let found = old.and_then(|old| between(repository, old, new, max)).filter(|graph| !graph.is_empty());
        let graph = found.unwrap_or_else(|| vec![(new, Vec::new())]);
        let is_complete = old.is_some_and(|old| graph.iter().any(|(_, parents)| parents.contains(&old)));
        let commits = graph.into_iter().map(|(id, parents)| PushedCommit {
            id: id.to_string(),
            info: info_of(repository, &id.to_string()).unwrap_or_default(),
            parents: parents.iter().map(ToString::to_string).collect(),
        });
        Ok(Pushed { commits: commits.collect(), is_complete })
    })
    .await
}

/// `None` if a commit cannot be read.
fn between(repository: &gix::Repository, old: ObjectId, new: ObjectId, max: usize) -> Option<Graph> {
    let (mut line, mut next, mut has_merges) = (Graph::new(), Some(new), false);
    while let Some(id) = next.filter(|id| *id != old && line.len() < max) {
        let commit = repository.find_commit(id).ok()?;
        let parents: Vec<ObjectId> = commit.parent_ids().map(gix::Id::detach).collect();
        has_merges |= parents.len() > 1;
        next = parents.first().copied().filter(|parent| repository.has_object(parent));
        line.push((id, Vec::from_iter(next)));
    }
    if next == Some(old) && !has_merges {
        return Some(line);
    }
    let known = walk(repository, old, &[]).ok()?;
    let all = walk(repository, new, &known).ok()?;
    // A walk that runs off the fetched history may have passed commits that `old` has too.
    if all.len() <= max && all.iter().all(|commit| !commit.parents.is_empty()) {
        return Some(all.into_iter().map(|commit| (commit.id, commit.parents)).collect());
    }
    line.retain(|(id, _)| known.iter().all(|commit| commit.id != *id));
    Some(line)
}
