//! Limits for clusters that a management cluster enrolls.

/// Entries in a Cluster's `mayEnroll`, and in each list of one entry.
pub const ENROLL_GRANT_ENTRIES_MAX: usize = 100;
/// Lifetime of the join token of a provisioned cluster.
pub const PROVISION_TOKEN_SECS: u64 = 3_600;
/// Unused join tokens of one management cluster. The rest of the hub's table stays free for others.
pub const PROVISION_TOKENS_MAX: usize = 100;
const _: () = assert!(PROVISION_TOKENS_MAX < super::JOIN_TOKENS_MAX);
/// The kubeconfig in a Cluster API Secret.
pub const PROVISION_KUBECONFIG_BYTES_MAX: usize = 256 * 1024;
/// Clusters that a management cluster's spoke works on at once.
pub const PROVISION_ATTEMPTS_MAX: usize = 8;
/// First delay before a cluster or the watch is tried again. It doubles with each attempt.
pub const PROVISION_RETRY_MILLIS_MIN: u64 = 500;
pub const PROVISION_RETRY_MILLIS_MAX: u64 = 60_000;
/// How long a spoke waits for the hub to answer a request for a join token.
pub const PROVISION_REQUEST_SECS_MAX: u64 = 30;
