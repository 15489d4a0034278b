//! Takes a cluster out of its rollouts while its spoke runs with `--observe`, and back in afterwards.
//!
//! **Invariant:** an observing cluster is not among a rollout's updated clusters, so it neither fails nor proves a release.

use std::collections::BTreeSet;
use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::bundle::update_rollout_health;
use crate::state::delivery::rollouts::catch_ups::end_catch_up;
use crate::state::rollout::State;
use crate::state::{Bundle, ClusterId};

impl DeliveryHandler<'_> {
    /// Call it after a spoke has entered or left observe mode.
    pub(in crate::state) fn follow_observe_mode(&mut self, number: u32, observing: bool) {
        for (name, bundle) in
            self.delivery.bundles.clone().iter().filter(|(_, bundle)| bundle.assignments.is_deployed_to(number))
        {
            let mut bundle = Bundle::clone(bundle);
            match observing {
                true => leave_rollout(&mut bundle, number),
                false => join_rollout(self, &mut bundle, number),
            }
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        }
    }
}

/// Such a cluster has nothing to roll back, and loses a release that it would otherwise have to keep. From level 11.
pub(in crate::state::delivery) fn has_only_observed(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    cluster: ClusterId,
) -> bool {
    bundle.rollout.is_some()
        && !bundle.reports.installed().contains(cluster)
        && handler.membership.is_observing(cluster)
}

/// Takes a withdrawn release away from observers. One that has applied the bundle before gets the proven revision.
pub(in crate::state::delivery) fn recall_from_observers(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    clusters: &RoaringBitmap,
    moved: &mut BTreeSet<u32>,
) {
    for (_, cluster) in clusters.iter().filter_map(|number| handler.membership.by_number(number)) {
        let (number, generation) = (cluster.number, cluster.generation + 1);
        match bundle.proofs.proven.get(&number).copied().filter(|_| bundle.reports.installed().contains(number)) {
            Some(proven) => {
                let withdrawn = bundle.assignments.pairs.get(&number).copied();
                withdrawn.into_iter().for_each(|pair| bundle.proofs.reject_in(number, pair));
                bundle.assign_fallback(number, proven, generation);
                handler.delivery.record_commits(bundle, None, &[number].into());
            }
            None => bundle.release(number, generation),
        }
        moved.insert(cluster.number);
    }
}

/// A failure from before stays.
fn leave_rollout(bundle: &mut Bundle, cluster: ClusterId) {
    bundle.proofs.unproven.0.remove(cluster);
    end_catch_up(bundle, cluster);
    let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) else { return };
    for clusters in [&mut rollout.moved, &mut rollout.blocked, &mut rollout.retried] {
        clusters.0.remove(cluster);
    }
    rollout.unhealthy.remove(&cluster);
    rollout.healthy_since.remove(&cluster);
}

/// The spoke starts to apply the assignment that it already has, so it takes a slot, and its deadline starts.
fn join_rollout(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, cluster: ClusterId) {
    let now_millis = handler.header.clock_millis();
    let has_goal = bundle.has_goal(cluster);
    let is_assigned = bundle.assignments.pairs.contains_key(&cluster);
    let is_installation = !bundle.reports.installed().contains(cluster);
    let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) else { return };
    if has_goal && !matches!(rollout.state, State::Aborted(_)) {
        rollout.record_assigned(&[cluster].into(), now_millis);
        // Its previous assignment never ran there, so a rollback treats it as a new cluster.
        rollout.previous_pairs.insert(cluster, None);
    } else if is_assigned && handler.view().logs_decisions() {
        rollout.catch_ups.begin(cluster, is_installation, now_millis);
    } else {
        return;
    }
    update_rollout_health(bundle, cluster, now_millis);
}
