//! Revokes, replaces and removes clusters. In a removal, the bundles are first orphaned or deleted, and then the record
//! is dropped.
//!
//! **Invariant:** unless the operator passes `--now`, the record is dropped only after the spoke has durably stored
//! that it has no bundles.

use serde::{Deserialize, Serialize};

use super::{Membership, MembershipHandler};
use crate::state::{Cluster, Refused, results};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Leaving {
    pub since_unix_millis: u64,
    /// Whether objects are deleted, subject to the deletion guard. Otherwise they stay and lose their owner labels.
    pub deletes_objects: bool,
}

impl Cluster {
    /// Checks that the spoke can be told of its removal.
    pub(in crate::state) fn check_spoke_is_served(&self, name: &str) -> Result<(), Refused> {
        if self.revoked || self.quarantine.is_some() {
            let reason = if self.revoked { "its certificates were revoked" } else { "its identity is quarantined" };
            return Err(Refused::Invalid(format!(
                "cannot tell the spoke of {name} to release its objects because {reason}; `drover cluster \
                     remove {name} --now` removes the cluster immediately and leaves Drover's owner labels on \
                     its objects"
            )));
        }
        Ok(())
    }
}

impl Membership {
    pub(in crate::state) fn removable_cluster(&self, name: &str) -> Result<Cluster, Refused> {
        let cluster = self.clusters.get(name).ok_or_else(|| Refused::unknown("cluster", name))?;
        if cluster.declared.is_some() && !cluster.declaration_removed {
            return Err(Refused::Invalid(format!(
                "cluster {name} is declared in Git; remove its declaration first, then run this command again"
            )));
        }
        Ok(cluster.clone())
    }
}

impl MembershipHandler<'_> {
    /// A removal that deletes the objects can become one that leaves them, but not the other way round.
    pub(in crate::state) fn mark_leaving(&mut self, name: &str, deletes_objects: bool) -> Result<(), Refused> {
        let now = self.header.at_unix_millis();
        let cluster = self.cluster_mut(name)?;
        let since_unix_millis = match &cluster.leaving {
            Some(leaving) if !leaving.deletes_objects => {
                return Err(Refused::Invalid(format!(
                    "cluster {name} is already being removed with its objects left in place; delete them \
                         manually if needed"
                )));
            }
            Some(leaving) => leaving.since_unix_millis,
            None => now,
        };
        cluster.leaving = Some(Leaving { since_unix_millis, deletes_objects });
        Ok(())
    }

    pub(in crate::state) fn forget_cluster(&mut self, cluster: &Cluster, name: &str) {
        self.membership.next_incarnation = self.membership.next_incarnation.max(cluster.incarnation + 1);
        self.membership.clusters.remove(name);
        self.membership.names.remove(&cluster.number);
    }

    pub(in crate::state) fn revoke_cluster(&mut self, name: &str) -> Result<String, Refused> {
        let revision = self.header.revision() + 1;
        let cluster = self.cluster_mut(name)?;
        cluster.revoked = true;
        cluster.revoked_at = revision;
        Ok(results::cluster_revoked(name))
    }

    /// Forgets the spoke behind a name, so that another can enroll. Returns the new record.
    pub(in crate::state) fn begin_incarnation(&mut self, name: &str) -> Result<Cluster, Refused> {
        let cluster = self.membership.clusters.get_mut(name).ok_or_else(|| Refused::unknown("cluster", name))?;
        if cluster.leaving.is_some() {
            return Err(Refused::Invalid(format!(
                "cluster {name} is being removed; run `drover cluster remove {name} --now`, then join the \
                     new spoke"
            )));
        }
        cluster.incarnation += 1;
        cluster.key = None;
        cluster.token = None;
        cluster.age_recipients = None;
        cluster.observing = false;
        cluster.profile = None;
        cluster.uid = None;
        cluster.apply_rules = None;
        // Session tokens include the incarnation, so the counter can restart.
        cluster.session = 0;
        cluster.presented = 0;
        cluster.quarantine = None;
        cluster.revoked = false;
        cluster.since_unix_millis = self.header.at_unix_millis();
        Ok(cluster.clone())
    }
}
