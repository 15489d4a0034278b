//! Limits of the hub process.

pub use hub_views::limits::*;

const DAY_SECS: u64 = 24 * 3600;

/// Total size of the recounts that the hub buffers for one spoke.
pub const RECOUNTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long the hub waits for a spoke's answer to a query.
pub const QUERY_TIMEOUT_SECS: u64 = 15;
/// Different queries of one kind that are queued for one cluster.
pub const QUERIES_PER_KIND_MAX: usize = 16;
/// Operators waiting for the same answer.
pub const QUERY_WAITERS_MAX: usize = 64;
/// Data that the transport may buffer for one stream before the next message is encoded.
pub const SYNC_SEND_BUFFER_BYTES: usize = 8 * 1024;
/// The largest value of the hub's `--keepalive`.
pub const KEEPALIVE_SECS_MAX: u64 = 300;

/// Open connections per replica. Two replicas can hold the largest fleet.
pub const CONNECTIONS_MAX: usize = 27_000;
/// With an open file limit that allows fewer connections, the hub warns at its start.
pub const CONNECTIONS_EXPECTED_MIN: usize = 18_000;
/// Connections that spokes leave for replicas, operators and handshakes; at most an eighth of all.
pub const CONNECTIONS_RESERVED: usize = 1_000;
/// How long a connection above the limit waits for another to close, before it is closed itself.
pub const CONNECTION_WAIT_MILLIS_MAX: u64 = 50;
const _: () = assert!(2 * (CONNECTIONS_MAX - CONNECTIONS_RESERVED) >= CLUSTERS_MAX);
/// Connections of one spoke to a replica. It needs one, but those that a broken link left behind count until a ping fails.
pub const CONNECTIONS_PER_SPOKE_MAX: u8 = 32;
/// New sync streams per second and replica; further spokes are asked to retry.
pub const ATTACHES_PER_SEC_MAX: u32 = 500;
/// Streams of one replica whose sessions or resyncs are on their way into the log. A slow log thus admits fewer.
pub const ATTACHES_IN_FLIGHT_MAX: usize = 128;
/// Streams of one replica that were admitted after a restore and have not finished their resync.
pub const OPEN_RESYNCS_MAX: usize = 256;
/// A slower resync goes on without counting, so that slow links cannot take all places.
pub const OPEN_RESYNC_SECS: u64 = 10;
/// How long a stream waits for its turn under those limits. Refusing it would cost another TLS handshake.
pub const ATTACH_WAIT_SECS_MAX: u64 = 20;
/// New handshakes are deferred while this many spokes wait for the log, and the first has done so for this long.
pub const BACKLOG_SPOKES_MIN: usize = 256;
pub const BACKLOG_WAIT_SECS: u64 = 5;
/// They are also deferred while this many wait, however briefly.
pub const BACKLOG_SPOKES_MAX: usize = 1_024;
/// The rate at which a replica still accepts TLS handshakes during a backlog.
pub const BACKLOG_HANDSHAKES_PER_SEC: u32 = 10;
/// Deferred connections that stay open, and for how long. Further ones are closed at once.
pub const BACKLOG_HELD_CONNECTIONS_MAX: usize = 4_096;
pub const BACKLOG_HOLD_SECS: u64 = 8;
/// Enrolments per second and replica.
pub const ENROLMENTS_PER_SEC_MAX: u32 = 200;

pub const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Timeout for committing a spoke's recounts to the log.
pub const RECOUNT_SECS_MAX: u64 = 30;
/// How long a starting hub waits for the previous process to release the data directory.
pub const DIR_LOCK_WAIT_SECS_MAX: u64 = 2;
/// How long a read waits for the applied index that it requires.
pub const MIN_APPLIED_WAIT_SECS_MAX: u64 = 5;
/// Minimum interval between two responses of one watch.
pub const WATCH_MILLIS_MIN: u64 = 1_000;
/// Open operator watches per replica.
pub const WATCHES_MAX: usize = 64;
/// Size of a replica's cache of encoded variants and bodies, shared by its streams.
pub const SHARED_PARTS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Size of a replica's cache of bodies read from the store, shared by its streams.
pub const SHARED_BODIES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Reports queued at the leader, at most one per cluster and bundle. When the queue is full, streams stop reading.
pub const REPORTS_WAITING_MAX: usize = 65_536;
/// Requests (attaches, enrolments, operator commands) queued for the leader.
pub const LEADER_REQUESTS_QUEUED_MAX: usize = 1_024;
/// Interval between full planning passes. A deletion that the guard holds may become allowed as time passes.
pub const REPLAN_INTERVAL_SECS: u64 = 60;

/// After this time a rendering counts as slow and frees its slot for the next one.
pub const RENDERING_SLOW_SECS: u64 = 3;
/// Concurrent slow renderings per source.
pub const RENDERINGS_SLOW_MAX: usize = 4;
/// Input files held in memory for one batch of renderings: the largest allowed bundle, plus the one file that takes a
/// bundle over the limit.
pub const RENDER_BATCH_BYTES_MAX: usize = BUNDLE_BYTES_MAX + FILE_BYTES_MAX;
/// Concurrent batches per source.
pub const RENDER_BATCHES_PER_SOURCE_MAX: usize = 2;
/// Input files held in memory for the batches of all sources.
pub const RENDER_BATCHES_KIB_MAX: u32 = 256 * 1024;
/// Cached renderings in addition to those that the current heads need.
pub const RENDERINGS_SPARE_MAX: usize = 10_000;
/// Rendering notes, such as skipped Helm tests, stored per head.
pub const RENDER_NOTES_MAX: usize = 500;

pub const REQUEST_ID_BYTES_MAX: usize = 64;
/// Interval between garbage collections of unreferenced bodies.
pub const GC_INTERVAL_SECS: u64 = 600;
/// Bodies examined or deleted in one garbage collection batch.
pub const GC_BATCH_BODIES: usize = 1_000;
/// How long an unreferenced body is retained.
pub const UNREFERENCED_BODY_SECS: u64 = 3600;

/// The longest pause in a replica's status stream, which also carries its clock and its readiness.
pub const STATUS_SYNC_SECS_MAX: u64 = 2;
/// Interval between the test writes that find a hung disk.
pub const DISK_PROBE_SECS: u64 = 2;
/// How long a spoke must be gone before its last-seen time is written to the log, and the interval between such writes.
pub const DEPARTURE_SECS: u64 = 2;
pub const DEPARTURES_PER_ENTRY_MAX: usize = 200;

/// Lifetime of a spoke's certificate.
pub const CERTIFICATE_SECS: u64 = 7 * 24 * 3600;
/// How long after expiry a certificate can still be renewed.
pub const CERTIFICATE_GRACE_SECS: u64 = 180 * 24 * 3600;
/// Lifetime of a self-signed CA.
pub const AUTHORITY_CERTIFICATE_SECS: u64 = 20 * 365 * 24 * 3600;
/// Lifetime of the hub's server certificate, and the age at which it is renewed.
pub const SERVER_CERTIFICATE_SECS: u64 = 7 * 24 * 3600;
pub const SERVER_CERTIFICATE_RENEWAL_SECS: u64 = 24 * 3600;
/// Interval between checks of whether the server certificate needs renewal.
pub const CERTIFICATE_CHECK_SECS: u64 = 10;

/// Default lifetime of an API token.
pub const API_TOKEN_SECS: u64 = 90 * DAY_SECS;
/// Lifetime of a session that comes from a sign-in code.
pub const SESSION_SECS: u64 = 12 * 3600;
/// Longest lifetime of a single-sign-on user's session.
pub const USER_SESSION_SECS_MAX: u64 = 7 * DAY_SECS;
/// Default lifetime of a sign-in code.
pub const SIGN_IN_CODE_SECS: u64 = 5 * 60;
pub const SIGN_IN_CODE_SECS_MAX: u64 = 12 * 3600;
/// Shortest time between two checks of whether an open stream is still allowed.
pub const STREAM_ACCESS_CHECK_MILLIS: u64 = 100;
/// How often the reader of a container's log is authorized again.
pub const LOG_ACCESS_CHECK_MILLIS: u64 = 1_000;
/// Open logs of all spokes that are connected to one replica.
pub const LOGS_PER_REPLICA_MAX: usize = 256;
/// A log whose reader takes nothing for this long is ended, which frees its place at the spoke.
pub const LOG_UNREAD_SECS_MAX: u64 = 300;
/// A container's name, or a Pod's with its namespace.
pub const LOG_NAME_BYTES_MAX: usize = 63 + 1 + 253;
/// A spoke's reason for not sending a log.
pub const LOG_ERROR_BYTES_MAX: usize = 2 * 1024;
/// Bundles that one `GetCaller` request can ask about.
pub const CALLER_BUNDLES_MAX: usize = 1_000;

/// The CA is reported as expiring this long before, which leaves a month to get an intermediate and one for the overlap.
/// Keep this in sync with the alert `DroverCaExpiring`.
pub const CA_EXPIRY_WARNING_SECS: u64 = 60 * DAY_SECS;
/// Default time for which the old CA stays trusted. Keep this in sync with the help of `drover hub rotate-ca`.
pub const CA_OVERLAP_SECS: u64 = 30 * DAY_SECS;
pub const CA_OVERLAP_SECS_MAX: u64 = 365 * DAY_SECS;
/// At a rotation, a replica reconnects one spoke per this interval on average, which is half of the enrollment rate.
pub const CA_RECONNECT_SPACING_MILLIS: u64 = 2_000 / ENROLMENTS_PER_SEC_MAX as u64;
/// Time for open requests to finish on a connection of a CA that is no longer trusted.
pub const CA_DRAIN_SECS_MAX: u64 = 3;
/// How long finishing a rotation waits for replicas to store the new CA.
pub const CA_REPLICA_WAIT_SECS_MAX: u64 = 5;

/// Commits per source whose author and subject the hub keeps.
pub const COMMIT_NOTES_MAX: usize = 500;
/// Their authors, subjects and bundle names together.
pub const COMMIT_NOTES_BYTES_MAX: usize = 128 * 1024;
/// Commits that are noted from one fetch.
pub const PUSH_COMMITS_MAX: usize = 100;
/// The time for finding the bundles that those commits touch, by which the head's deployment is delayed.
pub const PUSH_COMPARE_SECS_MAX: u64 = 5;
pub const EVENT_SEARCH_BYTES_MAX: usize = 256;

/// Marked lines in the status of one policy. The others are only counted.
pub const IMAGE_MARKERS_LISTED_MAX: usize = 20;
/// All requests of one poll.
pub const REGISTRY_POLL_SECS_MAX: u64 = 600;

/// Open files that gRPC connections leave for storage, fetches and the other ports; at most half of the limit.
pub const OPEN_FILES_RESERVED: u64 = 2_000;

/// Unfinished TLS handshakes on the gRPC port.
pub const TLS_HANDSHAKES_MAX: usize = 2_048;
/// Connections to the gRPC port that have presented neither a client certificate nor a token of this hub.
pub const ANONYMOUS_CONNECTIONS_MAX: usize = 600;
/// The unfinished request bodies of one such connection, together.
pub const ANONYMOUS_BODIES_BYTES_MAX: usize = 128 * 1024;
pub const HEALTH_MESSAGE_BYTES_MAX: usize = 1_024;

/// Scrapes and probes share these.
pub const METRICS_CONNECTIONS_MAX: usize = 64;
/// Short, because a probe has one second by default.
pub const METRICS_GRACE_MILLIS: u64 = 50;
/// The lifetime of one connection.
pub const METRICS_SECS_MAX: u64 = 10;
pub const METRICS_REQUEST_BYTES_MAX: usize = 16 * 1024;

/// Unfinished TLS handshakes on the bootstrap port.
pub const BOOTSTRAP_HANDSHAKES_MAX: usize = 64;
pub const BOOTSTRAP_GRACE_MILLIS: u64 = 1_000;
/// The lifetime of one connection, which carries one call.
pub const BOOTSTRAP_CONNECTION_SECS_MAX: u64 = 2 * REPLICA_RESPONSE_SECS_MAX;

/// Messages that are sent before the progress is written to the log. A leader change can repeat this many.
pub const NOTIFICATIONS_PER_BATCH_MAX: usize = 20;
/// How often the leader looks for new events.
pub const NOTIFICATION_SCAN_MILLIS: u64 = 500;
/// One request, from connecting to the end of the response.
pub const NOTIFICATION_REQUEST_SECS_MAX: u64 = 15;
/// The part of a response that is read.
pub const NOTIFICATION_RESPONSE_BYTES_MAX: usize = 16 * 1024;

/// Lifetime of the join token of a provisioned cluster.
pub const PROVISION_TOKEN_SECS: u64 = 3_600;

/// How long a head waits for its renderings before it is published without the unfinished ones. Those are published as
/// they finish, within the same delay.
pub const RENDER_PUBLISH_WAIT_SECS: u64 = 10;
/// How long a head waits for generated values, beyond those of each bundle's first cluster. An update that needs no Helm
/// run then reaches a small fleet in one publish.
pub const GENERATED_WAIT_MILLIS: u64 = 100;
/// The interval at which the generated values of further clusters are published.
pub const GENERATED_PUBLISH_SECS: u64 = 2;
/// How often the leader looks for clusters that need an earlier commit.
pub const BACKFILL_INTERVAL_SECS: u64 = 1;
/// Earlier commits of a bundle are rendered for a batch of clusters at a time. Each batch reads the declarations of the
/// whole fleet, so batches grow with it.
pub const BACKFILL_CLUSTERS_MIN: usize = 256;
pub const BACKFILL_BATCHES_MAX: usize = 10;
/// The pause after such a commit could not be fetched or rendered.
pub const BACKFILL_RETRY_SECS: u64 = 30;
/// Initial backoff after a transient rendering failure; doubles each time.
pub const RENDER_RETRY_SECS_MIN: u64 = 10;
/// Maximum backoff after a transient rendering failure.
pub const RENDER_RETRY_SECS_MAX: u64 = 900;

/// Interval at which the idle connections to the other replicas are reopened if they are closed.
pub const REPLICA_RECONNECT_MILLIS: u64 = 1_000;
pub const REPLICA_MESSAGE_BYTES_MAX: usize = 72 * 1024 * 1024;
/// At this age a connection to a replica is reopened with a new certificate.
pub const REPLICA_CONNECTION_SECS_MAX: u64 = 24 * 3600;
/// Timeout for connecting to a replica.
pub const REPLICA_CONNECT_MILLIS_MAX: u64 = 2_000;
/// Idle time before a replica is pinged, and the timeout of that ping.
pub const REPLICA_PING_MILLIS: u64 = 2_000;
/// How long `RefreshSource` waits for the fetch by default, and at most.
pub const REFRESH_WAIT_SECS: u64 = 15;
pub const REFRESH_WAIT_SECS_MAX: u64 = 600;
/// The selector of a suspension, which the audit log keeps.
pub const SUSPENSION_SELECTOR_BYTES_MAX: usize = 4_096;
/// Timeout of a request to another replica, unless the request waits for the log.
pub const REPLICA_RESPONSE_SECS_MAX: u64 = 10;
/// HTTP/2 flow-control window between replicas.
pub const REPLICA_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Bodies queried or requested in one message.
pub const REPLICA_DIGESTS_MAX: usize = 4_096;
/// Size of a batch of bodies that is made durable at once.
pub const BODIES_BATCH_BYTES: usize = 8 * 1024 * 1024;
/// How long to wait for a slow replica once the others have stored the bodies. It fetches the missing ones later.
pub const STRAGGLER_SECS_MAX: u64 = 30;
/// Time after which replicating bodies to a majority is reported as slow.
pub const BODY_REPLICATION_SLOW_SECS: u64 = 5;
/// How long a replica's disk may keep failing before the replica leaves the work to the others.
pub const DISK_FAILING_SECS_MAX: u64 = 3;
/// Missing bodies that a replica tracks; the next full scan finds the rest.
pub const MISSING_BODIES_MAX: usize = 100_000;
/// Delay before asking again for bodies that no other replica had.
pub const MISSING_BODIES_RETRY_SECS: u64 = 2;
/// How long a read waits for the leader's log index before it is served from local state.
pub const LEADER_INDEX_MILLIS_MAX: u64 = 1_000;
/// How long a command waits while no leader is known. Longer than an election.
pub const LEADERLESS_SECS_MAX: u64 = 15;
/// Timeout for a forwarded command to be committed and applied on this replica.
pub const RELAY_SECS_MAX: u64 = 30;
/// How long an operator's command or an attach that the leader did not answer waits for another leader, before it fails.
pub const RELAY_FAILOVER_MILLIS_MAX: u64 = 1_000;
/// Commands that one replica is forwarding to the leader at once.
pub const RELAYED_MAX: usize = 256;
/// Concurrent requests on a connection from a replica. Reports and reads must not queue behind forwarded commands.
pub const REPLICA_STREAMS_MAX: u32 = 2 * RELAYED_MAX as u32;
/// Reports in one message to the leader.
pub const RELAYED_REPORTS_MAX: usize = 500;
/// Delay before a report that has not appeared in the log is forwarded again; doubles each time.
pub const RELAY_RETRY_SECS: u64 = 5;
pub const RELAY_RETRY_SECS_MAX: u64 = 60;
/// Minimum interval between two status sync messages from a replica.
pub const STATUS_SYNC_MILLIS_MIN: u64 = 250;
/// Size of one status sync message, without its last cluster. Encoding or decoding one occupies a worker thread.
pub const STATUS_SYNC_BYTES_MAX: usize = 256 * 1024;
/// Replicas compare their state digests once per this many Fleet revisions.
pub const CONSISTENCY_CHECK_REVISIONS: u64 = 1_000;
/// State digests retained for comparison with replicas that are ahead or behind.
pub const CONSISTENCY_DIGESTS_KEPT: usize = 8;
/// Size of one chunk of a streamed backup.
pub const BACKUP_PART_BYTES: usize = 256 * 1024;
/// Backup chunks queued for the client.
pub const BACKUP_PARTS_WAITING_MAX: usize = 4;
/// Size of the Fleet snapshot in a backup.
pub const BACKUP_FLEET_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// Log indexes that a recovered hub skips, so that its index exceeds any that operators have already seen.
pub const RECOVERY_ENTRIES_SKIPPED: u64 = 1_000_000;
/// Interval between checks for learners to promote to voters.
pub const MEMBERSHIP_POLL_MILLIS: u64 = 500;
/// How long the copy of a replica is reported after its last attempt to announce its address.
pub const REPLICA_COPY_SECS: u64 = 15;
/// Attempts at a membership change while another is in progress.
pub const MEMBER_TRIES_MAX: usize = 12;
/// Log entries that a learner may lag by when it is promoted.
pub const PROMOTE_BEHIND_MAX: u64 = 100;
/// Default lifetime of a replica token.
pub const REPLICA_TOKEN_SECS: u64 = 3_600;
/// Lifetime of the replica token that `drover-hub bootstrap` obtains and uses at once.
pub const BOOTSTRAP_TOKEN_SECS: u64 = 60;
pub const BOOTSTRAP_RETRY_MILLIS: u64 = 1_000;
/// The bootstrap listener's public key allows offline guessing, so the secret must be long and random.
pub const BOOTSTRAP_SECRET_BYTES_MIN: usize = 32;

/// The least time between the starts of two polls of remote sources, other than the root.
pub const POLL_SPACING_MILLIS: u64 = 20;
/// How long a source is polled by fetches after its server has left a probe unanswered.
pub const PROBE_PAUSE_SECS: u64 = 600;
/// Concurrent source fetches in each queue, not counting the root source. Also the concurrent chart fetches of one source.
pub const FETCHES_MAX: usize = 16;
/// Concurrent fetches from one host.
pub const FETCHES_PER_HOST_MAX: usize = 4;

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
/// Largest webhook secret file.
pub const WEBHOOK_SECRET_BYTES_MAX: u64 = 4 * 1024;
/// Secrets in one such file: the current one, and others during a rotation.
pub const WEBHOOK_SECRETS_MAX: usize = 4;

pub const PAGE_ITEMS_DEFAULT: usize = 100;
/// The encoded items of one page. Leaves room below 1 MiB for the rest of the response.
pub const PAGE_BYTES_MAX: usize = 768 * 1024;

/// History records that wait in memory for a slow or failing disk. Beyond that, they are fetched from a peer later.
pub const HISTORY_PENDING_RECORDS_MAX: usize = 50_000;
/// Interval between writes of new history records, and between attempts after a failure.
pub const HISTORY_WRITE_MILLIS: u64 = 1_000;
/// Interval between writes while the log has only entries that leave no record.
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
/// The stored changes in clusters. Beyond that, the oldest are dropped.
pub const HISTORY_CLUSTER_CHANGES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Changes in clusters that one transaction thins.
pub const HISTORY_THIN_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Changes in clusters that wait in memory for a slow or failing disk, or that one response to another replica has.
pub const HISTORY_BATCH_CLUSTER_CHANGES_MAX: usize = 25_000;
pub const HISTORY_CACHE_BYTES: usize = 8 * 1024 * 1024;
/// How far a queried time may be ahead of the replica's clock.
pub const HISTORY_FUTURE_SECS_MAX: u64 = 60;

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

/// Bundles that have series of their own in the fleet gauges.
pub const GAUGE_BUNDLES_MAX: usize = 500;

/// The pause between two updates of the status index. It grows with the duration of the last update.
pub const INDEX_PAUSE_MILLIS_MIN: u64 = 10;
pub const INDEX_PAUSE_MILLIS_MAX: u64 = 1_000;
/// How often the index retries rows that depend on a missing body.
pub const INDEX_RECHECK_SECS: u64 = 5;

/// Open `StatusService` watches per replica.
pub const STATUS_WATCHES_MAX: usize = 256;
pub const STATUS_WATCH_KEEPALIVE_SECS: u64 = 10;
/// The pause after a watch has sent changes. It grows with their number, so that a busy fleet is coalesced more.
pub const STATUS_WATCH_PAUSE_MILLIS_MIN: u64 = 25;
pub const STATUS_WATCH_PAUSE_MILLIS_MAX: u64 = 200;

pub const METRIC_QUERY_SECS_MAX: u64 = 20;
pub const METRIC_RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Waves whose gates the leader measures at the same time.
pub const METRIC_CHECKS_IN_FLIGHT_MAX: usize = 16;

// Spokes leave room for operators among the forwarded commands.
const _: () = assert!(ATTACHES_IN_FLIGHT_MAX < RELAYED_MAX);
const _: () = assert!(ATTACH_WAIT_SECS_MAX + HELLO_SECS_MAX <= WELCOME_SECS_MAX);
const _: () = assert!(SYNC_MESSAGE_BYTES_MAX <= SYNC_SEND_BUFFER_BYTES);
const _: () = assert!(LIVE_DIFF_MILLIS_MAX < QUERY_TIMEOUT_SECS * 1_000);
const _: () =
    assert!(RENDER_BATCHES_PER_SOURCE_MAX * (RENDER_BATCH_BYTES_MAX / 1024) <= RENDER_BATCHES_KIB_MAX as usize);
const _: () = assert!(RENDER_RETRY_SECS_MIN < RENDER_RETRY_SECS_MAX && RENDERING_SLOW_SECS < RENDER_PUBLISH_WAIT_SECS);
const _: () = assert!(RENDER_PUBLISH_WAIT_SECS < RENDER_SECS_MAX);
const _: () = assert!(GC_INTERVAL_SECS < UNREFERENCED_BODY_SECS);
const _: () = assert!(CONSOLE_LIVE_STREAMS_MAX < STATUS_WATCHES_MAX);
// Even among handshakes that never finish, the port accepts connections faster than the hub attaches spokes.
const _: () = assert!(TLS_HANDSHAKES_MAX as u64 * 1_000 / CONNECTION_GRACE_MILLIS >= ATTACHES_PER_SEC_MAX as u64);
const _: () =
    assert!(ANONYMOUS_CONNECTIONS_MAX as u64 * 1_000 / CONNECTION_GRACE_MILLIS >= ENROLMENTS_PER_SEC_MAX as u64);
// A spoke at the end of a full backlog is accepted before it gives up.
const _: () = assert!(
    LISTEN_BACKLOG as u64 / TLS_HANDSHAKES_MAX as u64 * CONNECTION_GRACE_MILLIS + CONNECTION_GRACE_MILLIS
        < CONNECT_SECS_MAX * 1_000
);
const _: () = assert!(ENROL_MESSAGE_BYTES_MAX < ANONYMOUS_BODIES_BYTES_MAX);
const _: () = assert!(APPEND_BYTES_MAX + 2 * LARGE_ENTRY_BYTES_MAX < REPLICA_MESSAGE_BYTES_MAX);
const _: () =
    assert!(BUNDLES_PER_CLUSTER_MAX * SYNC_REPORT_BYTES_MAX + STATUS_SYNC_BYTES_MAX < REPLICA_MESSAGE_BYTES_MAX);
const _: () = assert!(SNAPSHOT_PART_BYTES + 64 * 1024 < REPLICA_MESSAGE_BYTES_MAX);
const _: () = assert!(BODY_BYTES_MAX + 1024 < REPLICA_MESSAGE_BYTES_MAX);
const _: () = assert!(2 * FETCHES_PER_HOST_MAX < FETCHES_MAX);
const _: () = assert!(WEBHOOK_SMALL_BYTES_MAX < WEBHOOK_BYTES_MAX);
const _: () = assert!(WEBHOOK_HEADER_SECS_MAX + WEBHOOK_BODY_SECS_MAX < WEBHOOK_SECS_MAX);
const _: () = assert!(OBJECT_LIST_BYTES_MAX <= PAGE_BYTES_MAX);
