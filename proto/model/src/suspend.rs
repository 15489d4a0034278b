//! The suspensions that a hub sends to a spoke to pause reconciliation of a bundle or the whole cluster.

use std::collections::BTreeMap;

/// The scope that covers the whole cluster. All other scopes are bundle names.
pub const CLUSTER: &str = "*";

/// A cluster's suspensions by scope: a full bundle name or [`CLUSTER`].
pub type Suspensions = BTreeMap<String, Suspension>;

/// One suspension. It carries the remaining duration instead of an end time, because clocks may differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspension {
    /// Unique among all suspensions that the hub has created for this scope.
    pub id: u64,
    /// The time remaining when the message was sent.
    pub remaining_millis: u64,
    pub reason: String,
    /// The operator who requested it.
    pub by: String,
}
