//! `drover source`: lists and fetches Git sources, and approves rewritten history.

pub mod approve;
pub mod refresh;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;

#[derive(Subcommand)]
pub enum Action {
    /// Fetch a source now, and print the commit that was found
    ///
    /// Exits with 1 if the fetch fails or the commit needs approval, and with 3 if the fetch is still running.
    Refresh(refresh::Arguments),
    /// Accept a head commit that does not descend from the previous one, for example after a force push
    Approve(approve::Arguments),
}

pub async fn run(client: Client, action: Action) -> Result<ExitCode> {
    match action {
        Action::Refresh(arguments) => refresh::run(client, arguments).await,
        Action::Approve(arguments) => approve::run(client, arguments).await,
    }
}
