//! What a recovered hub may conclude from the assignments that it finds in clusters. From level 10.
//!
//! Soaks, aborts and pins since the backup are forgotten. A spoke reports only what it runs, and how often its
//! assignments have changed. With a backup taken at release 2, and release 4 in Git:
//!
//! | the cluster runs | changes since the backup | conclusion |
//! |---|---|---|
//! | 4 | any | unproven: its soak starts again |
//! | 3 | 1 or 2 | it has not had 4 yet |
//! | 3 | 3 or more | it may have gone back from 4 |
//! | 2 | 2 or more | it may have gone back from 4 |
//! | 1 | any | it has gone back |

use std::sync::Arc;

use hub_desired::feature::Feature;
use roaring::RoaringBitmap;

use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Cluster};

/// The changes that it takes to get a release and to lose it again.
const ROUND_TRIP_CHANGES: u64 = 2;

impl DeliveryView<'_> {
    /// Whether a later stage that has promoted nothing since the recovery still knows what its clusters run: none has
    /// reported anything but what the backup says, and one is healthy on the proven revision. From level 11.
    pub(in crate::state::delivery) fn has_confirmed_backup(&self, bundle: &Bundle) -> bool {
        let runs_proven = |(cluster, pair): (&u32, &u32)| {
            bundle.assigned.get(cluster) == Some(pair)
                && self.membership.by_number(*cluster).is_some_and(|(_, known)| self.is_healthy(bundle, known))
        };
        bundle.stale
            && self.header.supports(Feature::TrackRecords)
            && bundle.published_goal().is_some()
            && bundle.discovered.is_empty()
            && !bundle.is_rolling_back()
            && bundle.proven.iter().any(runs_proven)
    }

    pub(in crate::state) fn newcomers_before_promotion(&self, bundle: &Bundle) -> RoaringBitmap {
        if !self.has_confirmed_backup(bundle) {
            return RoaringBitmap::new();
        }
        let is_new =
            |cluster: &u32| !bundle.assigned.contains_key(cluster) && bundle.latest_goal().contains_key(cluster);
        bundle.goal.changed_keys(&bundle.assigned).filter(is_new).collect()
    }
}

impl DeliveryHandler<'_> {
    /// `bundle` has adopted the cluster's assignment, and is not stored yet.
    pub(super) fn distrust_adopted(&self, name: &str, bundle: &mut Bundle, cluster: u32) {
        if !self.header.supports(Feature::Guarantees) || !bundle.assigned.contains_key(&cluster) {
            return;
        }
        let recorded = self.delivery.bundles.get(name);
        let commit = recorded.and_then(|recorded| recorded.commits.get(cluster));
        // An assignment without a report may never have arrived.
        let had_arrived = recorded.is_some_and(|recorded| !recorded.unconfirmed.contains_key(&cluster));
        if had_arrived && commit.is_some_and(|commit| bundle.is_older_than(cluster, commit)) {
            bundle.gone_back.0.insert(cluster);
        }
        // An observing cluster has applied nothing, so no rollout may wait for it.
        let only_observes = self.header.supports(Feature::TrackRecords) && self.membership.is_observing(cluster);
        if bundle.proven.get(&cluster) != bundle.assigned.get(&cluster) && !only_observes {
            bundle.unproven.0.insert(cluster);
        }
        // The recovered rollback or pin has ended since, and must not take the cluster back again.
        let newer =
            bundle.assigned.get(&cluster).copied().filter(|pair| !bundle.rejected_in.contains(&(cluster, *pair)));
        if let Some(pair) = newer.filter(|_| bundle.is_rolling_back() && !bundle.awaits_restore(cluster))
            && bundle.goal.insert(cluster, pair).is_some_and(|target| target != pair)
        {
            bundle.unrestored.insert(cluster, Some(pair));
        }
        let Some(mut rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback).cloned() else {
            return;
        };
        rollout.forget_assignment(cluster);
        if rollout.state != State::Done {
            bundle.adopt_unproven_clusters(&mut rollout, self.header.clock_millis());
        }
        bundle.rollout = Some(Arc::new(rollout));
    }

    /// An assignment that has changed and come back can differ from the backup in its permit alone. From level 11.
    pub(super) fn suspect_round_trip(&self, name: &str, bundle: &mut Bundle, cluster: u32, forgotten_changes: u64) {
        let recorded = self.delivery.bundles.get(name).and_then(|recorded| recorded.assigned.get(&cluster));
        let is_back = recorded.is_some() && recorded == bundle.assigned.get(&cluster);
        if is_back && bundle.keeps_track_record() {
            bundle.suspect_rollback(cluster, forgotten_changes);
        }
    }

    /// A cluster that has lost the bundle counts for nothing in the rollout until it is assigned the goal again.
    pub(in crate::state::delivery) fn forget_missing(&self, bundle: &mut Bundle, cluster: u32) {
        let is_wanted = self.header.supports(Feature::Guarantees) && bundle.goal.contains_key(&cluster);
        if let Some(rollout) = bundle.rollout.as_mut().filter(|_| is_wanted) {
            Arc::make_mut(rollout).forget_assignment(cluster);
        }
    }

    /// Finds the commits of adopted assignments, once the bundle has the revision that they are from.
    pub(in crate::state::delivery) fn identify_adopted(&self, bundle: &mut Bundle) {
        if self.header.supports(Feature::Guarantees) && !bundle.discovered.is_empty() {
            let unknown = &bundle.discovered.0 - bundle.commits.clusters();
            self.delivery.record_commits(bundle, None, &unknown);
        }
    }

    /// Marks the bundles that the cluster's forgotten changes may have rolled back.
    pub(super) fn suspect_rollbacks(&mut self, cluster: &Cluster, forgotten_changes: u64) {
        if !self.header.supports(Feature::Guarantees) {
            return;
        }
        let names: Vec<String> = self.delivery.bundles_in(cluster).into_iter().map(str::to_owned).collect();
        for name in names {
            let Some(bundle) = self.delivery.bundles.get_mut(&name).map(Arc::make_mut) else { continue };
            let explained = u64::from(bundle.discovered.contains(cluster.number));
            bundle.suspect_rollback(cluster.number, forgotten_changes.saturating_sub(explained));
        }
    }
}

impl Rollout {
    pub(in crate::state::delivery) fn forget_assignment(&mut self, cluster: u32) {
        self.moved.0.remove(cluster);
        self.unhealthy.remove(&cluster);
        self.healthy_since.remove(&cluster);
        self.blocked.0.remove(cluster);
    }
}

impl Bundle {
    fn suspect_rollback(&mut self, cluster: u32, unexplained_changes: u64) {
        // A cluster that returns after the rollout has ended is merely behind.
        let is_decided = !self.stale && self.missed.contains(cluster);
        if unexplained_changes >= ROUND_TRIP_CHANGES && !is_decided {
            self.gone_back.0.insert(cluster);
        }
    }

    /// Whether the goal may be a release that was rolled back before a hub recovery.
    #[must_use]
    pub fn may_be_rolled_back(&self) -> bool {
        let would_update = |cluster: u32| self.goal.contains_key(&cluster) && !self.has_goal(cluster);
        let is_forward = self.rollout.as_ref().is_some_and(|rollout| !rollout.is_rollback);
        is_forward && !self.stale && self.gone_back.0.iter().any(would_update)
    }

    /// Ends that hold. A wave in which a cluster has lost the release since is no evidence for the later ones.
    pub(in crate::state::delivery) fn confirm_after_recovery(&mut self) {
        let mut lost = std::mem::take(&mut self.gone_back.0);
        lost &= self.goal.changed_keys(&self.assigned).collect::<RoaringBitmap>();
        let has_passed = |rollout: &&mut Arc<Rollout>| {
            let is_behind = rollout.state == State::Done || !lost.is_disjoint(&rollout.passed.0);
            !lost.is_empty() && is_behind && rollout.turns.is_some() && !rollout.is_rollback
        };
        if let Some(rollout) = self.rollout.as_mut().filter(has_passed) {
            Arc::make_mut(rollout).return_to_first_wave();
        }
    }

    /// Only the first goal after a recovery can be one that was rolled back. `before` lacks the new goal.
    pub(in crate::state::delivery) fn follow_new_goal_after_recovery(&mut self, before: Option<&Self>) {
        if let Some(before) = before.filter(|before| !before.stale && !before.gone_back.is_empty()) {
            for cluster in before.wanted().0.changed_keys(&self.goal) {
                self.gone_back.0.remove(cluster);
            }
        }
    }
}
