//! `drover rollout hotfix`, and the lookup of a bundle with `promotedFrom`.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{ExecuteResponse, PromoteCommit};
use proto_wire::status::{ListStagesRequest, Stage};

use super::{poll, show};
use crate::client::Client;
use crate::error::Error;
use crate::fleet::qualify_bundle;
use crate::output::{self, Output};

#[derive(clap::Args)]
pub struct HotfixArguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    /// Commit to deploy: its full id, or at least 7 digits
    #[arg(long, value_name = "COMMIT", value_parser = poll::parse_commit)]
    commit: String,
    /// Reason to record in the audit log
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
    #[command(flatten)]
    output: Output,
}

pub async fn hotfix(mut client: Client, arguments: HotfixArguments) -> Result<ExitCode> {
    let HotfixArguments { bundle, commit, reason, output } = arguments;
    let bundle = qualify_bundle(&bundle);
    let request = PromoteCommit { bundle: bundle.clone(), commit, hotfix: true, ..<_>::default() };
    let response = client.execute(Command::PromoteCommit(request), &reason).await?;
    show_result(client, &bundle, response, output).await
}

/// `None` unless the bundle has `promotedFrom`.
pub(super) async fn later_stage(client: &mut Client, bundle: &str) -> Result<Option<Stage>, Error> {
    let found = client.stages_where(ListStagesRequest { bundles: vec![bundle.to_owned()], ..<_>::default() }).await?;
    Ok(found.stages.into_iter().find(|stage| stage.bundle == bundle && !stage.promoted_from.is_empty()))
}

async fn show_result(mut client: Client, bundle: &str, response: ExecuteResponse, output: Output) -> Result<ExitCode> {
    let code = output.show_result(response)?;
    // The command has taken effect, whether or not this read succeeds.
    if let Ok(rollout) = show::rollout(&mut client, bundle).await
        && matches!(rollout.status_or_state(), "awaiting_approval" | "paused" | "blocked")
        && let Some(message) = &rollout.message
    {
        output::write_stderr(&proto_model::printable::line(&format!("note: {message}")));
    }
    Ok(code)
}
