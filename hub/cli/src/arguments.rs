//! Defines the top-level command line and dispatches to the subcommands, which define their own arguments.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::client::Settings;
use crate::output::time::parse_duration;
use crate::scaffold::{import, init};
use crate::{access, checkout, cluster, completion, context, fleet, hub, names, rollout, sign_in, source, up, wait};

const AFTER_HELP: &str = "\
Data goes to stdout; messages and errors go to stderr.

Exit codes:
  0  Success
  1  The request was rejected, or a check failed (defects, differences, a failed rollout)
  2  Invalid arguments
  3  The hub is unreachable, or a request timed out
  4  Access denied
  5  The cluster, bundle or source was not found
  6  `plan --exit-code`: there are changes
  7  `plan --exit-code`: the deletion guard would block a change
  8  `diff`, `get objects`: the spoke is disconnected, declined the request or timed out; `plan --live`: nothing was checked
  9  `wait`, `rollout watch`, `cluster join`: --timeout passed before there was a result

Environment:
  DROVER_API_TOKEN  An API token to use instead of the credential in the context file
  NO_COLOR          Disables colours
  XDG_CONFIG_HOME   Replaces ~/.config in the default path of the context file
  XDG_CACHE_HOME    Replaces ~/.cache in the path of ~/.cache/drover, which holds charts and replica addresses";

/// Manage a fleet of Kubernetes clusters from Git
#[derive(Parser)]
#[command(name = "drover", version = hub_desired::feature::version(), after_help = AFTER_HELP, arg_required_else_help = true)]
pub struct Arguments {
    /// Context file with the hub's addresses and your credentials, written by `drover hub init` [default:
    /// ~/.config/drover/context.json]
    // Parsed as an `OsString` so that an empty environment variable is accepted and treated as unset.
    #[arg(long, global = true, env = context::ENV_VAR, hide_env_values = true, value_name = "FILE",
        value_parser = clap::builder::OsStringValueParser::new())]
    context: Option<OsString>,
    /// How long to wait for each response from the hub, such as 90s or 2m [default: 20s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = parse_duration)]
    request_timeout: Option<Duration>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a local fleet: a hub and one spoke per cluster
    ///
    /// Without --source it runs an example fleet. Clusters are simulated in memory unless you pass --kubeconfig. Every
    /// process stops when this command exits.
    Up(up::Arguments),
    /// Make a change to the example fleet of `drover up`, and follow it
    ///
    /// Commits to the example's repository, sets how its policy handles failures, and requires an approval for the
    /// data centre. Replaces a release that is unfinished. Needs the context that `drover up` prints.
    Demo(up::demo::Arguments),
    /// Open the web console, signed in with your context
    ///
    /// Prints a link and opens it in the browser. Until it expires, anyone who has the link can sign in as you.
    Ui(sign_in::ui::Arguments),
    /// Sign in to a hub through the browser, and save the session as a context
    ///
    /// The browser must run on this machine, or reach it through a forwarded --port. A context file that holds a
    /// certificate or an API token is never replaced.
    Login(sign_in::login::Arguments),
    /// Start a new repository with two clusters, a bundle and a rollout policy
    ///
    /// Never changes a file. Try the result with `drover up --source DIR`.
    Init(init::Arguments),
    /// Write declarations for a repository that Argo CD, Flux or Rancher Fleet deploys
    ///
    /// Creates files in PATH/drover/, and changes them only with --update. Lists everything that it could not translate
    /// as `FILE:LINE: LEVEL: MESSAGE`, grouped by cause. A bundle that would deploy something else than the old tool
    /// does is written as a comment. Exits 1, and writes nothing, if there is nothing to import, a file has a conflict,
    /// an application has two definitions, or two bundles have the same object.
    Import(import::Arguments),
    /// Check a working tree for defects
    ///
    /// Runs the same checks as the hub and prints one `FILE:LINE: defect|note: MESSAGE` line per finding. Exits 1 if
    /// there is a defect; notes do not affect the exit code.
    Lint(checkout::lint::Arguments),
    /// Print the manifests that a bundle produces for a cluster
    ///
    /// Objects are printed in apply order, with the cluster's variables substituted. An Ansible bundle is printed as
    /// its settings and extra vars, followed by its files.
    Render(checkout::render::Arguments),
    /// Pin remote Helm charts and Kustomize bases in drover.lock
    ///
    /// Remote Kustomize bases and the content of `from` are also copied into drover.vendor/. Commit both.
    Lock(checkout::lock::Arguments),
    /// Preview what a Git change would add, change and delete across the fleet
    ///
    /// Without --live it needs no hub, and covers only the clusters that are declared in Git. Secret values are masked.
    /// Exits 1 if the change introduces a defect.
    Plan(checkout::plan::Arguments),
    /// Simulate how a change would roll out across the fleet
    ///
    /// Runs the hub's planner in virtual time, starting from a fleet that runs an older release of every bundle.
    /// Approvals are granted automatically. Exits 1 if a rollout stops or is rolled back, or if the working tree has
    /// defects.
    Simulate(checkout::simulate::Arguments),
    /// Show the sync and health of every bundle in every cluster, worst first
    ///
    /// On a terminal, more than 100 deployments are shown as a summary with the worst ones; --all lists every one. A
    /// deployment is one bundle in one cluster. Below the table, each failed release has its cause, its commit and the
    /// next command; a terminal then leaves out the settled deployments.
    Status(fleet::status::Arguments),
    /// List clusters, bundles, versions, objects, events and more
    #[command(subcommand)]
    Get(Get),
    /// Show the details of a cluster or of a bundle's rollout
    #[command(subcommand, hide = true)]
    Describe(Describe),
    /// Explain why a cluster, or one of its bundles, does not match Git
    Explain(fleet::explain::Arguments),
    /// Compare live objects with the desired state
    ///
    /// The cluster's spoke runs a server-side dry run and changes nothing. Lines with `-` are live values, lines with
    /// `+` are desired values, and Secret values are masked. Exits 1 if anything differs or could not be checked, and 8
    /// if the spoke does not answer.
    Diff(fleet::diff::Arguments),
    /// Show what a takeover from Flux, Argo CD, Fleet or Helm would change in a cluster
    ///
    /// The cluster's spoke, which usually runs with --observe, compares all bundles with the live objects and with the
    /// old tool's inventory. Exits 0 only if every object is equal and nothing is missing or unreadable, and otherwise 1.
    Compare(fleet::compare::Arguments),
    /// Print the log of a bundle's worst Pod in one cluster, or the output of its last playbook run
    ///
    /// Needs the role operator and a spoke with `--ask logs`. Each read is audited. Exits 5 if the Pod, container or run
    /// does not exist, and 8 if the spoke cannot send the log or the log is interrupted.
    Logs(fleet::logs::Arguments),
    /// Print the fleet as an Ansible dynamic inventory
    ///
    /// Each cluster is a host, in groups such as label_region_eu, backend_ansible, spoke_connected and health_degraded.
    /// Ansible calls this command through a script that runs `drover inventory "$@"`.
    Inventory(fleet::inventory::Arguments),
    /// Temporarily stop all changes to a cluster, or to one bundle in it
    ///
    /// Until the suspension ends, new releases are not deployed and drift is not corrected.
    Suspend(fleet::suspend::Suspend),
    /// End a suspension early
    ///
    /// A suspension created with `drover-spoke suspend` can only be ended in the cluster, with `drover-spoke resume`.
    Resume(fleet::suspend::Resume),
    /// Keep new releases from some clusters for a time
    ///
    /// Drift is still corrected, and rollbacks pass. Clusters that are already updating finish. For a planned or
    /// recurring freeze, declare a Freeze in Git.
    Freeze(fleet::freeze::Freeze),
    /// End a freeze that `drover freeze` started
    ///
    /// Only an admin can end somebody else's freeze.
    Unfreeze(fleet::freeze::Unfreeze),
    /// Add, replace and remove clusters
    #[command(subcommand)]
    Cluster(cluster::Action),
    /// Fetch Git sources, and approve rewritten history
    #[command(subcommand)]
    Source(source::Action),
    /// List the clusters' age keys, and re-encrypt SOPS files for them
    #[command(subcommand)]
    Secret(crate::secret::Action),
    /// Inspect and control rollouts
    #[command(subcommand)]
    Rollout(rollout::Action),
    /// Wait until a commit is deployed and healthy
    ///
    /// Exits 0 only when every selected cluster runs the commit, or a later one, and is Applied and Healthy. Exits 1
    /// with the cause after a defect, a failed cluster, an abort or a rollback, and 9 when --timeout passes. Keeps
    /// waiting for approvals, soak times, maintenance windows and an unreachable hub.
    Wait(wait::Arguments),
    /// Roll a bundle back to an earlier release and pin it there
    ///
    /// The rollback ignores soak times and maintenance windows. It takes all bundles of the application back. Newer
    /// commits then wait until Git reverts the change, or until you run `drover rollback BUNDLE --unpin`.
    Rollback(rollout::actions::Rollback),
    /// List a bundle's recent rollouts
    ///
    /// With `-o wide`, also lists the waves and the failed clusters of each rollout.
    History(rollout::show::Arguments),
    /// Create, list and revoke operators' certificates
    #[command(subcommand)]
    Operator(access::OperatorAction),
    /// Create, list and revoke API tokens, for CI and scripts
    #[command(subcommand)]
    Token(access::TokenAction),
    /// Show your name, your roles and when your credential expires
    Whoami(access::whoami::Arguments),
    /// Create, back up and restore a hub, and manage its replicas
    #[command(subcommand)]
    Hub(hub::Action),
    /// Print a shell completion script
    ///
    /// Add `source <(drover completion bash)` to ~/.bashrc, or `source <(drover completion zsh)` to ~/.zshrc after
    /// compinit. These two shells also complete cluster and bundle names, which they ask the hub for.
    Completion(completion::Arguments),
    /// Print the version of this program
    Version,
}

#[derive(Subcommand)]
enum Get {
    #[command(flatten)]
    Fleet(fleet::get::Resource),
    /// List the current rollout of each bundle, like `drover rollout list`
    #[command(alias = "rollout", hide = true)]
    Rollouts(fleet::get::BundleArguments),
}

#[derive(Subcommand)]
enum Describe {
    /// The same as `drover explain`
    #[command(alias = "clusters")]
    Cluster(fleet::explain::Arguments),
    /// The same as `drover rollout describe`
    #[command(visible_alias = "bundle", aliases = ["bundles", "rollouts"])]
    Rollout(rollout::show::Arguments),
}

/// Runs the command line of this process. Exits if it is invalid.
pub fn parse_and_run() -> Result<ExitCode> {
    let mut words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    if words.next().is_some_and(|word| word == completion::NAMES_REQUEST) {
        return block_on(completion::print_names(Arguments::command(), &words.collect::<Vec<_>>()));
    }
    let command = crate::help::with_groups_and_examples(Arguments::command());
    let matches = command.try_get_matches().unwrap_or_else(|error| crate::habits::add_tip(error).exit());
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let context = arguments.context.clone().filter(|path| !path.is_empty()).map(PathBuf::from);
    let settings = Settings { context, request_timeout: arguments.request_timeout };
    if let Some(selector) = crate::labels::typed_selector(&matches) {
        let _ = block_on(async {
            crate::labels::warn_of_unknown(&selector, &settings).await;
            Ok(ExitCode::SUCCESS)
        })?;
    }
    arguments
        .run(&settings)
        .or_else(|error| block_on(async { Err(names::add_suggestions(error, &matches, &settings).await) }))
}

impl Arguments {
    /// Runs the selected subcommand.
    fn run(self, settings: &Settings) -> Result<ExitCode> {
        let client = || settings.client();
        match self.command {
            Command::Up(arguments) => block_on(up::run(arguments, settings)),
            Command::Demo(arguments) => block_on(up::demo::run(arguments, settings)),
            Command::Ui(arguments) => block_on(sign_in::ui::run(client()?, arguments)),
            Command::Login(arguments) => block_on(sign_in::login::run(arguments, settings)),
            Command::Init(arguments) => init::run(&arguments),
            Command::Import(arguments) => import::run(&arguments),
            Command::Lint(arguments) => checkout::lint::run(&arguments),
            Command::Render(arguments) => checkout::render::run(&arguments),
            Command::Lock(arguments) => checkout::lock::run(&arguments),
            Command::Plan(arguments) => block_on(checkout::plan::run(arguments, settings)),
            Command::Simulate(arguments) => checkout::simulate::run(&arguments),
            Command::Status(arguments) => block_on(fleet::status::run(client()?, arguments)),
            Command::Get(Get::Fleet(resource)) => block_on(fleet::get::run(client()?, resource)),
            Command::Get(Get::Rollouts(arguments)) => {
                block_on(rollout::run(client()?, rollout::Action::List(arguments)))
            }
            Command::Diff(arguments) => block_on(fleet::diff::run(client()?, arguments)),
            Command::Compare(arguments) => block_on(fleet::compare::run(client()?, arguments)),
            Command::Logs(arguments) => block_on(fleet::logs::run(client()?, arguments)),
            Command::Inventory(arguments) => block_on(fleet::inventory::run(client()?, arguments)),
            Command::Describe(Describe::Rollout(arguments)) => block_on(rollout::show::describe(client()?, arguments)),
            Command::Version => crate::output::write(&Self::command().render_version()).map(|()| ExitCode::SUCCESS),
            Command::Explain(arguments) | Command::Describe(Describe::Cluster(arguments)) => {
                block_on(fleet::explain::run(client()?, arguments))
            }
            Command::Suspend(arguments) => block_on(fleet::suspend::suspend(client()?, arguments)),
            Command::Resume(arguments) => block_on(fleet::suspend::resume(client()?, arguments)),
            Command::Freeze(arguments) => block_on(fleet::freeze::freeze(client()?, arguments)),
            Command::Unfreeze(arguments) => block_on(fleet::freeze::unfreeze(client()?, arguments)),
            Command::Cluster(command) => block_on(cluster::run(client()?, command)),
            Command::Source(command) => block_on(source::run(client()?, command)),
            Command::Secret(command) => block_on(crate::secret::run(command, settings)),
            Command::Rollout(command) => block_on(rollout::run(client()?, command)),
            Command::Wait(arguments) => block_on(wait::run(client()?, arguments)),
            Command::Rollback(arguments) => block_on(rollout::actions::rollback(client()?, arguments)),
            Command::History(arguments) => block_on(rollout::history::run(client()?, arguments)),
            Command::Operator(command) => block_on(access::operator(client()?, command)),
            Command::Token(command) => block_on(access::token(client()?, command)),
            Command::Whoami(arguments) => block_on(access::whoami::run(client()?, arguments)),
            Command::Hub(command) => block_on(hub::run(command, settings)),
            Command::Completion(arguments) => completion::run(&arguments, Self::command()),
        }
    }
}

/// Runs a command on the main thread. `drover up` depends on this, because the kernel kills a child process when the
/// *thread* that spawned it exits.
fn block_on(run: impl Future<Output = Result<ExitCode>>) -> Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime; check the open file limit (ulimit -n)")?;
    runtime.block_on(run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_definition_is_valid() {
        Arguments::command().debug_assert();
    }
}
