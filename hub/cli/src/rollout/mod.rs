//! `drover rollout`, `drover rollback` and `drover history`: inspect and control rollouts.

pub mod actions;
pub mod approve;
pub mod diff;
pub mod history;
pub(crate) mod poll;
pub mod promote;
pub mod show;
mod undone;
pub mod watch;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use proto_wire::control::steer_rollout::Order;

use crate::client::Client;
use crate::fleet::get::BundleArguments;

#[derive(Subcommand)]
pub enum Action {
    /// List the current rollout of each bundle; those that need attention first
    List(BundleArguments),
    /// Show a rollout's waves and the clusters that are failing or still updating
    Describe(show::Arguments),
    /// Show a rollout's commits, changed objects and restarts, and the clusters that it will not reach
    ///
    /// Compares with what the clusters had before the rollout, and exits 0 whether or not anything differs.
    Diff(diff::Arguments),
    /// Wait for a rollout to finish; exit 1 if it fails
    ///
    /// Exits 0 when the rollout has ended and every connected cluster is healthy. Exits 1 after a defect, a failed
    /// cluster, an abort or a rollback, and 9 when --timeout passes. Keeps waiting while the rollout is paused or needs
    /// approval. Without --commit, it first waits for the hub's next fetch. In CI, use `drover wait`.
    #[command(visible_alias = "status")]
    Watch(watch::Arguments),
    /// Pause a stage until you resume it, whatever is pushed; clusters that are already updating finish
    Pause(actions::Arguments),
    /// Continue a paused or failed rollout
    ///
    /// After a failure, the clusters that have failed so far are skipped, and the same release is deployed to more
    /// clusters. Also continues when the hub is holding rollouts because many clusters
    /// stopped reporting at once.
    Resume(actions::Arguments),
    /// Approve a wave, the promotion of a commit, or deletions that the deletion guard is blocking
    Approve(approve::Arguments),
    /// Deploy a commit to a later stage although the earlier stages have not proven it
    ///
    /// This includes every commit before it; see `drover rollout diff --commit`. The stage's own waves, approvals,
    /// windows and freezes still apply.
    Hotfix(promote::HotfixArguments),
    /// Try failed clusters again, or deploy an aborted or rolled-back release again
    ///
    /// Sites that reverted the release because it cut them off apply it again.
    Retry(actions::RetryArguments),
    /// Exclude a cluster from a rollout
    Skip(actions::SkipArguments),
    /// Stop a rollout and block its release
    ///
    /// Clusters keep the release that they have; use `drover rollback` to revert them. The release is not deployed
    /// again until you run `drover rollout retry`. A commit that reverts it starts by itself; any other waits for
    /// `drover rollout approve`.
    Abort(actions::Arguments),
    /// Let a newer release take over now from one that a wave is still finishing
    Supersede(actions::Arguments),
    /// Continue a rollout without soak times, maintenance windows or budgets
    Expedite(actions::ExpediteArguments),
    /// Roll a bundle back to an earlier release and pin it there, like `drover rollback`
    #[command(hide = true)]
    Undo(actions::Rollback),
    /// List a bundle's recent rollouts, like `drover history`
    #[command(hide = true)]
    History(show::Arguments),
}

pub async fn run(client: Client, action: Action) -> Result<ExitCode> {
    match action {
        Action::List(arguments) => show::list(client, arguments).await,
        Action::History(arguments) => history::run(client, arguments).await,
        Action::Describe(arguments) => show::describe(client, arguments).await,
        Action::Diff(arguments) => diff::run(client, arguments).await,
        Action::Watch(arguments) => Box::pin(watch::run(client, arguments)).await,
        Action::Pause(arguments) => actions::order(client, arguments, Order::Pause).await,
        Action::Resume(arguments) => actions::order(client, arguments, Order::Resume).await,
        Action::Approve(arguments) => approve::run(client, arguments).await,
        Action::Hotfix(arguments) => promote::hotfix(client, arguments).await,
        Action::Retry(arguments) => actions::retry(client, arguments).await,
        Action::Skip(arguments) => actions::skip(client, arguments).await,
        Action::Abort(arguments) => actions::order(client, arguments, Order::Abort).await,
        Action::Supersede(arguments) => actions::order(client, arguments, Order::Supersede).await,
        Action::Expedite(arguments) => actions::expedite(client, arguments).await,
        Action::Undo(arguments) => actions::rollback(client, arguments).await,
    }
}
