//! Checks that `cargo run`, `make build` and the tests enable the same features, so that they share every compiled dependency.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::tree;

/// The default members, which `cargo run` and `make build` select.
const PROGRAMS: &str = "--edges normal,build";
/// The selection of `make test`.
const QUICK_TESTS: &str =
    "--workspace --exclude tests-bench --exclude tests-cluster --exclude tests-node --edges normal,build,dev";
const TESTS: &str = "--workspace --edges normal,build,dev";

/// Lists the dependencies of the programs that the tests would compile again.
pub fn violations() -> Result<Vec<String>> {
    let tests = dependencies(TESTS)?;
    let mut others = dependencies(PROGRAMS)?;
    others.extend(dependencies(QUICK_TESTS)?);
    let describe =
        |line| format!("{line}: the tests add a feature; enable it in the root Cargo.toml, or do without it");
    Ok(others.difference(&tests).map(describe).collect())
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
