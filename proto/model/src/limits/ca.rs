//! Limits for rotating the hub's certificate authority.

const DAY_SECS: u64 = 24 * 3600;

/// Default time for which the old CA stays trusted. Keep this in sync with the help of `drover hub rotate-ca`.
pub const CA_OVERLAP_SECS: u64 = 30 * DAY_SECS;
pub const CA_OVERLAP_SECS_MAX: u64 = 365 * DAY_SECS;
/// At a rotation, a replica reconnects one spoke per this interval on average, which is half of the enrollment rate.
pub const CA_RECONNECT_SPACING_MILLIS: u64 = 2_000 / super::ENROLMENTS_PER_SEC_MAX as u64;
/// Time for open requests to finish on a connection of a CA that is no longer trusted.
pub const CA_DRAIN_SECS_MAX: u64 = 3;
/// How long finishing a rotation waits for replicas to store the new CA.
pub const CA_REPLICA_WAIT_SECS_MAX: u64 = 5;
/// How long a spoke or the CLI waits for a certificate of the new CA.
pub const CA_MOVE_SECS_MAX: u64 = 20;
/// A spoke that could not get a certificate of the new CA tries again after one to two times this long.
pub const CA_MOVE_RETRY_SECS: u64 = 10;
/// Names in a message about the clusters that have not moved to the new CA.
pub const CA_NAMES_SHOWN_MAX: usize = 10;
