//! [`Fleet`] holds the parts of the state together, and passes each command to those that it concerns.

mod accessors;
mod apply;
mod handlers;
mod operator;
mod queries;
mod snapshot;

use crate::state::audit::{AuditLog, Requests};
use crate::state::delivery::decisions::Answers;
use crate::state::header::Header;
use crate::state::notifications::Outbox;
use crate::state::recovery::RecoveryState;
use crate::state::sources::Sources;
use crate::state::stored_form::StoredFleet;
use crate::state::{AccessControl, Delivery, HubHolds, Membership};

pub(crate) use snapshot::FORMAT;

/// The replicated state of a hub. [`Self::apply`] changes it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Fleet {
    header: Header,
    membership: Membership,
    access: AccessControl,
    sources: Sources,
    delivery: Delivery,
    holds: HubHolds,
    recovery: RecoveryState,
    audit: AuditLog,
    requests: Requests,
    outbox: Outbox,
    /// Empty between entries, and not stored.
    answers: Answers,
}

impl Fleet {
    /// The state before the first log entry.
    pub(crate) fn new(hub_id: impl Into<String>) -> Self {
        Self::from_stored(&StoredFleet::new(hub_id))
    }
}
