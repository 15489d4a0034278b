//! Builds the programs of the baseline release once, into the cache of test tools.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tests_tools::{fleet, process, tools};

use crate::BASELINE;

/// The folder with the baseline's `drover`, `drover-hub` and `drover-spoke`.
///
/// # Errors
/// The clone lacks the baseline commit, or the build fails.
pub fn programs() -> Result<PathBuf> {
    tools::cached(&format!("drover-{BASELINE}"), |folder| {
        let source = folder.join("source");
        fs::create_dir_all(&source)?;
        let archive = source.join("source.tar");
        let mut git = Command::new("git");
        git.current_dir(crate::checkout()).args(["archive", BASELINE, "--output"]).arg(&archive);
        fleet::run(git).with_context(|| format!("this clone lacks commit {BASELINE}; run `git fetch --unshallow`"))?;
        tar::Archive::new(fs::File::open(archive)?).unpack(&source)?;

        let mut cargo = Command::new("cargo");
        cargo.current_dir(&source).args(["build", "--locked", "--target-dir", "target"]);
        cargo.args(["-p", "hub-server", "-p", "hub-cli", "-p", "spoke-agent"]);
        cargo.env("CARGO_INCREMENTAL", "0").env("CARGO_PROFILE_DEV_DEBUG", "false");
        ensure!(process::spawn(cargo)?.wait()?.success(), "the build of {BASELINE} failed");
        for name in ["drover", "drover-hub", "drover-spoke"] {
            fs::rename(source.join("target/debug").join(name), folder.join(name))?;
        }
        Ok(fs::remove_dir_all(source)?)
    })
}
