//! Starts rollbacks, and tracks the clusters that one has not restored yet.
//!
//! Example: `a` and `b` have release 2, and an operator rolls back to release 1. Release 2 is rejected and becomes the
//! queued goal. Both clusters are in `Assignments::unrestored`. `a` leaves that list when it passes on release 1, and `b`,
//! which is offline, stays on it.
//!
//! **Invariant:** a cluster counts as rolled back only once it has reported the earlier content as applied and passing.

use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::spec::OnFailure;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::actions::rollout_changed;
use super::supersede::digest_of;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::decisions::RollbackPlan;
use crate::state::delivery::decisions::rollbacks;
use crate::state::delivery::releases::promotion::proof::record_undone;
use crate::state::delivery::releases::revisions::adopted::adopt_release;
use crate::state::delivery::releases::without_revision::commit_of;
use crate::state::delivery::rollouts::actions::{reject, reject_pairs};
use crate::state::delivery::rollouts::approvals::has_unapproved_proof;
use crate::state::delivery::rollouts::history::archive_rollout;
use crate::state::delivery::rollouts::observers::has_only_observed;
use crate::state::delivery::rollouts::proven::{record_unproven, withdraw_rolled_back};
use crate::state::delivery::rollouts::supersede::new_rollout;
use crate::state::delivery::rollouts::withdrawal::extend_withdrawal_to_queue;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, QueuedGoal, Refused, results, stored_text};

/// The newest revision that has what `goal` gives the first cluster that it changes.
pub(in crate::state::delivery) fn revision_of(
    delivery: &Delivery,
    bundle: &Bundle,
    goal: &Column<PairId>,
) -> Option<Digest> {
    let cluster = goal.changed_keys(&bundle.assignments.pairs).next()?;
    revision_with(delivery, bundle, cluster, delivery.pair_of(goal.get(&cluster).copied()))
}

/// The newest revision before the current one that has this content for a cluster.
pub(in crate::state::delivery) fn revision_with(
    delivery: &Delivery,
    bundle: &Bundle,
    cluster: ClusterId,
    wanted: Option<Pair>,
) -> Option<Digest> {
    let current = bundle.current_revision()?.id;
    let earlier = bundle
        .past
        .revisions
        .iter()
        .zip(delivery.contents_of(bundle, cluster))
        .take_while(|(revision, _)| revision.id != current);
    Some(earlier.filter(|(_, content)| content.map(|(pair, _)| pair) == wanted).last()?.0.id)
}

/// Rejects what a rollback takes out of the clusters. The current rollout need not have put it there: it may await
/// approval, or only have added a cluster.
fn withdraw_undone(delivery: &Delivery, bundle: &mut Bundle, goal: &Column<PairId>, to: Digest) {
    let Some(target) = bundle.past.revisions.get(&to) else { return };
    let is_undone = |cluster: &ClusterId| goal.contains_key(cluster) && !bundle.is_older_than(*cluster, &target.commit);
    let clusters: RoaringBitmap = goal.changed_keys(&bundle.assignments.pairs).filter(is_undone).collect();
    let pairs =
        clusters.iter().filter_map(|cluster| Some((cluster, *bundle.assignments.pairs.get(&cluster)?))).collect();
    let newer: Vec<Digest> =
        bundle.past.revisions.iter().rev().map(|revision| revision.id).take_while(|id| *id != to).collect();
    let running = bundle.past.revisions.completed().next().map(|revision| revision.id).filter(|id| newer.contains(id));
    reject_pairs(delivery, bundle, &clusters, pairs);
    running.into_iter().for_each(|id| bundle.past.unmark_completed(id));
}

/// Rolls a bundle back to a retained revision or release, and pins it there. `reviewed` is the digest of the goal that
/// the operator has seen.
pub(super) fn roll_back(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    mut bundle: Bundle,
    to: Digest,
    reviewed: Digest,
    by: Attribution,
) -> Result<String, Refused> {
    let plan = handler.ask_rollback(&bundle, |view| {
        Some(RollbackPlan::for_target(view.delivery, &bundle, rollbacks::manual(view, &bundle, &to)?))
    });
    let goal = plan.as_ref().map(|plan| plan.goal(handler.delivery, &bundle)).unwrap_or_default();
    let pairs =
        Vec::from_iter(goal.iter().filter_map(|(cluster, pair)| Some((*cluster, handler.delivery.pairs.pair(*pair)?))));
    if reviewed != digest_of(pairs.iter().map(|(cluster, pair)| (*cluster, Some(*pair)))) {
        return Err(rollout_changed(name));
    }
    let target = bundle.past.release_and_commit(&to).map(|(release, commit)| (release, commit.to_owned()));
    let (Some(plan), Some((release, commit))) = (plan, target) else {
        return Err(unknown_release(name, to));
    };
    let Some(last) = bundle.rollout.clone() else {
        return Err(Refused::Invalid(format!("{name}: {}", bundle.goals.without_rollout())));
    };
    let is_pinned = pinned_rollback(&bundle).is_some();
    let revision = (!bundle.past.revisions.is_empty()).then_some(to);
    let release_name = stored_text::release_name(release, &commit);
    if bundle.is_pinned_to(to) {
        return Ok(results::already_pinned(name, release_name));
    }
    let was_rejected = bundle.proofs.rejected_in.iter().any(|(cluster, pair)| goal.get(cluster) == Some(pair));
    // A pin to the release that the clusters already run undoes nothing.
    let only_pins = last.state == State::Done && goal == bundle.goals.in_force;
    if !last.is_rollback && !only_pins {
        let deployed = bundle.goals.in_force.clone();
        reject(handler.delivery, &mut bundle, &deployed, &last);
    }
    withdraw_undone(handler.delivery, &mut bundle, &goal, to);
    if revision.is_some() {
        if bundle.past.revisions.get(&to).is_none() {
            adopt_release(handler.delivery, &mut bundle, to, &commit, &pairs);
        }
        if let Some(undone) = bundle.current_revision().map(|revision| revision.id).filter(|_| !last.is_rollback) {
            bundle.past.unmark_completed(undone);
        }
        if plan.is_cleared_everywhere {
            bundle.past.mark_completed(to);
        }
    }
    let is_repeated = is_pinned
        && bundle.goals.pinned.as_ref().is_some_and(|(pinned, _)| *pinned == to)
        && bundle.goals.in_force == goal;
    if !is_repeated {
        start_rollback(handler, &mut bundle, goal, revision, &plan.stranded);
        if let Some(rollback) = bundle.rollout.as_mut().map(Arc::make_mut) {
            // It is named after its target, although some clusters may go further back.
            rollback.release = release;
            rollback.updates = Bits(plan.updated);
            rollback.requested_by = Some(by.clone());
        }
    }
    bundle.goals.pinned = Some((release, by));
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    Ok(match revision {
        Some(_) if was_rejected => results::rolling_back_to_rejected(name, release_name),
        Some(_) => results::rolling_back(name, release_name),
        None => results::rolling_back_without_revision(name, to.short(), &commit),
    })
}

/// Rolls each cluster back to its previous content. The goal from Git is queued and not retried automatically. If no
/// cluster has anything to return to, the rollout stays failed.
pub(super) fn roll_back_failed(handler: &mut DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.clone() else { return };
    let mut next = bundle.clone();
    reject(handler.delivery, &mut next, &bundle.goals.in_force, &rollout);
    extend_withdrawal_to_queue(handler, &mut next);
    if let Some(plan) = handler.ask_rollback(&next, |view| rollbacks::automatic(view, &next)) {
        let goal = plan.goal(handler.delivery, &next);
        start_rollback(handler, &mut next, goal, plan.revision, &plan.stranded);
        if let Some(rollback) = next.rollout.as_mut().map(Arc::make_mut) {
            rollback.broken.0 -= &plan.updated;
            rollback.updates = Bits(plan.updated);
        }
        withdraw_rolled_back(handler.delivery, &mut next, &rollout);
        *bundle = next;
    }
}

/// Replaces the goal with an older one and queues the goal from Git.
pub(super) fn start_rollback(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    goal: Column<PairId>,
    revision: Option<Digest>,
    stranded: &RoaringBitmap,
) {
    let Some(last) = bundle.rollout.clone() else { return };
    record_undone(bundle, revision);
    replace_goal_for_rollback(handler, bundle, &last, goal, revision, stranded);
}

/// The part of a rollback that does not withdraw a commit from later stages.
pub(in crate::state::delivery) fn replace_goal_for_rollback(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    last: &Rollout,
    mut goal: Column<PairId>,
    revision: Option<Digest>,
    stranded: &RoaringBitmap,
) {
    for cluster in stranded.iter().filter(|cluster| has_only_observed(handler, bundle, *cluster)) {
        goal.remove(&cluster);
    }
    let wanted = QueuedGoal {
        goal: std::mem::replace(&mut bundle.goals.in_force, goal),
        guard: bundle.goals.guard.clone(),
        policy: bundle.goals.policy.clone(),
        commit: last.commit.clone(),
        is_rerendering: false,
    };
    bundle.goals.queued.get_or_insert_with(|| Arc::new(wanted));
    record_unproven(bundle);
    archive_rollout(handler, bundle);
    let back = new_rollout(handler, bundle, last.number + 1, last.policy.clone());
    let commit = match revision.and_then(|id| bundle.past.revisions.get(&id)) {
        Some(revision) => revision.commit.clone(),
        None if bundle.past.revisions.is_empty() => commit_of(bundle, &back.release),
        None => String::new(),
    };
    let reported = bundle.reports.apply_failed() | bundle.failing();
    let mut broken = Bits((reported | &last.failed.0) - bundle.passing());
    if last.gate_failure().is_some() {
        broken.0 |= &last.failed.0;
    }
    let catch_ups = last.catch_ups.clone();
    bundle.rollout = Some(Arc::new(Rollout { is_rollback: true, broken, commit, revision, catch_ups, ..back }));
    bundle.edit_turns(|turns| turns.is_unlinked = true);
    extend_withdrawal_to_queue(handler, bundle);
    record_unrestored(handler, bundle, stranded);
}

/// Notes the clusters that differ from a rollback's goal, and those that have nothing to return to.
pub(in crate::state::delivery) fn record_unrestored(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    stranded: &RoaringBitmap,
) {
    // A cluster that an earlier rollback has updated may not be healthy yet.
    let is_pending =
        |cluster: &&ClusterId| !bundle.is_passing(**cluster) && !bundle.assignments.awaits_restore(**cluster);
    let pending = bundle.assignments.unrestored.keys().filter(is_pending).filter(|cluster| bundle.has_goal(**cluster));
    let pending = pending.filter_map(|cluster| Some((*cluster, *bundle.assignments.unrestored.get(cluster)?)));
    let is_served = |cluster: &ClusterId| {
        handler
            .membership
            .by_number(*cluster)
            .is_some_and(|(_, known)| known.leaving.is_none() && !known.is_undeclared())
    };
    // A cluster that is waiting for its first installation has nothing to undo.
    let is_installed = |cluster: &ClusterId| {
        bundle.assignments.pairs.contains_key(cluster) || !bundle.goals.wanted().0.contains_key(cluster)
    };
    let differing = bundle
        .goals
        .in_force
        .changed_keys(&bundle.assignments.pairs)
        .filter(is_installed)
        .chain(stranded)
        .filter(is_served);
    let differing = differing.filter(|cluster| !has_only_observed(handler, bundle, *cluster));
    let differing = differing.map(|cluster| (cluster, bundle.assignments.pairs.get(&cluster).copied()));
    bundle.assignments.unrestored = pending.chain(differing).collect();
}

impl Bundle {
    /// Whether `pauseAfterHooks` forbids an automatic rollback of the release.
    #[must_use]
    pub fn pauses_after_hook(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            rollout.policy.pause_after_hooks == Some(true)
                && !rollout.is_rollback
                && !self.reports.verdicts().with_unreverted_hook.0.is_disjoint(&rollout.moved.0)
        })
    }

    /// Whether a rollback to this revision would change nothing.
    pub(in crate::state) fn is_pinned_to(&self, revision: Digest) -> bool {
        // A recovered pin leaves clusters alone that have moved on.
        let has_moved_on = |cluster: ClusterId| self.assignments.awaits_restore(cluster) && self.has_goal(cluster);
        let is_in_force = self.has_recalled_rollback() || !self.assignments.discovered.0.iter().any(has_moved_on);
        !self.past.revisions.is_empty()
            && pinned_rollback(self).is_some_and(|last| last.revision == Some(revision) && is_in_force)
    }

    /// Whether the current rollback will restore a cluster without an operator's help, or is paused.
    #[must_use]
    pub fn can_restore(&self, cluster: ClusterId) -> bool {
        let is_stranded = self.assignments.awaits_restore(cluster) && self.has_goal(cluster);
        self.rollout.as_ref().is_some_and(|rollback| {
            let is_left_out = rollback.failed.contains(cluster)
                || rollback.skipped.contains(cluster)
                || self.is_spared_by_rollback(cluster);
            rollback.is_rollback && !matches!(rollback.state, State::Aborted(_)) && !is_left_out && !is_stranded
        })
    }
}

/// Whether its rollout has failed under `onFailure: rollback`.
pub(in crate::state::delivery) fn may_roll_back(bundle: &Bundle) -> bool {
    bundle.rollout.as_ref().is_some_and(|rollout| {
        matches!(rollout.state, State::Failed(_))
            && rollout.policy.on_failure == OnFailure::Rollback
            && !rollout.is_rollback
    })
}

/// An operator's rollback that is running or done.
pub(in crate::state::delivery) fn pinned_rollback(bundle: &Bundle) -> Option<&Rollout> {
    let last = bundle.rollout.as_deref().filter(|_| bundle.goals.pinned.is_some())?;
    (last.is_rollback && matches!(last.state, State::Running | State::Done)).then_some(last)
}

/// Whether the pinned revision has not passed all waves and approvals, so that a new cluster must not get it.
pub(in crate::state::delivery) fn is_pinned_to_unproven(bundle: &Bundle) -> bool {
    let rollback = bundle.rollout.as_ref().filter(|_| bundle.goals.pinned.is_some());
    let is_unproven = |id| bundle.past.revisions.completed().all(|done| done.id != id) || has_unapproved_proof(bundle);
    rollback.and_then(|last| last.revision).is_some_and(is_unproven)
}

/// The clusters that still have what the last rollback undoes, or are not passing without it. One that had missed the
/// rollback's target has nothing to undo, and counts only if the target fails there.
#[must_use]
pub fn not_rolled_back(bundle: &Bundle) -> RoaringBitmap {
    let unrestored = bundle.assignments.unrestored.key_set();
    match bundle.rollout.as_deref().filter(|rollout| rollout.is_rollback) {
        Some(rollback) => unrestored - (&rollback.updates.0 - &rollback.failed.0),
        None => unrestored,
    }
}

/// Call it after a cluster's report.
pub(in crate::state::delivery) fn update_unrestored(bundle: &mut Bundle, cluster: ClusterId) {
    if bundle.is_passing(cluster) && !bundle.assignments.awaits_restore(cluster) {
        bundle.assignments.unrestored.remove(&cluster);
    }
}

pub(in crate::state::delivery) fn unknown_release(name: &str, to: Digest) -> Refused {
    let short = to.short();
    Refused::Invalid(format!(
        "bundle {name} has no release {short} in its history; `drover history {name}` lists the available releases"
    ))
}
