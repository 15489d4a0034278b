//! Extracts shell blocks from documentation pages and runs them.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};

use anyhow::{Context as _, Result, bail};
use tests_tools::fleet::{WAIT, program};
use tests_tools::{Program, process, tools};

/// Printed after each block to mark the end of its output.
const MARK: &str = "--- end of block";

/// Returns the `sh` code blocks of a Markdown page, in order.
#[must_use]
pub fn blocks(page: &str) -> VecDeque<String> {
    let mut blocks = VecDeque::new();
    let mut open: Option<String> = None;
    for line in page.lines() {
        match (line, open.take()) {
            ("```sh", _) => open = Some(String::new()),
            ("```", Some(block)) => blocks.push_back(block),
            (_, Some(block)) => open = Some(block + line + "\n"),
            (_, None) => {}
        }
    }
    blocks
}

/// A shell that runs blocks one after another. Dropping it kills the processes it started.
#[derive(Debug)]
pub struct Shell {
    child: Child,
    lines: Receiver<String>,
}

impl Shell {
    pub fn start(mut command: Command) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut child = process::spawn(command)?;
        let stdout = BufReader::new(child.stdout.take().context("no stdout")?);
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let mut shell = Self { child, lines };
        shell.run("set -euo pipefail; exec 2>&1")?;
        Ok(shell)
    }

    /// Runs a block and returns its output.
    pub fn run(&mut self, block: &str) -> Result<String> {
        let stdin = self.child.stdin.as_mut().context("no stdin")?;
        write!(stdin, "{block}\necho '{MARK}'\n").and_then(|()| stdin.flush()).context("the shell exited")?;
        let mut text = String::new();
        loop {
            match self.lines.recv_timeout(WAIT) {
                Ok(line) if line == MARK => return Ok(text),
                Ok(line) => text = text + &line + "\n",
                Err(RecvTimeoutError::Disconnected) => bail!("shell block failed:\n{block}\nOutput:\n{text}"),
                Err(RecvTimeoutError::Timeout) => bail!("shell block timed out:\n{block}\nOutput:\n{text}"),
            }
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The process group includes any hub and spoke that the blocks started.
        let group = format!("-{}", self.child.id());
        let _ = Command::new("kill").args(["-KILL", "--", &group]).stderr(Stdio::null()).status();
        let _ = self.child.wait();
    }
}

/// Sets up a clean user environment with the Drover binaries, kubectl, helm and kustomize on `PATH`.
pub fn environment(command: &mut Command, home: &Path) -> Result<()> {
    let mut folders = vec![program("drover")?];
    for tool in [Program::Kubectl, Program::Helm, Program::Kustomize] {
        folders.push(tools::program(tool)?);
    }
    let mut folders: Vec<_> = folders.iter().filter_map(|path| path.parent()).map(Path::to_owned).collect();
    folders.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    command.current_dir(home).env("PATH", std::env::join_paths(folders)?).env("HOME", home);
    for variable in ["XDG_CONFIG_HOME", "DROVER_CONTEXT", "DROVER_TOKEN", "KUBECONFIG", "BASH_ENV"] {
        command.env_remove(variable);
    }
    for role in ["AUTHOR", "COMMITTER"] {
        command.env(format!("GIT_{role}_NAME"), "Test").env(format!("GIT_{role}_EMAIL"), "test@example.com");
    }
    Ok(())
}
