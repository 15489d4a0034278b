//! `drover import --finish`: deletes the old tool's objects from the checkout, once the bundles have replaced them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::Result;
use hub_import::{Cause, Finding, Finished, Level, Migration, OUTPUT_FOLDER, Place};
use hub_render::worktree::tree;

use super::programs::{Programs, read_inputs};
use super::{details, new_files};
use crate::output::scaffold::{self, FileState, Imported, NewFile};
use crate::output::table::DisplayOptions;
use crate::output::{self, Output, count, import_overview};

const COMMIT_LAST: &str = "Commit only when `drover compare` finds no owner in any cluster: an old tool that still reads \
                           this repository would delete its applications";

const NAMED_OBJECTS_MAX: usize = 10;

pub(super) struct Finish<'a> {
    pub(super) migration: Migration<'a>,
    pub(super) programs: &'a Programs<'a>,
    /// The path of the import's record.
    pub(super) record: String,
    pub(super) is_dry_run: bool,
}

impl Finish<'_> {
    /// `files` is the result that `--update` would have.
    pub(super) fn run(self, files: &[NewFile], output: Output) -> Result<ExitCode> {
        let root = self.programs.root;
        let import = self.migration.import;
        let mut finished = Finished { findings: stale(files), ..Finished::default() };
        if finished.findings.is_empty() {
            let mut snapshot = tree::paths(root)?;
            read_inputs(root, &mut snapshot)?;
            finished = hub_import::finish(&self.migration, &snapshot, self.programs);
            self.programs.check()?;
        }
        let Finished { mut changes, mut findings, kept, partly_deployed } = finished;
        let is_refused = findings.iter().any(|finding| finding.level == Level::Skipped);
        if is_refused {
            changes.clear();
        } else {
            let stays = |place: &&Place| changes.get(&place.file) != Some(&None);
            findings.extend(import.copied.iter().filter(stays).map(copied));
            findings.extend(
                import.findings.iter().filter(|finding| finding.cause == Cause::Mistranslated).map(uncorrected),
            );
            announce(&(&kept - &partly_deployed), "does not deploy them");
            announce(&partly_deployed, "deploys only a part of each");
        }
        let written = !(is_refused || self.is_dry_run);
        // The record goes last, so that its options remain after a failure.
        let changes: Vec<_> = changes.into_iter().chain((!is_refused).then_some((self.record, None))).collect();
        for (path, text) in changes.iter().filter(|_| written) {
            match text {
                Some(text) => new_files::replace(root, path, text)?,
                None => new_files::remove(root, path)?,
            }
        }
        let file = |(path, text): &(String, Option<String>)| {
            let state = if text.is_some() { FileState::Stale } else { FileState::Obsolete };
            NewFile { path: path.clone(), kind: "File".into(), disabled: false, state }
        };
        let next_steps = match (is_refused, written) {
            (true, _) => vec!["Resolve each finding, and run the command again"],
            (_, false) => vec!["Run the command again without --dry-run"],
            _ => vec!["Remove `drover import --check` from CI", COMMIT_LAST],
        };
        let document = Imported {
            written,
            files: changes.iter().map(file).collect(),
            findings: findings.iter().map(scaffold::Finding::from).collect(),
            applications: Vec::new(),
            conflicts: BTreeMap::new(),
            next_steps: next_steps.into_iter().map(str::to_owned).collect(),
        };
        details::show(root, &document, output)?;
        output::write_stderr(&match is_refused {
            true => "the migration was not finished; nothing was written".to_owned(),
            false => format!("every bundle renders as before with these {}", count(changes.len() as u64, "change")),
        });
        Ok(if is_refused { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}

fn copied(place: &Place) -> Finding {
    let message =
        format!("its values were copied to {OUTPUT_FOLDER}/, and changes here no longer reach them; edit the copies");
    Finding { level: Level::Untranslated, place: place.clone(), message, cause: Cause::Values }
}

/// Names the objects that stay, before any file changes.
fn announce(kept: &BTreeSet<String>, effect: &str) {
    let mut names: Vec<String> = kept.iter().take(NAMED_OBJECTS_MAX).cloned().collect();
    if kept.len() > names.len() {
        names.push(format!("and {} more", kept.len() - names.len()));
    }
    if !names.is_empty() {
        let line = format!("These stay in Git, and Drover {effect}: {}", names.join(", "));
        output::write_stderr(import_overview::wrapped(&line, DisplayOptions::for_stdout()).trim_end());
    }
}

fn uncorrected(finding: &Finding) -> Finding {
    Finding { message: format!("{} before --finish", finding.message), ..finding.clone() }
}

fn stale(files: &[NewFile]) -> Vec<Finding> {
    let finding = |file: &NewFile| Finding {
        level: Level::Skipped,
        place: Place { file: file.path.clone(), line: 0 },
        message: "it is out of date; import with --update, and roll that out first".into(),
        cause: Cause::File,
    };
    files.iter().filter(|file| !matches!(file.state, FileState::Unchanged | FileState::Edited)).map(finding).collect()
}
