//! `drover plan`: previews what a Git change would do to the fleet.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::ValueEnum;
use hub_render::worktree::Offline;
use hub_render::worktree::plan::{self, What};

use super::lint::defect;
use super::plan_text::{markdown, summary, text};
use super::{Renders, Seen, commit, hint};
use crate::output;
use crate::output::plan as document;
use crate::output::table::Look;

/// With `--exit-code`: the plan has changes.
const CHANGES: u8 = 6;
/// With `--exit-code`: the deletion guard would block some of the changes.
const GUARDED: u8 = 7;

#[derive(clap::Args)]
pub struct Arguments {
    /// Branch or commit to compare with, usually the merge target
    #[arg(long, value_name = "REF")]
    against: String,
    /// Plan this commit instead of the working tree
    #[arg(long, value_name = "REF")]
    commit: Option<String>,
    /// Directory with the declarations; the one that the hub's source points to
    #[arg(long, value_name = "PATH", default_value = ".")]
    source: PathBuf,
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value = "text", value_name = "FORMAT")]
    format: Form,
    /// Exit 6 if anything would change, or 7 if the deletion guard would block a change
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    seen: Seen,
    #[command(flatten)]
    renders: Renders,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Form {
    /// Human-readable text
    Text,
    /// Markdown for a pull request comment
    Markdown,
    /// JSON; see docs/schemas/cli/plan.json
    Json,
    /// YAML with the same fields as JSON
    Yaml,
}

pub async fn run(arguments: Arguments) -> Result<ExitCode> {
    let (role, renderer) = (arguments.seen.role()?, arguments.renders.renderer());
    let place = commit::place(&arguments.source)?;
    let (against, before) = commit::load(&place, &arguments.against, &role, None, &renderer).await?;
    let (commit, after) = match &arguments.commit {
        Some(reference) => {
            let (commit, tree) = commit::load(&place, reference, &role, Some(&before), &renderer).await?;
            (Some(commit), tree)
        }
        None => (None, Offline::load_after(&arguments.source, &role, Some(before.catalog()), &renderer)?),
    };
    let plan = document(plan::plan(&before, &after), against, commit);
    match arguments.format {
        Form::Text => output::write(&text(&plan, Look::of_stdout()))?,
        Form::Markdown => output::write(&markdown(&plan))?,
        Form::Json => output::write_data(&output::json(&plan)?)?,
        Form::Yaml => output::write_data(&output::yaml(&plan)?)?,
    }
    match arguments.format {
        Form::Text => output::tell(&format!("{}; {}", summary(&plan), role.words())),
        Form::Markdown | Form::Json | Form::Yaml => output::tell(&role.words()),
    }
    hint(&role, &after);
    Ok(exit_code(&plan, arguments.exit_code))
}

fn exit_code(plan: &document::Plan, is_detailed: bool) -> ExitCode {
    match plan {
        plan if !plan.defects.is_empty() => ExitCode::FAILURE,
        plan if is_detailed && !plan.holds.is_empty() => ExitCode::from(GUARDED),
        plan if is_detailed && !plan.changes.is_empty() => ExitCode::from(CHANGES),
        _ => ExitCode::SUCCESS,
    }
}

/// Converts a plan to its `-o json` document.
#[must_use]
pub fn document(plan: plan::Plan, against: String, commit: Option<String>) -> document::Plan {
    let object = |one: plan::ObjectChange| {
        let change = match one.what {
            What::Added => "added",
            What::Changed => "changed",
            What::Removed => "removed",
            What::Kept => "kept",
            What::HandedOver => "handedOver",
        };
        let fields = one.fields.into_iter();
        let fields = fields.map(|field| document::Field { path: field.path, before: field.before, after: field.after });
        document::Object {
            change: change.into(),
            object: one.object.to_string(),
            other: one.other,
            confirm: one.confirm,
            fields: fields.collect(),
        }
    };
    let change = |one: plan::Change| document::Change {
        bundle: one.bundle,
        clusters: one.clusters,
        objects: one.objects.into_iter().map(object).collect(),
        fold: one.fold,
    };
    let hold = |one: plan::GuardHold| document::GuardHold {
        bundle: one.bundle,
        clusters: one.clusters,
        objects: one.objects,
        empties: one.empties,
    };
    document::Plan {
        against,
        commit,
        changes: plan.changes.into_iter().map(change).collect(),
        holds: plan.holds.into_iter().map(hold).collect(),
        held: plan.held.into_iter().map(|(bundle, why)| document::Held { bundle, why }).collect(),
        defects: plan.defects.iter().map(defect).collect(),
        clusters_added: plan.clusters_added,
        clusters_removed: plan.clusters_removed,
    }
}
