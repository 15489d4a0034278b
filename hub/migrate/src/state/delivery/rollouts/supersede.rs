//! Continues, queues and starts rollouts as `decisions` says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::{OnFailure, RolloutPolicySpec};
use imbl::ordmap::DiffItem;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::track_record::record_failures_without_waves;
use crate::state::delivery::decisions::Succession;
use crate::state::delivery::releases::overrides::overrides_to_cover;
use crate::state::delivery::releases::promotion::proof::stage_with_progress;
use crate::state::delivery::releases::revisions::{drop_unused_revisions, record_revision};
use crate::state::delivery::restores::evidence::{follow_new_goal_after_recovery, identify_adopted};
use crate::state::delivery::rollouts::actions::reject;
use crate::state::delivery::rollouts::application::application_for_next_rollout;
use crate::state::delivery::rollouts::approvals::{record_approvals, update_exemptions};
use crate::state::delivery::rollouts::history::{archive_rollout, release_of};
use crate::state::delivery::rollouts::metric_gate::update_metric_gates;
use crate::state::delivery::rollouts::policies::follow_added_approvals;
use crate::state::delivery::rollouts::proven::{
    adopt_unproven_clusters, drop_unproven_variants, prove_assigned, record_missed, record_unproven,
};
use crate::state::delivery::rollouts::rollback::{may_roll_back, roll_back_failed};
use crate::state::delivery::rollouts::rollout::keep_canaries_of;
use crate::state::delivery::rollouts::turns::dropped_clusters;
use crate::state::delivery::rollouts::withdrawal::{
    extend_withdrawal, extend_withdrawal_to_queue, record_wanted_withdrawal, refused, single_wave,
};
use crate::state::rollout::{Rollout, State};
use crate::state::{ApprovalScope, Bundle, ClusterId, Column, Delivery, PairId, Relapses, Since, Turns};

/// A goal from Git that waits for the current rollout to end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueuedGoal {
    /// As in [`Bundle::goal`].
    pub goal: Column<PairId>,
    pub guard: Guard,
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// The commit that requested it; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// Whether it is only another rendering of the goal that it waits behind. From level 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rerendering: bool,
}

impl Delivery {
    pub(crate) fn goal_digest(&self, bundle: &Bundle) -> Digest {
        digest_of(bundle.goals.in_force.iter().map(|(cluster, pair)| (*cluster, self.pairs.pair(*pair))))
    }
}

/// Adds new clusters to the current goal while the goal from Git is queued. A new cluster gets the current pair of
/// the clusters that share its queued pair. A cluster with its own variables waits, because it is unknown here
/// whether the older content works with them.
pub(in crate::state::delivery) fn add_new_clusters(delivery: &Delivery, bundle: &mut Bundle) {
    let Some(next) = bundle.goals.queued.clone().filter(|_| !bundle.declaration.has_late_checks) else { return };
    let mut current_pairs: BTreeMap<PairId, BTreeSet<PairId>> = BTreeMap::new();
    for (cluster, wanted) in &next.goal {
        current_pairs.entry(*wanted).or_default().extend(bundle.goals.in_force.get(cluster));
    }
    let new = next
        .goal
        .iter()
        .filter(|(cluster, pair)| !bundle.goals.in_force.contains_key(cluster) && !delivery.is_withheld(Some(*pair)));
    let same = |pair: &PairId| current_pairs.get(pair).filter(|old| old.len() == 1)?.first().copied();
    // A recalled pin can be to content that only the clusters have.
    let is_lost = |pair: &PairId| delivery.pairs.pair(*pair).is_some_and(|pair| delivery.lost.contains_key(&pair));
    let same = |pair: &PairId| same(pair).filter(|old| bundle.proofs.recalled.is_none() || !is_lost(old));
    let new: Vec<(ClusterId, PairId)> = new.filter_map(|(cluster, pair)| Some((*cluster, same(pair)?))).collect();
    bundle.goals.in_force.extend(new);
    let goal = delivery.goal_digest(bundle);
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.goal != goal) {
        Arc::make_mut(rollout).goal = goal;
    }
}

/// Handles a commit that changed a bundle's goal: continues the current rollout, queues the goal, or starts a new
/// rollout.
pub(in crate::state::delivery) fn handle_new_goal(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    before: Option<&Bundle>,
    commit: &str,
    is_rerendering: bool,
) {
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
        Some((before, rollout)) => match handler.ask_succession(before, &bundle) {
            Succession::Continue => continue_rollout(handler, &mut bundle, before, rollout, commit),
            Succession::Queue { adds_new_clusters } => {
                queue_goal(&mut bundle, before, commit, is_rerendering);
                if adds_new_clusters {
                    add_new_clusters(handler.delivery, &mut bundle);
                }
            }
            Succession::Replace => {
                // `follow_rendering` has rejected the failed release in both of its forms.
                if let Some(failed) = as_failed(rollout).filter(|_| !is_rerendering) {
                    reject(handler.delivery, &mut bundle, &before.goals.in_force, &failed);
                    extend_withdrawal(handler, &mut bundle, &goal, commit);
                }
                begin_rollout(handler, &mut bundle, commit);
                if is_rerendering {
                    keep_pause_of(&mut bundle, rollout);
                }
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

/// Gives the rollout the new goal. No updated cluster gets other content, so the timers and counts stay valid.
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
        next.approved.clear();
        next.approvers.clear();
        next.expedited = None;
    }
    bundle.rollout = Some(Arc::new(next));
    bundle.goals.queued = None;
}

/// Starts rolling out the bundle's goal from the first wave of its policy.
pub(super) fn begin_rollout(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, commit: &str) {
    record_unproven(bundle);
    record_missed(bundle);
    drop_unproven_variants(handler, bundle);
    let revision = bundle.past.revisions.newest().map(|newest| newest.id);
    let has_unproven = bundle.proofs.unproven.0.iter().any(|cluster| bundle.has_goal(cluster));
    let has_passed_since_backup = bundle.proofs.recalled().is_some_and(|recalled| !recalled.passed.is_empty());
    // Otherwise a reverted rollout would run through its empty waves, and be recorded as done.
    let replaces_last = bundle.rollout.as_ref().is_some_and(|last| match last.is_rollback {
        // The rollback has not taken the content out, but only a retry lifts its block.
        true => handler.delivery.is_rejected(bundle, &bundle.goals.in_force),
        // After a recovery, a finished one would be shown in place of the release that has passed since.
        false => (last.state != State::Done || has_passed_since_backup) && last.revision != revision,
    });
    let is_withdrawn = bundle.goals.policy.is_none() && handler.delivery.is_rejected(bundle, &bundle.goals.in_force);
    let policy = bundle.goals.policy.clone().or_else(|| is_withdrawn.then(single_wave));
    let policy = policy.as_ref().filter(|_| has_unproven || replaces_last || !bundle.is_at_goal());
    let rollout = policy.map(|policy| rollout_after_last(handler, bundle, policy, commit));
    let is_blocked = rollout.as_ref().is_some_and(|rollout| rollout.state != State::Running);
    // If every cluster is already at the goal, keep the last rollout for its status.
    if let Some(rollout) = rollout {
        archive_rollout(handler, bundle);
        if bundle.rollout.is_none() {
            prove_assigned(bundle);
            record_failures_without_waves(bundle);
        }
        bundle.rollout = Some(Arc::new(rollout));
        update_exemptions(handler.delivery, bundle);
    } else {
        if bundle.goals.policy.is_none() && !is_withdrawn {
            // The record keeps its revision, which some clusters still run.
            if bundle.rollout.as_ref().is_some_and(|last| last.state != State::Done && !last.is_rollback) {
                archive_rollout(handler, bundle);
            }
            bundle.rollout = None;
        }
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

/// A rollout of the bundle's goal, with what it takes over from the last one.
fn rollout_after_last(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    policy: &RolloutPolicySpec,
    commit: &str,
) -> Rollout {
    let number = bundle.rollout.as_ref().map_or(0, |rollout| rollout.number) + 1;
    let mut rollout = new_rollout(handler, bundle, number, policy.clone());
    rollout.revision = bundle.past.revisions.newest().map(|newest| newest.id);
    rollout.catch_ups = bundle.rollout.as_ref().map(|last| last.catch_ups.clone()).unwrap_or_default();
    rollout.commit = commit.into();
    rollout.changed_overrides = overrides_to_cover(handler, bundle, commit);
    // Clusters that were skipped for this release stay skipped.
    let last = bundle.rollout.as_ref().filter(|last| last.release == rollout.release && !last.is_rollback);
    rollout.skipped = last.map(|last| still_skipped(handler, bundle, last)).unwrap_or_default();
    // An unfinished rollout proved nothing, so a rollback must return to what the clusters ran before it.
    let unfinished = bundle.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_rollback);
    rollout.previous_pairs = unfinished.map(|last| last.previous_pairs.clone()).unwrap_or_default();
    if let Some(last) = unfinished.map(|last| &last.turns) {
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

/// From level 10, a skip ends when the cluster's variables change, as it does with new content.
fn still_skipped(handler: &DeliveryHandler<'_>, bundle: &Bundle, last: &Rollout) -> Bits {
    let revision = last.revision.filter(|_| !last.skipped.is_empty());
    let Some(goal) = revision.and_then(|id| handler.delivery.goal_at(bundle, &id)) else {
        return last.skipped.clone();
    };
    let is_same =
        |cluster: &ClusterId| goal.get(cluster).map(|(pair, _)| *pair) == handler.delivery.goal(bundle, *cluster);
    Bits(last.skipped.0.iter().filter(is_same).collect())
}

/// Starts a stage's rollout again after it has ended untried. A cluster that merely caught up or recovered would
/// prove the commit without a soak.
pub(super) fn restart_untried(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.clone() else { return };
    bundle.proofs.unproven.0 |= last.without_exempt(&last.moved.0);
    begin_rollout(handler, bundle, &last.commit);
}

/// A rollout of the bundle's goal.
pub(in crate::state::delivery) fn new_rollout(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
    number: u64,
    policy: RolloutPolicySpec,
) -> Rollout {
    Rollout {
        relapses: Since::new(Relapses::default()),
        approval_scope: Since::new(ApprovalScope::default()),
        turns: Since::new(Turns::default()),
        application: application_for_next_rollout(bundle),
        ..Rollout::new(number, handler.delivery.goal_digest(bundle), release_of(handler.delivery, bundle), policy)
    }
}

/// Starts an automatic rollback or the queued goal, if either is due. Call it after the entry's moves, which were
/// planned for the previous goal.
pub(in crate::state::delivery) fn start_next_rollout(handler: &mut DeliveryHandler<'_>, bundle: &mut Bundle) {
    if let Some(stage) = stage_with_progress(handler, bundle) {
        bundle.goals.stage = Some(stage);
    }
    if may_roll_back(bundle) {
        roll_back_failed(handler, bundle);
    }
    extend_withdrawal_to_queue(handler, bundle);
    if bundle.goals.queued.is_some() && handler.ask_to_start_queued(bundle) {
        start_queued(handler, bundle);
    }
}

/// Replaces the current rollout with one of the queued goal, if there is one.
pub(in crate::state::delivery) fn start_queued(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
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

/// Moves the new goal to the queue, and puts the one of `before` back in force.
pub(in crate::state::delivery) fn queue_goal(bundle: &mut Bundle, before: &Bundle, commit: &str, is_rerendering: bool) {
    let goal = std::mem::replace(&mut bundle.goals.in_force, before.goals.in_force.clone());
    let guard = std::mem::replace(&mut bundle.goals.guard, before.goals.guard.clone());
    let policy = std::mem::replace(&mut bundle.goals.policy, before.goals.policy.clone());
    // A cluster that joins changes nothing for the others.
    let is_rerendering = match &before.goals.queued {
        Some(earlier) => {
            let only_joins = || earlier.goal.changed_keys(&goal).all(|cluster| !earlier.goal.contains_key(&cluster));
            earlier.is_rerendering && (is_rerendering || only_joins())
        }
        None => is_rerendering,
    };
    bundle.goals.queued = Some(Arc::new(QueuedGoal { goal, guard, policy, commit: commit.into(), is_rerendering }));
}

/// The clusters whose goal changed, each with its new pair. Added and removed clusters are left out, and so are
/// withheld goals, unless they are pending, and the first values of a joining cluster.
pub(in crate::state::delivery) fn changed<'a>(
    delivery: &'a Delivery,
    before: &'a Bundle,
    now: &'a Bundle,
) -> impl Iterator<Item = (ClusterId, PairId)> + 'a {
    let lacks_value = |pair: &PairId| delivery.is_withheld(Some(pair)) && !delivery.is_pending(Some(pair));
    before.goals.in_force.diff(&now.goals.in_force).filter_map(move |change| {
        let DiffItem::Update { old: (cluster, old), new: (_, pair) } = change else { return None };
        let is_joining = lacks_value(old) && !before.assignments.pairs.contains_key(cluster);
        (!lacks_value(pair) && !is_joining).then_some((*cluster, *pair))
    })
}

/// Equal for the same content in the same clusters.
pub(in crate::state::delivery) fn digest_of(goal: impl Iterator<Item = (ClusterId, Option<Pair>)>) -> Digest {
    let mut parts = Vec::with_capacity(goal.size_hint().0 * 68);
    for (cluster, pair) in goal {
        parts.extend(cluster.to_be_bytes());
        if let Some(Pair { variant, variables }) = pair {
            parts.extend_from_slice(&variant.0);
            parts.extend_from_slice(&variables.0);
        }
    }
    Digest::of(&parts)
}

impl Bundle {
    /// Whether the goal is a rollback target instead of the goal from Git.
    pub(crate) fn is_rolling_back(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback)
    }
}

/// Pauses the new rollout if the one that it replaces was paused.
fn keep_pause_of(bundle: &mut Bundle, last: &Rollout) {
    let running = bundle.rollout.as_mut().filter(|rollout| rollout.state == State::Running);
    if let (Some(rollout), State::Paused(_)) = (running, &last.state) {
        Arc::make_mut(rollout).state = last.state.clone();
    }
}

impl Rollout {
    /// Whether the rollout is neither done nor aborted.
    pub(crate) fn is_in_progress(&self) -> bool {
        matches!(self.state, State::Running | State::Failed(_) | State::Paused(_))
    }

    pub(crate) fn is_in_first_wave(&self) -> bool {
        let first = self.entered.first().map(|(group, _)| group.wave);
        self.entered.iter().all(|(group, _)| Some(group.wave) == first)
    }
}

/// A copy in the state `Failed`, if it has failed. From level 11, that includes one that is over its failure budget but
/// paused, or that the planner has yet to stop.
pub(in crate::state::delivery) fn as_failed(rollout: &Rollout) -> Option<Rollout> {
    let failures =
        (&rollout.failed.0 - &rollout.accepted_failures.0 - &rollout.skipped.0).intersection_len(&rollout.members.0);
    let is_strict = rollout.policy.on_failure != OnFailure::Continue && !rollout.skips_gates();
    let is_over_budget = is_strict && failures > rollout.policy.failure_budget.of(rollout.members.0.len());
    let has_failed = is_over_budget || failures > 0 && rollout.gate_failure().is_some();
    match rollout.state {
        State::Failed(_) => Some(rollout.clone()),
        State::Paused(_) | State::Running if has_failed => {
            Some(Rollout { state: State::Failed(rollout.current.clone()?), ..rollout.clone() })
        }
        _ => None,
    }
}
