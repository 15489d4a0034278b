//! `drover suspend` and `drover resume`: temporarily stop all changes to a cluster, or to one bundle in it.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_wire::control as wire;
use proto_wire::control::execute_request::Command;

use crate::client::Client;
use crate::fleet::qualify_bundle;
use crate::output::{Output, time};

#[derive(clap::Args)]
pub struct Suspend {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main" [default: the whole cluster]
    bundle: Option<String>,
    /// How long to suspend, such as 30m, 2h or 1d; at most 30 days
    #[arg(long = "for", value_name = "DURATION", value_parser = time::parse_duration)]
    duration: Duration,
    /// Reason to record in the audit log and show in the cluster's status
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args)]
pub struct Resume {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main" [default: the suspension of the whole cluster]
    bundle: Option<String>,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

pub async fn suspend(client: Client, arguments: Suspend) -> Result<ExitCode> {
    let Suspend { cluster, bundle, duration, reason, output } = arguments;
    let command = wire::Suspend { cluster, bundle: qualify(bundle.as_deref()), span_secs: duration.as_secs() };
    send(client, Command::Suspend(command), &reason, output).await
}

pub async fn resume(client: Client, arguments: Resume) -> Result<ExitCode> {
    let Resume { cluster, bundle, reason, output } = arguments;
    let command = wire::Resume { cluster, bundle: qualify(bundle.as_deref()) };
    send(client, Command::Resume(command), &reason, output).await
}

fn qualify(bundle: Option<&str>) -> String {
    bundle.map(qualify_bundle).unwrap_or_default()
}

async fn send(mut client: Client, command: Command, reason: &str, output: Output) -> Result<ExitCode> {
    let response = client.execute(command, reason).await?;
    output.show_result(response)
}
