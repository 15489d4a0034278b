//! Checks the repository's Python code.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::process;
use crate::tools::{self, Program};

/// Formats, lints and type-checks the Ansible callback plugin, the manual's preprocessor and the node tests'
/// applications. Findings go to standard output.
pub fn lint() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    ["spoke/ansible/callback", "docs/site", "tests/node/applications"]
        .into_iter()
        .try_for_each(|folder| lint_folder(&root.join(folder)))
}

fn lint_folder(folder: &Path) -> Result<()> {
    // mypy reads the types of Ansible from this interpreter's packages.
    let python = tools::program(Program::AnsiblePlaybook)?.with_file_name("python3");
    let python = format!("--python-executable={}", python.display());
    let cache = format!("--cache-dir={}", tools::cache_dir()?.join("mypy-cache").display());
    let checks = [
        (Program::Ruff, &["format", "--no-cache", "--diff"][..]),
        (Program::Ruff, &["check", "--no-cache"]),
        (Program::Mypy, &[python.as_str(), cache.as_str()]),
    ];
    for (program, args) in checks {
        let mut command = Command::new(tools::program(program)?);
        command.current_dir(folder).args(args).arg(".");
        ensure!(process::spawn(command)?.wait()?.success(), "{} found problems", program.file_name());
    }
    Ok(())
}
