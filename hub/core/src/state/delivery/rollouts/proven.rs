//! Records for each cluster which content is proven, and which release it has missed.
//!
//! **Invariant:** content from a rollout that did not complete stays unproven, whichever rollout follows.

use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::backfill::GoalId;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::track_record::drop_needless_last_good;
use crate::state::delivery::rollouts::approvals::record_approvals;
use crate::state::rollout::{Rollout, State, Step};
use crate::state::{Bundle, ClusterId, Column, Delivery, Effect, PairId, Revision};

/// Call it before an unfinished rollout is replaced. The clusters that its waves have gone on without can still catch up.
pub(in crate::state::delivery) fn record_missed(bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.as_deref().filter(|last| last.is_in_progress() && !last.is_rollback) else {
        return;
    };
    let absent =
        (&last.deferred.0 & &last.passed.0) - &last.moved.0 - &last.skipped.0 - bundle.goals.relabels.clusters();
    let missed: RoaringBitmap = absent.into_iter().filter(|cluster| bundle.assigned().contains_key(cluster)).collect();
    bundle.proofs.missed.0 |= missed;
}

/// Content deployed before the bundle had a rollout policy counts as proven, unless a hub recovery found it.
pub(in crate::state::delivery) fn prove_assigned(bundle: &mut Bundle) {
    let trusted = bundle.assignments.pairs.iter().filter(|(cluster, _)| !bundle.proofs.unproven.contains(**cluster));
    let trusted: Column<PairId> = trusted.map(|(cluster, pair)| (*cluster, *pair)).collect();
    // A renamed bundle keeps the proofs that it has inherited.
    if trusted.iter().any(|(cluster, pair)| bundle.proofs.proven.get(cluster) != Some(pair)) {
        bundle.proofs.proven = trusted;
    }
}

/// Drops variants from `proven` that no cluster ran successfully, so that new clusters do not get them. This
/// happens when a rollout completes while all its clusters are offline.
pub(in crate::state::delivery) fn drop_unproven_variants(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.as_ref().filter(|last| last.state == State::Done && !last.is_rollback) else {
        return;
    };
    // The proofs of an inherited rollout are from the bundle's former name. After a force-push, they are from
    // an earlier rollout, whose variants no cluster need run any more.
    let mut candidates = bundle.goals.stage.iter().flat_map(|stage| &stage.candidates);
    let is_force_pushed =
        candidates.any(|one| one.is_force_pushed && last.revision.is_some_and(|id| one.revisions.contains(&id)));
    if last.entered.is_empty() || is_force_pushed && !has_completed(bundle, last) {
        return;
    }
    let variant = |pair: &PairId| handler.delivery.pairs.pair(*pair).map(|pair| pair.variant);
    let has_goal = |(cluster, pair): &(&ClusterId, &PairId)| bundle.assignments.pairs.get(cluster) == Some(*pair);
    let is_healthy = |(cluster, _): &(&ClusterId, &PairId)| {
        !last.unhealthy.contains_key(cluster) && !handler.membership.is_observing(**cluster)
    };
    let mut untried = handler.delivery.pairs.variants(bundle.proofs.proven.values().copied());
    for entry in bundle.proofs.proven.iter().filter(has_goal) {
        if untried.is_empty() {
            break;
        }
        if let Some(own) = variant(entry.1).filter(|own| untried.contains(own) && is_healthy(&entry)) {
            untried.remove(&own);
        }
    }
    if !untried.is_empty() {
        let proven =
            bundle.proofs.proven.iter().filter(|(_, pair)| variant(pair).is_some_and(|one| !untried.contains(&one)));
        bundle.proofs.proven = proven.map(|(cluster, pair)| (*cluster, *pair)).collect();
    }
    // The same holds for variables.
    let has_evidence = last.without_exempt(&last.moved.0).iter().any(|cluster| !last.unhealthy.contains_key(&cluster));
    if !has_evidence {
        for cluster in last.without_exempt(&bundle.proofs.missed.0) {
            bundle.proofs.proven.remove(&cluster);
        }
    }
}

/// Updates `proven` after rollout steps were applied.
pub(in crate::state::delivery) fn update_proven(bundle: &mut Bundle, steps: &[Step]) {
    if steps.contains(&Step::End) {
        mark_goal_proven(bundle);
    }
    if bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done) {
        let failed = steps.iter().filter_map(|step| if let Step::Fail(one) = step { Some(one) } else { None });
        failed.for_each(|one| unmark_proven(bundle, &one.0));
    }
}

/// Marks the goal of a completed rollout as proven. Skipped clusters do not count as having missed it.
fn mark_goal_proven(bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.clone() else { return };
    if !bundle.declaration.declared && !rollout.is_rollback && rollout.moved.is_empty() {
        // The removal has gone on without any of its clusters. Their receipts must still say what has passed or is withdrawn.
        return;
    }
    if rollout.is_rollback && bundle.goals.pinned.is_none() {
        // An automatic rollback proves nothing for the clusters that it did not update.
        let back = rollout.moved.0.iter().filter_map(|cluster| Some((cluster, *bundle.goals.in_force.get(&cluster)?)));
        // A cluster can return to content that was only Healthy there.
        let (proven, unproven): (Vec<_>, Vec<_>) =
            back.partition(|(cluster, pair)| match bundle.proofs.proven.get(cluster) {
                Some(proven) => proven == pair,
                None => bundle.past.revisions.is_empty(),
            });
        bundle.proofs.proven.extend(proven);
        bundle.proofs.unproven.0.extend(unproven.into_iter().map(|(cluster, _)| cluster));
    } else {
        let earlier = std::mem::replace(&mut bundle.proofs.proven, bundle.goals.in_force.clone());
        if rollout.is_rollback && !has_completed(bundle, &rollout) {
            // A rollback has no soak, so it cannot prove a revision whose own rollout was cut short.
            bundle.proofs.unproven.0 |= earlier.changed_set(&bundle.goals.in_force) & &rollout.moved.0;
        }
    }
    let has_succeeded = rollout.failed.is_empty() || !rollout.moved.0.is_subset(&rollout.failed.0);
    if let Some(id) = bundle.current_revision().map(|revision| revision.id)
        && has_succeeded
        && !rollout.is_rollback
    {
        // Without waves in Git, the rollout only stands in for them, so that a withdrawn release can be retried.
        let has_waves = bundle.goals.policy.is_some();
        record_approvals(bundle, id, has_waves.then_some(&*rollout));
        bundle.past.mark_completed(id);
        bundle.proofs.withdrawal = None;
    }
    let open: RoaringBitmap = bundle.proofs.unproven.0.iter().filter(|cluster| !bundle.has_goal(*cluster)).collect();
    if rollout.is_rollback {
        // The rollback did not wait for clusters that kept their content.
        for cluster in &bundle.proofs.unproven.0 - open {
            bundle.proofs.proven.remove(&cluster);
        }
    } else {
        bundle.proofs.unproven.0 = open;
    }
    for (cluster, pair) in &bundle.proofs.rejected_in {
        if bundle.proofs.proven.get(cluster) == Some(pair) {
            bundle.proofs.proven.remove(cluster);
        }
    }
    unmark_proven(bundle, &rollout.failed.0);
    if rollout.is_rollback {
        for cluster in bundle.proofs.track_record.failed_on(&bundle.proofs.proven) {
            bundle.proofs.proven.remove(&cluster);
        }
    }
    drop_needless_last_good(bundle);
    let missed = bundle.assignments.pairs.keys().copied().filter(|cluster| !bundle.has_goal(*cluster));
    let missed: RoaringBitmap =
        missed.filter(|cluster| bundle.goals.in_force.contains_key(cluster) && !rollout.is_ahead(*cluster)).collect();
    bundle.proofs.missed = Bits(missed - &rollout.skipped.0);
}

/// Failed content is not proven, even in a cluster that caught up after the last wave.
pub(in crate::state::delivery) fn unmark_proven(bundle: &mut Bundle, clusters: &RoaringBitmap) {
    for cluster in clusters {
        if bundle.proofs.proven.get(&cluster) == bundle.assignments.pairs.get(&cluster) {
            bundle.proofs.proven.remove(&cluster);
        }
    }
}

/// Makes the last completed revision besides `withdrawn` the proven one. Without one, new clusters wait for their wave.
pub(in crate::state::delivery) fn withdraw_completed(
    delivery: &mut Delivery,
    bundle: &mut Bundle,
    withdrawn: &[Digest],
) {
    withdrawn.iter().for_each(|id| bundle.past.unmark_completed(*id));
    let kept = bundle.past.revisions.completed().next().map(|revision| GoalId::Revision(revision.id));
    let pairs = kept.map(|id| delivery.retained_pairs(bundle, id)).unwrap_or_default();
    bundle.proofs.proven = pairs.into_iter().map(|(cluster, pair)| (cluster, delivery.pairs.intern(pair))).collect();
    bundle.proofs.missed.0.clear();
}

/// Call it when the automatic rollback of `failed` has begun. That rollout may only have brought a completed revision to
/// further clusters, as after a relabel. A cluster that has nothing to return to withdraws nothing from the others.
pub(super) fn withdraw_rolled_back(delivery: &mut Delivery, bundle: &mut Bundle, failed: &Rollout) {
    let mut clusters = failed.failed.0.clone();
    if !has_completed(bundle, failed) {
        clusters &= &failed.approval_scope.exempt.0;
    }
    let goes_back = |cluster: &ClusterId| bundle.goal().contains_key(cluster) && !bundle.has_goal(*cluster);
    let undone =
        clusters.iter().filter(goes_back).filter_map(|cluster| Some((cluster, delivery.assigned(bundle, cluster)?)));
    let undone = Vec::from_iter(undone);
    if undone.is_empty() {
        return;
    }
    let is_undone = |revision: &&Revision| {
        let pairs = delivery.retained_pairs(bundle, GoalId::Revision(revision.id));
        undone.iter().any(|(cluster, pair)| pairs.get(cluster) == Some(pair))
    };
    let withdrawn = Vec::from_iter(bundle.past.revisions.completed().take_while(is_undone).map(|revision| revision.id));
    if !withdrawn.is_empty() {
        withdraw_completed(delivery, bundle, &withdrawn);
        // This described the withdrawn revision, and the earlier one may predate the count of approvers.
        Arc::make_mut(&mut bundle.past.revisions).is_approved_by_people = false;
    }
}

fn has_completed(bundle: &Bundle, rollout: &Rollout) -> bool {
    bundle.past.revisions.completed().any(|revision| Some(revision.id) == rollout.revision)
}

/// Records the unproven clusters before a rollout is cut short. Its content is proven only in healthy clusters of
/// the groups that it has passed.
pub(in crate::state::delivery) fn record_unproven(bundle: &mut Bundle) {
    let unfinished = bundle.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_rollback);
    let Some(last) = unfinished.cloned() else { return };
    let unhealthy: RoaringBitmap = last.unhealthy.keys().copied().collect();
    bundle.proofs.unproven.0 -= &last.moved.0;
    bundle.proofs.unproven.0 |= (&last.moved.0 - &last.passed.0) | unhealthy;
}

/// Makes a rollout also wait for clusters that already have its goal from an unfinished rollout.
pub(in crate::state::delivery) fn adopt_unproven_clusters(bundle: &Bundle, rollout: &mut Rollout, now_millis: u64) {
    let has_goal = bundle.proofs.unproven.0.iter().filter(|cluster| bundle.has_goal(*cluster));
    let has_goal = has_goal.collect::<RoaringBitmap>() - &rollout.moved.0;
    let last = bundle.rollout.as_ref().filter(|last| !last.is_rollback);
    let since = |cluster: ClusterId| last.and_then(|last| last.unhealthy.get(&cluster).copied()).unwrap_or(now_millis);
    let (healthy, unhealthy): (Vec<u32>, Vec<u32>) = has_goal.iter().partition(|cluster| bundle.is_passing(*cluster));
    rollout.unhealthy.extend(unhealthy.into_iter().map(|cluster| (cluster, since(cluster))));
    rollout.healthy_since.extend(healthy.into_iter().map(|cluster| (cluster, now_millis)));
    if !has_goal.is_disjoint(&rollout.members.0) {
        // They soak as long as the other clusters of the group.
        rollout.soak_start = now_millis;
    }
    let breaking = bundle.with_effect(|effect| *effect == Effect::Breaks);
    for cluster in ((&bundle.reports.crashing().0 & &bundle.reports.installed().0) | breaking) & &has_goal {
        rollout.relapses.edit(|relapses| relapses.record_crashing(cluster, true, now_millis));
    }
    // What these clusters ran before is forgotten, so an automatic rollback gives them the proven revision.
    for cluster in &has_goal & &bundle.assignments.discovered.0 {
        rollout.previous_pairs.get_or_insert(cluster, None);
    }
    rollout.soaks.judged.0.extend(has_goal.iter().filter(|cluster| bundle.reports.verdicts().of(*cluster).is_some()));
    rollout.moved.0 |= has_goal;
}
