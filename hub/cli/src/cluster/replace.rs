//! `drover cluster replace`: lets a rebuilt cluster join under its old name.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::ReplaceCluster;
use proto_wire::control::execute_request::Command;

use super::membership;
use crate::client::Client;

pub(super) async fn run(client: Client, arguments: membership::Arguments) -> Result<ExitCode> {
    membership::run(client, arguments, |cluster| Command::ReplaceCluster(ReplaceCluster { cluster })).await
}
