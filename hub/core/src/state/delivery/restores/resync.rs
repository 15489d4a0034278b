//! Adopts the assignments that spokes report to a recovered hub. `state::recovery` has all steps of a recovery.
//!
//! Example: the backup says that `store-7` has `web` at pair 1, and `mailer`. Its spoke reports `web` at pair 2, and no
//! `mailer`. The hub stores both as they are, and sends nothing. Pair 2 may be taking objects over from another bundle, so
//! the hub assumes a transfer.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;

use crate::state::command::{ResyncedBundle, ResyncedCluster};
use crate::state::delivery::DeliveryHandler;
use crate::state::{Bundle, Cluster, Stage};

impl DeliveryHandler<'_> {
    /// Keeps the goals of a recovered state from being assigned until their source is published again.
    pub(in crate::state) fn mark_goals_stale(&mut self) {
        let stale = |name: &str, bundle: &Bundle| Bundle {
            stale: self.sources.source_of(name).is_some(),
            stage: bundle.stage.as_deref().map(Stage::recovered),
            ..bundle.clone()
        };
        self.delivery.bundles =
            self.delivery.bundles.iter().map(|(name, bundle)| (name.clone(), Arc::new(stale(name, bundle)))).collect();
    }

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

    /// Releases the bundles that leaving clusters reported while the hub was paused.
    pub(in crate::state) fn continue_cluster_removals(&mut self, moved: &mut BTreeSet<u32>) {
        if !self.header.supports(Feature::TrackRecords) {
            return;
        }
        for cluster in self.membership.clusters().values().filter(|cluster| leaves_its_objects(cluster)) {
            if self.delivery.bundles.values().any(|bundle| bundle.discovered.contains(cluster.number)) {
                self.withdraw_from_cluster(cluster, false, moved);
            }
        }
    }

    /// Adopts the assignments that the spoke of `known` reported.
    pub(in crate::state) fn apply_resync(&mut self, known: &Cluster, reported: &ResyncedCluster) {
        let number = known.number;
        let generation = known.generation.max(reported.generation);
        // Git may have declared the cluster again since the backup, so its removal waits for `drover hub resume`.
        let is_paused = self.recovery.pending().is_some() && self.header.supports(Feature::TrackRecords);
        let orphans_objects = leaves_its_objects(known) && !is_paused;
        for one in &reported.held {
            // Git may declare the bundle, but its source has not been published since the recovery.
            let is_unpublished =
                self.sources.source_of(&one.bundle).is_some_and(|source| !self.header.is_published(source));
            let is_new = !self.delivery.bundles.contains_key(&one.bundle);
            let mut bundle = self.delivery.bundle_or_new(&one.bundle);
            bundle.stale |= is_new && is_unpublished;
            let run = one.run.map(|pair| self.delivery.pairs.intern(pair));
            if let (Some(pair), Some(_)) = (one.run, one.objects) {
                self.delivery.lost.insert(pair, one.objects);
            } else if let Some(pair) = one.run {
                self.delivery.lost.remove(&pair);
            }
            let unrestored = bundle.unrestored.get(&number).copied();
            bundle.adopt_assignment(number, run, one);
            bundle.unrestored.extend(unrestored.map(|pair| (number, pair)));
            self.delivery.record_commits(&mut bundle, None, &[number].into());
            self.distrust_adopted(&one.bundle, &mut bundle, number);
            self.suspect_round_trip(&one.bundle, &mut bundle, number, generation - known.generation);
            bundle.drop_rejected_goal(number);
            // This may have been the last cluster that was not known to be at the goal.
            bundle.adopt_guard();
            // Transfers that were in progress before the recovery are unknown, so assume there was one.
            if self.header.supports(Feature::RecoveredTransfers) {
                bundle.transferring.0.insert(number);
            }
            if let Some(pair) = one.run.filter(|_| self.header.supports(Feature::Rollouts)) {
                bundle.record_takeover(pair.variant, number);
            }
            if orphans_objects {
                bundle.release(number, generation + 1);
            }
            self.delivery.bundles.insert(one.bundle.clone(), Arc::new(bundle));
        }
        for name in &reported.gone {
            let mut bundle = self.delivery.bundle_or_new(name);
            bundle.mark_removed(number);
            bundle.drop_rejected_goal(number);
            self.forget_missing(&mut bundle, number);
            self.delivery.update_exemptions(&mut bundle);
            if bundle.queued.is_some() {
                // This may have been the last cluster that the rollback waited for.
                self.start_next_rollout(&mut bundle);
            }
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            self.tidy_bundle(name);
        }
        if reported.is_last && reported.generation > known.generation && self.header.supports(Feature::ResyncTransfers)
        {
            self.assume_transfers(known);
            self.suspect_rollbacks(known, reported.generation - known.generation);
        }
    }

    /// For a cluster that got updates which the hub has forgotten. An assignment that equals the recovered one may have
    /// changed and changed back, so its bundle may still hold objects for another. The status is cleared so that the
    /// next report is stored even if it says the same, because only a report ends a transfer.
    fn assume_transfers(&mut self, cluster: &Cluster) {
        let names: Vec<String> = self.delivery.bundles_in(cluster).into_iter().map(str::to_owned).collect();
        for name in names {
            let Some(bundle) = self.delivery.bundles.get_mut(&name).map(Arc::make_mut) else { continue };
            bundle.transferring.0.insert(cluster.number);
            bundle.clear_status(cluster.number);
        }
    }
}

fn leaves_its_objects(cluster: &Cluster) -> bool {
    cluster.leaving.as_ref().is_some_and(|leaving| !leaving.deletes_objects)
}

impl Bundle {
    /// During an automatic rollback, a cluster with nothing to return to has the failed pair as its goal. If it turns
    /// out to run something else or nothing, for example after a replacement, it keeps that and does not get the failed
    /// pair.
    fn drop_rejected_goal(&mut self, cluster: u32) {
        let is_rollback = self.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback) && self.pinned.is_none();
        if is_rollback && self.goal.get(&cluster).is_some_and(|pair| self.rejected_in.contains(&(cluster, *pair))) {
            self.goal.remove(&cluster);
            self.goal.extend(self.assigned.get(&cluster).map(|pair| (cluster, *pair)));
        }
    }

    /// Adopts a cluster's own assignment. All its reports refer to that assignment, whatever their generation.
    pub(super) fn adopt_assignment(&mut self, cluster: u32, run: Option<u32>, reported: &ResyncedBundle) {
        self.mark_removed(cluster);
        match run {
            Some(pair) => {
                self.assigned.insert(cluster, pair);
            }
            None => {
                self.removing.0.insert(cluster);
            }
        }
        if reported.permit != proto_model::Permit::default() {
            self.permits.insert(cluster, reported.permit.clone());
        }
        self.discovered.0.insert(cluster);
    }
}
