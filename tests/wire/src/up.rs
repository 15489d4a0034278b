//! Runs `drover up` and observes its events, exit code and child processes.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{AT_ONCE, Repo, program};
use tests_tools::{process, sys};

use crate::{POLL_INTERVAL, STEP_TIMEOUT, procfs};

/// A temporary folder and source repository for runs of `drover up`.
pub struct Workspace {
    pub repo: Repo,
    runs: u32,
    dir: tempfile::TempDir,
}

impl Workspace {
    /// Creates the repository and commits these files.
    pub fn new(files: &[(&str, &str)]) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot create a temporary folder")?;
        let repo = Repo::new(dir.path().join("source"))?;
        repo.write("rollout.drover.yaml", AT_ONCE)?;
        for (path, text) in files {
            repo.write(path, text)?;
        }
        repo.commit("initial commit")?;
        Ok(Self { repo, runs: 0, dir })
    }

    /// Starts `drover up -o json` on the repository. The work folder persists between runs.
    pub fn up(&mut self, args: &[&str]) -> Result<Up> {
        let source = self.repo.dir().to_owned();
        self.up_from(&source, args)
    }

    /// Like [`Self::up`], with a different source.
    pub fn up_from(&mut self, source: &Path, args: &[&str]) -> Result<Up> {
        self.runs += 1;
        let file = |kind: &str| self.dir.path().join(format!("up-{}.{kind}", self.runs));
        let (stdout, stderr) = (file("out"), file("err"));
        let mut command = Command::new(program("drover")?);
        command.args(["up", "-o", "json", "--source"]).arg(source).arg("--dir").arg(self.work());
        command.args(args).stdin(Stdio::null()).process_group(0);
        command.stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        process::keep_log(&stdout);
        process::keep_log(&stderr);
        Ok(Up { child: process::spawn(command)?, stdout, stderr })
    }

    #[must_use]
    pub fn work(&self) -> PathBuf {
        self.dir.path().join("work")
    }

    /// Like [`Self::text`], for a command that prints JSON.
    pub fn drover(&self, args: &[&str]) -> Result<Json> {
        Ok(serde_json::from_str(&self.text(args)?)?)
    }

    /// Runs `drover` against the hub of the work folder, and returns its output.
    pub fn text(&self, args: &[&str]) -> Result<String> {
        tests_tools::fleet::run(self.command(args)?)
    }

    pub fn command(&self, args: &[&str]) -> Result<Command> {
        let mut command = Command::new(program("drover")?);
        command.args(args).env("DROVER_CONTEXT", self.work().join("context.json"));
        Ok(command)
    }
}

/// One run; killed when dropped.
pub struct Up {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Up {
    /// The events printed so far. Every complete line of stdout must be an event.
    pub fn events(&self) -> Result<Vec<Json>> {
        let text = fs::read_to_string(&self.stdout)?;
        let complete = text.rsplit_once('\n').map_or("", |(complete, _)| complete);
        let event = |line: &str| serde_json::from_str(line).with_context(|| format!("invalid event: {line}"));
        complete.lines().map(event).collect()
    }

    #[must_use]
    pub fn stderr(&self) -> String {
        fs::read_to_string(&self.stderr).unwrap_or_default()
    }

    /// Waits for the first matching event.
    pub fn wait(&mut self, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<Json> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            // Check for exit first, so that the last events are still read afterwards.
            let ended = self.child.try_wait()?;
            if let Some(event) = self.events()?.into_iter().find(|event| predicate(event)) {
                return Ok(event);
            }
            if ended.is_some() || Instant::now() > deadline {
                bail!("timed out waiting for {description} ({ended:?}): {:?}\n{}", self.events()?, self.stderr());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// The process and all its descendants.
    pub fn processes(&self) -> Result<Vec<procfs::Process>> {
        let own = procfs::Process::of(self.child.id()).context("drover up is not running")?;
        Ok(procfs::descendants(self.child.id())?.into_iter().chain([own]).collect())
    }

    /// Sends SIGINT, like Ctrl-C.
    pub fn interrupt(&self) -> Result<()> {
        sys::send_signal(self.child.id(), libc::SIGINT).context("interrupt drover up")
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    pub fn wait_exit(&mut self) -> Result<ExitStatus> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            ensure!(Instant::now() < deadline, "drover up did not exit: {:?}\n{}", self.events()?, self.stderr());
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.kill();
    }
}

/// Waits until all of these processes have exited.
pub fn wait_all_exited(processes: &[procfs::Process]) -> Result<()> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let running: Vec<u32> = processes.iter().filter(|item| item.is_running()).map(|item| item.pid).collect();
        if running.is_empty() {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "processes {running:?} are still running");
        std::thread::sleep(POLL_INTERVAL);
    }
}
