//! Compares what a spoke says about itself with the state, and returns the command that stores any difference.

use proto_model::encrypted::AgeRecipients;
use proto_model::profile::{NODES, Profile};

use super::Fleet;
use crate::limits;
use crate::state::command::{CaEvent, Command};
use crate::state::{ProfileUpdate, SessionId};

impl Fleet {
    /// The command that records which CA issued the certificate of a spoke's session; `None` if that is no news.
    #[must_use]
    pub fn ca_of_spoke(&self, cluster: &str, session: SessionId, serial: u32) -> Option<Command> {
        let current = self.ca()?.keys.serial;
        let known = self.clusters().get(cluster).filter(|known| known.session_id() == session)?;
        let SessionId { incarnation, number: session } = session;
        (serial <= current && self.access.is_on_old_ca(known) != (serial < current))
            .then(|| Command::Ca(CaEvent::Cluster { cluster: cluster.into(), incarnation, session, serial }))
    }

    /// The command that stores the keys from a spoke's Hello; `None` if they are stored already.
    #[must_use]
    pub fn age_recipients_of_spoke(
        &self,
        cluster: &str,
        session: SessionId,
        reported: &AgeRecipients,
    ) -> Option<Command> {
        let known = self.clusters().get(cluster).filter(|known| known.session_id() == session)?;
        let stored = known.age_recipients.as_deref();
        // A spoke that was downgraded, or cannot read its key just now, still has that key.
        let own = reported.own.as_ref().or(stored.and_then(|stored| stored.own.as_ref()));
        let is_stored = match stored {
            Some(stored) => stored.own.as_ref() == own && stored.shared == reported.shared,
            None => reported.is_empty(),
        };
        (!is_stored).then(|| Command::AgeRecipients {
            cluster: cluster.to_owned(),
            incarnation: session.incarnation,
            session: session.number,
            recipients: AgeRecipients { own: own.cloned(), shared: reported.shared.clone() },
        })
    }

    #[must_use]
    pub fn profile_update(
        &self,
        cluster: &str,
        session: SessionId,
        sent: &Profile,
        now_unix_millis: u64,
    ) -> ProfileUpdate {
        let Some(known) = self.clusters().get(cluster).filter(|known| known.session_id() == session) else {
            return ProfileUpdate::Discard;
        };
        let facts = if sent.facts.is_empty() { known.facts() } else { &sent.facts };
        let variables = sent.variables.as_ref().or(known.reported_variables());
        if variables == known.reported_variables() && facts.keys().eq(known.facts().keys()) {
            let Some(stored) = known.profile.as_ref().filter(|_| facts != known.facts()) else {
                return ProfileUpdate::Discard;
            };
            // A stored time in the future must not freeze the count.
            let left = limits::NODE_COUNT_PAUSE_MILLIS.saturating_sub(now_unix_millis.abs_diff(stored.at_unix_millis));
            if left > 0 && facts.iter().zip(known.facts()).all(|(new, old)| new == old || new.0 == NODES) {
                return ProfileUpdate::AwaitMillis(left);
            }
        }
        ProfileUpdate::Store(Box::new(Command::Profile {
            cluster: cluster.to_owned(),
            incarnation: session.incarnation,
            session: session.number,
            profile: Profile { facts: facts.clone(), variables: variables.cloned() },
        }))
    }
}
