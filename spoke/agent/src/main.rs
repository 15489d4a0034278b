//! The `drover-spoke` binary: reconciles one cluster with its hub's assignments, and keeps doing so while the hub is
//! unreachable.

mod cli;
mod memory_trim;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context as _;
use clap::CommandFactory as _;
use clap::error::ErrorKind;
use spoke_agent::{Config, Managed, Provisioning, SharedKeys, VariableSources};
use spoke_ansible::{Runner, supervisor};
use spoke_kube::{Access, IdentitySecret, KeySecret, KubeCluster, ManagementCluster};
use spoke_memory::Memory;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

use cli::args::{Args, IdentityStore, LogFormat, RunArgs};

/// Folder in the state directory for ledger data that cannot be stored in the cluster.
const PACKS: &str = "packs";

fn main() -> ExitCode {
    let raw: Vec<_> = std::env::args_os().skip(1).collect();
    if let [flag, arguments @ ..] = &raw[..]
        && flag == supervisor::FLAG
    {
        return supervisor::run(arguments);
    }
    if let Some(code) = proto_os::init::reap_orphans() {
        return code;
    }
    let args = Args::from_process();
    let result = match (args.command, args.run) {
        (Some(command), _) => cli::run(command),
        (None, Some(run)) => {
            log_to_stderr(run.log);
            match start(run) {
                Ok(()) => Ok(()),
                Err(error) => {
                    tracing::error!("{error:#}");
                    return ExitCode::FAILURE;
                }
            }
        }
        (None, None) => Args::command()
            .error(ErrorKind::MissingRequiredArgument, "pass --dir and --cluster to run the spoke, or give a command")
            .exit(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            write_stderr(&format!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

/// Writes a message to stderr, ignoring a closed stderr.
fn write_stderr(text: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{}", proto_model::printable::lines(text));
}

fn start(args: RunArgs) -> anyhow::Result<()> {
    if let Some(parent) = args.die_with_parent {
        proto_os::process::die_with(parent).context("--die-with-parent")?;
    }
    rustls::crypto::aws_lc_rs::default_provider()
        .install_default()
        .map_err(|_| anyhow::anyhow!("another TLS provider is already installed"))?;
    // One cluster needs little CPU, and each extra thread would get its own malloc arena.
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the async runtime")?;
    runtime.block_on(async {
        tokio::select! {
            result = Box::pin(run(args)) => result,
            () = memory_trim::run() => Ok(()),
        }
    })
}

async fn run(args: RunArgs) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let token = args.token()?;
    let mut shared_keys = SharedKeys { files: args.age_key_file.clone(), ..SharedKeys::default() };
    let (managed, identity_secret, provisioning) = open_managed(&args, &mut shared_keys).await?;
    let stop = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    let variables = match args.memory || args.ansible {
        true => VariableSources::default(),
        false => VariableSources { config_maps: args.variables_configmap, secrets: args.variables_secret },
    };
    let config = Config {
        variables,
        ask: args.ask.into(),
        answers_plans: args.ask.includes_plans(),
        metrics: args.metrics.unwrap_or_default().0,
        lease_secs: args.lease_secs,
        keepalive_secs: args.keepalive,
        identity_secret,
        provisioning,
        shared_keys,
        key_sources: args.age_key_sources,
        ..Config::new(args.dir, args.cluster, token)
    };
    Ok(spoke_agent::run(config, managed, stop).await?)
}

async fn open_managed(
    args: &RunArgs,
    keys: &mut SharedKeys,
) -> anyhow::Result<(Managed, Option<IdentitySecret>, Option<Provisioning>)> {
    if args.ansible {
        return Ok((Managed::Hosts(playbook_runner(args)?), None, None));
    }
    if args.memory {
        let memory = Memory::open(&args.dir.join("cluster"), &args.cluster);
        let mut memory = memory.context("cannot open the in-memory cluster")?;
        if let Some(minor) = &args.memory_kube_version {
            memory = memory.with_kube_version(minor);
        }
        return Ok((Managed::kubernetes(Arc::new(memory), args.observe), None, None));
    }
    let access = match &args.kubeconfig {
        Some(path) => Access::Kubeconfig { path: path.clone(), context: args.context.clone() },
        None => Access::InCluster,
    };
    let cluster = KubeCluster::connect(&access, args.dir.join(PACKS)).await;
    let cluster = cluster.context("cannot connect to the cluster (use --memory to simulate one)")?;
    keys.secrets = args.age_key_secret.iter().map(|name| KeySecret::new(&cluster, name.clone())).collect();
    let secret = (args.identity == IdentityStore::Secret).then(|| IdentitySecret::of(&cluster));
    let provisioning =
        args.cluster_api().map(|settings| Provisioning { cluster: ManagementCluster::of(&cluster), settings });
    Ok((Managed::kubernetes(Arc::new(cluster), args.observe), secret, provisioning))
}

fn playbook_runner(args: &RunArgs) -> anyhow::Result<Runner> {
    if let Some(inventory) = &args.inventory {
        std::fs::metadata(inventory).with_context(|| format!("cannot read --inventory {}", inventory.display()))?;
    }
    let program = args.ansible_playbook.as_deref().unwrap_or("ansible-playbook".as_ref());
    Runner::new(&args.dir, program, args.inventory.as_deref()).context("cannot find the current directory")
}

fn log_to_stderr(format: LogFormat) {
    // Silence kube's own logs: failed requests are logged by the caller, which knows their purpose.
    let filter =
        EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,kube_client=off,kube_runtime=off"));
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    match format {
        LogFormat::Text => builder.with_target(false).init(),
        LogFormat::Json => builder.json().init(),
    }
}
