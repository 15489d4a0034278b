//! Follows the edits of a policy that cannot wait for the next rollout, because the running one would pass with fewer
//! approvals than Git demands:
//!
//! | edit | result |
//! |---|---|
//! | `may.rollouts` no longer offers the rollout's waves | the clusters are held; it starts again once the bundle has a permitted policy |
//! | the policy needs signed-in people, and its waves or approvals changed | it starts again |
//! | a wave gets `approval: required` | that gates the waves that have not begun |

use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::{Approval, RolloutPolicySpec, Wave};

use crate::state::Bundle;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::rollouts::approvals::update_exemptions;
use crate::state::delivery::rollouts::supersede::{begin_rollout, start_queued};
use crate::state::rollout::{Rollout, State};

/// Returns whether it started a rollout. One that is paused or has failed is left until an operator continues it.
pub(in crate::state::delivery) fn replace_outdated_rollout(
    handler: &DeliveryHandler<'_>,
    name: &str,
    bundle: &mut Bundle,
) -> bool {
    let Some((rollout, wanted)) = bundle.rollout.as_deref().zip(bundle.goals.wanted().2) else { return false };
    let is_stricter = wanted.approvers().next().is_some() && !wanted.has_same_approvals(&rollout.policy);
    let is_outdated = is_stricter || handler.holds.forbids_policy_of(name, bundle);
    let is_running = rollout.state == State::Running && !rollout.is_rollback && bundle.goals.pinned.is_none();
    if !is_outdated || !is_running || bundle.goals.stale || !handler.holds.permits_policy(name, Some(wanted)) {
        return false;
    }
    let commit = rollout.commit.clone();
    match bundle.goals.queued {
        Some(_) => start_queued(handler, bundle),
        None if bundle.is_at_goal() => return false,
        None => begin_rollout(handler, bundle, &commit),
    }
    true
}

/// Call it once the bundle has the head's policy in place of `earlier`.
pub(in crate::state::delivery) fn follow_added_approvals(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    earlier: Option<&RolloutPolicySpec>,
) {
    let Some(wanted) = bundle.goals.wanted().2.cloned() else {
        return;
    };
    let is_added = |(index, wave): &(usize, &Wave)| {
        let before = earlier.and_then(|earlier| earlier.waves.get(same_wave(earlier, *index, wave)?));
        wave.approval != Approval::None && before.is_none_or(|before| before.approval == Approval::None)
    };
    for (index, wave) in wanted.waves.iter().enumerate().filter(is_added) {
        mark_unapproved(handler, bundle, wanted.waves.get(..index).unwrap_or_default());
        let is_open = |rollout: &&mut Arc<Rollout>| {
            // An aborted rollout can be retried.
            rollout.state != State::Done && !rollout.is_rollback && wave.approval.approvers().is_none()
        };
        let Some(rollout) = bundle.rollout.as_mut().filter(is_open).map(Arc::make_mut) else { continue };
        let gated = same_wave(&rollout.policy, index, wave).unwrap_or_default().max(first_unbegun_wave(rollout));
        if let Some(own) = rollout.policy.waves.get_mut(gated).filter(|own| own.approval == Approval::None) {
            own.approval = wave.approval.clone();
        }
    }
}

/// A revision that ran only in the `earlier` waves does not count as approved for clusters behind a new approval.
fn mark_unapproved(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, earlier: &[Wave]) {
    let is_in_earlier_wave = |number: &u32| {
        let labels = handler.membership.by_number(*number).map(|(_, known)| known.labels()).unwrap_or_default();
        earlier.iter().any(|wave| wave.take.is_none() && wave.selector.matches(&labels))
    };
    if bundle.assignments.pairs.is_empty()
        || !bundle.assignments.pairs.keys().chain(bundle.proofs.proven.keys()).all(is_in_earlier_wave)
    {
        return;
    }
    let clusters = Bits(bundle.assignments.pairs.keys().copied().collect());
    let completed = Vec::from_iter(bundle.past.revisions.completed().map(|revision| revision.id));
    for id in completed {
        Arc::make_mut(&mut bundle.past.revisions).unapproved.entry(id).or_insert_with(|| clusters.clone());
    }
    update_exemptions(handler.delivery, bundle);
}

/// Call it after a source's bundles or permitted policies have changed.
pub(in crate::state::delivery) fn replace_outdated_rollouts(handler: &mut DeliveryHandler<'_>, source: &str) {
    let prefix = format!("{source}/");
    let own = handler.delivery.bundles.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
    let running = own.filter(|(_, bundle)| bundle.rollout.as_ref().is_some_and(|one| one.state == State::Running));
    for (name, mut bundle) in running.map(|(name, bundle)| (name.clone(), Bundle::clone(bundle))).collect::<Vec<_>>() {
        if replace_outdated_rollout(handler, &name, &mut bundle) {
            handler.delivery.bundles.insert(name, Arc::new(bundle));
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

/// A wave begins with its first assignment.
fn first_unbegun_wave(rollout: &Rollout) -> usize {
    let Some(current) = &rollout.current else { return 0 };
    let groups = rollout.entered.iter().filter(|(group, _)| group.wave == current.wave).count();
    current.wave as usize + usize::from(groups > 1 || !rollout.members.0.is_disjoint(&rollout.moved.0))
}
