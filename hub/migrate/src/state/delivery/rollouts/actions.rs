//! Operator actions on rollouts: pause, resume, approve, retry, skip, abort, supersede, expedite and roll back.
//!
//! **Invariant:** an action applies only to the goal that the operator reviewed.
//!
//! **Invariant:** content that failed, was aborted or was rolled back is never redeployed automatically, whichever
//! commit contains it.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::limits;
use crate::state::command::RolloutAction;
use crate::state::delivery::assignments::cut_off_reverts::retry_rollout;
use crate::state::delivery::releases::promotion::actions::{hotfix, prepare_stage_action, promote_commit};
use crate::state::delivery::releases::promotion::proof::{has_ended_untried, untried_clusters};
use crate::state::delivery::releases::reverted_commits::accept_reverted;
use crate::state::delivery::restores::evidence::confirm_after_recovery;
use crate::state::delivery::rollouts::rollback::roll_back;
use crate::state::delivery::rollouts::supersede::{restart_untried, start_next_rollout};
use crate::state::delivery::rollouts::withdrawal::{
    forget_origin_of, keep_withdrawn, record_withdrawal, will_be_rejected,
};
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, Refused, results};

pub(in crate::state::delivery) fn rollout_changed(bundle: &str) -> Refused {
    Refused::Invalid(format!(
        "the rollout of {bundle} has changed since it was shown; check it again with `drover rollout \
             describe {bundle}`"
    ))
}

impl Delivery {
    /// Whether a goal would redeploy rejected content to any cluster. A rejected variant is allowed if a cluster in
    /// which it was rejected gets it with different variables, which tests whether they fix it.
    pub(crate) fn is_rejected(&self, bundle: &Bundle, goal: &Column<PairId>) -> bool {
        has_rejected_content(self, bundle, goal) || will_be_rejected(self, bundle, goal)
    }
}

/// Blocks the automatic redeployment of a rollout's content. After a failure, that is the content of the failed
/// clusters. After an abort or a manual rollback, it is all that was deployed; an abort includes the content that
/// was still to come.
pub(in crate::state::delivery) fn reject(
    delivery: &Delivery,
    bundle: &mut Bundle,
    goal: &Column<PairId>,
    rollout: &Rollout,
) {
    let was_moved = |cluster: ClusterId| rollout.moved.contains(cluster);
    let deployed = |cluster: ClusterId| {
        if was_moved(cluster) { bundle.assignments.pairs.get(&cluster) } else { goal.get(&cluster) }
    };
    // An observing cluster may have been assigned the goal, but has not applied it.
    let is_unapplied = |cluster: &ClusterId| {
        rollout.previous_pairs.contains_key(cluster)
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

/// Rejects the pair of each of these clusters.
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
    if let Some(queued) = bundle.goals.queued.clone().filter(|queued| queued.is_rerendering) {
        let goal = bundle.goals.in_force.clone();
        keep_withdrawn(delivery, bundle, [&goal, &queued.goal], &queued.commit);
    }
    let stage = bundle.goals.stage.clone();
    for candidate in stage.iter().flat_map(|stage| stage.renderings_of_promoted()) {
        let Some(content) = &candidate.content else { continue };
        let goal = bundle.goals.in_force.clone();
        keep_withdrawn(delivery, bundle, [&goal, &content.goal], candidate.commit());
    }
}

pub(super) fn has_rejected_content(delivery: &Delivery, bundle: &Bundle, goal: &Column<PairId>) -> bool {
    let rejected = || bundle.proofs.rejected_in.iter().filter_map(|(cluster, pair)| Some((*pair, *goal.get(cluster)?)));
    if rejected().any(|(bad, now)| bad == now) {
        return true;
    }
    let variant = |pair: PairId| delivery.pairs.pair(pair).map(|pair| pair.variant);
    let retested = rejected().filter(|(bad, now)| variant(*bad) == variant(*now)).filter_map(|(bad, _)| variant(bad));
    let retested: BTreeSet<Digest> = retested.collect();
    let is_blocked = |variant: Digest| bundle.proofs.rejected.contains(&variant) && !retested.contains(&variant);
    !bundle.proofs.rejected.is_empty() && goal.values().filter_map(|pair| variant(*pair)).any(is_blocked)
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
    if !matches!(action, RolloutAction::Skip { .. } | RolloutAction::Pause | RolloutAction::Approve { .. }) {
        handler.delivery.edit(name, |bundle| bundle.proofs.outdate_receipts());
    }
    // The action may have brought the bundle to its goal, which activates the goal's guard.
    tidy_bundle(handler, name);
    Ok(result)
}

/// Executes an action, unless `goal` no longer matches [`Fleet::action_digest`](crate::state::Fleet::action_digest).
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

/// Executes an action on the current rollout, such as a pause or an approval.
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
        && has_left_for_good(handler, &rollout, cluster)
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
    let message = rollout
        .apply_action(name, action, &clusters, by, groups, handler.header.clock_millis())
        .map_err(Refused::Invalid)?;
    match action {
        RolloutAction::Abort => withdraw_aborted(handler.delivery, &mut bundle, &rollout),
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
    Ok(if *action == RolloutAction::Supersede { results::superseded(name) } else { message })
}

fn withdraw_aborted(delivery: &Delivery, bundle: &mut Bundle, rollout: &Rollout) {
    let aborted = bundle.goals.in_force.clone();
    reject(delivery, bundle, &aborted, rollout);
    // A fix for another bundle must not restart a release that an operator has stopped.
    bundle.proofs.joint_failure = None;
}

/// Allows rolled-back content to be deployed again.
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
    let is_blocked = handler.delivery.is_rejected(&bundle, bundle.goals.wanted().0);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    Ok(if is_blocked { results::unpinned_but_blocked(name) } else { results::unpinned(name, release.short()) })
}

/// Whether the current wave waits because this cluster, among others, has left it.
pub(in crate::state::delivery) fn has_departed(
    handler: &DeliveryHandler<'_>,
    rollout: &Rollout,
    cluster: &str,
) -> bool {
    let turns = &rollout.turns;
    let awaited = &turns.departed.0 & &turns.awaited.0;
    match handler.membership.clusters().get(cluster) {
        Some(known) if awaited.contains(known.number) => true,
        _ => !awaited.is_empty() && turns.removed_name == cluster,
    }
}

/// A canary that has only lost its place to a stand-in is still due to get the release.
fn has_left_for_good(handler: &DeliveryHandler<'_>, rollout: &Rollout, cluster: &str) -> bool {
    has_departed(handler, rollout, cluster)
        && handler.membership.clusters().get(cluster).is_none_or(|known| !rollout.deferred.contains(known.number))
}

/// The clusters that an action applies to.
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

pub(in crate::state::delivery) fn skip_departed(bundle: &mut Bundle) {
    bundle.edit_turns(|turns| {
        turns.awaited.0 -= &turns.departed.0;
        turns.departed.0.clear();
    });
}

/// Whether the action retries a stage's rollout that has ended untried.
fn is_restarted_by(bundle: &Bundle, action: &RolloutAction) -> bool {
    match action {
        RolloutAction::Retry { cluster: Some(_) } => has_ended_untried(bundle),
        RolloutAction::Retry { cluster: None } => !untried_clusters(bundle).is_empty(),
        _ => false,
    }
}

/// A retry or an approval ends the hold on a release that may have been rolled back. Returns whether it did.
fn confirm_release(bundle: &mut Bundle, action: &RolloutAction) -> bool {
    let confirms = matches!(action, RolloutAction::Retry { cluster: None } | RolloutAction::Approve { .. })
        && bundle.may_be_rolled_back();
    if confirms {
        confirm_after_recovery(bundle);
    }
    confirms
}

pub(in crate::state::delivery) fn clear_rejected(bundle: &mut Bundle) {
    bundle.proofs.rejected.clear();
    bundle.assignments.unrestored.clear();
    bundle.proofs.rejected_in = OrdSet::new();
    bundle.proofs.withdrawal = None;
    bundle.proofs.joint_failure = None;
}

impl Rollout {
    /// Gives failed clusters a full deadline again, during which an apply failure does not fail them.
    pub(in crate::state::delivery) fn restart_deadlines(&mut self, clusters: &RoaringBitmap, now_millis: u64) {
        self.failed.0 -= clusters;
        self.accepted_failures.0 -= clusters;
        if !clusters.is_disjoint(&self.members.0) {
            self.gate = None;
        }
        let has_goal = clusters & &self.moved.0;
        self.retried.0 |= &has_goal;
        self.start_deadlines(&has_goal, now_millis);
    }

    /// Retries failed or skipped clusters.
    pub(in crate::state::delivery) fn retry(
        &mut self,
        name: &str,
        clusters: &[u32],
        now_millis: u64,
    ) -> Result<String, String> {
        if clusters.is_empty() {
            return Err("there are no failed clusters to retry".into());
        }
        for cluster in clusters {
            if self.skipped.0.remove(*cluster) {
                continue;
            }
            if !self.failed.contains(*cluster) {
                return Err("this cluster has neither failed nor been skipped".into());
            }
            self.restart_deadlines(&RoaringBitmap::from([*cluster]), now_millis);
        }
        if matches!(self.state, State::Failed(_)) {
            self.state = State::Running;
        }
        Ok(results::clusters_retried(name, clusters.len()))
    }

    pub(in crate::state::delivery) fn resume_rollout(&mut self, name: &str) -> String {
        match std::mem::replace(&mut self.state, State::Running) {
            State::Running => results::resumed_while_impaired(name, limits::IMPAIRED_SECS_MAX / 60),
            State::Failed(_) => {
                self.accepted_failures.0 |= &self.failed.0;
                results::resumed_after_failure(name)
            }
            _ => results::rollout_resumed(name),
        }
    }

    /// Returns the result or the refusal, as text for the operator.
    fn apply_action(
        &mut self,
        name: &str,
        action: &RolloutAction,
        clusters: &[u32],
        by: Attribution,
        groups: &[String],
        now_millis: u64,
    ) -> Result<String, String> {
        match (action, &self.state) {
            (RolloutAction::Retry { cluster: None }, State::Aborted(_)) => {
                self.state = State::Running;
                self.is_superseded = false;
                let unhealthy: RoaringBitmap = self.unhealthy.keys().copied().collect();
                self.restart_deadlines(&(&self.failed.0 | &unhealthy), now_millis);
                return Ok(results::retried_after_abort(name));
            }
            // A cluster can fall behind after the approval was waived, or come to a wave that was empty.
            (RolloutAction::Approve { .. }, State::Done) if self.approval_scope.is_waived || self.lacks_approval() => {}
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
                self.state = State::Paused(by);
                results::paused(name)
            }
            RolloutAction::Resume => self.resume_rollout(name),
            // The index after the last wave is valid: it holds the clusters that match no wave.
            RolloutAction::Approve { wave } if *wave as usize > self.policy.waves.len() => {
                return Err(format!("the rollout policy has no wave {}", u64::from(*wave) + 1));
            }
            RolloutAction::Approve { wave } => {
                self.approve(name, *wave, by, groups)?.unwrap_or_else(|| results::wave_approved(name, wave + 1))
            }
            RolloutAction::Retry { .. } => self.retry(name, clusters, now_millis)?,
            RolloutAction::Skip { cluster } => {
                self.skipped.0.extend(clusters);
                results::cluster_skipped(name, cluster)
            }
            RolloutAction::Expedite => {
                self.expedited = Some(by);
                if matches!(self.state, State::Paused(_)) {
                    return Ok(results::expedited_while_paused(name));
                }
                self.state = State::Running;
                results::expedited(name)
            }
            RolloutAction::Abort | RolloutAction::Supersede if self.is_in_progress() => {
                self.state = State::Aborted(by);
                self.is_superseded = *action == RolloutAction::Supersede;
                results::aborted(name)
            }
            _ => return Err("the rollout has already ended".into()),
        })
    }
}
