//! The releases that `make test-upgrade` upgrades from. Each is built once, into the cache of test tools.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tests_tools::{fleet, process, tools};

/// A released commit, and how its programs differ from the current ones.
#[derive(Clone, Copy, Debug)]
pub struct Baseline {
    pub commit: &'static str,
    /// The folder of fixtures with its formats.
    pub fixtures: &'static str,
    pub spoke_runs_delete_hooks: bool,
    pub spoke_follows_ca_rotation: bool,
    /// Whether the current hub has the calls of its CLI, and can ask its spoke for diffs and objects.
    pub has_current_queries: bool,
}

pub const C34722B: Baseline = Baseline {
    commit: "c34722b",
    fixtures: "c34722b",
    spoke_runs_delete_hooks: false,
    spoke_follows_ca_rotation: false,
    has_current_queries: false,
};

pub const LEVEL_8: Baseline = Baseline {
    commit: "6432e659",
    fixtures: "level-8",
    spoke_runs_delete_hooks: true,
    spoke_follows_ca_rotation: true,
    has_current_queries: false,
};

pub const LEVEL_9: Baseline =
    Baseline { commit: "b72b2480", fixtures: "level-9", has_current_queries: true, ..LEVEL_8 };

pub const LEVEL_10: Baseline = Baseline { commit: "6e50d282", fixtures: "level-10", ..LEVEL_9 };

pub const LEVEL_11: Baseline = Baseline { commit: "8944408a", fixtures: "level-11", ..LEVEL_9 };

pub const LEVEL_12: Baseline = Baseline { commit: "444127f0", fixtures: "level-12", ..LEVEL_9 };

pub const ALL: [Baseline; 6] = [C34722B, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, LEVEL_12];

/// The folder with the baseline's `drover`, `drover-hub` and `drover-spoke`.
///
/// # Errors
/// The clone lacks the baseline commit, or the build fails.
pub fn programs(baseline: Baseline) -> Result<PathBuf> {
    let commit = baseline.commit;
    tools::cached(&format!("drover-{commit}"), |folder| {
        let source = folder.join("source");
        fs::create_dir_all(&source)?;
        let archive = source.join("source.tar");
        let mut git = Command::new("git");
        git.current_dir(crate::checkout()).args(["archive", commit, "--output"]).arg(&archive);
        fleet::run(git).with_context(|| format!("this clone lacks commit {commit}; run `git fetch --unshallow`"))?;
        tar::Archive::new(fs::File::open(archive)?).unpack(&source)?;

        let mut cargo = Command::new("cargo");
        cargo.current_dir(&source).args(["build", "--locked", "--target-dir", "target"]);
        cargo.args(["-p", "hub-server", "-p", "hub-cli", "-p", "spoke-agent"]);
        cargo.env("CARGO_INCREMENTAL", "0").env("CARGO_PROFILE_DEV_DEBUG", "false");
        ensure!(process::spawn(cargo)?.wait()?.success(), "the build of {commit} failed");
        for name in ["drover", "drover-hub", "drover-spoke"] {
            fs::rename(source.join("target/debug").join(name), folder.join(name))?;
        }
        Ok(fs::remove_dir_all(source)?)
    })
}
