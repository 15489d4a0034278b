//! The output of `drover import` and `drover init`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::import_causes::{Application, Cause, coverage};
use super::table::{DisplayOptions, Tone};
use super::{count, defect_line, non_zero, push_line};

/// Output of `drover import`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Imported {
    /// Whether the files were written. False for a dry run, a check, and if there is a conflict.
    pub written: bool,
    /// The files of the result, sorted by path.
    pub files: Vec<NewFile>,
    /// Everything that was not translated or that behaves differently, most serious first.
    pub findings: Vec<Finding>,
    /// The old tool's applications on each cluster, sorted by name and cluster.
    pub applications: Vec<Application>,
    /// The reason for each file in the state `conflict`, by path.
    pub conflicts: BTreeMap<String, String>,
    /// The next steps, in order.
    pub next_steps: Vec<String>,
}

/// Output of `drover init`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Initialized {
    /// The files of the new repository.
    pub files: Vec<NewFile>,
    /// The next steps, in order.
    pub next_steps: Vec<String>,
}

/// A file that the command writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NewFile {
    /// Path within the directory.
    pub path: String,
    /// Kind of its content, such as Bundle or Cluster.
    pub kind: String,
    /// Whether the declaration is commented out.
    pub disabled: bool,
    /// The previous state of the path.
    pub state: FileState,
}

/// The state of a file's path before the command ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileState {
    /// Nothing.
    New,
    /// A file with the same content.
    Unchanged,
    /// Something else, which is kept.
    Conflict,
    /// A file that a person edited or deleted, and that needs no change. Only with `--update` or `--check`.
    Edited,
    /// A file that `--update` changes.
    Stale,
    /// A file that `--update` removes.
    Obsolete,
}

/// Configuration that was not translated, or that behaves differently in Drover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Finding {
    /// Effect on the result.
    pub level: Level,
    /// The group that it is listed in.
    pub cause: Cause,
    /// Path within the directory.
    pub file: String,
    /// Line number; null for the whole file.
    pub line: Option<u32>,
    /// The cause, and what to do instead.
    pub message: String,
}

/// Effect of a finding on the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Nothing was written for the object or file.
    Skipped,
    /// The bundle was written as a comment.
    Disabled,
    /// The bundle was written without this setting.
    Untranslated,
    /// For information.
    Note,
}

impl From<&hub_import::Finding> for Finding {
    fn from(finding: &hub_import::Finding) -> Self {
        let level = match finding.level {
            hub_import::Level::Skipped => Level::Skipped,
            hub_import::Level::Disabled => Level::Disabled,
            hub_import::Level::Untranslated => Level::Untranslated,
            hub_import::Level::Note => Level::Note,
        };
        let (file, line) = (finding.place.file.clone(), non_zero(finding.place.line));
        Self { level, cause: finding.cause.into(), file, line, message: finding.message.clone() }
    }
}

impl Finding {
    pub(super) fn line(&self, display: DisplayOptions) -> String {
        let (label, tone) = match self.level {
            Level::Note => ("note", Tone::Faint),
            Level::Untranslated => ("untranslated", Tone::Busy),
            Level::Disabled => ("disabled", Tone::Bad),
            Level::Skipped => ("skipped", Tone::Bad),
        };
        let message = proto_model::printable::line(&self.message);
        defect_line(&self.file, self.line, &format!("{}: {message}", tone.paint(label, display.has_colour))) + "\n"
    }
}

impl Imported {
    /// The most serious findings come last, where a terminal leaves them visible.
    #[must_use]
    pub fn text(&self, display: DisplayOptions) -> String {
        let mut text = files_text(&self.files, self.written);
        let mut groups: BTreeMap<Cause, Vec<&Finding>> = BTreeMap::new();
        self.findings.iter().for_each(|finding| groups.entry(finding.cause).or_default().push(finding));
        let missed = |cause| self.applications.iter().filter(|application| application.cause == Some(cause)).count();
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(cause, findings)| (*cause == Cause::Conflict, missed(*cause), Reverse(findings[0].level)));
        for (cause, mut findings) in groups {
            let gap = if text.is_empty() { "" } else { "\n" };
            text += &match missed(cause) {
                0 => format!("{gap}{}:\n", cause.title()),
                number => format!("{gap}{} ({}):\n", cause.title(), count(number as u64, "application")),
            };
            findings.sort_by_key(|finding| Reverse(finding.level));
            text.extend(findings.iter().map(|finding| finding.line(display)));
        }
        if !self.conflicts.is_empty() {
            text += "\nConflicting files:\n";
            self.conflicts.iter().for_each(|(path, reason)| push_line(&mut text, &format!("{path}: {reason}")));
        }
        text + &steps_text(&self.next_steps)
    }

    #[must_use]
    pub fn summary(&self, unmatched_bundles: usize) -> String {
        let files = |kind: &str, disabled: bool| {
            let current = self.files.iter().filter(|file| file.state != FileState::Obsolete);
            current.filter(|file| file.kind == kind && file.disabled == disabled).count() as u64
        };
        let findings = |level: Level| self.findings.iter().filter(|finding| finding.level == level).count();
        let images = match (files("ImagePolicy", false), files("ImagePolicy", true)) {
            (0, 0) => String::new(),
            (1, disabled) => format!(", 1 image policy and {disabled} disabled"),
            (enabled, disabled) => format!(", {enabled} image policies and {disabled} disabled"),
        };
        let unmatched = match unmatched_bundles as u64 {
            0 => String::new(),
            number => {
                format!("not counted below: {} whose targets match no cluster's labels\n", count(number, "bundle"))
            }
        };
        format!(
            "{} and {} disabled, {}{images}; {} skipped, {} untranslated{}\n{unmatched}{}",
            count(files("Bundle", false), "bundle"),
            files("Bundle", true),
            count(files("Cluster", false), "cluster"),
            findings(Level::Skipped),
            findings(Level::Untranslated),
            if self.written { "" } else { "; nothing was written" },
            coverage(&self.applications)
        )
    }
}

impl Initialized {
    #[must_use]
    pub fn text(&self) -> String {
        files_text(&self.files, true) + &steps_text(&self.next_steps)
    }
}

impl FileState {
    pub(super) fn label(self, is_written: bool) -> &'static str {
        match self {
            Self::New if is_written => "created",
            Self::New => "would create",
            Self::Unchanged => "unchanged",
            Self::Conflict => "conflict:",
            Self::Edited => "edited",
            Self::Stale if is_written => "updated",
            Self::Stale => "would update",
            Self::Obsolete if is_written => "removed",
            Self::Obsolete => "would remove",
        }
    }
}

fn files_text(files: &[NewFile], is_written: bool) -> String {
    let mut text = String::new();
    for file in files {
        let state = file.state.label(is_written);
        push_line(&mut text, &format!("{state} {}{}", file.path, if file.disabled { " (disabled)" } else { "" }));
    }
    text
}

pub(super) fn steps_text(steps: &[String]) -> String {
    if steps.is_empty() {
        return String::new();
    }
    let mut text = "\nNext steps:\n".to_owned();
    for (number, step) in (1..).zip(steps) {
        push_line(&mut text, &format!("  {number}. {step}"));
    }
    text
}
