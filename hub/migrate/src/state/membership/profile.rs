//! Stores the facts and variables that spokes report, so that they are also known for clusters that are offline.
//!
//! **Invariant:** facts are never part of [`Cluster::labels`], which decide targets, waves and permissions.

use std::sync::Arc;

use proto_model::profile::Profile;
use serde::{Deserialize, Serialize};

use super::MembershipHandler;
use crate::state::{Refused, SessionId};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredProfile {
    pub reported: Profile,
    pub at_unix_millis: u64,
}

impl MembershipHandler<'_> {
    pub(in crate::state) fn set_profile(
        &mut self,
        cluster: &str,
        session: SessionId,
        profile: &Profile,
    ) -> Result<(), Refused> {
        let stored = StoredProfile { reported: profile.clone(), at_unix_millis: self.header.at_unix_millis() };
        self.cluster_in_session(cluster, session)?.profile = Some(Arc::new(stored));
        Ok(())
    }
}
