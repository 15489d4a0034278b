//! Checks the repository's shell scripts.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::process;
use crate::tools::{self, Program};

const SCRIPTS: [&str; 3] = [".ci/run", "tests/tools/node.sh", "tests/tools/run-test.sh"];

/// Runs ShellCheck. Findings go to standard output.
pub fn lint() -> Result<()> {
    let mut command = Command::new(tools::program(Program::Shellcheck)?);
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).args(SCRIPTS);
    ensure!(process::spawn(command)?.wait()?.success(), "shellcheck found problems");
    Ok(())
}
