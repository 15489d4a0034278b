//! `drover rollout`, `drover rollback` and `drover history`: inspect and control rollouts.

pub mod approve;
pub mod history;
pub mod show;
pub mod steer;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use proto_wire::control::steer_rollout::Order;

use crate::client::Client;
use crate::output::Output;

#[derive(Subcommand)]
pub enum Verb {
    /// List the current rollout of each bundle; failed, paused and aborted ones first
    List {
        #[command(flatten)]
        output: Output,
    },
    /// Show a rollout's waves and the clusters that are failing or still updating
    Describe(show::Arguments),
    /// Wait for a rollout to finish; exit 1 if it fails
    ///
    /// Exits 1 if the rollout fails, is aborted or is rolled back automatically. Exits 0 when it is done, which
    /// includes a rollback started with `drover rollback` and a rollout whose policy tolerated failed clusters. Keeps
    /// waiting while the rollout is paused or needs approval.
    Watch(show::Arguments),
    /// Pause a rollout; clusters that are already updating finish, and no others start
    Pause(steer::Arguments),
    /// Continue a paused or failed rollout
    ///
    /// After a failure, the clusters that have failed so far stop counting against the failure budget, and the same
    /// release is deployed to more clusters. Also continues when the hub is holding rollouts because many clusters
    /// stopped reporting at once.
    Resume(steer::Arguments),
    /// Approve a wave, or deletions that the deletion guard is blocking
    Approve(approve::Arguments),
    /// Give failed clusters a new deadline, or restart an aborted rollout
    Retry(steer::OfSome),
    /// Exclude a cluster from a rollout
    Skip(steer::OfCluster),
    /// Stop a rollout and block its release
    ///
    /// Clusters keep the release that they have; use `drover rollback` to revert them. The release is not deployed
    /// again, even by a later commit, until you run `drover rollout retry`.
    Abort(steer::Arguments),
    /// Stop the current rollout and start the queued one
    Supersede(steer::Arguments),
    /// Continue a rollout without soak times, maintenance windows or budgets
    Expedite(steer::Arguments),
}

pub async fn run(client: Client, verb: Verb) -> Result<ExitCode> {
    match verb {
        Verb::List { output } => show::list(client, output).await,
        Verb::Describe(arguments) => show::describe(client, arguments).await,
        Verb::Watch(arguments) => show::watch(client, arguments).await,
        Verb::Pause(arguments) => steer::order(client, arguments, Order::Pause).await,
        Verb::Resume(arguments) => steer::order(client, arguments, Order::Resume).await,
        Verb::Approve(arguments) => approve::run(client, arguments).await,
        Verb::Retry(arguments) => steer::retry(client, arguments).await,
        Verb::Skip(arguments) => steer::skip(client, arguments).await,
        Verb::Abort(arguments) => steer::order(client, arguments, Order::Abort).await,
        Verb::Supersede(arguments) => steer::order(client, arguments, Order::Supersede).await,
        Verb::Expedite(arguments) => steer::order(client, arguments, Order::Expedite).await,
    }
}
