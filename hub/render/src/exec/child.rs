//! The child process, which enters the sandbox and then executes Helm or Kustomize.
//!
//! On Linux, the kernel kills it when the thread that started it exits, so [`super::spawn`] starts it from a thread that lives as
//! long as the parent process.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use rustix::process::{Resource, Rlimit, getppid, setrlimit};
use serde::{Deserialize, Serialize};

use super::sandbox;

/// The first argument that makes this binary act as the child.
pub const CHILD_ARG: &str = "__render-program";
/// Beside a busy process, this leaves a tenth of a core, which is enough to finish within the time limit.
const BACKGROUND_NICE: i32 = 10;

/// The child's instructions, passed as JSON in its second argument.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    /// The parent's process id.
    pub(super) parent: u32,
    /// `None` prints which restrictions this system enforces, instead of running a program.
    pub(super) program: Option<PathBuf>,
    pub(super) args: Vec<String>,
    /// `None` disables the network.
    pub(super) online: Option<NetworkAccess>,
    /// Files and folders that it may read.
    pub(super) read: Vec<PathBuf>,
    /// Folders that it may write to.
    pub(super) write: Vec<PathBuf>,
    pub(super) cpu_secs: u64,
    /// The largest file that it may write.
    pub(super) file_bytes: u64,
    /// The limit on its address space.
    pub(super) address_bytes: u64,
    pub(super) files_open: u64,
    /// Whether it runs at a lower priority.
    pub(super) is_background: bool,
}

/// The additional access of a program that uses the network.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct NetworkAccess {
    /// Files and folders that it may read.
    pub(super) read: Vec<PathBuf>,
    /// Passed in the child's environment and not serialized: any local user can read arguments, and these may contain a
    /// proxy password.
    #[serde(skip)]
    pub(super) variables: Vec<(String, String)>,
}

/// The sandbox restrictions that this system enforces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Enforced {
    /// Whether file access is restricted.
    pub(super) files: bool,
    /// Whether the network is blocked.
    pub(super) network: bool,
    /// Whether Landlock blocks TCP, which is only a part of the network.
    pub(super) tcp: bool,
}

impl Enforced {
    pub(super) fn warnings(self) -> Vec<&'static str> {
        let files = (!self.files).then_some(
            "sandbox incomplete: helm and kustomize can read every file that this process can, because Landlock \
             (Linux 5.13 or newer) is missing, disabled or blocked by the container runtime",
        );
        let network = (!self.network).then_some(if self.tcp {
            "sandbox incomplete: helm and kustomize cannot use TCP but can send UDP, because neither network \
             namespaces nor seccomp filters are available"
        } else {
            "sandbox incomplete: helm and kustomize can reach the network, because neither network namespaces, seccomp \
             filters nor Landlock's TCP rules (Linux 6.7 or newer) are available"
        });
        files.into_iter().chain(network).collect()
    }
}

/// Executes Helm or Kustomize if this process was started as the child; returns `None` otherwise. Call it first in
/// `main`, while there is only one thread.
#[must_use]
pub fn child_main() -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    if args.next()? != CHILD_ARG {
        return None;
    }
    let request = args.next().and_then(|text| serde_json::from_str(text.to_str()?).ok());
    let Some(request) = request else { return Some(ExitCode::FAILURE) };
    let Err(reason) = exec_program(&request);
    // The parent may already have exited.
    let _ = writeln!(std::io::stderr(), "{reason}");
    Some(ExitCode::FAILURE)
}

fn exec_program(request: &Request) -> Result<std::convert::Infallible, String> {
    if request.is_background {
        // A container that forbids this only loses the priority.
        let _ = rustix::process::nice(BACKGROUND_NICE);
    }
    // Enter the namespace first: that requires a single-threaded process, and the change of credentials would clear the
    // parent-death signal.
    let network = request.online.is_none() && sandbox::leave_network();
    exit_with_parent(request.parent)?;
    for (resource, limit) in [
        (Resource::Core, 0),
        (Resource::Cpu, request.cpu_secs),
        (Resource::Fsize, request.file_bytes),
        // macOS reserves far more address space for a process than this limit.
        #[cfg(target_os = "linux")]
        (Resource::As, request.address_bytes),
        (Resource::Nofile, request.files_open),
    ] {
        set_limit(resource, limit)?;
    }
    let mut read = request.read.clone();
    read.extend(request.online.iter().flat_map(|online| online.read.clone()));
    let landlock = sandbox::restrict(&read, &request.write, request.online.is_some())?;
    let Some(program) = &request.program else {
        let enforced = Enforced { network, ..landlock };
        let line = serde_json::to_string(&enforced).map_err(|error| error.to_string())?;
        writeln!(std::io::stdout(), "{line}").map_err(|error| error.to_string())?;
        std::process::exit(0);
    };
    let error = Command::new(program).args(&request.args).exec();
    Err(format!("{} cannot be started: {error}", program.display()))
}

fn exit_with_parent(parent: u32) -> Result<(), String> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .map_err(|error| format!("cannot set the parent-death signal: {error}"))?;
    // If the parent exited before the call above, the signal would never be sent.
    let now = getppid().map(|pid| pid.as_raw_nonzero().get().unsigned_abs());
    if now == Some(parent) { Ok(()) } else { Err("the parent process has exited".into()) }
}

/// Also lowers the hard limit, so that the program cannot raise it again. Keeps an existing lower limit.
fn set_limit(resource: Resource, limit: u64) -> Result<(), String> {
    let before = rustix::process::getrlimit(resource).maximum;
    let limit = Some(before.map_or(limit, |before| before.min(limit)));
    setrlimit(resource, Rlimit { current: limit, maximum: limit })
        .map_err(|error| format!("cannot set resource limit {resource:?}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_only_about_missing_restrictions() {
        let warnings = |files, network, tcp| Enforced { files, network, tcp }.warnings().join("\n");
        assert_eq!(warnings(true, true, false), "");
        assert!(warnings(true, false, true).contains("cannot use TCP but can send UDP"));
        assert!(warnings(true, false, false).contains("can reach the network"));
        let without_landlock = warnings(false, true, false);
        assert!(without_landlock.contains("can read every file") && !without_landlock.contains("network"));
    }
}
