//! Promotes eligible candidates, and stops the rollouts of those that an earlier stage has rolled back.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Health;

use super::{Candidate, CandidateContent, Outcome};
use crate::state::delivery::releases::promotion::eligibility::rolled_back_in;
use crate::state::delivery::releases::promotion::lapse::stage_with_later_failures;
use crate::state::delivery::releases::promotion::proof::stage_with_progress;
use crate::state::delivery::releases::publish::list_goal_in_release;
use crate::state::delivery::rollouts::actions::reject;
use crate::state::delivery::rollouts::history::{record_release, release_of};
use crate::state::delivery::rollouts::supersede::{handle_new_goal, start_queued};
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, Goals, PairId, stored_text};

impl Bundle {
    /// Whether a rollback is under way or pinned.
    pub(crate) fn is_held_back(&self) -> bool {
        self.goals.pinned.is_some()
            || self.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback && rollout.is_in_progress())
    }
}

/// Whether newer commits wait for this stage's rollout. If they replaced it, frequent commits would keep a soak from
/// ever ending, and take away the commit that awaits approval.
pub(in crate::state::delivery) fn must_finish_rollout(bundle: &Bundle) -> bool {
    let (Some(stage), Some(rollout)) = (&bundle.goals.stage, &bundle.rollout) else { return false };
    if rollout.state != State::Running || rollout.is_rollback {
        return false;
    }
    // In the first stage, the new commit is probably the fix.
    let is_broken = stage.from.is_none()
        && !bundle.reports.with_health(Health::Degraded).is_disjoint(&(&rollout.moved.0 - &rollout.failed.0));
    let is_ordered = !rollout.approved.is_empty()
        || !rollout.approvers.is_empty()
        || rollout.expedited.is_some()
        || bundle
            .current_candidate()
            .is_some_and(|candidate| candidate.is_chosen && candidate.outcome != Outcome::Proven);
    rollout.is_awaiting_approval() || !is_broken && (is_ordered || !rollout.moved.is_empty())
}

pub(in crate::state::delivery) fn is_force_pushed(bundle: &Bundle) -> bool {
    bundle.current_candidate().is_some_and(|candidate| candidate.is_force_pushed)
}

/// Whether a later stage's own rollout went wrong.
pub(in crate::state::delivery) fn is_stage_stopped(bundle: &Bundle) -> bool {
    let rollout = bundle.rollout.as_ref().filter(|_| bundle.goals.promoted_from().is_some() && !bundle.is_withdrawn());
    rollout.is_some_and(|own| own.is_rollback || matches!(own.state, State::Failed(_) | State::Aborted(_)))
}

impl Delivery {
    /// Why the goal in force must reach no more clusters.
    pub(crate) fn withdrawal(&self, bundle: &Bundle) -> Option<String> {
        let force_pushed = || is_force_pushed(bundle).then(|| stored_text::FORCE_PUSHED.to_owned());
        self.withdrawn_by(bundle).map(stored_text::rolled_back_in).or_else(force_pushed)
    }

    /// The earlier stage that rolled back the goal in force before this stage had proven it.
    pub(crate) fn withdrawn_by<'a>(&'a self, bundle: &'a Bundle) -> Option<&'a str> {
        let current = bundle.current_candidate()?;
        if current.outcome == Outcome::Proven || current.hotfix.is_some() {
            return None;
        }
        rolled_back_in(self, bundle, current)
    }
}

/// Adapts the goal of an older commit to the clusters that the head targets. A new cluster gets the old pair of the
/// clusters that share its pair at the head. Without such peers it keeps what it has, because its own values exist
/// only for an unproven commit.
pub(in crate::state::delivery) fn for_current_targets(
    delivery: &Delivery,
    bundle: &Bundle,
    old: &Column<PairId>,
    candidate: Option<&Candidate>,
) -> Column<PairId> {
    let latest = bundle.goals.latest_goal();
    let newest = bundle.goals.stage.as_ref().and_then(|stage| stage.candidates.last());
    let is_same_commit = candidate.zip(newest).is_some_and(|(candidate, newest)| candidate.has_commit(newest.commit()));
    let is_content = |pair: &PairId| !delivery.is_withheld(Some(pair));
    let mut peers: BTreeMap<PairId, Option<PairId>> = BTreeMap::new();
    for (cluster, now) in latest.iter().filter(|(_, now)| is_content(now) && !bundle.declaration.has_late_checks) {
        if let Some(then) = old.get(cluster).copied().filter(is_content) {
            peers.entry(*now).or_insert(Some(then)).take_if(|other| *other != then);
        }
    }
    let pair = |cluster: &ClusterId, now: &PairId| {
        let own = old.get(cluster).copied();
        own.filter(|own| is_content(own) || bundle.assignments.pairs.contains_key(cluster))
            .or_else(|| is_same_commit.then_some(*now))
            .or_else(|| peers.get(now).copied().flatten())
            .or_else(|| bundle.assignments.pairs.get(cluster).copied())
            .or(own)
    };
    latest.iter().filter_map(|(cluster, now)| Some((*cluster, pair(cluster, now)?))).collect()
}

/// Call it after an entry's moves, which were planned for the previous goals.
pub(in crate::state::delivery) fn advance_stages(handler: &mut DeliveryHandler<'_>) {
    let mut is_changed = handler.recovery.pending().is_none();
    while std::mem::take(&mut is_changed) {
        for (name, bundle) in handler.delivery.bundles.clone().iter().filter(|(_, bundle)| bundle.goals.stage.is_some())
        {
            is_changed |= advance_stage(handler, name, bundle);
        }
    }
}

/// Takes one step, and returns whether there was one. No step can be taken twice.
fn advance_stage(handler: &mut DeliveryHandler<'_>, name: &str, bundle: &Bundle) -> bool {
    if let Some(stage) =
        stage_with_progress(handler, bundle).or_else(|| stage_with_later_failures(handler, name, bundle))
    {
        handler.delivery.edit(name, |bundle| bundle.goals.stage = Some(stage));
        return true;
    }
    let is_assigning = bundle.rollout.as_ref().is_some_and(|rollout| {
        !rollout.is_rollback
            && (rollout.is_in_progress() || rollout.state == State::Done && !rollout.deferred.is_empty())
    });
    if is_assigning && let Some(reason) = handler.delivery.withdrawal(bundle) {
        let by = Attribution { actor: stored_text::PROMOTION.into(), reason };
        let mut next = bundle.clone();
        if let Some(failed) = bundle.rollout.as_ref().filter(|rollout| matches!(rollout.state, State::Failed(_))) {
            reject(handler.delivery, &mut next, &bundle.goals.in_force, failed);
        }
        if let Some(rollout) = &mut next.rollout {
            Arc::make_mut(rollout).state = State::Aborted(by);
        }
        handler.delivery.bundles.insert(name.into(), Arc::new(next));
        return true;
    }
    let is_stopped = is_stage_stopped(bundle);
    if bundle.goals.stage.as_ref().is_some_and(|stage| stage.stopped_at.is_some() != is_stopped)
        && let Some(stage) = handler.stage_mut(name)
    {
        stage.stopped_at = is_stopped.then(|| stage.candidates.last().map_or(0, |newest| newest.number));
        return true;
    }
    let Some(next) = handler.ask_promotion(bundle) else { return false };
    promote(handler, name, bundle, next);
    true
}

/// Makes a candidate the goal. It replaces the current rollout, but queues behind a rollback.
pub(super) fn promote(handler: &mut DeliveryHandler<'_>, name: &str, bundle: &Bundle, candidate: &Candidate) {
    let Some(content) = &candidate.content else { return };
    handler.stage_mut(name).into_iter().for_each(|stage| stage.promoted = candidate.number);
    let goal = for_current_targets(handler.delivery, bundle, &content.goal, Some(candidate));
    let (wanted, guard, _) = bundle.goals.wanted();
    if goal != *wanted || content.guard != *guard || bundle.goals.stale || bundle.is_withdrawn() {
        set_goal(handler, name, CandidateContent { goal, guard: content.guard.clone() }, candidate.commit());
        let mut next = handler.delivery.bundle_or_new(name);
        if !next.is_held_back() {
            start_queued(handler, &mut next);
            handler.delivery.bundles.insert(name.into(), Arc::new(next));
        }
        tidy_bundle(handler, name);
    }
    link_revision(handler, name);
}

/// Adds and removes clusters without a promotion. Otherwise a cluster that is relabelled into an earlier stage would
/// keep its objects here, and that stage could never prove the commit that releases them.
pub(super) fn follow_targets(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(bundle) = handler.delivery.bundles.get(name).filter(|bundle| !bundle.goals.stale).cloned() else { return };
    if bundle.has_only_inherited_content() {
        let targeted =
            bundle.goals.in_force.iter().filter(|(cluster, _)| bundle.goals.latest_goal().contains_key(cluster));
        let goal = targeted.map(|(cluster, pair)| (*cluster, *pair)).collect();
        handler.delivery.bundles.insert(name.into(), Arc::new(bundle.with_goal(goal)));
        return;
    }
    let promoted = bundle.goals.stage.as_ref().and_then(|stage| stage.get(stage.promoted));
    let (wanted, guard, _) = bundle.goals.wanted();
    let goal = for_current_targets(handler.delivery, &bundle, wanted, promoted);
    if goal != *wanted {
        let commit = bundle.past.last_commit().filter(|_| !wanted.is_empty()).or(promoted.map(Candidate::commit));
        set_goal(handler, name, CandidateContent { goal, guard: guard.clone() }, commit.unwrap_or_default());
        // Other targets are no reason to start a withdrawn commit again.
        if let Some(withdrawn) = bundle.rollout.as_ref().filter(|_| bundle.is_withdrawn())
            && let Some(rollout) =
                handler.delivery.bundles.get_mut(name).and_then(|next| Arc::make_mut(next).rollout.as_mut())
        {
            Arc::make_mut(rollout).state = withdrawn.state.clone();
        }
        link_revision(handler, name);
        tidy_bundle(handler, name);
    }
}

/// Does what a publish does for other bundles.
fn set_goal(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    CandidateContent { goal, guard }: CandidateContent,
    commit: &str,
) {
    let before = handler.delivery.bundle_or_new(name);
    let mut policy = before.goals.stage.as_ref().and_then(|stage| stage.policy.clone());
    if let Some(first) =
        policy.as_mut().filter(|policy| before.assignments.pairs.is_empty() && policy.has_built_in_waves())
    {
        *first = Arc::new((**first).clone().without_soak());
    }
    let mut bundle = before.clone();
    bundle.goals = Goals { in_force: goal, guard, policy, stale: false, ..bundle.goals };
    if bundle.past.releases.is_empty() {
        bundle.deletions.guard = bundle.goals.guard.clone();
    }
    let release = release_of(handler.delivery, &bundle);
    record_release(&mut bundle, release, commit, handler.header.at_unix_millis());
    list_goal_in_release(handler.delivery, &mut bundle);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    handle_new_goal(handler, name, Some(&before), commit, false);
}

/// Notes that the newest revision is that of the promoted candidate.
pub(in crate::state::delivery) fn link_revision(handler: &mut DeliveryHandler<'_>, name: &str) {
    let revision = handler.delivery.bundles.get(name).and_then(|bundle| Some(bundle.past.revisions.newest()?.id));
    if let Some(promoted) = handler.stage_mut(name).and_then(|stage| stage.get_mut(stage.promoted)) {
        promoted.revisions.extend(revision);
        promoted.revisions.dedup();
    }
}
