//! The flat record in which [`Fleet`](super::Fleet) is stored: in snapshots, in backups and for the state digest.
//!
//! **Invariant:** the names, order and defaults of its fields are a format. They do not follow the parts of the state,
//! which can be regrouped freely. `#[serde(flatten)]` would change the bytes.

use std::sync::Arc;

use hub_desired::source::catalog::spec::RolloutPolicySpec;
use imbl::{OrdMap, OrdSet, Vector};
use proto_model::Digest;
use proto_model::live_fields::FieldDefinitions;
use proto_model::stored::is_default;
use serde::{Deserialize, Serialize};

use crate::state::delivery::DeliveryStore;
use crate::state::notifications::Notifications;
use crate::state::{
    Access, Audit, CaRotation, Cluster, Freeze, Recovery, ReplicaToken, Request, Source, Suspensions, TokenState,
};

#[derive(Serialize, Deserialize)]
#[serde(rename = "Fleet", deny_unknown_fields)]
pub struct StoredFleet {
    pub hub_id: String,
    pub epoch: u64,
    pub revision: u64,
    pub at_unix_millis: u64,
    #[serde(default)]
    pub clock_millis: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "trusts_silence_until")]
    pub impairment_ignored_until: u64,
    pub sources: OrdMap<String, Source>,
    pub clusters: OrdMap<String, Cluster>,
    pub names: OrdMap<u32, String>,
    pub next_number: u32,
    pub next_incarnation: u64,
    #[serde(default)]
    pub delivery: DeliveryStore,
    pub renderings: OrdMap<Digest, Digest>,

    pub tokens: OrdMap<String, TokenState>,
    pub requests: OrdMap<String, Request>,
    pub audit: Vector<Audit>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub suspensions: OrdMap<String, Suspensions>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub replica_tokens: OrdMap<String, ReplicaToken>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub lost: OrdSet<Digest>,
    #[serde(default, skip_serializing_if = "Notifications::is_unused")]
    pub notifications: Notifications,
    #[serde(default, skip_serializing_if = "Access::is_empty")]
    pub access: Arc<Access>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<Arc<CaRotation>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub freezes: OrdMap<String, Arc<Freeze>>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub live_fields: OrdMap<String, FieldDefinitions>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub permitted_policies: OrdMap<String, Vec<RolloutPolicySpec>>,
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub expired_freezes: Vector<Arc<Freeze>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_unix_millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubted_since: Option<u64>,
}

impl StoredFleet {
    /// The state before the first log entry.
    pub(super) fn new(hub_id: impl Into<String>) -> Self {
        Self {
            hub_id: hub_id.into(),
            epoch: 1,
            revision: 0,
            at_unix_millis: 0,
            doubted_since: None,
            clock_millis: 0,
            impairment_ignored_until: 0,
            sources: OrdMap::new(),
            clusters: OrdMap::new(),
            names: OrdMap::new(),
            next_number: 0,
            next_incarnation: 1,
            delivery: DeliveryStore::default(),
            renderings: OrdMap::new(),

            tokens: OrdMap::new(),
            requests: OrdMap::new(),
            audit: Vector::new(),
            suspensions: OrdMap::new(),
            replica_tokens: OrdMap::new(),
            recovery: None,
            lost: OrdSet::new(),
            freezes: OrdMap::new(),
            live_fields: OrdMap::new(),
            permitted_policies: OrdMap::new(),
            notifications: Notifications::default(),
            access: Arc::default(),
            ca: None,
            expired_freezes: Vector::new(),
            backup_unix_millis: None,
        }
    }
}
