//! Follows the edits of a policy that cannot wait for the next rollout, because the running one would pass with fewer
//! approvals than Git demands:
//!
//! | edit | result |
//! |---|---|
//! | `may.rollouts` no longer offers the rollout's waves | the clusters are held; it starts again once the bundle has a permitted policy |
//! | the policy needs signed-in people, and its waves or approvals changed | it starts again |
//! | a wave gets `approval: required` | from level 11, that gates the waves that have not begun |

use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::{Approval, RolloutPolicySpec, Wave};

use crate::state::Bundle;
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Rollout, State};

impl DeliveryHandler<'_> {
    /// Returns whether it started a rollout. One that is paused or has failed is left until an operator continues it.
    pub(in crate::state::delivery) fn replace_outdated_rollout(&self, name: &str, bundle: &mut Bundle) -> bool {
        let Some((rollout, wanted)) = bundle.rollout.as_deref().zip(bundle.wanted().2) else { return false };
        let is_stricter = wanted.approvers().next().is_some() && !wanted.has_same_approvals(&rollout.policy);
        let is_outdated = is_stricter || self.holds.forbids_policy_of(name, bundle);
        let is_running = rollout.state == State::Running && !rollout.is_rollback && bundle.pinned.is_none();
        if !is_outdated || !is_running || bundle.stale || !self.holds.permits_policy(name, Some(wanted)) {
            return false;
        }
        let commit = rollout.commit.clone();
        match bundle.queued {
            Some(_) => self.start_queued(bundle),
            None if bundle.is_at_goal() => return false,
            None => self.begin_rollout(bundle, &commit),
        }
        true
    }

    /// Call it once the bundle has the head's policy in place of `earlier`.
    pub(in crate::state::delivery) fn follow_added_approvals(
        &self,
        bundle: &mut Bundle,
        earlier: Option<&RolloutPolicySpec>,
    ) {
        let Some(wanted) = bundle.wanted().2.cloned().filter(|_| self.header.supports(Feature::TrackRecords)) else {
            return;
        };
        let is_added = |(index, wave): &(usize, &Wave)| {
            let before = earlier.and_then(|earlier| earlier.waves.get(same_wave(earlier, *index, wave)?));
            wave.approval != Approval::None && before.is_none_or(|before| before.approval == Approval::None)
        };
        for (index, wave) in wanted.waves.iter().enumerate().filter(is_added) {
            self.mark_unapproved(bundle, wanted.waves.get(..index).unwrap_or_default());
            let is_open = |rollout: &&mut Arc<Rollout>| {
                // An aborted rollout can be retried.
                rollout.state != State::Done && !rollout.is_rollback && wave.approval.approvers().is_none()
            };
            let Some(rollout) = bundle.rollout.as_mut().filter(is_open).map(Arc::make_mut) else { continue };
            let gated = same_wave(&rollout.policy, index, wave).unwrap_or_default().max(rollout.first_unbegun_wave());
            if let Some(own) = rollout.policy.waves.get_mut(gated).filter(|own| own.approval == Approval::None) {
                own.approval = wave.approval.clone();
            }
        }
    }

    /// A revision that ran only in the `earlier` waves does not count as approved for clusters behind a new approval.
    fn mark_unapproved(&self, bundle: &mut Bundle, earlier: &[Wave]) {
        let is_in_earlier_wave = |number: &u32| {
            let labels = self.membership.by_number(*number).map(|(_, known)| known.labels()).unwrap_or_default();
            earlier.iter().any(|wave| wave.take.is_none() && wave.selector.matches(&labels))
        };
        if bundle.assigned.is_empty() || !bundle.assigned.keys().chain(bundle.proven.keys()).all(is_in_earlier_wave) {
            return;
        }
        let clusters = Bits(bundle.assigned.keys().copied().collect());
        let completed = Vec::from_iter(bundle.revisions.completed().map(|revision| revision.id));
        for id in completed {
            Arc::make_mut(&mut bundle.revisions).unapproved.entry(id).or_insert_with(|| clusters.clone());
        }
        self.delivery.update_exemptions(bundle);
    }

    /// Call it after a source's bundles or permitted policies have changed.
    pub(in crate::state) fn replace_outdated_rollouts(&mut self, source: &str) {
        let prefix = format!("{source}/");
        let own = self.delivery.bundles.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
        let running = own.filter(|(_, bundle)| bundle.rollout.as_ref().is_some_and(|one| one.state == State::Running));
        for (name, mut bundle) in
            running.map(|(name, bundle)| (name.clone(), Bundle::clone(bundle))).collect::<Vec<_>>()
        {
            if self.replace_outdated_rollout(&name, &mut bundle) {
                self.delivery.bundles.insert(name, Arc::new(bundle));
            }
        }
    }
}

/// The index in `policy` of a wave that another policy has at `index`.
fn same_wave(policy: &RolloutPolicySpec, index: usize, wave: &Wave) -> Option<usize> {
    match wave.name {
        Some(_) => policy.waves.iter().position(|other| other.name == wave.name),
        None => (index < policy.waves.len()).then_some(index),
    }
}

impl Rollout {
    /// A wave begins with its first assignment.
    fn first_unbegun_wave(&self) -> usize {
        let Some(current) = &self.current else { return 0 };
        let groups = self.entered.iter().filter(|(group, _)| group.wave == current.wave).count();
        current.wave as usize + usize::from(groups > 1 || !self.members.0.is_disjoint(&self.moved.0))
    }
}
