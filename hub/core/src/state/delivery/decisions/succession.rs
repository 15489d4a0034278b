//! Decides when a newer goal takes the place of a rollout.
//!
//! Example: release 2 is being rolled out through the waves `canary` and `prod`, and a commit arrives.
//!
//! | the rollout is in | the commit | result |
//! |---|---|---|
//! | `prod` | only adds a cluster, or removes a canary | the rollout continues |
//! | `canary` | has release 3 | release 3 replaces it, and starts in `canary` |
//! | `prod` | has release 3 | release 3 is queued until release 2 has finished, or is stuck |
//!
//! **Invariant:** content that no cluster has run starts at the first wave.

use super::Succession;
use crate::state::delivery::releases::promotion::advance::must_finish_rollout;
use crate::state::delivery::restores::missed_rollback;
use crate::state::delivery::rollouts::rollback::is_pinned_to_unproven;
use crate::state::delivery::rollouts::supersede::{changed, is_held_up};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Delivery};

pub(super) fn for_new_goal(delivery: &Delivery, before: &Bundle, now: &Bundle) -> Succession {
    let Some(rollout) = before.rollout.as_deref() else { return Succession::Replace };
    let must_finish = now.goals.stage.is_some() && must_finish_rollout(before);
    if can_continue(delivery, before, now, rollout, must_finish) {
        return Succession::Continue;
    }
    let is_held_back = before.goals.pinned.is_some() || before.followed_rollback().is_some();
    if !is_held_back && (is_easily_replaced(rollout) && !must_finish || is_stuck(delivery, before)) {
        return Succession::Replace;
    }
    // The goal of an automatic rollback can have failed content, for clusters with nothing to return to.
    let adds_new_clusters = !rollout.is_rollback || before.goals.pinned.is_some() && !is_pinned_to_unproven(before);
    Succession::Queue { adds_new_clusters }
}

/// Whether the new goal brings nothing new to clusters that were updated, whose wave has passed, or that a wave with `take`
/// would have chosen.
fn can_continue(delivery: &Delivery, before: &Bundle, now: &Bundle, rollout: &Rollout, must_finish: bool) -> bool {
    let keeps_updated = rollout.moved.0.iter().all(|cluster| match now.goals.in_force.get(&cluster) {
        // It has given its evidence, so it may leave the bundle.
        None if rollout.passed.contains(cluster) => true,
        goal => goal == before.goals.in_force.get(&cluster),
    });
    if before.goals.pinned.is_some()
        || rollout.is_rollback
        || !keeps_updated
        || delivery.is_rejected(now, &now.goals.in_force)
    {
        return false;
    }
    let mut changed = changed(delivery, before, now).peekable();
    if changed.peek().is_none() {
        return true;
    }
    let begun = rollout.current.as_ref().map_or(0, |group| group.wave as usize + 1);
    let has_chosen = rollout.policy.waves.iter().take(begun).any(|wave| wave.take.is_some());
    !must_finish
        && !has_chosen
        && !rollout.moved.is_empty()
        && changed.all(|(cluster, _)| !rollout.passed.contains(cluster))
}

/// Whether the rollout is still in its first wave, or is not progressing.
fn is_easily_replaced(rollout: &Rollout) -> bool {
    let has_just_begun = rollout.is_in_first_wave() || rollout.moved.is_empty();
    !rollout.is_rollback && (has_just_begun || rollout.state != State::Running || rollout.is_awaiting_approval())
}

fn is_stuck(delivery: &Delivery, bundle: &Bundle) -> bool {
    // The clusters may be past the goal of a recovered rollout.
    let is_recovered = bundle.goals.stale && !bundle.is_rolling_back();
    is_recovered || is_held_up(bundle) || bundle.goals.in_force.values().any(|pair| delivery.is_pending(Some(pair)))
}

pub(super) fn starts_queued_goal(delivery: &Delivery, bundle: &Bundle) -> bool {
    if bundle.goals.pinned.is_some() || bundle.followed_rollback().is_some() {
        return false;
    }
    let Some(rollout) = bundle.rollout.as_deref() else { return true };
    let is_over = has_ended_or_stalled(rollout) && !must_finish_rollout(bundle) || is_held_up(bundle);
    is_over && !awaits_offline_clusters(delivery, bundle, rollout)
}

/// A paused rollout has not: the operator wants no changes.
fn has_ended_or_stalled(rollout: &Rollout) -> bool {
    match rollout.state {
        State::Done | State::Aborted(_) => true,
        State::Paused(_) => false,
        State::Failed(_) => !rollout.is_rollback,
        State::Running => !rollout.is_rollback && rollout.is_awaiting_approval(),
    }
}

/// Whether offline clusters still run rolled-back content while Git offers no fix. The rollback then stays active, so that they
/// are rolled back when they reconnect.
fn awaits_offline_clusters(delivery: &Delivery, bundle: &Bundle, rollout: &Rollout) -> bool {
    if !rollout.is_rollback {
        return false;
    }
    let is_unfinished = rollout.deferred.0.iter().any(|cluster| bundle.assignments.pairs.contains_key(&cluster))
        || bundle.assignments.unrestored.keys().any(|cluster| bundle.can_restore(*cluster))
        || missed_rollback::is_unfinished(bundle);
    is_unfinished && bundle.goals.queued.as_ref().is_some_and(|queued| delivery.is_rejected(bundle, &queued.goal))
}
