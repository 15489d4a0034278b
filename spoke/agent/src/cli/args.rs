//! Command-line arguments of `drover-spoke`.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::{Parser, Subcommand, ValueEnum};
use proto_install::options::{ClusterApi, parse_image, parse_name};
use proto_model::limits;
use proto_model::token::JoinToken;
use spoke_core::agent::DiffPolicy;
use spoke_core::status::local::time::parse_duration;

/// A spoke has no fleet level; its apply rules decide what a hub may send it.
fn version() -> &'static str {
    static VERSION: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        format!("{} (apply rules {})", env!("CARGO_PKG_VERSION"), proto_model::variant::APPLY_RULES)
    });
    &VERSION
}

/// Reconciles one cluster with the bundles that its hub assigns.
///
/// Without a command, runs the spoke; --dir and --cluster are then required.
#[derive(Debug, Parser)]
#[command(name = "drover-spoke", version = version(), about, args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    // `None` only if a command was given.
    #[command(flatten)]
    pub(crate) run: Option<RunArgs>,
}

/// A command without the options of the run mode.
#[derive(Parser)]
#[command(name = "drover-spoke")]
struct CommandOnly {
    #[command(subcommand)]
    command: Command,
}

impl Args {
    /// Parses this process's arguments, or exits. Commands run with the environment of the spoke's Pod, so they must
    /// not read the run mode's variables: clap would take `DROVER_TOKEN` as a request to run, and demand `--cluster`.
    pub(crate) fn from_process() -> Self {
        let first = std::env::args_os().nth(1);
        if first.as_deref().and_then(OsStr::to_str).is_some_and(Command::has_subcommand) {
            return Self { command: Some(CommandOnly::parse().command), run: None };
        }
        Self::parse()
    }
}

/// Commands that inspect or control a spoke instead of running one.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Assess the health of the objects in a file, using the same rules as a running spoke
    Health(HealthArgs),
    /// Show the status of the local spoke: hub connection, lease and bundles
    Status(QueryArgs),
    /// Show per object why a bundle is not healthy: dependencies, failures and conflicting changes
    Explain(BundleArgs),
    /// List the objects that each bundle owns in the cluster
    Inventory(BundleArgs),
    /// Suspend a bundle or the whole cluster for a limited time: no applies, drift correction or deletions
    Suspend(SuspendArgs),
    /// End a suspension early
    Resume(BundleArgs),
}

/// The state directory that the Deployment in deploy/spoke uses.
const DIR: &str = "/var/lib/drover-spoke/state";

/// Options shared by the commands that query a running spoke.
#[derive(Debug, clap::Args)]
pub(crate) struct QueryArgs {
    /// State directory of the running spoke
    #[arg(long, env = "DROVER_DIR", default_value = DIR)]
    pub(crate) dir: PathBuf,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Arguments of the commands that take an optional bundle.
#[derive(Debug, clap::Args)]
pub(crate) struct BundleArgs {
    /// Bundle as SOURCE/NAME, or NAME if only one source has it. Default: all bundles; for `resume`, the cluster-wide
    /// suspension
    pub(crate) bundle: Option<String>,
    #[command(flatten)]
    pub(crate) query: QueryArgs,
}

/// Arguments of `drover-spoke suspend`.
#[derive(Debug, clap::Args)]
pub(crate) struct SuspendArgs {
    /// Bundle to suspend. Default: the whole cluster
    pub(crate) bundle: Option<String>,
    /// Duration of the suspension, such as 30m, 2h or 7d; at most 30 days
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) secs: u64,
    /// Reason for the suspension, shown in status output
    #[arg(long)]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) query: QueryArgs,
}

/// Arguments of `drover-spoke health`.
#[derive(Debug, clap::Args)]
pub(crate) struct HealthArgs {
    /// File with YAML documents or a List, as printed by `kubectl get -o yaml`; - reads stdin
    #[arg(short, long, value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// File with HealthCheck documents, as written in Git; they take precedence over the built-in rules
    #[arg(long, value_name = "FILE")]
    pub(crate) checks: Option<PathBuf>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

/// Output format of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable table
    Table,
    /// JSON, described by the schemas in docs/schemas/cli
    Json,
}

/// Arguments for running a spoke.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// State directory: holds the spoke's key and certificates and, with --memory, the simulated cluster
    #[arg(long)]
    pub(crate) dir: PathBuf,
    /// Where to keep the spoke's key and certificates
    #[arg(long, value_enum, default_value_t = IdentityStore::Dir, conflicts_with = "memory")]
    pub(crate) identity: IdentityStore,
    /// Secret with shared age keys in entries named *.agekey, such as flux-system/sops-age; the default namespace is
    /// drover-system. Changes take effect without a restart (repeatable)
    #[arg(long, value_name = "[NAMESPACE/]NAME", conflicts_with = "memory")]
    pub(crate) age_key_secret: Vec<proto_model::encrypted::SecretName>,
    /// File with shared age keys, as written by age-keygen. Changes take effect without a restart (repeatable)
    #[arg(long, value_name = "FILE")]
    pub(crate) age_key_file: Vec<PathBuf>,
    /// Use an age key only for the bundles of these sources, such as own=main. KEY is `own`, `shared` or a public key.
    /// With this flag, a key that is not named serves no source (repeatable)
    #[arg(long, value_name = "KEY=SOURCE,...")]
    pub(crate) age_key_sources: Vec<proto_sops::KeySources>,
    /// ConfigMap from which the cluster supplies variables; the default namespace is drover-system. PREFIX precedes
    /// each key. Later ones take precedence (repeatable)
    #[arg(long, value_name = "[NAMESPACE/]NAME[:PREFIX]", default_value = proto_model::supplied::OBJECT_NAME)]
    pub(crate) variables_configmap: Vec<proto_model::supplied::VariableSource>,
    /// Like --variables-configmap, for a Secret whose values never leave the cluster (repeatable)
    #[arg(long, value_name = "[NAMESPACE/]NAME[:PREFIX]", default_value = proto_model::supplied::OBJECT_NAME)]
    pub(crate) variables_secret: Vec<proto_model::supplied::VariableSource>,
    /// Name of the cluster
    #[arg(long)]
    pub(crate) cluster: String,
    /// Join token, or @FILE to read it from a file; only needed to join the hub
    #[arg(long, env = "DROVER_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
    /// Simulate a cluster in memory, persisted in --dir, instead of using a real one
    #[arg(long, conflicts_with_all = ["kubeconfig", "context"])]
    pub(crate) memory: bool,
    /// With --memory, the Kubernetes version that the cluster reports. Default: 1.33
    #[arg(long, value_name = "MINOR", requires = "memory", value_parser = parse_minor)]
    pub(crate) memory_kube_version: Option<String>,
    /// Manage hosts with Ansible instead of a Kubernetes cluster. The hub can then run any command as this user
    #[arg(long, conflicts_with_all = ["memory", "kubeconfig", "context", "identity", "age_key_secret"])]
    pub(crate) ansible: bool,
    /// With --ansible, the program to run. Default: ansible-playbook on PATH
    #[arg(long, value_name = "PATH", requires = "ansible")]
    pub(crate) ansible_playbook: Option<PathBuf>,
    /// With --ansible, the inventory file or folder for bundles that have none. Default: the one in the bundle's
    /// ansible.cfg, or else this host
    #[arg(long, value_name = "PATH", requires = "ansible")]
    pub(crate) inventory: Option<PathBuf>,
    /// Kubeconfig of the cluster. Default: the pod's service account
    #[arg(long)]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Kubeconfig context. Default: the current context
    #[arg(long, requires = "kubeconfig")]
    pub(crate) context: Option<String>,
    /// Which live queries from the hub to answer; `drover diff` and `drover get objects` need `diff`,
    /// `drover logs` needs `logs`, and `drover plan --live` needs `plan`
    #[arg(long, value_enum, default_value_t = AskMode::Diff)]
    pub(crate) ask: AskMode,
    /// Only read and dry-run, for `drover compare`: run no hook, and change nothing outside the namespace drover-system
    #[arg(long, conflicts_with_all = ["ansible", "cluster_api"])]
    pub(crate) observe: bool,
    /// Serve /metrics, /healthz and /readyz over plain HTTP on IP:PORT, or on :PORT for all interfaces. Default:
    /// disabled
    #[arg(long, value_name = "ADDRESS", value_parser = parse_listen_address)]
    pub(crate) metrics: Option<ListenAddress>,
    /// For a metered link, the longest time between two pings of the idle connection, such as 5m. The hub uses it too,
    /// and notices a dead link that much later. Default: 15 to 25 seconds
    #[arg(long, env = "DROVER_KEEPALIVE", value_name = "DURATION", value_parser = parse_keepalive)]
    pub(crate) keepalive: Option<u64>,
    /// Format of the log, which is written to stderr
    #[arg(long, value_enum, default_value_t = LogFormat::Text)]
    pub(crate) log: LogFormat,
    /// Install a spoke in each Cluster API cluster of this management cluster, as far as its `mayEnroll` in Git allows
    #[arg(long, requires = "cluster_api_image", conflicts_with_all = ["memory", "ansible"])]
    cluster_api: bool,
    /// Image of the spokes of Cluster API clusters; without a tag, the version of this program
    #[arg(long, value_name = "IMAGE", requires = "cluster_api", value_parser = parse_image)]
    cluster_api_image: Option<String>,
    /// Image pull Secret in the namespace drover-system to copy to each Cluster API cluster (repeatable)
    #[arg(long, value_name = "NAME", requires = "cluster_api", value_parser = parse_name)]
    cluster_api_image_pull_secret: Vec<String>,
    /// Taint that the spokes of Cluster API clusters tolerate (repeatable)
    #[arg(long, value_name = "KEY", requires = "cluster_api")]
    cluster_api_tolerate: Vec<String>,
    /// Run the spokes of Cluster API clusters in the host's network, so that they start before a network plugin
    #[arg(long, requires = "cluster_api")]
    cluster_api_host_network: bool,
    /// Exit when the parent process, which must have this PID, exits
    #[arg(long, hide = true, value_name = "PID")]
    pub(crate) die_with_parent: Option<u32>,
    /// Duration of the Lease, for tests. Below the default, a slow API request can outlast the Lease
    #[arg(long, hide = true, env = "DROVER_TEST_LEASE_SECS", default_value_t = spoke_agent::limits::LEASE_SECS)]
    #[arg(value_parser = clap::value_parser!(u32).range(5..))]
    pub(crate) lease_secs: u32,
}

/// The place of the spoke's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum IdentityStore {
    /// In --dir, which must outlast the Pod
    Dir,
    /// In the Secret drover-system/drover-identity; an identity in --dir is carried over
    Secret,
}

/// The addresses to try for a listener, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListenAddress(pub(crate) Vec<SocketAddr>);

/// `:PORT` prefers a dual-stack socket, so that one manifest works in IPv4 and IPv6 clusters.
fn parse_listen_address(text: &str) -> Result<ListenAddress, &'static str> {
    let addresses = match text.strip_prefix(':') {
        Some(port) => port
            .parse::<u16>()
            .ok()
            .map(|port| vec![(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()]),
        None => text.parse().ok().map(|address| vec![address]),
    };
    addresses.map(ListenAddress).ok_or("expected IP:PORT or :PORT, such as 127.0.0.1:9090 or :9090")
}

fn parse_keepalive(text: &str) -> Result<u64, String> {
    let (min, max) = (limits::SPOKE_KEEPALIVE_SECS_MIN, limits::SPOKE_KEEPALIVE_SECS_MAX);
    let secs = parse_duration(text).ok().filter(|secs| (min..=max).contains(secs));
    secs.ok_or_else(|| format!("expected a duration from {min}s to {}m, such as `5m`", max / 60))
}

/// Which live queries from the hub the spoke answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum AskMode {
    /// Reject all queries
    None,
    /// List a bundle's objects and compare them with the desired state; Secret values are never sent
    Diff,
    /// Also send container logs and playbook output to operators; these can hold secrets
    Logs,
    /// Like diff, and also dry-run unmerged objects for operators; admission webhooks see them
    Plan,
    /// Both logs and plan
    #[value(name = "logs,plan", alias = "plan,logs")]
    LogsAndPlan,
}

impl AskMode {
    pub(crate) fn includes_plans(self) -> bool {
        matches!(self, Self::Plan | Self::LogsAndPlan)
    }
}

impl From<AskMode> for DiffPolicy {
    fn from(ask: AskMode) -> Self {
        match ask {
            AskMode::None => Self::None,
            AskMode::Diff | AskMode::Plan => Self::Diff,
            AskMode::Logs | AskMode::LogsAndPlan => Self::Logs,
        }
    }
}

/// Log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// One line of text per event
    Text,
    /// One JSON object per event
    Json,
}

impl RunArgs {
    /// Parses the join token, reading it from a file for `@FILE`.
    pub(crate) fn token(&self) -> anyhow::Result<Option<JoinToken>> {
        let Some(given) = self.token.as_deref().filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let text = match given.strip_prefix('@') {
            None => given.to_owned(),
            Some("") => bail!("--token @FILE requires a file name after the @"),
            Some(file) => {
                std::fs::read_to_string(file).with_context(|| format!("cannot read the join token from {file}"))?
            }
        };
        Ok(Some(JoinToken::parse(&text)?))
    }

    pub(crate) fn cluster_api(&self) -> Option<ClusterApi> {
        Some(ClusterApi {
            image: self.cluster_api_image.clone().filter(|_| self.cluster_api)?,
            image_pull_secrets: self.cluster_api_image_pull_secret.clone(),
            tolerations: self.cluster_api_tolerate.clone(),
            host_network: self.cluster_api_host_network,
        })
    }
}

fn parse_minor(text: &str) -> Result<String, &'static str> {
    let is_valid = proto_model::profile::is_valid_fact(proto_model::profile::KUBERNETES, text);
    is_valid.then(|| text.to_owned()).ok_or("expected a minor version, such as 1.31")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use std::path::Path;

    use proto_model::Digest;

    use super::*;

    fn parse(line: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(std::iter::once("drover-spoke").chain(line.split_whitespace()))
    }

    fn run(line: &str) -> RunArgs {
        let args = parse(line).unwrap();
        assert!(args.command.is_none(), "{line}");
        args.run.unwrap()
    }

    #[test]
    fn run_options_and_commands_are_exclusive() {
        for bad in ["", "--dir d", "--cluster c", "--cluster c health -f x", "health", "health -f x --dir d"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        let args = parse("health -f x -o json").unwrap();
        let Some(Command::Health(health)) = args.command else { panic!("{args:?}") };
        assert!(health.file == Path::new("x") && health.output == Output::Json && args.run.is_none());
    }

    #[test]
    fn suspend_requires_duration_and_reason() {
        let args = parse("suspend main/web --for 1h30m --reason night --dir d").unwrap();
        let Some(Command::Suspend(suspend)) = args.command else { panic!("{args:?}") };
        assert!(suspend.secs == 5_400 && suspend.query.dir == Path::new("d"));
        for bad in ["suspend", "suspend --reason x", "suspend --for 2h", "suspend --for 2 --reason x"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn reads_token_from_argument_or_file() {
        let token =
            JoinToken { addresses: vec!["hub:1".into()], ca: Digest::of(b"ca"), id: "i".into(), secret: "s".into() };
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("{}\n", token.encode())).unwrap();
        for given in [token.encode(), format!("@{}", file.path().display())] {
            let args = run(&format!("--dir d --cluster c --token {given} --memory"));
            assert_eq!(args.token().unwrap().as_ref(), Some(&token));
        }
        for given in ["@", "@/nonexistent", "nonsense"] {
            let args = run(&format!("--dir d --cluster c --token {given}"));
            assert!(args.token().is_err(), "{given}");
        }
    }

    #[test]
    fn metrics_are_off_unless_given_a_valid_address() {
        assert!(run("--dir d --cluster c").metrics.is_none());
        let addresses =
            |text: &str| format!("{:?}", run(&format!("--dir d --cluster c --metrics {text}")).metrics.unwrap().0);
        assert_eq!(addresses(":9090"), "[[::]:9090, 0.0.0.0:9090]");
        assert_eq!(addresses("[::1]:9090"), "[[::1]:9090]");
        for bad in ["9090", ":", ":65536", "localhost:9090"] {
            assert!(parse(&format!("--dir d --cluster c --metrics {bad}")).is_err(), "{bad}");
        }
    }

    #[test]
    fn memory_and_kubeconfig_are_exclusive() {
        assert!(parse("--dir d --cluster c --memory --kubeconfig f").is_err());
        assert!(parse("--dir d --cluster c --memory --identity secret").is_err());
        assert!(parse("--dir d --cluster c --context x").is_err());
        let args = run("--dir d --cluster c --kubeconfig f --context x --die-with-parent=7");
        assert!(args.die_with_parent == Some(7) && args.log == LogFormat::Text && args.ask == AskMode::Diff);
    }
}
