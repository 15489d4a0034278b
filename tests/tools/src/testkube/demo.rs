//! `testkube demo`, which `cargo demo` and `make demo` call. `cargo run` cannot do this, because it builds one program.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result};
use tests_tools::{Program, programs, tools};

/// Seconds after which the demo starts without Helm.
const HELM_INSTALL_SECS_MAX: &str = "120";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Use this many real clusters instead of in-memory ones; needs Go
    #[arg(long)]
    clusters: Option<u32>,
    /// Arguments for `drover up`, such as --dir FOLDER
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    up: Vec<OsString>,
}

pub(crate) fn run(arguments: Arguments) -> Result<ExitCode> {
    let drover = programs::program("drover")?;
    let testkube = drover.with_file_name("testkube");
    let mut command = match arguments.clusters {
        Some(count) => {
            let mut command = Command::new(&testkube);
            command.args(["run", "--clusters", &count.to_string(), "--"]).arg(&drover);
            command
        }
        None => Command::new(&drover),
    };
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/retail").canonicalize()?;
    command.args(["up", "--source"]).arg(example).args(arguments.up);
    if arguments.clusters.is_some() {
        command.arg("{kubeconfigs}");
    }
    if provide_helm(&testkube) {
        command.env("PATH", tools::path_with(&[Program::Helm])?);
    }
    Err(command.exec()).context("cannot start the demo")
}

/// Whether the pinned Helm is there to be used. The demo can do without Helm, so it never waits for a Go build: only
/// micromamba installs a prebuilt one.
fn provide_helm(testkube: &Path) -> bool {
    if tools::on_path("helm").is_some() || tools::on_path("micromamba").is_none() {
        return false;
    }
    let mut install = Command::new("timeout");
    install.args(["--foreground", HELM_INSTALL_SECS_MAX]).arg(testkube).args(["build", "helm"]);
    let is_installed = install.stdout(std::process::Stdio::null()).status().is_ok_and(|status| status.success());
    if !is_installed {
        let _ = writeln!(io::stderr(), "testkube: Helm could not be installed, so the demo runs without it");
    }
    is_installed
}
