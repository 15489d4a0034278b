//! The limits of 0.5.0. A replay must refuse and trim what that release did, whatever the limits are now.

const DAY_SECS: u64 = 24 * 3600;

pub(crate) const BUNDLES_PER_CLUSTER_MAX: usize = 1_000;
pub(crate) const CLUSTER_LABELS_MAX: usize = 64;
pub(crate) const FREEZES_MAX: usize = 50;
pub(crate) const REASON_BYTES_MAX: usize = 1_024;
pub(crate) const STAGES_MAX: usize = 10;
pub(crate) const SUSPENSIONS_PER_CLUSTER_MAX: usize = 64;
pub(crate) const SUSPENSION_SECS_MAX: u64 = 30 * DAY_SECS;
pub(crate) const SOURCES_MAX: usize = 1_000;
/// The limit below fleet level 12.
pub(crate) const SOURCES_BEFORE_UPGRADE_MAX: usize = 100;
pub(crate) const CLUSTERS_MAX: usize = 50_000;
/// The limit below fleet level 9.
pub(crate) const CLUSTERS_BEFORE_UPGRADE_MAX: usize = 20_000;

/// Releases of a bundle that are kept.
pub(crate) const RELEASES_KEPT: usize = 20;
/// Commits whose content a later stage keeps for promotion. Those that a stage runs or would start next always stay.
pub(crate) const CANDIDATES_KEPT: usize = 20;
/// Heads remembered per source, so that a bundle's status can name the commit that it runs.
pub(crate) const HEADS_KEPT: usize = 50;
/// Commits remembered per source that were never its head, because a later one arrived before the next fetch.
pub(crate) const SKIPPED_COMMITS_KEPT: usize = 200;
/// Operator requests whose results are retained.
pub(crate) const REQUESTS_KEPT: usize = 10_000;
/// How long the result of an operator request is retained.
pub(crate) const REQUEST_KEPT_SECS: u64 = 24 * 3600;
/// Records of the audit trail kept in Fleet.
pub(crate) const AUDIT_KEPT: usize = 1_000;

/// The window over which the guard sums deletions.
pub(crate) const GUARD_WINDOW_SECS: u64 = 24 * 3600;

/// After this time the hub drops that assumption and treats the clusters as silent.
pub(crate) const IMPAIRED_SECS_MAX: u64 = 600;

/// Lifetime of an operator's certificate.
pub(crate) const OPERATOR_CERTIFICATE_SECS: u64 = 365 * 24 * 3600;
/// Join tokens that a hub keeps: one for each cluster, and some to spare.
pub(crate) const JOIN_TOKENS_MAX: usize = CLUSTERS_MAX + FEW_JOIN_TOKENS;
/// The limit below fleet level 10. Up to this number, each new token also removes the expired ones.
pub(crate) const FEW_JOIN_TOKENS: usize = 1_000;

/// Longest lifetime of an operator's certificate or an API token.
pub(crate) const CREDENTIAL_SECS_MAX: u64 = OPERATOR_CERTIFICATE_SECS;
/// Recorded certificates and API tokens that have not expired.
pub(crate) const CREDENTIALS_MAX: usize = 5_000;
/// How long an expired credential stays in the list.
pub(crate) const EXPIRED_CREDENTIAL_KEPT_SECS: u64 = 30 * DAY_SECS;
/// Revoked names of operators and users.
pub(crate) const REVOKED_NAMES_MAX: usize = 10_000;
/// How long a revoked name is remembered. By then everything that it covers has expired.
pub(crate) const REVOKED_NAME_KEPT_SECS: u64 = 400 * DAY_SECS;
/// Longest freeze that an operator starts.
pub(crate) const FREEZE_DAYS_MAX: u64 = 30;

/// Names in a message about the clusters that have not moved to the new CA.
pub(crate) const CA_NAMES_SHOWN_MAX: usize = 10;

/// Undelivered messages per receiver. Beyond it, the oldest are dropped.
pub(crate) const NOTIFICATIONS_QUEUED_MAX: usize = 1_000;

/// Unused join tokens of one management cluster. The rest of the hub's table stays free for others.
pub(crate) const PROVISION_TOKENS_MAX: usize = 100;

pub(crate) const REPLICAS_MAX: usize = 9;
