//! `drover hub resume`: lists what a restored or recovered hub will change, and lets it deploy again.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::ResumeHub;
use proto_wire::control::execute_request::Command;
use proto_wire::status::{FleetStatus, GetFleetStatusRequest, SourceDetails};

use crate::client::Client;
use crate::error::Error;
use crate::fleet::short;
use crate::output::{self, Output};

/// Further names in a list are only counted.
const NAMES_SHOWN: usize = 5;

const DIFFERING: &str = "\
These deployments differ from Git or are suspended. Each stays as it is until you also run `drover rollout resume BUNDLE`.
Git's head then goes through the bundle's stages, waves and approvals:
";

/// The only list of what a restore forgets. The manual quotes it.
const FORGOTTEN: &str = "\
The hub has forgotten these, if they happened after the backup:
  revocations of operators, users, tokens and clusters: repeat them now
  `drover freeze`, removals of clusters, and suspensions that are not shown above: repeat them before you resume
  failures, pauses, aborts and rollbacks: fix or revert such a release in Git before you resume its bundle
  approvals and skips: repeat them when a rollout asks for them
  approvals of force-pushes: repeat those that `drover get sources` asks for
  new API tokens and join tokens: create them again
  clusters that joined or were replaced: join them again with a new token
  a CA rotation: see docs/guides/rotating-the-ca.md
  entries of the audit log";

#[derive(clap::Args)]
pub struct Arguments {
    /// Only list the deployments that differ from Git
    #[arg(long)]
    dry_run: bool,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let status = client.status(GetFleetStatusRequest::default()).await?;
    if status.recovery.is_some() {
        output::write_stderr(describe_changes(&status).trim_end());
    } else if arguments.dry_run {
        return Err(Error::Refused("the hub is not paused for recovery, so there is nothing to resume".into()).into());
    }
    if arguments.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    let response = client.execute(Command::ResumeHub(ResumeHub {}), &arguments.reason).await?;
    arguments.output.show_result(response)
}

/// What several clusters have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Change<'a> {
    bundle: &'a str,
    action: String,
}

fn describe_changes(status: &FleetStatus) -> String {
    let mut changes: BTreeMap<Change<'_>, Vec<&str>> = BTreeMap::new();
    for cluster in &status.clusters {
        for deployment in cluster.deployments.iter().filter(|one| !one.up_to_date || one.suspended) {
            let bundle = &deployment.bundle;
            let action = if deployment.suspended {
                "stay, suspended".to_owned()
            } else if deployment.variant.is_empty() && !deployment.goal_variant.is_empty() {
                "install".to_owned()
            } else if deployment.goal_variant.is_empty() {
                "remove".to_owned()
            } else if deployment.change_commit.is_empty() {
                "update from a commit that is not in the backup".to_owned()
            } else {
                format!("update from commit {}", short(&deployment.change_commit))
            };
            changes.entry(Change { bundle, action }).or_default().push(&cluster.name);
        }
    }
    let mut text = String::from(match changes.is_empty() {
        true => "No known deployment differs from the commit that the hub has read.\n",
        false => DIFFERING,
    });
    for (Change { bundle, action }, clusters) in changes {
        let _ = writeln!(text, "  {bundle} in {}: {action}", abridge(&clusters));
    }
    if let Some(count) = status.recovery.map(|recovery| recovery.unreported_clusters).filter(|count| *count > 0) {
        let _ = writeln!(text, "Clusters that have not reported yet, and are shown as in the backup: {count}.");
        text += "A new cluster gets a bundle only once they have reported, or you have resumed that bundle.\n";
    }
    let unread = Vec::from_iter(status.sources.iter().filter(|source| !is_read(source)).map(|source| &*source.name));
    if !unread.is_empty() {
        let _ =
            writeln!(text, "Sources whose head the hub has not read yet, so more may change: {}.", abridge(&unread));
    }
    text + FORGOTTEN
}

fn is_read(source: &SourceDetails) -> bool {
    source.error.is_empty() && source.fetch_time.is_some() && source.fetched_commit == source.commit
}

fn abridge(names: &[&str]) -> String {
    let shown = names[..names.len().min(NAMES_SHOWN)].join(", ");
    match names.len().saturating_sub(NAMES_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_sources_that_are_not_read_yet() {
        let source = |name: &str, fetched_commit: &str| SourceDetails {
            name: name.into(),
            commit: "c1".into(),
            fetched_commit: fetched_commit.into(),
            fetch_time: (!fetched_commit.is_empty()).then(Default::default),
            ..Default::default()
        };
        let down = SourceDetails { error: "timed out".into(), ..source("down", "c1") };
        let sources = vec![down, source("loading", "c2"), source("read", "c1"), source("unfetched", "")];
        let text = describe_changes(&FleetStatus { sources, ..Default::default() });
        assert!(text.contains("so more may change: down, loading, unfetched.\n"), "{text}");
    }

    #[test]
    fn guide_quotes_the_list_that_is_printed() {
        assert!(describe_changes(&FleetStatus::default()).ends_with(FORGOTTEN));
        assert!(include_str!("../../../../docs/guides/disaster-recovery.md").contains(FORGOTTEN));
    }
}
