//! Tracks the bundles whose goal comes from another hub process, and that no commit has touched since.
//!
//! If such a goal changes, the hub has changed, as after an upgrade of Drover or Helm. The change waits for an approval.

use std::collections::BTreeSet;

use hub_core::state::Fleet;
use hub_desired::desired::Goals;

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
        let own = fleet.bundles().filter(|(name, bundle)| bundle.spec.source() == source && !edited.names(name));
        Self { bundles: own.map(|(name, _)| name.to_owned()).collect(), ..Self::default() }
    }

    pub(super) fn after(&self, commits: &[CommitNote]) -> Self {
        let is_touched = |name: &String| commits.iter().any(|commit| commit.bundles.contains(name));
        let kept = self.bundles.iter().filter(|name| self.defective.contains(*name) || !is_touched(name));
        Self { bundles: kept.cloned().collect(), ..Self::default() }
    }

    pub(super) fn contains(&self, bundle: &str) -> bool {
        self.bundles.contains(bundle)
    }

    /// Keeps the bundles that are held. This process has rendered the others.
    pub(super) fn settle<B>(&mut self, goals: &Goals<B>) {
        self.bundles.retain(|name| goals.held.contains_key(name));
        self.defective = self.bundles.iter().filter(|name| !goals.rendering.contains(*name)).cloned().collect();
    }
}
