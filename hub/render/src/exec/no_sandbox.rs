//! Stands in for the sandbox on systems other than Linux, where only the CLI runs. Nothing is restricted.

use std::io;
use std::path::PathBuf;

use super::child::Enforced;

pub(super) fn own_executable() -> io::Result<PathBuf> {
    std::env::current_exe()
}

pub(super) fn leave_network() -> bool {
    false
}

pub(super) fn restrict(_read: &[PathBuf], _write: &[PathBuf], _online: bool) -> Result<Enforced, String> {
    Ok(Enforced::default())
}
