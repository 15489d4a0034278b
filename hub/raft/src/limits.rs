//! Limits of the replicated log.

pub use proto_model::limits::*;

/// Entries after which a snapshot is built.
pub const SNAPSHOT_ENTRIES: u64 = 5_000;
/// Log entries retained after a snapshot covers them.
pub const LOG_ENTRIES_KEPT: u64 = 1_000;
/// Timeout for installing a snapshot on a follower.
pub const SNAPSHOT_INSTALL_SECS_MAX: u64 = 60;
/// Time for the voters to answer before a change of members. It includes a TLS handshake.
pub const MEMBER_PROBE_SECS_MAX: u64 = 5;
/// Proposals in flight per replica; further ones wait.
pub const PROPOSALS_MAX: usize = 64;
/// Log writes queued for the disk.
pub const LOG_WRITES_QUEUED_MAX: usize = 64;
/// Page cache of the log database. Only the newest entries are read again, and the kernel caches the file.
pub const LOG_CACHE_BYTES: usize = 2 * 1024 * 1024;
