//! Limits of the web console.

pub use proto_model::limits::*;

/// Rows in one page of a table.
pub const CONSOLE_ROWS_MAX: usize = 50;
/// The heat map shows named tiles up to this number of clusters, and small cells beyond it.
pub const CONSOLE_MAP_TILES_MAX: usize = 96;
/// Groups of the heat map. The clusters of further label values share the last one.
pub const CONSOLE_MAP_GROUPS_MAX: usize = 60;
/// Label values in the versions matrix.
pub const CONSOLE_VERSION_COLUMNS_MAX: usize = 24;
/// Clusters that the form of a suspension names.
pub const CONSOLE_SUSPENSION_NAMES_MAX: usize = 1_000;
/// Steps back in a cluster's history per page.
pub const CONSOLE_HISTORY_STEPS_MAX: usize = 15;
/// Results of each type that the search shows.
pub const CONSOLE_SEARCH_RESULTS_MAX: usize = 20;
/// An export of the timeline ends with the event that reaches this size.
pub const CONSOLE_EXPORT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// One API response. The heat map of 100,000 clusters with the longest names takes 7 MiB.
pub const CONSOLE_RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a page waits for the API.
pub const CONSOLE_PAGE_SECS_MAX: u64 = 30;
/// How long the log page waits for the last line. It then shows what has arrived.
pub const CONSOLE_LOG_SECS_MAX: u64 = 25;
/// The end of a log that its page shows.
pub const CONSOLE_LOG_LINES_MAX: usize = 2_000;
pub const CONSOLE_LOG_BYTES_MAX: usize = 512 * 1024;
/// The pause between two renderings of a live page. It grows with the duration of the last one.
pub const CONSOLE_LIVE_PAUSE_MILLIS_MIN: u64 = 250;
/// How often a live page checks for changes that no watch reports.
pub const CONSOLE_LIVE_POLL_MILLIS: u64 = 600;
/// The silence after which a live page is told that it is still current.
pub const CONSOLE_LIVE_KEEPALIVE_SECS: u64 = 5;
/// How often a live page is rendered although nothing has signalled a change.
pub const CONSOLE_LIVE_IDLE_SECS: u64 = 60;
/// How long a live page keeps the objects that a spoke has read, unless their deployment changes.
pub const CONSOLE_TREE_SECS: u64 = 15;
/// How long a disconnected cluster does not count as offline yet. Keep it equal to `SILENCE_GRACE_SECS` of `hub-core`.
pub const CONSOLE_SILENCE_GRACE_SECS: u64 = 60;
