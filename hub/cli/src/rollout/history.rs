//! `drover history`: lists a bundle's recent rollouts.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::status::RolloutDetails;

use super::show::{self, Arguments, HUB_OPERATOR};
use crate::client::Client;
use crate::fleet::{qualify_bundle, short};
use crate::output;
use crate::output::rollout::{History, PastRollout, STATUSES};
use crate::output::table::{Cell, DisplayOptions, Table, Tone};

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = qualify_bundle(&arguments.bundle);
    let current = show::fetch(&mut client, &bundle).await?;
    let history = History { bundle, rollouts: rollouts(current) };
    arguments.output.show(&history, |display| text(&history.rollouts, display))?;
    Ok(ExitCode::SUCCESS)
}

/// The current rollout and the earlier ones, newest first.
#[must_use]
pub fn rollouts(current: RolloutDetails) -> Vec<PastRollout> {
    let status = STATUSES.iter().find(|(state, _)| *state == current.state()).map(|(_, name)| (*name).to_owned());
    let mut rollouts: Vec<PastRollout> = Vec::new();
    for past in current.record.into_iter().chain(current.history.into_iter().rev()) {
        let next = rollouts.iter().rfind(|next| next.is_rollback && next.number == past.undone_by);
        let mut past = PastRollout::from(past);
        if let Some(rollback) = next.filter(|_| !past.is_rollback) {
            past.rolled_back = rollback.not_rolled_back == 0;
            past.not_rolled_back = rollback.not_rolled_back;
            past.rolled_back_by.clone_from(&rollback.rolled_back_by);
        }
        rollouts.push(past);
    }
    if let Some(shown) = rollouts.first_mut().filter(|past| matches!(&*past.state, "running" | "done")) {
        shown.status = status;
    }
    rollouts
}

/// Formats one row per rollout. `-o wide` adds tables of the waves and the failed clusters.
#[must_use]
pub fn text(rollouts: &[PastRollout], display: DisplayOptions) -> String {
    let mut text = table(rollouts, display).text(display);
    if !display.is_wide {
        return text;
    }
    let mut waves = Table::new(&["ROLLOUT", "WAVE", "STARTED", "ENDED", "APPROVED"]);
    let mut failed = Table::new(&["ROLLOUT", "FAILED", "REASON"]);
    for past in rollouts {
        let number = number(past);
        for wave in &past.waves {
            let people = wave.approvers.iter().chain(wave.approved.iter().filter(|_| wave.approvers.is_empty()));
            let people = people.map(|action| format!("by {}{}", action.actor, reason_suffix(action.reason.as_deref())));
            let approved = people.reduce(|all, next| format!("{all} and {next}"));
            let approved = approved.map(|text| if wave.approved.is_some() { text } else { format!("too few: {text}") });
            waves.push(vec![
                number.clone(),
                Cell::from(&wave.title),
                Cell::or_dash(wave.began.as_deref()),
                Cell::or_dash(wave.ended.as_deref()),
                Cell::or_dash(approved.as_deref()),
            ]);
        }
        for issue in &past.failed {
            failed.push(vec![number.clone(), Cell::from(&issue.cluster), Cell::from(&issue.message)]);
        }
        if past.failed_more > 0 {
            let more = output::count(past.failed_more, "more cluster");
            failed.push(vec![number, Cell::from(format!("and {more}")), Cell::default()]);
        }
    }
    text.push_str(&format!("\n{}", waves.text(display)));
    if rollouts.iter().any(|past| !past.failed.is_empty()) {
        text.push_str(&format!("\n{}", failed.text(display)));
    }
    text
}

#[must_use]
pub fn table(rollouts: &[PastRollout], display: DisplayOptions) -> Table {
    let mut table = Table::new(&["ROLLOUT", "RELEASE", "COMMIT", "AGE", "STATE", "CLUSTERS", "FAILED", "REASON"]);
    for past in rollouts {
        let failed = past.failed.len() as u64 + past.failed_more;
        table.push(vec![
            number(past),
            // The hub has forgotten an old release.
            Cell::or_dash(Some(past.release.get(..12).unwrap_or(&past.release)).filter(|release| !release.is_empty())),
            Cell::or_dash(past.commit.as_deref().map(short)),
            Cell::age(past.began_unix_millis, display),
            Cell::from(state(past)),
            Cell::from(past.updated.to_string()),
            if failed > 0 { Cell::new(failed.to_string(), Tone::Bad) } else { Cell::or_dash(None) },
            Cell::from(reason(past)),
        ]);
    }
    table
}

fn number(past: &PastRollout) -> Cell {
    Cell::from(past.number.to_string())
}

/// In the words of `drover rollout list`, except for a rollback.
fn state(past: &PastRollout) -> String {
    // The row of a rollback has the release that it brings back.
    match past.status.as_deref() {
        Some("rolled_back") if past.is_rollback => return "restored".into(),
        Some("rolling_back") if past.is_rollback => return "restoring".into(),
        Some(status) => return status.replace('_', " "),
        None => {}
    }
    match past.not_rolled_back {
        0 if past.rolled_back => "rolled back".into(),
        0 if past.is_rollback && past.state == "done" => "restored".into(),
        0 if past.state == "done" && past.failed.is_empty() => "succeeded".into(),
        0 => past.state.clone(),
        _ if past.is_rollback && past.state == "done" => "incomplete".into(),
        _ if past.is_rollback => past.state.clone(),
        count => format!("not rolled back in {}", output::count(count, "cluster")),
    }
}

fn reason(past: &PastRollout) -> String {
    if let Some(action) = &past.rolled_back_by {
        let verb = if past.rolled_back { "rolled back" } else { "rollback" };
        return format!("{verb} by {}{}", action.actor, reason_suffix(action.reason.as_deref()));
    }
    match (&past.stopped_by, past.failed.first()) {
        (Some(action), _) if action.actor == HUB_OPERATOR => action.reason.clone().unwrap_or_default(),
        (Some(action), _) => format!("{} by {}{}", past.state, action.actor, reason_suffix(action.reason.as_deref())),
        (None, Some(first)) => format!("{}: {}", first.cluster, first.message),
        (None, None) if past.is_rollback => "rollback to this release".into(),
        (None, None) => String::new(),
    }
}

fn reason_suffix(reason: Option<&str>) -> String {
    reason.map(|reason| format!(": {reason}")).unwrap_or_default()
}
