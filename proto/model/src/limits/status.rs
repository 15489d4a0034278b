//! Limits of the status API.

pub const PAGE_ITEMS_DEFAULT: usize = 100;
pub const PAGE_ITEMS_MAX: usize = 1_000;
/// The encoded items of one page. Leaves room below 1 MiB for the rest of the response.
pub const PAGE_BYTES_MAX: usize = 768 * 1024;

/// Length of a hold's or problem's message in the status index.
pub const STATUS_TEXT_BYTES_MAX: usize = 600;
/// Length of the message that names a cluster's worst deployment.
pub const STATUS_CLUSTER_TEXT_BYTES_MAX: usize = 300;
pub const SUMMARY_COMMITS_MAX: usize = 10;
pub const SUMMARY_ERRORS_MAX: usize = 20;
pub const SUMMARY_EXAMPLE_CLUSTERS_MAX: usize = 3;
/// Bundles that have series of their own in the fleet gauges.
pub const GAUGE_BUNDLES_MAX: usize = 500;

/// The pause between two updates of the status index. It grows with the duration of the last update.
pub const INDEX_PAUSE_MILLIS_MIN: u64 = 10;
pub const INDEX_PAUSE_MILLIS_MAX: u64 = 1_000;
/// How often the index retries rows that depend on a missing body.
pub const INDEX_RECHECK_SECS: u64 = 5;
/// Memory for the recent changes from which a watch can resume.
pub const INDEX_JOURNAL_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Open `StatusService` watches per replica.
pub const STATUS_WATCHES_MAX: usize = 256;
pub const STATUS_WATCH_KEEPALIVE_SECS: u64 = 10;
/// The pause after a watch has sent changes. It grows with their number, so that a busy fleet is coalesced more.
pub const STATUS_WATCH_PAUSE_MILLIS_MIN: u64 = 25;
pub const STATUS_WATCH_PAUSE_MILLIS_MAX: u64 = 200;
