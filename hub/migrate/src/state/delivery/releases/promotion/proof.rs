//! Records how a stage's candidates fare: deployed, proven or rolled back.
//!
//! **Invariant:** a proof needs a Healthy cluster. A rollout also ends if it has no clusters or all are offline, and
//! with `onFailure: continue` even if all have failed.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::{Digest, Health};
use roaring::RoaringBitmap;

use super::{Candidate, Outcome, Stage};
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Delivery, PairId};

/// The clusters that prove the release if they are healthy. One that the rollout did not wait for has not soaked,
/// whatever it reports later.
fn witnesses(rollout: &Rollout) -> RoaringBitmap {
    let mut updated = rollout.without_exempt(&rollout.moved.0);
    if !rollout.skips_gates() {
        updated -= &rollout.skipped.0;
        if rollout.policy.waves.iter().any(|wave| wave.soak_secs() > 0 || !wave.metrics.is_empty()) {
            updated -= &rollout.failed.0 - &rollout.accepted_failures.0;
        }
    }
    updated
}

/// Whether a stage's rollout has ended without a cluster that could prove its release.
pub(in crate::state::delivery) fn has_ended_untried(bundle: &Bundle) -> bool {
    let has_ended = |last: &&Rollout| last.state == State::Done && !last.is_rollback;
    let last = bundle.rollout.as_deref().filter(has_ended);
    bundle.goals.stage.is_some() && bundle.goals.queued.is_none() && last.is_some_and(|last| witnesses(last).is_empty())
}

/// The skipped and failed clusters for which a retry starts such a rollout again. From level 11.
pub(crate) fn untried_clusters(bundle: &Bundle) -> RoaringBitmap {
    let last = bundle.rollout.as_deref().filter(|_| has_ended_untried(bundle));
    last.map(|last| &last.skipped.0 | &last.failed.0).unwrap_or_default()
}

/// Healthy clusters that the goal left unchanged say nothing about other content for the rest.
fn has_evidence(delivery: &Delivery, bundle: &Bundle, rollout: Option<&Rollout>, healthy: &RoaringBitmap) -> bool {
    if rollout.is_some_and(|rollout| !witnesses(rollout).is_disjoint(healthy)) {
        return true;
    }
    let mut installed =
        bundle.goals.in_force.iter().filter(|(cluster, _)| bundle.reports.installed().contains(**cluster));
    match rollout {
        // A change that affects no cluster here needs no proof from them.
        Some(rollout) => installed.all(|(cluster, pair)| {
            let is_unchanged = bundle.has_goal(*cluster) && !rollout.moved.contains(*cluster);
            is_unchanged || rollout.approval_scope.exempt.contains(*cluster) || delivery.is_withheld(Some(pair))
        }),
        None => {
            let tried: BTreeSet<&PairId> =
                healthy.iter().filter_map(|cluster| bundle.goals.in_force.get(&cluster)).collect();
            installed.all(|(_, pair)| tried.contains(pair))
        }
    }
}

/// The bundle's stage with the progress of the goal in force; `None` if there is nothing new.
pub(in crate::state::delivery) fn stage_with_progress(
    handler: &DeliveryHandler<'_>,
    bundle: &Bundle,
) -> Option<Arc<Stage>> {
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
    let is_proven = is_proven && is_deployed_anywhere(bundle, current);
    let has_started = stage.deployed < current.number && rollout.is_some_and(|rollout| !rollout.moved.is_empty());
    if !is_proven && !has_started {
        return None;
    }
    let mut stage = Stage { deployed: stage.deployed.max(current.number), ..stage.clone() };
    for candidate in stage.candidates.iter_mut().filter(|other| is_proven && other.revisions.contains(&revision)) {
        if is_deployed_anywhere(bundle, candidate) {
            candidate.outcome = Outcome::Proven;
        }
    }
    Some(Arc::new(stage))
}

/// A cluster that came to the stage after a commit may run an older one, and that says nothing about the commit.
fn is_deployed_anywhere(bundle: &Bundle, candidate: &Candidate) -> bool {
    let Some(content) = candidate.content.as_ref() else {
        return true;
    };
    let pairs: BTreeSet<&PairId> = content.goal.values().collect();
    bundle.goals.in_force.iter().any(|(cluster, pair)| bundle.has_goal(*cluster) && pairs.contains(pair))
}

/// `rollout` is `None` if the goal needed none, because all clusters had it already.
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

/// Marks the candidates that a rollback to a revision undoes. Call it before the goal changes.
pub(in crate::state::delivery) fn record_undone(bundle: &mut Bundle, target: Option<Digest>) {
    let current = bundle.current_revision().map(|revision| revision.id);
    let Some(stage) = bundle.goals.stage.as_mut().map(Arc::make_mut) else { return };
    // A target without a candidate is older than the pipeline.
    for candidate in stage.candidates.iter_mut().rev() {
        let has = |revision: Option<Digest>| revision.is_some_and(|id| candidate.revisions.contains(&id));
        if has(target) {
            break;
        }
        if has(current) || candidate.outcome == Outcome::Proven {
            candidate.outcome = Outcome::RolledBack;
        }
    }
}
