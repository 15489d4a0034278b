//! Limits on a spoke's use of its cluster and of its connection to the hub.

/// Largest ledger Secret, compressed.
pub const LEDGER_CHUNK_BYTES_MAX: usize = 500 * 1024;
/// Compressed bodies stored in the cluster itself; beyond this they are stored on a volume. While a body is being
/// replaced, both versions count.
pub const LEDGER_CLUSTER_BYTES_MAX: usize = 8 * 1024 * 1024;
pub const LEDGER_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum age of cached API discovery. A response that contradicts the cache refreshes it at once, so this only bounds
/// how long a newly added status subresource goes unnoticed.
pub const DISCOVERY_SECS_MAX: u64 = 3_600;
/// Maximum age of cached discovery when checking whether a kind exists. One response covers all kinds of a group.
pub const DISCOVERY_RECHECK_SECS: u64 = 5;
/// API group versions in the discovery cache.
pub const DISCOVERY_ENTRIES_MAX: usize = 1_000;
/// Page size of list requests.
pub const API_PAGE_OBJECTS: usize = 500;
/// Age at which a watch restarts and relists, in case it silently lost an event. Each watch picks its own time in the
/// second half of this period.
pub const WATCH_AGE_MILLIS_MAX: u64 = 12 * 3_600_000;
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
/// Delay before inventory recovery searches again in kinds that it was forbidden to list.
pub const SEARCH_RETRY_MILLIS: u64 = 3_600_000;
/// The same delay after a transient list failure.
pub const SEARCH_RETRY_MILLIS_MIN: u64 = 300_000;
/// Unlistable kinds that a recovery message names.
pub const SEARCH_KINDS_NAMED_MAX: usize = 5;
/// Poll interval for a Healthy object that the spoke is forbidden to watch.
pub const UNWATCHED_MILLIS: u64 = 300_000;
/// The same interval while the object is not Healthy.
pub const UNWATCHED_MILLIS_MIN: u64 = 10_000;
/// If an object was last seen absent this long ago, it is read again before it is created.
pub const ABSENT_MILLIS: u64 = 30_000;
/// Page size of lists that are read in full: a Service's endpoints, a namespace's autoscalers.
pub const LIST_OBJECTS_MAX: usize = 500;
/// Pages of such a list.
pub const LIST_PAGES_MAX: usize = 10;
/// Maximum backoff for a forbidden watch.
pub const WATCH_FORBIDDEN_MILLIS_MAX: u64 = 600_000;
/// Objects examined in a Namespace or of a CRD before the check for foreign contents gives up.
pub const CONTENTS_OBJECTS_MAX: usize = 20_000;
/// Foreign objects and unlistable kinds named when they block the deletion of a Namespace or CRD.
pub const CONTENTS_NAMED_MAX: usize = 3;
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
pub const FAILURE_BYTES_MAX: usize = 1_024;
/// Delay before retrying ledger records that were spilled to the volume because a webhook rejected their Secrets.
pub const LEDGER_SPILL_RETRY_SECS: u64 = 30;
/// Concurrent API server requests, excluding watches, the Lease and the ledger.
pub const API_REQUESTS_MAX: usize = 8;
/// Extra requests reserved for bundles that have none in flight, so that one bundle stuck at a slow webhook cannot
/// block the others.
pub const API_REQUESTS_SPARE: usize = 2;
/// Steps planned for one bundle beyond those that can start at once. Each planning pass visits every object of the
/// bundle.
pub const STEPS_AHEAD_MAX: usize = 128;
/// Watch events that the in-memory cluster queues for one subscriber before it restarts the watch.
pub const MEMORY_OBSERVATIONS_MAX: usize = 20_000;
pub const API_REQUEST_SECS_MAX: u64 = 30;
/// Initial backoff after a failed apply; doubles each time.
pub const RETRY_MILLIS_MIN: u64 = 500;
/// Maximum backoff after a failed apply.
pub const RETRY_MILLIS_MAX: u64 = 60_000;
/// Longest `Retry-After` that is honoured.
pub const RETRY_AFTER_MILLIS_MAX: u64 = 300_000;
/// Corrections of the same fields within [`CONFLICT_WINDOW_MILLIS`] after which they count as being in conflict.
pub const CORRECTIONS_MAX: u32 = 3;
/// The window over which corrections of one object are counted.
pub const CONFLICT_WINDOW_MILLIS: u64 = 600_000;
/// How long a custom resource counts as Progressing while it has no status, if its kind has a status subresource.
pub const STATUS_WAIT_MILLIS: u64 = 60_000;
/// Unexplained dry-run failures of one object after which the real write is attempted anyway.
pub const DRY_RUNS_MAX: u32 = 3;
/// Delay before a spoke requests parts that it could not decompress against their base; doubles each time.
pub const NEED_MILLIS_MIN: u64 = 1_000;
/// Maximum of that delay, and the silence after which a spoke requests parts that have not arrived at all.
pub const NEED_MILLIS_MAX: u64 = 10_000;
/// Minimum interval at which the spoke's runtime tells the agent that a large message is still arriving.
pub const RECEIVING_MILLIS_MIN: u64 = 250;
/// Total size of the variants and bodies of one delta.
pub const DELTA_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Hub messages queued while a delta is being written to the ledger.
pub const INBOX_WAITING_MAX: usize = 4_096;
/// Minimum interval between two reports of a bundle that differ only in details.
pub const REPORT_MILLIS_MIN: u64 = 1_000;
/// How long inventory changes may be batched if they need not be durable at once.
pub const INVENTORY_WAIT_MILLIS: u64 = 1_000;
/// Initial backoff after losing the connection to the hub, before jitter; doubles each time.
pub const RECONNECT_MILLIS_MIN: u64 = 200;
/// Maximum reconnect backoff, before jitter.
pub const RECONNECT_MILLIS_MAX: u64 = 15_000;

/// Timeout for each step of connecting to the hub: DNS, TCP, proxy and TLS.
pub const CONNECT_SECS_MAX: u64 = 10;
/// Time that one IP address of a name gets before the next is tried as well (RFC 8305).
pub const CONNECT_HEAD_START_MILLIS: u64 = 250;
/// Timeout for the hub's response to a Hello.
pub const WELCOME_SECS_MAX: u64 = 30;
/// Delay before an unanswered certificate renewal is requested again.
pub const RENEWAL_RETRY_SECS: u64 = 600;
/// Addresses of a hub that a spoke keeps.
pub const HUB_ADDRESSES_MAX: usize = 16;
/// Messages other than reports and recounts that a spoke queues for the hub.
pub const SPOKE_OUTBOX_MAX: usize = 64;
/// Hub messages queued for a spoke's event loop.
pub const SPOKE_INBOX_MAX: usize = 16;
/// Watch events processed in one iteration of the event loop.
pub const OBSERVATIONS_PER_TURN_MAX: usize = 64;
/// Duration of the spoke's Lease. It is renewed every third of this, so at most three writes a minute.
pub const LEASE_SECS: u32 = 75;
/// How long a webhook configuration that intercepts only custom resources waits for a ready endpoint.
pub const CUSTOM_WEBHOOK_WAIT_MILLIS: u64 = 30_000;
/// The same for one that intercepts built-in kinds.
pub const BUILT_IN_WEBHOOK_WAIT_MILLIS: u64 = 300_000;
/// Manually added fields that are tracked for one object.
pub const MANUAL_FIELDS_MAX: usize = 64;
pub const SUSPENSION_SECS_MAX: u64 = 30 * 24 * 3600;
/// Suspensions that the hub stores per cluster, for the whole cluster and for single bundles.
pub const SUSPENSIONS_PER_CLUSTER_MAX: usize = 64;
/// Expired suspensions recorded in one log entry.
pub const EXPIRIES_PER_ENTRY_MAX: usize = 64;
/// Encoded size of all of a cluster's suspensions.
pub const SYNC_SUSPENSIONS_BYTES_MAX: usize = 256 * 1024;
/// Concurrent connections to the admin socket.
pub const ADMIN_CONNECTIONS_MAX: usize = 4;
pub const ADMIN_REQUEST_BYTES_MAX: usize = 8 * 1024;
pub const ADMIN_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Timeout of one admin socket request, including the response.
pub const ADMIN_TIMEOUT_SECS: u64 = 15;
/// Bundles listed in one admin response, and in the status ConfigMap.
pub const LOCAL_BUNDLES_MAX: usize = 2_000;
pub const LOCAL_OBJECTS_MAX: usize = 5_000;
/// Bundle names suggested when the requested bundle does not exist.
pub const LOCAL_NAMES_SHOWN_MAX: usize = 10;
/// Length of an Event's message; the API server accepts 1,024 bytes.
pub const EVENT_BYTES_MAX: usize = 1_000;
pub const BUNDLE_EVENTS_PER_MINUTE_MAX: u32 = 10;
pub const EVENTS_PER_MINUTE_MAX: u32 = 60;
/// Identical Events within this period are counted instead of recorded again.
pub const EVENT_DEDUP_MILLIS: u64 = 600_000;
/// How long deletions are batched into one Event.
pub const EVENT_BATCH_MILLIS: u64 = 10_000;
/// Events remembered for deduplication.
pub const EVENT_DEDUP_ENTRIES_MAX: usize = 500;
/// Event writes in flight; further Events are dropped.
pub const EVENTS_IN_FLIGHT_MAX: usize = 4;
/// Failures in a row of the same step, after which `drover cluster join` stops waiting for it.
pub const JOIN_ATTEMPTS_MAX: u32 = 6;
/// When a spoke repeats its report on joining. By then, the Pod that it replaces has stopped.
pub const JOIN_REPORT_REPEAT_SECS: u64 = 40;
/// How long `drover cluster join` lets new roles and service accounts take effect before it blames them.
pub const JOIN_SETTLE_SECS: u64 = 10;
/// How long `drover cluster join` waits for a node that can run the spoke; an autoscaler may be adding one.
pub const JOIN_SCHEDULING_SECS: u64 = 90;
/// Events that the in-memory cluster retains.
pub const MEMORY_EVENTS_MAX: usize = 200;
/// Total size of the data in the `drover-status` ConfigMap.
pub const STATUS_BYTES_MAX: usize = 384 * 1024;
/// Minimum interval between two writes of that ConfigMap.
pub const STATUS_MILLIS_MIN: u64 = 5_000;
/// How long changes are batched into one write of that ConfigMap.
pub const STATUS_BATCH_MILLIS: u64 = 2_000;
/// Maximum backoff after a failed write of that ConfigMap.
pub const STATUS_RETRY_MILLIS_MAX: u64 = 600_000;
/// How long the hub may be unreachable before the spoke reports it in the cluster.
pub const HUB_LOST_MILLIS: u64 = 300_000;
/// Time for in-flight work to finish when a spoke shuts down.
pub const SPOKE_SHUTDOWN_SECS_MAX: u64 = 5;
