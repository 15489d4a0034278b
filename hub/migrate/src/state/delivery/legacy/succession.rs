//! When a newer goal or candidate takes the place of a rollout, below level 12.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::feature::Feature;
use proto_model::Digest;

use crate::state::delivery::DeliveryView;
use crate::state::delivery::decisions::Succession;
use crate::state::delivery::legacy::records::keeps_track_record;
use crate::state::delivery::legacy::rollback::is_pinned_to_unproven;
use crate::state::delivery::legacy::rollouts::{awaits_only_absent_clusters, is_held_up};
use crate::state::delivery::releases::promotion::advance::must_finish_rollout;
use crate::state::delivery::releases::promotion::lapse::lapse_of;
use crate::state::delivery::rollouts::application::awaits_other_bundle;
use crate::state::delivery::rollouts::passed_gates::awaits_passed_gate;
use crate::state::delivery::rollouts::supersede::changed;
use crate::state::delivery::rollouts::turns::makes_way;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Candidate, ClusterId, Delivery, PairId, QueuedGoal, RevertedChange};

pub(super) fn for_new_goal(view: &DeliveryView<'_>, before: &Bundle, now: &Bundle) -> Succession {
    let Some(rollout) = before.rollout.as_deref() else { return Succession::Replace };
    let must_finish = now.goals.stage.is_some() && must_finish_rollout(before);
    let is_same = |cluster: ClusterId| before.goals.in_force.get(&cluster) == now.goals.in_force.get(&cluster);
    let is_compatible = before.goals.pinned.is_none() && !rollout.is_rollback && rollout.moved.0.iter().all(is_same);
    let is_compatible = is_compatible && (!must_finish || changed(view.delivery, before, now).next().is_none());
    if is_compatible
        && skips_no_wave(view, before, rollout, now)
        && !view.delivery.is_rejected(now, &now.goals.in_force)
    {
        return Succession::Continue;
    }
    let is_recovered = before.goals.stale && !before.is_rolling_back() && view.header.supports(Feature::Guarantees);
    let is_stuck = is_recovered
        || is_held_up(before)
        || before.goals.in_force.values().any(|pair| view.delivery.is_pending(Some(pair)));
    let is_held_back = before.goals.pinned.is_some() || before.followed_rollback().is_some();
    if !is_held_back && (can_be_superseded(rollout) && !must_finish || is_stuck) {
        return Succession::Replace;
    }
    Succession::Queue {
        adds_new_clusters: before.goals.pinned.is_some() && !is_pinned_to_unproven(before) || !rollout.is_rollback,
    }
}

pub(super) fn starts_queued_goal(delivery: &Delivery, bundle: &Bundle) -> bool {
    let allows_next = |rollout: &Arc<Rollout>| {
        (allows_queued_goal(rollout) && !must_finish_rollout(bundle) || is_held_up(bundle))
            && !rollback_awaits_offline_clusters(delivery, bundle, rollout)
    };
    bundle.rollout.as_ref().is_none_or(allows_next)
        && bundle.goals.pinned.is_none()
        && bundle.followed_rollback().is_none()
}

/// Whether the new goal brings nothing new to clusters whose wave has passed, or that a wave with `take` would
/// have chosen.
fn skips_no_wave(view: &DeliveryView<'_>, before: &Bundle, rollout: &Rollout, now: &Bundle) -> bool {
    let mut changed = changed(view.delivery, before, now).peekable();
    if changed.peek().is_none() {
        return true;
    }
    if !view.header.supports(Feature::Guarantees) {
        return skips_no_wave_by_variant(view.delivery, before, rollout, changed);
    }
    let begun = rollout.current.as_ref().map_or(0, |group| group.wave as usize + 1);
    let has_chosen = rollout.policy.waves.iter().take(begun).any(|wave| wave.take.is_some());
    let is_ahead = changed.all(|(cluster, _)| !rollout.passed.contains(cluster));
    !rollout.moved.is_empty() && !has_chosen && is_ahead
}

/// Whether offline clusters still run rolled-back content while Git offers no fix. The rollback stays active so
/// that they are rolled back when they reconnect.
fn rollback_awaits_offline_clusters(delivery: &Delivery, bundle: &Bundle, rollout: &Rollout) -> bool {
    let is_rejected = |next: &Arc<QueuedGoal>| delivery.is_rejected(bundle, &next.goal);
    let has_goal = rollout.deferred.0.iter().any(|cluster| bundle.assignments.pairs.contains_key(&cluster));
    let is_unfinished = has_goal || bundle.assignments.unrestored.keys().any(|cluster| bundle.can_restore(*cluster));
    rollout.is_rollback && is_unfinished && bundle.goals.queued.as_ref().is_some_and(is_rejected)
}

/// Whether a newer goal supersedes this rollout immediately, because it is still in its first wave or is not
/// progressing.
fn can_be_superseded(rollout: &Rollout) -> bool {
    let is_first = rollout.is_in_first_wave() || rollout.moved.is_empty();
    !rollout.is_rollback && (rollout.state != State::Running || is_first || rollout.is_awaiting_approval())
}

/// Whether a queued goal may start. Never while paused, because the operator wants no changes.
fn allows_queued_goal(rollout: &Rollout) -> bool {
    let is_stuck =
        matches!(rollout.state, State::Failed(_)) || rollout.state == State::Running && rollout.is_awaiting_approval();
    !rollout.is_in_progress() || !rollout.is_rollback && is_stuck
}

pub(super) fn accepts_promotion(delivery: &Delivery, bundle: &Bundle, candidate: &Candidate) -> bool {
    let is_suspect = bundle.goals.stage.as_ref().is_some_and(|stage| stage.precedes_stop(candidate));
    let is_paused = bundle.rollout.as_ref().is_some_and(|rollout| matches!(rollout.state, State::Paused(_)));
    let has_no_holds =
        bundle.deletions.held.is_empty() && bundle.rollout.as_ref().is_none_or(|rollout| rollout.prepulls.is_empty());
    let is_stalled = makes_way(bundle)
        || bundle.may_be_rolled_back()
        || awaits_only_absent_clusters(bundle)
        || bundle.awaits_evidence()
        || awaits_other_bundle(bundle)
        || awaits_passed_gate(bundle)
        || lapse_of(delivery, bundle, candidate).is_none() && delivery.awaited_proof(bundle).is_some();
    let is_busy = must_finish_rollout(bundle)
        && !is_stalled
        && (has_no_holds || !is_held_up(bundle))
        && !yields_to_revert(delivery, bundle, candidate);
    bundle.goals.stale || !(is_paused || is_suspect || is_busy || bundle.is_held_back())
}

/// Whether a stage's rollout gives way to `next`, because it would go on to deploy a reverted change without asking.
/// From level 11, the planner decides that.
fn yields_to_revert(delivery: &Delivery, bundle: &Bundle, next: &Candidate) -> bool {
    if keeps_track_record(bundle) {
        return false;
    }
    let is_unasked = bundle.rollout.as_ref().is_some_and(|rollout| {
        !rollout.is_awaiting_approval() && rollout.approval_scope.stored().is_some_and(|scope| !scope.ignores_revert)
    });
    // This runs after every entry, and comparing the goals costs a pass over the clusters.
    let is_recorded = |change: &RevertedChange| {
        bundle
            .goals
            .stage
            .iter()
            .flat_map(|stage| stage.waiting())
            .any(|candidate| candidate.has_commit(&change.reverted_by))
    };
    is_unasked
        && bundle.past.reverted_changes.iter().any(is_recorded)
        && delivery.reverting_candidate(bundle).is_some_and(|revert| revert.number <= next.number)
}

/// Whether changed clusters whose wave has passed get only variants that the rollout has already. Below level 10,
/// their variables do not count.
fn skips_no_wave_by_variant(
    delivery: &Delivery,
    before: &Bundle,
    rollout: &Rollout,
    mut changed: impl Iterator<Item = (ClusterId, PairId)>,
) -> bool {
    let variant = |pair: PairId| delivery.pairs.pair(pair).map(|pair| pair.variant);
    let known: BTreeSet<PairId> =
        before.goals.in_force.values().copied().filter(|pair| !delivery.is_pending(Some(pair))).collect();
    let known: BTreeSet<Digest> = known.into_iter().filter_map(variant).collect();
    let is_known = |pair: PairId| variant(pair).is_none_or(|variant| known.contains(&variant));
    !rollout.moved.is_empty() && changed.all(|(cluster, pair)| !rollout.passed.contains(cluster) || is_known(pair))
}
