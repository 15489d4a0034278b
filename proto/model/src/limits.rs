//! All of Drover's limits, each with its unit in its name. Limits for sources, rendering, replicas and spokes are in
//! submodules.
//! Relations between limits are asserted at compile time.

mod access;

pub use access::*;

mod ansible;

pub use ansible::*;

mod ca;

pub use ca::*;

mod pods;

pub use pods::*;

mod provision;

pub use provision::*;
mod secrets;

pub use secrets::*;

mod source;

pub use source::*;

mod image_updates;

pub use image_updates::*;

mod rendering;

pub use rendering::*;

mod notifications;

pub use notifications::*;
mod images;

pub use images::*;

mod console;

pub use console::*;

mod spoke;
mod status;

pub use spoke::*;
pub use status::*;

mod replica;

pub use replica::*;

mod listeners;

pub use listeners::*;

mod web;

pub use web::*;

/// Largest encoded message on a sync stream. A stream's buffers keep the size of the largest message ever sent, so
/// anything larger is chunked.
pub const SYNC_MESSAGE_BYTES_MAX: usize = 4 * 1024;
/// Payload of one chunk.
pub const SYNC_CHUNK_BYTES_MAX: usize = 3 * 1024 + 512;
/// Largest blob that may be assembled from chunks.
pub const SYNC_BLOB_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Largest list of ledger entries that a spoke may send.
pub const SYNC_HOLDING_BYTES_MAX: usize = 256 * 1024;
/// Largest list of the parts that a spoke kept from an interrupted delta.
pub const SYNC_RESUME_BYTES_MAX: usize = 256 * 1024;
/// Largest recount of one bundle.
pub const SYNC_RECOUNT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Total size of the recounts that the hub buffers for one spoke.
pub const RECOUNTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Largest list of missing variants and bodies.
pub const SYNC_NEED_BYTES_MAX: usize = 512 * 1024;
/// Digests in one list of missing variants and bodies.
pub const SYNC_NEED_DIGESTS_MAX: usize = 12_000;
pub const SYNC_REPORT_BYTES_MAX: usize = 16 * 1024;
pub const SYNC_LIVE_DIFF_BYTES_MAX: usize = 512 * 1024;
/// Estimated size of the differences in one live diff response.
pub const LIVE_DIFF_BYTES_MAX: usize = 192 * 1024;
pub const LIVE_DIFF_OBJECTS_MAX: usize = 1_000;
/// Fields listed per object; the rest are only counted.
pub const LIVE_DIFF_FIELDS_MAX: usize = 100;
/// Length of one value, as JSON.
pub const LIVE_DIFF_VALUE_BYTES_MAX: usize = 512;
pub const LIVE_DIFF_POINTER_BYTES_MAX: usize = 4 * 1024;
/// Time that a spoke spends on one live diff; the remaining objects are only counted.
pub const LIVE_DIFF_MILLIS_MAX: u64 = 10_000;
/// How long the hub waits for a live diff response, from the moment it can send the request.
pub const LIVE_DIFF_TIMEOUT_SECS: u64 = 15;
/// Live diff requests queued for one cluster, each for a different bundle.
pub const LIVE_DIFFS_PER_CLUSTER_MAX: usize = 16;
/// Operators waiting for the same live diff.
pub const LIVE_DIFF_WAITERS_MAX: usize = 64;
/// Largest certificate signing request or certificate chain, as PEM.
pub const SYNC_CERTIFICATE_BYTES_MAX: usize = 16 * 1024;
pub const HUB_ID_BYTES_MAX: usize = 64;
pub const FENCE_MAC_BYTES_MAX: usize = 64;
pub const SESSION_TOKEN_BYTES_MAX: usize = 512;
/// Length of the uid of the `kube-system` namespace.
pub const CLUSTER_UID_BYTES_MAX: usize = 64;
pub const VERSION_BYTES_MAX: usize = 64;
/// Data that the transport may buffer for one stream before the next message is encoded.
pub const SYNC_SEND_BUFFER_BYTES: usize = 8 * 1024;
/// HTTP/2 flow-control window of a sync stream.
pub const SYNC_WINDOW_BYTES: u32 = 64 * 1024;
/// HTTP/2 window of a spoke's connection. The connection has one stream, so the stream's window is the effective limit.
/// This one is large because h2 charges 256 bytes for each unread small frame and closes the connection above half of
/// it.
pub const SYNC_CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Each idle connection is pinged at its own interval in this range, so that a fleet is not pinged all at once. The
/// maximum is below the idle timeout of 30 seconds that some load balancers have.
pub const SYNC_PING_SECS_MIN: u64 = 15;
pub const SYNC_PING_SECS_MAX: u64 = 25;
/// The largest value of the hub's `--keepalive`.
pub const KEEPALIVE_SECS_MAX: u64 = 300;
/// Time to wait for a ping response before the connection counts as lost.
pub const SYNC_PING_TIMEOUT_SECS: u64 = 20;
/// The slowest link that the timeouts allow for: 64 kbit/s.
pub const THIN_LINK_BYTES_PER_SEC: u64 = 8_000;
/// The delay of that link, in each direction.
pub const THIN_LINK_DELAY_MILLIS: u64 = 600;

/// Open connections per replica; further ones are closed on accept.
pub const CONNECTIONS_MAX: usize = 18_000;
/// New sync streams per second and replica; further spokes are asked to retry.
pub const ATTACHES_PER_SEC_MAX: u32 = 500;
/// How long a stream waits for its turn under that rate. Refusing it would cost another TLS handshake.
pub const ATTACH_WAIT_SECS_MAX: u64 = 20;
const _: () = assert!(ATTACH_WAIT_SECS_MAX + HELLO_SECS_MAX <= WELCOME_SECS_MAX);
/// Enrolments per second and replica.
pub const ENROLMENTS_PER_SEC_MAX: u32 = 50;
/// Largest enrolment request. Small, because the sender is not authenticated yet.
pub const ENROL_MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// Largest control API response that a client accepts. It must fit the status of a whole fleet.
pub const CONTROL_RESPONSE_BYTES_MAX: usize = 512 * 1024 * 1024;
pub const CONTROL_MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

pub const STREAMS_PER_CONNECTION_MAX: u32 = 32;
/// Timeout for receiving a stream's first message, and for delivering its last.
pub const HELLO_SECS_MAX: u64 = 10;
pub const HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Timeout for committing a spoke's recounts to the log.
pub const RECOUNT_SECS_MAX: u64 = 30;
/// How long a starting hub waits for the previous process to release the data directory.
pub const DIR_LOCK_WAIT_SECS_MAX: u64 = 2;
/// Time for streams and connections to close when a hub shuts down.
pub const DRAIN_SECS_MAX: u64 = 5;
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
/// After taking a batch of reports, a replica collects the next ones for this long per report in the batch.
pub const REPORT_PAUSE_MILLIS_PER_REPORT: u64 = 10;
pub const REPORT_PAUSE_MILLIS_MAX: u64 = 200;
/// The time between two publishes for clusters that have joined, for each 1,000 bundle-cluster pairs in the fleet.
pub const JOIN_PAUSE_MILLIS_PER_1000_PAIRS: u64 = 40;
pub const JOIN_PAUSE_MILLIS_MAX: u64 = 10_000;
/// Requests (attaches, enrolments, operator commands) queued for the leader.
pub const LEADER_REQUESTS_QUEUED_MAX: usize = 1_024;
/// Interval between full planning passes. A deletion that the guard holds may become allowed as time passes.
pub const REPLAN_INTERVAL_SECS: u64 = 60;

/// Largest rendered manifest, as canonical JSON.
pub const OBJECT_BYTES_MAX: usize = 1_572_864;
/// Largest file read from a source. Projects ship all their CRDs in one file, and such files have exceeded 4 MiB.
pub const FILE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Largest `drover.yaml`.
pub const DECLARATION_BYTES_MAX: usize = 1024 * 1024;
/// Total size of one source's declaration files.
pub const DECLARATIONS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Total size of one source's kustomizations and chart metadata, which are read to find each bundle's input files.
pub const BUILD_FILES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Paths in the tree of one commit.
pub const TREE_PATHS_MAX: usize = 200_000;
/// Length of one path in a commit's tree.
pub const TREE_PATH_BYTES_MAX: usize = 1_024;
/// Objects in one variant.
pub const VARIANT_OBJECTS_MAX: usize = 10_000;
/// Total size of one bundle's input files.
pub const BUNDLE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Folders that one kustomization may include.
pub const KUSTOMIZATION_FOLDERS_MAX: usize = 1_000;
/// Nesting depth of Kustomize bases.
pub const KUSTOMIZATION_DEPTH_MAX: usize = 64;
/// Patches of one bundle, its overrides included.
pub const PATCHES_PER_BUNDLE_MAX: usize = 500;
/// Total size of one bundle's patch files, counting a file once per reference.
pub const PATCH_BYTES_PER_BUNDLE_MAX: usize = 4 * 1024 * 1024;
/// Different renderings of one bundle: combinations of target, overrides and early variables.
pub const RENDERINGS_PER_BUNDLE_MAX: usize = 1_000;
/// Concurrent renderings per source, not counting slow ones. Also limited to one per core.
pub const CONCURRENT_RENDERINGS_MAX: usize = 8;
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
/// Nesting of a YAML or JSON document.
pub const DOCUMENT_DEPTH_MAX: usize = 64;
/// Nodes that the aliases of one YAML file may expand to.
pub const YAML_NODES_MAX: usize = 2_000_000;
/// Input files of all renderings of one source, counting a file once per rendering.
pub const INPUT_FILES_PER_SOURCE_MAX: usize = 2_000_000;
/// Paths scanned to find the input files of one source's bundles, counting a path once per bundle.
pub const SCANNED_PATHS_PER_SOURCE_MAX: usize = 50_000_000;
pub const BUNDLES_PER_SOURCE_MAX: usize = 10_000;
pub const BUNDLES_PER_CLUSTER_MAX: usize = 1_000;
pub const CLUSTER_LABELS_MAX: usize = 64;
/// Protected kinds that one rollout policy names.
pub const PROTECTED_KINDS_MAX: usize = 64;
/// Cached renderings in addition to those that the current heads need.
pub const RENDERINGS_SPARE_MAX: usize = 10_000;
/// Delay before a rejected delta is sent again.
pub const NACK_RETRY_SECS: u64 = 60;
pub const CLUSTERS_MAX: usize = 20_000;
/// Defects stored per source, in addition to one per bundle; the rest are only counted.
pub const DEFECTS_MAX: usize = 200;
/// Defects shown per bundle; the rest are only counted. Far below the per-source limit, so that one bundle cannot hide
/// the others.
pub const DEFECTS_PER_BUNDLE_MAX: usize = 50;
/// Rendering notes, such as skipped Helm tests, stored per head.
pub const RENDER_NOTES_MAX: usize = 500;
/// Length of a defect's message and of its file name. Both can quote file content.
pub const DEFECT_BYTES_MAX: usize = 1_024;
/// Variables bound by one bundle.
pub const VARIABLES_PER_BUNDLE_MAX: usize = 200;
/// Variables of one cluster, or of one variable set.
pub const VARIABLES_PER_SET_MAX: usize = 1_000;
/// Variable sets of one source.
pub const VARIABLE_SETS_PER_SOURCE_MAX: usize = 1_000;
pub const VARIABLE_BYTES_MAX: usize = 64 * 1024;
/// The values that are substituted into one document, counted once per reference, and likewise the paths of the
/// references. Above what the API server accepts, so that it stops only objects that could not be applied anyway.
pub const BINDING_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Length of a numeric variable as written.
pub const NUMBER_BYTES_MAX: usize = 64;
pub const HEALTH_EXPRESSION_BYTES_MAX: usize = 2_048;
/// Nesting depth of a health check expression. Each level uses about 64 KiB of stack during evaluation, and threads
/// have 2 MiB.
pub const HEALTH_EXPRESSION_DEPTH_MAX: usize = 16;
/// Loop steps in one evaluation of a health check expression.
pub const HEALTH_STEPS_MAX: usize = 5_000;
/// Loop steps multiplied by the object's size, so that larger objects get fewer steps.
pub const HEALTH_WORK_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Total size of the strings and lists that a health check may concatenate with `+`.
pub const HEALTH_CONCAT_BYTES_MAX: usize = 1024 * 1024;
/// Health checks sent to a spoke for one bundle, including fleet-wide ones.
pub const HEALTH_CHECKS_PER_BUNDLE_MAX: usize = 100;
/// Health checks that one source declares for the fleet.
pub const HEALTH_CHECKS_PER_SOURCE_MAX: usize = 500;
pub const HEALTH_CHECK_NAMES_MAX: usize = 50;
/// Entries of one bundle's `ignore`.
pub const IGNORES_PER_BUNDLE_MAX: usize = 100;
/// Fields of one entry of `ignore`.
pub const IGNORED_FIELDS_MAX: usize = 100;
/// Length of the JSON pointer of an ignored field.
pub const IGNORED_FIELD_BYTES_MAX: usize = 1_024;
/// Former bundles that one bundle replaces.
pub const REPLACES_PER_BUNDLE_MAX: usize = 50;
/// Targets or overrides of one bundle.
pub const TARGETS_PER_BUNDLE_MAX: usize = 100;
pub const WAVES_PER_POLICY_MAX: usize = 100;

/// Length of a source's name, in bytes. With [`BUNDLE_NAME_BYTES_MAX`] it keeps the field manager
/// `drover/<source>/<bundle>` within the API server's 128.
pub const SOURCE_NAME_BYTES_MAX: usize = 40;
pub const BUNDLE_NAME_BYTES_MAX: usize = 63;
pub const CLUSTER_NAME_BYTES_MAX: usize = 63;
/// The API server's limit for a field manager name.
pub const FIELD_MANAGER_BYTES_MAX: usize = 128;

pub const ENTRY_BYTES_MAX: usize = 64 * 1024;
pub const MOVES_PER_ENTRY_MAX: usize = 4_096;
/// Clusters per bundle and log entry that are assigned the last proven release while a newer one rolls out. Each may
/// have its own variables.
pub const FALLBACKS_PER_ENTRY_MAX: usize = 128;
/// Bundles that move in one log entry because they transfer objects to each other.
pub const MOVES_TOGETHER_MAX: usize = 64;
/// Observations (changes of sync or health) in one log entry.
pub const OBSERVATIONS_PER_ENTRY_MAX: usize = 4_096;
/// Releases of a bundle that are kept.
pub const RELEASES_KEPT: usize = 20;
/// Heads remembered per source, so that a bundle's status can name the commit that it runs.
pub const HEADS_KEPT: usize = 50;
/// Commits remembered per source that were never its head, because a later one arrived before the next fetch.
pub const SKIPPED_COMMITS_KEPT: usize = 200;
/// Entries after which a snapshot is built.
pub const SNAPSHOT_ENTRIES: u64 = 5_000;
/// Log entries retained after a snapshot covers them.
pub const LOG_ENTRIES_KEPT: u64 = 1_000;
/// Timeout for installing a snapshot on a follower.
pub const SNAPSHOT_INSTALL_SECS_MAX: u64 = 60;
/// Proposals in flight per replica; further ones wait.
pub const PROPOSALS_MAX: usize = 64;
/// Log writes queued for the disk.
pub const LOG_WRITES_QUEUED_MAX: usize = 64;
/// Size of the entries sent to a follower at once; heartbeats queue behind them.
pub const APPEND_BYTES_MAX: usize = 128 * 1024;
/// Page cache of the log database. Only the newest entries are read again, and the kernel caches the file.
pub const LOG_CACHE_BYTES: usize = 2 * 1024 * 1024;
/// Largest body in the body store.
pub const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Page cache of the body store. Bodies in use are also cached in parsed form, and the kernel caches the file.
pub const BODY_CACHE_BYTES: usize = 16 * 1024 * 1024;
pub const REQUEST_ID_BYTES_MAX: usize = 64;
pub const REASON_BYTES_MAX: usize = 1_024;
/// Operator requests whose results are retained.
pub const REQUESTS_KEPT: usize = 10_000;
/// How long the result of an operator request is retained.
pub const REQUEST_KEPT_SECS: u64 = 24 * 3600;
/// Records of the audit trail kept in Fleet.
pub const AUDIT_KEPT: usize = 1_000;
/// Operator commands waiting at the leader.
pub const OPERATOR_QUEUE_MAX: usize = 256;
/// Interval between garbage collections of unreferenced bodies.
pub const GC_INTERVAL_SECS: u64 = 600;
/// Bodies examined or deleted in one garbage collection batch.
pub const GC_BATCH_BODIES: usize = 1_000;
/// How long an unreferenced body is retained.
pub const UNREFERENCED_BODY_SECS: u64 = 3600;

/// Problems listed in one report; the rest are only counted.
pub const PROBLEMS_PER_REPORT_MAX: usize = 8;
/// Length of one problem's message.
pub const PROBLEM_BYTES_MAX: usize = 240;

/// Deletions that the guard always allows per bundle and cluster, regardless of the percentage.
pub const GUARD_FLOOR_OBJECTS: u64 = 5;
/// The window over which the guard sums deletions.
pub const GUARD_WINDOW_SECS: u64 = 24 * 3600;

/// How often the leader records elapsed time in the log while a rollout is timing something. A leader change loses at
/// most this much of a soak.
pub const CLOCK_CHECKPOINT_SECS: u64 = 30;
/// How often the leader looks for rollouts that wait in a cycle. It supersedes one that it finds twice in a row.
pub const DEADLOCK_CHECK_SECS: u64 = 60;
/// Time without contact after which a cluster counts as silent.
pub const SILENCE_GRACE_SECS: u64 = 60;
/// If more than this percentage of clusters goes silent within one grace period, the hub assumes that the fault is its
/// own.
pub const IMPAIRED_PERCENT: u64 = 5;
/// This many clusters may always go silent without that assumption, regardless of the percentage.
pub const IMPAIRED_CLUSTERS_MIN: u64 = 5;
/// After this time the hub drops that assumption and treats the clusters as silent.
pub const IMPAIRED_SECS_MAX: u64 = 600;
/// At this clock skew the leader treats maintenance windows as closed.
pub const WINDOW_CLOCK_SKEW_SECS_MAX: u64 = 30;

/// Lifetime of a spoke's certificate.
pub const CERTIFICATE_SECS: u64 = 7 * 24 * 3600;
/// How long after expiry a certificate can still be renewed.
pub const CERTIFICATE_GRACE_SECS: u64 = 180 * 24 * 3600;
/// Lifetime of an operator's certificate.
pub const OPERATOR_CERTIFICATE_SECS: u64 = 365 * 24 * 3600;
/// Lifetime of the hub's CA.
pub const AUTHORITY_CERTIFICATE_SECS: u64 = 20 * 365 * 24 * 3600;
/// Lifetime of the hub's server certificate, which is renewed after two thirds of it.
pub const SERVER_CERTIFICATE_SECS: u64 = 7 * 24 * 3600;
/// Interval between checks of whether the server certificate needs renewal.
pub const CERTIFICATE_CHECK_SECS: u64 = 60;
/// Clock skew tolerated for signatures and suspensions.
pub const CLOCK_SKEW_SECS: u64 = 300;
/// Certificates are backdated by this much, so that a clock jump does not lock anybody out. Revocation derives a
/// certificate's time of issue from it, so it must not change.
pub const CERTIFICATE_BACKDATE_SECS: u64 = 24 * 3600;
pub const JOIN_TOKEN_BYTES_MAX: usize = 8 * 1024;
/// Join tokens that a hub keeps.
pub const JOIN_TOKENS_MAX: usize = 1_000;

const fn thin_link_millis(bytes: u64, round_trips: u64) -> u64 {
    bytes * 1_000 / THIN_LINK_BYTES_PER_SEC + round_trips * 2 * THIN_LINK_DELAY_MILLIS
}

const _: () = assert!(STATUS_BYTES_MAX < 1024 * 1024 / 2);
const _: () = assert!(BUNDLES_PER_CLUSTER_MAX <= LOCAL_BUNDLES_MAX);
// Each line has room for the longest name, a reason and a failure.
const _: () = assert!(LOCAL_OBJECTS_MAX * (64 + 2 * 253 + 2 * FAILURE_BYTES_MAX) <= ADMIN_RESPONSE_BYTES_MAX);
// An idle spoke writes at most three times a minute.
const _: () = assert!(LEASE_SECS / 3 >= 60 / 3);
// The Lease holder starts no request after three fifths of the Lease without a renewal. Its last request must finish
// before another spoke can acquire the Lease.
const _: () = assert!(LEASE_SECS as u64 * 3 / 5 + API_REQUEST_SECS_MAX <= LEASE_SECS as u64);
const _: () = assert!(SYNC_CHUNK_BYTES_MAX + 128 <= SYNC_MESSAGE_BYTES_MAX);
const _: () = assert!(SYNC_MESSAGE_BYTES_MAX <= SYNC_SEND_BUFFER_BYTES);
// On a thin link, a ping waits behind a full window. The factor allows for framing and retransmissions.
const _: () = assert!(2 * thin_link_millis(SYNC_WINDOW_BYTES as u64, 1) <= SYNC_PING_TIMEOUT_SECS * 1_000);
// The window keeps that link busy, although it is only reopened when half of it has been read.
const _: () = assert!(thin_link_millis(0, 1) <= thin_link_millis(SYNC_WINDOW_BYTES as u64 / 2, 0));
// Each step of opening a stream takes at most two round trips and 8 KiB.
const OPENING_STEP_SECS: u64 = (2 * thin_link_millis(8 * 1024, 2)).div_ceil(1_000);
const _: () = assert!(OPENING_STEP_SECS <= CONNECT_SECS_MAX && OPENING_STEP_SECS <= TLS_HANDSHAKE_SECS_MAX);
const _: () = assert!(OPENING_STEP_SECS <= HELLO_SECS_MAX && OPENING_STEP_SECS <= WELCOME_SECS_MAX);
// Chunks arrive in TLS records of up to 16 KiB, and the wait for one must not look like silence.
const _: () = assert!(2 * thin_link_millis(16 * 1024, 1) + RECEIVING_MILLIS_MIN <= NEED_MILLIS_MAX);
// A window full of the smallest messages: a five-byte header and a minimal payload.
const _: () = assert!(SYNC_WINDOW_BYTES / 8 * 256 <= SYNC_CONNECTION_WINDOW_BYTES / 2);
const _: () = assert!("drover//".len() + SOURCE_NAME_BYTES_MAX + BUNDLE_NAME_BYTES_MAX <= FIELD_MANAGER_BYTES_MAX);
// A problem's message, with the longest names of kind, group, namespace and object.
const _: () =
    assert!(PROBLEMS_PER_REPORT_MAX * (PROBLEM_BYTES_MAX + 63 + 253 + 63 + 253 + 64) + 512 <= SYNC_REPORT_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX < SYNC_BLOB_BYTES_MAX);
const _: () = assert!(2 * LIVE_DIFF_BYTES_MAX <= SYNC_LIVE_DIFF_BYTES_MAX);
const _: () = assert!(LIVE_DIFF_MILLIS_MAX < LIVE_DIFF_TIMEOUT_SECS * 1_000);
const _: () = assert!(
    BUNDLES_PER_CLUSTER_MAX * (SOURCE_NAME_BYTES_MAX + 1 + BUNDLE_NAME_BYTES_MAX + 2 * 34 + 8)
        <= SYNC_HOLDING_BYTES_MAX
);
const _: () = assert!(SYNC_NEED_DIGESTS_MAX * 34 <= SYNC_NEED_BYTES_MAX);
const _: () = assert!(
    SUSPENSIONS_PER_CLUSTER_MAX * (SOURCE_NAME_BYTES_MAX + 1 + BUNDLE_NAME_BYTES_MAX + 2 * REASON_BYTES_MAX + 64)
        <= SYNC_SUSPENSIONS_BYTES_MAX
);
const _: () = assert!(SYNC_NEED_BYTES_MAX <= SYNC_BLOB_BYTES_MAX);
const _: () = assert!(
    HUB_ID_BYTES_MAX + FENCE_MAC_BYTES_MAX + SESSION_TOKEN_BYTES_MAX + CLUSTER_UID_BYTES_MAX + VERSION_BYTES_MAX + 512
        <= SYNC_MESSAGE_BYTES_MAX
);
const _: () = assert!(FILE_BYTES_MAX <= BUNDLE_BYTES_MAX);
const _: () = assert!(DECLARATION_BYTES_MAX <= DECLARATIONS_BYTES_MAX && FILE_BYTES_MAX <= BUILD_FILES_BYTES_MAX);
const _: () =
    assert!(RENDER_BATCHES_PER_SOURCE_MAX * (RENDER_BATCH_BYTES_MAX / 1024) <= RENDER_BATCHES_KIB_MAX as usize);
const _: () = assert!(RENDER_MEMORY_BYTES_MAX < RENDER_ADDRESS_BYTES_MAX);
const _: () = assert!(RENDER_RETRY_SECS_MIN < RENDER_RETRY_SECS_MAX && RENDERING_SLOW_SECS < RENDER_PUBLISH_WAIT_SECS);
const _: () = assert!(RENDER_PUBLISH_WAIT_SECS < RENDER_SECS_MAX);
const _: () = assert!(RENDER_STDERR_SHOWN_BYTES_MAX < RENDER_STDERR_BYTES_MAX);
const _: () = assert!(TREE_PATHS_MAX <= INPUT_FILES_PER_SOURCE_MAX);
const _: () = assert!(INPUT_FILES_PER_SOURCE_MAX <= SCANNED_PATHS_PER_SOURCE_MAX);
const _: () = assert!(2 * ENTRY_BYTES_MAX <= APPEND_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX < BODY_BYTES_MAX);
const _: () = assert!(BUNDLE_BYTES_MAX < DELTA_BYTES_MAX);
const _: () = assert!(DEFECTS_PER_BUNDLE_MAX < DEFECTS_MAX);
const _: () = assert!(HEALTH_EXPRESSION_DEPTH_MAX * 64 * 1024 <= 1024 * 1024);
const _: () = assert!(GUARD_FLOOR_OBJECTS > 0);
const _: () = assert!(GC_INTERVAL_SECS < UNREFERENCED_BODY_SECS);
const _: () = assert!(RECONNECT_MILLIS_MIN <= RECONNECT_MILLIS_MAX);
const _: () = assert!(PROBLEM_BYTES_MAX <= FAILURE_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX < API_RESPONSE_BYTES_MAX);
