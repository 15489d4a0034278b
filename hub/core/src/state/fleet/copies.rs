//! States that no log entry leads to: that of a recovered hub, and scratch copies for planning and previews.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use imbl::OrdMap;
use proto_model::Digest;

use super::Fleet;
use crate::state::command::RolloutAction;
use crate::state::delivery::decisions::Answers;
use crate::state::rollout::Attribution;
use crate::state::stored_form::StoredFleet;
use crate::state::{Bundle, Source, stored_text};

impl Fleet {
    /// Turns this state into that of a recovered hub.
    #[must_use]
    pub fn recovered(mut self, now_unix_millis: u64) -> Self {
        self.delivery_handler().await_receipts();
        let state_unix_millis = self.recovery.pause(&self.header, now_unix_millis).state_unix_millis;
        self.header.begin_epoch(now_unix_millis);
        self.source_handler().discard_staged();
        // The queued messages were probably delivered after this state was saved.
        self.outbox.clear();
        self.delivery_handler().mark_goals_stale();
        self.audit.append(&self.header, stored_text::HUB, stored_text::hub_recovered(state_unix_millis), "");
        self
    }

    /// Marks these variants and variable tables as lost. Lost variants are rendered again.
    #[must_use]
    pub fn with_lost_bodies(mut self, missing: &BTreeSet<Digest>) -> Self {
        self.mark_lost(missing);
        self
    }

    /// A copy with the wall-clock time that an entry from that time would see.
    pub(crate) fn at_time(&self, at_unix_millis: u64) -> Self {
        let mut copy = self.clone();
        copy.header.advance_wall_clock(at_unix_millis);
        copy
    }

    /// The state after an action, for previews; `None` if the action would be refused.
    pub fn after_action(&self, name: &str, action: &RolloutAction) -> Option<Self> {
        let bundle = self.bundles().get(name)?;
        let goal = self.action_digest(bundle, action);
        // The preview of an approval is for someone who may give it.
        let is_approval = matches!(action, RolloutAction::Approve { .. } | RolloutAction::Promote { .. });
        let by = Attribution { actor: if is_approval { "user:" } else { "" }.into(), reason: "preview".into() };
        let groups: Vec<String> = bundle.approver_groups().cloned().collect();
        let mut next = self.clone();
        next.delivery_handler().apply_rollout_action(name, goal, action, by, &groups).ok()?;
        next.delivery_handler().link_rollbacks();
        next.answers = Answers::default();
        Some(next)
    }

    /// A copy in which these pairs have numbers, for the preview of a goal that is not published.
    #[must_use]
    pub fn with_pairs(&self, pairs: impl IntoIterator<Item = Pair>) -> Self {
        let mut copy = self.clone();
        copy.delivery_handler().intern_pairs(pairs);
        copy
    }

    /// A copy with only these sources and bundles, for a report that must not mention the others.
    #[must_use]
    pub fn restricted_to(&self, sources: OrdMap<String, Source>, bundles: OrdMap<String, Arc<Bundle>>) -> Self {
        Self::from_stored(&StoredFleet { sources, bundles, ..self.to_stored() })
    }
}
