//! Selects the content and the commits that a preview compares, and finds releases that a cluster is waiting for.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::planner::{WaveProgress, wave_groups};
use hub_core::state::command::RolloutAction;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Column, Fleet, PairId, RollbackTarget};
use hub_desired::goal::Pair;
use hub_desired::waves::{WaveGroup, by_wave, wave_label};
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::changes::{self, Transition};
use super::hold::is_ahead;
use super::rollback_progress::{RollbackCheck, Unrestored};

#[derive(Clone, Copy, Debug)]
pub enum Subject<'a> {
    CurrentRollout,
    /// The goal from Git, while it waits behind the current rollout or a pin.
    Queued,
    /// A commit that waits for promotion. It has no release yet.
    Candidate {
        commit: &'a str,
        goal: &'a Column<PairId>,
    },
    Rollback(&'a RollbackTarget),
}

#[derive(Debug)]
pub struct Preview<'a> {
    pub release: Digest,
    /// Empty if unknown.
    pub commit: &'a str,
    /// Older than `commit` if a rollback takes some clusters further back.
    pub oldest_commit: &'a str,
    /// The commits that it replaces, of which the newest counts. None for a first release.
    pub bases: Vec<&'a str>,
    pub is_rollback: bool,
    /// Only clusters that change.
    pub transitions: Vec<Transition>,
    pub unreached: Unrestored,
}

#[must_use]
pub fn preview<'a>(check: &RollbackCheck<'a>, subject: Subject<'a>) -> Preview<'a> {
    let (fleet, bundle) = (check.fleet, check.bundle);
    let rollout = bundle.rollout.as_deref();
    let newest = (bundle.past.release(), bundle.past.last_commit().unwrap_or_default());
    let ((release, commit), mut transitions) = match subject {
        Subject::CurrentRollout => {
            let current = rollout.map(|rollout| (rollout.release, rollout.commit.as_str()));
            (current.unwrap_or(newest), changes::rollout_transitions(fleet, bundle))
        }
        Subject::Queued => {
            let queued = bundle.goals.queued().as_ref().map(|queued| (bundle.past.release(), queued.commit.as_str()));
            (queued.unwrap_or(newest), changes::transitions_to(fleet, bundle, bundle.goals.wanted().0))
        }
        Subject::Candidate { commit, goal } => {
            ((Digest::default(), commit), changes::transitions_to(fleet, bundle, goal))
        }
        Subject::Rollback(target) => {
            ((target.release, target.commit.as_str()), changes::rollback_transitions(fleet, bundle, target))
        }
    };
    transitions.retain(|one| one.before != one.after && check.covered.is_none_or(|own| own.contains(one.cluster)));
    let rolls_back = rollout.is_some_and(|rollout| rollout.is_rollback);
    let (bases, is_rollback, unreached) = match subject {
        Subject::Rollback(target) => {
            let installed = transitions.iter().filter(|one| one.before.is_some());
            let commits =
                installed.map(|one| fleet.delivery().assigned_commit(bundle, one.cluster).unwrap_or_default());
            let commits: BTreeSet<&str> = commits.collect();
            let bases = if commits.is_empty() { vec![commit] } else { Vec::from_iter(commits) };
            (bases, true, check.preview(target))
        }
        Subject::CurrentRollout if rolls_back => {
            let undone = bundle.past.rollouts().back().map_or("", |record| record.commit.as_str());
            (vec![undone], true, check.unreached(&transitions, rollout))
        }
        Subject::CurrentRollout => {
            (oldest_base(check, last_release(bundle), &transitions), false, check.unreached(&transitions, rollout))
        }
        Subject::Queued | Subject::Candidate { .. } => {
            let settled = rollout.filter(|rollout| rollout.is_rollback || rollout.state == State::Done);
            let base = settled.map(|rollout| rollout.commit.as_str()).or_else(|| last_release(bundle));
            (oldest_base(check, base, &transitions), false, check.unreached(&transitions, None))
        }
    };
    // They are listed as unreached, and change only if an operator retries them.
    if matches!(subject, Subject::CurrentRollout) {
        transitions.retain(|one| !bundle.is_spared_by_rollback(one.cluster));
    }
    let bases = if transitions.is_empty() { vec![commit] } else { bases };
    let oldest_commit = match subject {
        Subject::Rollback(target) => {
            let mut commits = bundle.past.revisions().iter().map(|revision| revision.commit.as_str());
            commits.find(|commit| target.further_back.contains_key(*commit)).unwrap_or(commit)
        }
        _ => commit,
    };
    Preview { release, commit, oldest_commit, bases, is_rollback, transitions, unreached }
}

/// The transitions of the bundles that a rollback would exchange objects with, by their names.
#[must_use]
pub fn following(check: &RollbackCheck<'_>, target: &RollbackTarget) -> Vec<(String, Vec<Transition>)> {
    let Some(after) = check.fleet.after_action(check.name, &RolloutAction::RollBack { to: target.id }) else {
        return Vec::new();
    };
    let transitions = |(name, bundle): (&String, &Arc<Bundle>)| {
        let mut all = changes::transitions_to(&after, bundle, bundle.goal());
        all.retain(|one| one.before != one.after && check.covered.is_none_or(|own| own.contains(one.cluster)));
        (name.clone(), all)
    };
    let is_partner = |bundle: &Bundle| bundle.turns().is_some_and(|turns| turns.shared_commit.is_none());
    let following = after.bundles().iter().filter(|(_, bundle)| bundle.followed_rollback() == Some(check.name));
    following.filter(|(_, bundle)| is_partner(bundle)).map(transitions).collect()
}

/// Completes the transitions of a rename, which would otherwise add all objects under the new name and remove them
/// under the old one. The spoke updates them in place. `is_visible` says whose content the caller may see.
pub fn join_renames(check: &RollbackCheck<'_>, transitions: &mut [Transition], is_visible: impl Fn(&str) -> bool) {
    let RollbackCheck { fleet, replica, name, bundle, .. } = *check;
    let is_declared = bundle.declaration.declared();
    let is_changing = |(other, known): &(&String, &Arc<Bundle>)| {
        *other != name && other.split('/').next() == name.split('/').next() && !known.is_at_goal()
    };
    // A bundle on the same side is another new name of a split, or another old name of a merge.
    let (same_side, counterparts): (Vec<_>, Vec<_>) =
        fleet.bundles().iter().filter(is_changing).partition(|(_, known)| known.declaration.declared() == is_declared);
    let share_objects = |one: &Pair, other: &Pair| match (replica.identities(one), replica.identities(other)) {
        (Some(one), Some(other)) => one.objects.keys().any(|object| other.objects.contains_key(object)),
        _ => false,
    };

    for transition in transitions {
        let cluster = transition.cluster;
        let (own, missing) = match transition {
            Transition { before: missing @ None, after: Some(own), .. } if is_declared => (*own, missing),
            Transition { before: Some(own), after: missing @ None, .. } if !is_declared => (*own, missing),
            _ => continue,
        };
        let mut matching = counterparts.iter().filter_map(|(other, known)| {
            let content = exchanged_content(fleet, known, cluster)?;
            share_objects(&own, &content).then_some((other, known, content))
        });
        let (Some((other, known, content)), None) = (matching.next(), matching.next()) else { continue };
        let merges_into_existing = !is_declared && fleet.assigned(known, cluster).is_some();
        let mut same_side_content = same_side.iter().filter_map(|(_, known)| exchanged_content(fleet, known, cluster));
        let is_split_or_merge = merges_into_existing || same_side_content.any(|pair| share_objects(&pair, &content));
        if is_visible(other) && !is_split_or_merge {
            *missing = Some(content);
        }
    }
}

/// The content that a declared bundle will have in a cluster, or that a bundle which Git has dropped still has there.
fn exchanged_content(fleet: &Fleet, bundle: &Bundle, cluster: u32) -> Option<Pair> {
    if bundle.declaration.declared() {
        fleet.goal(bundle, cluster).filter(|pair| !pair.is_withheld())
    } else {
        fleet.assigned(bundle, cluster)
    }
}

/// `base`, or an older commit that a changing cluster still runs. That cluster gets the commits in between too.
fn oldest_base<'a>(check: &RollbackCheck<'a>, base: Option<&'a str>, transitions: &[Transition]) -> Vec<&'a str> {
    let RollbackCheck { fleet, name, bundle, .. } = *check;
    let Some(base) = base else { return Vec::new() };
    let lacking = fleet.lacking(bundle, base);
    let behind = transitions.iter().filter(|change| change.before.is_some() && lacking.contains(change.cluster));
    let commits = behind.filter_map(|change| fleet.delivery().assigned_commit(bundle, change.cluster));
    let commits = BTreeSet::from_iter(commits.filter(|commit| !commit.is_empty()));
    vec![commits.into_iter().min_by(|left, right| fleet.commit_order(name, left, right)).unwrap_or(base)]
}

/// The commit of the last release before the current one that completed, or that a rollback returned to.
fn last_release(bundle: &Bundle) -> Option<&str> {
    let mut records = bundle.past.rollouts().iter().rev().filter(|_| bundle.rollout.is_some());
    let record = records.find(|record| record.is_rollback || record.state == State::Done);
    let revision = || Some(bundle.last_completed_revision()?.commit.as_str());
    let release = || {
        Some(bundle.past.releases().iter().rev().nth(1).filter(|_| bundle.past.rollouts().is_empty())?.commit.as_str())
    };
    record.map(|record| record.commit.as_str()).or_else(revision).or_else(release)
}

/// Content for a cluster that it is not assigned yet.
#[derive(Debug, PartialEq, Eq)]
pub struct Waiting {
    /// Empty if unknown.
    pub commit: String,
    pub is_queued: bool,
    pub message: String,
}

#[must_use]
pub fn waiting(fleet: &Fleet, name: &str, cluster: &str) -> Option<Waiting> {
    let (bundle, number) = (fleet.bundles().get(name)?, fleet.clusters().get(cluster)?.number);
    let (assigned, goal) = (fleet.assigned(bundle, number), fleet.goal(bundle, number));
    if goal.is_some_and(|pair| pair.is_withheld()) || fleet.delivery().is_stray(bundle, number) {
        return None;
    }
    let is_queued = assigned == goal || is_ahead(bundle, number);
    let commit = match &bundle.rollout {
        _ if is_queued => {
            let queued = bundle
                .goals
                .queued()
                .as_ref()
                .filter(|queued| queued.goal.get(&number) != bundle.assigned().get(&number));
            queued?.commit.as_str()
        }
        Some(rollout) => rollout.commit.as_str(),
        None => bundle.past.last_commit().unwrap_or_default(),
    };
    let is_rollback = !is_queued && bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback);
    let is_stopped = !is_rollback && fleet.delivery().is_rejected(bundle, bundle.goals.wanted().0);
    let subject = if is_rollback { "A rollback" } else { "A newer release" };
    let state = if is_stopped { "was aborted or rolled back" } else { "is waiting for this cluster" };
    let id = if commit.is_empty() { String::new() } else { format!(" (commit {commit:.8})") };
    let flag = if is_queued { " --queued" } else { "" };
    let message = format!(
        "{subject}{id} {state}, and is not part of this comparison. `drover rollout diff \
         {name}{flag}` shows its changes, and `drover explain {cluster} {name}` why it waits."
    );
    Some(Waiting { commit: commit.into(), is_queued, message })
}

/// One wave that an approval releases, over all its groups.
#[derive(Debug)]
pub struct ReleasedWave {
    pub label: String,
    pub clusters: RoaringBitmap,
}

/// The approved wave, and those that follow it without another approval.
#[must_use]
pub fn released_waves(fleet: &Fleet, bundle: &Bundle, approved: u32) -> Vec<ReleasedWave> {
    let Some(rollout) = &bundle.rollout else { return Vec::new() };
    let released = WaveProgress::of(bundle, rollout).released_by(approved);
    let waves =
        by_wave(&wave_groups(fleet, bundle, &rollout.policy)).into_iter().filter(|(wave, _)| released.contains(wave));
    let describe = |(wave, members): (u32, RoaringBitmap)| ReleasedWave {
        label: wave_label(&rollout.policy, &WaveGroup { wave, group: String::new() }),
        clusters: members - &rollout.skipped.0,
    };
    waves.map(describe).collect()
}
