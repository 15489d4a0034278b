//! Copies a push from its head's notes into the log: authors and subjects for the history, and for each bundle the
//! ImagePolicies that changed it, so that the hub's own commits do not pass for the fix of a withdrawn release.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::state::Fleet;
use hub_core::state::command::{BundleHead, Command, PushedCommit};
use hub_desired::feature::Feature;
use tokio::task::spawn_blocking;

use crate::limits;
use crate::storage::BodyCache;
use crate::storage::commit_notes::{CommitNote, pushed_with};

/// `commands` are those of one publish. A head whose notes cannot be read is published without them.
pub(super) async fn add_commits(commands: &mut [Command], fleet: &Fleet, bodies: &Arc<BodyCache>) {
    let Some(Command::Publish(publish)) = commands.last() else { return };
    let accepted = fleet.sources().get(&publish.source).and_then(|source| source.head.as_ref());
    let is_new = accepted.is_none_or(|head| head.commit != publish.commit);
    let adds_history = is_new && fleet.supports(Feature::CommitHistory);
    let base = accepted.filter(|_| fleet.supports(Feature::TrackRecords));
    if !adds_history && base.is_none() {
        return;
    }
    let (bodies, digest) = (Arc::clone(bodies), publish.defects);
    let commit = publish.commit.clone();
    let Ok(Some(stored)) = spawn_blocking(move || bodies.defects(&digest)).await else { return };
    if let Some(notes) = base.and_then(|base| published_notes(&stored.commits, &base.commit, &commit)) {
        for command in commands.iter_mut() {
            set_image_policies(command.bundle_heads_mut(), notes, &commit);
        }
    }
    let Some(Command::Publish(publish)) = commands.last_mut().filter(|_| adds_history) else { return };
    let notes = pushed_with(&stored.commits, &commit);
    publish.push.is_incomplete = accepted.is_some() && notes.iter().any(|note| !note.is_contiguous);
    publish.add_commits(notes.iter().map(|note| PushedCommit {
        id: note.id.clone(),
        author: note.author.clone(),
        subject: note.subject.clone(),
        unix_secs: note.unix_secs,
    }));
}

/// The commits after `accepted` up to `head`; `None` if one is unknown. A head is published again when its renderings
/// arrive, and then stands for its own push.
fn published_notes<'a>(notes: &'a [CommitNote], accepted: &str, head: &str) -> Option<&'a [CommitNote]> {
    let position = |id: &str| notes.iter().position(|note| note.id == id);
    let found =
        if accepted == head { pushed_with(notes, head) } else { notes.get(position(head)?..position(accepted)?)? };
    found.iter().all(|note| note.is_contiguous).then_some(found)
}

/// Names that do not fit in the log entry are replaced by the commit. That still marks the change as the hub's, and no
/// later update counts as its fix.
fn set_image_policies(heads: &mut [BundleHead], notes: &[CommitNote], commit: &str) {
    let mut free_bytes = limits::ENTRY_IMAGE_POLICIES_BYTES_MAX;
    for head in heads.iter_mut().filter(|head| !head.is_held) {
        let touching = || notes.iter().filter(|note| note.bundles.contains(&head.bundle));
        if touching().any(|note| note.image_policies.is_empty()) {
            continue;
        }
        let policies: BTreeSet<String> = touching().flat_map(|note| &note.image_policies).cloned().collect();
        let bytes: usize = policies.iter().map(|policy| policy.len() + 2).sum();
        if bytes <= free_bytes {
            free_bytes -= bytes;
            head.image_policies = policies;
        } else {
            head.image_policies = BTreeSet::from([format!("@{commit:.12}")]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(id: &str, bundles: &str, policies: &str) -> CommitNote {
        let words = |text: &str| -> BTreeSet<String> { text.split_whitespace().map(str::to_owned).collect() };
        CommitNote {
            id: id.into(),
            bundles: words(bundles),
            image_policies: words(policies),
            is_contiguous: true,
            ..CommitNote::default()
        }
    }

    /// The ImagePolicies of the bundles `web` and `db`.
    fn policies(notes: &[CommitNote], accepted: &str, head: &str) -> [String; 2] {
        let mut heads = ["web", "db"].map(|bundle| BundleHead { bundle: bundle.into(), ..BundleHead::default() });
        set_image_policies(&mut heads, published_notes(notes, accepted, head).unwrap_or_default(), head);
        heads.map(|head| Vec::from_iter(head.image_policies).join(" "))
    }

    #[test]
    fn a_bundle_names_image_policies_only_if_the_hub_made_all_its_commits() {
        let mut notes =
            [note("4", "web db", "proxy"), note("3", "db", ""), note("2", "web", "app"), note("1", "web db", "")];
        assert_eq!(policies(&notes, "1", "4"), ["app proxy", ""]);
        assert_eq!(policies(&notes, "3", "4"), ["proxy", "proxy"]);
        assert_eq!(policies(&notes, "4", "4"), ["proxy", "proxy"], "the same head again");
        assert_eq!(policies(&notes, "0", "4"), ["", ""], "the accepted head has no note");
        notes[1].is_contiguous = false;
        assert_eq!(policies(&notes, "1", "4"), ["", ""], "a commit may be missing");
        notes[0].image_policies = BTreeSet::from(["x".repeat(limits::ENTRY_IMAGE_POLICIES_BYTES_MAX)]);
        assert_eq!(policies(&notes, "3", "4"), ["@4", "@4"]);
    }
}
