//! Limits that several crates share or relate to each other, each with its unit in its name. Relations are asserted at
//! compile time.
//!
//! A change here rebuilds every crate, so other limits are in the `limits` module of their user, which re-exports these.

/// Largest encoded message on a sync stream. A stream's buffers keep the size of the largest message ever sent, so
/// anything larger is chunked.
pub const SYNC_MESSAGE_BYTES_MAX: usize = 4 * 1024;
/// Payload of one chunk.
pub const SYNC_CHUNK_BYTES_MAX: usize = 3 * 1024 + 512;
/// Largest blob that may be assembled from chunks.
pub const SYNC_BLOB_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Largest list of the parts that a spoke kept from an interrupted delta.
pub const SYNC_RESUME_BYTES_MAX: usize = 256 * 1024;
/// Digests in one list of missing variants and bodies.
pub const SYNC_NEED_DIGESTS_MAX: usize = 12_000;
pub const SYNC_REPORT_BYTES_MAX: usize = 16 * 1024;
pub const SYNC_ANSWER_BYTES_MAX: usize = 512 * 1024;
pub const LIVE_DIFF_OBJECTS_MAX: usize = 1_000;
/// Fields listed per object; the rest are only counted.
pub const LIVE_DIFF_FIELDS_MAX: usize = 100;
/// Length of one value, as JSON.
pub const LIVE_DIFF_VALUE_BYTES_MAX: usize = 512;
pub const LIVE_DIFF_POINTER_BYTES_MAX: usize = 4 * 1024;
/// Time that a spoke spends on one live diff; the remaining objects are only counted.
pub const LIVE_DIFF_MILLIS_MAX: u64 = 10_000;
/// HTTP/2 flow-control window of a sync stream.
pub const SYNC_WINDOW_BYTES: u32 = 64 * 1024;
/// Each idle connection is pinged at its own interval in this range, so that a fleet is not pinged all at once. The
/// maximum is below the idle timeout of 30 seconds that some load balancers have.
pub const SYNC_PING_SECS_MIN: u64 = 15;
pub const SYNC_PING_SECS_MAX: u64 = 25;
/// The range of a spoke's `--keepalive`, which replaces that interval at both ends. The maximum lets the hub notice a
/// dead link before a rollout's default deadline.
pub const SPOKE_KEEPALIVE_SECS_MIN: u64 = 30;
pub const SPOKE_KEEPALIVE_SECS_MAX: u64 = 600;
/// A spoke's clock that differs from the hub's by more is reported.
pub const SPOKE_CLOCK_SKEW_SECS_MAX: u64 = 30;
/// Time to wait for a ping response before the connection counts as lost.
pub const SYNC_PING_TIMEOUT_SECS: u64 = 20;
/// The slowest link that the timeouts allow for: 64 kbit/s.
pub const THIN_LINK_BYTES_PER_SEC: u64 = 8_000;
/// The delay of that link, in each direction.
pub const THIN_LINK_DELAY_MILLIS: u64 = 600;

/// One line of a container's log; the rest of it is dropped.
pub const LOG_LINE_BYTES_MAX: usize = 16 * 1024;
pub const LOG_TAIL_LINES_DEFAULT: i32 = 200;
/// Logs that one spoke sends at a time. Each takes one of its connection's streams.
pub const LOGS_PER_SPOKE_MAX: usize = 24;

/// Largest enrolment request. Small, because the sender is not authenticated yet.
pub const ENROL_MESSAGE_BYTES_MAX: usize = 32 * 1024;
/// Largest control API response that a client accepts. It must fit the status of a whole fleet.
pub const CONTROL_RESPONSE_BYTES_MAX: usize = 512 * 1024 * 1024;
pub const CONTROL_MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

pub const STREAMS_PER_CONNECTION_MAX: u32 = 32;
/// Timeout for receiving a stream's first message, and for delivering its last.
pub const HELLO_SECS_MAX: u64 = 10;
/// Time for streams and connections to close when a hub shuts down.
pub const DRAIN_SECS_MAX: u64 = 5;

/// Largest rendered manifest, as canonical JSON.
pub const OBJECT_BYTES_MAX: usize = 1_572_864;
/// Length of one path in a commit's tree.
pub const TREE_PATH_BYTES_MAX: usize = 1_024;
/// Objects in one variant.
pub const VARIANT_OBJECTS_MAX: usize = 10_000;
pub const BUNDLES_PER_CLUSTER_MAX: usize = 1_000;
pub const CLUSTER_LABELS_MAX: usize = 64;
/// Delay before a rejected delta is sent again.
pub const NACK_RETRY_SECS: u64 = 60;
pub const VARIABLE_BYTES_MAX: usize = 64 * 1024;
/// Length of a numeric variable as written.
pub const NUMBER_BYTES_MAX: usize = 64;
/// One record of a spoke's ledger, such as the objects of a bundle.
pub const LEDGER_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The values that are substituted into one document, counted once per reference, and likewise the paths of the
/// references. Above what the API server accepts, so that it stops only objects that could not be applied anyway.
pub const BINDING_BYTES_MAX: usize = 8 * 1024 * 1024;
pub const HEALTH_EXPRESSION_BYTES_MAX: usize = 2_048;
/// Nesting depth of a health check expression. Each level uses about 64 KiB of stack in a release build.
pub const HEALTH_EXPRESSION_DEPTH_MAX: usize = 16;
/// Loop steps in one evaluation of a health check expression.
pub const HEALTH_STEPS_MAX: usize = 5_000;
/// Loop steps multiplied by the object's size, so that larger objects get fewer steps.
pub const HEALTH_WORK_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Total size of the strings and lists that a health check may concatenate with `+`.
pub const HEALTH_CONCAT_BYTES_MAX: usize = 1024 * 1024;

pub const LIVE_FIELDS_PER_BUNDLE_MAX: usize = 16;
pub const LIVE_FIELD_NAME_BYTES_MAX: usize = 63;
/// Length of a live field's value or error, and of each part of its target.
pub const LIVE_FIELD_BYTES_MAX: usize = 256;
/// The shortest time between two messages of a spoke with the live fields of one bundle.
pub const LIVE_FIELDS_SEND_MILLIS_MIN: u64 = 3_000;
/// The hub accepts one such message in this time, after a burst. The burst covers those that a stalled link delivers at once.
pub const LIVE_FIELDS_ACCEPT_MILLIS_MIN: u64 = 1_000;
pub const LIVE_FIELDS_BURST_MAX: u64 = 100;
/// How long a spoke may take to read an object again before its live fields lose their values.
pub const LIVE_FIELDS_READ_MILLIS_MAX: u64 = 2_000;

/// Length of a source's name, in bytes. With [`BUNDLE_NAME_BYTES_MAX`] it keeps the field manager
/// `drover/<source>/<bundle>` within the API server's 128.
pub const SOURCE_NAME_BYTES_MAX: usize = 40;
pub const BUNDLE_NAME_BYTES_MAX: usize = 63;
pub const CLUSTER_NAME_BYTES_MAX: usize = 63;

pub const ENTRY_BYTES_MAX: usize = 64 * 1024;
/// An entry that cannot be split: the deletion guard's holds in a large fleet. Replicas of every release accept it.
pub const LARGE_ENTRY_BYTES_MAX: usize = 1024 * 1024;
/// Size of the entries sent to a follower at once; heartbeats queue behind them.
pub const APPEND_BYTES_MAX: usize = 128 * 1024;
/// Largest body in the body store.
pub const BODY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Page cache of the body store. Bodies in use are also cached in parsed form, and the kernel caches the file.
pub const BODY_CACHE_BYTES: usize = 16 * 1024 * 1024;
pub const REASON_BYTES_MAX: usize = 1_024;

/// Problems listed in one report; the rest are only counted.
pub const PROBLEMS_PER_REPORT_MAX: usize = 8;
/// Length of one problem's message.
pub const PROBLEM_BYTES_MAX: usize = 240;

/// Clock skew tolerated for signatures and suspensions.
pub const CLOCK_SKEW_SECS: u64 = 300;
pub const JOIN_TOKEN_BYTES_MAX: usize = 8 * 1024;

/// Bytes of a file that one object carries; a larger file is split. As base64, a part still fits in an object.
pub const ANSIBLE_PART_BYTES_MAX: usize = 1024 * 1024;
/// Time for one playbook run, unless the bundle sets its own.
pub const ANSIBLE_TIMEOUT_SECS: u64 = 1_800;
/// Interval between drift checks, unless the bundle sets its own.
pub const ANSIBLE_CHECK_INTERVAL_SECS: u64 = 1_800;
/// The largest timeout or check interval that a bundle may set.
pub const ANSIBLE_DURATION_SECS_MAX: u64 = 30 * 24 * 3600;

/// How long a spoke or the CLI waits for a certificate of the new CA.
pub const CA_MOVE_SECS_MAX: u64 = 20;

/// Live pages per replica. Each holds at most one watch, which leaves watches for other clients.
pub const CONSOLE_LIVE_STREAMS_MAX: usize = 192;

/// Connections that the kernel queues for one port. `net.core.somaxconn` may lower it.
pub const LISTEN_BACKLOG: u32 = 4_096;
/// The hub raises its soft limit on open files to this, if the hard limit allows. Child processes inherit it.
pub const OPEN_FILES_WANTED: u64 = 65_536;

/// The grace period on the gRPC and web ports. A handshake at 64 kbit/s with 600 ms of delay each way takes 2 seconds.
pub const CONNECTION_GRACE_MILLIS: u64 = 3_000;
pub const TLS_HANDSHAKE_SECS_MAX: u64 = 10;

/// Size of one snapshot chunk.
pub const SNAPSHOT_PART_BYTES: usize = 1024 * 1024;
/// Delay before retrying an unreachable replica.
pub const REPLICA_RETRY_MILLIS: u64 = 100;
/// Total length of a hub's replica addresses.
pub const HUB_ADDRESSES_BYTES_MAX: usize = 3 * 1024;

/// Shared age keys that a spoke reports in its Hello. It decrypts with any number.
pub const SHARED_RECIPIENTS_MAX: usize = 16;
/// Length of a classic age public key. Post-quantum keys do not fit in a Hello.
pub const RECIPIENT_BYTES: usize = 62;

pub const FAILURE_BYTES_MAX: usize = 1_024;
pub const API_REQUEST_SECS_MAX: u64 = 30;
/// Maximum of that delay, and the silence after which a spoke requests parts that have not arrived at all.
pub const NEED_MILLIS_MAX: u64 = 10_000;
/// Minimum interval at which the spoke's runtime tells the agent that a large message is still arriving.
pub const RECEIVING_MILLIS_MIN: u64 = 250;
/// Total size of the variants and bodies of one delta.
pub const DELTA_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Timeout for each step of connecting to the hub: DNS, TCP, proxy and TLS.
pub const CONNECT_SECS_MAX: u64 = 10;
/// Time that one IP address of a name gets before the next is tried as well (RFC 8305).
pub const CONNECT_HEAD_START_MILLIS: u64 = 250;
/// Timeout for the hub's response to a Hello.
pub const WELCOME_SECS_MAX: u64 = 30;
/// Addresses of a hub that a spoke keeps.
pub const HUB_ADDRESSES_MAX: usize = 16;
pub const SUSPENSION_SECS_MAX: u64 = 30 * 24 * 3600;
/// Suspensions that the hub stores per cluster, for the whole cluster and for single bundles.
pub const SUSPENSIONS_PER_CLUSTER_MAX: usize = 64;
/// How long `drover cluster join` lets new roles and service accounts take effect before it blames them.
pub const JOIN_SETTLE_SECS: u64 = 10;
/// How long `drover cluster join` waits for a node that can run the spoke; an autoscaler may be adding one.
pub const JOIN_SCHEDULING_SECS: u64 = 90;

pub const PAGE_ITEMS_MAX: usize = 1_000;

/// The encoded objects of one page from a spoke.
pub const OBJECT_LIST_BYTES_MAX: usize = 192 * 1024;
/// The group, kind, namespace or name of a listed object. Twice what Kubernetes allows for most names.
pub const OBJECT_LIST_NAME_BYTES_MAX: usize = 512;
/// The manifest of one live object, as JSON.
pub const LIVE_MANIFEST_BYTES_MAX: usize = 192 * 1024;
/// Warning events of one object and its descendants.
pub const TREE_EVENTS_MAX: usize = 50;
/// Notes on what is missing from a tree.
pub const TREE_GAPS_MAX: usize = 10;
/// Levels below an object.
pub const TREE_DEPTH_MAX: u32 = 8;

pub const SUMMARY_EXAMPLE_CLUSTERS_MAX: usize = 3;

/// Time to sign in at the OpenID Connect provider, and how long `drover login` waits for the browser.
pub const SIGN_IN_SECS_MAX: u64 = 600;

const fn thin_link_millis(bytes: u64, round_trips: u64) -> u64 {
    bytes * 1_000 / THIN_LINK_BYTES_PER_SEC + round_trips * 2 * THIN_LINK_DELAY_MILLIS
}
const _: () = assert!(SYNC_CHUNK_BYTES_MAX + 128 <= SYNC_MESSAGE_BYTES_MAX);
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
// A problem's message, with the longest names of kind, group, namespace and object. The first one also has its parts.
const _: () = {
    let images = crate::verdict::IMAGES_MAX * (PROBLEM_BYTES_MAX + 8);
    assert!(
        (PROBLEMS_PER_REPORT_MAX + crate::verdict::NOTES_MAX) * (PROBLEM_BYTES_MAX + 63 + 253 + 63 + 253 + 64)
            + 3 * PROBLEM_BYTES_MAX
            + images
            + 512
            <= SYNC_REPORT_BYTES_MAX
    );
};
const _: () = assert!(OBJECT_BYTES_MAX < SYNC_BLOB_BYTES_MAX);
const _: () = assert!(2 * ENTRY_BYTES_MAX <= APPEND_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX < BODY_BYTES_MAX);
const _: () = assert!(HEALTH_EXPRESSION_DEPTH_MAX * 64 * 1024 <= 1024 * 1024);
const _: () = assert!(PROBLEM_BYTES_MAX <= FAILURE_BYTES_MAX);
const _: () = assert!(ANSIBLE_PART_BYTES_MAX / 3 * 4 + 16 * TREE_PATH_BYTES_MAX < OBJECT_BYTES_MAX);
// The other fields of a Hello take less than half of a message.
const _: () = assert!((SHARED_RECIPIENTS_MAX + 1) * (RECIPIENT_BYTES + 4) <= SYNC_MESSAGE_BYTES_MAX / 2);
// A request holds a bundle name and a cursor.
const _: () = assert!(4 * OBJECT_LIST_NAME_BYTES_MAX + 512 <= SYNC_MESSAGE_BYTES_MAX);
