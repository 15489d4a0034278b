//! `drover source`: lists Git sources and approves rewritten history.

pub mod approve;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

use crate::client::Client;
use crate::fleet::get;
use crate::output::list::ListOutput;

#[derive(Subcommand)]
pub enum Action {
    /// List Git sources
    List {
        #[command(flatten)]
        output: ListOutput,
    },
    /// Accept a head commit that does not descend from the previous one, for example after a force push
    Approve(approve::Arguments),
}

pub async fn run(client: Client, action: Action) -> Result<ExitCode> {
    match action {
        Action::List { output } => get::run(client, get::Resource::Sources { output }).await,
        Action::Approve(arguments) => approve::run(client, arguments).await,
    }
}
