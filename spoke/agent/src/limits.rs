//! Limits of the spoke process.

pub use spoke_core::limits::*;

/// HTTP/2 window of a spoke's connection. The connection has one stream, so the stream's window is the effective limit.
/// This one is large because h2 charges 256 bytes for each unread small frame and closes the connection above half of
/// it.
pub const SYNC_CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// How long a spoke that exits for an unreadable ledger tries to tell the hub.
pub const HALT_REPORT_SECS_MAX: u64 = 10;
/// The time until a failed reading of facts is retried, and between two readings of the version and of the nodes.
pub const PROFILE_POLL_SECS: u64 = 5;
pub const VERSION_POLL_SECS: u64 = 60;
pub const NODES_POLL_SECS: u64 = 300;
/// Log data in transit on a slow link and on a fast one. The first takes half a second at 64 kbit/s.
pub const LOG_MESSAGE_BYTES_MIN: usize = 4 * 1024;
pub const LOG_MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// For all logs of a spoke together.
pub const LOG_BYTES_PER_SEC_MAX: usize = 256 * 1024;
/// Time to find a Pod and open its log.
pub const LOG_OPEN_SECS_MAX: u64 = 10;

/// A spoke that could not get a certificate of the new CA tries again after one to two times this long.
pub const CA_MOVE_RETRY_SECS: u64 = 10;

/// How long a spoke waits for the hub to answer a request for a join token.
pub const PROVISION_REQUEST_SECS_MAX: u64 = 30;

/// How long a spoke reads from its cluster for one tree of objects. The hub waits 15 seconds.
pub const TREE_READ_SECS_MAX: u64 = 10;
/// A page of a comparison takes no further object after this time.
pub const COMPARISON_PAGE_SECS: u64 = 5;
pub const COMPARISON_PAGE_SECS_MAX: u64 = 14;
/// For all requests about one object of `drover plan --live`.
pub const PLAN_OBJECT_SECS_MAX: u64 = 14;

/// Largest file of age keys.
pub const AGE_KEY_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// How often a spoke reads its shared age keys again.
pub const AGE_KEY_RELOAD_SECS: u64 = 10;
/// Attempts to read the age keys from an unavailable API server before a spoke starts without them.
pub const AGE_KEY_START_ATTEMPTS_MAX: u32 = 5;
/// The interval at which the ConfigMaps and Secrets with variables are read while they cannot be watched.
pub const VARIABLES_POLL_SECS: u64 = 5;
pub const VARIABLES_POLLS_BETWEEN_WATCHES: u32 = 12;
/// Below the 30 minutes after which an API server may end a watch.
pub const VARIABLES_WATCH_SECS: u64 = 25 * 60;

/// Initial backoff after losing the connection to the hub, before jitter; doubles each time.
pub const RECONNECT_MILLIS_MIN: u64 = 200;
/// Maximum reconnect backoff, before jitter.
pub const RECONNECT_MILLIS_MAX: u64 = 15_000;

/// Delay before an unanswered certificate renewal is requested again, and the least time between two renewals.
pub const RENEWAL_RETRY_SECS: u64 = 600;
/// Messages other than reports and recounts that a spoke queues for the hub.
pub const SPOKE_OUTBOX_MAX: usize = 64;
/// Hub messages queued for a spoke's event loop.
pub const SPOKE_INBOX_MAX: usize = 16;
/// Watch events processed in one iteration of the event loop.
pub const OBSERVATIONS_PER_TURN_MAX: usize = 64;
/// Duration of the spoke's Lease. It is renewed every third of this, so at most three writes a minute.
pub const LEASE_SECS: u32 = 75;
/// Concurrent connections to the admin socket.
pub const ADMIN_CONNECTIONS_MAX: usize = 4;
pub const ADMIN_REQUEST_BYTES_MAX: usize = 8 * 1024;
pub const ADMIN_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Timeout of one admin socket request, including the response.
pub const ADMIN_TIMEOUT_SECS: u64 = 15;
/// Event writes in flight; further Events are dropped.
pub const EVENTS_IN_FLIGHT_MAX: usize = 4;
/// Failures in a row of the same step, after which `drover cluster join` stops waiting for it.
pub const JOIN_ATTEMPTS_MAX: u32 = 6;
/// When a spoke repeats its report on joining. By then, the Pod that it replaces has stopped.
pub const JOIN_REPORT_REPEAT_SECS: u64 = 40;
/// Time for in-flight work to finish when a spoke shuts down.
pub const SPOKE_SHUTDOWN_SECS_MAX: u64 = 5;

/// Open connections to a spoke's `--metrics` listener. One more closes the oldest.
pub const SPOKE_HTTP_CONNECTIONS_MAX: usize = 8;
/// The lifetime of one such connection.
pub const SPOKE_HTTP_SECS_MAX: u64 = 10;
/// The head of one request. hyper accepts no lower limit.
pub const SPOKE_HTTP_REQUEST_BYTES_MAX: usize = 8 * 1024;
/// How long a probe or scrape waits for the spoke's event loop.
pub const SPOKE_PROBE_SECS_MAX: u64 = 4;

// Each line has room for the longest name, a reason and a failure.
const _: () = assert!(LOCAL_OBJECTS_MAX * (64 + 2 * 253 + 2 * FAILURE_BYTES_MAX) <= ADMIN_RESPONSE_BYTES_MAX);
// An idle spoke writes at most three times a minute.
const _: () = assert!(LEASE_SECS / 3 >= 60 / 3);
// The Lease holder starts no request after three fifths of the Lease without a renewal. Its last request must finish
// before another spoke can acquire the Lease.
const _: () = assert!(LEASE_SECS as u64 * 3 / 5 + API_REQUEST_SECS_MAX <= LEASE_SECS as u64);
// A window full of the smallest messages: a five-byte header and a minimal payload.
const _: () = assert!(SYNC_WINDOW_BYTES / 8 * 256 <= SYNC_CONNECTION_WINDOW_BYTES / 2);
const _: () = assert!(RECONNECT_MILLIS_MIN <= RECONNECT_MILLIS_MAX);
// Logs must leave streams and window for the other calls on their connection.
const _: () = assert!(LOGS_PER_SPOKE_MAX < STREAMS_PER_CONNECTION_MAX as usize);
const _: () = assert!(LOG_MESSAGE_BYTES_MAX <= SYNC_WINDOW_BYTES as usize / 4);

/// Time for one step of a pre-pull. The hub waits 15 s.
pub const PREPULL_STEP_SECS_MAX: u64 = 10;
/// Time between searches for pre-pull Pods that the hub has stopped asking about.
pub const PREPULL_SWEEP_SECS: u64 = 3_600;
