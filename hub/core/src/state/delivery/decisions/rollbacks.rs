//! The ceiling and the clusters of each kind of rollback. `target` chooses each cluster's content below that ceiling.
//!
//! | rollback | ceiling | clusters |
//! |---|---|---|
//! | by an operator | the named revision, or the newest one that undoes something | all |
//! | automatic | the revision before the failed one | those that the failed change has reached |
//! | of a dependent | the revision before the commit that its dependency gives up | those where it has that commit |

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::target::{Newcomers, Targets};
use super::{RollbackPlan, changes_to};
use crate::state::delivery::DeliveryView;
use crate::state::delivery::releases::without_revision::target_without_revision;
use crate::state::delivery::restores::recalled::has_lost_rollback;
use crate::state::delivery::rollouts::rollback::revision_with;
use crate::state::delivery::rollouts::rollback_target::failed_before;
use crate::state::delivery::rollouts::shared_commits::lasting_pairs;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, PairId, Revision, RollbackTarget};

fn staying(view: &DeliveryView<'_>, clusters: &RoaringBitmap) -> RoaringBitmap {
    let is_staying =
        |cluster: &ClusterId| view.membership.by_number(*cluster).is_some_and(|(_, known)| known.leaving.is_none());
    clusters.iter().filter(is_staying).collect()
}

fn declared(view: &DeliveryView<'_>, clusters: &RoaringBitmap) -> RoaringBitmap {
    let is_declared =
        |cluster: &ClusterId| view.membership.by_number(*cluster).is_some_and(|(_, known)| !known.is_undeclared());
    clusters.iter().filter(is_declared).collect()
}

/// The ceiling of `drover rollback` without `--to`.
pub(in crate::state::delivery) fn default_ceiling<'a>(
    view: &DeliveryView<'a>,
    bundle: &'a Bundle,
) -> Option<&'a Revision> {
    let current = bundle.current_revision().or(bundle.past.revisions.newest())?;
    let targets = Targets::of(view, bundle);
    let clusters = declared(view, &staying(view, &bundle.rollback_clusters()));
    let undoes_something = |revision: &Revision, cluster: ClusterId, pair: Pair| match view
        .delivery
        .assigned(bundle, cluster)
    {
        // The operator repeats a rollback that a restored hub has forgotten.
        Some(assigned) if bundle.may_be_rolled_back() => assigned == pair && bundle.proofs.gone_back.contains(cluster),
        Some(assigned) if has_lost_rollback(bundle) => assigned == pair,
        Some(assigned) => assigned != pair && !bundle.is_older_than(cluster, &revision.commit),
        None => !bundle.goals.in_force.contains_key(&cluster),
    };
    let mut walk = view.delivery.walk_revisions(bundle);
    walk.step_back_to(&current.id);
    // If every earlier revision has failed in the clusters, the answer names them.
    let mut failed = None;
    while let Some(revision) = walk.step_back() {
        for (cluster, pair) in walk.pairs().filter(|(cluster, _)| clusters.contains(*cluster)) {
            if !undoes_something(revision, cluster, pair) {
                continue;
            }
            if targets.is_good(revision, cluster, pair) {
                return Some(revision);
            }
            failed = failed.or(targets.standings.offers(&revision.id, cluster).then_some(revision));
        }
    }
    failed.or_else(|| bundle.past.revision_before_first_transfer())
}

/// An operator may name a withdrawn revision. It still reaches no cluster that it was not cleared for, or has failed in.
pub(in crate::state::delivery) fn manual(
    view: &DeliveryView<'_>,
    bundle: &Bundle,
    to: &Digest,
) -> Option<RollbackTarget> {
    let Some(ceiling) = bundle.past.revisions.get(to) else {
        return target_without_revision(view.delivery, bundle, to);
    };
    let delivery = view.delivery;
    let targets = Targets::of(view, bundle);
    let clusters = staying(view, &bundle.rollback_clusters());
    let declared = declared(view, &clusters);
    let content = targets.content(to, &declared);
    let cleared = targets.cleared_for(to, &content);
    let failed =
        failed_before(delivery, bundle, &Vec::from_iter(content.iter().map(|(cluster, pair)| (*cluster, *pair))));
    let gets_ceiling = |cluster: ClusterId| {
        content
            .get(&cluster)
            .is_some_and(|pair| cleared.contains(cluster) || delivery.assigned(bundle, cluster) == Some(*pair))
    };
    let others = declared.iter().filter(|cluster| !gets_ceiling(*cluster) || failed.contains(*cluster)).collect();
    let earlier = targets.newest_good(to, &others, Newcomers::FollowPeers, |_, _| true);

    let mut target = RollbackTarget::of(*to, ceiling.release, &ceiling.commit);
    for cluster in &clusters {
        let assigned = delivery.assigned(bundle, cluster);
        let is_uncleared = content.contains_key(&cluster) && !gets_ceiling(cluster);
        target.is_cleared_everywhere &= !is_uncleared;
        let origin = bundle.past.revision_before_first_transfer();
        let has_only_origin = is_uncleared && !earlier.contains_key(&cluster) && origin.is_some();
        let returns_to_origin = has_only_origin || !content.contains_key(&cluster) && bundle.past.is_origin(to);
        if returns_to_origin && bundle.past.was_installed_by_transfer(cluster) {
            // Its objects return to the bundle that had them then.
            if has_only_origin && let Some(origin) = origin {
                target.further_back.entry(origin.commit.clone()).or_default().insert(cluster);
            }
            continue;
        }
        let pair = match earlier.get(&cluster) {
            Some(found) if Some(found.pair) != assigned => {
                if assigned.is_some() && content.get(&cluster) != Some(&found.pair) {
                    target.further_back.entry(found.revision.commit.clone()).or_default().insert(cluster);
                }
                Some(found.pair)
            }
            // The goal has the ceiling, so that an operator can still retry the cluster.
            _ if gets_ceiling(cluster) => {
                target.spared.extend(failed.contains(cluster).then_some(cluster));
                content.get(&cluster).copied()
            }
            found => {
                let has_newer = if is_uncleared {
                    !bundle.is_older_than(cluster, &ceiling.commit)
                } else {
                    declared.contains(cluster) && bundle.goals.wanted().0.contains_key(&cluster)
                };
                target.unreached.extend(is_uncleared.then_some(cluster));
                target.stranded.extend((found.is_none() && assigned.is_some() && has_newer).then_some(cluster));
                assigned
            }
        };
        target.pairs.extend(pair.map(|pair| (cluster, pair)));
    }
    target.updated = with_newer_content(view, bundle, &target);
    keep_out_of_undone_commits(view, bundle, &mut target);
    Some(target)
}

/// A rollback updates no cluster to a commit that it takes out of another one, unless the operator has named that commit.
fn keep_out_of_undone_commits(view: &DeliveryView<'_>, bundle: &Bundle, target: &mut RollbackTarget) {
    if target.updated.is_empty() {
        return;
    }
    let assigned = |cluster: ClusterId| view.delivery.assigned(bundle, cluster);
    let going_back = target
        .pairs
        .iter()
        .filter(|(cluster, pair)| assigned(*cluster) != Some(*pair) && !target.updated.contains(*cluster));
    let undone: BTreeSet<&String> =
        going_back.filter_map(|(cluster, _)| bundle.assignments.commits.get(*cluster)).collect();
    let mut kept = RoaringBitmap::new();
    for (_, clusters) in target.further_back.iter_mut().filter(|(commit, _)| undone.contains(commit)) {
        kept |= &*clusters & &target.updated;
        *clusters -= &target.updated;
    }
    target.further_back.retain(|_, clusters| !clusters.is_empty());
    target.updated -= &kept;
    target.unreached |= &kept;
    for (cluster, pair) in target.pairs.iter_mut().filter(|(cluster, _)| kept.contains(*cluster)) {
        *pair = assigned(*cluster).unwrap_or(*pair);
    }
}

/// The clusters whose target is in no revision up to the one that they have.
fn with_newer_content(view: &DeliveryView<'_>, bundle: &Bundle, target: &RollbackTarget) -> RoaringBitmap {
    let mut behind = target.pairs.clone();
    behind.retain(|(cluster, _)| bundle.is_older_than(*cluster, &target.commit));
    let mut walk = view.delivery.walk_revisions(bundle);
    while let Some(revision) = walk.step_back().filter(|_| !behind.is_empty()) {
        behind.retain(|(cluster, pair)| {
            walk.pair(*cluster) != Some(*pair) || bundle.is_older_than(*cluster, &revision.commit)
        });
    }
    behind.into_iter().map(|(cluster, _)| cluster).collect()
}

/// What each cluster returns to when it gives up its assignment.
fn ways_back(
    (view, bundle): (&DeliveryView<'_>, &Bundle),
    ceiling: Option<&Revision>,
    clusters: &RoaringBitmap,
    newcomers: Newcomers,
    own: impl Fn(ClusterId) -> Option<PairId>,
) -> BTreeMap<ClusterId, Pair> {
    let delivery = view.delivery;
    let targets = Targets::of(view, bundle);
    let is_change = |cluster: ClusterId, pair: Pair| delivery.assigned(bundle, cluster) != Some(pair);
    let found = ceiling.map(|ceiling| targets.newest_good(&ceiling.id, clusters, newcomers, is_change));
    let found = found.unwrap_or_default();
    let mut pairs = BTreeMap::from_iter(found.iter().map(|(cluster, found)| (*cluster, found.pair)));
    // A rename copies the history, and the former name may have withdrawn a revision since.
    let own_name = bundle.past.revisions.iter().rev().take_while(|revision| revision.release != Digest::default());
    let own_name = BTreeSet::from_iter(own_name.map(|revision| revision.id));
    let mut differing = BTreeMap::new();
    // A recovered hub cannot send what only the cluster had.
    let stored = |cluster: ClusterId| delivery.pair_of(own(cluster)).filter(|pair| !delivery.lost.contains_key(pair));
    for (cluster, pair) in clusters.iter().filter_map(|cluster| Some((cluster, stored(cluster)?))) {
        match found.get(&cluster).filter(|found| own_name.contains(&found.revision.id)) {
            Some(found) if found.pair == pair => None,
            Some(_) => differing.insert(cluster, pair),
            None => pairs.insert(cluster, pair),
        };
    }
    // What a cluster ran before can be newer than every revision that the hub knows.
    pairs.extend(targets.without_revision(differing));
    pairs
}

/// `None` if no cluster has anything to return to, or `pauseAfterHooks` forbids it.
pub(in crate::state::delivery) fn automatic(view: &DeliveryView<'_>, bundle: &Bundle) -> Option<RollbackPlan> {
    let rollout = bundle.rollout.as_deref().filter(|_| !bundle.pauses_after_hook())?;
    let clusters = staying(view, &reached_by_failure(view, bundle, rollout)) - &bundle.goals.other_stages.0;
    let failed = bundle.current_revision().map(|revision| revision.id);
    let ceiling = bundle.past.revisions.iter().rev().skip_while(|revision| Some(revision.id) != failed).nth(1);
    // Such a site has already gone back, to a release that may be newer than any that the restored hub knows.
    let undone_before_restore = &bundle.reports.reverted().0 & &bundle.assignments.discovered.0;
    let returning = &clusters - undone_before_restore;
    let earlier =
        ways_back((view, bundle), ceiling, &returning, Newcomers::HaveNoTarget, |cluster| bundle.way_back(cluster));

    let mut plan = RollbackPlan::default();
    for cluster in &clusters {
        let assigned = view.delivery.assigned(bundle, cluster);
        let pair = earlier.get(&cluster).copied();
        if pair.is_none() && !bundle.past.was_installed_by_transfer(cluster) {
            // It keeps the failed content until there is a fix.
            plan.stranded.extend(assigned.is_some().then_some(cluster));
        } else if pair != assigned {
            plan.changes.insert(cluster, pair);
            // The site is back on what it ran, so a release that it had missed is an update like any other.
            let ran = view.delivery.pair_of(bundle.way_back(cluster));
            let has_missed = pair.zip(ran).is_some_and(|(target, ran)| target != ran);
            plan.updated.extend((has_missed && bundle.reports.reverted().contains(cluster)).then_some(cluster));
        }
    }
    let (cluster, pair) = plan.changes.first_key_value()?;
    let completed = || bundle.past.revisions.completed().next().map(|revision| revision.id);
    let superseded = || bundle.past.rollouts.iter().rev().find(|record| record.state == State::Running)?.revision;
    plan.revision = revision_with(view.delivery, bundle, *cluster, *pair).or_else(completed).or_else(superseded);
    let relabelled = bundle.assignments.pairs.key_set() & &bundle.goals.other_stages.0;
    plan.changes.extend(relabelled.iter().map(|cluster| (cluster, None)));
    Some(plan)
}

/// That leaves out the clusters with an earlier release that is still waiting for an approval, say.
fn reached_by_failure(view: &DeliveryView<'_>, bundle: &Bundle, rollout: &Rollout) -> RoaringBitmap {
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
    (rollout.previous_pairs.key_set() | &rollout.moved.0).into_iter().filter(has_change).chain(failed).collect()
}

/// `None` if the dependency's rollback leaves no cluster with a part that can follow it.
pub(in crate::state::delivery) fn dependent(
    view: &DeliveryView<'_>,
    bundle: &Bundle,
    dependency: &Bundle,
) -> Option<RollbackPlan> {
    let shared = Vec::from_iter(bundle.past.changes.shared_with(&dependency.past.changes));
    let is_shared = |index: usize| shared.iter().any(|shared| shared.own == index);
    let mut plan = RollbackPlan::default();
    // By the index of the change that they give up.
    let mut following: BTreeMap<usize, RoaringBitmap> = BTreeMap::new();
    for (&cluster, &pair) in lasting_pairs(bundle).iter().filter(|_| !shared.is_empty()) {
        let Some(split) = view.split_in(&shared, [bundle, dependency], cluster) else { continue };
        let finished = if bundle.rollout.is_some() { bundle.proofs.proven.get(&cluster).copied() } else { Some(pair) };
        let finished = finished.and_then(|pair| view.index_of_pair(bundle, cluster, pair)).unwrap_or_default();
        // No revision has a later change of its own without that part.
        if (split.own..=finished).all(|index| is_shared(index) || !bundle.past.changes.reaches(index, cluster)) {
            following.entry(split.own).or_default().insert(cluster);
            plan.shared_commit.get_or_insert_with(|| split.commit.into());
        }
    }
    plan.shared_commit.as_ref()?;
    plan.changes = changes_to(view.delivery, bundle, lasting_pairs(bundle));
    for (index, clusters) in following {
        let ceiling = bundle
            .past
            .revisions
            .iter()
            .rfind(|revision| bundle.past.changes.index_at(view.sources, &revision.commit) < index);
        let is_earlier = |cluster: ClusterId, pair: PairId| {
            view.index_of_way_back(bundle, cluster, pair).is_some_and(|own| own < index)
        };
        let own = |cluster: ClusterId| bundle.way_back(cluster).filter(|pair| is_earlier(cluster, *pair));
        let earlier = ways_back((view, bundle), ceiling, &clusters, Newcomers::FollowPeers, own);
        plan.stranded.extend(clusters.iter().filter(|cluster| !earlier.contains_key(cluster)));
        plan.changes.extend(earlier.into_iter().map(|(cluster, pair)| (cluster, Some(pair))));
    }
    Some(plan)
}
