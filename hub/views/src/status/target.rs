//! The inputs from which the view of one deployment is derived.

use hub_core::state::{Bundle, Cluster};

use super::replica::{Connection, Defect};

/// One bundle in one cluster, with the state needed to explain it.
pub(super) struct ClusterBundle<'a> {
    pub(super) cluster: &'a str,
    pub(super) record: &'a Cluster,
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) connection: Option<&'a Connection>,
    pub(super) defect: Option<&'a Defect>,
}
