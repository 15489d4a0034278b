//! `drover wait`: waits until a commit is deployed and healthy.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use hub_desired::source::selector::Selector;
use proto_wire::status::GetCommitStatusRequest;

use crate::client::Client;
use crate::fleet::short;
use crate::output::failing::Failing;
use crate::output::rollout::CommitStatus;
use crate::output::{self, Output, time};
use crate::rollout::poll::{self, Poller};

#[derive(clap::Args)]
pub struct Arguments {
    /// Commit to wait for: its full id, at least 7 digits, or HEAD for that of the current directory
    #[arg(long, value_name = "COMMIT", value_parser = parse_commit)]
    commit: String,
    /// Wait only for this bundle, as SOURCE/NAME or NAME; can be repeated [default: all bundles of the commit's source]
    #[arg(long = "bundle", value_name = "BUNDLE")]
    bundles: Vec<String>,
    /// Wait only for clusters that match this label selector, such as `region=eu,tier!=lab`
    #[arg(short = 'l', long, value_name = "SELECTOR", value_parser = parse_selector)]
    selector: Option<String>,
    /// How many of the selected clusters may be offline or not joined
    #[arg(long, value_name = "N", default_value_t = 0)]
    max_offline: u32,
    /// How long to wait, such as 90s, 30m or 2h
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    output: Output,
}

fn parse_commit(text: &str) -> Result<String, String> {
    if text == "HEAD" { Ok(text.to_owned()) } else { poll::parse_commit(text) }
}

fn parse_selector(text: &str) -> Result<String, String> {
    text.parse::<Selector>().map(|_| text.to_owned())
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { commit, bundles, selector, max_offline, timeout, output } = arguments;
    let commit = if commit == "HEAD" { crate::checkout::commit::head().await? } else { commit };
    let request = GetCommitStatusRequest { commit, bundles, selector: selector.unwrap_or_default(), max_offline };
    let (mut poller, mut last) = (Poller::new(Some(timeout)), None);
    loop {
        if let Some(status) = poller.ask(poll::commit_status(&mut client, &request)).await? {
            if status.state == "succeeded" {
                output.show(&status, |_| result_line(&status))?;
                return Ok(ExitCode::SUCCESS);
            }
            if status.state == "failed" {
                show_unsuccessful(output, &status);
                return Ok(poll::fail(&status));
            }
            if last.as_ref().is_none_or(|last| !is_only_countdown(last, &status)) {
                poller.progress(&progress_line(&status));
            }
            last = Some(status);
        }
        if !poller.pause().await {
            if let Some(status) = &last {
                show_unsuccessful(output, status);
            }
            return Ok(poller.time_out(last.as_ref().map(reason).as_deref())?);
        }
    }
}

/// Ignores write errors, because a closed pipe would otherwise end the program with exit code 0.
fn show_unsuccessful(output: Output, status: &CommitStatus) {
    let _ = output.show(status, |_| result_line(status));
}

fn counts(status: &CommitStatus) -> String {
    let deployments = output::count(status.deployments.into(), "deployment");
    let offline = poll::describe_offline(status).map(|offline| format!(" ({offline})")).unwrap_or_default();
    format!("{} of {deployments} ready{offline}", status.deployments_ready)
}

fn reason(status: &CommitStatus) -> String {
    match &status.failing {
        Some(failing) => format!("{}: {}", failing.bundle, failing.message),
        None => status.message.clone(),
    }
}

fn is_only_countdown(last: &CommitStatus, next: &CommitStatus) -> bool {
    let failing = |status: &CommitStatus| status.failing.as_ref().map(Failing::by_minute);
    next.failing.is_some() && failing(last) == failing(next) && counts(last) == counts(next)
}

fn progress_line(status: &CommitStatus) -> String {
    match status.deployments {
        0 => format!("{}: {}", short(&status.commit), status.message),
        _ => format!("{}: {}; {}", short(&status.commit), counts(status), reason(status)),
    }
}

fn result_line(status: &CommitStatus) -> String {
    let mut text = String::new();
    let state = status.state.replace('_', " ");
    // After a fix or a rollback, the ready deployments run another commit.
    let is_over = status.state == "failed" && status.deployments_ready + status.offline >= status.deployments;
    let counts = if is_over { String::new() } else { format!(": {}", counts(status)) };
    output::push_line(&mut text, &format!("commit {} {state}{counts}", short(&status.commit)));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn countdown_is_printed_once_a_minute_and_a_new_cause_at_once() {
        let status = |cause: &str, secs: u64| {
            let message = format!("failing: {cause}; {secs}");
            let failing = Failing { cause: cause.into(), remaining_secs: Some(secs), message, ..Failing::default() };
            CommitStatus { failing: Some(failing), deployments: 1, ..CommitStatus::default() }
        };
        assert!(progress_line(&status("crash", 100)).ends_with("failing: crash; 100"));
        assert!(is_only_countdown(&status("crash", 100), &status("crash", 99)));
        assert!(!is_only_countdown(&status("crash", 61), &status("crash", 60)));
        assert!(!is_only_countdown(&status("crash", 100), &status("no image", 99)));
    }
}
