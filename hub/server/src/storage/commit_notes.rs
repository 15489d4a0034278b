//! The author and subject of a source's recent commits, which are stored with its head for display.

use std::collections::BTreeSet;

use hub_core::feature::Feature;
use hub_core::state::Fleet;
use hub_git::CommitInfo;
use serde::{Deserialize, Serialize};

use crate::limits;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommitNote {
    pub id: String,
    pub author: String,
    pub subject: String,
    pub unix_secs: i64,
    /// The full names of the bundles that it touches. From level 9, like the fields below.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub bundles: BTreeSet<String>,
    /// Whether it was never the head, but came with the nearest head before it in the list.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub is_intermediate: bool,
}

impl CommitNote {
    pub(crate) fn new(id: &str, CommitInfo { author, time, subject }: CommitInfo) -> Self {
        Self { id: id.to_owned(), author, subject, unix_secs: time, ..Self::default() }
    }
}

/// The commits that the hub accepted together with `head`, newest first and starting with it. `notes` is
/// `Defects::commits` of that head, which has the whole push, or of a later head, which may have less.
pub fn pushed_with<'a>(notes: &'a [CommitNote], head: &str) -> &'a [CommitNote] {
    let from = notes.iter().position(|note| note.id == head).and_then(|at| notes.get(at..)).unwrap_or_default();
    let intermediate = from.iter().skip(1).take_while(|note| note.is_intermediate).count();
    from.get(..=intermediate).unwrap_or_default()
}

/// The notes to store with a head: its own, then those of `earlier` that a release or rollout refers to.
pub(crate) fn retained(
    fleet: &Fleet,
    source: &str,
    head: Option<&CommitNote>,
    earlier: Vec<CommitNote>,
) -> Vec<CommitNote> {
    // The same head must give the same body, or it would be published again.
    let Some(head) = head.filter(|head| fleet.supports(Feature::CommitNotes) && earlier.first() != Some(head)) else {
        return earlier;
    };
    let prefix = format!("{source}/");
    let mut used = BTreeSet::new();
    for (_, bundle) in fleet.bundles.iter().filter(|(name, _)| name.starts_with(&prefix)) {
        used.extend(bundle.releases.iter().map(|release| &release.commit));
        used.extend(bundle.revisions.iter().map(|revision| &revision.commit).chain(bundle.commits.values()));
        used.extend(bundle.history.iter().map(|record| &record.commit));
        used.extend(bundle.rollout.iter().map(|rollout| &rollout.commit));
    }
    // The previous head is kept too, because a rollout that is still queued may come to refer to it.
    let kept = earlier.into_iter().enumerate().filter(|(at, note)| *at == 0 || used.contains(&note.id));
    let kept = kept.map(|(_, note)| note).filter(|note| note.id != head.id);
    std::iter::once(head.clone()).chain(kept).take(limits::COMMIT_NOTES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(id: &str) -> CommitNote {
        CommitNote { id: id.into(), author: "a".into(), subject: "s".into(), unix_secs: 1, ..CommitNote::default() }
    }

    #[test]
    fn notes_wait_for_the_level_and_unused_ones_are_dropped() {
        let mut fleet = Fleet::new("hub");
        assert_eq!(retained(&fleet, "main", Some(&note("1")), Vec::new()), []);
        fleet.level = Feature::CommitNotes.level();
        let earlier = vec![note("2"), note("1")];
        assert_eq!(retained(&fleet, "main", Some(&note("2")), earlier.clone()), earlier);
        assert_eq!(retained(&fleet, "main", Some(&note("3")), earlier), [note("3"), note("2")]);
    }
}
