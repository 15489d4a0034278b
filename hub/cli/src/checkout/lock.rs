//! `drover lock`: pins the charts and Kustomize bases that bundles take from elsewhere.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Error, Result};
use hub_core::desired::lock::LOCK_FILE;
use hub_core::source::tree::VENDOR_FOLDER;
use hub_render::worktree::lock::{Outcome, lock};

use super::Renders;
use crate::output::{self, count};

/// Arguments of `drover lock`.
#[derive(clap::Args)]
pub struct Arguments {
    /// The folder that the source reads
    #[arg(default_value = ".")]
    path: PathBuf,
    /// Fetch what is pinned already, too, and pin what comes
    #[arg(long)]
    update: bool,
    #[command(flatten)]
    renders: Renders,
}

/// Fetches what is not pinned yet, writes the file, and says what changed.
///
/// # Errors
/// The folder or its lock cannot be read, or a chart cannot be fetched: then nothing is written.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let Outcome { lock, changes, is_partial } =
        lock(&arguments.path, arguments.update, &arguments.renders.renderer()).map_err(Error::msg)?;
    for change in &changes {
        output::write(&format!("{change}\n"))?;
    }
    if is_partial {
        output::tell("some declarations are defective, and their charts are not looked at: `drover lint` lists them");
    }
    let (mut pins, mut files) = (count(lock.charts.len() as u64, "chart"), "it".to_owned());
    if !lock.bases.is_empty() {
        pins += &format!(" and {}", count(lock.bases.len() as u64, "remote base"));
        files += &format!(" and {VENDOR_FOLDER}");
    }
    if !changes.is_empty() {
        output::tell(&format!("wrote {} with {pins}; commit {files}", arguments.path.join(LOCK_FILE).display()));
    } else if lock.charts.is_empty() && lock.bases.is_empty() {
        output::tell("no bundle uses a remote chart or base");
    } else {
        output::tell(&format!("{LOCK_FILE} is as it was: {pins}"));
    }
    Ok(ExitCode::SUCCESS)
}
