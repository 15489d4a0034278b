//! Errors of creating, opening and writing to a replica.

use std::path::PathBuf;

use crate::machine::Stop;

/// The remedy for a damaged directory. An older copy of it is none: a voter would forget what it has acknowledged.
pub const REPLACE_REPLICA: &str = "replace this replica with `drover hub remove` and `drover hub add`, or run \
    `drover hub restore` if it is the only one";

/// A flipped bit can look like a later format.
const START_LATER_VERSION: &str = "if a later version has run here, start that version; otherwise";

/// The directory of a new replica could not be created.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    #[error("{dir} already contains a hub: start it, or choose another directory", dir = .dir.display())]
    Exists { dir: PathBuf },
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A replica could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the Raft log {path} is missing; {REPLACE_REPLICA}", path = .path.display())]
    MissingLog { path: PathBuf },
    #[error("{path} is in use: another drover-hub process is using this directory", path = .path.display())]
    InUse { path: PathBuf },
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Entries are missing between the snapshot and the log.
    #[error(
        "{dir}: the log starts after entry {purged}, but the newest snapshot ends at {snapshot}: a snapshot \
             file is missing; {REPLACE_REPLICA}",
        dir = .dir.display()
    )]
    Gap {
        dir: PathBuf,
        /// Index of the last purged entry.
        purged: u64,
        /// Index of the last entry in the snapshot; 0 for none.
        snapshot: u64,
    },
    /// The state in the snapshot cannot be decoded.
    #[error("{path}: {stop}; {START_LATER_VERSION} {REPLACE_REPLICA}", path = .path.display())]
    Snapshot { path: PathBuf, stop: Stop },
    /// The replica stopped during recovery.
    #[error("cannot recover the Raft log: {reason}")]
    Stopped { reason: String },
}

/// A proposal failed, or its outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written.
    #[error("a log entry of {bytes} bytes exceeds the limit of {max}")]
    TooLarge { bytes: usize, max: usize },
    /// The entry is not applied, unless this replica lost leadership while proposing it.
    #[error("this replica is not the leader{}", leader_text(*.leader))]
    NotLeader {
        /// The current leader, if known.
        leader: Option<u64>,
    },
    /// Whether the entry took effect is known only after a restart.
    #[error("this replica has stopped: {reason}")]
    Stopped { reason: String },
}

/// A file could not be read or written, or is corrupt.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("{path}: {cause}", path = .path.display())]
    Io { path: PathBuf, cause: std::io::Error },
    #[error("{path}: {cause}", path = .path.display())]
    Database { path: PathBuf, cause: Box<redb::Error> },
    #[error(
        "the Raft log {path} is damaged ({cause}); {REPLACE_REPLICA}",
        path = .path.display()
    )]
    Damaged { path: PathBuf, cause: Box<redb::Error> },
    #[error("{path}: {problem}; {START_LATER_VERSION} {REPLACE_REPLICA}", path = .path.display())]
    Version { path: PathBuf, problem: String },
    #[error("{path}: {problem}; {REPLACE_REPLICA}", path = .path.display())]
    Corrupt {
        path: PathBuf,
        /// The affected part and the problem.
        problem: String,
    },
}

fn leader_text(leader: Option<u64>) -> String {
    leader
        .map_or_else(|| ": no leader is known, try again".to_owned(), |id| format!(": the leader is replica {id:016x}"))
}
