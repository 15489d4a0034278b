//! `drover source refresh`: fetches a source without waiting for its next poll.

use std::process::ExitCode;

use anyhow::Result;
use proto_model::printable;
use proto_wire::control::RefreshOutcome;
use schemars::JsonSchema;
use serde::Serialize;

use crate::client::Client;
use crate::output::{self, Output};

#[derive(clap::Args)]
pub struct Arguments {
    /// Source name
    #[arg(default_value = "main")]
    source: String,
    #[command(flatten)]
    output: Output,
}

/// Output of `drover source refresh`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Refreshed {
    /// The name of the source.
    pub source: String,
    /// One of: unchanged, new-commit, awaiting-approval, failed, pending.
    pub outcome: &'static str,
    /// The commit that the source's ref points to; null if the fetch failed or is pending.
    pub commit: Option<String>,
    /// Why the source could not be fetched or read; otherwise null.
    pub error: Option<String>,
}

pub async fn run(mut client: Client, Arguments { source, output }: Arguments) -> Result<ExitCode> {
    let found = client.refresh_source(&source).await?;
    let commit = &found.commit;
    let (outcome, code, message) = match found.outcome() {
        RefreshOutcome::Unchanged => ("unchanged", 0, format!("{source} is still at commit {commit}")),
        RefreshOutcome::NewCommit => ("new-commit", 0, format!("fetched new commit {commit} of {source}")),
        RefreshOutcome::AwaitingApproval => {
            let next = format!("review it, then run `drover source approve {source} --head {commit}`");
            ("awaiting-approval", 1, format!("the new head of {source} rewrites its history; {next}"))
        }
        RefreshOutcome::Failed => ("failed", 1, format!("cannot update source {source}: {}", found.error)),
        RefreshOutcome::Pending | RefreshOutcome::Unspecified => {
            let next = "check `drover get sources` later, or wait longer with --request-timeout";
            ("pending", 3, format!("the hub is still fetching {source}; {next}"))
        }
    };
    let message = printable::line(&message);
    if code != 0 {
        output::write_stderr(&format!("error: {message}"));
    }
    let [commit, error] = [found.commit, found.error].map(|text| Some(text).filter(|text| !text.is_empty()));
    let text = if code == 0 { format!("{message}\n") } else { String::new() };
    output.show(&Refreshed { source, outcome, commit, error }, |_| text)?;
    Ok(ExitCode::from(code))
}
