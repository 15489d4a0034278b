//! States that no log entry leads to: that of a recovered or converted hub, and scratch copies for decisions and previews.

use std::collections::BTreeSet;

use hub_delivery::Delivery;

use proto_model::Digest;

use super::Fleet;
use crate::state::roster::Roster;

use crate::state::stored_text;

impl Fleet {
    /// Turns this state into that of a recovered hub.
    #[must_use]
    pub fn recovered(mut self, now_unix_millis: u64) -> Self {
        let state_unix_millis = self.recovery.pause(&self.header, now_unix_millis).state_unix_millis;
        self.header.begin_epoch(now_unix_millis);
        // The queued messages were probably delivered after this state was saved.
        self.outbox.clear();
        self.delivery.facts.restore();
        self.audit.append(&self.header, stored_text::HUB, stored_text::hub_recovered(state_unix_millis), "");
        self.roster = Roster::default();
        self.update_roster();
        self
    }

    /// Marks these variants and variable tables as lost. Lost variants are rendered again.
    #[must_use]
    pub fn with_lost_bodies(mut self, missing: &BTreeSet<Digest>) -> Self {
        self.mark_lost(missing);
        self
    }

    /// Adds the facts that `hub-migrate` has made of an earlier release's bundles.
    #[must_use]
    pub fn with_converted(mut self, facts: Delivery) -> Self {
        self.delivery.is_converted = facts != Delivery::default();
        self.delivery.facts = facts;
        self
    }

    /// A copy with other facts, for a preview.
    #[must_use]
    pub fn with_delivery(&self, facts: Delivery) -> Self {
        let mut copy = self.clone();
        copy.membership_handler().raise_generations(facts.changed_clusters(self.delivery()));
        copy.delivery.facts = facts;
        copy.update_roster();
        copy
    }

    /// A copy with the wall-clock time that an entry from that time would see.
    pub(crate) fn at_time(&self, at_unix_millis: u64) -> Self {
        let mut copy = self.clone();
        copy.header.advance_wall_clock(at_unix_millis);
        copy
    }
}
