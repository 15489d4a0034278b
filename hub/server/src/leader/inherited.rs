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
pub(super) struct Inherited {
    bundles: BTreeSet<String>,
    /// Those that a defect holds. Nobody has seen their new rendering, so the commit that fixes one does not approve it.
    defective: BTreeSet<String>,
}

impl Inherited {
    /// For the first computation of a source by this leader. If it cannot tell what the commits have touched, as after a
    /// force-push or a move of the source, it inherits every bundle.
    pub(super) fn at_start(fleet: &Fleet, source: &str, edited: &Edited) -> Self {
        let prefix = format!("{source}/");
        let own = fleet.bundles().keys().filter(|name| name.starts_with(&prefix));
        Self { bundles: own.filter(|name| !edited.names(name)).cloned().collect(), ..Self::default() }
    }

    pub(super) fn after(&self, commits: &[CommitNote]) -> Self {
        let is_touched = |name: &String| commits.iter().any(|commit| commit.bundles.contains(name));
        let kept = self.bundles.iter().filter(|name| self.defective.contains(*name) || !is_touched(name));
        Self { bundles: kept.cloned().collect(), ..Self::default() }
    }

    pub(super) fn contains(&self, bundle: &str) -> bool {
        self.bundles.contains(bundle)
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
        self.bundles.retain(|name| goals.held.contains_key(name) || is_waiting(name));
        let is_defective = |name: &&String| goals.held.contains_key(*name) && !goals.rendering.contains(*name);
        self.defective = self.bundles.iter().filter(is_defective).cloned().collect();
        let note = |name: &String| {
            let message = format!(
                "this hub renders {name} differently than the previous one, perhaps without any change in Git, so \
                 its rollout needs an approval; review it with `drover rollout diff {name}`"
            );
            Some(catalog.bundles.get(name)?.defect("", message).as_note())
        };
        self.bundles.iter().filter(|name| is_waiting(name)).filter_map(note).collect()
    }
}
