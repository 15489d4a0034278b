//! Log commands for recovery after the hub or a cluster is restored from an older state.

use std::collections::BTreeSet;

use proto_model::{Digest, Identity};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum RestoreFinding {
    /// Variants and variable tables that no voter has.
    LostBodies(BTreeSet<Digest>),
    /// Objects of an assigned bundle that the assignment of this generation does not have.
    StrayObjects { cluster: String, generation: u64, bundle: String, objects: BTreeSet<Identity> },
    /// A bundle that is not assigned to the cluster. `objects` is the digest of its stored object list.
    StrayBundle { cluster: String, generation: u64, bundle: String, objects: Digest },
    /// A spoke returned too long after its certificate had expired.
    RefusedRenewal { cluster: String, expired_unix_millis: u64 },
}
