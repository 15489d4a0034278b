//! `testkube node`: a cluster with a real kubelet.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result};
use tests_tools::node;

#[derive(clap::Subcommand)]
pub(crate) enum Action {
    /// Print why this machine cannot run the node, and exit 1 if it cannot
    Check,
    /// Start the node and leave it running
    Up,
    /// Run a command inside the running node, with kubectl and crane set up for it
    Exec(Inside),
    /// Stop the node
    Down,
    /// Start the node, run a command inside it, stop the node, and exit with the code of the command
    Run(Inside),
}

#[derive(clap::Args)]
pub(crate) struct Inside {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(action: Action) -> Result<ExitCode> {
    match action {
        Action::Check => check(),
        Action::Up => replace_with(node::start_command()?.arg("up")),
        Action::Exec(inside) => replace_with(node::command_with_programs()?.arg("exec").args(inside.command)),
        Action::Down => replace_with(node::command()?.arg("down")),
        Action::Run(inside) => replace_with(node::start_command()?.arg("run").args(inside.command)),
    }
}

fn check() -> Result<ExitCode> {
    let obstacles = node::obstacles()?;
    if obstacles.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(io::stdout(), "this machine cannot run the node: {}", obstacles.join("; "))?;
    Ok(ExitCode::FAILURE)
}

/// The script takes this process's place, so that it gets the signals and can stop the node.
fn replace_with(script: &mut Command) -> Result<ExitCode> {
    Err(script.exec()).context("cannot run tests/tools/node.sh")
}
