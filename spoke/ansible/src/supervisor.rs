//! The process between the spoke and `ansible-playbook`, which leaves no process of a run behind.
//!
//! A process group would not do: Ansible's workers and ssh's connection masters start sessions of their own, and a spoke that is
//! killed cannot signal anything. The supervisor adopts all orphans, and ends its descendants when Ansible exits or when its
//! standard input, a pipe from the spoke, is closed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, setsid, wait};
use serde_json::json;

use crate::layout::Layout;
use crate::limits;

/// The first argument of a `drover-spoke` that is a supervisor. The state folder, the bundle and Ansible's command follow.
pub const FLAG: &str = "--supervise-ansible";

const GRACE: Duration = Duration::from_secs(limits::ANSIBLE_STOP_SECS_MAX);
const KILL_INTERVAL: Duration = Duration::from_millis(50);
const KILLED: u8 = 128 + 9;

enum Message {
    /// Ansible's exit code, or [`KILLED`] if the spoke closed the pipe.
    Ended(u8),
    NoChildren,
}

/// Runs the supervisor with the arguments after [`FLAG`], and returns Ansible's exit code.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let [dir, bundle, program, arguments @ ..] = arguments else { return ExitCode::FAILURE };
    let layout = Layout::new(Path::new(dir));
    let mut command = Command::new(program);
    command.args(arguments).current_dir(layout.bundle(&bundle.to_string_lossy())).stdin(Stdio::null());
    // A socket's path may have 107 bytes, and ssh needs 57 of them. This alias of the temporary folder is always short enough.
    command.env("ANSIBLE_SSH_CONTROL_PATH", format!("/proc/{}/cwd/%%C", std::process::id()));
    let code = supervise(command, &layout).unwrap_or_else(|error| {
        let advice = match error.kind() {
            ErrorKind::NotFound => "; install ansible-core on the spoke's machine, or pass --ansible-playbook",
            _ => "",
        };
        let message = format!("cannot start {}: {error}{advice}", program.display());
        // If the spoke is gone, nobody needs the message.
        let _ = writeln!(io::stdout(), "{}", json!({"event": "not_started", "message": message}));
        1
    });
    // The extra vars and rendered templates in it may hold secrets.
    let _ = fs::remove_dir_all(layout.tmp());
    ExitCode::from(code)
}

fn supervise(mut command: Command, layout: &Layout) -> io::Result<u8> {
    // Without a terminal, ssh fails instead of asking about a host key.
    setsid()?;
    set_child_subreaper(Some(getpid()))?;
    std::env::set_current_dir(layout.tmp())?;
    let (sender, messages) = mpsc::channel();
    let on_close = sender.clone();
    thread::Builder::new().spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = on_close.send(Message::Ended(KILLED));
    })?;
    let ansible = Pid::from_child(&command.spawn()?);
    let reaper = thread::Builder::new().spawn(move || reap(ansible, &sender));
    let code = match reaper.ok().and_then(|_| messages.recv().ok()) {
        Some(Message::Ended(code)) => code,
        _ => KILLED,
    };
    end_descendants(&messages);
    Ok(code)
}

fn reap(ansible: Pid, sender: &Sender<Message>) {
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == ansible => {
                let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                let _ = sender.send(Message::Ended(code.unwrap_or(KILLED)));
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(_) => break,
        }
    }
    let _ = sender.send(Message::NoChildren);
}

/// Gives up on processes of another user, such as those that `become` starts on this machine.
fn end_descendants(messages: &Receiver<Message>) {
    let started = Instant::now();
    let mut terminated = Vec::new();
    while started.elapsed() < 2 * GRACE {
        for pid in descendants() {
            // An error means that the process has exited or belongs to another user.
            if started.elapsed() >= GRACE {
                let _ = kill_process(pid, Signal::KILL);
            } else if !terminated.contains(&pid) {
                let _ = kill_process(pid, Signal::TERM);
                terminated.push(pid);
            }
        }
        if matches!(messages.recv_timeout(KILL_INTERVAL), Ok(Message::NoChildren)) {
            return;
        }
    }
}

fn descendants() -> Vec<Pid> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Ok(pid) = entry.file_name().to_string_lossy().parse() else { continue };
        // `PID (NAME) STATE PARENT`, where the name may contain anything.
        let stat = fs::read(entry.path().join("stat")).unwrap_or_default();
        let stat = String::from_utf8_lossy(&stat);
        if let Some(parent) = stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(1)?.parse().ok()) {
            children.entry(parent).or_default().push(pid);
        }
    }
    let (mut found, mut parents) = (Vec::new(), vec![getpid().as_raw_nonzero().get()]);
    while let Some(parent) = parents.pop() {
        let own = children.remove(&parent).unwrap_or_default();
        found.extend(own.iter().copied().filter_map(Pid::from_raw));
        parents.extend(own);
    }
    found
}
