//! What each cluster gets in a rollback, below level 12.

use std::collections::{BTreeMap, BTreeSet};

use crate::feature::Feature;
use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryView;
use crate::state::delivery::decisions::{RollbackPlan, changes_to};
use crate::state::delivery::legacy::records::keeps_track_record;
use crate::state::delivery::releases::peers::Peers;
use crate::state::delivery::releases::revisions::{Goal, kept_during};
use crate::state::delivery::rollouts::rollback::revision_of;
use crate::state::delivery::rollouts::rollback_target::failed_before;
use crate::state::delivery::rollouts::shared_commits::lasting_pairs;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Delivery, PairId, Revision, RollbackTarget};

pub(super) fn automatic(view: &DeliveryView<'_>, next: &Bundle) -> Option<RollbackPlan> {
    let rollout = next.rollout.as_deref()?;
    if next.pauses_after_hook() {
        return None;
    }
    // A cluster with no previous content keeps the failed content until there is a fix.
    let mut goal = next.assignments.pairs.clone();
    let mut stranded = RoaringBitmap::new();
    let is_in_fleet = |cluster: &ClusterId| {
        !next.goals.is_in_other_stage(*cluster)
            && view.membership.by_number(*cluster).is_some_and(|(_, known)| known.leaving.is_none())
    };
    for cluster in reached_by_failure(view, next, rollout).iter().filter(is_in_fleet) {
        match way_back_after_failure(next, cluster) {
            Some(pair) => drop(goal.insert(cluster, pair)),
            None if next.past.was_installed_by_transfer(cluster) => drop(goal.remove(&cluster)),
            None => stranded.extend(goal.contains_key(&cluster).then_some(cluster)),
        }
    }
    if goal != next.assignments.pairs || !view.header.supports(Feature::Revisions) {
        let restored = rollout.turns.stored().and_then(|_| revision_of(view.delivery, next, &goal));
        for cluster in next.assignments.pairs.keys().filter(|cluster| next.goals.is_in_other_stage(**cluster)) {
            goal.remove(cluster);
        }
        let completed = next.past.revisions.completed().map(|revision| revision.id).next();
        let superseded = || next.past.rollouts.iter().rev().find(|record| record.state == State::Running)?.revision;
        let revision = restored.or(completed).or_else(superseded);
        let changes = changes_to(view.delivery, next, &goal);
        return Some(RollbackPlan { changes, stranded, revision, ..RollbackPlan::default() });
    }
    None
}

/// The clusters that have the change which failed. That leaves out those with an earlier release that is still waiting
/// for an approval, say. Below level 11, it is every cluster that an unfinished rollout has updated.
fn reached_by_failure(view: &DeliveryView<'_>, bundle: &Bundle, rollout: &Rollout) -> RoaringBitmap {
    let updated: RoaringBitmap = rollout.previous_pairs.keys().copied().collect();
    if !rollout.turns.is_stored() {
        return updated;
    }
    let failed = &rollout.failed.0 & &rollout.moved.0;
    let age = |commit: &str| bundle.past.changes.position(view.sources, commit);
    let commits: BTreeSet<&str> =
        failed.iter().filter_map(|cluster| bundle.assignments.commits.get(cluster)).map(String::as_str).collect();
    let first = commits.into_iter().map(age).min().unwrap_or_else(|| age(&rollout.commit));
    let older = bundle.assignments.commits.clusters_where(|commit| age(commit) < first);
    let has_change = |cluster: &ClusterId| match bundle.assignments.pairs.get(cluster) {
        Some(pair) => {
            !older.contains(*cluster) && bundle.proofs.proven.get(cluster) != Some(pair) && !rollout.is_ahead(*cluster)
        }
        None => rollout.moved.contains(*cluster),
    };
    (updated | &rollout.moved.0).into_iter().filter(has_change).chain(failed).collect()
}

fn way_back_after_failure(bundle: &Bundle, cluster: ClusterId) -> Option<PairId> {
    if keeps_track_record(bundle) {
        return bundle.way_back(cluster);
    }
    let before = bundle.rollout.as_ref().and_then(|rollout| *rollout.previous_pairs.get(&cluster)?);
    before
        .filter(|pair| !bundle.proofs.rejected_in.contains(&(cluster, *pair)))
        .or_else(|| bundle.proofs.proven.get(&cluster).copied())
}

/// The target for a release from before level 9.
pub(in crate::state::delivery) fn target_without_revision(
    delivery: &Delivery,
    bundle: &Bundle,
    to: &Digest,
) -> Option<RollbackTarget> {
    let release = bundle.past.retained_release(to)?;
    Some(RollbackTarget {
        pairs: delivery.rollback_pairs(bundle, release),
        ..RollbackTarget::of(*to, *to, &release.commit)
    })
}

pub(super) fn manual(view: &DeliveryView<'_>, bundle: &Bundle, to: &Digest) -> Option<RollbackTarget> {
    let Some(revision) = bundle.past.revisions.get(to) else {
        return target_without_revision(view.delivery, bundle, to);
    };
    let goal = view.delivery.goal_at(bundle, to)?;
    let earlier =
        goal.iter().filter(|_| !bundle.declaration.has_late_checks).map(|(cluster, (pair, _))| (*cluster, *pair));
    let newer = bundle.rollback_clusters().iter().filter(|cluster| !goal.contains_key(cluster)).collect();
    let peers = Peers::new(view.delivery, (bundle.goals.wanted().0, &newer), earlier);
    let cleared = cleared_for(view, bundle, revision, &goal);
    let mut unreached = RoaringBitmap::new();
    let mut pairs = Vec::new();
    let mut stranded = RoaringBitmap::new();
    for cluster in &bundle.rollback_clusters() {
        let Some((_, known)) = view.membership.by_number(cluster).filter(|(_, known)| known.leaving.is_none()) else {
            continue;
        };
        let wanted = view.delivery.pair_of(bundle.goals.wanted().0.get(&cluster).copied());
        let assigned = view.delivery.assigned(bundle, cluster);
        let restored = goal.get(&cluster).map(|(pair, _)| *pair).or_else(|| peers.earlier_pair(wanted?));
        let has_record = assigned.is_some() && keeps_track_record(bundle);
        let kept = || kept_during(view.delivery, bundle, to, cluster).filter(|_| has_record);
        let restored = restored.or_else(kept).filter(|_| !known.is_undeclared());
        // Its objects return to the bundle that had them then.
        if restored.is_none() && bundle.past.is_origin(to) && bundle.past.was_installed_by_transfer(cluster) {
            continue;
        }
        if restored.is_some()
            && restored != assigned
            && cleared.as_ref().is_some_and(|cleared| !cleared.contains(cluster))
        {
            unreached.insert(cluster);
            stranded
                .extend((assigned.is_some() && !bundle.is_older_than(cluster, &revision.commit)).then_some(cluster));
            let kept = assigned.or_else(|| view.delivery.pair_of(bundle.proofs.proven.get(&cluster).copied()));
            pairs.extend(kept.map(|pair| (cluster, pair)));
            continue;
        }
        if restored.is_none() && wanted.is_some() && assigned.is_some() && !known.is_undeclared() {
            stranded.insert(cluster);
        }
        pairs.extend(restored.or(assigned).map(|pair| (cluster, pair)));
    }
    Some(RollbackTarget {
        spared: failed_before(view.delivery, bundle, &pairs),
        is_cleared_everywhere: unreached.is_empty(),
        pairs,
        stranded,
        unreached,
        ..RollbackTarget::of(*to, revision.release, &revision.commit)
    })
}

/// The clusters in which the content of `target` has run or has passed their wave; `None` if that is all of them.
fn cleared_for(view: &DeliveryView<'_>, bundle: &Bundle, target: &Revision, goal: &Goal<'_>) -> Option<RoaringBitmap> {
    let current = bundle.rollout.as_ref().map(|rollout| view.rollout_record(bundle, rollout, 0));
    let rollouts_of = |id: Digest| {
        bundle
            .past
            .rollouts
            .iter()
            .chain(&current)
            .filter(move |record| record.revision == Some(id) && !record.is_rollback)
    };
    let has_completed = |id: Digest| {
        bundle.past.revisions.completed().any(|revision| revision.id == id)
            || rollouts_of(id).any(|record| record.state == State::Done && record.moved > 0)
    };
    let unapproved = &bundle.past.revisions.unapproved;
    if !view.header.supports(Feature::Guarantees) || has_completed(target.id) && !unapproved.contains_key(&target.id) {
        return None;
    }
    let mut cleared = RoaringBitmap::new();
    for revision in bundle.past.revisions.iter() {
        let is_complete = has_completed(revision.id);
        let reached = rollouts_of(revision.id).fold(RoaringBitmap::new(), |all, record| all | &record.reached.0);
        for (cluster, (pair, _)) in view.delivery.goal_at(bundle, &revision.id).into_iter().flatten() {
            let is_same = goal.get(&cluster).is_some_and(|(wanted, _)| *wanted == pair);
            let has_passed = is_complete && unapproved.get(&revision.id).is_none_or(|own| own.contains(cluster));
            cleared.extend((is_same && (has_passed || reached.contains(cluster))).then_some(cluster));
        }
    }
    Some(cleared)
}

pub(super) fn dependent(view: &DeliveryView<'_>, bundle: &Bundle, dependency: &Bundle) -> Option<RollbackPlan> {
    let WayBack { commit, pairs, stranded } = way_back_with(view, bundle, dependency)?;
    let mut changes = changes_to(view.delivery, bundle, lasting_pairs(bundle));
    changes.extend(pairs.into_iter().map(|(cluster, pair)| (cluster, Some(pair))));
    Some(RollbackPlan { changes, stranded, shared_commit: Some(commit), ..RollbackPlan::default() })
}

/// How a dependent follows a rollback.
#[derive(Default)]
struct WayBack {
    commit: String,
    pairs: BTreeMap<u32, Pair>,
    /// The clusters that have nothing to return to.
    stranded: RoaringBitmap,
}

/// `None` if the rollback of `leader` leaves no cluster with a part that can follow it.
fn way_back_with(view: &DeliveryView<'_>, bundle: &Bundle, leader: &Bundle) -> Option<WayBack> {
    let shared = Vec::from_iter(bundle.past.changes.shared_with(&leader.past.changes));
    let mut way_back: Option<WayBack> = None;
    let mut completed = BTreeMap::new();
    for (&cluster, &pair) in lasting_pairs(bundle).iter().filter(|_| !shared.is_empty()) {
        let Some(split) = view.split_in(&shared, [bundle, leader], cluster) else { continue };
        let is_shared = |index: usize| shared.iter().any(|shared| shared.own == index);
        let finished = if bundle.rollout.is_some() { bundle.proofs.proven.get(&cluster).copied() } else { Some(pair) };
        let finished = finished.and_then(|pair| view.index_of_pair(bundle, cluster, pair)).unwrap_or_default();
        if (split.own..=finished).any(|index| !is_shared(index) && bundle.past.changes.reaches(index, cluster)) {
            continue;
        }
        let is_earlier = |pair: &PairId| view.index_of_pair(bundle, cluster, *pair).is_some_and(|own| own < split.own);
        let earlier = view.delivery.pair_of(bundle.way_back(cluster).filter(is_earlier)).or_else(|| {
            completed
                .entry(split.own)
                .or_insert_with(|| completed_before(view, bundle, split.own))
                .get(&cluster)
                .copied()
        });
        let way_back = way_back.get_or_insert_with(|| WayBack { commit: split.commit.into(), ..WayBack::default() });
        way_back.pairs.extend(earlier.map(|pair| (cluster, pair)));
        way_back.stranded.extend(earlier.is_none().then_some(cluster));
    }
    way_back
}

/// The pairs that an operator's rollback to the last completed revision before a change would restore.
fn completed_before(view: &DeliveryView<'_>, bundle: &Bundle, index: usize) -> BTreeMap<u32, Pair> {
    let mut completed = bundle.past.revisions.completed();
    let revision = completed.find(|revision| bundle.past.changes.index_at(view.sources, &revision.commit) < index);
    let Some(target) = revision.and_then(|revision| manual(view, bundle, &revision.id)) else {
        return BTreeMap::new();
    };
    let kept = target.stranded | target.unreached | target.spared;
    target.pairs.into_iter().filter(|(cluster, _)| !kept.contains(*cluster)).collect()
}
