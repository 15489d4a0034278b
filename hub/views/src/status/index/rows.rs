//! A cluster's row in the status index.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::state::StoredProfile;
use proto_model::ansible::Backend;

use crate::status::cluster::ClusterAssessment;
use crate::status::hold_kind::Hold;
use crate::status::replica::ConnectionState;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterRow {
    pub name: Arc<str>,
    pub labels: BTreeMap<String, String>,
    /// Shared with Fleet.
    pub(super) profile: Option<Arc<StoredProfile>>,
    pub connection: ConnectionState,
    pub assessment: ClusterAssessment,
    pub hold: Option<Arc<Hold>>,
    /// Whether the hub has suspended the whole cluster. Another hold, such as being offline, hides that in `hold`.
    pub suspended: bool,
    pub spoke_version: String,
    pub backend: Backend,
    /// 0 unless the cluster is offline and was seen before.
    pub last_seen_unix_millis: u64,
}

impl ClusterRow {
    #[must_use]
    pub fn facts(&self) -> &BTreeMap<String, String> {
        StoredProfile::facts(self.profile.as_deref())
    }
}
