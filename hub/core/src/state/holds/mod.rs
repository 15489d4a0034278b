//! Suspensions, freezes and permitted policies: the holds that operators and Git place on clusters.
//!
//! | | `drover suspend store-7 web` | a freeze of `region=eu` |
//! |---|---|---|
//! | covers | one bundle in one cluster | the matching clusters, and those that come to match |
//! | new assignments | none | only rollbacks, and releases that an admin expedites |
//! | drift correction | stops | goes on |

pub(super) mod freezes;
mod permitted_policies;
pub(super) mod suspensions;

use std::sync::Arc;

use hub_delivery::Delivery;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use imbl::OrdMap;

use crate::state::audit::AuditLog;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;
use crate::state::{Freeze, Membership, Suspensions};

/// Suspensions, freezes and permitted policies.
#[derive(Clone, Debug, PartialEq)]
pub struct HubHolds {
    /// Active suspensions, by cluster.
    suspensions: OrdMap<String, Suspensions>,
    /// An operator's freezes by name, and those from Git by name and version.
    freezes: OrdMap<String, Arc<Freeze>>,
    /// Operators' freezes whose time has run out, newest first, in case the clock was wrong.
    expired_freezes: imbl::Vector<Arc<Freeze>>,
    /// The root's policies in the `may.rollouts` of each source that has the field.
    permitted_policies: OrdMap<String, Vec<RolloutPolicySpec>>,
}

pub(super) struct HoldHandler<'a> {
    pub(super) holds: &'a mut HubHolds,
    pub(super) audit: &'a mut AuditLog,
    pub(super) header: &'a Header,
    pub(super) membership: &'a Membership,
    pub(super) delivery: &'a Delivery,
}

impl HubHolds {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            suspensions: stored.suspensions.clone(),
            freezes: stored.freezes.clone(),
            expired_freezes: stored.expired_freezes.clone(),
            permitted_policies: stored.permitted_policies.clone(),
        }
    }

    pub(super) fn suspensions(&self) -> &OrdMap<String, Suspensions> {
        &self.suspensions
    }

    pub(super) fn freezes(&self) -> &OrdMap<String, Arc<Freeze>> {
        &self.freezes
    }
}
