//! Groups a bundle's clusters by the waves of a policy, and chooses the stand-ins of waves with `take`.

use hub_desired::source::catalog::spec::{Offline, RolloutPolicySpec};
use hub_desired::waves::{GroupMembers, Preferences, WaveIndex, WaveMembers};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;

use crate::state::rollout::Rollout;
use crate::state::{Bundle, Cluster, Fleet};

/// A [`WaveIndex`] that follows the Fleet's clusters.
#[derive(Clone, Debug, Default)]
pub struct FleetWaves {
    seen: OrdMap<String, Cluster>,
    index: WaveIndex,
}

impl FleetWaves {
    /// Returns whether a known cluster has other labels or is gone.
    pub fn update(&mut self, fleet: &Fleet) -> bool {
        let before = std::mem::replace(&mut self.seen, fleet.clusters().clone());
        let mut has_changed = false;
        for change in before.diff(fleet.clusters()) {
            let (name, old, new) = match change {
                DiffItem::Add(name, new) => (name, None, Some(new)),
                DiffItem::Update { old: (_, old), new: (_, new) } if labels(old) == labels(new) => continue,
                DiffItem::Update { old: (name, old), new: (_, new) } => (name, Some(old), Some(new)),
                DiffItem::Remove(name, old) => (name, Some(old), None),
            };
            has_changed |= old.is_some();
            old.into_iter().for_each(|old| self.index.remove(old.number, name, &old.labels()));
            new.into_iter().for_each(|new| self.index.insert(new.number, name, &new.labels()));
        }
        has_changed
    }

    #[must_use]
    pub fn groups(&self, clusters: &RoaringBitmap, policy: &RolloutPolicySpec, choice: &TakeChoice) -> GroupMembers {
        self.index.groups(policy, clusters, &choice.0)
    }

    /// By wave, one cluster of each covered kind that has no canary and no stand-in. `unenrolled` clusters depend on none.
    pub(super) fn absent_canaries(
        &self,
        rollout: &Rollout,
        waves: &WaveMembers,
        TakeChoice(choice): &TakeChoice,
        unenrolled: &RoaringBitmap,
    ) -> WaveMembers {
        // Skipping one cluster of a kind lets the wave go on without that kind.
        let absent = &choice.deferred - &rollout.skipped.0;
        let mut found = WaveMembers::new();
        if absent.is_empty() {
            return found;
        }
        let mut remaining = &choice.changing - unenrolled;
        for (index, members) in waves {
            if let Some(wave) = rollout.policy.waves.get(*index as usize) {
                found.insert(*index, self.index.absent_canaries(wave, &choice.changed_overrides, &remaining, &absent));
            }
            remaining -= members;
        }
        found
    }
}

fn labels(cluster: &Cluster) -> impl PartialEq + '_ {
    (cluster.number, &cluster.declared, &cluster.token_labels)
}

/// Groups the clusters that have or should have a bundle by the waves of a policy.
#[must_use]
pub fn wave_groups(fleet: &Fleet, bundle: &Bundle, policy: &RolloutPolicySpec) -> GroupMembers {
    let targeted = bundle.goal().key_set();
    let clusters = bundle.assigned().key_set() | &targeted;
    let TakeChoice(preferences) = TakeChoice::new(bundle, &bundle.goal().changed_set(bundle.assigned()), &targeted);
    let keys = preferences.label_keys(policy);
    let mut index = WaveIndex::default();
    for (name, cluster) in fleet.with_numbers(&clusters) {
        index.insert(cluster.number, name, keys.iter().filter_map(|key| Some((*key, cluster.label(key)?))));
    }
    index.groups(policy, &clusters, &preferences)
}

/// The inputs that select the clusters of waves with `take`. Updating a cluster does not change the choice.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TakeChoice(Preferences);

impl TakeChoice {
    pub fn new(bundle: &Bundle, off_goal: &RoaringBitmap, targeted: &RoaringBitmap) -> Self {
        let has_take = |rollout: &&Rollout| rollout.policy.waves.iter().any(|wave| wave.take.is_some());
        let Some(rollout) = bundle.rollout.as_deref().filter(has_take) else { return Self::default() };
        Self(Preferences {
            changing: rollout.without_exempt(&((off_goal | &rollout.moved.0) & targeted)),
            deferred: kept_from_release(bundle, rollout, off_goal),
            changed_overrides: rollout.changed_overrides.clone(),
            canaries: rollout.canaries.iter().map(|(wave, clusters)| (*wave, clusters.0.clone())).collect(),
        })
    }
}

/// The clusters that need a stand-in as canaries, because something keeps the release from them.
fn kept_from_release(bundle: &Bundle, rollout: &Rollout, off_goal: &RoaringBitmap) -> RoaringBitmap {
    let mut kept = &rollout.deferred.0 | (&rollout.skipped.0 - &rollout.passed.0);
    if rollout.is_rollback {
        return kept;
    }
    kept |= bundle.frozen_clusters() & off_goal;
    if rollout.policy.offline != Offline::Wait && !rollout.skips_gates() {
        kept |= &rollout.prepulls.late.0;
    }
    kept
}
