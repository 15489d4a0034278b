//! Stores the facts and variables that spokes report, so that they are also known for clusters that are offline.
//!
//! **Invariant:** facts are never part of [`Cluster::labels`], which decide targets, waves and permissions.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::source::selector::{Selector, with_facts};
use proto_model::profile::Profile;
use serde::{Deserialize, Serialize};

use super::MembershipHandler;
use crate::state::command::Command;
use crate::state::{Cluster, Refused, SessionId};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredProfile {
    pub reported: Profile,
    pub at_unix_millis: u64,
}

impl StoredProfile {
    pub fn facts(stored: Option<&Self>) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        stored.map_or(&NONE, |stored| &stored.reported.facts)
    }
}

/// The next step for a profile that a spoke has sent.
#[derive(Debug, PartialEq)]
pub enum ProfileUpdate {
    Discard,
    AwaitMillis(u64),
    Store(Box<Command>),
}

impl Cluster {
    /// Whether a status filter selects it, by labels and facts.
    #[must_use]
    pub fn matches_filter(&self, selector: &Selector) -> bool {
        let labels = self.labels();
        selector.matches(&if selector.uses_facts() { with_facts(&labels, self.facts()) } else { labels })
    }

    /// The facts that its spoke last reported, by label key.
    #[must_use]
    pub fn facts(&self) -> &BTreeMap<String, String> {
        StoredProfile::facts(self.profile.as_deref())
    }

    /// The admitted variables that its spoke last reported.
    #[must_use]
    pub fn reported_variables(&self) -> Option<&BTreeMap<String, String>> {
        self.profile.as_ref()?.reported.variables.as_ref()
    }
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

#[cfg(test)]
mod tests {

    use proto_model::profile::{KUBERNETES, NODES};

    use super::*;
    use crate::state::Fleet;
    use crate::state::command::Entry;

    /// Returns whether the profile was written to the log.
    fn send(fleet: &mut Fleet, sent: &Profile, minute: u64) -> bool {
        let at_unix_millis = minute * 60_000;
        let ProfileUpdate::Store(command) = fleet.profile_update("a", SessionId::default(), sent, at_unix_millis)
        else {
            return false;
        };
        fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis, commands: vec![*command] }).is_ok()
    }

    fn profile(version: &str, nodes: u64) -> Profile {
        Profile {
            facts: [(KUBERNETES.into(), version.into()), (NODES.into(), nodes.to_string())].into(),
            variables: None,
        }
    }

    #[test]
    fn profile_waits_for_its_level_and_an_autoscaler_adds_one_entry_an_hour() {
        let mut fleet = Fleet::new("h");
        fleet.edit_for_test().clusters.insert("a".into(), Cluster::default());
        let stored: Vec<u64> = (0..150).filter(|minute| send(&mut fleet, &profile("1.30", *minute), *minute)).collect();
        assert_eq!(stored, [0, 60, 120]);
        assert!(send(&mut fleet, &profile("1.31", 7), 150), "an upgrade does not wait");

        let variables = Some(BTreeMap::from([("zone".to_owned(), "a".to_owned())]));
        assert!(send(&mut fleet, &Profile { variables: variables.clone(), ..Profile::default() }, 150));
        assert!(!send(&mut fleet, &profile("1.31", 7), 999), "unread parts keep their values");
        let known = &fleet.clusters()["a"];
        assert_eq!((known.facts(), known.reported_variables()), (&profile("1.31", 7).facts, variables.as_ref()));
        assert!(known.labels().is_empty());
        let other = SessionId { incarnation: 0, number: 1 };
        assert_eq!(fleet.profile_update("a", other, &profile("1.32", 1), 0), ProfileUpdate::Discard);
    }
}
