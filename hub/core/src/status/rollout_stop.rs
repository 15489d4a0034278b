//! Explains why a rollout failed, was aborted or was rolled back, from the bundle's history and the audit log.

use super::rollout::state_name;
use super::rollout_summary::RolloutState;
use crate::planner::rollout::wave_label;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, FailedCluster, Fleet, RolloutRecord, stored_text};

/// The reason why a bundle's rollout does not continue without a fix or an operator.
pub(super) struct Stop {
    pub(super) state: RolloutState,
    pub(super) message: String,
    /// Whether failed clusters caused it, not an operator.
    pub(super) is_failure: bool,
}

/// The bundle's rollout, unless Git has returned to what the clusters run. `Fleet` then keeps the stopped rollout,
/// because there is nothing for a new one to do.
pub(super) fn active_rollout(bundle: &Bundle) -> Option<&Rollout> {
    let rollout = bundle.rollout.as_deref()?;
    let is_outdated = match rollout.state {
        _ if rollout.is_rollback => true,
        State::Aborted(_) => !wants_rejected_content(bundle),
        State::Failed(_) | State::Paused(_) => rollout.release != bundle.release,
        State::Running | State::Done => false,
    };
    let follows_git = || bundle.queued.is_none() && bundle.pinned.is_none() && bundle.is_at_goal();
    (!is_outdated || !follows_git()).then_some(rollout)
}

/// Whether Git asks for content in a cluster in which it failed, was aborted or was rolled back.
pub(super) fn wants_rejected_content(bundle: &Bundle) -> bool {
    let goal = bundle.wanted().0;
    bundle.rejected_in.iter().any(|(cluster, pair)| goal.get(cluster) == Some(pair))
}

pub(super) fn stop(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<Stop> {
    if let Some((release, by)) = &bundle.pinned {
        let (by, release) = (attributed_to(by), release.short());
        let message = format!("rolled back {by}; pinned to release {release} until `drover rollback {name} --unpin`");
        return Some(Stop { state: RolloutState::RolledBack, message, is_failure: false });
    }
    let rollout = active_rollout(bundle)?;
    if !rollout.is_rollback && !matches!(rollout.state, State::Failed(_) | State::Aborted(_)) {
        return None;
    }
    let records = records(fleet, bundle);
    let last_attempt = |matches: &dyn Fn(&RolloutRecord) -> bool| {
        let at = records.iter().rposition(|record| !record.is_rollback && matches(record))?;
        recorded_stop(fleet, name, &records, at)
    };
    let unknown = |state, message: &str| Stop { state, message: message.into(), is_failure: false };
    Some(match &rollout.state {
        _ if rollout.is_rollback => last_attempt(&|_| true)
            .filter(|stop| stop.state == RolloutState::RolledBack)
            .unwrap_or_else(|| unknown(RolloutState::RolledBack, "rolled back")),
        State::Aborted(by) if by.actor == stored_text::HUB => {
            let stop = last_attempt(&|record| record.release == rollout.release && record.number != rollout.number);
            let stop = stop.unwrap_or_else(|| unknown(RolloutState::Aborted, "this release was stopped earlier"));
            let next = format!("Git still asks for that release; push a fix or run `drover rollout retry {name}`");
            Stop { message: format!("{}; {next}", stop.message), ..stop }
        }
        State::Failed(group) => {
            let cause = records.last().and_then(describe_failures).map(|cause| format!(": {cause}"));
            let message = format!("{} failed{}", wave_label(&rollout.policy, group), cause.unwrap_or_default());
            Stop { state: RolloutState::Failed, message, is_failure: true }
        }
        _ => last_attempt(&|_| true).unwrap_or_else(|| unknown(RolloutState::Aborted, "aborted")),
    })
}

/// The bundle's earlier rollouts and its current one, oldest first.
#[must_use]
pub fn records(fleet: &Fleet, bundle: &Bundle) -> Vec<RolloutRecord> {
    let current = bundle.rollout.iter().map(|one| fleet.rollout_record(bundle, one, one.ended_unix_millis));
    bundle.history.iter().cloned().chain(current).collect()
}

/// Why `records[at]` stopped; `None` if it completed, is still in progress or made way for a newer release.
pub(super) fn recorded_stop(fleet: &Fleet, name: &str, records: &[RolloutRecord], at: usize) -> Option<Stop> {
    let record = records.get(at)?;
    let failure = matches!(record.state, State::Failed(_))
        .then(|| describe_failures(record).unwrap_or_else(|| "too many clusters failed".into()));
    if records.get(at + 1).is_some_and(|next| next.is_rollback && next.number == record.number + 1) {
        let by = rolled_back_by(fleet, name, records, at + 1);
        let is_failure = by.is_none() && failure.is_some();
        let message = match (by, failure) {
            (Some(by), _) => format!("rolled back {}", attributed_to(&by)),
            (None, Some(failure)) => format!("rolled back: {failure}"),
            (None, None) => "rolled back".into(),
        };
        return Some(Stop { state: RolloutState::RolledBack, message, is_failure });
    }
    match &record.state {
        State::Aborted(by) if !was_superseded(fleet, name, record) => {
            let message = format!("aborted {}", attributed_to(by));
            Some(Stop { state: RolloutState::Aborted, message, is_failure: false })
        }
        _ => failure.map(|message| Stop { state: RolloutState::Failed, message, is_failure: true }),
    }
}

/// The operator who started the rollback `records[at]`. `None` if it was automatic, or if the audit log no longer
/// reaches back that far.
#[must_use]
pub fn rolled_back_by(fleet: &Fleet, name: &str, records: &[RolloutRecord], at: usize) -> Option<Attribution> {
    let rollback = records.get(at).filter(|record| record.is_rollback)?;
    let after = at.checked_sub(1).and_then(|before| records.get(before)).map_or(0, |one| one.ended_unix_millis);
    let before = rollback.waves.first().map_or(u64::MAX, |wave| wave.began_unix_millis);
    // Audit lines are stored text, so their wording is fixed.
    let action = format!("rolled {name} back to release ");
    let mut lines = fleet.audit.iter().filter(|line| (after..=before).contains(&line.at_unix_millis));
    let line = lines.find(|line| line.action.starts_with(&action))?;
    Some(Attribution { actor: line.actor.clone(), reason: line.reason.clone() })
}

/// `drover rollout supersede` also leaves a rollout in the aborted state, but does not reject its release.
fn was_superseded(fleet: &Fleet, name: &str, record: &RolloutRecord) -> bool {
    let action = format!("superseded the rollout of {name}: number {},", record.number);
    fleet.audit.iter().any(|line| line.action.starts_with(&action))
}

fn describe_failures(record: &RolloutRecord) -> Option<String> {
    let others = record.failed.len().saturating_sub(1) as u64 + record.failed_more;
    Some(with_more(describe_failure(record.failed.first()?), others))
}

pub(super) fn describe_failure(failed: &FailedCluster) -> String {
    let status = if failed.2 == stored_text::SPOKE_DISCONNECTED { "offline".into() } else { failed.reason() };
    format!("{} was {status}", failed.0)
}

/// Appends the number of other clusters that `text` does not name.
pub(super) fn with_more(text: String, others: u64) -> String {
    match others {
        0 => text,
        1 => format!("{text} (and 1 more cluster)"),
        _ => format!("{text} (and {others} more clusters)"),
    }
}

pub(super) fn attributed_to(Attribution { actor, reason }: &Attribution) -> String {
    if reason.is_empty() { format!("by {actor}") } else { format!("by {actor}: {reason}") }
}

/// The cause and next step if the bundle's release was rolled back, such as "rolled back: a was Degraded: …".
#[must_use]
pub fn rollback_cause(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<String> {
    stop(fleet, name, bundle).filter(|stop| stop.state == RolloutState::RolledBack).map(|stop| stop.message)
}

/// The `state` label under which `drover_hub_rollouts` counts a bundle. An automatic rollback counts as failed until
/// Git has a fix.
#[must_use]
pub fn metric_state(fleet: &Fleet, name: &str, bundle: &Bundle) -> Option<&'static str> {
    let rollout = active_rollout(bundle)?;
    Some(if stop(fleet, name, bundle).is_some_and(|stop| stop.is_failure) {
        "failed"
    } else if rollout.state == State::Running && rollout.is_awaiting_approval() {
        "approval"
    } else {
        state_name(&rollout.state)
    })
}
