//! Adopts what spokes report to a recovered hub, below level 12.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Pair;
use roaring::RoaringBitmap;

use crate::state::command::ResyncedCluster;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::bundle::adopt_guard;
use crate::state::delivery::garbage::used_pairs;
use crate::state::delivery::legacy::backfill::update_exemptions;
use crate::state::delivery::legacy::moves::withdraw_from_cluster;
use crate::state::delivery::legacy::proofs::adopt_unproven_clusters;
use crate::state::delivery::legacy::records::{forget_missing, suspect_rollbacks, suspect_round_trip};
use crate::state::delivery::legacy::rollouts::{start_next_rollout, tidy_bundle};
use crate::state::delivery::restores::resync::{
    adopt_assignment, assume_transfers, drop_rejected_goal, leaves_its_objects,
};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Cluster, ClusterId, PairId};

fn distrust_adopted(handler: &DeliveryHandler<'_>, name: &str, bundle: &mut Bundle, cluster: ClusterId) {
    if !handler.header.supports(Feature::Guarantees) || !bundle.assignments.pairs.contains_key(&cluster) {
        return;
    }
    let recorded = handler.delivery.bundles.get(name);
    let commit = recorded.and_then(|recorded| recorded.assignments.commits.get(cluster));
    // An assignment without a report may never have arrived.
    let had_arrived = recorded.is_some_and(|recorded| !recorded.reports.unconfirmed().contains_key(&cluster));
    if had_arrived && commit.is_some_and(|commit| bundle.is_older_than(cluster, commit)) {
        bundle.proofs.gone_back.0.insert(cluster);
    }
    // An observing cluster has applied nothing, so no rollout may wait for it.
    let only_observes = handler.header.supports(Feature::TrackRecords) && handler.membership.is_observing(cluster);
    if bundle.proofs.proven.get(&cluster) != bundle.assignments.pairs.get(&cluster) && !only_observes {
        bundle.proofs.unproven.0.insert(cluster);
    }
    // The recovered rollback or pin has ended since, and must not take the cluster back again.
    let newer = bundle
        .assignments
        .pairs
        .get(&cluster)
        .copied()
        .filter(|pair| !bundle.proofs.rejected_in.contains(&(cluster, *pair)));
    if let Some(pair) = newer.filter(|_| bundle.is_rolling_back() && !bundle.assignments.awaits_restore(cluster))
        && bundle.goals.in_force.insert(cluster, pair).is_some_and(|target| target != pair)
    {
        bundle.assignments.unrestored.insert(cluster, Some(pair));
    }
    let Some(mut rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback).cloned() else {
        return;
    };
    rollout.forget_assignment(cluster);
    if rollout.state != State::Done {
        adopt_unproven_clusters(bundle, &mut rollout, handler.header.clock_millis());
    }
    bundle.rollout = Some(Arc::new(rollout));
}

pub(super) fn confirm_after_recovery(bundle: &mut Bundle) {
    let mut lost = std::mem::take(&mut bundle.proofs.gone_back.0);
    lost &= bundle.goals.in_force.changed_keys(&bundle.assignments.pairs).collect::<RoaringBitmap>();
    let has_passed = |rollout: &&mut Arc<Rollout>| {
        let is_behind = rollout.state == State::Done || !lost.is_disjoint(&rollout.passed.0);
        !lost.is_empty() && is_behind && rollout.turns.is_stored() && !rollout.is_rollback
    };
    if let Some(rollout) = bundle.rollout.as_mut().filter(has_passed) {
        Arc::make_mut(rollout).return_to_first_wave();
    }
}

pub(in crate::state::delivery) fn forget_lost(handler: &mut DeliveryHandler<'_>) {
    if handler.delivery.lost.is_empty() {
        return;
    }
    if !handler.header.supports(Feature::Restores) {
        return forget_lost_marks(handler);
    }
    let mut used = used_pairs(handler.delivery);
    used.extend(
        handler.delivery.bundles.values().flat_map(|bundle| bundle.assignments.unrestored.values().flatten().copied()),
    );
    let is_used = |pair: &Pair| handler.delivery.pairs.number(pair).is_some_and(|number| used.contains(number));
    let unused: BTreeSet<Pair> = handler.delivery.lost.keys().filter(|pair| !is_used(pair)).copied().collect();
    handler.delivery.pairs.remove(&unused);
    for pair in &unused {
        handler.delivery.lost.remove(pair);
    }
}

pub(in crate::state::delivery) fn continue_cluster_removals(
    handler: &mut DeliveryHandler<'_>,
    moved: &mut BTreeSet<u32>,
) {
    if !handler.header.supports(Feature::TrackRecords) {
        return;
    }
    for cluster in handler.membership.clusters().values().filter(|cluster| leaves_its_objects(cluster)) {
        if handler.delivery.bundles.values().any(|bundle| bundle.assignments.discovered.contains(cluster.number)) {
            withdraw_from_cluster(handler, cluster, false, moved);
        }
    }
}

pub(in crate::state::delivery) fn apply_resync(
    handler: &mut DeliveryHandler<'_>,
    known: &Cluster,
    reported: &ResyncedCluster,
) {
    let number = known.number;
    let generation = known.generation.max(reported.generation);
    // Git may have declared the cluster again since the backup, so its removal waits for `drover hub resume`.
    let is_paused = handler.recovery.pending().is_some() && handler.header.supports(Feature::TrackRecords);
    let orphans_objects = leaves_its_objects(known) && !is_paused;
    for one in &reported.held {
        // Git may declare the bundle, but its source has not been published since the recovery.
        let is_unpublished =
            handler.sources.source_of(&one.bundle).is_some_and(|source| !handler.header.is_published(source));
        let is_new = !handler.delivery.bundles.contains_key(&one.bundle);
        let mut bundle = handler.delivery.bundle_or_new(&one.bundle);
        bundle.goals.stale |= is_new && is_unpublished;
        let run = one.run.map(|pair| handler.delivery.pairs.intern(pair));
        if let (Some(pair), Some(_)) = (one.run, one.objects) {
            handler.delivery.lost.insert(pair, one.objects);
        } else if let Some(pair) = one.run {
            handler.delivery.lost.remove(&pair);
        }
        let unrestored = bundle.assignments.unrestored.get(&number).copied();
        adopt_assignment(&mut bundle, number, run, one);
        bundle.assignments.unrestored.extend(unrestored.map(|pair| (number, pair)));
        handler.delivery.record_commits(&mut bundle, None, &[number].into());
        distrust_adopted(handler, &one.bundle, &mut bundle, number);
        suspect_round_trip(handler, &one.bundle, &mut bundle, number, generation - known.generation);
        drop_rejected_goal(&mut bundle, number);
        // This may have been the last cluster that was not known to be at the goal.
        adopt_guard(&mut bundle);
        // Transfers that were in progress before the recovery are unknown, so assume there was one.
        bundle.assignments.transferring.0.insert(number);
        if let Some(pair) = one.run {
            bundle.past.record_takeover(pair.variant, number);
        }
        if orphans_objects {
            bundle.release(number, generation + 1);
        }
        handler.delivery.bundles.insert(one.bundle.clone(), Arc::new(bundle));
    }
    for name in &reported.gone {
        let mut bundle = handler.delivery.bundle_or_new(name);
        bundle.mark_removed(number);
        drop_rejected_goal(&mut bundle, number);
        forget_missing(handler, &mut bundle, number);
        update_exemptions(handler.delivery, &mut bundle);
        if bundle.goals.queued.is_some() {
            // This may have been the last cluster that the rollback waited for.
            start_next_rollout(handler, &mut bundle);
        }
        handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        tidy_bundle(handler, name);
    }
    if reported.is_last && reported.generation > known.generation && handler.header.supports(Feature::ResyncTransfers) {
        assume_transfers(handler, known, |_| true);
        suspect_rollbacks(handler, known, reported.generation - known.generation);
    }
}

/// Below level 10, the pair outlives its mark. The leader repairs that with `RestoreFinding::LostBodies`.
fn forget_lost_marks(handler: &mut DeliveryHandler<'_>) {
    let named = handler.delivery.bundles.values().flat_map(|one| {
        one.assignments.pairs.values().chain(one.goals.in_force.values()).chain(one.assignments.applied.pairs())
    });
    let named: BTreeSet<PairId> = named.copied().collect();
    let used: BTreeSet<Pair> = named.into_iter().filter_map(|number| handler.delivery.pairs.pair(number)).collect();
    handler.delivery.lost =
        handler.delivery.lost.iter().filter(|(pair, _)| used.contains(pair)).map(|(a, b)| (*a, *b)).collect();
}
