//! Tells a spoke which of its assignments belong to a running rollout or rollback.

use std::collections::BTreeMap;

use proto_model::verdict::RolloutNotice;

use crate::state::Fleet;

/// The notices of one stream. Empty outside rollouts.
#[derive(Debug, Default)]
pub(super) struct Notices {
    current: Vec<RolloutNotice>,
    unsent: BTreeMap<String, RolloutNotice>,
}

impl Notices {
    pub(super) fn update(&mut self, fleet: &Fleet, cluster: u32) {
        let current = fleet.delivery().notices(cluster);
        let ended =
            self.current.iter().filter(|old| old.is_soaking && current.iter().all(|new| new.bundle != old.bundle));
        let ended = ended.map(|old| RolloutNotice { is_soaking: false, ..old.clone() });
        let changed = current.iter().filter(|new| !self.current.contains(new)).cloned();
        self.unsent.extend(ended.chain(changed).map(|notice| (notice.bundle.clone(), notice)));
        self.current = current;
    }

    pub(super) fn take_unsent(&mut self) -> Option<RolloutNotice> {
        let (_, notice) = self.unsent.pop_first()?;
        if self.unsent.is_empty() {
            // An emptied map keeps its first node.
            self.unsent = BTreeMap::new();
        }
        Some(notice)
    }
}
