//! `testkube`: real Kubernetes clusters for as long as a command runs.

mod demo;
mod node;
mod run;
mod test;

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use tests_tools::{Program, Tier, tools};

/// Real Kubernetes clusters for tests and for trying things out.
#[derive(Parser)]
#[command(name = "testkube", version)]
struct Arguments {
    #[command(subcommand)]
    command: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Install pinned programs if this machine does not have them yet, and print their paths
    Build {
        /// Default: all but those of the real node
        programs: Vec<Program>,
    },
    /// Build Drover, and run a hub and in-memory clusters that deploy examples/retail
    Demo(demo::Arguments),
    /// Run `cargo nextest run` with the pinned programs; the system tier gets a shared cluster
    Test {
        #[arg(long, value_enum, default_value_t)]
        tier: Tier,
        /// Arguments for nextest
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<std::ffi::OsString>,
    },
    /// Check JavaScript with TypeScript and ESLint, Python with Ruff and mypy, shell scripts with ShellCheck, and workflows with actionlint
    LintScripts,
    /// Check the licences, sources and advisories of the Rust dependencies with cargo-deny
    LintDependencies {
        /// Download or update the RustSec database first
        #[arg(long)]
        download: bool,
    },
    /// Start clusters, run a command, stop the clusters, and exit with the code of the command
    Run(run::Arguments),
    /// Manage a cluster with a real kubelet and container runtime; needs root and cgroup v1
    #[command(subcommand)]
    Node(node::Action),
}

fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Action::Build { programs } => build(&programs),
        Action::Demo(arguments) => demo::run(arguments),
        Action::Test { tier, arguments } => test::run(tier, &arguments),
        Action::LintScripts => lint_scripts(),
        Action::LintDependencies { download } => tests_tools::dependencies::lint(download).map(|()| ExitCode::SUCCESS),
        Action::Node(action) => node::run(action),
        Action::Run(arguments) => run::run(arguments),
    };
    result.unwrap_or_else(|error| {
        // If stderr is closed, the exit code is the only report.
        let _ = writeln!(io::stderr(), "testkube: {error:#}");
        ExitCode::FAILURE
    })
}

fn lint_scripts() -> Result<ExitCode> {
    tests_tools::browser::lint()?;
    tests_tools::python::lint()?;
    tests_tools::shell::lint()?;
    Ok(ExitCode::SUCCESS)
}

fn build(programs: &[Program]) -> Result<ExitCode> {
    let mut out = io::stdout().lock();
    let standard = Tier::System.programs();
    for program in if programs.is_empty() { &standard } else { programs } {
        writeln!(out, "{}", tools::program(*program)?.display())?;
        // A test on the real node has no route to download them.
        if *program == Program::Node {
            tests_tools::browser::install_packages()?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
