//! `drover lint`: reports the defects that the hub would find in a working tree.

mod plaintext;
mod user_keys;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use hub_desired::source::catalog::Defect;
use hub_render::worktree::Worktree;

use crate::checkout::{RenderOptions, SourceOptions, describe_role, progress};
use crate::output::table::{DisplayOptions, Tone};
use crate::output::{self, Output, defect_line, document};

#[derive(clap::Args)]
pub struct Arguments {
    /// Directory to check; the one that the hub's source points to
    #[arg(default_value = ".")]
    path: PathBuf,
    /// Has no effect, because every set of late values is checked
    #[arg(long = "all-values")]
    _all_values: bool,
    #[command(flatten)]
    source_options: SourceOptions,
    #[command(flatten)]
    render_options: RenderOptions,
    #[command(flatten)]
    output: Output,
}

/// Prints defects and notes. Exits 1 if there is a defect.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let role = arguments.source_options.role()?;
    let renderer = progress::shown(arguments.render_options.renderer());
    let mut offline = Worktree::load(&arguments.path, &role, &renderer)?;
    let unverified = offline.verify_macs(&arguments.path, &user_keys::load());
    if unverified > 0 {
        let files = output::count(unverified as u64, "encrypted file");
        output::write_stderr(&format!("Did not verify {files}; to do so, set SOPS_AGE_KEY_FILE to a recipient's key."));
    }
    let mut findings = offline.lint();
    findings.extend(plaintext::defects(&arguments.path, offline.input_files()));
    // An invalid declaration may be the one that has the profile.
    if offline.is_complete() {
        findings.extend(hub_import::unknown_profiles(offline.catalog()));
    }
    let lint = document::Lint {
        bundles: offline.catalog().bundles.len() + offline.catalog().held.len(),
        clusters: offline.clusters().len(),
        defects: findings.iter().map(defect).collect(),
    };
    arguments.output.show(&lint, |display| text(&lint, display))?;
    output::write_stderr(&summary(&lint));
    describe_role(&role, &offline);
    let is_clean = lint.defects.iter().all(|defect| defect.note);
    Ok(if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(super) fn defect(defect: &Defect) -> document::SourceDefect {
    document::SourceDefect {
        file: defect.file.clone(),
        line: (defect.line != 0).then_some(defect.line),
        message: defect.message.clone(),
        bundle: defect.bundle.clone(),
        note: defect.note,
        reason: defect.reason.map(|reason| reason.to_string()),
    }
}

/// Formats one `file:line: message` line per finding, defects before notes.
fn text(lint: &document::Lint, display: DisplayOptions) -> String {
    let (notes, defects): (Vec<_>, Vec<_>) = lint.defects.iter().partition(|defect| defect.note);
    let line = |defect: &document::SourceDefect| {
        let (label, tone) = if defect.note { ("note", Tone::Faint) } else { ("defect", Tone::Bad) };
        let message = format!("{}: {}", tone.paint(label, display.has_colour), defect.message);
        defect_line(&defect.file, defect.line, &message) + "\n"
    };
    defects.into_iter().chain(notes).map(line).collect()
}

fn summary(lint: &document::Lint) -> String {
    let notes = lint.defects.iter().filter(|defect| defect.note).count();
    let defects = lint.defects.len() - notes;
    if lint.bundles + lint.clusters + lint.defects.len() == 0 {
        return "no declarations found in drover.yaml or *.drover.yaml files".to_owned();
    }
    let count = |number: usize, label| output::count(number as u64, label);
    let (bundles, clusters) = (count(lint.bundles, "bundle"), count(lint.clusters, "cluster"));
    format!("{bundles}, {clusters}: {}, {}", count(defects, "defect"), count(notes, "note"))
}
