//! `drover rollout approve`: lets a wave begin that waits for a word, or, with `--deletions`, lets go what the guard holds,
//! and shows what that is.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::execute_request::Command;
use proto_wire::control::get_request::What;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ApproveDeletions, GetBundles, SteerRollout};

use super::{show, steer};
use crate::client::Client;
use crate::error::Error;
use crate::fleet::short;
use crate::output::rollout::Wave;
use crate::output::{self, Output, document};
use crate::programs::full_bundle;
use crate::view::Status;

/// Arguments of `drover rollout approve`.
#[derive(clap::Args)]
pub struct Arguments {
    /// The bundle: SOURCE/BUNDLE, or BUNDLE of the source main
    bundle: String,
    /// Approve that objects are deleted, in place of a wave: shows which, and asks if this is a terminal
    #[arg(long)]
    deletions: bool,
    /// Do not ask
    #[arg(long, requires = "deletions")]
    yes: bool,
    /// Agree to this wave before its turn: its place in the policy, from 1
    #[arg(long, value_name = "N", conflicts_with = "deletions")]
    wave: Option<u32>,
    /// Only if this is the commit that the wave would bring: what was looked at, and nothing newer
    #[arg(long, value_name = "COMMIT", conflicts_with = "deletions")]
    commit: Option<String>,
    /// Why, for the record
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

/// Approves what waits.
///
/// # Errors
/// Nothing of the bundle does, or what the hub says.
pub async fn run(client: Client, arguments: Arguments) -> Result<ExitCode> {
    if arguments.deletions { deletions(client, arguments).await } else { wave(client, arguments).await }
}

/// Lets the wave begin that waits for a word.
async fn wave(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { bundle, reason, output, commit, wave: wanted, .. } = arguments;
    let rollout = show::rollout(&mut client, &bundle).await?;
    let brought = rollout.commit.as_deref().unwrap_or_default();
    if let Some(commit) = commit.filter(|commit| commit.is_empty() || !brought.starts_with(&**commit)) {
        let message = format!(
            "{} brings commit {} by now, and not {commit}; look again with `drover rollout describe`",
            rollout.bundle,
            short(brought)
        );
        return Err(Error::Refused(message).into());
    }
    let is_meant = |wave: &&Wave| match wanted {
        Some(number) => wave.wave == number && wave.state != "done",
        None => wave.state == "approval",
    };
    let meant: Vec<&Wave> = rollout.waves.iter().filter(is_meant).collect();
    let Some(first) = meant.first() else {
        let message = format!(
            "no {} of {} waits for a word now; `drover rollout describe` shows how far it is, and `--deletions` approves \
             what the guard holds",
            wanted.map_or_else(|| "wave".to_owned(), |number| format!("wave {number}")),
            rollout.bundle
        );
        return Err(Error::Refused(message).into());
    };
    for wave in &meant {
        let clusters = output::count(wave.clusters, "cluster");
        output::tell(&format!("{}: commit {} to {clusters} of {}", rollout.bundle, short(brought), wave.title));
    }
    let (goal, wave) = (rollout.goal.into(), first.wave - 1);
    let steer = SteerRollout { goal, order: Order::Approve.into(), wave, ..SteerRollout::default() };
    steer::send(client, steer::Arguments::new(bundle, reason, output), steer).await
}

/// Tells what would go, and approves it unless somebody at the terminal says no.
async fn deletions(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = full_bundle(&arguments.bundle);
    // Before the status: what changes between the two is refused rather than approved unseen.
    let shown = client.get(What::Bundles(GetBundles {})).await?.bundles;
    let Some(goal) = shown.into_iter().find(|one| one.bundle == bundle).map(|one| one.held_digest) else {
        let message = format!("there is no bundle {bundle:?}; `drover get bundles` shows all");
        return Err(Error::NotFound(message).into());
    };
    let status = Status::from(client.status(&[], std::slice::from_ref(&bundle)).await?);
    match what_would_go(&status, &bundle) {
        Some(text) => output::tell(text.trim_end()),
        None => {
            let message = format!("the guard holds nothing of {bundle}; `drover status` shows what is held, and why");
            return Err(Error::Refused(message).into());
        }
    }
    if !arguments.yes && !output::agrees("Let them go?")? {
        return Err(Error::Refused(format!("nothing of {bundle} was approved")).into());
    }
    let command = ApproveDeletions { bundle, goal };
    let answer = client.execute(Command::ApproveDeletions(command), &arguments.reason).await?;
    output::done(arguments.output, document::Done { applied_index: answer.applied_index, message: answer.message })
}

/// Clusters that are named where several lose the same; the rest are counted.
const CLUSTERS_NAMED: usize = 5;

/// The objects that the guard keeps, clusters that would lose the same taken together; `None` where it keeps none.
fn what_would_go(status: &Status, bundle: &str) -> Option<String> {
    let mut losses: BTreeMap<(&[String], u64), Vec<&str>> = BTreeMap::new();
    for cluster in &status.clusters {
        let hold = cluster.bundles.iter().filter(|held| held.bundle == bundle).find_map(|held| held.hold.as_ref());
        if let Some(hold) = hold.filter(|hold| hold.kind == "guard") {
            losses.entry((&hold.objects, hold.objects_total)).or_default().push(&cluster.cluster);
        }
    }
    let mut text = String::new();
    for ((objects, total), clusters) in losses {
        let more_clusters = match clusters.len().saturating_sub(CLUSTERS_NAMED) {
            0 => String::new(),
            more => format!(" and {}", output::count(more as u64, "more cluster")),
        };
        let named = clusters.iter().take(CLUSTERS_NAMED).copied().collect::<Vec<_>>().join(", ");
        // Writing to a string has no way to fail.
        let _ = writeln!(text, "{named}{more_clusters}: {} of {bundle} would go", output::count(total, "object"));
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
    use crate::view::{Bundle, Cluster, Hold};

    #[test]
    fn clusters_that_would_lose_the_same_are_told_together() {
        let hold = |kind: &str| Hold {
            kind: kind.into(),
            objects: vec!["ConfigMap shop/a".into()],
            objects_total: 3,
            ..Hold::default()
        };
        let cluster = |name: &str, kind: &str| Cluster {
            cluster: name.into(),
            bundles: vec![Bundle { bundle: "main/web".into(), hold: Some(hold(kind)), ..Bundle::default() }],
            ..Cluster::default()
        };
        let status = Status {
            clusters: vec![cluster("a", "guard"), cluster("b", "offline"), cluster("c", "guard")],
            ..Status::default()
        };
        let expected = "a, c: 3 objects of main/web would go\n  ConfigMap shop/a\n  and 2 more\n";
        assert_eq!(what_would_go(&status, "main/web").as_deref(), Some(expected));
        assert_eq!(what_would_go(&status, "main/other"), None);
    }
}
