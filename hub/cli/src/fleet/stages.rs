//! `drover get stages`: lists the stages of each pipeline, and the commits that wait for them.

use std::process::ExitCode;

use anyhow::Result;
use proto_wire::status::ListStagesRequest;

use super::{qualify_bundle, short};
use crate::client::Client;
use crate::output::stages::{Stage, Stages};
use crate::output::table::{Cell, DisplayOptions, Table};
use crate::output::{self, Format, Output};

#[derive(clap::Args)]
pub struct Arguments {
    /// Show only the pipelines of these bundles
    #[arg(value_name = "BUNDLE")]
    bundles: Vec<String>,
    #[command(flatten)]
    output: Output,
}

pub async fn run(mut client: Client, Arguments { bundles, output }: Arguments) -> Result<ExitCode> {
    let bundles = bundles.iter().map(|name| qualify_bundle(name)).collect();
    let found = client.stages_where(ListStagesRequest { bundles, ..<_>::default() }).await?;
    if found.stages.is_empty() && matches!(output.format, Format::Table | Format::Wide) {
        output::write_stderr("No stages. Set `promotedFrom` in a Bundle; `drover status` shows invalid ones.");
        return Ok(ExitCode::SUCCESS);
    }
    let document = Stages { stages: found.stages.into_iter().map(Into::into).collect() };
    output.show(&document, |display| text(&document.stages, display))?;
    Ok(ExitCode::SUCCESS)
}

fn text(stages: &[Stage], display: DisplayOptions) -> String {
    let mut current = Table::new(&["STAGE", "FROM", "COMMIT", "STATE", "PROVEN", "NEXT"]);
    let mut waiting = Table::new(&["STAGE", "CANDIDATE", "STATE", "REASON"]);
    for stage in stages {
        let hotfix = if stage.hotfix.is_some() { " (hotfix)" } else { "" };
        let commit = stage.commit.as_ref().map(|commit| format!("{}{hotfix}", short(commit)));
        current.push(vec![
            Cell::from(&stage.bundle),
            Cell::or_dash(stage.promoted_from.as_deref()),
            Cell::or_dash(commit.as_deref()),
            Cell::or_dash(stage.status.as_ref().map(|status| status.replace('_', " ")).as_deref()),
            Cell::from(if stage.proven { "yes" } else { "no" }),
            Cell::or_dash(stage.next_commit.as_deref().map(short)),
        ]);
        for candidate in &stage.candidates {
            waiting.push(vec![
                Cell::from(&stage.bundle),
                Cell::from(short(&candidate.commit)),
                Cell::from(candidate.eligibility.replace('_', " ")),
                Cell::from(&candidate.message),
            ]);
        }
    }
    match stages.iter().all(|stage| stage.candidates.is_empty()) {
        true => current.text(display),
        false => format!("{}\n{}", current.text(display), waiting.text(display)),
    }
}
