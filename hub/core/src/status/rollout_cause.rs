//! The causes and outcomes that notifications quote, in the words of the other status views.

use super::StatusSource;
use super::rollout_progress::{Availability, Progress, count_clusters, describe_clusters};
use super::rollout_stop::{describe_failure, recorded_stop, with_more};
use super::rollout_summary::operator_wait;
use crate::state::{Bundle, Fleet, RolloutRecord};

/// Why `records[at]` failed, was aborted or, if a rollback follows it in `records`, was rolled back.
pub(crate) fn stop_cause(fleet: &Fleet, name: &str, records: &[RolloutRecord], at: usize) -> Option<String> {
    recorded_stop(fleet, name, records, at).map(|stop| stop.message)
}

/// The operator action that a bundle waits for, if any.
pub(crate) fn wait_cause(name: &str, bundle: &Bundle) -> Option<String> {
    operator_wait(name, bundle).map(|(_, message)| message)
}

/// How a rollout ended after its last wave.
pub(crate) enum Outcome {
    Succeeded(String),
    Failed(String),
}

pub(crate) fn recorded_outcome(record: &RolloutRecord) -> Outcome {
    let others = record.failed.len().saturating_sub(1) as u64 + record.failed_more;
    match record.failed.first() {
        Some(first) => Outcome::Failed(with_more(describe_failure(first), others)),
        None => Outcome::Succeeded(format!("{} updated", count_clusters(record.moved))),
    }
}

/// The outcome of a bundle that has no wave left. `None` while clusters are updating, or if none has the content yet.
pub(crate) fn current_outcome(
    fleet: &Fleet,
    replica: &impl StatusSource,
    name: &str,
    bundle: &Bundle,
) -> Option<Outcome> {
    let availability = Availability::new(fleet, replica.planner_inputs().connectivity.disconnected);
    let Progress { all, ready, failed, .. } = Progress::of(bundle, &availability);
    if let Some(cause) = describe_clusters(fleet, replica, (name, bundle), &failed) {
        return Some(Outcome::Failed(cause));
    }
    let remaining = &all - &ready;
    let mut updating = (&remaining - &availability.disconnected) - &bundle.suspended.0;
    if let Some(rollout) = &bundle.rollout {
        updating -= &rollout.skipped.0 | &rollout.deferred.0;
    }
    match (ready.len(), remaining.len()) {
        _ if !updating.is_empty() => None,
        (0, 0) => Some(Outcome::Succeeded("no cluster runs the bundle".into())),
        (0, _) => None,
        (ready, 0) => Some(Outcome::Succeeded(format!("{} healthy", count_clusters(ready)))),
        (ready, rest) => {
            Some(Outcome::Succeeded(format!("{} healthy; {rest} offline, suspended or skipped", count_clusters(ready))))
        }
    }
}
