//! Runs the Node.js scripts in `tests/browser`, which drive Chromium, and the checks of all JavaScript.
//!
//! A script gets its input as JSON in `DROVER_BROWSER_INPUT`. It asks its parent to act, for example to restart a hub,
//! by printing a line of JSON, and reads the answer from its standard input.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use sha2::{Digest as _, Sha256};

use crate::tools::{self, Program};
use crate::{install, process};

const MANIFESTS: [&str; 2] = ["package.json", "package-lock.json"];

fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Installs the pinned npm packages into the cache, and links them into `tests/browser`, where Node.js looks for them.
pub fn install_packages() -> Result<PathBuf> {
    let scripts = checkout().join("tests/browser");
    let lock = fs::read(scripts.join(MANIFESTS[1])).context("cannot read the lock file of tests/browser")?;
    let key = format!("npm-{}", hex::encode(&Sha256::digest(lock)[..8]));
    let folder = tools::cached(&key, |folder| {
        fs::create_dir_all(folder)?;
        MANIFESTS.iter().try_for_each(|name| fs::copy(scripts.join(name), folder.join(name)).map(drop))?;
        let mut npm = Command::new("npm");
        npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--include=dev", "--engine-strict"]);
        npm.current_dir(folder).env("PATH", tools::path_with(&[Program::Node])?);
        install::run(npm).map(drop)
    })?;
    let (modules, link) = (folder.join("node_modules"), scripts.join("node_modules"));
    if fs::read_link(&link).ok().as_ref() != Some(&modules) {
        // A rename replaces the link atomically, because tests get here at the same time.
        let staging = tempfile::tempdir_in(&scripts)?;
        std::os::unix::fs::symlink(&modules, staging.path().join("link"))?;
        fs::rename(staging.path().join("link"), &link)
            .with_context(|| format!("cannot replace {}; remove it", link.display()))?;
    }
    Ok(modules)
}

fn node() -> Result<Command> {
    let mut command = Command::new(tools::program(Program::Node)?);
    command.current_dir(checkout());
    Ok(command)
}

/// Type-checks and lints the console's script and the browser tests. Findings go to standard output.
pub fn lint() -> Result<()> {
    let modules = install_packages()?;
    let config = "--config=tests/browser/eslint.config.js";
    let checks = [
        ("typescript/bin/tsc", &["--project", "tests/browser"][..]),
        ("eslint/bin/eslint.js", &[config, "--max-warnings=0", "hub/console/assets", "hub/web/src", "tests/browser"]),
    ];
    for (program, args) in checks {
        let mut command = node()?;
        command.arg(modules.join(program)).args(args);
        ensure!(process::spawn(command)?.wait()?.success(), "{program} found problems");
    }
    Ok(())
}

/// Runs a script until it ends, and passes each of its requests to `answer`. Its errors go to standard error.
pub fn run(script: &str, input: &Json, mut answer: impl FnMut(&Json) -> Result<Json>) -> Result<()> {
    install_packages()?;
    let mut command = node()?;
    command.arg(Path::new("tests/browser").join(script)).stdin(Stdio::piped()).stdout(Stdio::piped());
    command.env("DROVER_BROWSER_INPUT", input.to_string());
    command.env(tools::CHROMIUM_VARIABLE, tools::program(Program::Chromium)?);
    let mut child = process::spawn(command)?;
    let (mut answers, requests) = child.stdin.take().zip(child.stdout.take()).context("the script has no pipes")?;
    let served = BufReader::new(requests).lines().try_for_each(|line| {
        let line = line?;
        let request = serde_json::from_str(&line).with_context(|| format!("{script} printed {line:?}"))?;
        let reply = answer(&request).with_context(|| format!("cannot answer {line} from {script}"))?;
        anyhow::Ok(writeln!(answers, "{reply}")?)
    });
    // A script that waits for an answer closes its browser when its input ends.
    drop(answers);
    let status = child.wait()?;
    served?;
    ensure!(status.success(), "{script} failed with {status}; its error is printed above");
    Ok(())
}
