//! `drover rollout approve`: approves a wave or, with `--deletions`, the deletions that the guard is blocking.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ApproveDeletions, PromoteCommit, SteerRollout};
use proto_wire::status::{
    FleetStatus, GetFleetStatusRequest, GetRolloutChangesRequest, GetRolloutChangesResponse, HoldKind,
};

use super::diff;
use crate::client::Client;
use crate::error::Error;
use crate::fleet::{qualify_bundle, short};
use crate::output::table::some_names;
use crate::output::{self, Format, Output};

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// Approve the deletions that the guard is blocking, instead of a wave; lists them and, on a terminal, asks for
    /// confirmation
    #[arg(long)]
    deletions: bool,
    /// Do not ask for confirmation
    #[arg(long, requires = "deletions")]
    yes: bool,
    /// Approve the wave with this name or number, even before the rollout reaches it; waves are numbered from 1
    /// [default: the wave that is waiting for approval]
    #[arg(long, value_name = "WAVE", conflicts_with = "deletions", value_parser = WaveChoice::parse)]
    wave: Option<WaveChoice>,
    /// Approve this commit (full id or prefix), so that you never approve a newer one by accident [default: the newest
    /// that waits]
    #[arg(long, value_name = "COMMIT", conflicts_with = "deletions")]
    commit: Option<String>,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum WaveChoice {
    Number(u32),
    Name(String),
}

impl WaveChoice {
    fn parse(text: &str) -> Result<Self, &'static str> {
        if text.is_empty() {
            return Err("give the name or the number of a wave");
        }
        Ok(text.parse().map_or_else(|_| Self::Name(text.to_owned()), Self::Number))
    }
}

pub async fn run(client: Client, arguments: Arguments) -> Result<ExitCode> {
    if arguments.deletions { deletions(client, arguments).await } else { wave(client, arguments).await }
}

/// The hub's preview finds the release and the wave. The command then names both, so it approves what was announced.
async fn wave(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { bundle, reason, output, commit, wave, .. } = arguments;
    let bundle = qualify_bundle(&bundle);
    if let Some(commit) = commit.as_ref().filter(|id| id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_hexdigit()))
    {
        let message = format!("{commit:?} is not a commit id; give --commit the id that `git rev-parse` prints");
        return Err(Error::Refused(message).into());
    }
    let (approve_wave, approve_wave_name) = match wave {
        Some(WaveChoice::Number(0)) => return Err(Error::Refused("--wave: waves are numbered from 1".into()).into()),
        Some(WaveChoice::Number(number)) => (Some(number - 1), String::new()),
        Some(WaveChoice::Name(name)) => (None, name),
        None => (None, String::new()),
    };
    let commit = commit.unwrap_or_default().to_ascii_lowercase();
    let request = GetRolloutChangesRequest {
        bundle: bundle.clone(),
        approval: true,
        candidate_commit: commit.clone(),
        approve_wave,
        approve_wave_name,
        ..<_>::default()
    };
    let found = client.status_call(async |mut hub| hub.get_rollout_changes(request.clone()).await).await?;
    let command = match found.approved_wave {
        Some(wave) => {
            announce(&bundle, &found, output);
            let (goal, order) = (found.approved_goal, Order::Approve.into());
            Command::SteerRollout(SteerRollout { bundle, goal, order, wave, ..<_>::default() })
        }
        None if commit.is_empty() => {
            return Err(Error::Refused("the hub is older than this program; upgrade the hub first".into()).into());
        }
        // The stage has the commit already, which the hub's result says.
        None => Command::PromoteCommit(PromoteCommit {
            bundle,
            commit,
            wave: request.approve_wave,
            wave_name: request.approve_wave_name,
            ..<_>::default()
        }),
    };
    output.show_result(client.execute(command, &reason).await?)
}

/// Names the clusters that the approval of a wave releases, and the hub's warnings.
fn announce(bundle: &str, found: &GetRolloutChangesResponse, output: Output) {
    let commit = short(&found.commit);
    let names_max = if output.format == Format::Wide { usize::MAX } else { diff::CLUSTERS_NAMED_MAX };
    let mut lines = Vec::from_iter(found.released_waves.iter().map(|released| {
        let clusters = output::count(released.clusters.len() as u64, "cluster");
        let names = some_names(&released.clusters, names_max);
        format!("approving commit {commit} for {clusters} in {}: {names}", released.label)
    }));
    if lines.is_empty() {
        lines.push(format!("approving commit {commit}, which changes no cluster before the next approval"));
    }
    let mut text = String::new();
    lines.iter().chain(&found.notes).for_each(|line| output::push_line(&mut text, &format!("{bundle}: {line}")));
    output::write_stderr(text.trim_end());
}

/// Lists the blocked deletions and approves them, after confirmation on a terminal.
async fn deletions(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = qualify_bundle(&arguments.bundle);
    // Read the digest before the status. If the deletions change in between, the hub rejects the approval, so nothing
    // is approved unseen.
    let summaries = client.bundles().await?.bundles;
    let Some(goal) =
        summaries.into_iter().find(|summary| summary.name == bundle).map(|summary| summary.deletions_digest)
    else {
        let message = format!("bundle {bundle:?} not found; list bundles with `drover get bundles`");
        return Err(Error::NotFound(message).into());
    };
    let status = client.status(GetFleetStatusRequest { bundles: vec![bundle.clone()], ..Default::default() }).await?;
    match describe_blocked_deletions(&status, &bundle) {
        Some(text) => output::write_stderr(text.trim_end()),
        None => {
            let message =
                format!("the deletion guard is not blocking anything in {bundle}; `drover status` shows other holds");
            return Err(Error::Refused(message).into());
        }
    }
    if !arguments.yes && !output::confirm("Delete these objects?")? {
        return Err(Error::Refused(format!("cancelled; the deletions of {bundle} were not approved")).into());
    }
    let command = ApproveDeletions { bundle, goal };
    let response = client.execute(Command::ApproveDeletions(command), &arguments.reason).await?;
    arguments.output.show_result(response)
}

/// Further clusters with the same deletions are only counted.
const CLUSTERS_SHOWN: usize = 5;

/// Lists the blocked deletions, grouping clusters that have the same ones. Returns `None` if there are none.
fn describe_blocked_deletions(status: &FleetStatus, bundle: &str) -> Option<String> {
    let mut groups: BTreeMap<(&[String], u64), Vec<&str>> = BTreeMap::new();
    for cluster in &status.clusters {
        let hold =
            cluster.deployments.iter().filter(|status| status.bundle == bundle).find_map(|status| status.hold.as_ref());
        if let Some(hold) = hold.filter(|hold| hold.kind() == HoldKind::Guard) {
            groups.entry((&hold.objects, u64::from(hold.objects_total))).or_default().push(&cluster.name);
        }
        for kept in cluster
            .deployments
            .iter()
            .filter(|status| status.bundle == bundle)
            .map(|status| &status.kept_objects)
            .filter(|kept| !kept.is_empty())
        {
            groups.entry((kept, kept.len() as u64)).or_default().push(&cluster.name);
        }
    }
    let mut text = String::new();
    for ((objects, total), clusters) in groups {
        let more_clusters = match clusters.len().saturating_sub(CLUSTERS_SHOWN) {
            0 => String::new(),
            more => format!(" and {}", output::count(more as u64, "more cluster")),
        };
        let named = clusters.iter().take(CLUSTERS_SHOWN).copied().collect::<Vec<_>>().join(", ");
        let _ =
            writeln!(text, "{named}{more_clusters}: {} of {bundle} would be deleted", output::count(total, "object"));
        for object in objects {
            output::push_line(&mut text, &format!("  {object}"));
        }
        let more = total.saturating_sub(objects.len() as u64);
        if more > 0 {
            let _ = writeln!(text, "  and {more} more");
        }
    }
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_wire::status::{ClusterDetails, DeploymentDetails, Hold};

    #[test]
    fn wave_is_chosen_by_name_or_number() {
        assert_eq!(WaveChoice::parse("online"), Ok(WaveChoice::Name("online".into())));
        assert_eq!(WaveChoice::parse("3"), Ok(WaveChoice::Number(3)));
        assert!(WaveChoice::parse("").is_err());
    }

    #[test]
    fn groups_clusters_with_the_same_deletions() {
        let hold = |kind: HoldKind| Hold {
            kind: kind.into(),
            objects: vec!["ConfigMap shop/a".into()],
            objects_total: 3,
            ..Hold::default()
        };
        let cluster = |name: &str, kind: HoldKind| ClusterDetails {
            name: name.into(),
            deployments: vec![DeploymentDetails {
                bundle: "main/web".into(),
                hold: Some(hold(kind)),
                ..DeploymentDetails::default()
            }],
            ..ClusterDetails::default()
        };
        let status = FleetStatus {
            clusters: vec![
                cluster("a", HoldKind::Guard),
                cluster("b", HoldKind::Offline),
                cluster("c", HoldKind::Guard),
            ],
            ..FleetStatus::default()
        };
        let expected = "a, c: 3 objects of main/web would be deleted\n  ConfigMap shop/a\n  and 2 more\n";
        assert_eq!(describe_blocked_deletions(&status, "main/web").as_deref(), Some(expected));
        assert_eq!(describe_blocked_deletions(&status, "main/other"), None);
    }
}
