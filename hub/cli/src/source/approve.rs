//! `drover source approve`: accepts a head commit that rewrites a source's history.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::ApproveRewind;
use proto_wire::control::execute_request::Command;
use proto_wire::status::SourceDetails;

use crate::client::Client;
use crate::error::Error;
use crate::output::Output;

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
    let sources = client.sources().await?.sources;
    let head = resolve_pending_head(&sources, &arguments.source, &arguments.head)?;
    let command = ApproveRewind { source: arguments.source, head };
    let response = client.execute(Command::ApproveRewind(command), &arguments.reason).await?;
    arguments.output.show_result(response)
}

/// The full id of the head that is waiting for approval, if `head` is a prefix of it.
fn resolve_pending_head(sources: &[SourceDetails], name: &str, head: &str) -> Result<String, Error> {
    let Some(source) = sources.iter().find(|source| source.name == name) else {
        return Err(Error::NotFound(format!("source {name} not found; list sources with `drover get sources`")));
    };
    match source.rewind_commit.as_str() {
        "" => {
            Err(Error::Refused(format!("source {name} has no commit waiting for approval; see `drover get sources`")))
        }
        commit if !head.is_empty() && commit.starts_with(head) => Ok(commit.to_owned()),
        commit => Err(Error::Refused(format!(
            "source {name} is waiting for approval of commit {commit}, not {head}\nreview that commit, then \
             run `drover source approve {name} --head {commit}`"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_the_pending_head() {
        let waiting = SourceDetails { name: "main".into(), rewind_commit: "abc123".into(), ..SourceDetails::default() };
        let settled = SourceDetails { name: "other".into(), ..SourceDetails::default() };
        let sources = [waiting, settled];
        assert_eq!(resolve_pending_head(&sources, "main", "abc").ok().as_deref(), Some("abc123"));
        for (source, head) in [("main", "abd"), ("main", ""), ("other", "abc"), ("none", "abc")] {
            assert!(resolve_pending_head(&sources, source, head).is_err(), "{source} {head}");
        }
    }
}
