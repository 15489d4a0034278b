//! `drover cluster remove`: removes a cluster from the fleet, and either keeps or deletes its objects.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::RemoveCluster;
use proto_wire::control::execute_request::Command;

use super::membership;
use crate::client::Client;

#[derive(clap::Args)]
pub struct Remove {
    #[command(flatten)]
    common: membership::Arguments,
    /// Also delete the objects of its bundles; the deletion guard still applies
    #[arg(long)]
    delete_objects: bool,
    /// Forget the cluster immediately, without waiting for its spoke; its objects keep Drover's labels and annotations
    #[arg(long, conflicts_with = "delete_objects")]
    now: bool,
}

pub async fn run(client: Client, arguments: Remove) -> Result<ExitCode> {
    let Remove { common, delete_objects, now } = arguments;
    let command = |cluster| Command::RemoveCluster(RemoveCluster { cluster, delete_objects, now });
    membership::run(client, common, command).await
}
