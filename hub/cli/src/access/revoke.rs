//! `drover operator revoke` and `drover token revoke`.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::access::{RevokeCredentialsRequest, SubjectKind};

use crate::client::{Client, request_id};
use crate::output::Output;
use crate::output::access::Revoked;

#[derive(clap::Args)]
#[group(id = "revocation")]
pub struct Arguments {
    /// The name to revoke
    name: String,
    /// Revoke only the listed credential with this id, for example after replacing it
    #[arg(long)]
    id: Option<String>,
    /// Allow revoking the credential that you are using
    #[arg(long)]
    force: bool,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args)]
pub struct Operator {
    #[command(flatten)]
    pub(super) arguments: Arguments,
    /// NAME is a single-sign-on user, who can sign in again unless the identity provider refuses
    #[arg(long, conflicts_with = "id")]
    pub(super) user: bool,
}

pub async fn run(mut client: Client, kind: SubjectKind, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { name, id, force, reason, output } = arguments;
    // To the hub, an empty id means all credentials.
    anyhow::ensure!(id.as_deref() != Some(""), "--id is empty; omit it to revoke everything with this name");
    let (kind, id) = (kind.into(), id.unwrap_or_default());
    let request = RevokeCredentialsRequest { request_id: request_id(), reason, kind, name, id, force };
    let response = client.access_call(async |mut hub| hub.revoke_credentials(request.clone()).await).await?;
    let revoked = Revoked { message: response.message };
    output.show(&revoked, |_| format!("{}\n", revoked.message))?;
    Ok(ExitCode::SUCCESS)
}
