//! Limits of the replicated state and the leader.

pub use hub_desired::limits::*;

const DAY_SECS: u64 = 24 * 3600;

/// After taking a batch of reports, a replica collects the next ones for this long per report in the batch.
pub const REPORT_PAUSE_MILLIS_PER_REPORT: u64 = 10;
pub const REPORT_PAUSE_MILLIS_MAX: u64 = 200;
/// The time between two log entries for the profile of one spoke.
pub const PROFILE_PAUSE_MILLIS: u64 = 5_000;
/// The same if only the number of nodes has changed, as it does all day under an autoscaler.
pub const NODE_COUNT_PAUSE_MILLIS: u64 = 3_600_000;
/// The time between two publishes for clusters that have joined, for each 1,000 bundle-cluster pairs in the fleet.
pub const JOIN_PAUSE_MILLIS_PER_1000_PAIRS: u64 = 20;
pub const JOIN_PAUSE_MILLIS_MAX: u64 = 30_000;

/// Reports that the leader takes for one log entry.
pub const REPORTS_PER_ENTRY_MAX: usize = 4_096;
/// Heads remembered per source, so that a bundle's status can name the commit that it runs.
pub const HEADS_KEPT: usize = 50;
/// Errors remembered for each of those heads.
pub const EARLIER_ERRORS_MAX: usize = 20;
/// Commits remembered per source that were never its head, because a later one arrived before the next fetch.
pub const SKIPPED_COMMITS_KEPT: usize = 200;
/// Operator requests whose results are retained.
pub const REQUESTS_KEPT: usize = 10_000;
/// How long the result of an operator request is retained.
pub const REQUEST_KEPT_SECS: u64 = 24 * 3600;
/// Records of the audit trail kept in Fleet.
pub const AUDIT_KEPT: usize = 1_000;
/// Operator commands waiting at the leader.
pub const OPERATOR_QUEUE_MAX: usize = 256;

/// The window over which the guard sums deletions.
pub const GUARD_WINDOW_SECS: u64 = 24 * 3600;

/// How often the leader records elapsed time in the log while a rollout is timing something. A leader change loses at
/// most this much of a soak.
pub const CLOCK_CHECKPOINT_SECS: u64 = 30;
/// Rollout timers stop once the leader has been unable to empty its queue of commands and reports for this long.
pub const BACKLOG_SECS_MAX: u64 = 5;
/// Time without contact after which a cluster counts as silent.
pub const SILENCE_GRACE_SECS: u64 = 60;
/// If more than this percentage of clusters goes silent within one grace period, the hub assumes that the fault is its
/// own.
pub const IMPAIRED_PERCENT: u64 = 5;
/// This many clusters may always go silent without that assumption, regardless of the percentage.
pub const IMPAIRED_CLUSTERS_MIN: u64 = 5;
/// After this time the hub drops that assumption and treats the clusters as silent.
pub const IMPAIRED_SECS_MAX: u64 = 600;
/// Clocks that differ by more are skewed.
pub const CLOCK_SKEW_SECS_MAX: u64 = 30;
/// How long the wall clock must keep a new time before that can end a freeze or set the log's time back.
pub const CLOCK_SETTLE_SECS: u64 = 60;
/// Time without contact with the leader after which a replica is not ready. It outlasts an election.
pub const LEADER_LOST_SECS: u64 = 5;
/// A replica whose disk takes longer for one write is stalled.
pub const DISK_STALL_SECS: u64 = 5;
/// So is one that applies no entry for this long while another replica has more.
pub const APPLY_STALL_SECS: u64 = 15;
/// A replica whose newest status is this old on another replica is slow.
pub const REPLICA_SLOW_SECS: u64 = 15;
/// How long a replica must fail to reach a running one. It outlasts the time in which all notice a start or a stop.
pub const LINK_BROKEN_SECS: u64 = 8;

/// Lifetime of an operator's certificate.
pub const OPERATOR_CERTIFICATE_SECS: u64 = 365 * 24 * 3600;
/// Certificates are backdated by this much, so that a clock jump does not lock anybody out. Revocation derives a
/// certificate's time of issue from it, so it must not change.
pub const CERTIFICATE_BACKDATE_SECS: u64 = 24 * 3600;
/// Join tokens that a hub keeps: one for each cluster, and some to spare.
pub const JOIN_TOKENS_MAX: usize = CLUSTERS_MAX + FEW_JOIN_TOKENS;
/// Up to this number, each new token also removes the expired ones.
pub const FEW_JOIN_TOKENS: usize = 1_000;
/// Lifetime of the session that a job gets for its ID token.
pub const WORKLOAD_SESSION_SECS: u64 = 3600;

/// Longest lifetime of an operator's certificate or an API token.
pub const CREDENTIAL_SECS_MAX: u64 = OPERATOR_CERTIFICATE_SECS;
/// The CLI warns this long before its credential expires, but only in the last third of its lifetime.
pub const EXPIRY_WARNING_SECS: u64 = 30 * DAY_SECS;
/// Recorded certificates and API tokens that have not expired.
pub const CREDENTIALS_MAX: usize = 5_000;
/// How long an expired credential stays in the list.
pub const EXPIRED_CREDENTIAL_KEPT_SECS: u64 = 30 * DAY_SECS;
/// Revoked names of operators and users.
pub const REVOKED_NAMES_MAX: usize = 10_000;
/// How long a revoked name is remembered. By then everything that it covers has expired.
pub const REVOKED_NAME_KEPT_SECS: u64 = 400 * DAY_SECS;
/// Longest session token or sign-in code. Browsers drop cookies of more than 4,096 bytes.
pub const BEARER_TOKEN_BYTES_MAX: usize = 3_500;
/// Longest freeze that an operator starts.
pub const FREEZE_DAYS_MAX: u64 = 30;

/// Names in a message about the clusters that have not moved to the new CA.
pub const CA_NAMES_SHOWN_MAX: usize = 10;

/// Undelivered messages per receiver. Beyond it, the oldest are dropped.
pub const NOTIFICATIONS_QUEUED_MAX: usize = 1_000;

/// Unused join tokens of one management cluster. The rest of the hub's table stays free for others.
pub const PROVISION_TOKENS_MAX: usize = 100;

pub const REPLICAS_MAX: usize = 9;

/// Spokes move to a replica that lacks more than this percentage of an even share, and more than this many.
pub const REBALANCE_SLACK_PERCENT: u64 = 10;
pub const REBALANCE_SLACK_SPOKES_MIN: u64 = 5;
/// A replica redirects this percentage of its spokes at once, which is too few to impair the hub.
pub const REBALANCE_BATCH_PERCENT: u64 = 1;
pub const REBALANCE_BATCH_SPOKES_MAX: u64 = 200;
/// Redirects pause for the end of each period, so that an alert on offline clusters never holds for longer.
pub const REBALANCE_PERIOD_SECS: u64 = 600;
pub const REBALANCE_PAUSE_SECS: u64 = 180;

/// Recipients that `drover secret rekey` puts in one file. Each adds about 450 bytes to every Secret from that file.
pub const RECIPIENTS_PER_FILE_MAX: usize = 1_000;

/// Expired suspensions recorded in one log entry.
pub const EXPIRIES_PER_ENTRY_MAX: usize = 64;

/// Pre-pull queries that await an answer, in the whole fleet.
pub const PREPULL_CHECKS_IN_FLIGHT_MAX: usize = 512;
/// Clusters in one `Command::Prepull`. Each can have 2 KiB of text.
pub const PREPULL_UPDATES_PER_COMMAND_MAX: usize = 24;
/// The longest time between two queries about a pull.
pub const PREPULL_POLL_MILLIS_MAX: u64 = 60_000;
/// Text in one pre-pull query, which must cross a slow link before it times out.
pub const PREPULL_QUERY_BYTES_MAX: usize = 32 << 10;

const _: () = assert!(REVOKED_NAME_KEPT_SECS > CREDENTIAL_SECS_MAX + DAY_SECS);
const _: () = assert!(PROVISION_TOKENS_MAX < FEW_JOIN_TOKENS);
const _: () = assert!(PREPULL_UPDATES_PER_COMMAND_MAX * 2_048 < ENTRY_BYTES_MAX);
