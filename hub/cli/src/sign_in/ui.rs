//! `drover ui`: prints and opens a link that signs in to the web console.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use proto_model::time::format_duration;
use proto_wire::access::CreateSignInCodeRequest;

use crate::client::Client;
use crate::output;

/// Short, because the link stays in the terminal and in the browser's history.
const LINK_TTL: Duration = Duration::from_secs(120);

#[derive(clap::Args)]
pub struct Arguments {
    /// Only print the link
    #[arg(long)]
    print: bool,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let link = link(&mut client, LINK_TTL).await?;
    output::write(&format!("{link}\n"))?;
    output::write_stderr(&format!("This link signs in as you for the next {}.", format_duration(LINK_TTL.as_secs())));
    if !arguments.print {
        super::open_browser(&link);
    }
    Ok(ExitCode::SUCCESS)
}

/// A link to the console of the replica that answers. The code is in the fragment, which browsers do not send.
pub async fn link(client: &mut Client, ttl: Duration) -> Result<String> {
    let request = CreateSignInCodeRequest { ttl_seconds: ttl.as_secs().try_into()? };
    let response = client.access_call(async |mut access| access.create_sign_in_code(request).await).await?;
    // The link goes to the desktop's opener, which would also run other schemes.
    ensure!(
        ["https://", "http://"].iter().any(|scheme| response.web_url.starts_with(scheme)),
        "the hub does not serve the web console\nstart every replica with `drover-hub run --web ADDRESS`"
    );
    Ok(format!("{}/login/link#{}", response.web_url, response.code))
}
