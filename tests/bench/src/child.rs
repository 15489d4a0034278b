//! Runs part of a benchmark in a child process, which reads one command per line on stdin and answers each with a line
//! of JSON.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child as Process, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::Value as Json;
use tests_tools::{process, sys};
use tokio::sync::mpsc;

const TIMEOUT: Duration = Duration::from_secs(600);

/// A running child process, killed on drop.
pub(crate) struct Child {
    process: Process,
    input: ChildStdin,
    output: Receiver<String>,
}

impl Child {
    /// Starts this program with a hidden subcommand.
    pub(crate) fn start(arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe().context("cannot find the path of this executable")?);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = process::spawn(command)?;
        let input = process.stdin.take().context("no stdin")?;
        let lines = BufReader::new(process.stdout.take().context("no stdout")?).lines();
        let (sender, output) = channel();
        // A read from a pipe has no timeout, so it gets a thread, which ends with the child.
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Ok(Self { process, input, output })
    }

    #[must_use]
    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Sends a command without waiting for the response.
    pub(crate) fn send(&mut self, command: &str) -> Result<()> {
        writeln!(self.input, "{command}").and_then(|()| self.input.flush()).context("the child process exited")
    }

    /// Reads the next line of JSON.
    pub(crate) fn receive(&mut self) -> Result<Json> {
        self.receive_within(TIMEOUT)
    }

    pub(crate) fn receive_within(&mut self, timeout: Duration) -> Result<Json> {
        let line = match self.output.recv_timeout(timeout) {
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => bail!("the child process did not respond within {timeout:?}"),
            Err(RecvTimeoutError::Disconnected) => bail!("the child process exited"),
        };
        serde_json::from_str(&line).with_context(|| format!("the child process printed invalid JSON: {line:?}"))
    }

    /// Sends a command and waits for the response.
    pub(crate) fn request(&mut self, command: &str) -> Result<Json> {
        self.send(command)?;
        self.receive()
    }

    pub(crate) fn signal(&self, number: i32) -> Result<()> {
        sys::send_signal(self.pid(), number).context("the child process exited")
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // This fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Prints a response to the parent process.
#[allow(clippy::print_stdout, reason = "the parent process reads stdout")]
pub(crate) fn respond(answer: &Json) {
    println!("{answer}");
}

/// The commands from the parent process, until it closes stdin.
#[must_use]
pub(crate) fn commands() -> mpsc::Receiver<String> {
    let (sender, commands) = mpsc::channel(1);
    // Reading stdin blocks, so it gets its own thread, which ends with the process.
    std::thread::spawn(move || {
        for command in std::io::stdin().lines().map_while(Result::ok) {
            if sender.blocking_send(command).is_err() {
                return;
            }
        }
    });
    commands
}
