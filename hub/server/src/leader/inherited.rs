//! Tracks the bundles whose goal comes from another hub process, and that no commit has touched since.
//!
//! If such a goal changes, the hub has changed, as after an upgrade of Drover or Helm. The change waits for an approval.

use std::collections::BTreeSet;

use hub_core::publish;
use hub_core::state::Fleet;
use hub_desired::desired::Goals;
use hub_desired::source::catalog::{Catalog, Defect};

use super::edits::Edited;
use crate::storage::commit_notes::CommitNote;

#[derive(Clone, Debug, Default)]
pub(super) struct Inherited(BTreeSet<String>);

impl Inherited {
    /// For the first computation of a source by this leader. If it cannot tell what the commits have touched, as after a
    /// force-push or a move of the source, it inherits every bundle.
    pub(super) fn at_start(fleet: &Fleet, source: &str, edited: &Edited) -> Self {
        let prefix = format!("{source}/");
        let own = fleet.bundles().keys().filter(|name| name.starts_with(&prefix));
        Self(own.filter(|name| !edited.names(name)).cloned().collect())
    }

    pub(super) fn after(&self, commits: &[CommitNote]) -> Self {
        let is_touched = |name: &String| commits.iter().any(|commit| commit.bundles.contains(name));
        Self(self.0.iter().filter(|name| !is_touched(name)).cloned().collect())
    }

    pub(super) fn contains(&self, bundle: &str) -> bool {
        self.0.contains(bundle)
    }

    /// Keeps the bundles that are held or still wait, and returns a note for each that waits. `gated` are those of the
    /// computed goals that need an approval.
    pub(super) fn settle<B>(
        &mut self,
        fleet: &Fleet,
        catalog: &Catalog,
        goals: &Goals<B>,
        gated: &BTreeSet<String>,
    ) -> Vec<Defect> {
        let is_waiting = |name: &String| match goals.unchanged.contains(name) {
            true => fleet.bundles().get(name).is_some_and(|bundle| publish::is_unfinished(bundle)),
            false => gated.contains(name) && goals.bundles.contains_key(name),
        };
        self.0.retain(|name| goals.held.contains_key(name) || is_waiting(name));
        let note = |name: &String| {
            let message = format!(
                "this hub renders {name} differently than the previous one, and knows of no commit that changed it, so \
                 its rollout needs an approval; review it with `drover rollout diff {name}`"
            );
            Some(catalog.bundles.get(name)?.defect("", message).as_note())
        };
        self.0.iter().filter(|name| is_waiting(name)).filter_map(note).collect()
    }
}
