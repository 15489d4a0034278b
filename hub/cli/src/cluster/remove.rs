//! `drover cluster remove`: removes a cluster from the fleet, and either keeps or deletes its objects.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::RemoveCluster;
use proto_wire::control::execute_request::Command;

use super::part;
use crate::client::Client;

#[derive(clap::Args)]
pub struct Remove {
    #[command(flatten)]
    part: part::Arguments,
    /// Also delete the objects of its bundles; the deletion guard still applies
    #[arg(long)]
    delete_objects: bool,
    /// Forget the cluster immediately, without waiting for its spoke; its objects keep Drover's labels and annotations
    #[arg(long, conflicts_with = "delete_objects")]
    now: bool,
}

pub async fn run(client: Client, arguments: Remove) -> Result<ExitCode> {
    let Remove { part, delete_objects, now } = arguments;
    let command = |cluster| Command::RemoveCluster(RemoveCluster { cluster, delete_objects, now });
    part::run(client, part, command).await
}
