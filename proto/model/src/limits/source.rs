//! Limits on fetching sources, and on credentials and webhooks.

use super::FILE_BYTES_MAX;

pub const FETCH_SECS_MAX: u64 = 300;
/// SSH connect timeout and keepalive interval.
pub const SSH_CONNECT_SECS_MAX: u64 = 20;
pub const CREDENTIAL_BYTES_MAX: usize = 64 * 1024;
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
/// Sources in addition to the root source.
pub const SOURCES_MAX: usize = 100;
/// Concurrent source fetches, not counting the root source. Also the concurrent chart fetches of one source.
pub const FETCHES_MAX: usize = 16;
/// Concurrent fetches from one host.
pub const FETCHES_PER_HOST_MAX: usize = 4;
/// Keys that may sign the commits of one source.
pub const SIGNERS_PER_SOURCE_MAX: usize = 100;
/// Namespace patterns, or custom kinds, that one source may list.
pub const GLOBS_PER_SOURCE_MAX: usize = 100;
/// Names of credentials that one source may fetch charts with.
pub const CREDENTIALS_PER_SOURCE_MAX: usize = 20;
pub const URL_BYTES_MAX: usize = 2_048;
/// Shortest poll interval that a source may configure.
pub const POLL_SECS_MIN: u64 = 1;
/// Longest poll interval that a source may configure.
pub const POLL_SECS_MAX: u64 = 24 * 3600;
/// Maximum backoff for a failing source.
pub const POLL_BACKOFF_SECS_MAX: u64 = 600;

/// Largest webhook body. This is GitHub's maximum.
pub const WEBHOOK_BYTES_MAX: usize = 25 * 1024 * 1024;
/// Larger webhook bodies count as large; nearly all are smaller.
pub const WEBHOOK_SMALL_BYTES_MAX: usize = 1024 * 1024;
/// Large webhook bodies read concurrently; further senders are asked to retry.
pub const LARGE_WEBHOOKS_MAX: usize = 2;
/// Webhook signatures verified concurrently; further ones wait.
pub const WEBHOOK_VERIFICATIONS_MAX: usize = 2;
pub const WEBHOOK_HEADER_BYTES_MAX: usize = 16 * 1024;
/// Open webhook connections. One more closes the oldest, once that has had its grace period.
pub const WEBHOOK_CONNECTIONS_MAX: usize = 64;
pub const WEBHOOK_GRACE_MILLIS: u64 = 1_000;
pub const WEBHOOK_HEADER_SECS_MAX: u64 = 3;
pub const WEBHOOK_BODY_SECS_MAX: u64 = 8;
/// Total time for one webhook connection, including the TLS handshake and the response.
pub const WEBHOOK_SECS_MAX: u64 = 15;
/// Webhooks handled per second; further senders are asked to retry.
pub const WEBHOOKS_PER_SEC_MAX: u32 = 50;
/// Minimum interval between two webhook-triggered fetches of a source.
pub const WEBHOOK_FETCH_MILLIS_MIN: u64 = 1_000;
/// Largest webhook secret file.
pub const WEBHOOK_SECRET_BYTES_MAX: u64 = 4 * 1024;
/// Secrets in one such file: the current one, and others during a rotation.
pub const WEBHOOK_SECRETS_MAX: usize = 4;

// A fresh mirror plus the accepted head must stay below the mirror limit. The old and new mirrors are mapped at the
// same time.
const _: () = assert!(2 * FETCH_BYTES_MAX < MIRROR_BYTES_MAX);
const _: () = assert!(2 * FETCHES_PER_HOST_MAX < FETCHES_MAX);
const _: () = assert!(2 * (MIRROR_BYTES_MAX + FETCH_BYTES_MAX) <= FETCH_ADDRESS_BYTES_MAX);
const _: () = assert!(2 * (FETCH_OBJECT_BYTES_MAX as u64) < FETCH_MEMORY_BYTES_MAX);
// A file, its delta base and the deltas are in memory at the same time.
const _: () = assert!(4 * FILE_BYTES_MAX <= UNPACK_BYTES_MAX && 4 * TREE_BYTES_MAX <= UNPACK_BYTES_MAX);
const _: () = assert!(UNPACK_BYTES_MAX <= FETCH_OBJECT_BYTES_MAX);
const _: () = assert!(WEBHOOK_SMALL_BYTES_MAX < WEBHOOK_BYTES_MAX);
const _: () = assert!(WEBHOOK_HEADER_SECS_MAX + WEBHOOK_BODY_SECS_MAX < WEBHOOK_SECS_MAX);
const _: () = assert!(POLL_SECS_MIN <= POLL_LOCAL_SECS && POLL_REMOTE_SECS <= POLL_SECS_MAX);
