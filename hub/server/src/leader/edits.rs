//! Finds the bundles whose inputs have been edited since their goals were published. Any other bundle can only have been
//! rendered differently, as after an upgrade of the hub, Helm or Kubernetes, and that fixes no withdrawn release.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::state::Fleet;
use hub_desired::desired::ClusterFacts;
use hub_desired::source::catalog::{Catalog, DefectReason};

use super::goals::GoalInputs;
use crate::storage::commit_notes::{CommitNote, Push, pushed_with};
use crate::storage::{BodyCache, Defects};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Edited {
    /// The hub cannot tell which.
    All,
    Only(BTreeSet<String>),
}

impl Edited {
    /// `last` is `None` after a restart, or a change of leader.
    pub(super) fn of(fleet: &Fleet, bodies: &BodyCache, now: &GoalInputs, last: Option<&GoalInputs>) -> Self {
        let Some(accepted) = fleet.sources().get(&now.head.source).and_then(|source| source.head.as_ref()) else {
            return Self::All;
        };
        let Some(pushed) = new_commits(fleet, now) else { return Self::All };
        if last.is_some_and(|last| !has_same_values(last, now)) {
            return Self::All;
        }
        let mut edited = match last {
            Some(last) => last.held_edits.clone(),
            None => bodies.defects(&accepted.defects).map(|stored| held_edits(fleet, &stored)).unwrap_or_default(),
        };
        edited.extend(pushed.iter().flat_map(|note| &note.bundles).cloned());
        Self::Only(edited)
    }

    /// Whether a commit is known to have touched the bundle.
    pub(super) fn names(&self, bundle: &str) -> bool {
        matches!(self, Self::Only(bundles) if bundles.contains(bundle))
    }

    pub(super) fn contains(&self, bundle: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(bundles) => bundles.contains(bundle),
        }
    }
}

/// The commits that the hub has fetched and not published; `None` if it cannot tell.
pub(super) fn new_commits<'a>(fleet: &Fleet, now: &'a GoalInputs) -> Option<&'a [CommitNote]> {
    let accepted = fleet.sources().get(&now.head.source)?.head.as_ref()?;
    commits_since(&now.head.push, &now.head.commit, &accepted.commit)
}

/// The commits after `accepted`; `None` if one is unknown, or a force-push has removed any.
fn commits_since<'a>(push: &'a Push, head: &str, accepted: &str) -> Option<&'a [CommitNote]> {
    if head == accepted {
        return Some(&[]);
    }
    let whole = (push.base.as_deref() == Some(accepted)).then_some(push.notes.len());
    let commits = push.notes.get(..push.notes.iter().position(|note| note.id == accepted).or(whole)?)?;
    (push.removed.is_empty() && commits.iter().all(|note| note.is_contiguous)).then_some(commits)
}

/// Whether the values that come from outside the source are the same. Its own commits name the bundles that they touch.
fn has_same_values(last: &GoalInputs, now: &GoalInputs) -> bool {
    let is_same_catalog = |(old, new): (&Arc<Catalog>, &Arc<Catalog>)| {
        Arc::ptr_eq(old, new)
            || Arc::ptr_eq(new, &now.head.catalog)
            || old.clusters == new.clusters
                && old.variable_sets == new.variable_sets
                && old.health_checks == new.health_checks
    };
    // The root's comes first. The others may not all have been read yet.
    let compared = if last.all.len() == now.all.len() { now.all.len() } else { 1 };
    let is_same_cluster = |new: &ClusterFacts| {
        let old =
            last.clusters.binary_search_by(|old| old.name.cmp(&new.name)).ok().and_then(|at| last.clusters.get(at));
        old.is_none_or(|old| old.variables == new.variables)
    };
    last.all.iter().zip(&now.all).take(compared).all(is_same_catalog) && now.clusters.iter().all(is_same_cluster)
}

/// The bundles that the accepted head holds, although a commit has touched them since their goal last changed.
fn held_edits(fleet: &Fleet, stored: &Defects) -> BTreeSet<String> {
    let last_push = stored.commits.first().map(|head| pushed_with(&stored.commits, &head.id)).unwrap_or_default();
    let mut edited = BTreeSet::new();
    for defect in &stored.defects {
        let Some(name) = &defect.bundle else { continue };
        let last_change = fleet
            .bundles()
            .get(name)
            .and_then(|bundle| bundle.past.changes().last_commit().or(bundle.past.last_commit()));
        // A restart can make any bundle render again, so earlier commits say nothing about the cause.
        let commits = if defect.reason == Some(DefectReason::Rendering) { last_push } else { &stored.commits };
        if commits.iter().take_while(|note| Some(&*note.id) != last_change).any(|note| note.bundles.contains(name)) {
            edited.insert(name.clone());
        }
    }
    edited
}

#[cfg(test)]
mod tests {
    use hub_desired::source::catalog::Defect;

    use super::*;

    fn note(id: &str, bundle: &str) -> CommitNote {
        CommitNote { id: id.into(), bundles: [bundle.to_owned()].into(), is_contiguous: true, ..CommitNote::default() }
    }

    #[test]
    fn only_the_commits_after_the_accepted_head_count() {
        let mut push =
            Push { notes: vec![note("3", "web"), note("2", "db")], base: Some("1".into()), ..Push::default() };
        let count = |push: &Push, accepted: &str| commits_since(push, "3", accepted).map(<[_]>::len);
        assert_eq!(["3", "2", "1", "0"].map(|accepted| count(&push, accepted)), [Some(0), Some(1), Some(2), None]);
        assert_eq!(count(&Push { removed: vec!["1".into()], ..push.clone() }, "1"), None);
        push.notes[1].is_contiguous = false;
        assert_eq!([count(&push, "2"), count(&push, "1")], [Some(1), None]);
    }

    #[test]
    fn a_held_edit_survives_a_restart() {
        let defect = |bundle: &str, reason| Defect { bundle: Some(bundle.into()), reason, ..Defect::new("", 0, "") };
        let rendering = Some(DefectReason::Rendering);
        let stored = Defects {
            defects: vec![
                defect("web", rendering),
                defect("db", rendering),
                defect("mail", None),
                defect("shop", None),
            ],
            commits: vec![note("3", "web"), note("2", "db"), note("1", "mail")],
            ..Defects::default()
        };
        assert_eq!(Vec::from_iter(held_edits(&Fleet::new("h"), &stored)), ["mail", "web"]);
    }
}
