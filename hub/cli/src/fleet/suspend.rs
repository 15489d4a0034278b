//! `drover suspend` and `drover resume`: temporarily stop all changes to clusters, or to one bundle in them.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_wire::control as wire;
use proto_wire::control::execute_request::Command;
use schemars::JsonSchema;
use serde::Serialize;

use crate::client::Client;
use crate::fleet::qualify_bundle;
use crate::output::{self, Output, time};

#[derive(clap::Args)]
struct Target {
    /// Cluster name; leave it out with --selector
    #[arg(required_unless_present = "selector")]
    cluster: Option<String>,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main" [default: the whole cluster]
    #[arg(conflicts_with = "selector")]
    bundle: Option<String>,
    /// Act on all clusters in your scope that match this label selector, such as 'region=eu,tier!=dev'
    #[arg(long, short = 'l', value_name = "SELECTOR")]
    selector: Option<String>,
    /// Only list the clusters that --selector would change
    // clap waives a required flag that conflicts with a given argument.
    #[arg(long, requires = "selector", conflicts_with = "bundle")]
    dry_run: bool,
}

#[derive(clap::Args)]
pub struct Suspend {
    #[command(flatten)]
    target: Target,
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
    #[command(flatten)]
    target: Target,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

/// Output of `drover suspend --dry-run` and `drover resume --dry-run`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Preview {
    /// The clusters that would change, sorted.
    pub clusters: Vec<String>,
    /// About matching clusters that are left out, are offline or stay suspended.
    pub warnings: Vec<String>,
}

pub async fn suspend(client: Client, arguments: Suspend) -> Result<ExitCode> {
    let Suspend { target, duration, reason, output } = arguments;
    run(client, target, Some(duration.as_secs()), &reason, output).await
}

pub async fn resume(client: Client, arguments: Resume) -> Result<ExitCode> {
    run(client, arguments.target, None, &arguments.reason, arguments.output).await
}

/// Resumes if there is no duration.
async fn run(mut client: Client, target: Target, secs: Option<u64>, reason: &str, output: Output) -> Result<ExitCode> {
    let Target { cluster: first, bundle: second, selector, dry_run } = target;
    let qualify = |bundle: Option<String>| bundle.as_deref().map(qualify_bundle).unwrap_or_default();
    let command = if let Some(selector) = selector {
        // The selector takes the cluster's place, so the first name is the bundle.
        let target = Some(wire::SuspensionTarget { selector, bundle: qualify(first) });
        let request = wire::PreviewSuspensionRequest { target: target.clone(), resume: secs.is_none() };
        let wire::PreviewSuspensionResponse { clusters, digest, warnings } =
            client.preview_suspension(&request).await?;
        match secs {
            _ if dry_run => return show_preview(&Preview { clusters, warnings }, output),
            Some(span_secs) => Command::SuspendClusters(wire::SuspendClusters { target, span_secs, digest }),
            None => Command::ResumeClusters(wire::ResumeClusters { target, digest }),
        }
    } else {
        let (cluster, bundle) = (first.unwrap_or_default(), qualify(second));
        match secs {
            Some(span_secs) => Command::Suspend(wire::Suspend { cluster, bundle, span_secs }),
            None => Command::Resume(wire::Resume { cluster, bundle }),
        }
    };
    output.show_result(client.execute(command, reason).await?)
}

fn show_preview(preview: &Preview, output: Output) -> Result<ExitCode> {
    preview.warnings.iter().for_each(|warning| output::write_stderr(&format!("warning: {warning}")));
    output.show(preview, |_| preview.clusters.join("\n") + "\n")?;
    Ok(ExitCode::SUCCESS)
}
