//! The result of `drover import` on one screen.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use proto_model::printable;

use super::import_causes::{ApplicationState, Cause};
use super::scaffold::{Finding, Imported, Level, steps_text};
use super::table::DisplayOptions;
use super::wrap::wrap;
use super::{count, push_line};

/// A terminal has 24, and the totals take up to three.
const LINES_MAX: usize = 21;
/// For output that does not go to a terminal.
const DEFAULT_COLUMNS: usize = 120;
const CAUSES_MAX: usize = 5;
const EXAMPLES_MAX: usize = 3;

/// `details` is the file with the whole text.
#[must_use]
pub fn text(result: &Imported, details: &Path, display: DisplayOptions) -> String {
    let mut findings: Vec<&Finding> = result.findings.iter().filter(|finding| finding.level != Level::Note).collect();
    findings.sort_by_key(|finding| (rank(result, finding), finding.level));
    let mut text = files(result) + &causes(&findings);
    let mut end = new_cluster_notes(result);
    push_line(&mut end, &format!("Details: {}", details.display()));
    end += &wrapped(&steps_text(&result.next_steps), display);
    // Each cause gets an example before any gets a second one.
    let mut seen = BTreeSet::new();
    let (firsts, rest): (Vec<&Finding>, Vec<&Finding>) =
        findings.into_iter().partition(|finding| seen.insert(finding.cause));
    let conflicts = result.conflicts.iter().map(|(path, reason)| printable::line(&format!("{path}: {reason}")));
    let examples = conflicts.chain(firsts.iter().chain(&rest).map(|finding| finding.line(display)));
    for (index, example) in examples.take(EXAMPLES_MAX).enumerate() {
        let example = wrapped(&example, display);
        if index == 0 || fits(&format!("{text}{example}{end}"), display) {
            text += &example;
        }
    }
    text + &end
}

/// Whether a text fits on one screen once the terminal has wrapped its lines.
#[must_use]
pub fn fits(text: &str, display: DisplayOptions) -> bool {
    let columns = display.width.unwrap_or(DEFAULT_COLUMNS).max(1);
    text.lines().map(|line| line.chars().count().div_ceil(columns).max(1)).sum::<usize>() <= LINES_MAX
}

#[must_use]
pub fn wrapped(text: &str, display: DisplayOptions) -> String {
    wrap(text, display.width.or(Some(DEFAULT_COLUMNS)))
}

/// Other notes are not mentioned, but `drover lint` does not repeat these.
fn new_cluster_notes(result: &Imported) -> String {
    let folder = format!("{}/clusters/", hub_import::OUTPUT_FOLDER);
    let notes =
        result.findings.iter().filter(|finding| finding.level == Level::Note && finding.file.starts_with(&folder));
    match notes.count() as u64 {
        0 => String::new(),
        number => format!("Before you add a cluster, read {} on new clusters in the details.\n", count(number, "note")),
    }
}

/// Findings that need a decision come first, then those that cost an application, and those that usually need nothing last.
fn rank(result: &Imported, finding: &Finding) -> u8 {
    let mut skipped = result.applications.iter().filter(|application| application.state == ApplicationState::Skipped);
    let costs_application = match finding.level {
        Level::Disabled => true,
        Level::Skipped => {
            skipped.any(|application| application.cause == Some(finding.cause) && application.file == finding.file)
        }
        Level::Untranslated | Level::Note => false,
    };
    match finding.cause {
        Cause::Conflict => 0,
        Cause::Mistranslated => 1,
        Cause::Unreached | Cause::Excluded | Cause::OldTool => 5,
        _ if !costs_application => 4,
        // An import without --offline resolves most of these.
        Cause::Version => 3,
        _ => 2,
    }
}

fn files(result: &Imported) -> String {
    let mut states: BTreeMap<&str, u64> = BTreeMap::new();
    for file in &result.files {
        *states.entry(file.state.label(result.written)).or_default() += 1;
    }
    let parts: Vec<String> =
        states.iter().map(|(state, number)| format!("{state} {}", count(*number, "file"))).collect();
    if parts.is_empty() { String::new() } else { parts.join(", ") + "\n" }
}

/// The number of findings for each cause, in the order of `findings`.
fn causes(findings: &[&Finding]) -> String {
    let mut groups: Vec<(&str, u64)> = Vec::new();
    for title in findings.iter().map(|finding| finding.cause.title()) {
        match groups.iter_mut().find(|(known, _)| *known == title) {
            Some((_, number)) => *number += 1,
            None => groups.push((title, 1)),
        }
    }
    if groups.len() > CAUSES_MAX + 1 {
        let rest = groups.drain(CAUSES_MAX..).map(|(_, number)| number).sum();
        groups.push(("Further causes", rest));
    }
    let lines: String =
        groups.iter().map(|(title, number)| format!("{title}: {}\n", count(*number, "finding"))).collect();
    if lines.is_empty() { lines } else { lines + "\n" }
}
