//! Limits of requests to an API server.

pub use spoke_core::limits::*;

/// The kubeconfig in a Cluster API Secret.
pub const PROVISION_KUBECONFIG_BYTES_MAX: usize = 256 * 1024;

/// Largest ledger Secret, compressed.
pub const LEDGER_CHUNK_BYTES_MAX: usize = 500 * 1024;
/// Compressed bodies stored in the cluster itself; beyond this they are stored on a volume. While a body is being
/// replaced, both versions count.
pub const LEDGER_CLUSTER_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum age of cached API discovery. A response that contradicts the cache refreshes it at once, so this only bounds
/// how long a newly added status subresource goes unnoticed.
pub const DISCOVERY_SECS_MAX: u64 = 3_600;
/// Maximum age of cached discovery when checking whether a kind exists. One response covers all kinds of a group.
pub const DISCOVERY_RECHECK_SECS: u64 = 5;
/// API group versions in the discovery cache.
pub const DISCOVERY_ENTRIES_MAX: usize = 1_000;
/// Page size of list requests.
pub const API_PAGE_OBJECTS: usize = 500;
/// Server-side timeout of one watch request. The next request resumes where it ended.
pub const WATCH_REQUEST_SECS: u32 = 1_800;
/// Idle time before the first TCP keepalive probe to the API server.
pub const API_KEEPALIVE_SECS: u64 = 30;
/// Interval between keepalive probes.
pub const API_KEEPALIVE_INTERVAL_SECS: u64 = 10;
/// Unanswered probes after which a connection counts as broken.
pub const API_KEEPALIVES_MAX: u32 = 3;
/// Minimum time between two reloads of rejected or expired API server credentials. A reload can run an exec plugin.
pub const API_CREDENTIALS_RELOAD_SECS_MIN: u64 = 5;
/// How long before its expiry a client certificate for the API server is reloaded.
pub const API_CREDENTIALS_EXPIRY_MARGIN_SECS: i64 = 60;
/// How long an API server whose `/readyz` does not pass counts as starting, so that its denials are retried.
pub const API_START_SECS_MAX: u64 = 60;
/// A denial that comes this long after the last one may be from another start.
pub const API_START_GAP_SECS_MAX: u64 = 900;
/// Maximum backoff for a forbidden watch.
pub const WATCH_FORBIDDEN_MILLIS_MAX: u64 = 600_000;
/// Timeout for listing the contents of a Namespace or CRD.
pub const CONTENTS_SECS_MAX: u64 = 120;
/// Page size when listing ledger Secrets; each is up to a chunk plus a third for base64.
pub const LEDGER_PAGE_SECRETS: usize = 16;
/// If a streaming list stalls for this long, the kind is listed in pages instead.
pub const STREAMED_LIST_SILENCE_MILLIS: u64 = 10_000;
/// Maximum backoff for a failed watch.
pub const WATCH_RETRY_MILLIS_MAX: u64 = 30_000;
/// Largest API server response that is read.
pub const API_RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;

const _: () = assert!(OBJECT_BYTES_MAX < API_RESPONSE_BYTES_MAX);
// The retries of one lasting denial stay in one series.
const _: () = assert!(WATCH_FORBIDDEN_MILLIS_MAX < API_START_GAP_SECS_MAX * 1_000);
