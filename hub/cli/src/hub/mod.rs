//! `drover hub`: creates, backs up and restores a hub, and manages its replicas.

pub mod backup;
mod bootstrap;
pub mod init;
mod intermediate;
pub mod replicas;
pub mod resume;
pub mod rotate_ca;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Settings;

#[derive(Subcommand)]
pub enum Action {
    /// Create a hub: its id, its keys and the first admin context
    Init(init::Arguments),
    /// Show the hub's replicas, the leader, replication lag and a running CA rotation
    ///
    /// Exits 1, with the cause and the next step, if a replica is unreachable or faulty, or the hub cannot deploy.
    Status(replicas::Status),
    /// Create a token that lets one new replica join the hub
    Add(replicas::Add),
    /// Permanently remove a replica, unless that leaves no reachable majority
    Remove(replicas::Remove),
    /// Back up the fleet state, all deployed manifests and the hub's keys to one file
    Backup(backup::Backup),
    /// Create a hub from a backup; it deploys nothing until `drover hub resume`
    Restore(backup::Restore),
    /// Let a restored or recovered hub start deploying again
    Resume(resume::Arguments),
    /// Replace the hub's certificate authority (CA), with an overlap in which both are trusted
    ///
    /// Spokes, replicas and context files move to the new CA by themselves when they connect during the overlap. Those
    /// that miss it are cut off until they get a new token or context.
    RotateCa(rotate_ca::Arguments),
}

pub async fn run(action: Action, settings: &Settings) -> Result<ExitCode> {
    let (client, context) = (|| settings.client(), settings.context.clone());
    match action {
        Action::Init(arguments) => init::run(&arguments, context),
        Action::Status(arguments) => replicas::status(client()?, arguments).await,
        Action::Add(arguments) => replicas::add(client()?, arguments).await,
        Action::Remove(arguments) => replicas::remove(client()?, arguments).await,
        Action::Backup(arguments) => {
            let arguments = arguments.checked()?;
            backup::backup(client()?, arguments).await
        }
        Action::Restore(arguments) => backup::restore(&arguments, context),
        Action::Resume(arguments) => resume::run(client()?, arguments).await,
        Action::RotateCa(arguments) => rotate_ca::run(client()?, arguments).await,
    }
}
