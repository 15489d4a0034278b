//! Finds the clusters with a [pending](hub_desired::goal::pending) goal, and fills those goals.
//!
//! A `Fill` command replaces a pending goal in place, so the rollout, its approvals and its revision stay the same.
//!
//! **Invariant:** a wave waits for its pending clusters. Only the head commit is rendered, so no goal queues behind one
//! that has any. A later stage can promote an older commit, and `backfill` then fills that.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::goal::pending::{digest, unchecked_digest};
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::releases::changes::record_change;
use crate::state::delivery::rollouts::actions::reject;
use crate::state::delivery::rollouts::history::release_of;
use crate::state::delivery::rollouts::proven::adopt_unproven_clusters;
use crate::state::delivery::rollouts::withdrawal::{extend_withdrawal, will_be_rejected};
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, ClusterId, Delivery, PairId, stored_text};

impl Delivery {
    /// Takes the number of a pair.
    pub(crate) fn is_pending(&self, pair: Option<&PairId>) -> bool {
        self.pair_of(pair.copied()).is_some_and(|pair| pair.is_pending())
    }

    /// The clusters whose goal from Git awaits generated values.
    pub fn pending_clusters(&self, bundle: &Bundle) -> RoaringBitmap {
        promised_clusters(self, bundle, &digest())
    }

    /// The clusters whose goal from Git awaits the check of their late values.
    pub fn unchecked_clusters(&self, bundle: &Bundle) -> RoaringBitmap {
        promised_clusters(self, bundle, &unchecked_digest())
    }
}

/// The cost depends only on their number.
fn promised_clusters(delivery: &Delivery, bundle: &Bundle, variant: &Digest) -> RoaringBitmap {
    let recorded = bundle.past.releases.back().and_then(|release| release.clusters.get(variant));
    let recorded = recorded.into_iter().flat_map(|clusters| &clusters.0);
    recorded.filter(|cluster| delivery.is_pending(bundle.goals.wanted().0.get(cluster))).collect()
}

/// The rollout keeps its goal digest, or an operator's action would be refused after every fill.
fn fill_rollout(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let delivery = &*handler.delivery;
    let Some(mut rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback).cloned() else {
        return;
    };
    rollout.release = bundle.past.release;
    // Only now does it show that a cluster already runs its goal, from a rollout that was cut short.
    if rollout.state != State::Done {
        adopt_unproven_clusters(bundle, &mut rollout, handler.header.clock_millis());
    }
    match &rollout.state {
        State::Aborted(by) if by.actor != stored_text::HUB => {
            let goal = bundle.goals.in_force.clone();
            reject(delivery, bundle, &goal, &rollout);
        }
        // Rejected content cannot be recognised until it is rendered.
        State::Running | State::Paused(_) | State::Done if delivery.is_rejected(bundle, &bundle.goals.in_force) => {
            let reason = stored_text::REPEATS_FAILED_CONTENT.to_owned();
            rollout.state = State::Aborted(Attribution { actor: stored_text::HUB.into(), reason });
        }
        _ => {}
    }
    bundle.rollout = Some(Arc::new(rollout));
}

/// Fills a later stage's candidates that have the promise of the head. Returns the pairs that its promoted goal awaits too.
fn fill_candidates(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
    pairs: &[(ClusterId, Pair)],
) -> Vec<(ClusterId, Pair)> {
    let before = bundle.goals.latest_goal().clone();
    let mut promoted = Vec::new();
    for &(cluster, pair) in pairs {
        let Some(promise) = before.get(&cluster).filter(|promise| handler.delivery.is_pending(Some(promise))) else {
            continue;
        };
        let filled = handler.delivery.pairs.intern(pair);
        handler.delivery.lost.remove(&pair);
        let chart = handler.delivery.pairs.pair(*promise).and_then(|promise| bundle.past.charts.get(&promise.variant));
        bundle.past.charts.extend(chart.cloned().map(|chart| (pair.variant, chart)));
        let candidates = bundle.goals.stage.iter_mut().flat_map(|stage| &mut Arc::make_mut(stage).candidates);
        for content in candidates.flat_map(|candidate| &mut candidate.content) {
            if content.goal.get(&cluster) == Some(promise) {
                Arc::make_mut(content).goal.insert(cluster, filled);
            }
        }
        if bundle.goals.wanted().0.get(&cluster) == Some(promise) {
            promoted.push((cluster, pair));
        }
    }
    let now = bundle.goals.latest_goal().clone();
    let commit = bundle.past.changes.last_commit().unwrap_or_default().to_owned();
    record_change(handler, name, bundle, [&before, &now], &commit, &BTreeSet::new());
    promoted
}

/// Leaves out clusters that are no longer pending, such as those that have left the fleet.
pub(in crate::state::delivery) fn fill(handler: &mut DeliveryHandler<'_>, name: &str, pairs: &[(ClusterId, Pair)]) {
    let Some(mut bundle) = handler.delivery.bundles.get(name).map(|bundle| Bundle::clone(bundle)) else { return };
    if bundle.goals.promoted_from().is_none() {
        fill_wanted_goal(handler, name, &mut bundle, pairs);
    } else {
        let promoted = fill_candidates(handler, name, &mut bundle, pairs);
        if !promoted.is_empty() {
            fill_wanted_goal(handler, name, &mut bundle, &promoted);
        }
    }
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    tidy_bundle(handler, name);
}

fn fill_wanted_goal(handler: &mut DeliveryHandler<'_>, name: &str, bundle: &mut Bundle, pairs: &[(ClusterId, Pair)]) {
    let mut goal = bundle.goals.wanted().0.clone();
    for (cluster, pair) in pairs {
        let Some(promise) = handler.delivery.pair_of(goal.get(cluster).copied()).filter(Pair::is_pending) else {
            continue;
        };
        let chart = bundle.past.charts.get(&promise.variant).cloned();
        goal.insert(*cluster, handler.delivery.pairs.intern(*pair));
        handler.delivery.lost.remove(pair);
        bundle.past.charts.extend(chart.map(|chart| (pair.variant, chart)));
        if let Some(release) = bundle.past.releases.back_mut() {
            release.variants.insert(pair.variant);
            release.clusters.entry(promise.variant).or_default().0.remove(*cluster);
            release.clusters.entry(pair.variant).or_default().0.insert(*cluster);
        }
    }
    let before = bundle.goals.wanted().0.clone();
    let commit = bundle.past.last_commit().unwrap_or_default().to_owned();
    if bundle.goals.promoted_from().is_none() {
        record_change(handler, name, bundle, [&before, &goal], &commit, &BTreeSet::new());
    }
    let release = release_of(handler.delivery, &Bundle::new().with_goal(goal.clone()));
    bundle.past.release = release;
    Arc::make_mut(&mut bundle.past.revisions).set_newest_release(release);
    if let Some(newest) = bundle.past.releases.back_mut() {
        newest.release = release;
        for variant in [digest(), unchecked_digest()] {
            if newest.clusters.get(&variant).is_some_and(|clusters| clusters.is_empty()) {
                newest.clusters.remove(&variant);
                newest.variants.remove(&variant);
            }
        }
    }
    if will_be_rejected(handler.delivery, bundle, &before) {
        extend_withdrawal(handler, bundle, &goal, &commit);
    }
    match &mut bundle.goals.queued {
        Some(queued) => Arc::make_mut(queued).goal = goal,
        None => {
            bundle.goals.in_force = goal;
            fill_rollout(handler, bundle);
        }
    }
}
