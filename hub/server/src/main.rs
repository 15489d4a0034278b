//! The `drover-hub` binary: reads Git, computes what each cluster should run, and streams it to the spokes.

mod heap;

use std::fs::File;
use std::io::{IsTerminal as _, Read};
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::Context as _;
use clap::Parser as _;
use hub_server::args::{Cli, Command, LogFormat, Restore, with_default_command};
use hub_server::backup::{self, RestoreSummary};
use hub_server::storage::data_dir::DataDir;
use hub_server::{identity, replicas};
use proto_model::replica_token::ReplicaToken;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use tracing_subscriber::EnvFilter;

fn main() -> ExitCode {
    // Fetches and renderings run in child processes of this binary.
    if let Some(code) = hub_git::child_main().or_else(hub_render::child_main) {
        return code;
    }
    if let Some(code) = proto_os::init::reap_orphans() {
        return code;
    }
    heap::configure();
    let cli = Cli::parse_from(with_default_command(std::env::args_os()));
    log_to_stderr(cli.log_format);
    if let Some(parent) = cli.die_with_parent
        && let Err(error) = proto_os::process::die_with(parent)
    {
        tracing::error!("--die-with-parent: {error}");
        return ExitCode::FAILURE;
    }
    // Applying the log, leading and merging status can each occupy a thread for a while, and heartbeats need another.
    let threads = std::thread::available_parallelism().map_or(0, usize::from).max(4);
    let result = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .context("start the runtime")
        .and_then(|runtime| runtime.block_on(run(cli.command)));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Init(args) => {
            let (dir, context, intermediate) = (DataDir::new(&args.dir), args.context.as_deref(), args.ca.read()?);
            let created =
                identity::init(&dir, &args.advertise, context, intermediate.as_ref(), SystemTime::now()).await?;
            print_line(&serde_json::json!({"hub_id": created.hub_id, "context": created.context}));
            Ok(())
        }
        Command::Join(args) => {
            let text = if args.token == "-" { read_line()? } else { args.token };
            let hub_id =
                replicas::join(&DataDir::new(&args.dir), &args.advertise, None, &ReplicaToken::parse(&text)?).await?;
            print_line(&serde_json::json!({"hub_id": hub_id}));
            Ok(())
        }
        Command::Bootstrap(args) => {
            let hub_id = tokio::select! {
                hub_id = hub_server::bootstrap::run(&args) => hub_id?,
                () = stop_requested()? => anyhow::bail!("stopped before the replica was initialized"),
            };
            print_line(&serde_json::json!({"hub_id": hub_id}));
            Ok(())
        }
        Command::Operator(args) => {
            let dir = DataDir::new(&args.dir);
            Ok(identity::operator(&dir, &args.name, args.role, &args.context, SystemTime::now())?)
        }
        Command::Restore(Restore { backup, age_key_file, dir, advertise, context }) => {
            let work = move || {
                let dir = DataDir::new(&dir);
                let read: Box<dyn Read> = match backup.as_os_str() == "-" {
                    true => Box::new(std::io::stdin().lock()),
                    false => Box::new(File::open(&backup).with_context(|| format!("open {}", backup.display()))?),
                };
                let read = backup::decrypt(read, age_key_file.as_deref())?;
                anyhow::Ok(backup::restore(&dir, &advertise, context.as_deref(), read)?)
            };
            print_summary(spawn_blocking(work).await.context("restoring panicked")??)
        }
        Command::Recover(args) => {
            let work = move || backup::recover(&DataDir::new(&args.dir));
            print_summary(spawn_blocking(work).await.context("recovering panicked")??)
        }
        Command::Run(args) => {
            let print_ready = args.print_ready;
            let stop = stop_requested()?;
            tokio::spawn(heap::trim_after_work());
            let mut hub = hub_server::start(*args).await?;
            if print_ready {
                print_line(&serde_json::json!({
                    "ready": true,
                    "address": hub.address().to_string(),
                    "hooks": hub.hooks_address().map(|address| address.to_string()),
                    "metrics": hub.metrics_address().map(|address| address.to_string()),
                    "web": hub.web().map(|web| web.address.to_string()),
                    "web_url": hub.web().map(|web| &web.url),
                    "websocket": hub.websocket_address().map(|address| address.to_string()),
                    "hub_id": hub.hub_id(),
                }));
            }
            let failure = tokio::select! {
                () = stop => None,
                reason = hub.failed() => Some(reason),
            };
            hub.stop().await;
            failure.map_or(Ok(()), |reason| Err(anyhow::anyhow!(reason)))
        }
    }
}

/// Resolves at the first SIGTERM or SIGINT after this call.
fn stop_requested() -> anyhow::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

fn print_summary(hub: RestoreSummary) -> anyhow::Result<()> {
    print_line(&serde_json::to_value(hub)?);
    tracing::info!("the hub sends no changes to clusters until an operator runs `drover hub resume`");
    Ok(())
}

fn read_line() -> anyhow::Result<String> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).context("read the token from stdin")?;
    Ok(line)
}

#[allow(clippy::print_stdout, reason = "the only output on stdout")]
fn print_line(line: &serde_json::Value) {
    println!("{line}");
}

fn log_to_stderr(format: LogFormat) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,openraft=off"));
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    match format {
        LogFormat::Text => {
            let has_colour = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
            builder.with_target(false).with_ansi(has_colour && std::io::stderr().is_terminal()).init();
        }
        LogFormat::Json => builder.json().init(),
    }
}
