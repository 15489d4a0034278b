//! Restricts this process, and the program that it executes, with Landlock and a network namespace. Restrictions that
//! the kernel lacks are skipped and reported.

use std::path::PathBuf;

use landlock::{
    ABI, Access as _, AccessFs, AccessNet, RestrictionStatus, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _,
    RulesetError, RulesetStatus, Scope, path_beneath_rules,
};
use rustix::thread::UnshareFlags;

use super::child::Enforced;

/// Needed by dynamically linked programs.
const LIBRARIES: [&str; 5] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache"];
/// Devices that expose no data of the host.
const DEVICES: [&str; 3] = ["/dev/null", "/dev/zero", "/dev/urandom"];

/// Enters an empty network namespace, in which even loopback is down. Returns whether it succeeded.
#[allow(unsafe_code, reason = "the flags decide whether unsharing is safe, so the call is unsafe")]
pub(super) fn leave_network() -> bool {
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
    Ok(Enforced { files, network: status.ruleset == RulesetStatus::FullyEnforced })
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
