//! Builds the handlers. Each one lists what its part may change, and which other parts it may read.

use super::Fleet;
use crate::state::access::AccessHandler;

use crate::state::holds::HoldHandler;
use crate::state::membership::MembershipHandler;
use crate::state::sources::SourceHandler;

impl Fleet {
    pub(super) fn membership_handler(&mut self) -> MembershipHandler<'_> {
        MembershipHandler {
            membership: &mut self.membership,
            audit: &mut self.audit,
            header: &self.header,
            access: &self.access,
        }
    }

    pub(super) fn access_handler(&mut self) -> AccessHandler<'_> {
        AccessHandler {
            access: &mut self.access,
            audit: &mut self.audit,
            header: &self.header,
            membership: &self.membership,
        }
    }

    pub(super) fn source_handler(&mut self) -> SourceHandler<'_> {
        SourceHandler {
            sources: &mut self.sources,
            audit: &mut self.audit,
            header: &self.header,
            delivery: &self.delivery.facts,
        }
    }

    pub(super) fn hold_handler(&mut self) -> HoldHandler<'_> {
        HoldHandler {
            holds: &mut self.holds,
            audit: &mut self.audit,
            header: &self.header,
            membership: &self.membership,
            delivery: &self.delivery.facts,
        }
    }
}
