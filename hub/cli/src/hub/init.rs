//! `drover hub init`: creates a hub by running `drover-hub init`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;

use super::bootstrap::{CreatedHub, Location};
use super::intermediate::CaFiles;
use crate::context;
use crate::output::{self, Output, document};
use crate::programs::Program;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    ca: CaFiles,
    #[command(flatten)]
    output: Output,
}

pub fn run(arguments: &Arguments, context: Option<PathBuf>) -> Result<ExitCode> {
    let context = context.map_or_else(context::default_path, Ok)?;
    let created = arguments.location.create("init", &arguments.ca.arguments(), Some(&context))?;
    let Some(CreatedHub { response, dir, context }) = created else { return Ok(ExitCode::FAILURE) };
    let created =
        document::HubInitialized { hub_id: response["hub_id"].as_str().unwrap_or_default().to_owned(), context };
    arguments.output.show(&created, |_| {
        format!("created hub {} in {dir}\nwrote the admin context to {}\n", created.hub_id, created.context)
    })?;
    let name = Program::Hub.name();
    output::write_stderr(&format!("Next: {name} run --dir {dir} --listen ADDRESS:PORT --source URL|PATH"));
    Ok(ExitCode::SUCCESS)
}
