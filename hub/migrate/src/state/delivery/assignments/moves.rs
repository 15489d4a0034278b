//! Applies the planner's moves: rollout steps, new assignments, permits and guard holds.
//!
//! Example: one `Move` enters the wave `prod`, and assigns `eu-1` the goal with a permit to delete one object. It lists
//! `us-1` as held, because that would lose 40 objects. `us-1` moves in a later entry, after an operator has approved them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::{Digest, Identity, Permit};
use roaring::RoaringBitmap;

use crate::state::command::{BundleMoves, Command};
use crate::state::delivery::assignments::cut_off_reverts::{grant_revert, grant_revert_in_rollback};
use crate::state::delivery::assignments::kept_objects::permit_kept_deletions;
use crate::state::delivery::assignments::parking::{catches_up_in_rollback, park_taken_back};
use crate::state::delivery::assignments::track_record::{record_failed_catch_ups, record_failures, record_unrepaired};
use crate::state::delivery::bundle::GuardHold;
use crate::state::delivery::releases::reverted_commits::record_deployed_anyway;
use crate::state::delivery::releases::revived::record_origin_commit;
use crate::state::delivery::releases::withheld::drop_withheld_from_proven;
use crate::state::delivery::restores::evidence::forget_missing;
use crate::state::delivery::rollouts::application::{follow_findings, record_baselines};
use crate::state::delivery::rollouts::approvals::exempt_remaining_removals;
use crate::state::delivery::rollouts::catch_ups::record_catch_ups;
use crate::state::delivery::rollouts::linked_rollback::{keep_proofs_of_previous_owners, record_past_transfers};
use crate::state::delivery::rollouts::observers::recall_from_observers;
use crate::state::delivery::rollouts::proven::update_proven;
use crate::state::delivery::rollouts::shared_commits::share_failure;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::delivery::rollouts::turns::record_head_start;
use crate::state::delivery::rollouts::withdrawal::inherit_withdrawal;
use crate::state::delivery::{DeliveryHandler, tidy_bundle};
use crate::state::rollout::{Rollout, Step};
use crate::state::{Bundle, Delivery, FAILED_NAMED_MAX, Refused, results};

impl DeliveryHandler<'_> {
    pub(in crate::state) fn approve_deletions(
        &mut self,
        bundle: &str,
        shown: Digest,
        moved: &mut BTreeSet<u32>,
    ) -> Result<String, Refused> {
        let known = self.delivery.bundles.get(bundle).ok_or_else(|| Refused::unknown("bundle", bundle))?;
        let held = known.held_deletions(self.delivery);
        if held.is_empty() || held_digest(&held) != shown {
            return Err(Refused::Invalid(format!(
                "the deletions held for bundle {bundle} have changed since they were shown; review them \
                     again with `drover explain`"
            )));
        }
        let mut next = (**known).clone();
        let mut permitted = Vec::new();
        for (cluster, deletion) in &held {
            match deletion {
                HeldDeletion::Move(_) => {
                    next.deletions.approved.insert(*cluster, next.goal().get(cluster).copied());
                }
                HeldDeletion::Kept(_) => {
                    permit_kept_deletions(self, bundle, &mut next, *cluster)?;
                    permitted.push(*cluster);
                }
            }
        }
        moved.extend(permitted);
        self.delivery.bundles.insert(bundle.into(), Arc::new(next));
        Ok(results::deletions_approved(bundle, held.len()))
    }
}

/// Records how an entry's moves affect other bundles. Call it before any of its commands.
pub(in crate::state::delivery) fn prepare_transfers(handler: &mut DeliveryHandler<'_>, commands: &[Command]) {
    extend_transfer_permits(handler, commands);
    record_new_owners(handler, commands);
    record_possible_owners(handler, commands);
    let moves = Vec::from_iter(moves_of(commands));
    record_past_transfers(handler, &moves);
    keep_proofs_of_previous_owners(handler, &moves);
}

pub(in crate::state::delivery) fn apply_moves(
    handler: &mut DeliveryHandler<'_>,
    moves: &BundleMoves,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let at = handler.header.at_unix_millis();
    let known = handler.delivery.bundles.get(&moves.bundle).ok_or_else(|| Refused::unknown("bundle", &moves.bundle))?;
    let known = Arc::clone(known);
    let mut bundle = Bundle::clone(&known);
    let permits: BTreeMap<u32, (&Permit, u64)> =
        moves.permits.iter().map(|(one, permit, counted)| (*one, (permit, *counted))).collect();
    // Before the steps, because the same entry can end the rollout.
    for step in &moves.steps {
        if let Step::Fail(failed) = step {
            record_failures(&mut bundle, &failed.0);
        }
    }
    record_unrepaired(&mut bundle, &moves.clusters.0);
    outdate_recalled(&mut bundle, moves);
    if let Some(rollout) = &mut bundle.rollout {
        record_baselines(handler, &moves.bundle, &known, rollout, &moves.clusters.0);
        advance_rollout(handler, Arc::make_mut(rollout), &known, moves);
    }
    follow_findings(&mut bundle, &known, handler.header.clock_millis());
    assign_goal(handler, &mut bundle, &known, moves, &permits, moved)?;
    let current = bundle.current_revision().map(|revision| revision.id);
    handler.delivery.record_commits(&mut bundle, current, &moves.clusters.0);
    record_deployed_anyway(handler, &moves.bundle, &mut bundle, &moves.clusters.0);
    apply_fallbacks(handler, &mut bundle, moves, &permits, moved)?;
    apply_head_starts(handler, &mut bundle, &moves.head_starts.0, &permits, moved);
    record_catch_ups(handler, &mut bundle, &known, moves);
    recall_from_observers(handler, &mut bundle, &moves.recalls.0, moved);
    park_taken_back(&mut bundle, &moves.parks.0, moved);
    for step in &moves.steps {
        if let Step::Fail(failed) = step {
            share_failure(handler, &moves.bundle, &mut bundle, &failed.0);
        }
        if let Step::Overdue(overdue) = step {
            record_failed_catch_ups(&mut bundle, &overdue.0);
        }
    }
    if let Some(origin) = &moves.withdrawn_in {
        inherit_withdrawal(handler, &mut bundle, origin);
        record_origin_commit(handler.delivery, &mut bundle);
    }
    update_proven(&mut bundle, &moves.steps);
    if moves.steps.contains(&Step::End) {
        drop_withheld_from_proven(handler.delivery, &mut bundle);
        exempt_remaining_removals(&mut bundle);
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

/// Marks the receipts of a recovered hub as outdated once the rollout assigns or proves a release.
fn outdate_recalled(bundle: &mut Bundle, moves: &BundleMoves) {
    // A rollout that has tried nothing knows no more than the receipts that are still to come.
    let has_proven = moves.steps.contains(&Step::End)
        && bundle
            .proofs
            .recalled()
            .zip(bundle.rollout.as_deref())
            .is_some_and(|(recalled, one)| recalled.is_trying(one));
    if !bundle.is_rolling_back() && (!moves.clusters.is_empty() || has_proven) {
        bundle.proofs.outdate_receipts();
    }
    if moves.steps.contains(&Step::End)
        && bundle.rollout.as_ref().is_some_and(|one| !one.is_rollback && !one.moved.is_empty())
    {
        // A newer release has passed.
        bundle.proofs.edit_recalled(|recalled| recalled.awaited.clear());
    }
}

/// Applies the steps, and starts the deadlines of the moving clusters. `known` is the bundle before the moves.
fn advance_rollout(handler: &DeliveryHandler<'_>, rollout: &mut Rollout, known: &Bundle, moves: &BundleMoves) {
    let now = handler.header.clock_millis();
    rollout.at_unix_millis = handler.header.at_unix_millis();
    for step in &moves.steps {
        rollout.apply_step(step, now);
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
        if previous.is_none() && known.is_passing(number) {
            *previous = assigned;
        }
    }
}

/// Assigns the goal to the moving clusters. `known` is the bundle before the moves.
fn assign_goal(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    known: &Bundle,
    moves: &BundleMoves,
    permits: &BTreeMap<u32, (&Permit, u64)>,
    moved: &mut BTreeSet<u32>,
) -> Result<(), Refused> {
    let window = handler.header.guard_window();
    for number in &moves.clusters.0 {
        let (_, cluster) =
            handler.membership.by_number(number).ok_or_else(|| Refused::unknown("cluster", &number.to_string()))?;
        let keeps_objects = moves.keeps_objects.contains(number);
        let goal = bundle.goals.in_force.get(&number).copied();
        if bundle.deletions.approved.get(&number) == Some(&goal) {
            bundle.assignments.deleting.0.insert(number);
        }
        bundle.assign(number, goal, permits.get(&number).copied(), keeps_objects, cluster.generation + 1, window);
        grant_revert(handler, bundle, number, cluster.generation + 1);
        if catches_up_in_rollback(known, number) {
            grant_revert_in_rollback(bundle, cluster);
        }
        if moves.transfers.contains(number) {
            bundle.assignments.transferring.0.insert(number);
        }
        moved.insert(number);
    }
    Ok(())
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
                forget_missing(bundle, number);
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

pub(in crate::state::delivery) fn apply_head_starts(
    handler: &DeliveryHandler<'_>,
    bundle: &mut Bundle,
    clusters: &RoaringBitmap,
    permits: &BTreeMap<u32, (&Permit, u64)>,
    moved: &mut BTreeSet<u32>,
) {
    let Some(queued) = bundle.goals.queued.clone().filter(|_| !clusters.is_empty()) else { return };
    for (number, pair) in clusters.iter().filter_map(|number| Some((number, *queued.goal.get(&number)?))) {
        let Some((_, cluster)) = handler.membership.by_number(number) else { continue };
        let permit = permits.get(&number).map(|(permit, _)| (*permit).clone()).unwrap_or_default();
        let permit = Permit { keep: bundle.assignments.permit(number).keep, ..permit };
        bundle.assign(
            number,
            Some(pair),
            Some((&permit, 0)),
            false,
            cluster.generation + 1,
            handler.header.guard_window(),
        );
        grant_revert(handler, bundle, number, cluster.generation + 1);
        record_head_start(bundle, number);
        moved.insert(number);
    }
    handler.delivery.record_commits(bundle, None, clusters);
}

/// An object whose deletion was approved survives if another bundle has it in that cluster, or gets it before the
/// deletion is carried out. The planner sees no transfer then, so assume one.
pub(in crate::state::delivery) fn record_possible_owners(handler: &mut DeliveryHandler<'_>, commands: &[Command]) {
    let mut owners: Vec<(String, Option<Pair>, u32)> = Vec::new();
    for moves in moves_of(commands).filter(|moves| !moves.clusters.is_empty()) {
        let Some(bundle) = handler.delivery.bundles.get(&moves.bundle) else { continue };
        let approved: Vec<u32> =
            bundle.deletions.approved.keys().copied().filter(|at| moves.clusters.contains(*at)).collect();
        let others = handler
            .delivery
            .bundles
            .iter()
            .filter(|(_, other)| !approved.is_empty() || !other.assignments.deleting.is_empty());
        for (name, other) in others.filter(|(name, _)| **name != moves.bundle) {
            // If the other bundle's goal had the object too, the planner would have seen a transfer.
            let leaving = approved.iter().filter(|cluster| !other.has_goal(**cluster));
            owners.extend(leaving.map(|cluster| (name.clone(), handler.delivery.assigned(other, *cluster), *cluster)));
            let arriving = &moves.clusters.0 & &other.assignments.deleting.0;
            owners.extend(
                arriving.iter().map(|cluster| (moves.bundle.clone(), handler.delivery.goal(bundle, cluster), cluster)),
            );
        }
    }
    for (name, pair, cluster) in owners {
        if let Some((bundle, pair)) = handler.delivery.bundles.get_mut(&name).zip(pair) {
            Arc::make_mut(bundle).past.record_takeover(pair.variant, cluster);
        }
    }
}

/// Records the variant with which each bundle takes objects over, because the previous owner may be gone by the
/// time of a rollback. Runs before the entry's moves, while the goals are still those that the moves were planned
/// for.
pub(in crate::state::delivery) fn record_new_owners(handler: &mut DeliveryHandler<'_>, commands: &[Command]) {
    for (name, clusters) in moves_of(commands).flat_map(|moves| &moves.new_owners) {
        let Some(new_owner) = handler.delivery.bundles.get_mut(name).map(Arc::make_mut) else { continue };
        for cluster in &clusters.0 {
            if let Some(pair) =
                new_owner.goals.in_force.get(&cluster).and_then(|pair| handler.delivery.pairs.pair(*pair))
            {
                new_owner.past.record_takeover(pair.variant, cluster);
            }
        }
    }
}

/// Extends the permits of bundles with an unfinished transfer. An object that a bundle drops now may have been
/// transferred to it by an earlier entry that has not reached the cluster yet. Runs before the entry's moves,
/// because their own transfers were already accounted for in planning.
pub(in crate::state::delivery) fn extend_transfer_permits(handler: &mut DeliveryHandler<'_>, commands: &[Command]) {
    for moves in moves_of(commands) {
        let dropped = moves.permits.iter().filter(|(_, permit, _)| permit.deletions > 0 || permit.orphan);
        let mut dropped: BTreeMap<u32, Permit> =
            dropped.map(|(cluster, permit, _)| (*cluster, permit.clone())).collect();
        // An object that the new owner would orphan must be orphaned by the previous owner too.
        moves.orphans.0.iter().for_each(|cluster| dropped.entry(cluster).or_default().orphan = true);
        if dropped.is_empty() {
            continue;
        }
        let others = handler
            .delivery
            .bundles
            .iter()
            .filter(|(name, one)| **name != moves.bundle && !one.assignments.transferring.is_empty());
        let mut changed = Vec::new();
        for (name, other) in others {
            let mut affected =
                dropped.iter().filter(|(cluster, _)| other.assignments.transferring.contains(**cluster)).peekable();
            if affected.peek().is_none() {
                continue;
            }
            let mut next = (**other).clone();
            affected.for_each(|(cluster, permit)| next.assignments.extend_permit(*cluster, permit));
            changed.push((name.clone(), Arc::new(next)));
        }
        handler.delivery.bundles.extend(changed);
    }
}

/// What an approval would allow in one cluster.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
#[serde(untagged)]
pub(crate) enum HeldDeletion {
    /// The move to this goal, where `None` is a removal.
    Move(Option<Pair>),
    /// Deleting the objects that a rollback has left.
    Kept(BTreeSet<Identity>),
}

impl Bundle {
    /// The deletions that await approval, by cluster.
    pub(in crate::state) fn held_deletions(&self, delivery: &Delivery) -> Vec<(u32, HeldDeletion)> {
        let moves =
            self.deletions.held.keys().map(|cluster| (*cluster, HeldDeletion::Move(delivery.goal(self, *cluster))));
        let kept = self
            .reports
            .verdicts()
            .with_kept_objects
            .0
            .iter()
            .filter_map(|cluster| Some((cluster, HeldDeletion::Kept(self.deletable_kept(cluster)?.clone()))));
        moves.chain(kept).collect()
    }
}

/// Identifies a list of held moves, so that an approval covers exactly what the operator reviewed.
pub(crate) fn held_digest(held: &[(u32, HeldDeletion)]) -> Digest {
    // Serializing plain data to memory cannot fail.
    Digest::of(&serde_json::to_vec(held).unwrap_or_default())
}

pub(in crate::state::delivery) fn moves_of(commands: &[Command]) -> impl Iterator<Item = &BundleMoves> {
    commands.iter().filter_map(|command| if let Command::Move(one) = command { Some(one) } else { None })
}
