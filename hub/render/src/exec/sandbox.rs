//! Restricts this process, and the program that it executes, with Landlock and a network namespace or seccomp filter.
//! Restrictions that the kernel lacks are skipped and reported.

use std::io;
use std::path::PathBuf;

use landlock::{
    ABI, Access as _, AccessFs, AccessNet, LandlockStatus, RestrictionStatus, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, RulesetError, RulesetStatus, Scope, path_beneath_rules,
};
use rustix::thread::UnshareFlags;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

use super::child::Enforced;

/// Needed by dynamically linked programs.
const LIBRARIES: [&str; 5] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache"];
/// Devices that expose no data of the host.
const DEVICES: [&str; 3] = ["/dev/null", "/dev/zero", "/dev/urandom"];

/// Marks a system call of the x32 ABI, which a filter sees under the same architecture as x86-64.
const X32: libc::c_long = 0x4000_0000;

/// The running executable itself, even if an upgrade has replaced the file at its path.
pub(super) fn own_executable() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Blocks the network, and returns whether it succeeded. Containers usually forbid namespaces but allow filters.
pub(super) fn leave_network() -> bool {
    enter_namespace() || forbid_sockets().is_ok()
}

fn forbid_sockets() -> Result<(), seccompiler::Error> {
    // io_uring can create sockets too.
    let calls = [libc::SYS_socket, libc::SYS_io_uring_setup];
    let rules = calls.into_iter().flat_map(|call| [call, call | X32]).map(|call| (call as _, Vec::new())).collect();
    let denied = SeccompAction::Errno(libc::EACCES.unsigned_abs());
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, denied, std::env::consts::ARCH.try_into()?)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}

/// Enters an empty network namespace, in which even loopback is down. Returns whether it succeeded.
#[allow(unsafe_code, reason = "the flags decide whether unsharing is safe, so the call is unsafe")]
fn enter_namespace() -> bool {
    // With a user namespace, this does not require root.
    [UnshareFlags::NEWUSER | UnshareFlags::NEWNET, UnshareFlags::NEWNET]
        .into_iter()
        // SAFETY: neither flag unshares the file descriptor table, which is what makes the call unsafe.
        .any(|flags| unsafe { rustix::thread::unshare_unsafe(flags) }.is_ok())
}

/// Allows reading only `read` and writing only `write`, and blocks TCP unless `online`. Fails only if the kernel
/// supports Landlock but rejects the rules.
pub(super) fn restrict(read: &[PathBuf], write: &[PathBuf], online: bool) -> Result<Enforced, String> {
    let status =
        landlock(read, write, online).map_err(|error| format!("cannot restrict file access with Landlock: {error}"))?;
    let files = status.ruleset != RulesetStatus::NotEnforced;
    // Landlock gained its TCP rules later than its file rules.
    let has_tcp_rules =
        matches!(status.landlock, LandlockStatus::Available { effective_abi, .. } if effective_abi >= ABI::V4);
    Ok(Enforced { files, network: false, tcp: has_tcp_rules && !online })
}

fn landlock(read: &[PathBuf], write: &[PathBuf], online: bool) -> Result<RestrictionStatus, RulesetError> {
    let fs = ABI::V5;
    let reading = AccessFs::from_read(fs);
    let devices = AccessFs::ReadFile | AccessFs::WriteFile;
    let rules = Ruleset::default().handle_access(AccessFs::from_all(fs))?;
    let rules = if online { rules } else { rules.handle_access(AccessNet::from_all(ABI::V4))? };
    rules
        .scope(Scope::from_all(ABI::V6))?
        .create()?
        .add_rules(path_beneath_rules(read, reading))?
        .add_rules(path_beneath_rules(LIBRARIES, reading))?
        .add_rules(path_beneath_rules(DEVICES, devices))?
        .add_rules(path_beneath_rules(write, AccessFs::from_all(fs) & !AccessFs::Execute))?
        .restrict_self()
}
