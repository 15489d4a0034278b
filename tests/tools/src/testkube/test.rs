//! `testkube test`: runs nextest beside one cluster that the conformance tests share.

use std::ffi::OsString;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use tests_tools::{Client, Cluster, Options, Program, preflight, process, tools};

pub(crate) fn run(arguments: &[OsString]) -> Result<ExitCode> {
    preflight::require()?;
    let mut command = Command::new(tools::program(Program::Nextest)?);
    // The hub finds ssh on its PATH.
    command.args(["nextest", "run"]).args(arguments).env("PATH", tools::path_with(&[Program::Ssh])?);
    // Polling creates many errors that nobody prints; panics keep their backtraces.
    command.env("RUST_LIB_BACKTRACE", "0");
    let cluster = Cluster::start(Options::full("shared"))?;
    command.env(Client::SHARED_VARIABLE, cluster.dir());
    let status = process::spawn(command)?.wait().context("cannot wait for nextest")?;
    Ok(crate::run::exit_code(status))
}
