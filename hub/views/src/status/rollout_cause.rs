//! The causes and outcomes that notifications quote, in the words of the other status views.

use hub_core::planner::guard::QueuedTransfers;
use hub_core::planner::holds::Decider;
use hub_core::state::{Bundle, Fleet, RolloutRecord};
use proto_model::printable::truncate;

use super::cluster_view::describe_hold;
use super::replica::StatusSource;
use super::rollback_extent::unrestored_count;
use super::rollback_progress::RollbackCheck;
use super::rollout_progress::{Availability, Progress, describe_clusters};
use super::rollout_stop::{describe_failures, recorded_stop};
use super::rollout_summary::operator_wait;
use super::verdicts::rollback_notes;
use super::words::{attributed_to, count_clusters, with_more};
use crate::limits;

/// Why `records[at]` failed, was aborted or, if a rollback follows it in `records`, was rolled back.
pub(crate) fn stop_cause(fleet: &Fleet, name: &str, records: &[RolloutRecord], at: usize) -> Option<String> {
    recorded_stop(fleet, name, records, at).map(|stop| stop.message.into())
}

/// The outcome of the last rollback in `records`, ending "the rollout was …". `current` is set if it is the bundle's
/// current rollout. `None` while it has restored no cluster.
pub(crate) fn rollback_outcome(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    (name, current): (&str, Option<&Bundle>),
    records: &[RolloutRecord],
) -> Option<String> {
    let (bundle, rollback, at) = (fleet.bundles().get(name)?, records.last()?, records.len() - 1);
    let unrestored = unrestored_count(bundle, records, at);
    let updated = current.and_then(|bundle| bundle.rollout.as_ref()).map(|rollout| &rollout.moved.0);
    let is_restored = updated.map_or(rollback.moved > rollback.failed.len() as u64 + rollback.failed_more, |updated| {
        updated.iter().any(|cluster| !bundle.assignments.unrestored().contains_key(&cluster))
    });
    if unrestored > 0 && !is_restored {
        return None;
    }
    let by = current.and_then(|bundle| bundle.goals.pinned().as_ref()).map(|(_, by)| format!(" {}", attributed_to(by)));
    let by = by.or_else(|| Some(format!(" together with {}", current?.followed_rollback()?)));
    let cause =
        by.or_else(|| recorded_stop(fleet, name, records, at.checked_sub(1)?)?.rollback_cause).unwrap_or_default();
    if unrestored == 0 {
        return Some(format!("rolled back{cause}"));
    }
    let named = RollbackCheck { fleet, replica, name, bundle, covered: None }.remaining().sentence();
    let remaining = named.unwrap_or_else(|| format!("not rolled back: {}", count_clusters(unrestored)));
    Some(format!("partly rolled back{cause}; {remaining}"))
}

/// Appends the spokes' notes to the outcome of a rollback. A long outcome makes room for them.
pub(crate) fn with_rollback_notes(fleet: &Fleet, replica: &dyn StatusSource, name: &str, outcome: String) -> String {
    let Some(bundle) = fleet.bundles().get(name) else { return outcome };
    let notes = rollback_notes(fleet, replica, name, bundle);
    if notes.is_empty() {
        return outcome;
    }
    let notes = format!("; note: {}", notes.join("; "));
    let room = limits::NOTIFICATION_TEXT_BYTES_MAX.saturating_sub(notes.len());
    truncate(outcome, room.max(limits::NOTIFICATION_TEXT_BYTES_MAX / 2)) + &notes
}

/// The operator action that a bundle waits for, if any.
pub(crate) fn wait_cause(fleet: &Fleet, replica: &dyn StatusSource, name: &str, bundle: &Bundle) -> Option<String> {
    operator_wait(fleet, replica, name, bundle).map(|(_, message)| message.into())
}

/// How a rollout ended after its last wave.
pub(crate) enum Outcome {
    Succeeded(String),
    Failed(String),
}

pub(crate) fn recorded_outcome(record: &RolloutRecord) -> Outcome {
    match describe_failures(record) {
        Some(cause) => Outcome::Failed(cause.into()),
        None => Outcome::Succeeded(format!("{} updated", count_clusters(record.moved))),
    }
}

/// The outcome of a bundle that has no wave left. `None` while clusters are updating, or if none has the content yet.
pub(crate) fn current_outcome(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
) -> Option<Outcome> {
    let connectivity = replica.planner_inputs().connectivity;
    let availability = Availability::sampled(fleet, replica, &connectivity);
    let Progress { all, ready, failed, .. } = Progress::of(bundle, &availability);
    if let Some(cause) = describe_clusters(fleet, replica, (name, bundle), &failed) {
        return Some(Outcome::Failed(cause.into()));
    }
    let remaining = &all - &ready;
    let mut updating = (&remaining - &availability.disconnected) - &bundle.reports.suspended().0;
    if let Some(rollout) = &bundle.rollout {
        updating -= &rollout.skipped.0 | &rollout.deferred.0 | bundle.without_evidence();
    }
    // A cluster that is assigned its goal is still updating, which spares the planner's decision in most scans.
    if updating.iter().any(|cluster| bundle.has_goal(cluster)) {
        return None;
    }
    let decision =
        Decider::new(fleet, QueuedTransfers::default()).decide(replica, name, bundle, &updating, &connectivity.offline);
    updating -= decision.holds.deferred();
    match (ready.len(), remaining.len()) {
        _ if !updating.is_empty() => None,
        (0, 0) => Some(Outcome::Succeeded("no cluster runs the bundle".into())),
        (0, _) => None,
        (ready, 0) => Some(Outcome::Succeeded(format!("{} healthy", count_clusters(ready)))),
        (ready, rest) => {
            let is_observing = |number: &u32| fleet.by_number(*number).is_some_and(|(_, cluster)| cluster.observing);
            let held: Vec<u32> = remaining
                .iter()
                .filter(|number| !availability.disconnected.contains(*number) || is_observing(number))
                .collect();
            let offline = rest - held.len() as u64;
            let mut parts = vec![format!("{} healthy", count_clusters(ready))];
            parts.extend((offline > 0).then(|| format!("{offline} offline or not joined")));
            parts.extend(held.first().and_then(|first| {
                let state = || describe_clusters(fleet, replica, (name, bundle), &[*first].into());
                Some(with_more(
                    describe_hold(fleet, replica, name, *first).or_else(state)?.into(),
                    held.len() as u64 - 1,
                ))
            }));
            Some(Outcome::Succeeded(parts.join("; ")))
        }
    }
}
