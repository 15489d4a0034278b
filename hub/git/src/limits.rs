//! Limits of Git fetches and pushes.

pub use hub_desired::limits::*;

/// Marked lines in one source.
pub const IMAGE_MARKERS_MAX: usize = 10_000;
/// Commits of a branch that are fetched and searched for a revert.
pub const IMAGE_HISTORY_COMMITS_MAX: u32 = 1_000;
/// Pushes of one update while others keep moving the branch.
pub const IMAGE_PUSH_ATTEMPTS_MAX: u32 = 5;
/// The report of the process that updates images, which lists every marked line.
pub const IMAGE_REPORT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Pages that are read of the open pull requests, and of the closed ones.
pub const PULL_REQUEST_PAGES_MAX: usize = 10;
pub const PULL_REQUEST_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
pub const PULL_REQUEST_SECS_MAX: u64 = 60;

pub const FETCH_SECS_MAX: u64 = 300;
/// The request that asks whether a ref has moved. A fetch waits as long for each response.
pub const PROBE_SECS_MAX: u64 = 30;
/// Its response, which also lists the refs whose names only start alike.
pub const PROBE_BYTES_MAX: usize = 64 * 1024;
/// Connections to one server that stay open between such requests.
pub const PROBE_IDLE_CONNECTIONS_MAX: usize = 8;
/// SSH connect timeout and keepalive interval.
pub const SSH_CONNECT_SECS_MAX: u64 = 20;
/// One request to GitHub's API for an app's installation or token.
pub const GITHUB_REQUEST_SECS_MAX: u64 = 20;
pub const GITHUB_RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// An installation token is renewed when less than this remains, so that it outlasts the longest fetch.
pub const GITHUB_TOKEN_REMAINING_SECS_MIN: u64 = 2 * FETCH_SECS_MAX;
/// Largest file of allowed signing keys.
pub const SIGNERS_BYTES_MAX: usize = 1024 * 1024;
/// Commits walked to decide whether one head descends from another.
pub const HISTORY_COMMITS_MAX: usize = 100_000;
/// Compressed pack data that one fetch may download, including history.
pub const FETCH_BYTES_MAX: u64 = 1 << 30;
/// Address space of a fetch process, which maps the mirror's packs.
pub const FETCH_ADDRESS_BYTES_MAX: u64 = 12 << 30;
/// Memory of a fetch process, excluding mapped packs.
pub const FETCH_MEMORY_BYTES_MAX: u64 = 1 << 30;
/// Memory that a fetch may use without a reservation, so that polls and hanging servers compete with no rendering.
pub const FETCH_UNRESERVED_BYTES_MAX: u64 = 16 << 20;
/// Largest fetched Git object, uncompressed.
pub const FETCH_OBJECT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Memory that the hub may use to unpack one Git object, including its delta bases.
pub const UNPACK_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Largest Git tree or commit object that the hub reads.
pub const TREE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Delay before retrying a history walk that exceeded its limits.
pub const HISTORY_RETRY_SECS: u64 = 600;
/// Pack size at which a mirror is discarded and fetched again.
pub const MIRROR_BYTES_MAX: u64 = 3 << 30;
/// Pack count at which a mirror is discarded and fetched again.
pub const MIRROR_PACKS_MAX: usize = 100;
/// Default poll interval of a remote source, before jitter.
pub const POLL_REMOTE_SECS: u64 = 60;
/// Default poll interval of a local source.
pub const POLL_LOCAL_SECS: u64 = 1;
/// Maximum backoff for a failing source.
pub const POLL_BACKOFF_SECS_MAX: u64 = 600;
/// The pause after a rate limit that names no time, as GitHub asks.
pub const RETRY_AFTER_SECS_DEFAULT: u64 = 60;
/// The longest `Retry-After` that is honoured.
pub const RETRY_AFTER_SECS_MAX: u64 = 3_600;

/// Minimum interval between two webhook-triggered fetches of a source.
pub const WEBHOOK_FETCH_MILLIS_MIN: u64 = 1_000;

// A fresh mirror plus the accepted head must stay below the mirror limit. The old and new mirrors are mapped at the
// same time.
const _: () = assert!(2 * FETCH_BYTES_MAX < MIRROR_BYTES_MAX);
const _: () = assert!(2 * (MIRROR_BYTES_MAX + FETCH_BYTES_MAX) <= FETCH_ADDRESS_BYTES_MAX);
const _: () = assert!(2 * (FETCH_OBJECT_BYTES_MAX as u64) < FETCH_MEMORY_BYTES_MAX);
// A file, its delta base and the deltas are in memory at the same time.
const _: () = assert!(4 * FILE_BYTES_MAX <= UNPACK_BYTES_MAX && 4 * TREE_BYTES_MAX <= UNPACK_BYTES_MAX);
const _: () = assert!(UNPACK_BYTES_MAX <= FETCH_OBJECT_BYTES_MAX);
const _: () = assert!(POLL_SECS_MIN <= POLL_LOCAL_SECS && POLL_REMOTE_SECS <= POLL_SECS_MAX);
