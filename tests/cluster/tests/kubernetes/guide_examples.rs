//! Runs the section "Example" of a guide, and compares each command's output with the `text` block that follows it.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use regex::Regex;
use tests_cluster::shell::{self, Shell};

/// Dates, times of day, ids, durations and ports, which differ between runs.
const VARYING: &str = r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d)?(Z| UTC)?)?|\b\d\d:\d\d(:\d\d)?\b|\b[0-9a-f]{7,}\b|\b(\d+(\.\d+)?(ms|s|m|h|d))+\b|127\.0\.0\.1:\d+";
const COMMAND_AND_OUTPUT: &str = r"(?s)```sh\n(.*?)```\n(?:\s*```text\n(.*?)```)?";

fn run_example(page: &str) -> Result<()> {
    let (_, section) = page.split_once("\n## Example\n").context("the page has no example")?;
    let section = section.split("\n## ").next().unwrap_or_default();
    let (home, mut bash) = (tempfile::tempdir()?, Command::new("bash"));
    bash.args(["--noprofile", "--norc"]);
    shell::environment(&mut bash, home.path())?;
    let (mut shell, varying) = (Shell::start(bash)?, Regex::new(VARYING)?);
    let masked = |line: &str| Vec::from_iter(varying.replace_all(line, "_").split_whitespace()).join(" ");
    let mut compared = 0;
    for block in Regex::new(COMMAND_AND_OUTPUT)?.captures_iter(section) {
        let output = shell.run(&block[1])?;
        let lines: BTreeSet<String> = output.lines().map(masked).collect();
        let shown = block.get(2).map_or("", |shown| shown.as_str());
        for line in shown.lines().filter(|line| !["", "…"].contains(&line.trim())) {
            ensure!(lines.contains(&masked(line)), "the page shows\n{line}\nbut\n{}printed\n{output}", &block[1]);
            compared += 1;
        }
    }
    ensure!(compared > 0, "the example shows no output");
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn promotion() -> Result<()> {
    run_example(include_str!("../../../../docs/guides/promotion.md"))
}

#[test]
#[ignore = "needs an API server"]
fn rollback() -> Result<()> {
    run_example(include_str!("../../../../docs/guides/rollback.md"))
}

#[test]
#[ignore = "needs an API server"]
fn freezes() -> Result<()> {
    run_example(include_str!("../../../../docs/guides/freezes.md"))
}
