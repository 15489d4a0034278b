//! Defines the stored list of a commit's defects and rendering notes, and truncates it to the limits.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::per_cluster::STILL_RENDERING;
use hub_core::publish::EarlierHead;
use hub_desired::source::catalog::{Defect, DefectReason};
use hub_views::status::HeadDefects;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::commit_notes::CommitNote;
use crate::limits;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Defects {
    /// At most `limits::DEFECTS_MAX`.
    pub defects: Vec<Defect>,
    /// The number of defects left out.
    pub more: u64,
    /// For each held bundle, when it first became defective, in Unix milliseconds. Absent if that is unknown.
    #[serde(default)]
    pub since: BTreeMap<String, u64>,
    /// At most `limits::RENDER_NOTES_MAX`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<RenderNote>,
    /// The head and earlier commits, newest first. They are stored because only the leader has a Git mirror.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commits: Vec<CommitNote>,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierHead>,
}

impl From<Defects> for HeadDefects {
    fn from(Defects { defects, earlier, .. }: Defects) -> Self {
        Self { defects, earlier }
    }
}

/// A note from a rendering. It is stored because renderings are cached, so a restarted hub would not produce it again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RenderNote {
    pub note: Defect,
    /// Digest of the rendering's input.
    pub rendering: Digest,
}

impl Defects {
    /// In a list that 0.1.0 has stored, only its text shows that a bundle is still being rendered.
    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let mut found: Self = serde_json::from_slice(body).ok()?;
        for defect in found.defects.iter_mut().filter(|defect| defect.message.starts_with(STILL_RENDERING)) {
            defect.reason.get_or_insert(DefectReason::Rendering);
        }
        Some(found)
    }

    /// A bundle that was already defective in `before`, the previous commit's list, keeps its timestamp.
    pub(crate) fn of(all: Vec<Defect>, before: Option<&Self>, now_unix_millis: u64) -> Self {
        let (all, more) = truncate_defects(all.into_iter().map(Defect::sanitized).collect());
        let mut found = Self { defects: all, more, ..Self::default() };
        let was_held: BTreeSet<&String> = before.iter().flat_map(|before| before.held_bundles()).collect();
        let since = |bundle: &&String| match was_held.contains(bundle) {
            true => before.and_then(|before| before.since.get(*bundle)).copied(),
            false => Some(now_unix_millis),
        };
        found.since = found.held_bundles().filter_map(|bundle| Some((bundle.clone(), since(&bundle)?))).collect();
        found
    }

    pub(crate) fn with_notes(self, mut notes: Vec<RenderNote>) -> Self {
        notes.sort();
        notes.dedup();
        notes.truncate(limits::RENDER_NOTES_MAX);
        Self { notes, ..self }
    }

    /// The distinct notes of a bundle.
    pub fn notes_of(&self, bundle: &str) -> BTreeSet<&Defect> {
        let of_bundle = |entry: &&RenderNote| entry.note.bundle.as_deref() == Some(bundle);
        self.notes.iter().filter(of_bundle).map(|entry| &entry.note).collect()
    }

    /// Whether a defect holds the bundle, and a commit after `commit` may have changed it.
    pub(crate) fn hides_change_after(&self, bundle: &str, commit: &str) -> bool {
        let is_error = |defect: &&Defect| !defect.note && defect.reason != Some(DefectReason::Rendering);
        let mut later = self.commits.iter().take_while(|note| note.id != commit);
        self.defects.iter().filter(is_error).any(|defect| defect.bundle.as_deref() == Some(bundle))
            && later.any(|note| note.bundles.contains(bundle))
    }

    /// The bundles that these defects hold.
    pub(crate) fn held_bundles(&self) -> impl Iterator<Item = &String> {
        self.defects.iter().filter(|defect| !defect.note).filter_map(|defect| defect.bundle.as_ref())
    }
}

/// Truncates the list, errors before notes, and returns how many were dropped. One error per bundle is always kept,
/// because holds are derived from the stored list.
fn truncate_defects(mut all: Vec<Defect>) -> (Vec<Defect>, u64) {
    let in_order = |a: &Defect, b: &Defect| (a.note, a).cmp(&(b.note, b));
    all.sort_by(in_order);
    all.dedup();
    let mut named = BTreeSet::new();
    let is_first = |one: &Defect| !one.note && one.bundle.as_ref().is_some_and(|name| named.insert(name.clone()));
    let (mut kept, rest): (Vec<Defect>, Vec<Defect>) = all.into_iter().partition(is_first);
    let capacity = limits::DEFECTS_MAX.saturating_sub(kept.len());
    let more = rest.len().saturating_sub(capacity) as u64;
    kept.extend(rest.into_iter().take(capacity));
    kept.sort_by(in_order);
    (kept, more)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defect(bundle: &str, line: u32, note: bool) -> Defect {
        Defect { file: "a".into(), line, message: "wrong".into(), bundle: Some(bundle.into()), note, reason: None }
    }

    #[test]
    fn reasons_are_stored_and_rendering_is_known_without_one() {
        let all = vec![
            Defect::new("a", 1, "is still being rendered"),
            Defect::new("b", 1, "wrong").with_reason(DefectReason::NotPinned),
        ];
        let body = serde_json::to_string(&Defects::of(all, None, 1)).unwrap_or_default();
        let read = Defects::decode(body.as_bytes()).unwrap_or_default().defects;
        let reasons: Vec<_> = read.iter().map(|defect| defect.reason).collect();
        assert_eq!(reasons, [Some(DefectReason::Rendering), Some(DefectReason::NotPinned)]);
    }

    #[test]
    fn keeps_one_defect_of_every_bundle() {
        let lines = (1..).take(limits::DEFECTS_MAX + 10);
        let mut all: Vec<Defect> = lines.map(|line| defect("main/a", line, false)).collect();
        all.push(defect("main/z", 1, false));
        all.push(defect("main/z", 2, true));
        let found = Defects::of(all, None, 1000);
        assert_eq!(found.defects.len(), limits::DEFECTS_MAX);
        assert_eq!(found.more, 12);
        assert!(found.defects.contains(&defect("main/z", 1, false)));
        assert_eq!(found.since.len(), 2);
    }

    #[test]
    fn notes_are_limited_and_deduplicated() {
        let entry = |rendering: &[u8], bundle, line| RenderNote {
            note: defect(bundle, line, true),
            rendering: Digest::of(rendering),
        };
        let notes = vec![entry(b"2", "main/a", 1), entry(b"1", "main/a", 1), entry(b"1", "main/b", 2)];
        let found = Defects::default().with_notes(notes.clone());
        assert_eq!(found.notes_of("main/a"), BTreeSet::from([&defect("main/a", 1, true)]));
        assert_eq!(found, Defects::default().with_notes(notes.into_iter().rev().collect()), "independent of order");
        let many = (1..).take(limits::RENDER_NOTES_MAX + 1).map(|line| entry(b"1", "main/a", line)).collect();
        assert_eq!(Defects::default().with_notes(many).notes.len(), limits::RENDER_NOTES_MAX);
        // Older versions stored no notes.
        assert_eq!(serde_json::from_str(r#"{"defects":[],"more":0}"#).ok(), Some(Defects::default()));
    }

    #[test]
    fn long_messages_are_truncated_to_fit_a_body() {
        let long = |at: u32| Defect { message: "x\n".repeat(10_000_000), ..defect("main/a", at, false) };
        let found = Defects::of((1..4).map(long).collect(), None, 1000);
        assert!(found.defects.iter().all(|one| one.message.len() <= limits::DEFECT_BYTES_MAX));
        assert!(found.defects.iter().all(|one| !one.message.contains('\n')));
        // The limit, plus one defect per bundle, must fit into one body.
        let all = limits::DEFECTS_MAX + limits::BUNDLES_PER_SOURCE_MAX;
        assert!(all * (2 * limits::DEFECT_BYTES_MAX + 512) < limits::BODY_BYTES_MAX);
    }

    #[test]
    fn defect_keeps_time_of_first_occurrence() {
        let first = Defects::of(vec![defect("main/a", 1, false), defect("main/b", 1, true)], None, 1000);
        assert_eq!(first.since, BTreeMap::from([("main/a".to_owned(), 1000)]));
        let both = vec![defect("main/a", 9, false), defect("main/b", 1, false)];
        let second = Defects::of(both.clone(), Some(&first), 2000);
        assert_eq!(second.since, BTreeMap::from([("main/a".to_owned(), 1000), ("main/b".to_owned(), 2000)]));
        assert_eq!(Defects::of(both.clone(), Some(&second), 3000), second, "unchanged for the same commit");
        let corrected = Defects::of(Vec::new(), Some(&second), 4000);
        assert!(corrected.since.is_empty());
        // A list stored without timestamps does not get new ones.
        let old = Defects { since: BTreeMap::new(), ..second };
        assert!(Defects::of(both, Some(&old), 5000).since.is_empty());
    }
}
