//! Errors of the body store and its key.

use std::io::ErrorKind;
use std::path::PathBuf;

use proto_model::Digest;

/// The sealing key file cannot be created or used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("the sealing key {path}: {cause}", path = .path.display())]
    Io { path: PathBuf, cause: std::io::Error },
    #[error("the sealing key {path} is readable by other users (mode {mode:o}): run `chmod 600` on it", path = .path.display())]
    Exposed { path: PathBuf, mode: u32 },
    #[error("{path} is not a sealing key: restore the file that `drover hub init` created", path = .path.display())]
    Malformed { path: PathBuf },
}

/// A store could not be opened, read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The store was created with another key.
    #[error("{path} was encrypted with another key: restore the sealing key from the same hub directory or backup", path = .path.display())]
    WrongKey { path: PathBuf },
    /// Written by a later version.
    #[error("{path} has format version {found}, but this program supports version {known}: upgrade drover-hub", path = .path.display())]
    Version { path: PathBuf, found: u8, known: u8 },
    #[error("{path} is in use: another drover-hub process is using this directory", path = .path.display())]
    InUse { path: PathBuf },
    #[error("{path} is damaged ({cause}); move the file away and restart this replica, which then fetches the content from the others, or run `drover hub restore` if it is the only one", path = .path.display())]
    Damaged { path: PathBuf, cause: Box<redb::Error> },
    /// The next call retries.
    #[error("{path} cannot be read: {cause}", path = .path.display())]
    Read { path: PathBuf, cause: Box<redb::Error> },
    /// Nothing was stored. Reads keep working.
    #[error("{path} cannot be written: {cause}; free some space or repair the disk (the write is retried automatically)", path = .path.display())]
    Write { path: PathBuf, cause: Box<redb::Error> },
    /// Nothing was stored.
    #[error("the content of body {digest} does not match its digest")]
    Mismatch { digest: Digest },
    /// Nothing was stored.
    #[error("body {digest} of {bytes} bytes exceeds the limit of {max}")]
    TooLarge { digest: Digest, bytes: usize, max: usize },
    /// Storing the body again repairs it.
    #[error("body {digest} in {path} is corrupt ({reason}): it must be fetched or rendered again", path = .path.display())]
    Corrupt { digest: Digest, path: PathBuf, reason: &'static str },
}

/// Reports a panic as corruption. redb trusts the pages of a file that was closed cleanly, and panics at a damaged one.
pub fn catch_damage<T>(access: impl FnOnce() -> T) -> Result<T, redb::Error> {
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(access));
    result.map_err(|_| redb::Error::Corrupted("a page cannot be decoded".into()))
}

/// Whether a database file is corrupt or truncated, so that a retry cannot help.
#[must_use]
pub fn is_damaged(error: &redb::Error) -> bool {
    match error {
        redb::Error::Corrupted(_) => true,
        redb::Error::Io(error) => matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof),
        _ => false,
    }
}
