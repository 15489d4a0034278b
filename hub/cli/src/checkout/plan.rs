//! `drover plan`: previews what a Git change would do to the fleet.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::ValueEnum;
use hub_render::worktree::Worktree;
use hub_render::worktree::plan::{self, ChangeKind};

use super::lint::defect;
use super::live_plan::Checker;
use super::plan_text::{markdown, summary, text};
use super::{RenderOptions, SourceOptions, commit, describe_role, progress};
use crate::client::Settings;
use crate::output;
use crate::output::live_plan::LiveResult;
use crate::output::plan as document;
use crate::output::table::DisplayOptions;

/// With `--exit-code`: the plan has changes.
const CHANGES: u8 = 6;
/// With `--exit-code`: the deletion guard would block some of the changes.
const GUARDED: u8 = 7;
/// With `--live`: nothing could be checked.
const UNCHECKED: u8 = 8;

#[derive(clap::Args)]
pub struct Arguments {
    /// Branch or commit to compare with, usually the merge target [default: the upstream of the current branch]
    #[arg(long, value_name = "REF")]
    against: Option<String>,
    /// Plan this commit instead of the working tree
    #[arg(long, value_name = "REF")]
    commit: Option<String>,
    /// Directory with the declarations; the one that the hub's source points to
    #[arg(long, value_name = "PATH", default_value = ".")]
    source: PathBuf,
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value = "text", value_name = "FORMAT")]
    format: OutputFormat,
    /// Exit 6 if anything would change, or 7 if the deletion guard would block a change
    #[arg(long)]
    exit_code: bool,
    /// Plan for the hub's clusters, and dry-run the changed objects on one cluster per rendering. Needs the role
    /// planner and spokes with `--ask plan`. Exits 1 if an object is rejected, and 8 if nothing could be checked
    #[arg(long)]
    live: bool,
    #[command(flatten)]
    source_options: SourceOptions,
    #[command(flatten)]
    render_options: RenderOptions,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    /// Human-readable text
    Text,
    /// Markdown for a pull request comment
    Markdown,
    /// JSON; see docs/schemas/cli/plan.json
    Json,
    /// YAML with the same fields as JSON
    Yaml,
}

pub async fn run(arguments: Arguments, settings: &Settings) -> Result<ExitCode> {
    let mut role = arguments.source_options.role()?;
    let renderer = progress::shown(arguments.render_options.renderer());
    let repo = commit::locate(&arguments.source)?;
    let against = match arguments.against {
        Some(reference) => reference,
        None => commit::upstream(&repo)?,
    };
    let checker =
        if arguments.live { Some(Box::pin(Checker::connect(settings.client()?, &mut role)).await?) } else { None };
    let as_on_hub = role.clone().isolating_failures();
    let (against, before) = commit::load(&repo, &against, &as_on_hub, None, &renderer).await?;
    let (commit, after) = match &arguments.commit {
        Some(reference) => {
            let (commit, tree) = commit::load(&repo, reference, &as_on_hub, Some(&before), &renderer).await?;
            (Some(commit), tree)
        }
        None => (None, Worktree::load_after(&arguments.source, &as_on_hub, &before, &renderer)?),
    };
    if !repo.path.is_empty() && [&before, &after].iter().all(|tree| declares_no_fleet(tree)) {
        output::write_stderr(&format!(
            "warning: {} lacks bundles or clusters, so this plan cannot show what the hub will deploy; run it in the \
             directory that the hub reads, or pass that with --source",
            repo.path
        ));
    }
    let mut plan = plan::plan(&before, &after);
    plan.defects.extend(super::renames::defects(&before, &after));
    plan.notes.extend(super::promotions::regroupings(&before, &after));
    let live = match checker {
        Some(checker) => Some(Box::pin(checker.run(&before, &after, &plan)).await?),
        None => None,
    };
    let plan = super::promotions::add(
        document::Plan {
            live,
            freezes: changed_freezes(&before, &after),
            policies: changed_policies(&before, &after),
            ..document(plan, against, commit)
        },
        &after,
    );
    match arguments.format {
        OutputFormat::Text => output::write(&text(&plan, DisplayOptions::for_stdout()))?,
        OutputFormat::Markdown => {
            // The readers of a pull request do not see standard error.
            let quote = |text: String, line: &String| format!("{text}\n> {line}\n");
            output::write(&after.assumptions().iter().fold(markdown(&plan), quote))?;
        }
        OutputFormat::Json => output::write_data(&output::json(&plan)?)?,
        OutputFormat::Yaml => output::write_data(&output::yaml(&plan)?)?,
    }
    if matches!(arguments.format, OutputFormat::Text) {
        output::write_stderr(&summary(&plan));
    }
    describe_role(&role, &after);
    Ok(exit_code(&plan, arguments.exit_code))
}

fn declares_no_fleet(tree: &Worktree) -> bool {
    tree.clusters().is_empty() || tree.catalog().bundles.is_empty()
}

fn changed_freezes(before: &Worktree, after: &Worktree) -> Vec<String> {
    let (old, new) = (&before.catalog().freezes, &after.catalog().freezes);
    let changed = new.iter().filter(|(name, item)| old.get(*name).is_none_or(|earlier| earlier.spec != item.spec));
    changed.map(|(name, _)| name).chain(old.keys().filter(|name| !new.contains_key(*name))).cloned().collect()
}

/// A policy changes no object, but losing one can remove an approval.
fn changed_policies(before: &Worktree, after: &Worktree) -> Vec<document::PolicyChange> {
    let mut changes: Vec<document::PolicyChange> = Vec::new();
    for name in after.catalog().bundles.keys().filter(|name| before.catalog().bundles.contains_key(*name)) {
        let (old, new) = (before.policy_of(name), after.policy_of(name));
        if old.map(|policy| &policy.spec) == new.map(|policy| &policy.spec) {
            continue;
        }
        let [old, new] = [old, new].map(|policy| policy.map(|policy| policy.full_name()));
        match changes.iter_mut().find(|change| change.before == old && change.after == new) {
            Some(change) => change.bundles.push(name.clone()),
            None => changes.push(document::PolicyChange { before: old, after: new, bundles: vec![name.clone()] }),
        }
    }
    changes
}

fn exit_code(plan: &document::Plan, is_detailed: bool) -> ExitCode {
    let live = plan.live.as_ref().map(|live| live.result);
    match plan {
        plan if !plan.defects.is_empty() || live == Some(LiveResult::Failed) => ExitCode::FAILURE,
        _ if live == Some(LiveResult::Unchecked) => ExitCode::from(UNCHECKED),
        plan if is_detailed && !plan.holds.is_empty() => ExitCode::from(GUARDED),
        plan if is_detailed && plan.has_changes() => ExitCode::from(CHANGES),
        _ => ExitCode::SUCCESS,
    }
}

fn encrypted_value(value: plan::EncryptedChange) -> document::EncryptedValue {
    let change = match value.kind {
        ChangeKind::Added => "added",
        ChangeKind::Removed => "removed",
        _ if value.is_reencrypted => "reencrypted",
        _ => "changed",
    };
    document::EncryptedValue { bundle: value.bundle, file: value.file, path: value.path, change: change.into() }
}

fn shared_crd(difference: plan::CrdDifference, clusters: Vec<String>) -> document::SharedCrd {
    let message = difference.message();
    let plan::CrdDifference { crd, bundle, other, effect, paths } = difference;
    let missing = if effect == plan::CrdEffect::Differs { Vec::new() } else { paths };
    document::SharedCrd { crd, bundle, other, clusters, missing, approved: effect == plan::CrdEffect::Drops, message }
}

/// Converts a plan to its `-o json` document.
#[must_use]
pub fn document(plan: plan::Plan, against: String, commit: Option<String>) -> document::Plan {
    let object = |entry: plan::ObjectChange| {
        let change = match entry.kind {
            ChangeKind::Added => "added",
            ChangeKind::Changed => "changed",
            ChangeKind::Removed => "removed",
            ChangeKind::Kept => "kept",
            ChangeKind::HandedOver => "handedOver",
        };
        let fields = entry.fields.into_iter();
        let fields = fields.map(|field| document::Field { path: field.path, before: field.before, after: field.after });
        document::Object {
            change: change.into(),
            object: entry.object.to_string(),
            other: entry.other_bundle,
            confirm: entry.confirm,
            restarts: entry.restarts,
            warnings: entry.warnings,
            fields: fields.collect(),
        }
    };
    let change = |change: plan::Change| document::Change {
        bundle: change.bundle,
        clusters: change.clusters,
        objects: change.objects.into_iter().map(object).collect(),
        fold: change.fold,
    };
    let hold = |hold: plan::GuardHold| document::GuardHold {
        bundle: hold.bundle,
        clusters: hold.clusters,
        objects: hold.objects,
        empties: hold.empties,
        limits: hold.limits,
    };
    document::Plan {
        against,
        commit,
        changes: plan.changes.into_iter().map(change).collect(),
        encrypted_values: plan.encrypted.into_iter().map(encrypted_value).collect(),
        promotions: Vec::new(),
        shared_crds: plan
            .shared_crds
            .into_iter()
            .map(|(difference, clusters)| shared_crd(difference, Vec::from_iter(clusters)))
            .collect(),
        freezes: Vec::new(),
        policies: Vec::new(),
        holds: plan.holds.into_iter().map(hold).collect(),
        held: plan.held.into_iter().map(|(bundle, why)| document::Held { bundle, reason: why }).collect(),
        held_clusters: plan
            .withheld
            .into_iter()
            .map(|plan::Withheld { bundle, clusters, reason }| document::HeldClusters { bundle, clusters, reason })
            .collect(),
        defects: plan.defects.iter().map(defect).collect(),
        notes: plan.notes.iter().map(defect).collect(),
        clusters_added: plan.clusters_added,
        clusters_removed: plan.clusters_removed,
        live: None,
    }
}
