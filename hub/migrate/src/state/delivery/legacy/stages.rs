//! Turns publishes into candidates, and promotes them, below level 12.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::state::command::{BundleHead, Publish};
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::legacy::actions::reject;
use crate::state::delivery::legacy::backfill::update_exemptions;
use crate::state::delivery::legacy::proofs::stage_with_progress;
use crate::state::delivery::legacy::publish::withdraw_force_pushed;
use crate::state::delivery::legacy::records::{follow_added_approvals, record_other_stages, stage_with_later_failures};
use crate::state::delivery::legacy::rollouts::{handle_new_goal, start_queued, tidy_bundle};
use crate::state::delivery::releases::promotion::advance::{for_current_targets, is_stage_stopped, link_revision};
use crate::state::delivery::releases::promotion::record::record_candidate;
use crate::state::delivery::releases::promotion::retention::trim_candidates;
use crate::state::delivery::releases::promotion::{Candidate, CandidateContent};
use crate::state::delivery::releases::publish::list_goal_in_release;
use crate::state::delivery::rollouts::history::{record_release, release_of};
use crate::state::delivery::rollouts::metric_gate::update_metric_gates;
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, Column, Goals, PairId, stored_text};

pub(in crate::state::delivery) fn advance_stages(handler: &mut DeliveryHandler<'_>) {
    let mut is_changed = handler.recovery.pending().is_none();
    while std::mem::take(&mut is_changed) {
        for (name, bundle) in handler.delivery.bundles.clone().iter().filter(|(_, bundle)| bundle.goals.stage.is_some())
        {
            is_changed |= advance_stage(handler, name, bundle);
        }
    }
}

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

fn follow_targets(handler: &mut DeliveryHandler<'_>, name: &str) {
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
    handle_new_goal(handler, name, Some(&before), commit);
}

pub(super) fn publish_stages(
    handler: &mut DeliveryHandler<'_>,
    publish: &Publish,
    heads: &[(&BundleHead, Column<PairId>)],
    is_rewritten: bool,
) {
    heads.iter().for_each(|(head, goal)| store_head(handler, head, goal));
    let prefix = format!("{}/", publish.source);
    let own = handler
        .delivery
        .bundles
        .iter()
        .filter(|(name, bundle)| bundle.goals.stage.is_some() && name.starts_with(&prefix));
    let mut names: Vec<String> = own.map(|(name, _)| name.clone()).collect();
    names.sort_by_cached_key(|name| {
        handler.delivery.bundles.get(name).map(|bundle| handler.delivery.earlier_stages(bundle).count())
    });
    let mut contents = BTreeMap::new();
    for (head, goal) in heads.iter().filter(|(head, _)| !head.is_held) {
        contents.insert(&head.bundle, Arc::new(CandidateContent { goal: goal.clone(), guard: head.guard.clone() }));
    }
    for name in &names {
        record_candidate(handler, name, publish, contents.get(name), is_rewritten);
        if is_rewritten {
            withdraw_force_pushed(handler, name);
        }
    }
    let relabelled = record_other_stages(handler, &names);
    advance_stages(handler);
    contents.keys().for_each(|name| follow_targets(handler, name));
    relabelled.iter().for_each(|name| release_relabelled(handler, name));
    trim_candidates(handler, &names);
}

fn store_head(handler: &mut DeliveryHandler<'_>, head: &BundleHead, goal: &Column<PairId>) {
    if head.is_held {
        handler.stage_mut(&head.bundle).into_iter().for_each(|stage| stage.is_held = true);
        return;
    }
    let mut bundle = handler.delivery.bundle_or_new(&head.bundle);
    bundle.goals.set_role(head);
    bundle.declaration.has_late_checks |= head.has_late_checks;
    bundle.declaration.declared = true;
    if bundle.past.releases.is_empty() {
        (bundle.deletions.guard, bundle.goals.guard) = (head.guard.clone(), head.guard.clone());
    }
    bundle.declaration.path.clone_from(&head.path);
    bundle.declaration.site_dependencies.clone_from(&head.site_dependencies);
    bundle.declaration.depends_on.clone_from(&head.depends_on);
    bundle.declaration.keeps_stuck_pods = head.keeps_stuck_pods;
    let earlier_policy = bundle.goals.wanted().2.cloned();
    match &mut bundle.goals.queued {
        Some(queued) => Arc::make_mut(queued).policy.clone_from(&head.policy),
        None => bundle.goals.policy.clone_from(&head.policy),
    }
    update_metric_gates(&mut bundle);
    follow_added_approvals(handler, &mut bundle, earlier_policy.as_deref());
    if !head.chart.is_empty() {
        let pairs = goal.values().filter_map(|pair| handler.delivery.pairs.pair(*pair));
        bundle.past.charts.extend(pairs.filter_map(|pair| Some((pair.variant, head.chart_of(&pair.variant)?.clone()))));
    }
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
}

fn release_relabelled(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(known) = handler.delivery.bundles.get(name) else { return };
    let mut bundle = Bundle::clone(known);
    if bundle.goals.queued.is_some() || bundle.goals.stale {
        for cluster in known.goals.in_force.keys().filter(|cluster| known.goals.is_in_other_stage(**cluster)) {
            bundle.goals.in_force.remove(cluster);
        }
    }
    update_exemptions(handler.delivery, &mut bundle);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}
