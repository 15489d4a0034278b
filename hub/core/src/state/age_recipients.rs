//! Stores the age public keys of spokes, so that files can be encrypted for clusters that are offline.

use std::sync::Arc;

use hub_desired::feature::Feature;
use proto_model::encrypted::AgeRecipients;

use super::command::Command;
use super::{Fleet, Refused, SessionId};

impl Fleet {
    /// The command that stores the keys from a spoke's Hello; `None` if they are stored already, or while a replica could
    /// not read the command.
    #[must_use]
    pub fn age_recipients_of_spoke(
        &self,
        cluster: &str,
        session: SessionId,
        reported: &AgeRecipients,
    ) -> Option<Command> {
        let known = self.clusters.get(cluster).filter(|known| known.session_id() == session)?;
        let stored = known.age_recipients.as_deref();
        // A spoke that was downgraded, or cannot read its key just now, still has that key.
        let own = reported.own.as_ref().or(stored.and_then(|stored| stored.own.as_ref()));
        let is_stored = match stored {
            Some(stored) => stored.own.as_ref() == own && stored.shared == reported.shared,
            None => reported.is_empty(),
        };
        (self.supports(Feature::AgeRecipients) && !is_stored).then(|| Command::AgeRecipients {
            cluster: cluster.to_owned(),
            incarnation: session.incarnation,
            session: session.number,
            recipients: AgeRecipients { own: own.cloned(), shared: reported.shared.clone() },
        })
    }

    pub(super) fn set_age_recipients(
        &mut self,
        cluster: &str,
        session: SessionId,
        recipients: &AgeRecipients,
    ) -> Result<(), Refused> {
        let known = self.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        if known.session_id() != session {
            return Err(Refused::Invalid(format!("cluster {cluster} has a newer session")));
        }
        known.age_recipients = Some(Arc::new(recipients.clone()));
        Ok(())
    }
}
