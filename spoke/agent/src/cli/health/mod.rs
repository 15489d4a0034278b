//! The `drover-spoke health` command: assesses the health of the objects in a file.

mod checks;
#[cfg(test)]
mod tests;
mod verdict;

use std::io::Read as _;
use std::path::Path;

use anyhow::Context as _;
use spoke_core::object::health::Checks;

use crate::cli::args::{HealthArgs, Output};
use crate::cli::output::write_stdout;

/// Prints the verdict for each object.
pub(super) fn run(args: &HealthArgs) -> anyhow::Result<()> {
    let checks = match &args.checks {
        None => Checks::default(),
        Some(file) => checks::parse(&read(file)?).with_context(|| format!("{}", file.display()))?,
    };
    let verdicts =
        verdict::verdicts(&read(&args.file)?, &checks).with_context(|| format!("{}", args.file.display()))?;
    write_stdout(&match args.output {
        Output::Table => verdict::table(&verdicts),
        Output::Json => serde_json::to_string_pretty(&verdicts).context("cannot encode JSON")? + "\n",
    })
}

fn read(file: &Path) -> anyhow::Result<String> {
    if file == Path::new("-") {
        let mut text = String::new();
        std::io::stdin().read_to_string(&mut text).context("cannot read stdin")?;
        return Ok(text);
    }
    std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}
