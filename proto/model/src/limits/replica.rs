//! Limits on communication between a hub's replicas.

use super::{
    APPEND_BYTES_MAX, BODY_BYTES_MAX, BUNDLES_PER_CLUSTER_MAX, ENTRY_BYTES_MAX, SESSION_TOKEN_BYTES_MAX,
    SYNC_MESSAGE_BYTES_MAX, SYNC_REPORT_BYTES_MAX,
};

/// Size of one snapshot chunk.
pub const SNAPSHOT_PART_BYTES: usize = 1024 * 1024;
/// Delay before retrying an unreachable replica.
pub const REPLICA_RETRY_MILLIS: u64 = 100;
/// Interval at which the idle connections to the other replicas are reopened if they are closed.
pub const REPLICA_RECONNECT_MILLIS: u64 = 1_000;
pub const REPLICA_MESSAGE_BYTES_MAX: usize = 72 * 1024 * 1024;
/// At this age a connection to a replica is reopened with a new certificate.
pub const REPLICA_CONNECTION_SECS_MAX: u64 = 24 * 3600;
/// Timeout for connecting to a replica.
pub const REPLICA_CONNECT_MILLIS_MAX: u64 = 2_000;
/// Idle time before a replica is pinged, and the timeout of that ping.
pub const REPLICA_PING_MILLIS: u64 = 2_000;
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
/// Reports in one message to the leader.
pub const RELAYED_REPORTS_MAX: usize = 500;
/// Delay before a report that has not appeared in the log is forwarded again.
pub const RELAY_RETRY_SECS: u64 = 5;
/// Minimum interval between two status sync messages from a replica.
pub const STATUS_SYNC_MILLIS_MIN: u64 = 250;
/// Size of one status sync message. A single cluster's status may exceed it.
pub const STATUS_SYNC_BYTES_MAX: usize = 4 * 1024 * 1024;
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
/// Attempts at a membership change while another is in progress.
pub const MEMBER_TRIES_MAX: usize = 12;
/// Log entries that a learner may lag by when it is promoted.
pub const PROMOTE_BEHIND_MAX: u64 = 100;
pub const REPLICAS_MAX: usize = 9;
/// Time without contact with the leader after which a replica sends its spokes to other replicas.
pub const LEADER_LOST_SECS: u64 = 5;
/// Total length of a hub's replica addresses.
pub const HUB_ADDRESSES_BYTES_MAX: usize = 3 * 1024;
/// Default lifetime of a replica token.
pub const REPLICA_TOKEN_SECS: u64 = 3_600;
/// Lifetime of the replica token that `drover-hub bootstrap` obtains and uses at once.
pub const BOOTSTRAP_TOKEN_SECS: u64 = 60;
pub const BOOTSTRAP_RETRY_MILLIS: u64 = 1_000;
/// The bootstrap listener's public key allows offline guessing, so the secret must be long and random.
pub const BOOTSTRAP_SECRET_BYTES_MIN: usize = 32;

const _: () = assert!(HUB_ADDRESSES_BYTES_MAX + SESSION_TOKEN_BYTES_MAX + 128 <= SYNC_MESSAGE_BYTES_MAX);
const _: () = assert!(APPEND_BYTES_MAX + 2 * ENTRY_BYTES_MAX < REPLICA_MESSAGE_BYTES_MAX);
const _: () =
    assert!(BUNDLES_PER_CLUSTER_MAX * SYNC_REPORT_BYTES_MAX + STATUS_SYNC_BYTES_MAX < REPLICA_MESSAGE_BYTES_MAX);
const _: () = assert!(SNAPSHOT_PART_BYTES + 64 * 1024 < REPLICA_MESSAGE_BYTES_MAX);
const _: () = assert!(BODY_BYTES_MAX + 1024 < REPLICA_MESSAGE_BYTES_MAX);
