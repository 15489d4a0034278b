//! `tests/recorded-months.txt`: what each month assigns, and which exemptions it needs.
//!
//! A change that is meant to keep every decision must leave the file as it is. The table of exemptions in
//! `docs/test-coverage.md` is generated from it.

use std::fmt::Write as _;

use proto_model::Digest;

use crate::exemptions::Exemption;
use crate::team::Played;

/// The generated months that are recorded have the seeds below this.
pub const RECORDED_SEEDS: u64 = 1_000;
pub const RECORD_COMMAND: &str = "cargo run --release --bin record-months";
const TABLE_HEADER: &str = "| Check | Left out or relaxed | Exemption | Months |\n|---|---|---|---|\n";

/// The month's name, a digest of its assignments, and its exemptions.
#[must_use]
pub fn line(name: &str, played: &Played) -> String {
    let mut line = format!("{name} {}", Digest::of(played.assignments.as_bytes()).short());
    for exemption in &played.exemptions {
        let _ = write!(line, " {exemption:?}");
    }
    line
}

#[must_use]
pub fn find_line<'a>(recorded: &'a str, name: &str) -> Option<&'a str> {
    recorded.lines().find(|line| line.split(' ').next() == Some(name))
}

/// The page with its table of exemptions generated anew; `None` if it has no such table.
#[must_use]
pub fn with_current_table(page: &str, recorded: &str) -> Option<String> {
    let (before, rest) = page.split_once(TABLE_HEADER)?;
    let (_, after) = rest.split_once("\n\n")?;
    let mut rows = String::new();
    let mut last_check = "";
    for (exemption, check, case) in Exemption::ALL {
        let name = format!("{exemption:?}");
        let months = recorded.split_whitespace().filter(|word| *word == name).count();
        let heading = if *check == last_check { "" } else { check };
        let _ = writeln!(rows, "| {heading} | {} | `{name}` | {months} |", case.trim());
        last_check = check;
    }
    Some(format!("{before}{TABLE_HEADER}{rows}\n{after}"))
}
