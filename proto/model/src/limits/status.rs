//! Limits of the status API.

pub const PAGE_ITEMS_DEFAULT: usize = 100;
pub const PAGE_ITEMS_MAX: usize = 1_000;
/// The encoded items of one page. Leaves room below 1 MiB for the rest of the response.
pub const PAGE_BYTES_MAX: usize = 768 * 1024;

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
