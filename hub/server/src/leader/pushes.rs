//! Copies a push from its head's notes into the log: authors and subjects for the history, and for each bundle the
//! ImagePolicies that changed it, so that the hub's own commits do not pass for the fix of a withdrawn release.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::publish::EarlierHead;
use hub_core::state::Fleet;
use hub_core::state::command::{BundleHead, Command, PushedCommit};
use tokio::task::spawn_blocking;

use crate::limits;
use crate::storage::BodyCache;
use crate::storage::commit_notes::{CommitNote, pushed_with};

/// `commands` are those of one publish. A head whose notes cannot be read is published without them.
pub(super) async fn add_commits(commands: &mut [Command], fleet: &Fleet, bodies: &Arc<BodyCache>) {
    let Some(Command::Publish(publish)) = commands.last() else { return };
    let accepted = fleet.sources().get(&publish.source).and_then(|source| source.head.as_ref());
    let is_new = accepted.is_none_or(|head| head.commit != publish.commit);
    let (bodies, digest) = (Arc::clone(bodies), publish.defects);
    let commit = publish.commit.clone();
    let Ok(Some(stored)) = spawn_blocking(move || bodies.defects(&digest)).await else { return };
    if let Some(base) = accepted {
        let last_change = |name: &str| fleet.bundles().get(name)?.past.changes().last_commit();
        let policies = |name: &str| {
            let held_since = last_complete_head(&stored.earlier, name);
            image_policies(&stored.commits, name, last_change(name), held_since.unwrap_or(&base.commit), &commit)
        };
        for command in commands.iter_mut() {
            set_image_policies(command.bundle_heads_mut(), policies, &commit);
        }
    }
    if !is_new {
        return;
    }
    let Some(Command::Publish(publish)) = commands.last_mut() else { return };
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

/// The head before those that an error has kept from a bundle; `None` if the previous one had no such error.
fn last_complete_head<'a>(earlier: &'a [EarlierHead], bundle: &str) -> Option<&'a str> {
    let has_error = |head: &&EarlierHead| head.errors.iter().any(|error| error.bundle.as_deref() == Some(bundle));
    earlier.last().filter(has_error)?;
    Some(&earlier.iter().rfind(|head| !has_error(head))?.commit)
}

/// The ImagePolicies whose commits change a bundle in this publish. If a person's commit touches it too, nothing shows
/// whether that changes its content. It is then neither a fix nor something that a later update fixes.
///
/// A bundle that no published commit touches changes because it was rendering or had a defect until now. Its commits
/// are then those since its `last_change`.
fn image_policies(
    notes: &[CommitNote],
    bundle: &str,
    last_change: Option<&str>,
    accepted: &str,
    head: &str,
) -> BTreeSet<String> {
    let touching_since = |base: &str| {
        let published = published_notes(notes, base, head).unwrap_or_default();
        Vec::from_iter(published.iter().filter(|note| note.bundles.contains(bundle)))
    };
    let mut touching = touching_since(accepted);
    if touching.iter().any(|note| note.image_policies.is_empty()) {
        let mut policies = BTreeSet::from_iter(touching.iter().flat_map(|note| &note.image_policies).cloned());
        policies.extend((!policies.is_empty()).then(|| unknown_author(head)));
        return policies;
    }
    if touching.is_empty() {
        // A person's commit before the hub's is likely to have been published, and to have changed nothing.
        touching = last_change.map(touching_since).unwrap_or_default();
    }
    let by_hub = touching.into_iter().take_while(|note| !note.image_policies.is_empty());
    by_hub.flat_map(|note| &note.image_policies).cloned().collect()
}

/// A name that no ImagePolicy has. It marks a change as the hub's, and no later update counts as its fix.
fn unknown_author(commit: &str) -> String {
    format!("@{commit:.12}")
}

/// Names that do not fit in the log entry are replaced by [`unknown_author`].
fn set_image_policies(heads: &mut [BundleHead], policies_of: impl Fn(&str) -> BTreeSet<String>, commit: &str) {
    let mut free_bytes = limits::ENTRY_IMAGE_POLICIES_BYTES_MAX;
    for head in heads.iter_mut().filter(|head| !head.is_held) {
        let policies = policies_of(&head.bundle);
        let bytes: usize = policies.iter().map(|policy| policy.len() + 2).sum();
        if bytes <= free_bytes {
            free_bytes -= bytes;
            head.image_policies = policies;
        } else {
            head.image_policies = BTreeSet::from([unknown_author(commit)]);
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
        set_image_policies(&mut heads, |bundle| image_policies(notes, bundle, None, accepted, head), head);
        heads.map(|head| Vec::from_iter(head.image_policies).join(" "))
    }

    #[test]
    fn a_bundle_that_is_published_late_still_names_the_hubs_commit() {
        let mut notes = [note("4", "db", ""), note("3", "web", "proxy"), note("2", "web", ""), note("1", "web", "app")];
        for accepted in ["3", "4"] {
            assert_eq!(Vec::from_iter(image_policies(&notes, "web", Some("1"), accepted, "4")), ["proxy"]);
        }
        assert!(image_policies(&notes, "web", Some("3"), "3", "4").is_empty(), "it was published in time");
        notes.swap(1, 2);
        assert!(image_policies(&notes, "web", Some("1"), "4", "4").is_empty(), "a person has changed it since");
    }

    #[test]
    fn the_fix_of_a_defect_does_not_make_the_hubs_commit_a_persons() {
        let error = hub_desired::source::catalog::Defect::new("web.yaml", 1, "wrong").with_held_bundle("web");
        let head = |commit: &str, errors| EarlierHead { commit: commit.into(), errors, ..EarlierHead::default() };
        let earlier = [head("1", vec![]), head("2", vec![error.clone()]), head("3", vec![error])];
        assert_eq!(["web", "db"].map(|bundle| last_complete_head(&earlier, bundle)), [Some("1"), None]);
        let notes = [note("4", "web", ""), note("3", "web", "proxy"), note("2", "web", ""), note("1", "web", "app")];
        assert_eq!(policies(&notes, "1", "4"), ["@4 proxy", ""]);
        assert_eq!(policies(&notes, "1", "2"), ["", ""], "only a person's commit");
    }

    #[test]
    fn a_bundle_names_the_image_policies_of_its_commits() {
        let mut notes =
            [note("4", "web db", "proxy"), note("3", "db", ""), note("2", "web", "app"), note("1", "web db", "")];
        assert_eq!(policies(&notes, "1", "4"), ["app proxy", "@4 proxy"]);
        assert_eq!(policies(&notes, "3", "4"), ["proxy", "proxy"]);
        assert_eq!(policies(&notes, "4", "4"), ["proxy", "proxy"], "the same head again");
        assert_eq!(policies(&notes, "0", "4"), ["", ""], "the accepted head has no note");
        notes[1].is_contiguous = false;
        assert_eq!(policies(&notes, "1", "4"), ["", ""], "a commit may be missing");
        notes[0].image_policies = BTreeSet::from(["x".repeat(limits::ENTRY_IMAGE_POLICIES_BYTES_MAX)]);
        assert_eq!(policies(&notes, "3", "4"), ["@4", "@4"]);
    }
}
