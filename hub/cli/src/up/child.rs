//! Starts and stops the hub and spoke processes of `drover up`.
//!
//! Each child has its own process group, so Ctrl-C reaches only `drover`, which then stops the children in order. If
//! `drover` is killed instead, the kernel signals them (`--die-with-parent`).

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child as Process, ChildStdout, Command};

use super::work_dir::tail;

/// Grace period between SIGTERM and SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);
/// Size limit for the line that a child prints when it is ready.
const LINE_BYTES_MAX: u64 = 16 * 1024;

pub struct Child {
    name: String,
    log: PathBuf,
    process: Process,
    stdout: Option<ChildStdout>,
}

impl Child {
    /// Starts a process and appends its output to `log`. Call this on the main thread: the kernel kills a child when
    /// the thread that spawned it exits.
    pub fn start(name: &str, mut command: Command, log: &Path, reads_stdout: bool) -> Result<Self> {
        let file = open_log(log)?;
        let stdout = if reads_stdout { Stdio::piped() } else { clone(&file, log)?.into() };
        command.stdin(Stdio::null()).stdout(stdout).stderr(clone(&file, log)?);
        // Keep colour codes out of the log file.
        command.process_group(0).kill_on_drop(true).env("NO_COLOR", "1");
        let mut process =
            command.spawn().with_context(|| format!("cannot start {}", command.as_std().get_program().display()))?;
        let stdout = process.stdout.take();
        Ok(Self { name: name.to_owned(), log: log.to_path_buf(), process, stdout })
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Reads the first line of stdout. If the process exits or times out first, the error includes the end of its log.
    pub async fn first_line(&mut self, limit: Duration) -> Result<String> {
        let stdout = self.stdout.take().context("the child's stdout is not captured")?;
        let mut line = String::new();
        let mut reader = BufReader::new(tokio::io::AsyncReadExt::take(stdout, LINE_BYTES_MAX));
        match tokio::time::timeout(limit, reader.read_line(&mut line)).await {
            Ok(Ok(bytes)) if bytes > 0 => Ok(line),
            Ok(_) => {
                let status = self.process.wait().await.with_context(|| format!("cannot wait for {}", self.name))?;
                bail!("{}", self.exit_message(status))
            }
            Err(_) => bail!(
                "{} is not ready after {} s; last lines of {}:\n{}",
                self.name,
                limit.as_secs(),
                self.log.display(),
                tail(&self.log)
            ),
        }
    }

    /// The exit status and the end of the log, or `None` while the process is running.
    pub fn exit_report(&mut self) -> Option<String> {
        match self.process.try_wait() {
            Ok(Some(status)) => Some(self.exit_message(status)),
            _ => None,
        }
    }

    fn exit_message(&self, status: ExitStatus) -> String {
        format!("{} exited ({status}); last lines of {}:\n{}", self.name, self.log.display(), tail(&self.log))
    }

    fn signal(&self, signal: Signal) {
        // A reaped child has no id, so a reused pid is never signalled.
        let id = self.process.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Some(id) = id {
            // Errors are ignored because the child may be exiting. SIGKILL goes to the group, to include grandchildren.
            let _ = if signal == Signal::KILL { kill_process_group(id, signal) } else { kill_process(id, signal) };
        }
    }
}

/// Stops one group after another: sends SIGTERM, waits up to `STOP_TIMEOUT`, then sends SIGKILL. Once `force`
/// completes, all remaining processes are killed without waiting.
pub async fn stop(groups: Vec<Vec<Child>>, force: impl Future<Output = ()>) {
    tokio::pin!(force);
    let mut is_forced = false;
    for mut children in groups {
        for child in &children {
            child.signal(Signal::TERM);
        }
        if !is_forced {
            tokio::select! {
                () = wait(&mut children) => continue,
                () = tokio::time::sleep(STOP_TIMEOUT) => {}
                () = &mut force => is_forced = true,
            }
        }
        for child in &children {
            child.signal(Signal::KILL);
        }
        wait(&mut children).await;
    }
}

async fn wait(children: &mut [Child]) {
    for child in children {
        // An error means that the child was already reaped.
        let _ = child.process.wait().await;
    }
}

fn open_log(path: &Path) -> Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
    file.with_context(|| format!("cannot open {}", path.display()))
}

fn clone(file: &File, path: &Path) -> Result<File> {
    file.try_clone().with_context(|| format!("cannot open {}", path.display()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;

    fn shell(script: &str, folder: &Path) -> Child {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Child::start("shell", command, &folder.join("shell.log"), true).unwrap()
    }

    #[tokio::test]
    async fn early_exit_error_includes_log_tail() {
        let folder = tempfile::tempdir().unwrap();
        let mut child = shell("echo no such directory >&2; exit 3", folder.path());
        let error = child.first_line(Duration::from_secs(20)).await.unwrap_err().to_string();
        assert!(error.contains("exit status: 3") && error.contains("  no such directory"), "{error}");
    }

    #[tokio::test]
    async fn kills_process_group_that_ignores_sigterm() {
        let folder = tempfile::tempdir().unwrap();
        let mut child = shell("trap '' TERM; echo $$; sleep 600 & sleep 600", folder.path());
        let id: i32 = child.first_line(Duration::from_secs(20)).await.unwrap().trim().parse().unwrap();
        let group = Pid::from_raw(id).unwrap();
        let other = shell("trap '' TERM; echo $$; sleep 600", folder.path());
        // `force` completes once, and must also apply to the second group.
        stop(vec![vec![child], vec![other]], async {}).await;
        // Killed processes vanish once they are reaped, which init does for grandchildren.
        let gone = async {
            while rustix::process::test_kill_process_group(group).is_ok() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), gone).await.unwrap();
    }

    #[tokio::test]
    async fn does_not_wait_after_graceful_exit() {
        let folder = tempfile::tempdir().unwrap();
        let mut child = shell("trap 'exit 0' TERM; echo ready; while :; do sleep 0.01; done", folder.path());
        child.first_line(Duration::from_secs(20)).await.unwrap();
        assert_eq!(child.exit_report(), None);
        let started = std::time::Instant::now();
        stop(vec![vec![child]], std::future::pending()).await;
        assert!(started.elapsed() < STOP_TIMEOUT);
    }
}
