//! Records which content is proven, in a bundle and in a stage, below level 12.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use proto_model::{Digest, Health};
use roaring::RoaringBitmap;

use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::assignments::track_record::drop_needless_last_good;
use crate::state::delivery::releases::promotion::{Candidate, Outcome, Stage};
use crate::state::delivery::rollouts::proven::unmark_proven;
use crate::state::rollout::{Rollout, State, Step};
use crate::state::{Bundle, ClusterId, Column, Delivery, Effect, PairId};

fn witnesses(rollout: &Rollout) -> RoaringBitmap {
    let mut updated = rollout.without_exempt(&rollout.moved.0);
    if rollout.turns.is_stored() && !rollout.skips_gates() {
        updated -= &rollout.skipped.0;
        if rollout.policy.waves.iter().any(|wave| wave.soak_secs() > 0 || !wave.metrics.is_empty()) {
            updated -= &rollout.failed.0 - &rollout.accepted_failures.0;
        }
    }
    updated
}

pub(super) fn has_ended_untried(bundle: &Bundle) -> bool {
    let has_ended = |last: &&Rollout| last.approval_scope.is_stored() && last.state == State::Done && !last.is_rollback;
    let last = bundle.rollout.as_deref().filter(has_ended);
    bundle.goals.stage.is_some() && bundle.goals.queued.is_none() && last.is_some_and(|last| witnesses(last).is_empty())
}

fn has_evidence(delivery: &Delivery, bundle: &Bundle, rollout: Option<&Rollout>, healthy: &RoaringBitmap) -> bool {
    if rollout.is_some_and(|rollout| !witnesses(rollout).is_disjoint(healthy)) {
        return true;
    }
    let mut installed =
        bundle.goals.in_force.iter().filter(|(cluster, _)| bundle.reports.installed().contains(**cluster));
    match rollout.and_then(|rollout| Some((rollout, rollout.approval_scope.stored()?))) {
        // A change that affects no cluster here needs no proof from them.
        Some((rollout, scope)) => installed.all(|(cluster, pair)| {
            let is_unchanged = bundle.has_goal(*cluster) && !rollout.moved.contains(*cluster);
            is_unchanged || scope.exempt.contains(*cluster) || delivery.is_withheld(Some(pair))
        }),
        None => {
            let tried: BTreeSet<&PairId> =
                healthy.iter().filter_map(|cluster| bundle.goals.in_force.get(&cluster)).collect();
            installed.all(|(_, pair)| tried.contains(pair))
        }
    }
}

pub(super) fn stage_with_progress(handler: &DeliveryHandler<'_>, bundle: &Bundle) -> Option<Arc<Stage>> {
    let stage = bundle.goals.stage.as_deref()?;
    let current = bundle.current_candidate()?;
    let is_undoing = bundle.is_rolling_back() && bundle.goals.queued.is_some();
    if current.outcome == Outcome::Proven || bundle.goals.stale || is_undoing || bundle.goals.in_force.is_empty() {
        return None;
    }
    let revision = bundle.current_revision()?.id;
    let rollout =
        bundle.rollout.as_deref().filter(|rollout| rollout.revision == Some(revision) && !rollout.is_rollback);
    // A candidate's further revisions have other clusters than those that may have proven it.
    let mut same = stage.candidates.iter().filter(|other| other.revisions.first() == Some(&revision));
    let is_proven = same.any(|other| other.outcome == Outcome::Proven) || has_proven_goal(handler, bundle, rollout);
    let is_proven = is_proven && is_deployed_anywhere(handler, bundle, current);
    let has_started = stage.deployed < current.number && rollout.is_some_and(|rollout| !rollout.moved.is_empty());
    if !is_proven && !has_started {
        return None;
    }
    let mut stage = Stage { deployed: stage.deployed.max(current.number), ..stage.clone() };
    for candidate in stage.candidates.iter_mut().filter(|other| is_proven && other.revisions.contains(&revision)) {
        if is_deployed_anywhere(handler, bundle, candidate) {
            candidate.outcome = Outcome::Proven;
        }
    }
    Some(Arc::new(stage))
}

fn is_deployed_anywhere(handler: &DeliveryHandler<'_>, bundle: &Bundle, candidate: &Candidate) -> bool {
    let Some(content) = candidate.content.as_ref().filter(|_| handler.header.supports(Feature::Guarantees)) else {
        return true;
    };
    let pairs: BTreeSet<&PairId> = content.goal.values().collect();
    bundle.goals.in_force.iter().any(|(cluster, pair)| bundle.has_goal(*cluster) && pairs.contains(pair))
}

fn has_proven_goal(handler: &DeliveryHandler<'_>, bundle: &Bundle, rollout: Option<&Rollout>) -> bool {
    let has_ended = rollout.map_or_else(|| bundle.is_at_goal(), |rollout| rollout.state == State::Done);
    if !has_ended || handler.delivery.is_rejected(bundle, &bundle.goals.in_force) {
        return false;
    }
    let mut healthy = RoaringBitmap::new();
    let mut failing = RoaringBitmap::new();
    for (_, cluster) in bundle.goals.in_force.keys().filter_map(|number| handler.membership.by_number(*number)) {
        if bundle.has_goal(cluster.number) && cluster.key.is_some() && !cluster.observing {
            let clusters = if handler.view().is_healthy(bundle, cluster) { &mut healthy } else { &mut failing };
            clusters.insert(cluster.number);
        }
    }
    if let Some(rollout) = rollout {
        failing &= bundle.reports.apply_failed() | &*bundle.reports.with_health(Health::Degraded) | &rollout.failed.0;
        failing -= &rollout.skipped.0 | bundle.without_evidence();
    }
    let budget =
        bundle.goals.policy.as_ref().map_or(0, |policy| policy.failure_budget.of(bundle.goals.in_force.len() as u64));
    !healthy.is_empty() && has_evidence(handler.delivery, bundle, rollout, &healthy) && failing.len() <= budget
}

pub(super) fn record_approvals(bundle: &mut Bundle, id: Digest, rollout: Option<&Rollout>) {
    let brings_content = |rollout: &&Rollout| {
        // A cluster that has joined without its values is deferred, but has nothing to approve.
        let is_joining = |cluster: &ClusterId| {
            rollout.turns.is_stored()
                && rollout.approval_scope.is_waived
                && !bundle.assignments.pairs.contains_key(cluster)
        };
        let deferred: RoaringBitmap = rollout.deferred.0.iter().filter(|cluster| !is_joining(cluster)).collect();
        let reached = &rollout.moved.0 | deferred | &rollout.skipped.0;
        rollout.approval_scope.is_stored()
            && (!rollout.without_exempt(&reached).is_empty() || !rollout.approved.is_empty())
    };
    let last = bundle
        .past
        .revisions
        .completed()
        .next()
        .and_then(|last| bundle.past.revisions.unapproved.get(&last.id).cloned());
    let (unapproved, by_people) = match rollout.filter(brings_content) {
        None => (last, bundle.past.revisions.is_approved_by_people),
        Some(rollout) => {
            let needs_people = rollout.policy.approvers().next().is_some();
            // A waiver means that clusters behind the approval exist, and run what they ran before.
            let is_unapproved = rollout.lacks_approval() && (needs_people || !rollout.approval_scope.is_waived);
            (
                is_unapproved.then(|| Bits(bundle.goals.in_force.keys().copied().collect())),
                needs_people && !is_unapproved,
            )
        }
    };
    let revisions = Arc::make_mut(&mut bundle.past.revisions);
    revisions.is_approved_by_people = by_people;
    match unapproved {
        Some(clusters) => revisions.unapproved.insert(id, clusters),
        None => revisions.unapproved.remove(&id),
    };
}

pub(super) fn prove_assigned(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    if !handler.header.supports(Feature::Guarantees) {
        bundle.proofs.proven = bundle.assignments.pairs.clone();
        return;
    }
    let trusted = bundle.assignments.pairs.iter().filter(|(cluster, _)| !bundle.proofs.unproven.contains(**cluster));
    let trusted: Column<PairId> = trusted.map(|(cluster, pair)| (*cluster, *pair)).collect();
    // A renamed bundle keeps the proofs that it has inherited.
    if trusted.iter().any(|(cluster, pair)| bundle.proofs.proven.get(cluster) != Some(pair)) {
        bundle.proofs.proven = trusted;
    }
}

pub(super) fn drop_unproven_variants(handler: &DeliveryHandler<'_>, bundle: &mut Bundle) {
    let Some(last) = bundle.rollout.as_ref().filter(|last| last.state == State::Done && !last.is_rollback) else {
        return;
    };
    // The proofs of an inherited rollout are from the bundle's former name.
    if last.approval_scope.is_stored() && last.entered.is_empty() {
        return;
    }
    let variant = |pair: &PairId| handler.delivery.pairs.pair(*pair).map(|pair| pair.variant);
    let has_goal = |(cluster, pair): &(&ClusterId, &PairId)| bundle.assignments.pairs.get(cluster) == Some(*pair);
    let is_healthy = |(cluster, _): &(&ClusterId, &PairId)| {
        !last.unhealthy.contains_key(cluster) && !handler.membership.is_observing(**cluster)
    };
    let mut untried = handler.delivery.pairs.variants(bundle.proofs.proven.values().copied());
    for entry in bundle.proofs.proven.iter().filter(has_goal) {
        if untried.is_empty() {
            break;
        }
        if let Some(own) = variant(entry.1).filter(|own| untried.contains(own) && is_healthy(&entry)) {
            untried.remove(&own);
        }
    }
    if !untried.is_empty() {
        let proven =
            bundle.proofs.proven.iter().filter(|(_, pair)| variant(pair).is_some_and(|one| !untried.contains(&one)));
        bundle.proofs.proven = proven.map(|(cluster, pair)| (*cluster, *pair)).collect();
    }
    // The same holds for variables.
    let has_evidence = last.without_exempt(&last.moved.0).iter().any(|cluster| !last.unhealthy.contains_key(&cluster));
    if last.approval_scope.is_stored() && !has_evidence {
        for cluster in last.without_exempt(&bundle.proofs.missed.0) {
            bundle.proofs.proven.remove(&cluster);
        }
    }
}

pub(super) fn update_proven(bundle: &mut Bundle, steps: &[Step]) {
    if steps.contains(&Step::End) {
        mark_goal_proven(bundle);
    }
    if bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done) {
        let failed = steps.iter().filter_map(|step| if let Step::Fail(one) = step { Some(one) } else { None });
        failed.for_each(|one| unmark_proven(bundle, &one.0));
    }
}

fn mark_goal_proven(bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.clone() else { return };
    if rollout.is_rollback && bundle.goals.pinned.is_none() {
        // An automatic rollback proves nothing for the clusters that it did not update.
        let back = rollout.moved.0.iter().filter_map(|cluster| Some((cluster, *bundle.goals.in_force.get(&cluster)?)));
        // From level 9, a cluster can return to content that was only Healthy there.
        let (proven, unproven): (Vec<_>, Vec<_>) =
            back.partition(|(cluster, pair)| match bundle.proofs.proven.get(cluster) {
                Some(proven) => proven == pair || !rollout.turns.is_stored(),
                None => bundle.past.revisions.is_empty(),
            });
        bundle.proofs.proven.extend(proven);
        bundle.proofs.unproven.0.extend(unproven.into_iter().map(|(cluster, _)| cluster));
    } else {
        let earlier = std::mem::replace(&mut bundle.proofs.proven, bundle.goals.in_force.clone());
        let is_completed = bundle.past.revisions.completed().any(|revision| Some(revision.id) == rollout.revision);
        if rollout.is_rollback && rollout.approval_scope.is_stored() && !is_completed {
            // A rollback has no soak, so it cannot prove a revision whose own rollout was cut short.
            bundle.proofs.unproven.0 |=
                earlier.changed_keys(&bundle.goals.in_force).collect::<RoaringBitmap>() & &rollout.moved.0;
        }
    }
    let has_succeeded = rollout.failed.is_empty() || !rollout.moved.0.is_subset(&rollout.failed.0);
    if let Some(id) = bundle.current_revision().map(|revision| revision.id)
        && has_succeeded
        && !rollout.is_rollback
    {
        record_approvals(bundle, id, Some(&rollout));
        bundle.past.mark_completed(id);
        bundle.proofs.withdrawal = None;
    }
    let open: RoaringBitmap = bundle.proofs.unproven.0.iter().filter(|cluster| !bundle.has_goal(*cluster)).collect();
    if rollout.is_rollback {
        // The rollback did not wait for clusters that kept their content.
        for cluster in &bundle.proofs.unproven.0 - open {
            bundle.proofs.proven.remove(&cluster);
        }
    } else {
        bundle.proofs.unproven.0 = open;
    }
    for (cluster, pair) in &bundle.proofs.rejected_in {
        if bundle.proofs.proven.get(cluster) == Some(pair) {
            bundle.proofs.proven.remove(cluster);
        }
    }
    unmark_proven(bundle, &rollout.failed.0);
    if rollout.is_rollback {
        for cluster in bundle.proofs.track_record.failed_on(&bundle.proofs.proven) {
            bundle.proofs.proven.remove(&cluster);
        }
    }
    drop_needless_last_good(bundle);
    let missed = bundle.assignments.pairs.keys().copied().filter(|cluster| !bundle.has_goal(*cluster));
    let missed: RoaringBitmap =
        missed.filter(|cluster| bundle.goals.in_force.contains_key(cluster) && !rollout.is_ahead(*cluster)).collect();
    bundle.proofs.missed = Bits(missed - &rollout.skipped.0);
}

pub(super) fn adopt_unproven_clusters(bundle: &Bundle, rollout: &mut Rollout, now_millis: u64) {
    let has_goal = bundle.proofs.unproven.0.iter().filter(|cluster| bundle.has_goal(*cluster));
    let has_goal = has_goal.collect::<RoaringBitmap>() - &rollout.moved.0;
    let last = bundle.rollout.as_ref().filter(|last| !last.is_rollback);
    let since = |cluster: ClusterId| last.and_then(|last| last.unhealthy.get(&cluster).copied()).unwrap_or(now_millis);
    let (healthy, unhealthy): (Vec<u32>, Vec<u32>) = has_goal.iter().partition(|cluster| bundle.is_passing(*cluster));
    rollout.unhealthy.extend(unhealthy.into_iter().map(|cluster| (cluster, since(cluster))));
    rollout.healthy_since.extend(healthy.into_iter().map(|cluster| (cluster, now_millis)));
    if !has_goal.is_disjoint(&rollout.members.0) {
        // They soak as long as the other clusters of the group.
        rollout.soak_start = now_millis;
    }
    let breaking = bundle.with_effect(|effect| *effect == Effect::Breaks);
    for cluster in ((&bundle.reports.crashing().0 & &bundle.reports.installed().0) | breaking) & &has_goal {
        rollout.relapses.edit(|relapses| relapses.record_crashing(cluster, true, now_millis));
    }
    if rollout.approval_scope.is_stored() {
        // What these clusters ran before is forgotten, so an automatic rollback gives them the proven revision.
        for cluster in &has_goal & &bundle.assignments.discovered.0 {
            rollout.previous_pairs.get_or_insert(cluster, None);
        }
    }
    rollout.soaks.judged.0.extend(has_goal.iter().filter(|cluster| bundle.reports.verdicts().of(*cluster).is_some()));
    rollout.moved.0 |= has_goal;
}
