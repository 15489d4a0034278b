//! Recovery of a hub from an older state: a backup, or the data of a single replica.
//!
//! Clusters may have newer assignments than the recovered state knows about. The hub therefore starts a new epoch, asks
//! each spoke for its assignments and adopts them.
//!
//! **Invariant:** nothing moves until an operator resumes the hub. After that, a cluster moves only once it has
//! resynchronized, and a bundle only once its source has been published again, because a stale goal would redeploy old
//! content.

mod evidence;

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Pair;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::{Bundle, Cluster, Fleet, Refused, Source, Suspensions, results, stored_text};
use crate::state::command::{ResyncedBundle, ResyncedCluster};

/// The epoch of a hub that was never recovered.
const FIRST_EPOCH: u64 = 1;

/// A recovery that no operator has resumed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    pub at_unix_millis: u64,
    /// The time of the recovered state.
    pub state_unix_millis: u64,
}

impl Fleet {
    /// Turns this state into that of a recovered hub.
    #[must_use]
    pub fn recovered(mut self, now_unix_millis: u64) -> Self {
        // A second recovery before a resume has no newer knowledge of the fleet.
        let state_unix_millis = self.recovery.as_ref().map_or(self.at_unix_millis, |before| before.state_unix_millis);
        // Use the time, so that two recoveries from the same state get different epochs.
        self.epoch = (self.epoch + 1).max(now_unix_millis / 1_000);
        self.at_unix_millis = self.at_unix_millis.max(now_unix_millis);
        self.revision += 1;
        self.staged = None;
        // The queued messages were probably delivered after this state was saved.
        self.notifications = super::notifications::Notifications::default();
        let stale = |name: &str, bundle: &Bundle| Bundle {
            stale: self.source_of(name).is_some(),
            stage: bundle.stage.as_deref().map(super::Stage::recovered),
            ..bundle.clone()
        };
        self.bundles =
            self.bundles.iter().map(|(name, bundle)| (name.clone(), Arc::new(stale(name, bundle)))).collect();
        self.recovery = Some(Recovery { at_unix_millis: now_unix_millis, state_unix_millis });
        self.append_audit(stored_text::HUB, stored_text::hub_recovered(state_unix_millis), "");
        self
    }

    /// Marks these variants and variable tables as lost. Lost variants are rendered again.
    #[must_use]
    pub fn with_lost_bodies(mut self, missing: &BTreeSet<Digest>) -> Self {
        self.mark_lost(missing);
        self
    }

    /// Those of `missing` that the hub can do without. A cluster's assignment is not among them, because only a resync says
    /// which objects it has.
    #[must_use]
    pub fn dispensable_bodies(&self, missing: &[Digest]) -> BTreeSet<Digest> {
        let mut bodies = self.variants();
        bodies.extend(self.pairs.iter().map(|pair| pair.variables).chain(self.revision_variables()));
        let assigned = self.bundles.values().flat_map(|bundle| bundle.assigned.values());
        for pair in assigned.filter_map(|number| self.pairs.pair(*number)) {
            bodies.remove(&pair.variables);
            if !self.lost.contains_key(&pair) {
                bodies.remove(&pair.variant);
            }
        }
        missing.iter().copied().filter(|digest| bodies.contains(digest)).collect()
    }

    pub(super) fn mark_lost(&mut self, missing: &BTreeSet<Digest>) {
        if missing.is_empty() {
            return;
        }
        // A pair that is lost already keeps the object list that its spokes reported.
        let lost = self.pairs.iter().filter(|pair| {
            missing.contains(&pair.variant) && !self.lost.contains_key(pair) || missing.contains(&pair.variables)
        });
        self.lost.extend(lost.map(|pair| (pair, None)).collect::<Vec<_>>());
        self.renderings =
            self.renderings.iter().filter(|(_, variant)| !missing.contains(*variant)).map(|(a, b)| (*a, *b)).collect();
        let forget = |bundle: &Bundle| {
            let mut bundle = bundle.clone();
            bundle.releases.iter_mut().for_each(|release| release.variants.retain(|one| !missing.contains(one)));
            Arc::make_mut(&mut bundle.revisions).drop_lost(missing);
            Arc::new(bundle)
        };
        self.bundles = self.bundles.iter().map(|(name, bundle)| (name.clone(), forget(bundle))).collect();
    }

    fn source_of(&self, bundle: &str) -> Option<&Source> {
        self.sources.get(bundle.split('/').next().unwrap_or_default())
    }

    #[must_use]
    pub fn was_recovered(&self) -> bool {
        self.epoch != FIRST_EPOCH
    }

    /// Whether a source has been published since the last recovery, if there was one.
    #[must_use]
    pub fn is_published(&self, source: &Source) -> bool {
        !self.was_recovered() || source.published_in == self.epoch
    }

    /// Whether the hub knows a cluster's assignments: it has resynchronized since the last recovery, if there was one.
    #[must_use]
    pub fn is_resynced(&self, cluster: &Cluster) -> bool {
        !self.was_recovered() || cluster.resynced_in == self.epoch
    }

    /// Whether a cluster reported that its assignment is applied and works. Reports from before a recovery do not count.
    #[must_use]
    pub fn is_healthy(&self, bundle: &Bundle, cluster: &Cluster) -> bool {
        self.is_resynced(cluster) && bundle.is_passing(cluster.number)
    }

    /// Enrolled clusters that have not resynchronized yet.
    pub fn unsynced(&self) -> impl Iterator<Item = &str> {
        let clusters = self.clusters.iter().filter(|(_, one)| one.key.is_some() && !self.is_resynced(one));
        clusters.map(|(name, _)| &**name)
    }

    /// Adopts the assignments that a spoke reported.
    pub(super) fn apply_resync(
        &mut self,
        reported: &ResyncedCluster,
        moved: &mut BTreeSet<u32>,
    ) -> Result<(), Refused> {
        let name = &reported.cluster;
        let known = self.clusters.get(name).ok_or_else(|| Refused::unknown("cluster", name))?.clone();
        if known.session != reported.session {
            return Err(Refused::Invalid(format!("cluster {name} is resynchronizing in a newer session")));
        }
        let (number, held) = (known.number, known.generation.max(reported.generation));
        let orphans_objects = known.leaving.as_ref().is_some_and(|leaving| !leaving.deletes_objects);
        for one in &reported.held {
            // Git may declare the bundle, but its source has not been published since the recovery.
            let is_unpublished = self.source_of(&one.bundle).is_some_and(|source| !self.is_published(source));
            let is_new = !self.bundles.contains_key(&one.bundle);
            let mut bundle = self.bundle_or_new(&one.bundle);
            bundle.stale |= is_new && is_unpublished;
            let run = one.run.map(|pair| self.pairs.intern(pair));
            if let (Some(pair), Some(_)) = (one.run, one.objects) {
                self.lost.insert(pair, one.objects);
            } else if let Some(pair) = one.run {
                self.lost.remove(&pair);
            }
            let unrestored = bundle.unrestored.get(&number).copied();
            bundle.adopt_assignment(number, run, one);
            bundle.unrestored.extend(unrestored.map(|pair| (number, pair)));
            self.record_commits(&mut bundle, None, &[number].into());
            self.distrust_adopted(&one.bundle, &mut bundle, number);
            bundle.drop_rejected_goal(number);
            // This may have been the last cluster that was not known to be at the goal.
            bundle.adopt_guard();
            // Transfers that were in progress before the recovery are unknown, so assume there was one.
            if self.supports(Feature::RecoveredTransfers) {
                bundle.transferring.0.insert(number);
            }
            if let Some(pair) = one.run.filter(|_| self.supports(Feature::Rollouts)) {
                bundle.record_takeover(pair.variant, number);
            }
            if orphans_objects {
                bundle.release(number, held + 1);
            }
            self.bundles.insert(one.bundle.clone(), Arc::new(bundle));
        }
        for name in &reported.gone {
            let mut bundle = self.bundle_or_new(name);
            bundle.mark_removed(number);
            bundle.drop_rejected_goal(number);
            self.forget_missing(&mut bundle, number);
            self.update_exemptions(&mut bundle);
            if bundle.queued.is_some() {
                // This may have been the last cluster that the rollback waited for.
                self.start_next_rollout(&mut bundle);
            }
            self.bundles.insert(name.clone(), Arc::new(bundle));
            self.tidy_bundle(name);
        }
        if reported.is_last && reported.generation > known.generation && self.supports(Feature::ResyncTransfers) {
            self.assume_transfers(&known);
            self.suspect_rollbacks(&known, reported.generation - known.generation);
        }
        if let Some(known) = self.clusters.get_mut(name).filter(|_| reported.is_last) {
            (known.resynced_in, known.generation) = (self.epoch, held);
            moved.insert(number);
        }
        Ok(())
    }

    /// For a cluster that got updates which the hub has forgotten. An assignment that equals the recovered one may have
    /// changed and changed back, so its bundle may still hold objects for another. The status is cleared so that the
    /// next report is stored even if it says the same, because only a report ends a transfer.
    fn assume_transfers(&mut self, cluster: &Cluster) {
        let names: Vec<String> = self.bundles_in(cluster).into_iter().map(str::to_owned).collect();
        for name in names {
            let Some(bundle) = self.bundles.get_mut(&name).map(Arc::make_mut) else { continue };
            bundle.transferring.0.insert(cluster.number);
            bundle.clear_status(cluster.number);
        }
    }

    pub(super) fn resume_after_recovery(&mut self) -> Result<String, Refused> {
        if self.recovery.take().is_none() {
            return Err(Refused::Invalid("the hub is not paused for recovery, so there is nothing to resume".into()));
        }
        let restart_timers = |bundle: &Arc<Bundle>| {
            let mut bundle = Arc::clone(bundle);
            if bundle.rollout.is_some() {
                let rollout = Arc::make_mut(&mut bundle).rollout.as_mut();
                rollout.into_iter().for_each(|one| Arc::make_mut(one).restart_timers(self.clock_millis));
            }
            bundle
        };
        self.bundles = self.bundles.iter().map(|(name, bundle)| (name.clone(), restart_timers(bundle))).collect();
        Ok(match self.unsynced().count() {
            0 => results::hub_resumed(),
            1 => results::hub_resumed_without_one(),
            count => results::hub_resumed_without(count),
        })
    }

    /// Drops the lost pairs that nothing refers to. A pair goes together with its mark: without the mark, backups and new
    /// replicas would wait for its variant.
    pub(super) fn forget_lost(&mut self) {
        if self.lost.is_empty() {
            return;
        }
        if !self.supports(Feature::Restores) {
            return self.forget_lost_marks();
        }
        let mut used = self.used_pairs();
        used.extend(self.bundles.values().flat_map(|bundle| bundle.unrestored.values().flatten()));
        let is_used = |pair: &Pair| self.pairs.number(pair).is_some_and(|number| used.contains(number));
        let unused: BTreeSet<Pair> = self.lost.keys().filter(|pair| !is_used(pair)).copied().collect();
        self.pairs.remove(&unused);
        for pair in &unused {
            self.lost.remove(pair);
        }
    }

    /// Below level 10, the pair outlives its mark. The leader repairs that with `RestoreFinding::LostBodies`.
    fn forget_lost_marks(&mut self) {
        let named = self
            .bundles
            .values()
            .flat_map(|one| one.assigned.values().chain(one.goal.values()).chain(one.applied.pairs()));
        let named: BTreeSet<u32> = named.copied().collect();
        let used: BTreeSet<Pair> = named.into_iter().filter_map(|number| self.pairs.pair(number)).collect();
        self.lost = self.lost.iter().filter(|(pair, _)| used.contains(pair)).map(|(a, b)| (*a, *b)).collect();
    }

    /// The suspensions to send to a spoke. `None` until a recovered hub is resumed: it may have forgotten some, and the
    /// spoke must keep honouring them.
    #[must_use]
    pub fn suspensions_to_send(&self, cluster: &str) -> Option<Suspensions> {
        self.recovery.is_none().then(|| self.suspensions_of(cluster))
    }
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
