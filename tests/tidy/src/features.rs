//! Checks that `make build` and the tests enable the same features, so that they share every compiled dependency.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::tree;

/// The selection of `make build`.
const PROGRAMS: &str = "-p hub-server -p hub-cli -p spoke-agent --features tokio/test-util --edges normal,build";
const TESTS: &str = "--workspace --edges normal,build,dev";

/// Lists the dependencies of the programs that the tests would compile again.
pub fn violations() -> Result<Vec<String>> {
    let programs = dependencies(PROGRAMS)?;
    let tests = dependencies(TESTS)?;
    let describe =
        |line| format!("{line}: the tests add a feature; enable it in the root Cargo.toml, or do without it");
    Ok(programs.difference(&tests).map(describe).collect())
}

/// One line for each crate and its features.
fn dependencies(selection: &str) -> Result<BTreeSet<String>> {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(tree::root()).args(["tree", "--locked", "--prefix", "none", "--format", "{p} {f}"]);
    let output = command.args(selection.split(' ')).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "cargo tree failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}
