//! Continues, queues and starts rollouts, below level 12.

use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::{OnFailure, RolloutPolicySpec};

use super::succession::{for_new_goal, starts_queued_goal};
use crate::limits;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::track_record::record_failures_without_waves;
use crate::state::delivery::bundle::{adopt_guard, drop_stale_approvals};
use crate::state::delivery::decisions::Succession;
use crate::state::delivery::legacy::actions::reject;
use crate::state::delivery::legacy::backfill::update_exemptions;
use crate::state::delivery::legacy::proofs::{
    adopt_unproven_clusters, drop_unproven_variants, prove_assigned, record_approvals, stage_with_progress,
};
use crate::state::delivery::legacy::records::{
    follow_added_approvals, identify_adopted, record_revision, record_wanted_withdrawal,
};
use crate::state::delivery::legacy::rollback::roll_back_failed;
use crate::state::delivery::releases::overrides::overrides_to_cover;
use crate::state::delivery::releases::revisions::drop_unused_revisions;
use crate::state::delivery::restores::evidence::follow_new_goal_after_recovery;
use crate::state::delivery::rollouts::application::{application_for_next_rollout, awaits_other_bundle};
use crate::state::delivery::rollouts::history::release_of;
use crate::state::delivery::rollouts::metric_gate::update_metric_gates;
use crate::state::delivery::rollouts::passed_gates::awaits_passed_gate;
use crate::state::delivery::rollouts::proven::record_unproven;
use crate::state::delivery::rollouts::rollback::may_roll_back;
use crate::state::delivery::rollouts::rollout::keep_canaries_of;
use crate::state::delivery::rollouts::supersede::{add_new_clusters, changed, queue_goal};
use crate::state::delivery::rollouts::turns::{dropped_clusters, makes_way};
use crate::state::delivery::rollouts::withdrawal::{
    extend_withdrawal, extend_withdrawal_to_queue, refused, single_wave,
};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, QueuedGoal, Since};

pub(super) fn tidy_bundle(handler: &mut DeliveryHandler<'_>, name: &str) {
    let mut bundle = handler.delivery.bundle_or_new(name);
    replace_outdated_rollout(handler, name, &mut bundle);
    drop_stale_approvals(&mut bundle);

    bundle.deletions.expire_deletion_counts(handler.header.guard_window());
    if adopt_guard(&mut bundle) {
        bundle.deletions.held.clear();
        bundle.deletions.approved.clear();
        if !bundle.declaration.declared
            && bundle.assignments.pairs.is_empty()
            && bundle.assignments.removing.0.is_empty()
        {
            handler.delivery.bundles.remove(name);
            return;
        }
    }
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

pub(super) fn archive_rollout(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.clone().filter(|last| !last.entered.is_empty()) else { return };
    let ended = if last.ended_unix_millis > 0 { last.ended_unix_millis } else { handler.header.at_unix_millis() };
    let mut record = handler.view().rollout_record(bundle, &last, ended);
    if !last.approval_scope.is_stored() {
        record.reached = Bits::default();
    }
    bundle.past.rollouts.push_back(record);
    while bundle.past.rollouts.len() > limits::RELEASES_KEPT {
        bundle.past.rollouts.pop_front();
    }
}

fn replace_outdated_rollout(handler: &DeliveryHandler<'_>, name: &str, bundle: &mut Bundle) -> bool {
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

pub(super) fn handle_new_goal(handler: &mut DeliveryHandler<'_>, name: &str, before: Option<&Bundle>, commit: &str) {
    let Some(known) = handler.delivery.bundles.get(name) else { return };
    let mut bundle = (**known).clone();
    record_revision(handler, &mut bundle, before, commit);
    follow_new_goal_after_recovery(&mut bundle, before);
    identify_adopted(handler, &mut bundle);
    let goal = bundle.goals.in_force.clone();
    extend_withdrawal(handler, &mut bundle, &goal, commit);
    let current = before.and_then(|before| Some((before, before.rollout.as_deref()?)));
    let open = current.filter(|(before, rollout)| {
        rollout.is_in_progress() || before.goals.pinned.is_some() || before.followed_rollback().is_some()
    });
    match open {
        Some((before, rollout)) => match for_new_goal(&handler.view(), before, &bundle) {
            Succession::Continue => continue_rollout(handler, &mut bundle, before, rollout, commit),
            Succession::Queue { adds_new_clusters } => {
                queue_goal(&mut bundle, before, commit, false);
                if adds_new_clusters {
                    add_new_clusters(handler.delivery, &mut bundle);
                }
            }
            Succession::Replace => {
                if let Some(failed) = as_failed(rollout) {
                    reject(handler.delivery, &mut bundle, &before.goals.in_force, &failed);
                    extend_withdrawal(handler, &mut bundle, &goal, commit);
                }
                begin_rollout(handler, &mut bundle, commit);
            }
        },
        None => begin_rollout(handler, &mut bundle, commit),
    }
    update_exemptions(handler.delivery, &mut bundle);
    update_metric_gates(&mut bundle);
    follow_added_approvals(
        handler,
        &mut bundle,
        before.and_then(|before| before.goals.wanted().2).map(|policy| &**policy),
    );
    drop_unused_revisions(&mut bundle);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}

fn continue_rollout(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    before: &Bundle,
    rollout: &Rollout,
    commit: &str,
) {
    let release = release_of(handler.delivery, bundle);
    let revision = bundle.past.revisions.newest().map(|newest| newest.id);
    let mut next = Rollout { goal: handler.delivery.goal_digest(bundle), release, revision, ..rollout.clone() };
    next.skipped = still_skipped(handler, bundle, rollout);
    next.turns.edit(|turns| {
        turns.ahead.0.clear();
        turns.makes_way = false;
        turns.is_approved_at_head = bundle.turns().is_some_and(|now| now.is_approved_at_head);
    });
    for transfer in bundle.past.transfers.iter_mut().filter(|transfer| Some(transfer.revision) == rollout.revision) {
        transfer.revision = revision.unwrap_or(transfer.revision);
    }
    next.prepulls.forget(before.goals.in_force.changed_keys(&bundle.goals.in_force));
    adopt_unproven_clusters(bundle, &mut next, handler.header.clock_millis());
    let is_changed = changed(handler.delivery, before, bundle).next().is_some();
    if is_changed || release != rollout.release {
        next.commit = commit.into();
    }
    if is_changed {
        // The approvals that gate the remaining clusters, and an expedite, were given for different content.
        let has_passed = |wave: &u32| next.current.as_ref().is_some_and(|group| *wave < group.wave);
        next.approved.retain(|wave, _| !next.approval_scope.is_stored() && has_passed(wave));
        next.approvers.clear();
        next.expedited = None;
    }
    bundle.rollout = Some(Arc::new(next));
    bundle.goals.queued = None;
}

fn begin_rollout(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, commit: &str) {
    record_unproven(bundle);
    drop_unproven_variants(handler, bundle);
    let revision = bundle.past.revisions.newest().map(|newest| newest.id);
    let has_unproven = bundle.proofs.unproven.0.iter().any(|cluster| bundle.has_goal(cluster));
    // Otherwise a reverted rollout would run through its empty waves, and be recorded as done.
    let replaces_last = handler.header.supports(Feature::Guarantees)
        && bundle.rollout.as_ref().is_some_and(|last| match last.is_rollback {
            // The rollback has not taken the content out, but only a retry lifts its block.
            true => handler.delivery.is_rejected(bundle, &bundle.goals.in_force),
            false => last.state != State::Done && last.revision != revision,
        });
    let is_withdrawn = handler.header.supports(Feature::TrackRecords)
        && bundle.goals.policy.is_none()
        && handler.delivery.is_rejected(bundle, &bundle.goals.in_force);
    let policy = bundle.goals.policy.clone().or_else(|| is_withdrawn.then(single_wave));
    let policy = policy.as_ref().filter(|_| has_unproven || replaces_last || !bundle.is_at_goal());
    let rollout = policy.map(|policy| rollout_after_last(handler, bundle, policy, commit));
    let is_blocked = rollout.as_ref().is_some_and(|rollout| rollout.state != State::Running);
    // If every cluster is already at the goal, keep the last rollout for its status.
    if let Some(rollout) = rollout {
        archive_rollout(handler, bundle);
        if bundle.rollout.is_none() {
            prove_assigned(handler, bundle);
            if rollout.turns.is_stored() {
                record_failures_without_waves(bundle);
            }
        }
        bundle.rollout = Some(Arc::new(rollout));
        update_exemptions(handler.delivery, bundle);
    } else {
        bundle.rollout.take_if(|_| bundle.goals.policy.is_none() && !is_withdrawn);
        if let Some(id) = revision.filter(|_| !is_withdrawn) {
            record_approvals(bundle, id, None);
            bundle.past.mark_completed(id);
        }
    }
    if !is_blocked {
        bundle.assignments.unrestored.clear();
    }
    bundle.goals.queued = None;
    if is_blocked {
        record_wanted_withdrawal(handler.delivery, bundle);
    }
}

fn rollout_after_last(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    policy: &RolloutPolicySpec,
    commit: &str,
) -> Rollout {
    let number = bundle.rollout.as_ref().map_or(0, |rollout| rollout.number) + 1;
    let mut rollout = new_rollout(handler, bundle, number, policy.clone());
    rollout.revision = bundle.past.revisions.newest().map(|newest| newest.id);

    rollout.commit = commit.into();
    rollout.changed_overrides = overrides_to_cover(handler, bundle, commit);
    // Clusters that were skipped for this release stay skipped.
    let last = bundle.rollout.as_ref().filter(|last| last.release == rollout.release && !last.is_rollback);
    rollout.skipped = last.map(|last| still_skipped(handler, bundle, last)).unwrap_or_default();
    // An unfinished rollout proved nothing, so a rollback must return to what the clusters ran before it.
    let unfinished = bundle.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_rollback);
    rollout.previous_pairs = unfinished.map(|last| last.previous_pairs.clone()).unwrap_or_default();
    if let Some(last) = unfinished.and_then(|last| last.turns.stored()) {
        rollout.turns.edit(|turns| {
            turns.is_postponed = last.is_postponed;
            turns.has_used_window = last.has_used_window;
        });
    }
    rollout.turns.edit(|turns| turns.dropped = dropped_clusters(bundle));
    adopt_unproven_clusters(bundle, &mut rollout, handler.header.clock_millis());
    unfinished.into_iter().for_each(|last| keep_canaries_of(&mut rollout, last));
    if handler.delivery.is_rejected(bundle, &bundle.goals.in_force) {
        rollout.state = refused();
    }
    rollout
}

fn still_skipped(handler: &DeliveryHandler<'_>, bundle: &Bundle, last: &Rollout) -> Bits {
    let revision = last.revision.filter(|_| handler.header.supports(Feature::Guarantees) && !last.skipped.is_empty());
    let Some(goal) = revision.and_then(|id| handler.delivery.goal_at(bundle, &id)) else {
        return last.skipped.clone();
    };
    let is_same =
        |cluster: &ClusterId| goal.get(cluster).map(|(pair, _)| *pair) == handler.delivery.goal(bundle, *cluster);
    Bits(last.skipped.0.iter().filter(is_same).collect())
}

pub(super) fn restart_untried(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.clone() else { return };
    bundle.proofs.unproven.0 |= last.without_exempt(&last.moved.0);
    begin_rollout(handler, bundle, &last.commit);
}

pub(super) fn new_rollout(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    number: u64,
    policy: RolloutPolicySpec,
) -> Rollout {
    Rollout {
        relapses: Since::new_if(handler.header.supports(Feature::Relapses)),
        approval_scope: Since::new_if(handler.header.supports(Feature::Guarantees)),
        turns: Since::new_if(handler.header.supports(Feature::TrackRecords)),
        application: application_for_next_rollout(bundle),
        ..Rollout::new(number, handler.delivery.goal_digest(bundle), release_of(handler.delivery, bundle), policy)
    }
}

pub(super) fn start_next_rollout(handler: &mut DeliveryHandler<'_>, bundle: &mut Bundle) {
    if let Some(stage) = stage_with_progress(handler, bundle) {
        bundle.goals.stage = Some(stage);
    }
    if may_roll_back(bundle) {
        roll_back_failed(handler, bundle);
    }
    extend_withdrawal_to_queue(handler, bundle);
    if bundle.goals.queued.is_some() && starts_queued_goal(handler.delivery, bundle) {
        start_queued(handler, bundle);
    }
}

pub(super) fn start_queued(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    if let Some(next) = bundle.goals.queued.take() {
        if let Some(rollout) = bundle.rollout.as_deref().and_then(as_failed) {
            let failed_goal = bundle.goals.in_force.clone();
            reject(handler.delivery, bundle, &failed_goal, &rollout);
        }
        extend_withdrawal(handler, bundle, &next.goal, &next.commit);
        let QueuedGoal { goal, guard, policy, commit, .. } = Arc::unwrap_or_clone(next);
        (bundle.goals.in_force, bundle.goals.guard, bundle.goals.policy) = (goal, guard, policy);
        bundle.deletions.held.clear();
        begin_rollout(handler, bundle, &commit);
    }
}

pub(super) fn is_held_up(bundle: &Bundle) -> bool {
    let Some(rollout) = bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback) else { return false };
    if is_stalled(bundle) {
        return true;
    }
    let left = ((&rollout.members.0 - &rollout.skipped.0) - &rollout.deferred.0) - &rollout.failed.0;
    let mut open = left.iter().filter(|cluster| !bundle.has_goal(*cluster)).peekable();
    let is_idle = rollout.state == State::Running && rollout.in_flight() == 0 && open.peek().is_some();
    // A stage keeps its commit and approvals through a freeze.
    let is_frozen = |cluster: ClusterId| bundle.goals.stage.is_none() && bundle.is_frozen(cluster);
    let lacks_image = |cluster: ClusterId| rollout.prepulls.problem(cluster).is_some();
    is_idle
        && open
            .all(|cluster| bundle.deletions.held.contains_key(&cluster) || is_frozen(cluster) || lacks_image(cluster))
}

fn is_stalled(bundle: &Bundle) -> bool {
    makes_way(bundle) && bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running)
        || bundle.may_be_rolled_back()
        || awaits_only_absent_clusters(bundle)
        || bundle.awaits_evidence()
        || awaits_other_bundle(bundle)
        || awaits_passed_gate(bundle)
}

pub(super) fn awaits_only_absent_clusters(bundle: &Bundle) -> bool {
    let Some(rollout) = bundle.rollout.as_ref().filter(|rollout| rollout.approval_scope.is_stored()) else {
        return false;
    };
    let is_idle = rollout.state == State::Running && !rollout.is_awaiting_approval() && rollout.moved.is_empty();
    is_idle
        && !rollout.members.0.is_disjoint(&rollout.deferred.0)
        && (&rollout.members.0 - &rollout.deferred.0).iter().all(|cluster| bundle.has_goal(cluster))
}

fn as_failed(rollout: &Rollout) -> Option<Rollout> {
    let failures =
        (&rollout.failed.0 - &rollout.accepted_failures.0 - &rollout.skipped.0).intersection_len(&rollout.members.0);
    let is_strict = rollout.policy.on_failure != OnFailure::Continue && !rollout.skips_gates();
    let is_over_budget = is_strict && failures > rollout.policy.failure_budget.of(rollout.members.0.len());
    let has_failed = is_over_budget || failures > 0 && rollout.gate_failure().is_some();
    match rollout.state {
        State::Failed(_) => Some(rollout.clone()),
        State::Paused(_) | State::Running if has_failed && rollout.turns.is_stored() => {
            Some(Rollout { state: State::Failed(rollout.current.clone()?), ..rollout.clone() })
        }
        _ => None,
    }
}
