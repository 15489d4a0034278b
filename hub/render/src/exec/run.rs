//! Supervises one run of a program: enforces its limits, collects its output and classifies failures.

use std::io::{Read, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use proto_os::budget::{Budget, Reservation, START_BYTES};
use rustix::process::{Pid, Signal, kill_process_group};
use zeroize::Zeroizing;

use super::child::{CHILD_ARG, Request};
use super::spawn::spawn;
use crate::limits;

/// The resource limits of one run.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Wall-clock time.
    pub secs: u64,
    pub cpu_secs: u64,
    /// Resident memory.
    pub memory_bytes: u64,
    /// The size of stdout.
    pub output_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            secs: limits::RENDER_SECS_MAX,
            cpu_secs: limits::RENDER_CPU_SECS_MAX,
            memory_bytes: limits::RENDER_MEMORY_BYTES_MAX,
            output_bytes: limits::RENDER_OUTPUT_BYTES_MAX,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    #[error("cannot be started: {0}")]
    Start(String),
    #[error("timed out after {0} s; simplify the templates, or split the bundle")]
    Timeout(u64),
    #[error("exceeded the memory limit of {0} bytes; simplify the templates, or split the bundle")]
    Memory(u64),
    #[error("was stopped because other renderings hold the memory that it needs")]
    Displaced,
    #[error("exceeded the output limit of {0} bytes; simplify the templates, or split the bundle")]
    Output(usize),
    #[error("was cancelled because the rendering is no longer needed")]
    Cancelled,
    #[error("was killed by the kernel: it exceeded {0} s of CPU time, or the host ran out of memory")]
    Killed(u64),
    /// The program exited with this error output.
    #[error("{0}")]
    Stderr(String),
}

/// Passed through a pipe, because other users can read a program's arguments and its children inherit its environment.
pub(super) type Secret = Zeroizing<Vec<u8>>;

impl Failure {
    /// Whether a retry may succeed. On a busy host, valid input can exceed the time and memory limits.
    pub(crate) const fn is_transient(&self) -> bool {
        !matches!(self, Self::Output(_) | Self::Stderr(_))
    }
}

pub(super) struct Job<'a> {
    pub(super) request: Request,
    pub(super) folder: &'a Path,
    pub(super) env: Vec<(String, String)>,
    /// At most `limits::CREDENTIAL_BYTES_MAX`, which fits in the pipe's buffer.
    pub(super) stdin: Option<Secret>,
    pub(super) limits: Limits,
    pub(super) child: &'a Path,
    /// Polled during the run. The program is killed when this returns `false`.
    pub(super) is_wanted: &'a dyn Fn() -> bool,
}

/// A message from a pipe's reader thread.
enum PipeEvent {
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    Overflow,
}

/// Runs a program to completion and returns its stdout.
pub(super) fn run(job: &Job<'_>, budget: &Budget) -> Result<Vec<u8>, Failure> {
    let attempt = |bytes| run_once(job, &mut budget.reserve(bytes, job.is_wanted).ok_or(Failure::Cancelled)?);
    match attempt(START_BYTES) {
        Err(Failure::Displaced) => attempt(job.limits.memory_bytes),
        result => result,
    }
}

fn run_once(job: &Job<'_>, memory: &mut Reservation<'_>) -> Result<Vec<u8>, Failure> {
    let mut child = start(job)?;
    if let (Some(mut pipe), Some(secret)) = (child.stdin.take(), &job.stdin) {
        // A program that exits early reports its own error.
        let _ = pipe.write_all(secret);
    }
    let events = read_pipes(&mut child, job.limits.output_bytes);
    let output = supervise(&child, &events, job, memory);
    if output.is_err() {
        kill(&child);
    }
    let status = child.wait().map_err(|error| Failure::Start(error.to_string()))?;
    let (stdout, stderr) = output?;
    classify(status, stdout, &stderr, &job.limits)
}

fn start(job: &Job<'_>) -> Result<Child, Failure> {
    use std::os::unix::process::CommandExt as _;
    let request = serde_json::to_string(&job.request).map_err(|error| Failure::Start(error.to_string()))?;
    let mut command = Command::new(job.child);
    command.args([CHILD_ARG, &request]).env_clear().envs(job.env.iter().map(|(name, value)| (name, value)));
    command.current_dir(job.folder).process_group(0);
    command.stdin(if job.stdin.is_some() { Stdio::piped() } else { Stdio::null() });
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    spawn(command).map_err(|error| Failure::Start(error.to_string()))
}

/// Reads stdout and stderr in separate threads, because a full pipe would block the program.
fn read_pipes(child: &mut Child, output_bytes: usize) -> Receiver<PipeEvent> {
    let (sender, events) = channel();
    let stdout = child.stdout.take().map(|pipe| Box::new(pipe) as Box<dyn Read + Send>);
    let stderr = child.stderr.take().map(|pipe| Box::new(pipe) as Box<dyn Read + Send>);
    let spawn_reader = |pipe: Option<Box<dyn Read + Send>>, sender: Sender<PipeEvent>, max, is_stdout| {
        let serve = move || {
            let events = match (pipe.map(|pipe| read_to(pipe, max)).unwrap_or_default(), is_stdout) {
                (Some(bytes), true) => PipeEvent::Stdout(bytes),
                (None, true) => PipeEvent::Overflow,
                (bytes, false) => PipeEvent::Stderr(bytes.unwrap_or_default()),
            };
            // The receiver is gone if the program was killed.
            let _ = sender.send(events);
        };
        // If the thread cannot start, the sender is dropped and the run fails.
        let _ = thread::Builder::new().name("render-reader".into()).spawn(serve);
    };
    spawn_reader(stdout, sender.clone(), output_bytes, true);
    spawn_reader(stderr, sender, limits::RENDER_STDERR_BYTES_MAX, false);
    events
}

/// Reads to the end; `None` if there are more than `max` bytes.
fn read_to(pipe: impl Read, max: usize) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(max).unwrap_or(u64::MAX).saturating_add(1);
    // A broken pipe is treated as closed.
    let _ = pipe.take(limit).read_to_end(&mut bytes);
    (bytes.len() <= max).then_some(bytes)
}

/// Waits for both pipes to close, while enforcing the limits and checking for cancellation.
fn supervise(
    child: &Child,
    events: &Receiver<PipeEvent>,
    job: &Job<'_>,
    memory: &mut Reservation<'_>,
) -> Result<(Vec<u8>, Vec<u8>), Failure> {
    let limits = &job.limits;
    let deadline = Instant::now() + Duration::from_secs(limits.secs);
    let (mut stdout, mut stderr) = (None, None);
    loop {
        match events.recv_timeout(Duration::from_millis(limits::RENDER_POLL_MILLIS)) {
            Ok(PipeEvent::Stdout(bytes)) => stdout = Some(bytes),
            Ok(PipeEvent::Stderr(bytes)) => stderr = Some(bytes),
            Ok(PipeEvent::Overflow) => return Err(Failure::Output(limits.output_bytes)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(Failure::Start("cannot read its output".into())),
        }
        if let (Some(stdout), Some(stderr)) = (&mut stdout, &mut stderr) {
            return Ok((std::mem::take(stdout), std::mem::take(stderr)));
        }
        if Instant::now() > deadline {
            return Err(Failure::Timeout(limits.secs));
        }
        if !(job.is_wanted)() {
            return Err(Failure::Cancelled);
        }
        let resident = resident_bytes(child.id());
        if resident > limits.memory_bytes {
            return Err(Failure::Memory(limits.memory_bytes));
        }
        if !memory.cover(resident, limits.memory_bytes) {
            return Err(Failure::Displaced);
        }
    }
}

/// The resident memory of a process; 0 if it has exited, or on a system without `/proc`.
fn resident_bytes(pid: u32) -> u64 {
    let pages = std::fs::read_to_string(format!("/proc/{pid}/statm"))
        .ok()
        .and_then(|text| text.split_whitespace().nth(1)?.parse::<u64>().ok());
    let page = u64::try_from(rustix::param::page_size()).unwrap_or(4096);
    pages.unwrap_or_default().saturating_mul(page)
}

/// Kills the program's process group. The child has not been reaped yet, so its id cannot have been reused.
fn kill(child: &Child) {
    if let Some(pid) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
        // It may already have exited.
        let _ = kill_process_group(pid, Signal::KILL);
    }
}

fn classify(status: ExitStatus, stdout: Vec<u8>, stderr: &[u8], limits: &Limits) -> Result<Vec<u8>, Failure> {
    if status.success() {
        return Ok(stdout);
    }
    if status.signal() == Some(Signal::KILL.as_raw()) {
        return Err(Failure::Killed(limits.cpu_secs));
    }
    let text = String::from_utf8_lossy(stderr);
    let text = text.trim();
    Err(Failure::Stderr(if text.is_empty() { format!("exited with {status}") } else { text.to_owned() }))
}
