//! Finds the clusters that got a later commit only after Git had reverted an earlier one.
//!
//! Other commits can lie between a commit and its revert, so only the objects show it. A commit that has had a rollout has a
//! revision to compare, one that was only queued has a release, and one that a stage left out has those of an earlier stage.

use std::collections::BTreeMap;

use hub_core::planner::RevertFinder;
use hub_core::state::backfill::GoalId;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, Release, RolloutRecord};
use hub_desired::goal::Pair;
use roaring::RoaringBitmap;

use super::StatusSource;
use super::commit_bundle::Position;
use super::rollout_stop::records;
use crate::limits;

/// Each cluster's content before the commit, with it, and in a later rollout.
type Contents = [BTreeMap<u32, Pair>; 3];

/// Those of `clusters` whose first release since the commit lacks one of its changes.
pub(super) fn reached_after_revert(
    fleet: &Fleet,
    replica: &impl StatusSource,
    position: &Position<'_>,
    bundle: &Bundle,
    clusters: &RoaringBitmap,
) -> RoaringBitmap {
    if is_forgotten_revert(position, bundle) {
        return clusters.clone();
    }
    let mut finder = RevertFinder::default();
    let mut undone = |[before, changed, next]: Contents| -> RoaringBitmap {
        let pairs = |cluster: &u32| Some([*before.get(cluster)?, *changed.get(cluster)?, *next.get(cluster)?]);
        changed.keys().filter(|cluster| pairs(cluster).is_some_and(|pairs| finder.undoes(replica, pairs))).collect()
    };
    let mut unreached = clusters.clone();
    let mut found = RoaringBitmap::new();
    for record in
        records(fleet, bundle).iter().filter(|record| !record.is_rollback && position.is_included_in(&record.commit))
    {
        let reached = if record.state == State::Done { unreached.clone() } else { &unreached & &record.reached.0 };
        unreached -= &reached;
        if reached.is_empty() || !position.is_before(&record.commit) {
            continue;
        }
        if let Some(own) = contents(fleet, position, bundle, record) {
            found |= undone(own) & reached;
        } else if bundle.changes.was_taken_back(position.head()).is_some() {
            let is_in_record = |commit: &str| position.is_included_in(commit) && includes(position, record, commit);
            found |= bundle.changes.with_variables_back(position.head(), is_in_record, &reached);
            let mut earlier = fleet.delivery().earlier_stages(bundle).filter_map(|name| fleet.bundles().get(name));
            if earlier
                .find_map(|stage| contents(fleet, position, stage, record))
                .is_some_and(|theirs| !undone(theirs).is_empty())
            {
                found |= reached;
            }
        }
    }
    found
}

/// Whether the commit was reverted so long ago that nothing shows whether it had arrived.
fn is_forgotten_revert(position: &Position<'_>, bundle: &Bundle) -> bool {
    bundle.reverted_changes.len() >= limits::RELEASES_KEPT
        && bundle.reverted_changes.iter().all(|change| position.is_before(&change.commit))
        && bundle.changes.was_taken_back(position.head()) == Some(true)
        && bundle.revisions.completed().all(|revision| revision.commit != position.head())
}

/// Whether the commit changed the bundle so many releases ago that a rollback or a revert of it would not show.
pub(super) fn is_forgotten(fleet: &Fleet, position: &Position<'_>, bundle: &Bundle) -> bool {
    let own = position.head();
    let lacks_rollout = |bundle: &Bundle| {
        bundle.history.len() >= limits::RELEASES_KEPT
            && bundle.history.iter().all(|one| one.is_rollback || position.is_before(&one.commit))
    };
    let lacks_release = |bundle: &Bundle| {
        bundle.releases.len() >= limits::RELEASES_KEPT
            && bundle.releases.front().is_some_and(|one| position.is_included_in(&one.commit))
    };
    let earlier = fleet.delivery().earlier_stages(bundle).filter_map(|name| fleet.bundles().get(name));
    let mut stages = earlier.map(|stage| &**stage).chain([bundle]);
    stages.any(|stage| lacks_rollout(stage) || lacks_release(stage))
        && bundle.changes.was_taken_back(own).is_some()
        && bundle.changes.last_commit() != Some(own)
        && bundle.revisions.completed().all(|revision| revision.commit != own)
        && records(fleet, bundle).iter().all(|record| record.commit != own)
}

fn includes(position: &Position<'_>, record: &RolloutRecord, commit: &str) -> bool {
    position.source.heads.iter().rev().skip_while(|head| **head != record.commit).any(|head| head == commit)
}

fn contents(fleet: &Fleet, position: &Position<'_>, bundle: &Bundle, next: &RolloutRecord) -> Option<Contents> {
    let around = |commits: Vec<&str>| {
        let own = commits.iter().position(|commit| *commit == position.head())?;
        Some([own.checked_sub(1)?, own, commits.iter().rposition(|commit| includes(position, next, commit))?])
    };
    if let Some(places) = around(bundle.revisions.iter().map(|revision| &*revision.commit).collect()) {
        let pairs = |at: usize| {
            Some(fleet.delivery().retained_pairs(bundle, GoalId::Revision(bundle.revisions.iter().nth(at)?.id)))
        };
        return Some(places.map(|at| pairs(at).unwrap_or_default()));
    }
    let places = around(bundle.releases.iter().map(|release| &*release.commit).collect())?;
    Some(places.map(|at| bundle.releases.get(at).map(|release| pairs_of(fleet, bundle, release)).unwrap_or_default()))
}

/// A release has no variables, so the assigned ones stand in.
fn pairs_of(fleet: &Fleet, bundle: &Bundle, release: &Release) -> BTreeMap<u32, Pair> {
    let variants =
        release.clusters.iter().flat_map(|(variant, clusters)| clusters.0.iter().map(|cluster| (cluster, *variant)));
    let pairs =
        variants.filter_map(|(cluster, variant)| Some((cluster, Pair { variant, ..fleet.assigned(bundle, cluster)? })));
    pairs.filter(|(_, pair)| !pair.is_withheld()).collect()
}
