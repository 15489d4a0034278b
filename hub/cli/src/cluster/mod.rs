//! `drover cluster`: adds, lists and removes clusters.

pub mod join;
pub mod join_token;
pub mod membership;
pub mod remove;
mod replace;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use proto_wire::control::RevokeCluster;
use proto_wire::control::execute_request::Command;

use crate::client::Client;

#[derive(Subcommand)]
pub enum Action {
    /// Install a spoke in a cluster, and wait until it is connected
    ///
    /// Needs neither Helm nor kubectl. A failure names its step, and the command is safe to repeat: it changes nothing
    /// in a cluster that is connected. Exits 1 if the join fails, and 9 when --timeout passes.
    Join(Box<join::Arguments>),
    /// Create a token that lets spokes join the fleet
    JoinToken(join_token::Arguments),
    /// Remove a cluster from the fleet; by default its workloads keep running
    ///
    /// Delete the cluster's declaration from Git first. On removal, the spoke strips Drover's labels, annotations and
    /// field ownership from every object. After that the hub forgets the cluster and rejects its certificate. The
    /// removal waits while the spoke is disconnected, unless you pass --now.
    Remove(remove::Remove),
    /// Let a new spoke take over a cluster's name, for example after a reinstall
    ///
    /// The new spoke needs a new join token and an empty state directory.
    Replace(membership::Arguments),
    /// Revoke a cluster's certificate and disconnect its spoke
    ///
    /// The cluster can rejoin only with a join token that is created after the revocation.
    Revoke(membership::Arguments),
    /// Revoke a join token, so that no further cluster can join with it
    ///
    /// Clusters that have joined with it stay connected, and are listed.
    RevokeToken(join_token::Revoke),
}

pub async fn run(client: Client, action: Action) -> Result<ExitCode> {
    match action {
        Action::Join(arguments) => Box::pin(join::run(client, *arguments)).await,
        Action::JoinToken(arguments) => join_token::run(client, arguments).await,
        Action::RevokeToken(arguments) => join_token::revoke(client, arguments).await,
        Action::Remove(arguments) => remove::run(client, arguments).await,
        Action::Replace(arguments) => replace::run(client, arguments).await,
        Action::Revoke(arguments) => {
            membership::run(client, arguments, |cluster| Command::RevokeCluster(RevokeCluster { cluster })).await
        }
    }
}
