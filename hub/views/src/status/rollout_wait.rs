//! Words the approval that a wave waits for.

use hub_releases::facts::{Cause, Standing};
use hub_releases::rules::holds::Hold;

use super::message::Message;
use super::rollout_model::Rollout;

/// Continues "wave NAME", and ends with the command.
#[must_use]
pub fn approval_hint(name: &str, rollout: Rollout<'_>, wave: usize) -> Message {
    let words = match rollout.clearance(wave) {
        Some(Hold::Stopped) => format!("{}, because {}", awaited_approval(rollout, wave), stop_cause(rollout)),
        _ => awaited_approval(rollout, wave),
    };
    Message::new(words).ended_by(approval_command(name, rollout))
}

/// It names the commit, so that it cannot approve a newer release.
#[must_use]
pub fn approval_command(name: &str, rollout: Rollout<'_>) -> String {
    match rollout.commit().get(..10) {
        Some(commit) => format!("drover rollout approve {name} --commit {commit}"),
        None => format!("drover rollout approve {name}"),
    }
}

/// Such as `is waiting for approval by 2 signed-in users (so far user:ann)`.
fn awaited_approval(rollout: Rollout<'_>, wave: usize) -> String {
    let required = rollout.delivery.approvers(rollout.app.id, rollout.release.number, wave);
    let Some(required) = required.iter().max_by_key(|people| people.count) else {
        return "is waiting for approval".into();
    };
    let names = Vec::from_iter(rollout.approvers(wave).into_iter().map(|by| by.actor));
    let so_far = if names.is_empty() { String::new() } else { format!(" (so far {})", names.join(", ")) };
    format!("is waiting for approval by {required}{so_far}")
}

fn stop_cause(rollout: Rollout<'_>) -> String {
    let number = rollout.release.number;
    let mut stops = rollout.app.header.stops.iter().filter(|stop| stop.stage == rollout.stage && stop.release < number);
    let last = stops.rfind(|stop| stop.lifted_from.is_none_or(|first| number < first));
    let Some((stop, stopped)) = last.and_then(|stop| Some((stop, Rollout::in_stage(rollout.own, stop.release)?)))
    else {
        return "an earlier release was stopped".into();
    };
    let commit = stopped.commit();
    match (&stop.cause, stopped.mark().standing) {
        (Cause::Failure(_), _) => {
            format!("commit {commit:.8} failed here, and this one does not touch what it changed")
        }
        (_, Standing::RolledBack) => format!("commit {commit:.8} was rolled back, and Git has not reverted it"),
        _ => format!("commit {commit:.8} was aborted, and Git has not reverted it"),
    }
}
