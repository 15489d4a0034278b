//! Log commands for recovery after the hub or a cluster is restored from an older state.

use std::collections::{BTreeMap, BTreeSet};

use hub_delivery::facts::Recounted;
use proto_model::{Digest, Identity};
use serde::{Deserialize, Serialize};

/// The differences between a spoke's entries and the recovered hub's record of them. May span several commands.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResyncedCluster {
    pub cluster: String,
    /// The session in which the spoke reported them.
    pub session: u64,
    /// The spoke's generation. New entries get a higher one, so that earlier reports stay stale.
    pub generation: u64,
    /// The entries that differ from the hub's record.
    pub held: Vec<Recounted>,
    /// The bundles in the hub's record that the spoke does not have.
    pub gone: Vec<String>,
    /// The variants of `held` that the hub does not have.
    pub lost: BTreeSet<Digest>,
    /// By scope.
    pub suspensions: BTreeMap<String, ReturnedSuspension>,
    pub is_last: bool,
}

/// A suspension that the hub had sent to the spoke, and may have forgotten.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReturnedSuspension {
    pub id: u64,
    pub remaining_millis: u64,
    pub actor: String,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum RestoreFinding {
    /// Variants and variable tables that no voter has.
    LostBodies(BTreeSet<Digest>),
    /// Lost bodies that have been rendered again, or that nothing refers to any more.
    FoundBodies(BTreeSet<Digest>),
    /// Objects of an assigned bundle that the entry of this generation does not have.
    StrayObjects { cluster: String, generation: u64, bundle: String, objects: BTreeSet<Identity> },
    /// A bundle that is not assigned to the cluster. `objects` is the digest of its stored object list.
    StrayBundle { cluster: String, generation: u64, bundle: String, objects: Digest },
    /// A spoke returned too long after its certificate had expired.
    RefusedRenewal { cluster: String, expired_unix_millis: u64 },
}
