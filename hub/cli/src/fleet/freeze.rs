//! `drover freeze`, `drover unfreeze` and `drover get freezes`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{EndFreeze, StartFreeze};
use proto_wire::millis;
use proto_wire::status::{self as wire, FreezeState, ListFreezesRequest};

use crate::client::Client;
use crate::output::freezes::{Freezes, state_name};
use crate::output::table::{Cell, Table, Tone};
use crate::output::{self, Format, Output, time};

#[derive(clap::Args)]
pub struct Freeze {
    /// Freeze the clusters that match this label selector, such as 'region=eu,tier!=dev'
    #[arg(long, short = 'l', value_name = "SELECTOR", required_unless_present = "all")]
    selector: Option<String>,
    /// Freeze every cluster
    #[arg(long, conflicts_with = "selector")]
    all: bool,
    /// How long to freeze, such as 30m, 2h or 1d; at most 30 days
    #[arg(long = "for", value_name = "DURATION", value_parser = time::parse_duration)]
    duration: Duration,
    /// Reason to record in the audit log and show to everyone whose change waits
    #[arg(long)]
    reason: String,
    /// Keep deploying this bundle (repeatable)
    #[arg(long = "except", value_name = "BUNDLE")]
    except_bundles: Vec<String>,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args)]
pub struct Unfreeze {
    /// Name of the freeze, as listed by `drover get freezes`
    #[arg(required_unless_present = "selector")]
    freeze: Option<String>,
    /// End the freezes that were started with this label selector
    #[arg(long, short = 'l', value_name = "SELECTOR", conflicts_with = "freeze")]
    selector: Option<String>,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    output: Output,
}

pub async fn freeze(mut client: Client, arguments: Freeze) -> Result<ExitCode> {
    let Freeze { selector, all, duration, reason, except_bundles, output } = arguments;
    let request =
        StartFreeze { selector: selector.unwrap_or_default(), all, span_secs: duration.as_secs(), except_bundles };
    output.show_result(client.execute(Command::StartFreeze(request), &reason).await?)
}

pub async fn unfreeze(mut client: Client, Unfreeze { freeze, selector, reason, output }: Unfreeze) -> Result<ExitCode> {
    let request = EndFreeze { name: freeze.unwrap_or_default(), selector: selector.unwrap_or_default() };
    output.show_result(client.execute(Command::EndFreeze(request), &reason).await?)
}

pub async fn list(mut client: Client, output: Output) -> Result<ExitCode> {
    let freezes = client.status_call(async |mut hub| hub.list_freezes(ListFreezesRequest {}).await).await?.freezes;
    if freezes.is_empty() && matches!(output.format, Format::Table | Format::Wide) {
        output::write_stderr(
            "No freezes. Declare a Freeze or run `drover freeze`; `drover status` shows invalid ones.",
        );
        return Ok(ExitCode::SUCCESS);
    }
    let document = Freezes { freezes: freezes.iter().map(Into::into).collect() };
    output.show(&document, |display| table(&freezes).text(display))?;
    Ok(ExitCode::SUCCESS)
}

fn table(freezes: &[wire::Freeze]) -> Table {
    let mut table = Table::new(&["FREEZE", "STATE", "CLUSTERS", "SELECTOR", "FROM", "UNTIL", "EXCEPT", "BY", "REASON"]);
    let utc = |at: u64| Cell::from(if at == 0 { "-".to_owned() } else { proto_model::time::utc(at) });
    for freeze in freezes {
        let tone = if freeze.state() == FreezeState::Active { Tone::Busy } else { Tone::Plain };
        let selector = freeze.selector.as_deref().map_or("-", |text| if text.is_empty() { "all" } else { text });
        table.push(vec![
            Cell::from(&freeze.name),
            Cell::new(state_name(freeze.state()), tone),
            Cell::from(freeze.clusters.to_string()),
            Cell::from(selector.to_owned()),
            utc(millis(freeze.start_time)),
            utc(millis(freeze.end_time)),
            Cell::or_dash(Some(&freeze.except_bundles.join(","))),
            Cell::from(if freeze.actor.is_empty() { "Git".to_owned() } else { freeze.actor.clone() }),
            Cell::from(&freeze.reason),
        ]);
    }
    table
}
