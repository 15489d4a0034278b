//! Applies operator actions on rollouts, below level 12.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::feature::Feature;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::limits;
use crate::state::command::RolloutAction;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::cut_off_reverts::{renew_attempt, reverted_goals};
use crate::state::delivery::legacy::proofs::has_ended_untried;
use crate::state::delivery::legacy::records::{keeps_track_record, record_withdrawal, untried_clusters};
use crate::state::delivery::legacy::restores::confirm_after_recovery;
use crate::state::delivery::legacy::rollback::roll_back;
use crate::state::delivery::legacy::rollouts::{restart_untried, start_next_rollout, tidy_bundle};
use crate::state::delivery::legacy::stage_actions::{hotfix, prepare_stage_action, promote_commit};
use crate::state::delivery::rollouts::actions::{clear_rejected, has_departed, rollout_changed, skip_departed};
use crate::state::delivery::rollouts::withdrawal::forget_origin_of;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Refused, results};

fn retry_rollout(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    goal: Digest,
    only: Option<&String>,
    by: Attribution,
    moved: &mut BTreeSet<u32>,
) -> Result<String, Refused> {
    if let Some(cluster) = only
        && let Some(number) = handler.membership.clusters().get(cluster).map(|known| known.number)
        && let Some(bundle) =
            handler.delivery.bundles.get_mut(name).filter(|bundle| bundle.is_spared_by_rollback(number))
        && bundle.rollout.as_ref().is_some_and(|rollout| rollout.goal == goal)
        && let Some(&pair) = bundle.goals.in_force.get(&number)
    {
        Arc::make_mut(bundle).proofs.track_record.clear_failure(number, pair);
        return Ok(results::failed_release_allowed(name, cluster));
    }
    // A site that reverted an earlier rollout's content, or a fallback, has not failed in this rollout.
    for cluster in reverted_goals(handler, name, only) {
        let rollout = handler.delivery.bundles.get_mut(name).and_then(|bundle| Arc::make_mut(bundle).rollout.as_mut());
        if let Some(rollout) = rollout.map(Arc::make_mut) {
            rollout.moved.0.insert(cluster);
            rollout.failed.0.insert(cluster);
        }
    }
    let result = apply_rollout_action(handler, name, goal, &RolloutAction::Retry { cluster: only.cloned() }, by, &[])?;
    for cluster in reverted_goals(handler, name, only) {
        renew_attempt(handler, name, cluster, moved)?;
    }
    Ok(result)
}

pub(super) fn accept_reverted(handler: &mut DeliveryHandler<'_>, name: &str) {
    if let Some(bundle) = handler.delivery.bundles.get_mut(name).filter(|bundle| keeps_track_record(bundle)) {
        Arc::make_mut(bundle).edit_turns(|turns| {
            turns.is_approved_at_head = true;
            turns.makes_way = false;
        });
    } else if handler
        .delivery
        .bundles
        .get(name)
        .is_some_and(|bundle| handler.delivery.reverting_candidate(bundle).is_some())
        && let Some(rollout) =
            handler.delivery.bundles.get_mut(name).and_then(|bundle| Arc::make_mut(bundle).rollout.as_mut())
    {
        Arc::make_mut(rollout).approval_scope.edit(|scope| scope.ignores_revert = true);
    }
}

pub(super) fn reject(delivery: &Delivery, bundle: &mut Bundle, goal: &Column<PairId>, rollout: &Rollout) {
    let was_moved = |cluster: ClusterId| rollout.moved.contains(cluster);
    let deployed = |cluster: ClusterId| {
        if was_moved(cluster) { bundle.assignments.pairs.get(&cluster) } else { goal.get(&cluster) }
    };
    // An observing cluster may have been assigned the goal, but has not applied it.
    let is_unapplied = |cluster: &ClusterId| {
        rollout.turns.is_stored()
            && rollout.previous_pairs.contains_key(cluster)
            && !bundle.reports.installed().contains(*cluster)
            && bundle.proofs.proven.get(cluster) != goal.get(cluster)
    };
    let is_to_come =
        |cluster: &ClusterId| goal.get(cluster) != bundle.assignments.pairs.get(cluster) || is_unapplied(cluster);
    let clusters = match &rollout.state {
        State::Failed(_) => rollout.failed.0.clone(),
        State::Aborted(_) => goal.keys().copied().filter(is_to_come).collect(),
        _ => RoaringBitmap::new(),
    };
    let clusters = if matches!(rollout.state, State::Failed(_)) { clusters } else { clusters | &rollout.moved.0 };
    // An exempt cluster only got the proven revision.
    let clusters = if matches!(rollout.state, State::Failed(_)) { clusters } else { rollout.without_exempt(&clusters) };
    let found = clusters.iter().filter_map(|cluster| Some((cluster, *deployed(cluster)?))).collect();
    reject_pairs(delivery, bundle, &clusters, found);
}

pub(super) fn reject_pairs(
    delivery: &Delivery,
    bundle: &mut Bundle,
    clusters: &RoaringBitmap,
    pairs: Vec<(ClusterId, PairId)>,
) {
    let found: Vec<(ClusterId, PairId)> =
        pairs.into_iter().filter(|(_, pair)| !delivery.is_withheld(Some(pair))).collect();
    let variant = |pair: PairId| delivery.pairs.pair(pair).map(|pair| pair.variant);
    // A variant that other clusters run is not the cause.
    let others = bundle.assignments.pairs.iter().filter(|(cluster, _)| !clusters.contains(**cluster));
    let others: BTreeSet<Digest> = others.filter_map(|(_, pair)| variant(*pair)).collect();
    let variants = found.iter().filter_map(|(_, pair)| variant(*pair)).filter(|one| !others.contains(one));
    bundle.proofs.rejected.extend(variants);
    found.iter().for_each(|(cluster, pair)| bundle.proofs.reject_in(*cluster, *pair));
    record_withdrawal(delivery, bundle, &found);
}

pub(in crate::state::delivery) fn execute_rollout_action(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    goal: Digest,
    action: &RolloutAction,
    by: Attribution,
    groups: &[String],
    moved: &mut BTreeSet<u32>,
) -> Result<String, Refused> {
    let withdrawal = handler.delivery.bundles.get(name).and_then(|bundle| bundle.proofs.withdrawal.clone());
    let result = match action {
        RolloutAction::Retry { cluster } => retry_rollout(handler, name, goal, cluster.as_ref(), by, moved)?,
        _ => apply_rollout_action(handler, name, goal, action, by, groups)?,
    };
    if handler.delivery.bundles.get(name).is_some_and(|bundle| bundle.proofs.withdrawal.is_none()) {
        forget_origin_of(handler, withdrawal.as_deref());
    }
    // The action may have brought the bundle to its goal, which activates the goal's guard.
    tidy_bundle(handler, name);
    Ok(result)
}

pub(in crate::state::delivery) fn apply_rollout_action(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    goal: Digest,
    action: &RolloutAction,
    by: Attribution,
    groups: &[String],
) -> Result<String, Refused> {
    let is_reviewed = handler.delivery.bundles.get(name).is_some_and(|bundle| {
        let is_current = goal == bundle.rollout.as_ref().map(|rollout| rollout.goal).unwrap_or_default();
        bundle.goals.stage.is_some() && (*action == RolloutAction::Unpin || is_current)
    });
    if is_reviewed && let Some(result) = prepare_stage_action(handler, name, action)? {
        return Ok(result);
    }
    let known = handler.delivery.bundles.get(name).ok_or_else(|| Refused::unknown("bundle", name))?;
    let bundle = (**known).clone();
    match action {
        RolloutAction::RollBack { to } => roll_back(handler, name, bundle, *to, goal, by),
        RolloutAction::Promote { commit, wave } => promote_commit(handler, name, commit, *wave, by, groups),
        RolloutAction::Hotfix { commit } => hotfix(handler, name, commit, by),
        RolloutAction::Unpin => unpin(handler, name, bundle),
        _ => change_current_rollout(handler, name, bundle, goal, action, by, groups),
    }
}

fn change_current_rollout(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    mut bundle: Bundle,
    goal: Digest,
    action: &RolloutAction,
    by: Attribution,
    groups: &[String],
) -> Result<String, Refused> {
    let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.goal == goal);
    let mut rollout = rollout.cloned().ok_or_else(|| rollout_changed(name))?;
    if let RolloutAction::Skip { cluster } = action
        && has_departed(handler, &rollout, cluster)
    {
        skip_departed(&mut bundle);
        handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
        return Ok(results::cluster_skipped(name, cluster));
    }
    let clusters = action_targets(handler, &bundle, &rollout, action)?;
    let was_held = confirm_release(&mut bundle, action);
    if let Some(confirmed) = bundle.rollout.as_deref().filter(|_| was_held) {
        rollout = confirmed.clone();
    }
    let is_only_held = was_held && clusters.is_empty() && !matches!(rollout.state, State::Aborted(_));
    if is_only_held && matches!(action, RolloutAction::Retry { .. }) {
        handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
        return Ok(results::retried_after_rollback(name));
    }
    if matches!((action, &rollout.state), (RolloutAction::Resume, State::Running)) {
        // Resuming a running rollout overrides the "hub impaired" check for a limited time.
        handler.delivery.impairment_ignored_until = handler.header.clock_millis() + limits::IMPAIRED_SECS_MAX * 1_000;
    }
    let retries_all = matches!(action, RolloutAction::Retry { cluster: None }) && clusters.is_empty();
    if retries_all && rollout.is_rollback && bundle.goals.queued.is_some() && bundle.goals.pinned.is_none() {
        return Ok(retry_rolled_back(handler, name, bundle));
    }
    let message = apply_action(&mut rollout, name, action, &clusters, by, groups, handler.header.clock_millis())
        .map_err(Refused::Invalid)?;
    match action {
        RolloutAction::Abort => {
            let aborted = bundle.goals.in_force.clone();
            reject(handler.delivery, &mut bundle, &aborted, &rollout);
        }
        // During a rollback, a retry applies to the rollback itself, so the rejected content stays rejected.
        RolloutAction::Retry { cluster: None } if !rollout.is_rollback => clear_rejected(&mut bundle),
        RolloutAction::Supersede if bundle.goals.pinned.is_some() => {
            let reason = format!(
                "bundle {name} is pinned to a release; run `drover rollback {name} --unpin` to follow Git again"
            );
            return Err(Refused::Invalid(reason));
        }
        _ => {}
    }
    let restarts = is_restarted_by(&bundle, action);
    bundle.rollout = Some(Arc::new(rollout));
    if restarts {
        restart_untried(handler, &mut bundle);
    }
    if matches!(action, RolloutAction::Supersede) && bundle.goals.queued.is_none() {
        return Err(Refused::Invalid(format!("no newer release is queued behind the rollout of {name}")));
    }
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    if matches!(action, RolloutAction::Approve { .. }) {
        accept_reverted(handler, name);
    }
    let is_superseded = *action == RolloutAction::Supersede && handler.header.supports(Feature::ReasonCodes);
    Ok(if is_superseded { results::superseded(name) } else { message })
}

fn retry_rolled_back(handler: &mut DeliveryHandler<'_>, name: &str, mut bundle: Bundle) -> String {
    clear_rejected(&mut bundle);
    start_next_rollout(handler, &mut bundle);
    let starts_now = bundle.goals.queued.is_none();
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    if starts_now { results::retried_after_rollback(name) } else { results::retry_queued(name) }
}

fn unpin(handler: &mut DeliveryHandler<'_>, name: &str, mut bundle: Bundle) -> Result<String, Refused> {
    let pinned = bundle.goals.pinned.take();
    let (release, _) =
        pinned.ok_or_else(|| Refused::Invalid(format!("bundle {name} is not pinned; it already follows Git")))?;
    start_next_rollout(handler, &mut bundle);
    let is_blocked =
        handler.header.supports(Feature::Revisions) && handler.delivery.is_rejected(&bundle, bundle.goals.wanted().0);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    Ok(if is_blocked { results::unpinned_but_blocked(name) } else { results::unpinned(name, release.short()) })
}

fn action_targets(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    rollout: &Rollout,
    action: &RolloutAction,
) -> Result<Vec<u32>, Refused> {
    match action {
        RolloutAction::Skip { cluster } | RolloutAction::Retry { cluster: Some(cluster) } => {
            let known =
                handler.membership.clusters().get(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
            if !bundle.goals.in_force.contains_key(&known.number) && !bundle.assignments.is_deployed_to(known.number) {
                return Err(Refused::Invalid(format!(
                    "this bundle neither targets cluster {cluster} nor is deployed there"
                )));
            }
            Ok(vec![known.number])
        }
        RolloutAction::Retry { cluster: None } => Ok((untried_clusters(bundle) | &rollout.failed.0).iter().collect()),
        _ => Ok(Vec::new()),
    }
}

fn is_restarted_by(bundle: &Bundle, action: &RolloutAction) -> bool {
    match action {
        RolloutAction::Retry { cluster: Some(_) } => has_ended_untried(bundle),
        RolloutAction::Retry { cluster: None } => !untried_clusters(bundle).is_empty(),
        _ => false,
    }
}

fn confirm_release(bundle: &mut Bundle, action: &RolloutAction) -> bool {
    let confirms = matches!(action, RolloutAction::Retry { cluster: None } | RolloutAction::Approve { .. })
        && bundle.may_be_rolled_back();
    if confirms {
        confirm_after_recovery(bundle);
    }
    confirms
}

fn apply_action(
    rollout: &mut Rollout,
    name: &str,
    action: &RolloutAction,
    clusters: &[u32],
    by: Attribution,
    groups: &[String],
    now_millis: u64,
) -> Result<String, String> {
    match (action, &rollout.state) {
        (RolloutAction::Retry { cluster: None }, State::Aborted(_)) => {
            rollout.state = State::Running;
            let unhealthy: RoaringBitmap = rollout.unhealthy.keys().copied().collect();
            rollout.restart_deadlines(&(&rollout.failed.0 | &unhealthy), now_millis);
            return Ok(results::retried_after_abort(name));
        }
        // A cluster can fall behind after the approval was waived, or come to a wave that was empty.
        (RolloutAction::Approve { .. }, State::Done)
            if rollout.approval_scope.is_waived || rollout.approval_scope.is_stored() && rollout.lacks_approval() => {}
        (_, State::Done) if !matches!(action, RolloutAction::Retry { .. } | RolloutAction::Skip { .. }) => {
            return Err("the rollout has already finished".into());
        }
        (_, State::Aborted(_)) => {
            return Err("the rollout was aborted; run `drover rollout retry` to restart it".into());
        }
        _ => {}
    }
    Ok(match action {
        RolloutAction::Pause => {
            rollout.state = State::Paused(by);
            results::paused(name)
        }
        RolloutAction::Resume => rollout.resume_rollout(name),
        // The index after the last wave is valid: it holds the clusters that match no wave.
        RolloutAction::Approve { wave } if *wave as usize > rollout.policy.waves.len() => {
            return Err(format!("the rollout policy has no wave {}", u64::from(*wave) + 1));
        }
        RolloutAction::Approve { wave } => {
            rollout.approve(name, *wave, by, groups)?.unwrap_or_else(|| results::wave_approved(name, wave + 1))
        }
        RolloutAction::Retry { .. } => rollout.retry(name, clusters, now_millis)?,
        RolloutAction::Skip { cluster } => {
            rollout.skipped.0.extend(clusters);
            results::cluster_skipped(name, cluster)
        }
        RolloutAction::Expedite => {
            rollout.expedited = Some(by);
            if matches!(rollout.state, State::Paused(_)) {
                return Ok(results::expedited_while_paused(name));
            }
            rollout.state = State::Running;
            results::expedited(name)
        }
        RolloutAction::Abort | RolloutAction::Supersede if rollout.is_in_progress() => {
            rollout.state = State::Aborted(by);
            results::aborted(name)
        }
        _ => return Err("the rollout has already ended".into()),
    })
}
