//! How each commit has ended in a bundle, once Git has moved on. Until then, the clusters' reports tell. From level 12.
//!
//! | event | result of A | passed |
//! |---|---|---|
//! | A changes the bundle, and reaches the lab | | |
//! | B changes another bundle | | |
//! | C changes this one, and is queued | until B: unfinished | |
//! | the rollout of A ends, but one store is offline | until B: unfinished | B, in all others |
//! | the store passes C, and D changes the bundle | until B: unfinished | C, everywhere |
//!
//! **Invariant:** only a rollback to earlier content takes back that a cluster has passed a commit.

use std::sync::Arc;

use hub_desired::goal::Bits;
use proto_model::Health;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::backfill::GoalId;
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, FAILED_NAMED_MAX, FailedCluster, Grouped, StoredFailure};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CommitResults {
    /// Oldest first. A result is dropped once its source has forgotten its heads.
    list: Vec<CommitResult>,
    /// The last commit that changed the goal. It has no result yet.
    newest: String,
    /// For each cluster, the newest head whose goal it has passed.
    passed: Grouped<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CommitResult {
    /// The commit that changed the goal; empty for the time before the bundle.
    pub commit: String,
    /// The last head before the next change. The heads in between share the result.
    pub last_head: String,
    pub outcome: CommitOutcome,
    /// The clusters that the next change has added. No commit until this one waits for them.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub later_clusters: Bits,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum CommitOutcome {
    /// A later commit has added the bundle.
    Absent,
    /// Some cluster had not passed it. The records of the rollouts say why.
    Unfinished,
    /// Every cluster has passed it.
    Succeeded,
    /// Only without waves, where no rollout records a failure. `more` counts the clusters that are not listed.
    Failed { clusters: Vec<FailedCluster>, more: u64 },
}

impl CommitResults {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.newest.is_empty()
    }

    pub(in crate::state::delivery) fn failed_clusters_mut(&mut self) -> impl Iterator<Item = &mut FailedCluster> {
        self.list.iter_mut().flat_map(|result| match &mut result.outcome {
            CommitOutcome::Failed { clusters, .. } => clusters.as_mut_slice(),
            _ => &mut [],
        })
    }
}

/// Call it after a publish. `before` is `None` for a new bundle, and `only_adds` says that it takes over from no other.
pub(super) fn record_result(handler: &mut DeliveryHandler<'_>, name: &str, before: Option<&Bundle>, only_adds: bool) {
    let (Some(bundle), Some(source)) = (handler.delivery.bundles.get(name), handler.sources.source_of(name)) else {
        return;
    };
    let Some(head) = source.heads.last() else { return };
    if before.is_some_and(|before| before.goals.latest_goal() == bundle.goals.latest_goal()) {
        return;
    }
    let mut results = CommitResults::clone(&bundle.past.results);
    let replaced = std::mem::replace(&mut results.newest, head.clone());
    results.list.retain(|result| source.heads.contains(&result.last_head));
    let last_head = source.heads.iter().rev().nth(1).filter(|_| replaced != *head).cloned();
    // A restored hub does not know which commit its clusters run.
    let known = before.filter(|before| !before.goals.stale);
    let result =
        |commit, last_head, outcome| CommitResult { commit, last_head, outcome, later_clusters: Bits::default() };
    match (last_head, known) {
        (Some(last_head), None) if only_adds && before.is_none() => {
            results.list.push(result(String::new(), last_head, CommitOutcome::Absent));
        }
        (Some(last_head), Some(before)) => {
            let below_level = || before.past.changes.last_commit().or(before.past.last_commit()).map(str::to_owned);
            let commit = if replaced.is_empty() { below_level().unwrap_or_default() } else { replaced };
            let (passed, outcome) = outcome_at_change(handler, before, bundle);
            results.passed.insert(last_head.clone(), passed);
            results.list.push(result(commit, last_head, outcome));
        }
        _ => {}
    }
    if let Some((last, before)) = results.list.last_mut().zip(known) {
        let added = bundle.goals.latest_goal().key_set() - before.goals.latest_goal().key_set();
        // A cluster that comes from another stage may still lack an earlier commit.
        last.later_clusters.0 |= added - &before.goals.other_stages.0;
    }
    handler.delivery.edit(name, |bundle| bundle.past.results = Arc::new(results));
}

/// The clusters that have passed the goal which `now` replaces, and that goal's outcome.
fn outcome_at_change(handler: &DeliveryHandler<'_>, before: &Bundle, now: &Bundle) -> (RoaringBitmap, CommitOutcome) {
    if before.rollout.as_ref().is_some_and(|rollout| rollout.state != State::Done) {
        return (RoaringBitmap::new(), CommitOutcome::Unfinished);
    }
    let goal = before.goals.latest_goal();
    let (targets, off_goal) = (goal.key_set(), goal.changed_set(before.assigned()));
    let assigned = &targets - &off_goal;
    let passed = passing_among(handler, before, &assigned);
    let degraded = &*before.reports.with_health(Health::Degraded) - before.passing();
    let failed = (degraded | before.reports.apply_failed()) & assigned & goal.changed_set(now.goals.latest_goal());
    let outcome = if before.rollout.is_none() && !failed.is_empty() {
        let describe = |cluster: ClusterId| {
            let (name, _) = handler.membership.by_number(cluster)?;
            Some(FailedCluster(name.to_owned(), before.reports.observed_status(cluster), StoredFailure::default()))
        };
        let clusters = Vec::from_iter(failed.iter().filter_map(describe).take(FAILED_NAMED_MAX));
        CommitOutcome::Failed { more: failed.len() - clusters.len() as u64, clusters }
    } else if passed == targets && off_goal.is_empty() && before.assignments.removing.is_empty() {
        CommitOutcome::Succeeded
    } else {
        CommitOutcome::Unfinished
    };
    (passed, outcome)
}

/// Call it when a rollout is replaced. If the head had moved on before it ended, its commit has no outcome yet.
pub(in crate::state::delivery) fn record_finished(handler: &DeliveryHandler<'_>, bundle: &mut Bundle, last: &Rollout) {
    let Some(revision) = last.revision.filter(|_| last.state == State::Done && !last.is_rollback) else { return };
    let is_own = |result: &CommitResult| result.commit == last.commit && result.outcome == CommitOutcome::Unfinished;
    let Some(at) = bundle.past.results.list.iter().rposition(is_own) else { return };
    let goal = handler.delivery.retained_pairs(bundle, GoalId::Revision(revision));
    let assigned = goal.iter().filter(|(cluster, pair)| handler.delivery.assigned(bundle, **cluster) == Some(**pair));
    let passed = passing_among(handler, bundle, &assigned.map(|(cluster, _)| *cluster).collect());
    let is_complete = passed.len() == goal.len() as u64
        && bundle.assigned().len() == goal.len()
        && bundle.assignments.removing.is_empty();
    let results = Arc::make_mut(&mut bundle.past.results);
    let newer = Vec::from_iter(results.list.iter().skip(at + 1).map(|result| &result.last_head));
    let passed = passed - results.passed.clusters_where(|head| newer.contains(&head));
    let Some(result) = results.list.get_mut(at) else { return };
    results.passed.insert(result.last_head.clone(), passed);
    if is_complete {
        result.outcome = CommitOutcome::Succeeded;
    }
}

fn passing_among(handler: &DeliveryHandler<'_>, bundle: &Bundle, clusters: &RoaringBitmap) -> RoaringBitmap {
    let passing = (bundle.passing() & clusters) - &bundle.proofs.unproven.0 - &bundle.reports.reverted().0;
    passing.iter().filter(|cluster| !handler.membership.is_observing(*cluster)).collect()
}

pub(in crate::state::delivery) fn forget_passed(bundle: &mut Bundle, cluster: ClusterId) {
    if bundle.past.results.passed.get(cluster).is_some() {
        Arc::make_mut(&mut bundle.past.results).passed.remove(&[cluster].into());
    }
}
