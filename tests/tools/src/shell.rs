//! Checks the repository's shell scripts and workflows.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::process;
use crate::tools::{self, Program};

const SCRIPTS: [&str; 7] = [
    ".ci/prepare",
    ".ci/run",
    "deploy/publish.sh",
    "tests/node/applications/store/programs/postgres.sh",
    "tests/tools/node.sh",
    "tests/tools/prerequisites.sh",
    "tests/tools/run-test.sh",
];
const WORKFLOWS: [&str; 3] =
    [".github/workflows/ci.yaml", ".github/workflows/nightly.yaml", ".github/workflows/release.yaml"];

/// Runs ShellCheck and actionlint. Findings go to standard output.
pub fn lint() -> Result<()> {
    for (program, files) in [(Program::Shellcheck, &SCRIPTS[..]), (Program::Actionlint, &WORKFLOWS)] {
        let mut command = Command::new(tools::program(program)?);
        command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).args(files);
        // actionlint passes the workflows' commands to ShellCheck.
        command.env("PATH", tools::path_with(&[Program::Shellcheck])?);
        ensure!(process::spawn(command)?.wait()?.success(), "{} found problems", program.file_name());
    }
    Ok(())
}
