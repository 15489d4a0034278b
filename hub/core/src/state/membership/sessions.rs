//! Opens the sessions of spokes, and stores what a spoke says about itself in one.
//!
//! Example: a spoke reports its age public keys in session 4, and reconnects before that command is applied. Session 5
//! may have reported other keys by then, so the command is refused.

use std::sync::Arc;

use proto_model::ansible::Backend;
use proto_model::encrypted::AgeRecipients;

use super::{Membership, MembershipHandler};
use crate::state::command::{Departure, Quarantine, ResyncedCluster};
use crate::state::{Cluster, Refused, SessionId};

impl Membership {
    /// Refuses assignments that were reported in an earlier session.
    pub(in crate::state) fn resyncing_cluster(&self, reported: &ResyncedCluster) -> Result<&Cluster, Refused> {
        let name = &reported.cluster;
        let known = self.clusters.get(name).ok_or_else(|| Refused::unknown("cluster", name))?;
        if known.session != reported.session {
            return Err(Refused::Invalid(format!("cluster {name} is resynchronizing in a newer session")));
        }
        Ok(known)
    }

    /// Refuses a command about an earlier incarnation, from a replica that has not seen the replacement yet. 0 matches
    /// any.
    pub(in crate::state) fn check_incarnation(&self, cluster: &str, incarnation: u64) -> Result<(), Refused> {
        let is_another = |known: &Cluster| incarnation != 0 && known.incarnation != incarnation;
        if self.clusters.get(cluster).is_some_and(is_another) {
            return Err(Refused::Invalid(format!("cluster {cluster} has been replaced in the meantime")));
        }
        Ok(())
    }

    #[must_use]
    pub fn is_observing(&self, cluster: u32) -> bool {
        self.by_number(cluster).is_some_and(|(_, known)| known.observing)
    }
}

impl MembershipHandler<'_> {
    pub(super) fn cluster_in_session(&mut self, cluster: &str, session: SessionId) -> Result<&mut Cluster, Refused> {
        let known = self.cluster_mut(cluster)?;
        if known.session_id() != session {
            return Err(Refused::Invalid(format!("cluster {cluster} has a newer session")));
        }
        Ok(known)
    }

    pub(in crate::state) fn set_spoke_rules(
        &mut self,
        cluster: &str,
        session: SessionId,
        apply_rules: u32,
    ) -> Result<(), Refused> {
        self.cluster_in_session(cluster, session)?.apply_rules = Some(apply_rules);
        Ok(())
    }

    /// The keys are stored so that files can be encrypted for clusters that are offline.
    pub(in crate::state) fn set_age_recipients(
        &mut self,
        cluster: &str,
        session: SessionId,
        recipients: &AgeRecipients,
    ) -> Result<(), Refused> {
        self.cluster_in_session(cluster, session)?.age_recipients = Some(Arc::new(recipients.clone()));
        Ok(())
    }

    pub(in crate::state) fn finish_resync(&mut self, reported: &ResyncedCluster) {
        if let Some(known) = self.membership.clusters.get_mut(&reported.cluster) {
            known.resynced_in = self.header.epoch();
            known.generation = known.generation.max(reported.generation);
        }
    }

    pub(in crate::state) fn record_refused_renewal(
        &mut self,
        cluster: &str,
        expired_unix_millis: u64,
    ) -> Result<(), Refused> {
        self.cluster_mut(cluster)?.expired_unix_millis = Some(expired_unix_millis);
        Ok(())
    }

    pub(in crate::state) fn attach(
        &mut self,
        cluster: &str,
        session: u64,
        presented: u64,
        uid: &str,
        backend: Backend,
        observing: bool,
    ) -> Result<(), Refused> {
        let known = self.membership.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        // The Hello predates the replacement, so its uid and session do not belong to the new cluster.
        if known.key.is_none() {
            return Err(Refused::Invalid(format!(
                "cluster {cluster} was replaced, and its replacement has not joined yet"
            )));
        }
        if session <= known.session {
            return Err(Refused::Invalid(format!(
                "session {session} of {cluster} is not newer than {}",
                known.session
            )));
        }
        known.session = session;
        known.expired_unix_millis = None;
        known.last_seen = None;
        known.spoke_backend = backend;
        known.observing = observing;
        known.presented = known.presented.max(presented);
        if known.uid.is_none() {
            known.uid = Some(uid.into());
        }
        Ok(())
    }

    pub(in crate::state) fn record_departures(&mut self, departures: &[Departure]) {
        for Departure { cluster, incarnation, session, last_seen } in departures {
            let Some(name) = self.membership.names().get(cluster).cloned() else { continue };
            if let Ok(known) = self.cluster_in_session(&name, SessionId { incarnation: *incarnation, number: *session })
            {
                known.last_seen = Some(Arc::new(last_seen.clone()));
            }
        }
    }

    pub(in crate::state) fn quarantine(&mut self, cluster: &str, reason: Quarantine) -> Result<(), Refused> {
        let known = self.membership.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        known.quarantine.get_or_insert(reason);
        Ok(())
    }
}
