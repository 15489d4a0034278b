//! Reads one bundle's commits from the notes of its source.

use std::collections::BTreeSet;

use super::CommitNote;

/// The commits that touch some bundles between two of their releases.
#[derive(Debug, Default)]
pub(crate) struct CommitRange<'a> {
    /// Newest first.
    pub(crate) commits: Vec<&'a CommitNote>,
    /// The commit that is replaced.
    pub(crate) base: Option<&'a str>,
    pub(crate) is_undone: bool,
    pub(crate) is_incomplete: bool,
}

/// The commits from the newest of `bases` to `target`. A commit without a note counts as older than all others.
pub(crate) fn between<'a>(
    notes: &'a [CommitNote],
    bundles: &[&str],
    bases: &[&'a str],
    target: &str,
) -> CommitRange<'a> {
    let has_any = |names: &BTreeSet<String>| bundles.iter().any(|bundle| names.contains(*bundle));
    let position = |id: &str| notes.iter().position(|note| note.id == id).unwrap_or(notes.len());
    let base = bases.iter().copied().min_by_key(|id| position(id));
    if base == Some(target) || target.is_empty() || base == Some("") {
        return CommitRange { base, is_incomplete: target.is_empty() || base == Some(""), ..CommitRange::default() };
    }
    let (from, to) = (base.map_or(notes.len(), position), position(target));
    let (newer, older) = (from.min(to), from.max(to));
    let span = notes.get(newer..older).unwrap_or_default();
    // Notes beyond a gap can belong to history that was rewritten.
    let gap = span.iter().position(|note| !note.is_contiguous);
    let known = span.iter().take(gap.map_or(span.len(), |gap| gap + 1));
    let commits: Vec<&CommitNote> = known.filter(|note| has_any(&note.bundles)).collect();
    let is_cut = notes.iter().take(older).any(|note| has_any(&note.cut_bundles));
    // A first release has no history to miss, once the commit that adds the bundle is known.
    let has_gap = if base.is_some() { gap.is_some() || older == notes.len() } else { commits.is_empty() };
    // The commits before a rename have the bundle under its former name.
    let first = notes.iter().rposition(|note| has_any(&note.bundles) || has_any(&note.cut_bundles));
    let has_former_name = base.is_some()
        && first.is_some_and(|first| first + 1 < older)
        && notes.get(older).is_some_and(|note| !note.bundles.is_empty());
    CommitRange { commits, base, is_undone: from < to, is_incomplete: is_cut || has_gap || has_former_name }
}

/// The newest commit up to `commit` that touches the bundle, if that is known.
pub(crate) fn title<'a>(notes: &'a [CommitNote], bundle: &str, commit: &str) -> Option<&'a CommitNote> {
    let mut is_reached = false;
    for note in notes {
        is_reached |= note.id == commit;
        if is_reached && note.bundles.contains(bundle) {
            return Some(note);
        }
        if note.cut_bundles.contains(bundle) || is_reached && !note.is_contiguous {
            break;
        }
    }
    None
}
