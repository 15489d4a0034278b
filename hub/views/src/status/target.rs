//! The inputs from which the view of one deployment is derived.

use hub_core::state::Cluster;
use hub_delivery::facts::{Bundle, Status};

use super::bundle_stage::entry_of;
use super::replica::Connection;

/// One bundle in one cluster.
#[derive(Clone, Copy)]
pub(super) struct ClusterBundle<'a> {
    pub(super) cluster: &'a str,
    pub(super) record: &'a Cluster,
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) connection: Option<&'a Connection>,
}

impl ClusterBundle<'_> {
    /// Whether the cluster's entry has the status.
    pub(super) fn has(&self, status: Status) -> bool {
        entry_of(self.bundle, self.record.number).is_some_and(|(_, entries)| entries.has(self.record.number, status))
    }
}
