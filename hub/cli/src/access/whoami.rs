//! `drover whoami`: shows the caller's name, expiry and roles.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::access::GetCallerRequest;

use crate::client::Client;
use crate::output::access::Caller;
use crate::output::table::{Cell, DisplayOptions, Table};
use crate::output::{Output, push_line};

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    output: Output,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let response = client.access_call(async |mut hub| hub.get_caller(GetCallerRequest::default()).await).await?;
    let caller = Caller::from(response.caller.unwrap_or_default());
    arguments.output.show(&caller, |display| text(&caller, display))?;
    Ok(ExitCode::SUCCESS)
}

fn text(caller: &Caller, display: DisplayOptions) -> String {
    let mut text = String::new();
    push_line(&mut text, &format!("Name:     {} ({})", caller.name, caller.kind));
    if !caller.groups.is_empty() {
        push_line(&mut text, &format!("Groups:   {}", caller.groups.join(", ")));
    }
    push_line(&mut text, &format!("Expires:  {}", caller.expires.as_deref().unwrap_or_default()));
    if caller.grants.is_empty() {
        return text + "\nNo role; ask an admin for a RoleBinding in the root source.\n";
    }
    let mut table = Table::new(&["ROLE", "SOURCES", "CLUSTERS", "BINDING"]);
    for grant in &caller.grants {
        table.push(vec![
            Cell::or_dash(grant.role),
            Cell::from(grant.sources.as_ref().map_or_else(|| "all".to_owned(), |sources| sources.join(","))),
            Cell::from(grant.cluster_selector.as_deref().unwrap_or("all")),
            Cell::or_dash(grant.binding.as_deref()),
        ]);
    }
    format!("{text}\n{}", table.text(display))
}
