//! Tells a spoke which of its assignments belong to a running rollout or rollback.

use std::collections::BTreeMap;

use hub_desired::goal::Pair;
use proto_model::verdict::{Rollback, RolloutNotice, release_id};

use crate::state::{Bundle, Fleet, watches_all};

/// The notices of one stream. Empty outside rollouts.
#[derive(Debug, Default)]
pub(super) struct Notices {
    current: Vec<RolloutNotice>,
    unsent: BTreeMap<String, RolloutNotice>,
}

impl Notices {
    pub(super) fn update(&mut self, fleet: &Fleet, cluster: u32) {
        let bundles = fleet.bundles().iter();
        let current: Vec<RolloutNotice> =
            bundles.filter_map(|(name, bundle)| notice(fleet, name, bundle, cluster)).collect();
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

fn notice(fleet: &Fleet, name: &str, bundle: &Bundle, cluster: u32) -> Option<RolloutNotice> {
    let rollout = bundle.rollout.as_ref().filter(|rollout| rollout.moved.contains(cluster))?;
    if !bundle.is_soaking() && bundle.assignments.applied().current().contains(cluster) {
        return None;
    }
    let id = |pair: Pair| release_id(pair.variant, pair.variables);
    let runs_upgrade_hooks = bundle.goals.rolls_back_with_upgrade_hooks();
    Some(RolloutNotice {
        bundle: name.to_owned(),
        release: id(fleet.assigned(bundle, cluster)?),
        compared_with: fleet.pair_of(rollout.previous_pairs.get(&cluster).copied().flatten()).map(id),
        is_soaking: bundle.is_soaking(),
        watches_all: watches_all(bundle),
        rollback: rollout.is_rollback.then_some(Rollback {
            runs_upgrade_hooks,
            is_automatic: bundle.goals.pinned().is_none(),
            keeps_stuck_pods: bundle.declaration.keeps_stuck_pods(),
        }),
        commit: fleet.delivery().assigned_commit(bundle, cluster).unwrap_or_default().to_owned(),
    })
}
