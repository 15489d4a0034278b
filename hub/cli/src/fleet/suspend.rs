//! `drover suspend` and `drover resume`: temporarily stop all changes to a cluster, or to one bundle in it.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_wire::control as wire;
use proto_wire::control::execute_request::Command;

use crate::client::Client;
use crate::output::{self, Output, document, time};
use crate::programs::full_bundle;

#[derive(clap::Args)]
pub struct Suspend {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main" [default: the whole cluster]
    bundle: Option<String>,
    /// How long to suspend, such as 30m, 2h or 1d; at most 30 days
    #[arg(long = "for", value_name = "DURATION", value_parser = time::parse_span)]
    span: Duration,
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
    let Suspend { cluster, bundle, span, reason, output } = arguments;
    let command = wire::Suspend { cluster, bundle: full(bundle.as_deref()), span_secs: span.as_secs() };
    send(client, Command::Suspend(command), &reason, output).await
}

pub async fn resume(client: Client, arguments: Resume) -> Result<ExitCode> {
    let Resume { cluster, bundle, reason, output } = arguments;
    let command = wire::Resume { cluster, bundle: full(bundle.as_deref()) };
    send(client, Command::Resume(command), &reason, output).await
}

fn full(bundle: Option<&str>) -> String {
    bundle.map(full_bundle).unwrap_or_default()
}

async fn send(mut client: Client, command: Command, reason: &str, output: Output) -> Result<ExitCode> {
    let answer = client.execute(command, reason).await?;
    output::done(output, document::Done { applied_index: answer.applied_index, message: answer.message })
}
