//! The result of `drover import` on one screen.

use std::collections::BTreeMap;
use std::path::Path;

use super::import_causes::Cause;
use super::scaffold::{Finding, Imported, Level, steps_text};
use super::table::DisplayOptions;
use super::{count, push_line};

/// A terminal has 24, and the totals take two.
pub const LINES_MAX: usize = 22;
const CAUSES_MAX: usize = 5;
const EXAMPLES_MAX: usize = 3;

/// `details` is the file with the whole text.
#[must_use]
pub fn text(result: &Imported, details: &Path, display: DisplayOptions) -> String {
    let mut findings: Vec<&Finding> = result.findings.iter().filter(|finding| finding.level != Level::Note).collect();
    findings.sort_by_key(|finding| (rank(finding.cause), finding.level));
    let mut text = files(result) + &causes(&findings);
    for (path, reason) in result.conflicts.iter().take(EXAMPLES_MAX) {
        push_line(&mut text, &format!("{path}: {reason}"));
    }
    let examples = findings.iter().take(EXAMPLES_MAX.saturating_sub(result.conflicts.len()));
    text.extend(examples.map(|finding| finding.line(display)));
    push_line(&mut text, &format!("Details: {}", details.display()));
    text + &steps_text(&result.next_steps)
}

/// Causes that need a decision come first, and those that usually need none last.
fn rank(cause: Cause) -> u8 {
    match cause {
        Cause::Conflict => 0,
        Cause::Mistranslated => 1,
        Cause::Unreached | Cause::Excluded | Cause::OldTool => 3,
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
