//! Stores moves, reports and measurements, and removes clusters, below level 12.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use proto_model::Permit;
use proto_model::failure::Failure;
use roaring::RoaringBitmap;

use super::records::grant_revert;
use crate::state::command::{BundleMoves, Command, Observation, Observations};
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::applied::{record_applied, record_site_revert};
use crate::state::delivery::assignments::cluster_changes::reset_replaced_cluster;
use crate::state::delivery::assignments::cut_off_reverts::grant_revert_in_rollback;
use crate::state::delivery::assignments::moves::{
    apply_head_starts, extend_transfer_permits, moves_of, record_new_owners,
};
use crate::state::delivery::assignments::parking::catches_up_in_rollback;
use crate::state::delivery::bundle::{GuardHold, adopt_guard, record_status, update_rollout_health};
use crate::state::delivery::legacy::proofs::update_proven;
use crate::state::delivery::legacy::records::{
    forget_missing, keeps_track_record, record_baselines, record_failures, record_past_transfers,
    record_possible_owners,
};
use crate::state::delivery::legacy::rollouts::{start_next_rollout, tidy_bundle};
use crate::state::delivery::releases::reverted_commits::record_deployed_anyway;
use crate::state::delivery::releases::withheld::drop_withheld_from_proven;
use crate::state::delivery::rollouts::application::follow_findings;
use crate::state::delivery::rollouts::observers::recall_from_observers;
use crate::state::delivery::rollouts::shared_commits::fail_other_parts;
use crate::state::delivery::rollouts::turns::name_removed_member;
use crate::state::delivery::rollouts::withdrawal::inherit_withdrawal;
use crate::state::rollout::{Rollout, Step};
use crate::state::{
    Bundle, Cluster, FAILED_NAMED_MAX, GateBreach, GateResult, GateVerdict, PrepullUpdate, Refused, StoredFailure,
    TrackRecord,
};

pub(in crate::state::delivery) fn withdraw_from_cluster(
    handler: &mut DeliveryHandler<'_>,
    cluster: &Cluster,
    deletes_objects: bool,
    moved: &mut BTreeSet<u32>,
) {
    let number = cluster.number;
    let generation = cluster.generation + 1;
    for (bundle, known) in handler.delivery.bundles.clone() {
        let mut next = (*known).clone();
        next.goals.remove_cluster(number);
        if !deletes_objects && next.assignments.is_deployed_to(number) {
            next.release(number, generation);
            moved.insert(number);
        }
        if next != *known {
            handler.delivery.bundles.insert(bundle.clone(), Arc::new(next));
            tidy_bundle(handler, &bundle);
        }
    }
}

pub(in crate::state::delivery) fn forget_cluster(handler: &mut DeliveryHandler<'_>, number: u32, name: &str) {
    for (bundle, known) in handler.delivery.bundles.clone() {
        let mut next = (*known).clone();
        next.forget(number);
        name_removed_member(&mut next, number, name);
        if next != *known {
            // This may have been the last cluster off the goal, which activates the new guard and starts a queued
            // goal.
            adopt_guard(&mut next);
            start_next_rollout(handler, &mut next);
            handler.delivery.bundles.insert(bundle, Arc::new(next));
        }
    }
}

pub(in crate::state::delivery) fn prepare_transfers(handler: &mut DeliveryHandler<'_>, commands: &[Command]) {
    extend_transfer_permits(handler, commands);
    record_new_owners(handler, commands);
    record_possible_owners(handler, commands);
    record_past_transfers(handler, &Vec::from_iter(moves_of(commands)));
}

pub(in crate::state::delivery) fn apply_moves(
    handler: &mut DeliveryHandler<'_>,
    moves: &BundleMoves,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let at = handler.header.at_unix_millis();
    let window = handler.header.guard_window();
    let known = handler.delivery.bundles.get(&moves.bundle).ok_or_else(|| Refused::unknown("bundle", &moves.bundle))?;
    let known = Arc::clone(known);
    let mut bundle = Bundle::clone(&known);
    let permits: BTreeMap<u32, (&Permit, u64)> =
        moves.permits.iter().map(|(one, permit, counted)| (*one, (permit, *counted))).collect();
    if let Some(rollout) = &mut bundle.rollout {
        record_baselines(handler, &moves.bundle, &known, rollout, &moves.clusters.0);
        advance_rollout(handler, Arc::make_mut(rollout), &known, moves);
    }
    follow_findings(&mut bundle, &known, handler.header.clock_millis());
    for number in &moves.clusters.0 {
        let (_, cluster) =
            handler.membership.by_number(number).ok_or_else(|| Refused::unknown("cluster", &number.to_string()))?;
        let keeps_objects = moves.keeps_objects.contains(number);
        let goal = bundle.goals.in_force.get(&number).copied();
        if bundle.deletions.approved.get(&number) == Some(&goal) && handler.header.supports(Feature::ApprovedTransfers)
        {
            bundle.assignments.deleting.0.insert(number);
        }
        bundle.assign(number, goal, permits.get(&number).copied(), keeps_objects, cluster.generation + 1, window);
        grant_revert(handler, &mut bundle, number, cluster.generation + 1);
        if keeps_track_record(&known) && catches_up_in_rollback(&known, number) {
            grant_revert_in_rollback(&mut bundle, cluster);
        }
        if moves.transfers.contains(number) {
            bundle.assignments.transferring.0.insert(number);
        }
        moved.insert(number);
    }
    let current = bundle.current_revision().map(|revision| revision.id);
    handler.delivery.record_commits(&mut bundle, current, &moves.clusters.0);
    record_deployed_anyway(handler, &moves.bundle, &mut bundle, &moves.clusters.0);
    apply_fallbacks(handler, &mut bundle, moves, &permits, moved)?;
    apply_head_starts(handler, &mut bundle, &moves.head_starts.0, &permits, moved);
    if !handler.header.supports(Feature::TrackRecords) {
        bundle.proofs.track_record = TrackRecord::default();
    }
    recall_from_observers(handler, &mut bundle, &moves.recalls.0, moved);
    for step in &moves.steps {
        if let Step::Fail(failed) = step {
            record_failures(&mut bundle, &failed.0);
            fail_other_parts(handler, &moves.bundle, &bundle, &failed.0, StoredFailure::sentence_in_same_commit);
        }
    }
    if let Some(origin) = &moves.withdrawn_in {
        inherit_withdrawal(handler, &mut bundle, origin);
    }
    update_proven(&mut bundle, &moves.steps);
    if moves.steps.contains(&Step::End) {
        drop_withheld_from_proven(handler.delivery, &mut bundle);
    }
    let since = |number: &u32| bundle.deletions.held.get(number).map_or(at, |hold| hold.since_unix_millis);
    bundle.deletions.held = moves
        .held
        .iter()
        .flat_map(|(objects, clusters)| clusters.0.iter().map(|number| (number, *objects)))
        .map(|(number, objects)| (number, GuardHold { objects, since_unix_millis: since(&number) }))
        .collect();
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(moves.bundle.clone(), Arc::new(bundle));
    tidy_bundle(handler, &moves.bundle);
    Ok(())
}

fn advance_rollout(handler: &DeliveryHandler<'_>, rollout: &mut Rollout, known: &Bundle, moves: &BundleMoves) {
    let now = handler.header.clock_millis();
    rollout.at_unix_millis = handler.header.at_unix_millis();
    for step in &moves.steps {
        rollout.apply_step(step, now);
        if !rollout.turns.is_stored() {
            rollout.passed_gates.clear();
        }
        if let Step::Fail(failed) = step {
            rollout
                .failed_status
                .extend(failed.0.iter().map(|cluster| (cluster, known.reports.observed_status(cluster))));
        }
    }
    for (cluster, cause) in &moves.causes {
        if rollout.failure_causes.len() < FAILED_NAMED_MAX || rollout.failure_causes.contains_key(cluster) {
            rollout.failure_causes.insert(*cluster, cause.clone());
        }
    }
    let applying = moves.clusters.0.iter().filter(|number| !handler.membership.is_observing(*number));
    rollout.record_assigned(&applying.collect(), now);
    for number in &moves.clusters.0 {
        let assigned = known.assignments.pairs.get(&number).copied();
        let previous = rollout.previous_pairs.get_or_insert(number, assigned);
        // If an unfinished rollout installed the bundle, a Healthy installation is better than no way back.
        if previous.is_none() && known.is_passing(number) && handler.header.supports(Feature::Revisions) {
            *previous = assigned;
        }
    }
}

fn apply_fallbacks(
    handler: &mut DeliveryHandler<'_>,
    bundle: &mut Bundle,
    moves: &BundleMoves,
    permits: &BTreeMap<u32, (&Permit, u64)>,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let mut assigned = RoaringBitmap::new();
    for (pair, clusters) in &moves.fallbacks {
        let pair = handler.delivery.pairs.intern(*pair);
        for number in &clusters.0 {
            let (_, cluster) =
                handler.membership.by_number(number).ok_or_else(|| Refused::unknown("cluster", &number.to_string()))?;
            let generation = cluster.generation + 1;
            if !bundle.assignments.is_deployed_to(number) {
                bundle.assign_fallback(number, pair, generation);
                forget_missing(handler, bundle, number);
            } else if bundle.proofs.missed.contains(number) {
                let (permit, counted) =
                    permits.get(&number).map(|(permit, counted)| ((*permit).clone(), *counted)).unwrap_or_default();
                let permit = Permit { keep: bundle.assignments.permit(number).keep, ..permit };
                bundle.assign(
                    number,
                    Some(pair),
                    Some((&permit, counted)),
                    false,
                    generation,
                    handler.header.guard_window(),
                );
            } else {
                continue;
            }
            grant_revert(handler, bundle, number, generation);
            assigned.insert(number);
        }
    }
    let proven = bundle.past.revisions.completed().map(|revision| revision.id).next();
    handler.delivery.record_commits(bundle, proven, &assigned);
    moved.extend(assigned);
    Ok(())
}

pub(in crate::state::delivery) fn observe(
    handler: &mut DeliveryHandler<'_>,
    observations: &Observations,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let mut by_bundle: Vec<Vec<&Observation>> = vec![Vec::new(); observations.bundles.len()];
    for item in &observations.items {
        if let Some(list) = by_bundle.get_mut(item.bundle as usize) {
            list.push(item);
        }
    }
    for (name, items) in observations.bundles.iter().zip(by_bundle) {
        let Some(known) = handler.delivery.bundles.get(name) else {
            continue;
        };
        let mut bundle = (**known).clone();
        for item in items {
            // Ignore reports that predate the current assignment.
            if bundle.reports.is_stale_report(item.cluster, item.generation) {
                continue;
            }
            match item.status {
                Some(status) if bundle.assignments.pairs.contains_key(&item.cluster) => {
                    bundle.reports.confirm(item.cluster);
                    record_status(&mut bundle, item.cluster, status);
                    if handler.header.supports(Feature::AppliedVersions)
                        && !handler.membership.is_observing(item.cluster)
                    {
                        record_applied(&mut bundle, item.cluster);
                    }
                    if bundle.reports.reverted().contains(item.cluster) && keeps_track_record(&bundle) {
                        record_failures(&mut bundle, &[item.cluster].into());
                        record_site_revert(handler.delivery, &mut bundle, item.cluster);
                    }
                    update_rollout_health(&mut bundle, item.cluster, handler.header.clock_millis());
                }
                Some(status) if bundle.assignments.removing.contains(item.cluster) => {
                    record_status(&mut bundle, item.cluster, status);
                }
                None if bundle.assignments.removing.contains(item.cluster) => {
                    bundle.mark_removed(item.cluster);
                    moved.insert(item.cluster);
                }
                _ => {}
            }
        }
        if bundle.goals.queued.is_some() {
            // If only moves held by the guard remain, the queued goal can start.
            start_next_rollout(handler, &mut bundle);
        }
        handler.delivery.bundles.insert(name.clone(), Arc::new(bundle));
        tidy_bundle(handler, name);
    }
    Ok(())
}

pub(in crate::state::delivery) fn record_gate_result(handler: &mut DeliveryHandler<'_>, result: &GateResult) {
    if let GateVerdict::Later(breach) = &result.verdict {
        return record_later_result(handler, result, breach.as_ref());
    }
    let Some(known) = handler.delivery.bundles.get(&result.bundle) else { return };
    let is_current = |rollout: &&Rollout| {
        rollout.number == result.rollout
            && rollout.current.as_ref() == Some(&result.group)
            && !rollout.active_gates().is_empty()
    };
    let Some(mut rollout) = known.rollout.as_deref().filter(is_current).cloned() else { return };
    let mut bundle = (**known).clone();
    let now = handler.header.clock_millis();
    if let Some(GateVerdict::NoData { since_millis, .. }) = &rollout.gate {
        rollout.soak_start += now.saturating_sub(rollout.soak_start.max(*since_millis));
    }
    rollout.gate = Some(match result.verdict.clone() {
        GateVerdict::NoData { reason, .. } => GateVerdict::NoData { since_millis: now, reason },
        other => other,
    });
    if let GateVerdict::Failed { reason } = &result.verdict {
        // Failing the measured clusters makes retry, resume and rollback work as after any other failure.
        let clusters = bundle.gated_clusters(&rollout, &rollout.members);
        let room = FAILED_NAMED_MAX.saturating_sub(rollout.failure_causes.len());
        rollout.failed_status.extend(clusters.iter().map(|cluster| (cluster, bundle.reports.observed_status(cluster))));
        let cause = StoredFailure::sentence(&Failure::MetricGate { reason: reason.clone() });
        rollout.failure_causes.extend(clusters.iter().take(room).map(|cluster| (cluster, cause.clone())));
        record_failures(&mut bundle, &clusters);
        rollout.apply_step(&Step::Fail(Bits(clusters)), now);
        rollout.apply_step(&Step::Stop(result.group.clone()), now);
    }
    let failed = known.rollout.as_ref().map(|before| &rollout.failed.0 - &before.failed.0).unwrap_or_default();
    bundle.rollout = Some(Arc::new(rollout));
    fail_other_parts(handler, &result.bundle, &bundle, &failed, StoredFailure::sentence_in_same_commit);
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(result.bundle.clone(), Arc::new(bundle));
}

fn record_later_result(handler: &mut DeliveryHandler<'_>, result: &GateResult, breach: Option<&GateBreach>) {
    let mut bundle = handler.delivery.bundle_or_new(&result.bundle);
    let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.number == result.rollout) else { return };
    for passed in Arc::make_mut(rollout).passed_gates.iter_mut().filter(|passed| passed.group == result.group) {
        passed.breach = breach.cloned();
    }
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(result.bundle.clone(), Arc::new(bundle));
}

pub(in crate::state::delivery) fn record_prepulls(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    updates: &[PrepullUpdate],
) {
    let Some(known) = handler.delivery.bundles.get(name) else { return };
    let Some(mut rollout) = known.rollout.as_deref().cloned() else { return };
    let mut bundle = (**known).clone();
    for PrepullUpdate { cluster, rollout: number, goal, record } in updates {
        if *number != rollout.number || *goal != handler.delivery.goal(&bundle, *cluster) {
            continue;
        }
        let prepulls = &mut rollout.prepulls;
        prepulls.forget([*cluster]);
        if let Some(record) = record.as_ref().filter(|_| !bundle.has_goal(*cluster)) {
            prepulls.progress.insert(*cluster, record.progress.clone());
            prepulls.ready.0.extend(record.is_ready.then_some(*cluster));
            prepulls.late.0.extend(record.is_late.then_some(*cluster));
        }
    }
    bundle.rollout = Some(Arc::new(rollout));
    start_next_rollout(handler, &mut bundle);
    handler.delivery.bundles.insert(name.to_owned(), Arc::new(bundle));
}

pub(in crate::state::delivery) fn replace_cluster(handler: &mut DeliveryHandler<'_>, cluster: &Cluster) {
    reset_replaced_cluster(handler, cluster);
}

/// A replaced cluster keeps all its assignments.
pub(in crate::state::delivery) fn readmit_replaced(_: &mut DeliveryHandler<'_>, _: u32, _: &mut BTreeSet<u32>) {}
