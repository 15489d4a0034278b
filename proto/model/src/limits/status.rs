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

/// The encoded objects of one page from a spoke.
pub const OBJECT_LIST_BYTES_MAX: usize = 192 * 1024;
pub const SYNC_OBJECT_LIST_BYTES_MAX: usize = OBJECT_LIST_BYTES_MAX + 1024;
/// The group, kind, namespace or name of a listed object. Twice what Kubernetes allows for most names.
pub const OBJECT_LIST_NAME_BYTES_MAX: usize = 512;
// A request holds a bundle name and a cursor.
const _: () = assert!(4 * OBJECT_LIST_NAME_BYTES_MAX + 512 <= super::SYNC_MESSAGE_BYTES_MAX);
const _: () = assert!(OBJECT_LIST_BYTES_MAX <= PAGE_BYTES_MAX);

/// Open connections to a spoke's `--metrics` listener. One more closes the oldest.
pub const SPOKE_HTTP_CONNECTIONS_MAX: usize = 8;
/// The lifetime of one such connection.
pub const SPOKE_HTTP_SECS_MAX: u64 = 10;
/// The head of one request. hyper accepts no lower limit.
pub const SPOKE_HTTP_REQUEST_BYTES_MAX: usize = 8 * 1024;
/// How long a probe or scrape waits for the spoke's event loop.
pub const SPOKE_PROBE_SECS_MAX: u64 = 4;

/// How long a starting replica stays unready because of missing bodies. No replica may have them.
pub const READY_BODIES_WAIT_SECS_MAX: u64 = 300;

/// Commits traced at once. The oldest trace ends to make room.
pub const TRACES_OPEN_MAX: usize = 64;
/// Bundles that get a span in one trace.
pub const TRACE_BUNDLE_SPANS_MAX: usize = 100;
pub const TRACE_SECS_MAX: u64 = 24 * 3600;
/// Batches of spans that wait for the collector. Further ones are dropped.
pub const TRACE_BATCHES_QUEUED_MAX: usize = 64;
pub const TRACE_EXPORT_SECS_MAX: u64 = 10;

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

pub const METRIC_GATES_PER_WAVE_MAX: usize = 10;
/// Before placeholders are filled in.
pub const METRIC_QUERY_BYTES_MAX: usize = 2_048;
pub const METRIC_QUERY_SECS_MAX: u64 = 20;
pub const METRIC_RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Waves whose gates the leader measures at the same time.
pub const METRIC_CHECKS_IN_FLIGHT_MAX: usize = 16;
