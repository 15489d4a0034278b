//! Finds Drover's own programs for a test, and makes sure that they are built from the current source.
//!
//! Cargo builds only the programs of a test's own package, so `cargo test -p tests-wire` alone would run old ones.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::process;

/// `testkube test` sets it after a [`build`]. nextest gives each test a process, which would otherwise ask Cargo again.
pub const BUILT_VARIABLE: &str = "DROVER_TEST_PROGRAMS_BUILT";

/// The path of one of Drover's programs, in the same target directory as the caller.
pub fn program(name: &str) -> Result<PathBuf> {
    static BUILT: OnceLock<Result<(), String>> = OnceLock::new();
    // `make` builds the programs before it starts the benchmarks or the node tests without Cargo.
    if env::var_os("CARGO").is_some() && env::var_os(BUILT_VARIABLE).is_none() {
        let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
        built.clone().map_err(|error| anyhow!(error))?;
    }
    let program = folder()?.join(name);
    ensure!(program.is_file(), "{} is missing: run `make build` first", program.display());
    Ok(program)
}

/// Builds the three programs with the caller's profile, if they are out of date.
pub fn build() -> Result<()> {
    let folder = folder()?;
    let target_dir = folder.parent().context("this program is not in a target folder")?;
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    // Selecting them by name keeps the features of `cargo test`, so no dependency is compiled again.
    cargo.args(["build", "--bin=drover", "--bin=drover-hub", "--bin=drover-spoke", "--target-dir"]).arg(target_dir);
    if let Some(profile) = folder.file_name().filter(|name| *name != "debug") {
        cargo.arg("--profile").arg(profile);
    }
    // These describe the caller's package. Build scripts that watch them would run again.
    for (name, _) in env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    ensure!(process::spawn(cargo)?.wait()?.success(), "cannot build Drover's programs; Cargo's error is above");
    Ok(())
}

/// Test binaries are in its subfolder `build/PACKAGE/HASH/out`, and other programs in the folder itself.
fn folder() -> Result<PathBuf> {
    let program = env::current_exe().context("cannot find this program's path")?;
    let is_test = program.parent().is_some_and(|folder| folder.ends_with("out"));
    let folder =
        program.ancestors().nth(if is_test { 5 } else { 1 }).context("this program is not in a target folder")?;
    Ok(folder.to_owned())
}
