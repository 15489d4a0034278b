//! What a recovered hub may conclude from the assignments that it finds in clusters.
//!
//! A spoke without receipts reports only what it runs, and how often its assignments have changed, so the hub has to guess.
//! With a backup taken at release 2, and release 4 in Git:
//!
//! | the cluster runs | changes since the backup | conclusion |
//! |---|---|---|
//! | 4 | any | unproven: its soak starts again |
//! | 3 | 1 or 2 | it has not had 4 yet |
//! | 3 | 3 or more | it may have gone back from 4 |
//! | 2 | 2 or more | it may have gone back from 4 |
//! | 1 | any | it has gone back |

use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::state::delivery::rollouts::proven::adopt_unproven_clusters;
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Cluster, ClusterId, PairId};

/// The changes that it takes to get a release and to lose it again.
const ROUND_TRIP_CHANGES: u64 = 2;

impl DeliveryView<'_> {
    /// Whether a later stage that has promoted nothing since the recovery still knows what its clusters run: none has
    /// reported anything but what the backup says, and one is healthy on the proven revision.
    pub(in crate::state::delivery) fn has_confirmed_backup(&self, bundle: &Bundle) -> bool {
        let runs_proven = |(cluster, pair): (&ClusterId, &PairId)| {
            bundle.assignments.pairs.get(cluster) == Some(pair)
                && self.membership.by_number(*cluster).is_some_and(|(_, known)| self.is_healthy(bundle, known))
        };
        bundle.goals.stale
            && bundle.published_goal().is_some()
            && bundle.assignments.discovered.is_empty()
            && !bundle.is_rolling_back()
            && bundle.proofs.proven.iter().any(runs_proven)
    }

    pub(in crate::state) fn newcomers_before_promotion(&self, bundle: &Bundle) -> RoaringBitmap {
        if !self.has_confirmed_backup(bundle) {
            let recalled = bundle.proofs.recalled.as_ref().filter(|_| self.recalled_commit(bundle).is_some());
            return recalled.map(|recalled| &recalled.newcomers.0 - bundle.assigned().key_set()).unwrap_or_default();
        }
        let is_new = |cluster: &ClusterId| {
            !bundle.assignments.pairs.contains_key(cluster) && bundle.goals.latest_goal().contains_key(cluster)
        };
        bundle.goals.in_force.changed_keys(&bundle.assignments.pairs).filter(is_new).collect()
    }
}

/// `bundle` has adopted the cluster's assignment, and is not stored yet.
pub(super) fn suspect_older(handler: &DeliveryHandler<'_>, name: &str, bundle: &mut Bundle, cluster: ClusterId) {
    let recorded = handler.delivery.bundles.get(name);
    let commit = recorded.and_then(|recorded| recorded.assignments.commits.get(cluster));
    // An assignment without a report may never have arrived.
    let had_arrived = recorded.is_some_and(|recorded| !recorded.reports.unconfirmed().contains_key(&cluster));
    if had_arrived && commit.is_some_and(|commit| bundle.is_older_than(cluster, commit)) {
        bundle.proofs.gone_back.0.insert(cluster);
    }
}

/// `bundle` has adopted the cluster's assignment. `has_passed`: by the cluster's receipt.
pub(super) fn distrust_adopted(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    cluster: ClusterId,
    has_passed: bool,
) {
    if !bundle.assignments.pairs.contains_key(&cluster) {
        return;
    }
    // An observing cluster has applied nothing, so no rollout may wait for it.
    if bundle.proofs.proven.get(&cluster) != bundle.assignments.pairs.get(&cluster)
        && !has_passed
        && !handler.membership.is_observing(cluster)
    {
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

/// An assignment that has changed and come back can differ from the backup in its permit alone.
pub(in crate::state::delivery) fn suspect_round_trip(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    cluster: ClusterId,
    forgotten_changes: u64,
) {
    let recorded = handler.delivery.bundles.get(name).and_then(|recorded| recorded.assignments.pairs.get(&cluster));
    let is_back = recorded.is_some() && recorded == bundle.assignments.pairs.get(&cluster);
    if is_back && bundle.rollout.is_some() {
        suspect_rollback(bundle, cluster, forgotten_changes);
    }
}

/// A cluster that has lost the bundle counts for nothing in the rollout until it is assigned the goal again.
pub(in crate::state::delivery) fn forget_missing(bundle: &mut Bundle, cluster: ClusterId) {
    let is_wanted = bundle.goals.in_force.contains_key(&cluster);
    if let Some(rollout) = bundle.rollout.as_mut().filter(|_| is_wanted) {
        Arc::make_mut(rollout).forget_assignment(cluster);
    }
}

/// Finds the commits of adopted assignments, once the bundle has the revision that they are from.
pub(in crate::state::delivery) fn identify_adopted(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    if !bundle.assignments.discovered.is_empty() {
        let unknown = &bundle.assignments.discovered.0 - bundle.assignments.commits.clusters();
        handler.delivery.record_commits(bundle, None, &unknown);
    }
}

/// Marks the bundles that the cluster's forgotten changes may have rolled back.
pub(in crate::state::delivery) fn suspect_rollbacks(
    handler: &mut DeliveryHandler<'_>,
    cluster: &Cluster,
    forgotten_changes: u64,
) {
    let names: Vec<String> = handler.delivery.bundles_in(cluster).into_iter().map(str::to_owned).collect();
    for name in names {
        let Some(bundle) = handler.delivery.bundles.get_mut(&name).map(Arc::make_mut) else { continue };
        let explained = u64::from(bundle.assignments.discovered.contains(cluster.number));
        suspect_rollback(bundle, cluster.number, forgotten_changes.saturating_sub(explained));
    }
}

impl Rollout {
    pub(in crate::state::delivery) fn forget_assignment(&mut self, cluster: ClusterId) {
        self.moved.0.remove(cluster);
        self.unhealthy.remove(&cluster);
        self.healthy_since.remove(&cluster);
        self.blocked.0.remove(cluster);
    }
}

impl Bundle {
    /// Whether the goal may be a release that was rolled back before a hub recovery.
    #[must_use]
    pub fn may_be_rolled_back(&self) -> bool {
        let would_update = |cluster: ClusterId| self.goals.in_force.contains_key(&cluster) && !self.has_goal(cluster);
        let is_forward = self.rollout.as_ref().is_some_and(|rollout| !rollout.is_rollback);
        is_forward && !self.goals.stale && self.proofs.gone_back.0.iter().any(would_update)
    }
}

fn suspect_rollback(bundle: &mut Bundle, cluster: ClusterId, unexplained_changes: u64) {
    // A cluster that returns after the rollout has ended is merely behind.
    let is_decided = !bundle.goals.stale && bundle.proofs.missed.contains(cluster);
    if unexplained_changes >= ROUND_TRIP_CHANGES && !is_decided {
        bundle.proofs.gone_back.0.insert(cluster);
    }
}

/// Ends that hold. A wave in which a cluster has lost the release since is no evidence for the later ones.
pub(in crate::state::delivery) fn confirm_after_recovery(bundle: &mut Bundle) {
    let mut lost = std::mem::take(&mut bundle.proofs.gone_back.0);
    lost &= bundle.goals.in_force.changed_set(&bundle.assignments.pairs);
    let has_passed = |rollout: &&mut Arc<Rollout>| {
        let is_behind = rollout.state == State::Done || !lost.is_disjoint(&rollout.passed.0);
        !lost.is_empty() && is_behind && !rollout.is_rollback
    };
    if let Some(rollout) = bundle.rollout.as_mut().filter(has_passed) {
        Arc::make_mut(rollout).return_to_first_wave();
    }
}

/// Only the first goal after a recovery can be one that was rolled back. `before` lacks the new goal.
pub(in crate::state::delivery) fn follow_new_goal_after_recovery(bundle: &mut Bundle, before: Option<&Bundle>) {
    if let Some(before) = before.filter(|before| !before.goals.stale && !before.proofs.gone_back.is_empty()) {
        for cluster in before.goals.wanted().0.changed_keys(&bundle.goals.in_force) {
            bundle.proofs.gone_back.0.remove(cluster);
        }
    }
}
