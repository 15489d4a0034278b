//! `testkube test`: runs nextest. The system tier also gets one cluster, which the conformance tests share.

use std::ffi::OsString;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result};
use tests_tools::{Client, Cluster, Options, Program, Tier, process, programs, tools};

pub(crate) fn run(tier: Tier, arguments: &[OsString]) -> Result<ExitCode> {
    let mut command = Command::new(tools::program(Program::Nextest)?);
    // The tests that `cargo test` ignores need this tier's programs, or its time.
    command.args(["nextest", "run", "--run-ignored=all"]).args(arguments);
    programs::build()?;
    command.env(programs::BUILT_VARIABLE, "1");
    // Polling creates many errors that nobody prints; panics keep their backtraces.
    command.env("RUST_LIB_BACKTRACE", "0");
    let _cluster = match tier {
        Tier::Quick => {
            // Installing them first keeps a Go build from starving running tests.
            tier.programs().into_iter().try_for_each(|program| tools::program(program).map(drop))?;
            // Git finds gpg on its PATH.
            command.env("PATH", tools::path_with(&[Program::Gpg])?);
            command.env(Tier::QUICK_VARIABLE, "1");
            None
        }
        Tier::System => {
            // The hub finds ssh on its PATH.
            command.env("PATH", tools::path_with(&[Program::Ssh])?);
            let cluster = Cluster::start(Options::full("shared"))?;
            command.env(Client::SHARED_VARIABLE, cluster.dir());
            Some(cluster)
        }
    };
    let status = process::spawn(command)?.wait().context("cannot wait for nextest")?;
    Ok(crate::run::exit_code(status))
}
