//! `drover up`: runs a complete fleet on one machine, using the real hub and spoke binaries over loopback.

pub mod absent;
mod checkout;
pub mod child;
pub mod clusters;
pub mod demo;
pub mod event;
pub mod example;
pub mod fleet;
pub mod hosts;
pub mod replicas;
pub mod reporter;
pub mod settled;
pub mod table;
pub mod work_dir;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::checkout::RenderOptions;
use crate::client::{REQUEST_TIMEOUT_DEFAULT, Settings};
use crate::output::Output;
use crate::output::time::parse_duration;
use clusters::Kubeconfig;
use fleet::{Fleet, Outcome};

#[derive(clap::Args)]
pub struct Arguments {
    /// Git repository to deploy, as a path or https URL; a plain directory is copied into a new repository [default: a
    /// built-in example]
    #[arg(long, value_name = "URL|PATH")]
    source: Option<String>,
    /// Branch or tag to follow [default: the branch of a local checkout, or else main]
    #[arg(long = "ref", value_name = "REF", requires = "source")]
    reference: Option<String>,
    /// Directory within the repository
    #[arg(long, value_name = "PATH", requires = "source")]
    path: Option<String>,
    /// Number of clusters to start if the source declares none [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=200))]
    clusters: Option<u16>,
    /// Number of hub replicas, each in its own process; 3 replicas tolerate one failure
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u8).range(1..=9))]
    replicas: u8,
    /// Use a real cluster instead of a simulated one (repeatable); kubeconfigs are matched to declared clusters in name
    /// order, and only those clusters and any host spokes run. Rollouts skip the others
    #[arg(long = "kubeconfig", value_name = "FILE[:CONTEXT]", value_parser = Kubeconfig::parse)]
    kubeconfigs: Vec<Kubeconfig>,
    /// Which live queries the spokes answer; `drover logs` needs `logs`, and `drover plan --live` needs `plan`.
    /// Both include `diff`. Default: diff
    #[arg(long, value_name = "MODE", value_parser = proto_install::options::ASK_MODES)]
    ask: Option<String>,
    /// Keep all state in this directory and reuse it on the next run [default: a temporary directory]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Exit 0 as soon as every cluster matches Git and is healthy, or exit 1 after this timeout
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    until_settled: Option<Duration>,
    #[command(flatten)]
    render_options: RenderOptions,
    #[command(flatten)]
    output: Output,
}

pub async fn run(arguments: Arguments, settings: &Settings) -> Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let mut fleet = Fleet::prepare(arguments, settings.request_timeout.unwrap_or(REQUEST_TIMEOUT_DEFAULT))?;
    let outcome = tokio::select! {
        outcome = fleet.run() => outcome,
        () = signals.next() => Ok(Outcome::Interrupted),
    };
    // A second Ctrl-C kills the children immediately.
    let code = fleet.stop(&outcome, signals.next()).await;
    // An error from the run takes precedence over an error from the shutdown.
    outcome?;
    code
}

/// The signals that stop the fleet: SIGINT, SIGTERM and SIGHUP.
struct Signals([Signal; 3]);

impl Signals {
    fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).context("cannot listen for signals");
        Ok(Self([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?, listen(SignalKind::hangup())?]))
    }

    async fn next(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}
