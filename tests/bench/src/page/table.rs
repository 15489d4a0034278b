//! Edits the tables of figures in Markdown text.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::name;
use super::origin::Origin;
use crate::figure::Figure;

const END: &str = "<!-- end -->";

/// The text between a benchmark's two marks.
fn find(page: &str, line: &str) -> Result<Range<usize>> {
    let mark = format!("<!-- make bench: {} -->\n", name(line));
    let start = page.find(&mark).map(|at| at + mark.len());
    let range = start.and_then(|start| Some(start..start + page[start..].find(END)?));
    range.with_context(|| format!("the page has no place for the figures; add `{}` and `{END}`", mark.trim()))
}

fn caption(line: &str, origin: &Origin) -> String {
    format!("`tests-bench --only {line}`, commit {}, {}:", origin.commit, origin.hardware)
}

/// Whether the page has a benchmark's figures from these flags, this code and this hardware.
pub(super) fn has(page: &str, line: &str, origin: &Origin) -> bool {
    find(page, line).is_ok_and(|range| page[range].contains(&caption(line, origin)))
}

pub(super) fn replace(page: &str, line: &str, origin: &Origin, took: Duration, figures: &[Figure]) -> Result<String> {
    let mut text = format!("\n{} {} min.\n\n", caption(line, origin), took.as_secs().div_ceil(60));
    text.push_str("| Measurement | Result | Reference | Ratio |\n|---|---|---|---|\n");
    for figure @ Figure { measurement, result, reference, .. } in figures {
        writeln!(text, "| {measurement} | {result} | {reference} | {} |", figure.verdict())?;
    }
    text.push('\n');
    let mut page = page.to_owned();
    page.replace_range(find(&page, line)?, &text);
    Ok(page)
}

/// Updates the rows of a table with two columns that name one of these measurements.
pub(super) fn with_results(text: &str, figures: &[Figure]) -> String {
    let update = |line: &str| {
        let named = figures.iter().find(|figure| line.starts_with(&format!("| {} |", figure.measurement)));
        named.map_or_else(|| line.to_owned(), |figure| format!("| {} | {} |\n", figure.measurement, figure.result))
    };
    text.split_inclusive('\n').map(update).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn only_the_benchmarks_own_table_and_rows_change() {
        let page = "<!-- make bench: late-check -->\nkept\n<!-- end -->\n<!-- make bench: late -->\nold\n<!-- end -->\nMethod\n";
        let origin = Origin { commit: "abc".into(), hardware: "2 cores".into() };
        let figures = [Figure::new("A wave", "3 s").against("1 s, idle", 3.0).target(2.0)];
        let table = "\n`tests-bench --only late --rounds 3`, commit abc, 2 cores: 2 min.\n\n\
            | Measurement | Result | Reference | Ratio |\n|---|---|---|---|\n| A wave | 3 s | 1 s, idle | **3.00, misses 2** |\n\n";
        let new = replace(page, "late --rounds 3", &origin, Duration::from_secs(61), &figures).unwrap();
        assert_eq!(new, page.replace("old\n", table));
        assert!(has(&new, "late --rounds 3", &origin) && !has(&new, "late --rounds 4", &origin));
        let readme = "| A wave | 9 s |\n| A wave, later | 9 s |\n";
        assert_eq!(with_results(readme, &figures), "| A wave | 3 s |\n| A wave, later | 9 s |\n");
    }
}
