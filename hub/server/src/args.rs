//! Command-line arguments of `drover-hub`.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use hub_desired::source::catalog::DurationSpec;

use crate::identity::Role;
use crate::limits;

mod ca;
mod peers;
mod web;
mod websocket;

pub use ca::CaFiles;
pub use peers::{Bootstrap, Peers};
pub use web::Web;
pub use websocket::WebSocket;

/// Subcommand names. `run` is the default.
const SUBCOMMANDS: &[&str] = &["init", "join", "bootstrap", "run", "operator", "restore", "recover", "help"];

/// The hub of a Drover fleet: reads Git and streams the desired state to the spokes.
#[derive(Debug, Parser)]
#[command(name = "drover-hub", version = hub_desired::feature::version(), about, max_term_width = 100)]
pub struct Cli {
    /// Format of the log on stderr.
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,
    /// Exit when the parent process with this PID exits.
    #[arg(long, global = true, hide = true, value_name = "PID")]
    pub die_with_parent: Option<u32>,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a new hub: its id, CA, keys and the first administrator's context file.
    Init(Init),
    /// Create the data directory of an additional replica, using a token from `drover hub add`.
    Join(Join),
    /// Create or join a hub together with the other replicas, without tokens, unless the directory already has data.
    /// Run it before each start; the Helm chart does.
    Bootstrap(Bootstrap),
    /// Run the hub (the default).
    Run(Box<Run>),
    /// Issue a certificate and context file for another operator.
    Operator(Operator),
    /// Restore a hub from a `drover hub backup` file. It sends no changes to clusters until `drover hub resume`.
    Restore(Restore),
    /// Make this replica the only one, after the others were lost or its directory was restored from an old copy.
    /// It sends no changes to clusters until `drover hub resume`.
    Recover(Recover),
}

#[derive(Debug, Args)]
pub struct Restore {
    /// The backup file, or `-` for stdin.
    #[arg(value_name = "FILE")]
    pub backup: PathBuf,
    /// The private key for an encrypted backup, as written by age-keygen.
    #[arg(long, value_name = "FILE")]
    pub age_key_file: Option<PathBuf>,
    /// The hub's data directory; must be empty or not exist.
    #[arg(long)]
    pub dir: PathBuf,
    /// Addresses at which spokes and operators reach the hub. Use the previous addresses so that spokes reconnect.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
    pub advertise: Vec<String>,
    /// Where to write the first administrator's new context file [default: admin.context.json in --dir].
    #[arg(long, value_name = "FILE")]
    pub context: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct Recover {
    /// The replica's data directory. Stop the replica first.
    #[arg(long)]
    pub dir: PathBuf,
}

#[derive(Debug, Args)]
pub struct Init {
    /// The hub's data directory; must be empty or not exist.
    #[arg(long)]
    pub dir: PathBuf,
    /// Addresses at which spokes and operators reach the hub, as HOST:PORT or wss://HOST[:PORT]. Port 0 picks a free
    /// port.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
    pub advertise: Vec<String>,
    /// Where to write the first administrator's context file [default: admin.context.json in --dir].
    #[arg(long, value_name = "FILE")]
    pub context: Option<PathBuf>,
    #[command(flatten)]
    pub ca: CaFiles,
}

#[derive(Debug, Args)]
pub struct Join {
    /// The replica's data directory; must be empty or not exist.
    #[arg(long)]
    pub dir: PathBuf,
    /// Addresses at which other replicas, spokes and operators reach this replica. Port 0 picks a free port.
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT")]
    pub advertise: Vec<String>,
    /// The token from `drover hub add`, or `-` to read it from stdin.
    #[arg(long, env = "DROVER_REPLICA_TOKEN", hide_env_values = true)]
    pub token: String,
}

/// Presets for the Raft election and heartbeat timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Timeouts {
    /// All replicas are in one site.
    #[default]
    OneSite,
    /// Replicas are in different regions.
    Regions,
}

impl From<Timeouts> for hub_raft::Timeouts {
    fn from(timeouts: Timeouts) -> Self {
        match timeouts {
            Timeouts::OneSite => Self::OneSite,
            Timeouts::Regions => Self::Regions,
        }
    }
}

#[derive(Clone, Debug, Args)]
pub struct Run {
    /// The hub's data directory, created by `drover-hub init`.
    #[arg(long)]
    pub dir: PathBuf,
    /// Address to listen on. Port 0 reuses the port of the previous start if it is free.
    #[arg(long, default_value = "127.0.0.1:0")]
    pub listen: SocketAddr,
    /// Addresses at which spokes and operators reach the hub, as HOST:PORT or wss://HOST[:PORT]. They replace those
    /// stored in the directory [default: the stored ones].
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
    pub advertise: Vec<String>,
    /// The root Git repository: a path, or an https or ssh URL [default: the one from the previous start].
    #[arg(long)]
    pub source: Option<String>,
    /// The branch, tag or commit to follow.
    #[arg(long = "ref", default_value = "main", requires = "source")]
    pub reference: String,
    /// The folder to read within the repository.
    #[arg(long, default_value = "", requires = "source")]
    pub path: String,
    /// File containing an access token for the repository.
    #[arg(long, value_name = "FILE", conflicts_with = "credentials")]
    pub token_file: Option<PathBuf>,
    /// Kubernetes version to check a Helm chart with while it has no cluster.
    #[arg(long, value_name = "VERSION", default_value = hub_render::KUBE_VERSION)]
    pub kube_version: String,
    /// How often to poll the repository, such as `30s` or `5m` [default: 1s for a path, 1m for a URL].
    #[arg(long, value_name = "DURATION", value_parser = poll)]
    pub poll: Option<Duration>,
    /// Address on which to accept Git webhooks, at /hooks/github, /hooks/gitlab, /hooks/gitea, /hooks/bitbucket and
    /// /hooks/azure-devops, and those of image registries at /hooks/registry [default: disabled].
    /// Serves plain HTTP, for use behind a proxy, unless --hooks-tls is set.
    #[arg(long, value_name = "ADDR")]
    pub hooks: Option<SocketAddr>,
    /// Serve webhooks over TLS with this certificate chain and key (PEM files).
    #[arg(long, value_name = "CERT,KEY", value_parser = files, requires = "hooks")]
    pub hooks_tls: Option<TlsFiles>,
    /// File containing the webhook secrets for --source, one per line.
    #[arg(long, value_name = "FILE")]
    pub hook_secret_file: Option<PathBuf>,
    /// Directory with one folder per set of credentials, each laid out like a mounted Kubernetes Secret.
    #[arg(long, value_name = "DIR")]
    pub credentials_dir: Option<PathBuf>,
    /// Credentials for the repository: the name of a folder in --credentials-dir.
    #[arg(long, value_name = "NAME", requires = "credentials_dir")]
    pub credentials: Option<String>,
    /// Age keys that decrypt the repository's Helm values and generator inputs: the name of a folder in
    /// --credentials-dir.
    #[arg(long, value_name = "NAME", requires = "credentials_dir")]
    pub decryption_key: Option<String>,
    /// File containing trusted SSH or OpenPGP public keys. A head commit without a valid signature is rejected.
    #[arg(long, value_name = "FILE")]
    pub verify_with: Option<PathBuf>,
    /// Stop verifying signatures, although a previous start used --verify-with.
    #[arg(long, conflicts_with = "verify_with")]
    pub unverified: bool,
    /// The helm binary [default: found in PATH].
    #[arg(long, value_name = "FILE")]
    pub helm: Option<PathBuf>,
    /// The kustomize binary, used for kustomizations and patches [default: found in PATH].
    #[arg(long, value_name = "FILE")]
    pub kustomize: Option<PathBuf>,
    /// How long to keep past events and assignments, such as `90d`. Use the same value on every replica.
    #[arg(long, value_name = "DURATION", default_value = "400d", value_parser = retention)]
    pub history_retention: Duration,
    /// Seconds for which unreferenced content is kept. Benchmarks shorten it.
    #[arg(long, hide = true, default_value_t = limits::UNREFERENCED_BODY_SECS, value_parser = clap::value_parser!(u64).range(10..))]
    pub body_grace_secs: u64,
    /// Raft timeouts, chosen by the distance between replicas. Use the same value on every replica.
    #[arg(long, value_enum, default_value_t)]
    pub timeouts: Timeouts,
    /// The longest time that an idle connection goes without a ping. Keep it below a load balancer's idle timeout.
    #[arg(long, value_name = "DURATION", default_value = "25s", value_parser = keepalive)]
    pub keepalive: Duration,
    /// How long all replicas must have been up before spokes are spread evenly over them again, or `never`.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = rebalance_after)]
    pub rebalance_after: Duration,
    /// Address on which to serve /metrics, /healthz and /readyz over plain HTTP [default: disabled].
    #[arg(long, value_name = "ADDR")]
    pub metrics: Option<SocketAddr>,
    /// Send a trace of each commit to this OTLP/HTTP collector, such as `http://localhost:4318` [default: disabled].
    #[arg(long, value_name = "URL", value_parser = crate::traces::parse_endpoint)]
    pub otlp_endpoint: Option<reqwest::Url>,
    /// Print one line of JSON to stdout when the hub is ready.
    #[arg(long)]
    pub print_ready: bool,
    #[command(flatten)]
    pub peers: Peers,
    #[command(flatten)]
    pub web: Web,
    #[command(flatten)]
    pub websocket: WebSocket,
}

#[derive(Debug, Args)]
pub struct Operator {
    /// The hub's data directory.
    #[arg(long)]
    pub dir: PathBuf,
    /// The operator's name, as shown in the audit log.
    #[arg(long)]
    pub name: String,
    /// The fleet-wide role: `admin`, `operator`, `planner`, `viewer`, or `none` if only role bindings should apply.
    #[arg(long, default_value = "viewer")]
    pub role: Role,
    /// Where to write the context file, or `-` for stdout.
    #[arg(long, value_name = "FILE")]
    pub context: PathBuf,
}

fn files(text: &str) -> Result<TlsFiles, String> {
    let parts = text.split_once(',').filter(|(certificate, key)| !certificate.is_empty() && !key.is_empty());
    let (certificate, key) = parts.ok_or("expected two comma-separated files, such as `tls.crt,tls.key`")?;
    Ok(TlsFiles { certificate: certificate.into(), key: key.into() })
}

fn poll(text: &str) -> Result<Duration, String> {
    let (min, max) = (limits::POLL_SECS_MIN, limits::POLL_SECS_MAX);
    let interval = DurationSpec::parse(text).filter(|interval| (min..=max).contains(&interval.secs));
    interval
        .map(|interval| Duration::from_secs(interval.secs))
        .ok_or_else(|| format!("expected a duration from {min}s to {max}s, such as `5m`"))
}

fn rebalance_after(text: &str) -> Result<Duration, String> {
    let secs = if text == "never" { Some(u64::MAX) } else { proto_model::time::parse_duration(text).ok() };
    secs.map(Duration::from_secs).ok_or_else(|| "expected a duration such as `5m`, or `never`".to_owned())
}

fn keepalive(text: &str) -> Result<Duration, String> {
    let secs = proto_model::time::parse_duration(text).ok().filter(|secs| *secs <= limits::KEEPALIVE_SECS_MAX);
    secs.map(Duration::from_secs)
        .ok_or_else(|| format!("expected a duration from 1s to {}s, such as `10s`", limits::KEEPALIVE_SECS_MAX))
}

fn retention(text: &str) -> Result<Duration, String> {
    proto_model::time::parse_duration(text).map(Duration::from_secs)
}

/// PEM files with a certificate chain, leaf first, and the leaf's key.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Inserts `run` if the arguments contain no subcommand.
pub fn with_default_command(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = arguments.into_iter().collect();
    let exit_flags = ["-h", "--help", "-V", "--version"];
    let has_command = arguments.iter().skip(1).any(|argument| {
        argument.to_str().is_some_and(|text| SUBCOMMANDS.contains(&text) || exit_flags.contains(&text))
    });
    if !has_command && arguments.len() > 1 {
        arguments.insert(1, "run".into());
    }
    arguments
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(with_default_command(line.split(' ').map(OsString::from)))
    }

    #[test]
    fn defaults_to_run() {
        let Command::Run(run) = parse("drover-hub --dir d --source /r --print-ready").unwrap().command else {
            panic!("unexpected subcommand");
        };
        assert_eq!(run.reference, "main");
        assert!(run.print_ready);
        let cli = parse("drover-hub --die-with-parent=7 --dir d").unwrap();
        assert!(cli.die_with_parent == Some(7) && matches!(cli.command, Command::Run(_)));
    }

    #[test]
    fn parses_subcommands_and_rejects_incomplete_ones() {
        let cli = parse("drover-hub init --dir d --advertise a:1,b:2").unwrap();
        let Command::Init(init) = cli.command else { panic!("unexpected subcommand") };
        assert_eq!(init.advertise, ["a:1", "b:2"]);
        assert!(parse("drover-hub init --dir d").is_err());
        assert!(parse("drover-hub operator --dir d --name n --role root --context c").is_err());
        assert!(parse("drover-hub run --dir d --path p").is_err(), "--path needs --source");
        assert!(parse("drover-hub run --dir d --credentials c").is_err(), "--credentials needs --credentials-dir");
        assert!(parse("drover-hub run --dir d --credentials-dir c --credentials c --token-file f").is_err());
    }

    #[test]
    fn parses_restore_and_recover() {
        let cli = parse("drover-hub restore --dir d --advertise a:1 backup.tar.zst").unwrap();
        assert!(matches!(cli.command, Command::Restore(args) if args.backup.as_os_str() == "backup.tar.zst"));
        assert!(matches!(parse("drover-hub recover --dir d").unwrap().command, Command::Recover(_)));
        assert!(parse("drover-hub restore --dir d --advertise a:1").is_err());
    }

    #[test]
    fn parses_webhook_and_poll_options() {
        let run = |line: &str| match parse(&format!("drover-hub --dir d {line}")).map(|cli| cli.command) {
            Ok(Command::Run(run)) => Some(run),
            _ => None,
        };
        let tls = run("--hooks 127.0.0.1:0 --hooks-tls a.pem,b.key").and_then(|run| run.hooks_tls).unwrap();
        assert_eq!((tls.certificate, tls.key), (PathBuf::from("a.pem"), PathBuf::from("b.key")));
        assert!(run("--hooks 127.0.0.1:0").unwrap().hooks_tls.is_none());
        assert!(run("--hooks-tls a,b").is_none() && run("--hooks 127.0.0.1:0 --hooks-tls a").is_none());
        assert_eq!(run("--poll 1h30m").unwrap().poll, Some(Duration::from_secs(5400)));
        for invalid in ["0s", "2d", "often"] {
            assert!(run(&format!("--poll {invalid}")).is_none(), "{invalid}");
        }
    }
}
