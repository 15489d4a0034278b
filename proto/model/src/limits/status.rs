//! Limits of the status API.

pub const PAGE_ITEMS_DEFAULT: usize = 100;
pub const PAGE_ITEMS_MAX: usize = 1_000;
/// The encoded items of one page. Leaves room below 1 MiB for the rest of the response.
pub const PAGE_BYTES_MAX: usize = 768 * 1024;

/// History records that wait in memory for a slow or failing disk. Beyond that, they are fetched from a peer later.
pub const HISTORY_PENDING_RECORDS_MAX: usize = 50_000;
/// Interval between writes of new history records, and between attempts after a failure.
pub const HISTORY_WRITE_MILLIS: u64 = 1_000;
/// Interval between writes while the log has only entries that leave no record, such as reports.
pub const HISTORY_IDLE_WRITE_SECS: u64 = 60;
/// How long a query or a Raft snapshot waits for the history to be written.
pub const HISTORY_FLUSH_SECS_MAX: u64 = 3;
pub const HISTORY_PRUNE_SECS: u64 = 3_600;
/// Records that one transaction prunes.
pub const HISTORY_PRUNE_RECORDS_MAX: usize = 10_000;
/// Records in one response to another replica.
pub const HISTORY_SYNC_RECORDS_MAX: usize = 500;
/// Interval between requests for missing history, and the same after a replica did not respond.
pub const HISTORY_SYNC_SECS: u64 = 60;
pub const HISTORY_SYNC_RETRY_SECS: u64 = 3;
pub const HISTORY_CACHE_BYTES: usize = 8 * 1024 * 1024;
/// How far a queried time may be ahead of the replica's clock.
pub const HISTORY_FUTURE_SECS_MAX: u64 = 60;
