//! Finds the bundles whose inputs have been edited since their goals were published. Any other bundle gives a new cluster
//! what its last release would, and can only have been rendered differently, as after an upgrade of the hub or Helm.

use std::collections::BTreeSet;

use hub_core::state::Fleet;
use hub_desired::source::catalog::DefectReason;
use hub_desired::source::catalog::spec::{BundleSpec, VariableSetSpec};
use proto_model::Digest;

use super::goals::GoalInputs;
use crate::storage::commit_notes::{CommitNote, Push, pushed_with};
use crate::storage::{BodyCache, Defects};

#[derive(Clone, Debug, Default)]
pub(super) struct Edited {
    /// By a commit of their source.
    touched: BTreeSet<String>,
    /// By commits that the hub could not compare.
    suspected: BTreeSet<String>,
}

impl Edited {
    /// `last` is `None` after a restart, or a change of leader.
    pub(super) fn of(fleet: &Fleet, bodies: &BodyCache, now: &GoalInputs, last: Option<&GoalInputs>) -> Self {
        let accepted = fleet.sources().get(&now.head.source).and_then(|source| source.head.as_ref());
        let declared = &now.head.catalog.bundles;
        let Some((accepted, pushed)) = accepted.zip(new_commits(fleet, now)) else {
            return Self { suspected: declared.keys().cloned().collect(), ..Self::default() };
        };
        let mut edited = last.map(|last| last.unpublished.clone()).unwrap_or_else(|| Self {
            touched: bodies.defects(&accepted.defects).map(|stored| held_edits(fleet, &stored)).unwrap_or_default(),
            ..Self::default()
        });
        edited.touched.extend(pushed.iter().flat_map(|note| &note.bundles).cloned());
        edited
    }

    /// Whether a commit is known to have touched the bundle.
    pub(super) fn names(&self, bundle: &str) -> bool {
        self.touched.contains(bundle)
    }

    pub(super) fn contains(&self, bundle: &str) -> bool {
        self.touched.contains(bundle) || self.suspected.contains(bundle)
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&String) -> bool) {
        self.touched.retain(&keep);
        self.suspected.retain(&keep);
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

/// The declarations of other sources that can change a bundle's content. No commit of its own source names them.
pub(super) struct ForeignInputs<'a> {
    health_checks: Vec<Digest>,
    variable_sets: Vec<(&'a VariableSetSpec, Digest)>,
}

impl<'a> ForeignInputs<'a> {
    pub(super) fn of(now: &'a GoalInputs) -> Self {
        let checks = now.all.iter().flat_map(|catalog| &catalog.health_checks);
        let sets = now.all.iter().flat_map(|catalog| &catalog.variable_sets);
        let (checks, sets) =
            (checks.filter(|item| item.source != now.head.source), sets.filter(|item| item.source != now.head.source));
        Self {
            health_checks: checks.map(|item| digest(&item.spec)).collect(),
            variable_sets: sets.map(|item| (&item.spec, digest(&item.spec))).collect(),
        }
    }

    pub(super) fn digest_for(&self, bundle: &BundleSpec) -> Digest {
        let is_used = |set: &VariableSetSpec| {
            let mut names = set.variables.keys().chain(&set.from_cluster).chain(&set.from_secret);
            names.any(|name| bundle.variables.contains_key(name))
        };
        let sets = self.variable_sets.iter().filter(|(set, _)| is_used(set)).map(|(_, digest)| digest);
        Digest::of_parts(self.health_checks.iter().chain(sets).map(|digest| &digest.0[..]))
    }
}

fn digest(spec: &impl serde::Serialize) -> Digest {
    // Serializing plain data to memory cannot fail.
    Digest::of(&serde_json::to_vec(spec).unwrap_or_default())
}

/// The bundles that the accepted head holds, although a commit has touched them since their last release.
fn held_edits(fleet: &Fleet, stored: &Defects) -> BTreeSet<String> {
    let last_push = stored.commits.first().map(|head| pushed_with(&stored.commits, &head.id)).unwrap_or_default();
    let mut edited = BTreeSet::new();
    for defect in &stored.defects {
        let Some(name) = &defect.bundle else { continue };
        let home = fleet.bundle(name).and_then(|bundle| bundle.spec.home);
        let newest = home.and_then(|home| fleet.delivery().records.get(&home.app)?.releases.values().next_back());
        let last_change = newest.map(|notes| notes.commit.as_str());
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
