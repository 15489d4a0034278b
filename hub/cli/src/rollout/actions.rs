//! Commands that change a rollout, such as pause, retry and rollback.
//!
//! Except for rollback, each command reads the current rollout first and sends its goal digest along, so the hub
//! rejects the command if a newer rollout has started in between.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_model::printable;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ExpediteThroughFreeze, SteerRollout};
use proto_wire::status::GetRolloutChangesRequest;
use tokio::time::timeout;

use super::{diff, show, undone};
use crate::client::Client;
use crate::fleet::qualify_bundle;
use crate::output::{self, Output};

/// The longest that a rollback waits for the summary of what it undoes.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args)]
pub struct SkipArguments {
    #[command(flatten)]
    common: Arguments,
    /// Cluster to exclude
    #[arg(long)]
    cluster: String,
}

#[derive(clap::Args)]
pub struct ExpediteArguments {
    #[command(flatten)]
    common: Arguments,
    /// Also deploy this release to frozen clusters; needs the role admin
    #[arg(long)]
    through_freeze: bool,
    /// With --through-freeze, fail unless the rollout deploys this commit; a prefix is enough
    #[arg(long, requires = "through_freeze", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    commit: Option<String>,
}

#[derive(clap::Args)]
pub struct RetryArguments {
    #[command(flatten)]
    common: Arguments,
    /// Retry only this cluster [default: all failed clusters]
    #[arg(long)]
    cluster: Option<String>,
}

#[derive(clap::Args)]
pub struct Rollback {
    #[command(flatten)]
    common: Arguments,
    /// Rollout number, commit or release to roll back to, as listed by `drover history`; the start of a hash is enough
    /// [default: the previous good release]
    #[arg(long, value_name = "RELEASE", conflicts_with = "unpin", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Let the newest commit start although it does not revert what was rolled back or aborted
    #[arg(long)]
    unpin: bool,
    /// Only show the undone commits, changed objects and restarts, and the clusters that would not be reached
    #[arg(long, conflicts_with = "unpin")]
    dry_run: bool,
}

/// Applies an action that takes no further arguments to the current rollout.
pub async fn order(mut client: Client, arguments: Arguments, order: Order) -> Result<ExitCode> {
    let goal = show::rollout(&mut client, &arguments.bundle).await?.goal;
    send(client, arguments, SteerRollout { goal: goal.into(), order: order.into(), ..SteerRollout::default() }).await
}

pub async fn expedite(mut client: Client, arguments: ExpediteArguments) -> Result<ExitCode> {
    let ExpediteArguments { common, through_freeze, commit } = arguments;
    if !through_freeze {
        return order(client, common, Order::Expedite).await;
    }
    let request = ExpediteThroughFreeze { bundle: qualify_bundle(&common.bundle), commit: commit.unwrap_or_default() };
    common.output.show_result(client.execute(Command::ExpediteThroughFreeze(request), &common.reason).await?)
}

pub async fn skip(mut client: Client, SkipArguments { common, cluster }: SkipArguments) -> Result<ExitCode> {
    let goal = show::rollout(&mut client, &common.bundle).await?.goal.into();
    let request = SteerRollout { goal, order: Order::Skip.into(), cluster, ..SteerRollout::default() };
    send(client, common, request).await
}

pub async fn retry(mut client: Client, RetryArguments { common, cluster }: RetryArguments) -> Result<ExitCode> {
    let goal = show::rollout(&mut client, &common.bundle).await?.goal.into();
    let cluster = cluster.unwrap_or_default();
    send(client, common, SteerRollout { goal, order: Order::Retry.into(), cluster, ..SteerRollout::default() }).await
}

pub async fn rollback(mut client: Client, Rollback { common, to, unpin, dry_run }: Rollback) -> Result<ExitCode> {
    let order = if unpin { Order::Unpin } else { Order::RollBack };
    let (bundle, release) = (qualify_bundle(&common.bundle), to.unwrap_or_default());
    let preview =
        GetRolloutChangesRequest { bundle: bundle.clone(), rollback_to: Some(release.clone()), ..<_>::default() };
    if dry_run {
        return diff::show(client, preview, common.output).await;
    }
    // Afterwards the clusters have moved. If the preview fails, the rollback itself reports why.
    let undone = if unpin { None } else { timeout(PREVIEW_TIMEOUT, diff::read(&mut client, preview)).await.ok() };
    let undone = undone.and_then(Result::ok);
    let request = SteerRollout { bundle: bundle.clone(), order: order.into(), release, ..SteerRollout::default() };
    let response = client.execute(Command::SteerRollout(request), &common.reason).await?;
    // Another command may have come in between, and changed the target.
    let undone = undone.filter(|undone| undone.commit.as_ref().is_some_and(|commit| response.message.contains(commit)));
    let code = common.output.show_result(response)?;
    undone.iter().flat_map(undone::lines).for_each(|line| output::write_stderr(&printable::line(&line)));
    // The rollback is under way, whether or not this read succeeds.
    if !unpin && let Ok(rollout) = show::rollout(&mut client, &bundle).await {
        for one in rollout.not_rolled_back.iter().filter(|one| one.reason != "updating") {
            output::write_stderr(&printable::line(&format!(
                "warning: {} is not rolled back: {}",
                one.cluster, one.message
            )));
        }
        if rollout.not_rolled_back_more > 0
            && rollout.not_rolled_back.last().is_some_and(|one| one.reason != "updating")
        {
            output::write_stderr(&printable::line(&format!(
                "warning: there may be more; see `drover rollout describe {bundle}`"
            )));
        }
    }
    Ok(code)
}

async fn send(mut client: Client, arguments: Arguments, request: SteerRollout) -> Result<ExitCode> {
    let request = SteerRollout { bundle: qualify_bundle(&arguments.bundle), ..request };
    let response = client.execute(Command::SteerRollout(request), &arguments.reason).await?;
    arguments.output.show_result(response)
}
