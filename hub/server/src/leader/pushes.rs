//! Gives a publish what only the commits of its push show.

use std::collections::BTreeSet;

use hub_core::decisions::publish::Publication;
use hub_core::state::Fleet;
use hub_core::state::command::{Publish, PushedCommit};

use super::publisher::PreparedCommit;
use crate::storage::commit_notes::{CommitNote, pushed_with};

/// `notes` are those that are stored with the head. It adds nothing if that is published again.
pub(super) fn add_push(
    (publish, publication): (&mut Publish, &mut Publication),
    fleet: &Fleet,
    head: &PreparedCommit,
    notes: &[CommitNote],
) {
    let accepted = fleet.sources().get(&head.source).and_then(|source| source.head.as_ref());
    if accepted.is_some_and(|accepted| accepted.commit == head.commit) {
        return;
    }
    let notes = pushed_with(notes, &head.commit);
    publish.push.is_incomplete = accepted.is_some() && notes.iter().any(|note| !note.is_contiguous);
    publish.add_commits(notes.iter().map(|note| PushedCommit {
        id: note.id.clone(),
        author: note.author.clone(),
        subject: note.subject.clone(),
        unix_secs: note.unix_secs,
    }));
    if accepted.is_some() {
        let own = fleet.bundles().filter(|(_, bundle)| bundle.spec.source() == head.source).map(|(name, _)| name);
        publication.goals.unrendered_keeps = unrendered_keeps(notes, own);
        publication.goals.removed_commits.clone_from(&head.push.removed);
    }
}

/// A commit that the hub could not compare may touch `all` bundles.
fn unrendered_keeps<'a>(notes: &[CommitNote], all: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    let keeping = notes.iter().filter(|note| note.may_keep_objects);
    let mut bundles = BTreeSet::from_iter(keeping.clone().flat_map(|note| &note.bundles).cloned());
    if keeping.clone().any(|note| !note.is_contiguous) {
        bundles.extend(all.map(str::to_owned));
    }
    bundles
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_in_an_unread_commit_concerns_every_bundle() {
        let note = |bundle: &str, may_keep_objects, is_contiguous| CommitNote {
            bundles: [bundle.to_owned()].into(),
            may_keep_objects,
            is_contiguous,
            ..CommitNote::default()
        };
        let keeps = |notes: &[CommitNote]| Vec::from_iter(unrendered_keeps(notes, ["db", "mail", "web"].into_iter()));
        assert_eq!(keeps(&[note("web", false, false), note("db", true, true)]), ["db"]);
        assert_eq!(keeps(&[note("web", true, false)]), ["db", "mail", "web"]);
    }
}
