//! `drover lock`: pins the remote Helm charts, Kustomize bases, folders and artifacts that bundles use.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Error, Result};
use hub_desired::desired::lock::LOCK_FILE;
use hub_desired::source::credentials::Access;
use hub_desired::source::remote_url::{artifact_repository, is_artifact_reference};
use hub_desired::source::tree::VENDOR_FOLDER;
use hub_registry::{Client, Session};
use hub_render::worktree::lock::{Options, Outcome, lock};
use hub_render::worktree::{SourceRole, Worktree};

use super::RenderOptions;
use crate::output::{self, count};

#[derive(clap::Args)]
pub struct Arguments {
    /// Directory with the declarations; the one that the hub's source points to
    #[arg(default_value = ".")]
    path: PathBuf,
    /// Also fetch charts and bases that are already pinned, and update their pins
    #[arg(long)]
    update: bool,
    /// Also copy the charts into drover.vendor/charts, so that the hub downloads nothing; later runs keep the copies current
    #[arg(long)]
    vendor_charts: bool,
    #[command(flatten)]
    render_options: RenderOptions,
}

/// Fetches unpinned charts and bases, writes the lock file and prints the changes. Writes nothing if a fetch fails.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let options = Options { update: arguments.update, vendor_charts: arguments.vendor_charts };
    let Outcome { lock, changes, is_partial, has_vendored_charts } =
        lock(&arguments.path, options, &arguments.render_options.renderer(), &pull_artifact).map_err(Error::msg)?;
    for change in &changes {
        output::write(&format!("{change}\n"))?;
    }
    if is_partial {
        output::write_stderr(why_partial(arguments));
    }
    let (mut pins, mut files) = (count(lock.charts.len() as u64, "chart"), "it".to_owned());
    if !lock.bases.is_empty() {
        pins += &format!(" and {}", count(lock.bases.len() as u64, "remote base"));
    }
    if has_vendored_charts || !lock.bases.is_empty() {
        files += &format!(" and {VENDOR_FOLDER}");
    }
    if !changes.is_empty() {
        output::write_stderr(&format!(
            "wrote {} with {pins}; commit {files}",
            arguments.path.join(LOCK_FILE).display()
        ));
    } else if lock.charts.is_empty() && lock.bases.is_empty() {
        output::write_stderr("no bundle uses a remote chart or base");
    } else {
        output::write_stderr(&format!("{LOCK_FILE} is up to date: {pins}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// The lock covers every match of a path with variables, but `drover lint` checks only those that a cluster uses.
fn why_partial(arguments: &Arguments) -> &'static str {
    let tree = Worktree::load(&arguments.path, &SourceRole::default(), &arguments.render_options.renderer());
    if tree.is_ok_and(|tree| tree.lint().iter().all(|defect| defect.note)) {
        "kept any unused pins, because a path with variables also matches invalid files; no declared cluster uses them"
    } else {
        "skipped the charts of declarations that have defects; run `drover lint` to list them"
    }
}

fn pull_artifact(url: &str, reference: &str, access: Access) -> Result<(String, Vec<u8>), String> {
    let repository = artifact_repository(url).filter(|_| is_artifact_reference(reference));
    let repository = repository.ok_or("its pin is not a valid digest")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let mut session = Session::default();
    let pulled =
        runtime.block_on(async { Client::new(repository, false, access, &mut session)?.artifact(reference).await });
    pulled.map(|(digest, layer)| (digest.to_string(), layer)).map_err(|error| error.to_string())
}
