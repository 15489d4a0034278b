//! Adopts the assignments that spokes report to a recovered hub. `state::recovery` has all steps of a recovery.
//!
//! Example: the backup says that `store-7` has `web` at pair 1, and `mailer`. Its spoke reports `web` at pair 2, and no
//! `mailer`. The hub stores both as they are, and sends nothing. Pair 2 may be taking objects over from another bundle, so
//! the hub assumes a transfer.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::state::command::{ResyncedBundle, ResyncedCluster};
use crate::state::delivery::assignments::cluster_changes::withdraw_from_cluster;
use crate::state::delivery::bundle::adopt_guard;
use crate::state::delivery::restores::evidence::{
    distrust_adopted, forget_missing, suspect_older, suspect_rollbacks, suspect_round_trip,
};
use crate::state::delivery::restores::recalled::{Found, expect_receipts};
use crate::state::delivery::rollouts::approvals::update_exemptions;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::{Bundle, Cluster, ClusterId, PairId};

impl DeliveryHandler<'_> {
    /// The clusters were not observed while the hub was paused.
    pub(in crate::state) fn restart_rollout_timers(&mut self) {
        let restart_timers = |bundle: &Arc<Bundle>| {
            let mut bundle = Arc::clone(bundle);
            if bundle.rollout.is_some() {
                let rollout = Arc::make_mut(&mut bundle).rollout.as_mut();
                rollout.into_iter().for_each(|one| Arc::make_mut(one).restart_timers(self.header.clock_millis()));
            }
            bundle
        };
        self.delivery.bundles =
            self.delivery.bundles.iter().map(|(name, bundle)| (name.clone(), restart_timers(bundle))).collect();
    }
}

/// Releases the bundles that leaving clusters reported while the hub was paused.
pub(in crate::state::delivery) fn continue_cluster_removals(
    handler: &mut DeliveryHandler<'_>,
    moved: &mut BTreeSet<u32>,
) {
    for cluster in handler.membership.clusters().values().filter(|cluster| leaves_its_objects(cluster)) {
        if handler.delivery.bundles.values().any(|bundle| bundle.assignments.discovered.contains(cluster.number)) {
            withdraw_from_cluster(handler, cluster, false, moved);
        }
    }
}

/// Adopts the assignments and receipts that the spoke of `known` reported.
pub(in crate::state::delivery) fn apply_resync(
    handler: &mut DeliveryHandler<'_>,
    known: &Cluster,
    reported: &ResyncedCluster,
) {
    let number = known.number;
    for one in &reported.held {
        adopt_held(handler, known, reported, one);
    }
    for name in &reported.gone {
        let mut bundle = handler.delivery.bundle_or_new(name);
        bundle.mark_removed(number);
        if bundle.is_rolling_back() && bundle.proofs.recalled().is_some_and(|recalled| recalled.stop.is_some()) {
            // A recalled rollback began with the assignments of the backup.
            bundle.goals.in_force.remove(&number);
        }
        drop_rejected_goal(&mut bundle, number);
        forget_missing(&mut bundle, number);
        update_exemptions(handler.delivery, &mut bundle);
        if bundle.goals.queued.is_some() {
            // This may have been the last cluster that the rollback waited for.
            start_next_rollout(handler, &mut bundle);
        }
        handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        tidy_bundle(handler, name);
    }
    let is_ahead = reported.generation > known.generation;
    if let Some(returned) = &reported.returned {
        for (name, receipt) in &returned.receipts {
            let Some(mut bundle) = handler.delivery.bundles.get(name).map(|known| Bundle::clone(known)) else {
                continue;
            };
            expect_receipts(handler, &mut bundle);
            Found { cluster: number, receipt, missing: &returned.missing }.adopt(handler, &mut bundle);
            drop_rejected_goal(&mut bundle, number);
            if is_ahead && bundle.assigned().contains_key(&number) {
                assume_transfer(&mut bundle, number);
            }
            handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        }
    }
    if reported.is_last && is_ahead {
        // Each new assignment comes with a receipt, so a bundle without a newer one has not changed.
        assume_transfers(handler, known, |bundle| must_guess(reported) || !bundle.assigned().contains_key(&number));
        if must_guess(reported) {
            suspect_rollbacks(handler, known, reported.generation - known.generation);
        }
    }
}

fn must_guess(reported: &ResyncedCluster) -> bool {
    reported.returned.as_ref().is_none_or(|returned| !returned.is_complete)
}

fn adopt_held(handler: &mut DeliveryHandler<'_>, known: &Cluster, reported: &ResyncedCluster, one: &ResyncedBundle) {
    let number = known.number;
    let generation = known.generation.max(reported.generation);
    // Git may declare the bundle, but its source has not been published since the recovery.
    let is_unpublished =
        handler.sources.source_of(&one.bundle).is_some_and(|source| !handler.header.is_published(source));
    let is_new = !handler.delivery.bundles.contains_key(&one.bundle);
    let mut bundle = handler.delivery.bundle_or_new(&one.bundle);
    bundle.goals.stale |= is_new && is_unpublished;
    expect_receipts(handler, &mut bundle);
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
    let receipt = reported.returned.as_ref().and_then(|returned| returned.receipts.get(&one.bundle));
    let has_passed = receipt.is_some_and(|receipt| receipt.cluster.passed == one.run);
    distrust_adopted(handler, &mut bundle, number, has_passed);
    if must_guess(reported) && run.is_some() {
        suspect_older(handler, &one.bundle, &mut bundle, number);
        suspect_round_trip(handler, &one.bundle, &mut bundle, number, generation - known.generation);
    }
    drop_rejected_goal(&mut bundle, number);
    // This may have been the last cluster that was not known to be at the goal.
    adopt_guard(&mut bundle);
    // Transfers that were in progress before the recovery are unknown, so assume there was one.
    bundle.assignments.transferring.0.insert(number);
    if let Some(pair) = one.run {
        bundle.past.record_takeover(pair.variant, number);
    }
    // Git may have declared the cluster again since the backup, so its removal waits for `drover hub resume`.
    if leaves_its_objects(known) && handler.recovery.pending().is_none() {
        bundle.release(number, generation + 1);
    }
    handler.delivery.bundles.insert(one.bundle.clone(), Arc::new(bundle));
}

/// For a cluster that got updates which the hub has forgotten.
pub(in crate::state::delivery) fn assume_transfers(
    handler: &mut DeliveryHandler<'_>,
    cluster: &Cluster,
    may_have_changed: impl Fn(&Bundle) -> bool,
) {
    let names: Vec<String> = handler.delivery.bundles_in(cluster).into_iter().map(str::to_owned).collect();
    for name in names {
        if handler.delivery.bundles.get(&name).is_some_and(|bundle| may_have_changed(bundle)) {
            handler.delivery.edit(&name, |bundle| assume_transfer(bundle, cluster.number));
        }
    }
}

/// An assignment that equals the recovered one may have changed and changed back, so its bundle may still hold objects
/// for another. The status is cleared so that the next report is stored even if it says the same, because only a report
/// ends a transfer.
fn assume_transfer(bundle: &mut Bundle, cluster: ClusterId) {
    bundle.assignments.transferring.0.insert(cluster);
    bundle.reports.clear_status(cluster);
}

pub(in crate::state::delivery) fn leaves_its_objects(cluster: &Cluster) -> bool {
    cluster.leaving.as_ref().is_some_and(|leaving| !leaving.deletes_objects)
}

/// During an automatic rollback, a cluster with nothing to return to has the failed pair as its goal. If it turns
/// out to run something else or nothing, for example after a replacement, it keeps that and does not get the failed
/// pair.
pub(in crate::state::delivery) fn drop_rejected_goal(bundle: &mut Bundle, cluster: ClusterId) {
    let is_rollback =
        bundle.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback) && bundle.goals.pinned.is_none();
    if is_rollback
        && bundle.goals.in_force.get(&cluster).is_some_and(|pair| bundle.proofs.rejected_in.contains(&(cluster, *pair)))
    {
        bundle.goals.in_force.remove(&cluster);
        bundle.goals.in_force.extend(bundle.assignments.pairs.get(&cluster).map(|pair| (cluster, *pair)));
    }
}

/// Adopts a cluster's own assignment. All its reports refer to that assignment, whatever their generation.
pub(in crate::state::delivery) fn adopt_assignment(
    bundle: &mut Bundle,
    cluster: ClusterId,
    run: Option<PairId>,
    reported: &ResyncedBundle,
) {
    bundle.mark_removed(cluster);
    match run {
        Some(pair) => {
            bundle.assignments.pairs.insert(cluster, pair);
        }
        None => {
            bundle.assignments.removing.0.insert(cluster);
        }
    }
    if reported.permit != proto_model::Permit::default() {
        bundle.assignments.permits.insert(cluster, reported.permit.clone());
    }
    bundle.assignments.discovered.0.insert(cluster);
}
