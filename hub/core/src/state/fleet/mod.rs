//! [`Fleet`] holds the parts of the state together. Only this folder has `&mut` of more than one.
//!
//! | module | job |
//! |---|---|
//! | `apply`, `operator` | pass each command to the parts that it concerns |
//! | `handlers` | lend each handler the parts that it needs |
//! | `copies` | derive another state: after a recovery, or to try something out |
//! | `accessors`, `queries`, `spoke_commands` | read |
//! | `snapshot` | write and read the stored form |

mod accessors;
mod apply;
mod copies;
mod handlers;
mod operator;
mod queries;
mod snapshot;
mod spoke_commands;
#[doc(hidden)]
mod testing;

use crate::state::audit::{AuditLog, Requests};
use crate::state::delivery::DeliveryStore;
use crate::state::header::Header;
use crate::state::notifications::Outbox;
use crate::state::recovery::RecoveryState;
use crate::state::roster::Roster;
use crate::state::sources::Sources;
use crate::state::stored_form::StoredFleet;
use crate::state::{AccessControl, HubHolds, Membership};

pub use snapshot::{FORMAT, FleetDecodeError};

/// The replicated state of a hub. [`Self::apply`] changes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Fleet {
    header: Header,
    membership: Membership,
    access: AccessControl,
    sources: Sources,
    delivery: DeliveryStore,
    holds: HubHolds,
    recovery: RecoveryState,
    audit: AuditLog,
    requests: Requests,
    outbox: Outbox,
    /// Not stored.
    roster: Roster,
}

impl Fleet {
    /// The state before the first log entry.
    #[must_use]
    pub fn new(hub_id: impl Into<String>) -> Self {
        Self::from_stored(&StoredFleet::new(hub_id))
    }
}
