//! The fetch child process: reads a request from stdin, writes one response line to stdout and exits.
//!
//! It exits with its parent, because a thread waits for stdin to close. A parent-death signal would not work: it is
//! tied to the spawning *thread*, and runtime threads come and go.

use std::io::{BufRead as _, Read as _, Write as _};
use std::process::ExitCode;
use std::thread;

use rustix::process::{Signal, getpgrp, getpid, kill_current_process_group};

use crate::error::FetchError;
use crate::source::Request;
use crate::{mirror, update, watchdog};

/// The first argument that makes the program run as the fetch child.
pub const CHILD_ARG: &str = "__git-fetch";
/// Prefix of the response line. Other lines are not responses.
pub(crate) const RESPONSE: &str = "drover-git-fetch ";
/// Prefix of a line that the parent logs as a warning.
pub(crate) const WARNING: &str = "drover-git-warning ";

/// Exit code of a child whose parent has exited.
const EXIT_ORPHANED: i32 = 3;

/// Runs the fetch and returns the exit code if this process is a fetch child. Call it first in `main`.
#[must_use]
pub fn child_main() -> Option<ExitCode> {
    let is_child = std::env::args_os().nth(1).is_some_and(|arg| arg == CHILD_ARG);
    is_child.then(child_run)
}

/// Runs as the fetch child regardless of the arguments, for test binaries.
pub fn child_run() -> ExitCode {
    let mut request = String::new();
    if std::io::stdin().lock().read_line(&mut request).is_err() {
        return ExitCode::FAILURE;
    }
    exit_with_parent();
    let Ok(request) = serde_json::from_str::<Request>(&request) else { return ExitCode::FAILURE };
    let partial = watchdog::start(&request);
    let is_sent = match request.update.clone().map(serde_json::from_value) {
        Some(Ok(job)) => respond(&update::run(&request, &job)),
        Some(Err(_)) => false,
        None => respond(&mirror::fetch(&request, &partial)),
    };
    if is_sent { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Writes the response. If there are two, the parent uses the first.
pub(crate) fn respond(response: &Result<impl serde::Serialize, FetchError>) -> bool {
    let Ok(line) = serde_json::to_string(response) else { return false };
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{RESPONSE}{line}").and_then(|()| out.flush()).is_ok()
}

/// Sends a warning to the parent's log.
pub(crate) fn warn(message: &str) {
    // The message can quote the server, which must not be able to start a response line.
    let _ = writeln!(std::io::stdout().lock(), "\n{WARNING}{}", message.replace(char::is_control, " "));
}

fn exit_with_parent() {
    thread::spawn(|| {
        let mut rest = [0; 64];
        let mut stdin = std::io::stdin().lock();
        while matches!(stdin.read(&mut rest), Ok(1..)) {}
        // Kill our own children too, if this process leads its group.
        if getpgrp() == getpid() {
            let _ = kill_current_process_group(Signal::KILL);
        }
        std::process::exit(EXIT_ORPHANED);
    });
}
