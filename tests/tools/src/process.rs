//! Starts child processes that never outlive the test process.
//!
//! `PR_SET_PDEATHSIG` kills a child when the *thread* that started it exits, and a test's thread exits long before the
//! test binary. One long-lived thread therefore starts all children.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};

use crate::sys;

/// Limits on the end of a log that an error quotes.
const LOG_TAIL_BYTES: u64 = 4096;
const LOG_TAIL_LINES: usize = 15;
const POLL: Duration = Duration::from_millis(20);

type Request = (Command, Sender<io::Result<Child>>);

/// Starts a command that the kernel kills when this process exits for any reason.
pub fn spawn(mut command: Command) -> Result<Child> {
    static SPAWNER: OnceLock<Sender<Request>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (sender, requests) = channel::<Request>();
        let serve = move || {
            // Leave signals to the threads that the program has set up for them.
            let _ = sys::block_signals(&[libc::SIGHUP, libc::SIGINT, libc::SIGTERM]);
            for (mut command, reply) in requests {
                // If the caller is gone, the child handle is dropped here.
                let _ = reply.send(command.spawn());
            }
        };
        // If the thread cannot start, the receiver is dropped with the closure and every request fails.
        let _ = thread::Builder::new().name("spawner".into()).spawn(serve);
        sender
    });
    sys::die_with_parent(&mut command);
    let program = command.get_program().to_string_lossy().into_owned();
    let (reply, response) = channel();
    let lost = || anyhow!("cannot start {program}: the thread that starts programs is gone");
    spawner.send((command, reply)).map_err(|_| lost())?;
    response.recv().map_err(|_| lost())?.with_context(|| format!("cannot start {program}"))
}

/// Runs a short command and collects its output. A non-zero exit status is not an error.
///
/// It skips the parent-death signal of [`spawn`], which needs a full fork. In a large process that costs more than most
/// commands.
pub fn output(mut command: Command) -> Result<Output> {
    command.output().with_context(|| format!("cannot run {}", command.get_program().to_string_lossy()))
}

/// A running program with a log file; killed on drop.
#[derive(Debug)]
pub struct Process {
    name: String,
    log: PathBuf,
    child: Child,
}

impl Process {
    /// Starts a command with its output appended to `log`. It gets its own process group, so that Ctrl-C does not reach
    /// it.
    pub fn start(name: &str, mut command: Command, log: &Path) -> Result<Self> {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("cannot open the log {}", log.display()))?;
        keep_log(log);
        let errors = file.try_clone().context("cannot share a log between stdout and stderr")?;
        command.stdin(Stdio::null()).stdout(file).stderr(errors).process_group(0);
        let child = spawn(command)?;
        Ok(Self { name: name.into(), log: log.into(), child })
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    #[must_use]
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// The exit status, or `None` while it runs.
    pub fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        self.child.try_wait().with_context(|| format!("cannot tell whether {} still runs", self.name))
    }

    /// Sends SIGKILL without waiting.
    pub fn begin_kill(&mut self) {
        // This fails only if the process has already exited.
        let _ = self.child.kill();
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        self.begin_kill();
        let _ = self.child.wait();
    }

    /// Waits until this process, and not another, listens on a loopback port.
    pub(crate) fn wait_listening(&mut self, port: u16, timeout: Duration) -> Result<Listening> {
        let deadline = Instant::now() + timeout;
        loop {
            // Reading the socket table is slow, so it is read only once something accepts connections.
            let accepts = std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
            if accepts && sys::listens(self.pid(), port).context("cannot read /proc to find out who listens")? {
                return Ok(Listening::Yes);
            }
            if self.exit_status()?.is_some() {
                if self.log_tail().to_lowercase().contains("address already in use") {
                    return Ok(Listening::PortTaken);
                }
                return Err(self.failure("exited before listening"));
            }
            if Instant::now() > deadline {
                return Err(self.failure(&format!("did not listen on port {port} within {timeout:?}")));
            }
            thread::sleep(POLL);
        }
    }

    /// Fails if the process has exited.
    pub(crate) fn ensure_running(&mut self) -> Result<()> {
        match self.exit_status()? {
            None => Ok(()),
            Some(status) => bail!(self.failure(&format!("exited unexpectedly ({status})"))),
        }
    }

    /// An error about this process that quotes the end of its log.
    pub(crate) fn failure(&self, what: &str) -> anyhow::Error {
        anyhow!("{} {what}; the end of its log {}:\n{}", self.name, self.log.display(), self.log_tail())
    }

    fn log_tail(&self) -> String {
        file_tail(&self.log).unwrap_or_else(|error| format!("(unreadable: {error})"))
    }
}

/// Links a log into the folder that `run-test.sh` keeps when a test fails, so that it outlives its temporary folder.
pub fn keep_log(log: &Path) {
    let Some(folder) = std::env::var_os("DROVER_TEST_LOGS") else { return };
    let relative = log.strip_prefix(std::env::temp_dir()).unwrap_or(log).to_string_lossy();
    let name = relative.trim_start_matches(['/', '.']).replace('/', "-");
    // The link already exists when a restarted program appends to its log.
    let _ = fs::hard_link(log, Path::new(&folder).join(name));
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The outcome of waiting for a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listening {
    Yes,
    /// The process exited because another one has the port.
    PortTaken,
}

fn file_tail(path: &Path) -> io::Result<String> {
    let length = fs::metadata(path)?.len();
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(last_lines(&String::from_utf8_lossy(&bytes)))
}

/// The last lines of a text, as many as an error quotes.
pub(crate) fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
}

/// Kills every child, including adopted ones (see [`sys::adopt_orphans`]) and their descendants. Call it only just
/// before exiting: it also kills children whose handles are still held.
pub fn kill_children(timeout: Duration) -> Result<()> {
    let deadline = Instant::now() + timeout;
    loop {
        let children = sys::children(std::process::id()).context("cannot list the processes in /proc")?;
        if children.is_empty() {
            return Ok(());
        }
        for child in &children {
            // Errors mean that the child has already exited.
            let _ = sys::send_signal(*child, libc::SIGKILL);
            let _ = sys::reap(*child);
        }
        if Instant::now() > deadline {
            bail!("processes {children:?} survived SIGKILL; /proc/PID/stack shows where they are blocked");
        }
        thread::sleep(POLL);
    }
}
