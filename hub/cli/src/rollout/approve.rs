//! `drover rollout approve`: approves a wave or, with `--deletions`, the deletions that the guard is blocking.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ApproveDeletions, PromoteCommit, SteerRollout};
use proto_wire::status::{FleetStatus, GetFleetStatusRequest, GetRolloutChangesRequest, HoldKind};

use super::{actions, diff, promote, show};
use crate::client::Client;
use crate::error::Error;
use crate::fleet::{qualify_bundle, short};
use crate::output::rollout::{Rollout, Wave};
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
    /// Approve only if the rollout is deploying this commit (full id or prefix), so that you never approve a newer one
    /// by accident. For a bundle with `promotedFrom`, start and approve this eligible commit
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

    /// The title of a group is `NAME, GROUP`.
    fn matches(&self, wave: &Wave) -> bool {
        match self {
            Self::Number(number) => wave.wave == *number,
            Self::Name(name) => {
                wave.title.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(", "))
            }
        }
    }

    fn label(&self) -> String {
        match self {
            Self::Number(number) => format!("wave {number}"),
            Self::Name(name) => format!("wave {name:?}"),
        }
    }
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = qualify_bundle(&arguments.bundle);
    if let Some(commit) = arguments.commit.clone()
        && promote::later_stage(&mut client, &bundle).await?.is_some()
    {
        let (wave, wave_name) = match &arguments.wave {
            Some(WaveChoice::Number(0)) => {
                return Err(Error::Refused("--wave: waves are numbered from 1".into()).into());
            }
            Some(WaveChoice::Number(number)) => (Some(number - 1), String::new()),
            // A hub that does not know names must not approve another wave.
            Some(WaveChoice::Name(name)) => (Some(u32::MAX), name.clone()),
            None => (None, String::new()),
        };
        let request = PromoteCommit { bundle: bundle.clone(), commit, wave, wave_name, ..<_>::default() };
        let before = show::rollout(&mut client, &bundle).await.unwrap_or_default();
        let response = client.execute(Command::PromoteCommit(request), &arguments.reason).await?;
        // The waves of a candidate exist only once it has started. The command has taken effect even if this read fails.
        if let Ok(after) = show::rollout(&mut client, &bundle).await
            && let Some(wave) = newly_approved(&before, &after)
        {
            let _ = announce(&mut client, &after, wave, arguments.output).await;
        }
        return promote::show_result(client, &bundle, response, arguments.output).await;
    }
    if arguments.deletions { deletions(client, arguments).await } else { wave(client, arguments).await }
}

async fn wave(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { bundle, reason, output, commit, wave: requested, .. } = arguments;
    let rollout = show::rollout(&mut client, &bundle).await?;
    if let Some(message) = commit.and_then(|commit| commit_mismatch(&rollout, &commit)) {
        return Err(Error::Refused(message).into());
    }
    if let Some(choice @ WaveChoice::Name(_)) = &requested
        && !rollout.waves.iter().any(|wave| choice.matches(wave))
    {
        let titles = some_names(&Vec::from_iter(rollout.waves.iter().map(|wave| format!("{:?}", wave.title))), 10);
        return Err(Error::Refused(format!(
            "{} has no {}; the waves with clusters are {titles}",
            rollout.bundle,
            choice.label()
        ))
        .into());
    }
    let is_selected = |wave: &&Wave| match &requested {
        Some(choice) => choice.matches(wave) && wave.status != "done",
        None => wave.status == "awaiting_approval",
    };

    let stop = describe_stop(&rollout);
    // The hub accepts an approval in advance for a paused or failed rollout, but none for an aborted one.
    let Some(first) = rollout.waves.iter().find(|wave| rollout.state != "aborted" && is_selected(wave)) else {
        match (stop, &*rollout.state, &requested) {
            (Some(stop), "paused", None) => {
                return Err(Error::Refused(format!("{stop}. Approve after that, or now with --wave NAME")).into());
            }
            (Some(stop), state, _) if state != "paused" => return Err(Error::Refused(stop).into()),
            _ => {}
        }
        let message = format!(
            "no {} of {} is waiting for approval; check its progress with `drover rollout describe`, or pass \
             --deletions to approve blocked deletions",
            requested.map_or_else(|| "wave".to_owned(), |choice| choice.label()),
            rollout.bundle
        );
        return Err(Error::Refused(message).into());
    };
    announce(&mut client, &rollout, first, output).await?;
    if let Some(stop) = stop {
        output::write_stderr(&format!("warning: {stop}"));
    }
    let (goal, wave) = (rollout.goal.into(), first.wave - 1);
    let request = SteerRollout { goal, order: Order::Approve.into(), wave, ..SteerRollout::default() };
    actions::send(client, actions::Arguments::new(bundle, reason, output), request).await
}

/// Why the rollout is not the one that `--commit` names.
fn commit_mismatch(rollout: &Rollout, commit: &str) -> Option<String> {
    if commit.is_empty() || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Some(format!("{commit:?} is not a commit id; give --commit the id that `git rev-parse` prints"));
    }
    let (bundle, deployed) = (&rollout.bundle, rollout.commit.as_deref().unwrap_or_default());
    if [deployed, rollout.shown_commit().unwrap_or_default()].iter().any(|id| id.starts_with(commit)) {
        return None;
    }
    Some(describe_pin(rollout).unwrap_or_else(|| {
        format!(
            "the rollout of {bundle} is deploying commit {}, not {commit}; review it with `drover rollout diff {bundle}`",
            short(deployed)
        )
    }))
}

/// Why an approval would start no wave now.
fn describe_stop(rollout: &Rollout) -> Option<String> {
    let bundle = &rollout.bundle;
    match (&*rollout.state, &rollout.stopped_by) {
        ("paused", Some(by)) => Some(format!(
            "the rollout of {bundle} is paused {}; no wave starts before `drover rollout resume {bundle}`",
            show::attribution(by)
        )),
        _ if rollout.is_rollback => describe_pin(rollout),
        ("failed", _) => Some(format!(
            "the rollout of {bundle} has failed, so no further wave starts; `drover rollout describe {bundle}` shows the \
             cause and the next steps"
        )),
        ("aborted", _) if rollout.cannot_retry => Some(format!(
            "the rollout of {bundle} was aborted, so no wave is waiting for approval; {}",
            show::WITHDRAWN_FROM_STAGE
        )),
        ("aborted", _) => {
            // After a rollback, the aborted rollout is only the hub's refusal to deploy that release again.
            let ending = if rollout.status_or_state() == "rolled_back" { "rolled back" } else { "aborted" };
            Some(format!(
                "the rollout of {bundle} was {ending}, so no wave is waiting for approval; push a fix, or run `drover \
                 rollout retry {bundle}`"
            ))
        }
        _ => None,
    }
}

fn describe_pin(rollout: &Rollout) -> Option<String> {
    let bundle = &rollout.bundle;
    rollout.pinned.as_ref().map(|_| {
        format!(
            "a rollback has pinned {bundle}, so no newer commit is waiting for approval; follow Git again with `drover \
             rollback {bundle} --unpin`"
        )
    })
}

fn newly_approved<'a>(before: &Rollout, after: &'a Rollout) -> Option<&'a Wave> {
    let was_approved = |wave: &Wave| {
        before.goal == after.goal && before.waves.iter().any(|old| old.wave == wave.wave && old.approved.is_some())
    };
    after.waves.iter().find(|wave| wave.approved.is_some() && !was_approved(wave))
}

/// Names the clusters that the approval of a wave releases, and the hub's warnings.
async fn announce(client: &mut Client, rollout: &Rollout, wave: &Wave, output: Output) -> Result<(), Error> {
    let bundle = &rollout.bundle;
    let request =
        GetRolloutChangesRequest { bundle: bundle.clone(), approve_wave: Some(wave.wave - 1), ..<_>::default() };
    let found = client.status_call(async |mut hub| hub.get_rollout_changes(request.clone()).await).await?;
    let commit = short(rollout.shown_commit().unwrap_or_default());
    let names_max = if output.format == Format::Wide { usize::MAX } else { diff::CLUSTERS_NAMED_MAX };
    let mut text = String::new();
    for released in &found.released_waves {
        let clusters = output::count(released.clusters.len() as u64, "cluster");
        let names = some_names(&released.clusters, names_max);
        output::push_line(
            &mut text,
            &format!("{bundle}: approving commit {commit} for {clusters} in {}: {names}", released.label),
        );
    }
    if text.is_empty() {
        output::push_line(
            &mut text,
            &format!("{bundle}: approving commit {commit}, which changes no cluster before the next approval"),
        );
    }
    found.notes.iter().for_each(|note| output::push_line(&mut text, &format!("{bundle}: {note}")));
    output::write_stderr(text.trim_end());
    Ok(())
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
        let wave = Wave { title: "online, eu".into(), wave: 3, ..Wave::default() };
        let matches = |text| WaveChoice::parse(text).map(|choice| choice.matches(&wave));
        assert_eq!(["online", "3", "on", "2", "eu"].map(matches), [true, true, false, false, false].map(Ok));
        assert!(matches("").is_err());
    }

    #[test]
    fn refusal_names_the_ending_that_the_list_shows() {
        for (status, ending) in [("aborted", "was aborted"), ("rolled_back", "was rolled back")] {
            let rollout = Rollout { state: "aborted".into(), status: Some(status.into()), ..Rollout::default() };
            assert!(describe_stop(&rollout).is_some_and(|stop| stop.contains(ending)), "{status}");
        }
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
