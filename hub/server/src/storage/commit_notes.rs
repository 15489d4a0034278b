//! The author and subject of a source's recent commits, which are stored with its head for display.
//!
//! **Invariant:** wherever a commit that may touch a bundle is missing from the list, a newer note says so.

pub(crate) mod range;

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_git::CommitInfo;
use hub_releases::rules::memory::REMEMBERED;
use serde::{Deserialize, Serialize};

use crate::limits;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommitNote {
    pub id: String,
    pub author: String,
    pub subject: String,
    pub unix_secs: i64,
    /// The full names of the bundles that it touches. Like the fields below.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub bundles: BTreeSet<String>,
    /// Whether it was never the head, but came with the nearest head before it in the list.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub is_intermediate: bool,
    /// Whether `bundles` is known, and the hub saw every commit between this one and the next in the list.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub is_contiguous: bool,
    /// The bundles of which earlier commits were dropped from the list.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub cut_bundles: BTreeSet<String>,
    /// The ImagePolicies that it updates; empty unless the hub wrote it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub image_policies: BTreeSet<String>,
    /// Whether it adds or removes a marker that may keep an object, and that may be in no release.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub may_keep_objects: bool,
}

/// A head and the commits that came with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Push {
    /// The head first.
    pub(crate) notes: Vec<CommitNote>,
    /// The earlier head that they lead back to, if any.
    pub(crate) base: Option<String>,
    /// The earlier heads that a force-push has taken out of the branch.
    pub(crate) removed: Vec<String>,
}

impl CommitNote {
    pub(crate) fn new(id: &str, CommitInfo { author, time, subject, image_policies }: CommitInfo) -> Self {
        Self { id: id.to_owned(), author, subject, unix_secs: time, image_policies, ..Self::default() }
    }
}

/// The commits that the hub accepted together with `head`, newest first and starting with it. `notes` is
/// `Defects::commits` of that head, which has the whole push, or of a later head, which may have less.
pub fn pushed_with<'a>(notes: &'a [CommitNote], head: &str) -> &'a [CommitNote] {
    let from = notes.iter().position(|note| note.id == head).and_then(|at| notes.get(at..)).unwrap_or_default();
    let intermediate = from.iter().skip(1).take_while(|note| note.is_intermediate).count();
    from.get(..=intermediate).unwrap_or_default()
}

/// The notes to store with a head: those of its push, then those of `earlier` that belong to a retained release.
pub(crate) fn retained(fleet: &Fleet, source: &str, push: &Push, earlier: Vec<CommitNote>) -> Vec<CommitNote> {
    // The same head must give the same body, or it would be published again.
    let is_new = |head: &&CommitNote| earlier.first().is_none_or(|last| last.id != head.id);
    if push.notes.first().filter(is_new).is_none() {
        return earlier;
    }
    let mut used = Vec::new();
    for (name, bundle) in fleet.bundles().filter(|(_, bundle)| bundle.spec.source() == source) {
        let record = bundle.spec.home.and_then(|home| fleet.delivery().records.get(&home.app));
        let released = record.iter().flat_map(|record| record.releases.values().map(|notes| &notes.commit));
        let rolled_out = record.iter().flat_map(|record| record.rollouts.values().map(|rollout| &rollout.commit));
        used.push((name, Vec::from_iter(BTreeSet::from_iter(released.chain(rolled_out)))));
    }
    let notes = joined(push, earlier);
    // The previous head is kept too, because a held bundle may come to refer to it.
    trimmed(notes, &Releases::from_iter(used), push.notes.len() + 1, limits::COMMIT_NOTES_MAX)
}

/// The distinct commits of each bundle's retained releases.
type Releases<'a> = BTreeMap<&'a str, Vec<&'a String>>;

fn joined(push: &Push, earlier: Vec<CommitNote>) -> Vec<CommitNote> {
    let is_pushed = |note: &CommitNote| push.notes.iter().any(|pushed| pushed.id == note.id);
    // A part of the push may have been published while its head was being prepared.
    let published = earlier.iter().take_while(|note| is_pushed(note)).count();
    let mut notes = push.notes.clone();
    if earlier.get(published).is_some_and(|next| push.base.as_ref() == Some(&next.id))
        && !earlier.iter().skip(published).any(is_pushed)
        && earlier.iter().all(|note| push.notes.first().is_none_or(|head| head.id != note.id))
    {
        notes.retain(|note| earlier.iter().take(published).all(|known| known.id != note.id));
        notes.extend(earlier);
        return notes;
    }
    let mut has_gap = true;
    for mut note in earlier {
        let Some(newer) = notes.last_mut() else { break };
        newer.is_contiguous &= !has_gap;
        note.is_intermediate &= !has_gap;
        has_gap = is_pushed(&note);
        if has_gap {
            newer.cut_bundles.extend(note.cut_bundles);
        } else {
            notes.push(note);
        }
    }
    notes
}

/// For each note, how many releases ago a bundle last needed it; `None` if no retained release does.
fn ages(notes: &[CommitNote], releases: &Releases<'_>) -> Vec<Option<usize>> {
    let mut released: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (bundle, commits) in releases {
        commits.iter().for_each(|commit| released.entry(commit.as_str()).or_default().push(*bundle));
    }
    let (mut ages, mut newer) = (Vec::new(), BTreeMap::<&str, usize>::new());
    for note in notes {
        let own = released.remove(note.id.as_str()).unwrap_or_default();
        let bundles = own.iter().copied().chain(note.bundles.iter().map(String::as_str));
        let age = bundles.map(|bundle| newer.get(bundle).copied().unwrap_or(0));
        ages.push(age.min().filter(|age| *age < REMEMBERED || !own.is_empty()));
        // The oldest note often has every bundle, and no other needs its counts.
        if ages.len() < notes.len() {
            own.into_iter().for_each(|bundle| *newer.entry(bundle).or_default() += 1);
        }
    }
    ages
}

/// Keeps the first `recent` notes and then the youngest, so that a busy bundle does not push out a quiet one's commits.
fn trimmed(mut notes: Vec<CommitNote>, releases: &Releases<'_>, recent: usize, max: usize) -> Vec<CommitNote> {
    // A bundle that is still defective or rendering is not in the fleet yet, so only old notes forget unknown names.
    for note in notes.iter_mut().skip(limits::PUSH_COMMITS_MAX) {
        note.bundles.retain(|bundle| releases.contains_key(bundle.as_str()));
        note.cut_bundles.retain(|bundle| releases.contains_key(bundle.as_str()));
    }
    let ages = ages(&notes, releases).into_iter().enumerate();
    let order: BTreeSet<(usize, usize)> =
        ages.filter_map(|(at, age)| Some((if at < recent { 0 } else { age? }, at))).collect();
    let mut bytes = 0;
    let fits = |at: &usize| {
        let (note, is_within) = (&notes[*at], bytes < limits::COMMIT_NOTES_BYTES_MAX);
        let names = note.bundles.iter().chain(&note.image_policies);
        bytes += names.chain([&note.author, &note.subject]).map(String::len).sum::<usize>();
        is_within
    };
    let chosen: BTreeSet<usize> = order.into_iter().map(|(_, at)| at).take(max).take_while(fits).collect();
    let (mut kept, mut cut, mut has_lost_head) = (Vec::<CommitNote>::new(), BTreeSet::new(), false);
    for (at, mut note) in notes.into_iter().enumerate() {
        note.cut_bundles.retain(|bundle| cut.insert(bundle.clone()));
        if chosen.contains(&at) {
            note.is_intermediate &= !std::mem::take(&mut has_lost_head);
            kept.push(note);
        } else if let Some(newer) = kept.last_mut() {
            has_lost_head |= !note.is_intermediate;
            newer.is_contiguous &= note.is_contiguous;
            newer.cut_bundles.extend(note.cut_bundles);
            newer.cut_bundles.extend(note.bundles.into_iter().filter(|bundle| cut.insert(bundle.clone())));
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(id: &str) -> CommitNote {
        CommitNote { id: id.into(), author: "a".into(), subject: "s".into(), unix_secs: 1, ..CommitNote::default() }
    }

    /// Each word is a commit, followed by the bundles that it touches: `3:web:db`.
    fn push(commits: &str, base: Option<&str>) -> Push {
        let notes = commits.split(' ').enumerate().map(|(at, word)| {
            let mut parts = word.split(':');
            let plain = note(parts.next().unwrap_or_default());
            let bundles = parts.map(str::to_owned).collect();
            CommitNote { bundles, is_intermediate: at > 0, is_contiguous: true, ..plain }
        });
        Push { notes: notes.collect(), base: base.map(str::to_owned), ..Push::default() }
    }

    fn listed(notes: &[CommitNote], bundle: &str, base: &str, target: &str) -> String {
        let found = range::between(notes, &[bundle], &[base], target);
        let words = found.commits.iter().map(|note| note.id.as_str());
        let words = words.chain(found.is_undone.then_some("undone")).chain(found.is_incomplete.then_some("incomplete"));
        words.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn range_before_a_rename_is_incomplete() {
        let notes = push("4:shop:web 3:shop 2:shop 1:shop", None).notes;
        assert_eq!(listed(&notes, "web", "4", "3"), "4 undone");
        assert_eq!(listed(&notes, "web", "4", "1"), "4 undone incomplete");
        assert_eq!(listed(&notes, "web", "3", "1"), "undone incomplete");
    }

    #[test]
    fn only_a_new_head_adds_notes() {
        let fleet = Fleet::new("hub");
        let earlier = vec![note("2"), note("1")];
        assert_eq!(retained(&fleet, "main", &push("2", None), earlier.clone()), earlier);
        let pushed = push("4:web 3", Some("2"));
        assert_eq!(pushed_with(&retained(&fleet, "main", &pushed, earlier), "4"), pushed.notes);
    }

    #[test]
    fn notes_keep_their_image_policies() {
        let fleet = Fleet::new("hub");
        let mut pushed = push("1:web", None);
        pushed.notes[0].image_policies.insert("proxy".into());
        assert_eq!(retained(&fleet, "main", &pushed, Vec::new()), pushed.notes);
    }

    #[test]
    fn ranges_span_pushes_and_stop_at_gaps() {
        let notes = joined(&push("3:web", Some("2")), vec![note("2"), note("1")]);
        // Prepared before commit 3 was published.
        let notes = joined(&push("6 5:web 4:db 3:web", Some("2")), notes);
        assert_eq!(pushed_with(&notes, "6").len(), 3);
        assert_eq!(listed(&notes, "web", "2", "6"), "5 3");
        assert_eq!(listed(&notes, "web", "6", "3"), "5 undone");
        assert_eq!(listed(&notes, "web", "1", "6"), "5 3 incomplete", "an older hub noted commit 2");
        assert_eq!(listed(&notes, "web", "6", "6"), "");
        let titles = ["web", "db", "other"].map(|bundle| range::title(&notes, bundle, "6").map(|note| &*note.id));
        assert_eq!(titles, [Some("5"), Some("4"), None]);
        let rewritten = joined(&push("7:web", None), notes);
        assert_eq!(listed(&rewritten, "web", "2", "7"), "7 incomplete");
    }

    #[test]
    fn a_busy_bundle_loses_its_own_commits_first() {
        let ids = ["8", "7", "6", "5", "2", "1"].map(str::to_owned);
        let releases = Releases::from([("busy", ids[..5].iter().collect()), ("quiet", ids[4..].iter().collect())]);
        let all = push("8:busy 7:busy 6:busy 5:busy 4 3 2:quiet:busy 1:quiet", None).notes;
        let notes = trimmed(all, &releases, 1, 4);
        assert_eq!(listed(&notes, "quiet", "1", "8"), "2");
        assert_eq!(listed(&notes, "busy", "7", "8"), "8");
        assert_eq!(listed(&notes, "busy", "2", "8"), "8 7 incomplete");
    }
}
