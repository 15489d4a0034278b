//! Runs the section "Example" of a guide on the practice fleet, and compares each command's output with the `text` block
//! that follows it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use regex::Regex;
use tests_cluster::shell::{self, Shell};

/// Dates, times of day, ids, durations, ports and names of freezes, which differ between runs.
const VARYING: &str = r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z| UTC)?)?|\b\d\d:\d\d(:\d\d)?\b|\b[0-9a-f]{7,}\b|\b(\d+(\.\d+)?(ms|s|m|h|d))+\b|127\.0\.0\.1:\d+|manual-\d+";
const COMMAND_AND_OUTPUT: &str = r"(?s)```sh\n(.*?)```\n(?:\s*```text\n(.*?)```)?";

fn read(guide: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/guides/{guide}.md"));
    fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns the number of lines that it has compared.
fn follow(shell: &mut Shell, text: &str) -> Result<usize> {
    let varying = Regex::new(VARYING)?;
    let masked = |line: &str| Vec::from_iter(varying.replace_all(line, "_").split_whitespace()).join(" ");
    let mut compared = 0;
    for block in Regex::new(COMMAND_AND_OUTPUT)?.captures_iter(text) {
        let output = shell.run(&block[1])?;
        let lines: BTreeSet<String> = output.lines().map(masked).collect();
        let shown = block.get(2).map_or("", |shown| shown.as_str());
        for line in shown.lines().filter(|line| !["", "…"].contains(&line.trim())) {
            ensure!(lines.contains(&masked(line)), "the page shows\n{line}\nbut\n{}printed\n{output}", &block[1]);
            compared += 1;
        }
    }
    Ok(compared)
}

fn run_example(guide: &str) -> Result<()> {
    let (page, practice) = (read(guide)?, read("practice-fleet")?);
    let (start, stop) = practice.split_at(practice.rfind("```sh").context("the practice fleet has no commands")?);
    let (_, section) = page.split_once("## Example\n").context("the page has no example")?;
    let section = Regex::new(r"\n#{2,} ")?.split(section).next().unwrap_or_default();
    let (home, mut bash) = (tempfile::tempdir()?, Command::new("bash"));
    bash.args(["--noprofile", "--norc"]);
    shell::environment(&mut bash, home.path())?;
    let mut shell = Shell::start(bash)?;
    follow(&mut shell, start)?;
    ensure!(follow(&mut shell, section)? > 0, "the example shows no output");
    follow(&mut shell, stop).map(drop)
}

macro_rules! examples {
    ($($guide:ident),+) => {$(
        #[test]
        #[ignore = "needs an API server"]
        fn $guide() -> Result<()> {
            run_example(&stringify!($guide).replace('_', "-"))
        }
    )+};
}

examples!(access, fleet_status, gates, on_call, operating_spokes, promotion, rollback, rollouts, rotating_the_ca);
