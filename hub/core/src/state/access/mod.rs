//! Stores credentials, role bindings, the CA and the join tokens of new replicas. `crate::access` authorizes
//! callers with them.
//!
//! Example: an admin rotates the CA. `ca` stores the new keys, and notes the enrolled clusters and the operator
//! certificates in `credentials` as users of the old CA. Each drops off that list when it has moved to the new one. When
//! the overlap ends, those that are left are cut off.

pub(super) mod ca;
pub(super) mod credentials;
pub(super) mod replica_tokens;

use std::sync::Arc;

use imbl::OrdMap;

use crate::state::audit::AuditLog;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;
use crate::state::{Access, CaRotation, Membership, ReplicaToken};

/// Credentials, role bindings, the CA and replica tokens.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessControl {
    /// Join tokens for hub replicas, by id.
    replica_tokens: OrdMap<String, ReplicaToken>,
    /// Replaced on each change, so comparing pointers detects one.
    records: Arc<Access>,
    /// `None` while the hub has the CA from `init`.
    ca: Option<Arc<CaRotation>>,
}

pub(super) struct AccessHandler<'a> {
    pub(super) access: &'a mut AccessControl,
    pub(super) audit: &'a mut AuditLog,
    pub(super) header: &'a Header,
    pub(super) membership: &'a Membership,
}

impl AccessControl {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self { replica_tokens: stored.replica_tokens.clone(), records: stored.access.clone(), ca: stored.ca.clone() }
    }

    pub(super) fn replica_tokens(&self) -> &OrdMap<String, ReplicaToken> {
        &self.replica_tokens
    }

    pub(super) fn records(&self) -> &Arc<Access> {
        &self.records
    }

    pub(super) fn ca(&self) -> Option<&Arc<CaRotation>> {
        self.ca.as_ref()
    }
}
