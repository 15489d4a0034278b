//! Starts rollbacks, below level 12.

use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::decisions::RollbackPlan;
use crate::state::delivery::legacy::actions::{reject, reject_pairs};
use crate::state::delivery::legacy::records::has_only_observed;
use crate::state::delivery::legacy::releases::commit_of;
use crate::state::delivery::legacy::rollouts::{archive_rollout, new_rollout};
use crate::state::delivery::releases::promotion::proof::record_undone;
use crate::state::delivery::releases::revisions::legacy::adopt_release;
use crate::state::delivery::rollouts::actions::rollout_changed;
use crate::state::delivery::rollouts::approvals::has_unapproved_proof;
use crate::state::delivery::rollouts::proven::record_unproven;
use crate::state::delivery::rollouts::rollback::{pinned_rollback, unknown_release};
use crate::state::delivery::rollouts::supersede::digest_of;
use crate::state::delivery::rollouts::withdrawal::extend_withdrawal_to_queue;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, QueuedGoal, Refused, results, stored_text};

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

pub(super) fn roll_back(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    mut bundle: Bundle,
    to: Digest,
    reviewed: Digest,
    by: Attribution,
) -> Result<String, Refused> {
    let plan = handler.ask_rollback(&bundle, |rules, view| {
        Some(RollbackPlan::for_target(view.delivery, &bundle, rules.manual_rollback(view, &bundle, &to)?))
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
    if is_pinned_to(&bundle, to) {
        return Ok(results::already_pinned(name, release_name));
    }
    let was_rejected = bundle.proofs.rejected_in.iter().any(|(cluster, pair)| goal.get(cluster) == Some(pair));
    // A pin to the release that the clusters already run undoes nothing.
    let only_pins =
        handler.header.supports(Feature::Guarantees) && last.state == State::Done && goal == bundle.goals.in_force;
    if !last.is_rollback && !only_pins {
        let deployed = bundle.goals.in_force.clone();
        reject(handler.delivery, &mut bundle, &deployed, &last);
    }
    if handler.header.supports(Feature::Guarantees) {
        withdraw_undone(handler.delivery, &mut bundle, &goal, to);
    }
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
    if !is_repeated || !handler.header.supports(Feature::RepeatedRollbacks) {
        start_rollback(handler, &mut bundle, goal, revision, &plan.stranded);
    }
    bundle.goals.pinned = Some((release, by));
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
    Ok(match revision {
        Some(_) if was_rejected => results::rolling_back_to_rejected(name, release_name),
        Some(_) => results::rolling_back(name, release_name),
        None => results::rolling_back_without_revision(name, to.short(), &commit),
    })
}

pub(super) fn roll_back_failed(handler: &mut DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.clone() else { return };
    let mut next = bundle.clone();
    reject(handler.delivery, &mut next, &bundle.goals.in_force, &rollout);
    extend_withdrawal_to_queue(handler, &mut next);
    if let Some(plan) = handler.ask_rollback(&next, |rules, view| rules.automatic_rollback(view, &next)) {
        let goal = plan.goal(handler.delivery, &next);
        start_rollback(handler, &mut next, goal, plan.revision, &plan.stranded);
        *bundle = next;
    }
}

fn start_rollback(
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

fn replace_goal_for_rollback(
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
    let mut broken = Bits::default();
    if handler.header.supports(Feature::Verdicts) {
        let reported = bundle.reports.apply_failed() | bundle.failing();
        broken.0 = (reported | &last.failed.0) - bundle.passing();
    }
    if last.turns.is_stored() && last.gate_failure().is_some() {
        broken.0 |= &last.failed.0;
    }
    bundle.rollout = Some(Arc::new(Rollout { is_rollback: true, broken, commit, revision, ..back }));
    bundle.edit_turns(|turns| turns.is_unlinked = true);
    extend_withdrawal_to_queue(handler, bundle);
    if handler.header.supports(Feature::Revisions) {
        record_unrestored(handler, bundle, stranded);
    }
}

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

pub(super) fn is_pinned_to_unproven(bundle: &Bundle) -> bool {
    let rollback =
        bundle.rollout.as_ref().filter(|last| bundle.goals.pinned.is_some() && last.approval_scope.is_stored());
    let is_unproven = |id| bundle.past.revisions.completed().all(|done| done.id != id) || has_unapproved_proof(bundle);
    rollback.and_then(|last| last.revision).is_some_and(is_unproven)
}

fn is_pinned_to(bundle: &Bundle, revision: Digest) -> bool {
    // From level 10, a recovered pin leaves clusters alone that have moved on.
    let has_moved_on = |cluster: ClusterId| bundle.assignments.awaits_restore(cluster) && bundle.has_goal(cluster);
    let is_in_force =
        |last: &Rollout| !last.approval_scope.is_stored() || !bundle.assignments.discovered.0.iter().any(has_moved_on);
    !bundle.past.revisions.is_empty()
        && pinned_rollback(bundle).is_some_and(|last| last.revision == Some(revision) && is_in_force(last))
}
