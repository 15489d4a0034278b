//! Reaps orphans when the program is process 1, as in a container.
//!
//! Process 1 inherits every process whose parent exits, such as the `ssh` of a fetch. The program cannot reap them itself,
//! because waiting for any child would take the exit status of the children that it does wait for. So process 1 forks: the
//! child runs the program, and process 1 only reaps and passes signals on.

use std::process::ExitCode;
use std::ptr;

use libc::{SIGCHLD, SIGINT, SIGTERM, c_int, sigset_t};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait};

/// Shells and container runtimes report a process that signal N has killed as this plus N.
const SIGNALLED: c_int = 128;

/// Returns `None` in the process that should run the program. In process 1 it returns the program's exit code, once the
/// program has ended. Call it in `main` before any thread starts.
#[must_use]
#[allow(unsafe_code, reason = "the standard library can neither fork nor block signals")]
pub fn reap_orphans() -> Option<ExitCode> {
    if std::process::id() != 1 {
        return None;
    }
    // SAFETY: sigset_t is plain data, and both sets outlive the calls. The process has one thread, so its copy may go on
    // to run any code.
    let (program, signals) = unsafe {
        let (mut signals, mut before): (sigset_t, sigset_t) = (std::mem::zeroed(), std::mem::zeroed());
        libc::sigemptyset(&raw mut signals);
        // The kernel keeps discarding all other signals to process 1.
        for signal in [SIGCHLD, SIGINT, SIGTERM] {
            libc::sigaddset(&raw mut signals, signal);
        }
        // If it were inherited as ignored, the kernel would discard the program's exit status.
        libc::signal(SIGCHLD, libc::SIG_DFL);
        // Blocked before the fork, so that none is lost.
        libc::sigprocmask(libc::SIG_BLOCK, &raw const signals, &raw mut before);
        let program = libc::fork();
        // In the child, or after a failure, when the program had better run as process 1 than not at all.
        if program <= 0 {
            libc::sigprocmask(libc::SIG_SETMASK, &raw const before, ptr::null_mut());
            return None;
        }
        (program, signals)
    };
    Some(Pid::from_raw(program).map_or(ExitCode::FAILURE, |program| supervise(program, &signals)))
}

fn supervise(program: Pid, signals: &sigset_t) -> ExitCode {
    loop {
        // An error means that the program has just exited.
        let _ = match next_signal(signals) {
            SIGINT => kill_process(program, Signal::INT),
            SIGTERM => kill_process(program, Signal::TERM),
            _ => Ok(()),
        };
        // One SIGCHLD can stand for several children.
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == program {
                return exit_code(status);
            }
        }
    }
}

#[allow(unsafe_code, reason = "the standard library cannot wait for signals")]
fn next_signal(signals: &sigset_t) -> c_int {
    let mut signal = 0;
    // SAFETY: both pointers outlive the call.
    unsafe { libc::sigwait(signals, &raw mut signal) };
    signal
}

fn exit_code(status: WaitStatus) -> ExitCode {
    let code = status.exit_status().or_else(|| status.terminating_signal().map(|signal| SIGNALLED + signal));
    code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}
