//! `drover source approve`: accepts a head commit that rewrites a source's history.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::execute_request::Command;
use proto_wire::control::get_request::What;
use proto_wire::control::{ApproveRewind, GetSources};

use crate::client::Client;
use crate::error::Error;
use crate::output::{self, Output, document};
use crate::view::Source;

#[derive(clap::Args)]
pub struct Arguments {
    /// Source name
    source: String,
    /// Head commit to accept (full id or prefix)
    #[arg(long, value_name = "COMMIT")]
    head: String,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let answer = client.get(What::Sources(GetSources {})).await?;
    let sources: Vec<Source> = answer.sources.into_iter().map(Source::from).collect();
    let head = head_meant(&sources, &arguments.source, &arguments.head)?;
    let command = ApproveRewind { source: arguments.source, head };
    let answer = client.execute(Command::ApproveRewind(command), &arguments.reason).await?;
    output::done(arguments.output, document::Done { applied_index: answer.applied_index, message: answer.message })
}

/// The full id of the head that is waiting for approval, if `head` is a prefix of it.
fn head_meant(sources: &[Source], name: &str, head: &str) -> Result<String, Error> {
    let Some(source) = sources.iter().find(|source| source.source == name) else {
        return Err(Error::NotFound(format!("source {name} not found; list sources with `drover source list`")));
    };
    match &source.rewind_commit {
        Some(commit) if !head.is_empty() && commit.starts_with(head) => Ok(commit.clone()),
        Some(commit) => Err(Error::Refused(format!(
            "source {name} is waiting for approval of commit {commit}, not {head}\nreview that commit, then \
                 run `drover source approve {name} --head {commit}`"
        ))),
        None => {
            Err(Error::Refused(format!("source {name} has no commit waiting for approval; see `drover source list`")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_the_pending_head() {
        let waiting = Source { source: "main".into(), rewind_commit: Some("abc123".into()), ..Source::default() };
        let settled = Source { source: "other".into(), ..Source::default() };
        let sources = [waiting, settled];
        assert_eq!(head_meant(&sources, "main", "abc").ok().as_deref(), Some("abc123"));
        for (source, head) in [("main", "abd"), ("main", ""), ("other", "abc"), ("none", "abc")] {
            assert!(head_meant(&sources, source, head).is_err(), "{source} {head}");
        }
    }
}
