//! Limits of the messages of a sync stream.

pub use proto_model::limits::*;

/// Largest list of ledger entries that a spoke may send.
pub const SYNC_HOLDING_BYTES_MAX: usize = 256 * 1024;
/// Largest profile: the variables, their framing and the facts.
pub const SYNC_PROFILE_BYTES_MAX: usize = proto_model::profile::VARIABLES_BYTES_MAX + 4 * 1024;
/// Largest recount of one bundle.
pub const SYNC_RECOUNT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Largest list of missing variants and bodies.
pub const SYNC_NEED_BYTES_MAX: usize = 512 * 1024;
/// Largest certificate signing request or certificate chain, as PEM.
pub const SYNC_CERTIFICATE_BYTES_MAX: usize = 16 * 1024;
pub const HUB_ID_BYTES_MAX: usize = 64;
pub const FENCE_MAC_BYTES_MAX: usize = 64;
pub const SESSION_TOKEN_BYTES_MAX: usize = 512;
/// Length of the uid of the `kube-system` namespace.
pub const CLUSTER_UID_BYTES_MAX: usize = 64;
pub const VERSION_BYTES_MAX: usize = 64;

/// Encoded size of the live fields of one bundle.
pub const SYNC_FIELDS_BYTES_MAX: usize = LIVE_FIELDS_PER_BUNDLE_MAX * (LIVE_FIELD_BYTES_MAX + 64) + 1024;

/// Encoded size of all of a cluster's suspensions.
pub const SYNC_SUSPENSIONS_BYTES_MAX: usize = 256 * 1024;

const _: () = assert!(OBJECT_LIST_BYTES_MAX + 1024 <= SYNC_ANSWER_BYTES_MAX);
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
const _: () = assert!(HUB_ADDRESSES_BYTES_MAX + SESSION_TOKEN_BYTES_MAX + 128 <= SYNC_MESSAGE_BYTES_MAX);
