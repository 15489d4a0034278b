//! `drover history`: lists a bundle's recent rollouts.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::get_request::What;
use proto_wire::control::{self, GetRollouts};

use super::show::{Arguments, HUB_OPERATOR};
use crate::client::Client;
use crate::error::Error;
use crate::fleet::{qualify_bundle, short};
use crate::output;
use crate::output::rollout::{History, PastRollout};
use crate::output::table::{Cell, DisplayOptions, Table, Tone};

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = qualify_bundle(&arguments.bundle);
    let current = client.get(What::Rollouts(GetRollouts { bundles: vec![bundle.clone()] })).await?.rollouts;
    let Some(current) = current.into_iter().next() else {
        let message = format!("{bundle} has no rollout; list rollouts with `drover rollout list`");
        return Err(Error::NotFound(message).into());
    };
    let history = History { bundle, rollouts: rollouts(current) };
    arguments.output.show(&history, |display| text(&history.rollouts, display))?;
    Ok(ExitCode::SUCCESS)
}

/// The current rollout and the earlier ones, newest first.
fn rollouts(current: control::Rollout) -> Vec<PastRollout> {
    current.record.into_iter().chain(current.past.into_iter().rev()).map(Into::into).collect()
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
        let number = Cell::from(past.number.to_string());
        for wave in &past.waves {
            let approved = wave
                .approved
                .as_ref()
                .map(|action| format!("by {}{}", action.who, reason_suffix(action.reason.as_deref())));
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

        let reason = match (&past.stopped_by, past.failed.first()) {
            (Some(action), _) if action.who == HUB_OPERATOR => {
                "blocked: this release failed or was aborted earlier".into()
            }
            (Some(action), _) => format!("{} by {}{}", past.state, action.who, reason_suffix(action.reason.as_deref())),
            (None, Some(first)) => format!("{}: {}", first.cluster, first.message),
            (None, None) if past.is_rollback => "rollback".into(),
            (None, None) => String::new(),
        };
        table.push(vec![
            Cell::from(past.number.to_string()),
            Cell::from(past.release.get(..12).unwrap_or(&past.release)),
            Cell::or_dash(past.commit.as_deref().map(short)),
            Cell::age(past.began_unix_millis, display),
            Cell::from(&past.state),
            Cell::from(past.updated.to_string()),
            if failed > 0 { Cell::new(failed.to_string(), Tone::Bad) } else { Cell::or_dash(None) },
            Cell::from(reason),
        ]);
    }
    table
}

fn reason_suffix(reason: Option<&str>) -> String {
    reason.map(|reason| format!(": {reason}")).unwrap_or_default()
}
