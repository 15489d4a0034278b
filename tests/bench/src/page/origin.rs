//! Finds out which code and which machine the figures are from.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet;

/// Text is left out, so that committing the page does not outdate it.
const CODE: [&str; 3] = ["--", ".", ":!*.md"];

pub(super) struct Origin {
    /// The last one that changed the code.
    pub(super) commit: String,
    pub(super) hardware: String,
}

impl Origin {
    pub(super) fn find() -> Result<Self> {
        let changes = git(&["status", "--porcelain", "--untracked-files=no"])?;
        ensure!(
            changes.is_empty(),
            "the figures would name a commit that lacks these changes; commit them:\n{changes}"
        );
        Ok(Self { commit: git(&["log", "-1", "--abbrev=8", "--format=%h"])?, hardware: hardware()? })
    }
}

fn git(args: &[&str]) -> Result<String> {
    let mut command = Command::new("git");
    command.args(args).args(CODE);
    Ok(fleet::run(command)?.trim_end().to_owned())
}

fn hardware() -> Result<String> {
    let field = |file: &str, name: &str| {
        let text = fs::read_to_string(file).ok()?;
        Some(text.lines().find(|line| line.starts_with(name))?.split_once(':')?.1.trim().to_owned())
    };
    let cores = std::thread::available_parallelism()?;
    let model = field("/proc/cpuinfo", "model name").unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let memory = field("/proc/meminfo", "MemTotal").context("cannot read the size of the memory in /proc/meminfo")?;
    let kib: u64 = memory.trim_end_matches("kB").trim().parse()?;
    Ok(format!("{cores} cores of {model}, {} GiB", kib.div_ceil(1 << 20)))
}
