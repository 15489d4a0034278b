//! Which approvals a rollout needs, and for which clusters.
//!
//! From level 10, an approval gates its wave and all later ones, whoever is in it. With the waves
//! `[canary (approval), rest]`:
//!
//! | commit | result |
//! |---|---|
//! | a new image for a region without a canary | waits for the approval of `canary` |
//! | a new image, and the only canary loses its label | `rest` waits for the approval of `canary` |
//! | a new store, which gets what its peers run | the store is *exempt*, so the approval is *waived* |

use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::Approval;
use hub_desired::waves::WaveGroup;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, Delivery};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApprovalScope {
    /// Clusters for which the goal is nothing new: they install or catch up with the proven revision, or leave for
    /// another stage. They need no approval, and prove nothing.
    pub exempt: Bits,
    /// Whether no cluster of the current group or a later one needs the missing approval.
    pub is_waived: bool,
    /// Whether an operator asked for the commit after Git had reverted it.
    pub ignores_revert: bool,
}

impl Rollout {
    /// The first wave whose approval the clusters of a group lack.
    #[must_use]
    pub fn missing_approval(&self, group: &WaveGroup) -> Option<u32> {
        let first = if self.approval_scope.is_some() { 0 } else { group.wave };
        (first..=group.wave).find(|index| {
            let wave = self.policy.waves.get(*index as usize);
            let is_required = wave.is_some_and(|wave| wave.approval == Approval::Required) && !self.is_rollback;
            is_required && !self.approved.contains_key(index)
        })
    }

    /// Whether the rollout stops at this group until an operator approves.
    #[must_use]
    pub fn needs_approval(&self, group: &WaveGroup) -> bool {
        !self.is_approval_waived() && self.missing_approval(group).is_some()
    }

    /// Whether the current group waits for approval.
    #[must_use]
    pub fn is_awaiting_approval(&self) -> bool {
        self.current.as_ref().is_some_and(|group| self.needs_approval(group))
    }

    pub(super) fn is_approval_waived(&self) -> bool {
        self.approval_scope.as_ref().is_some_and(|scope| scope.is_waived)
    }

    /// Those of `clusters` that are not exempt.
    pub fn without_exempt(&self, clusters: &RoaringBitmap) -> RoaringBitmap {
        self.approval_scope.as_ref().map_or_else(|| clusters.clone(), |scope| clusters - &scope.exempt.0)
    }

    /// Approves a wave. One that has been reached may be waiting for the approval of an empty wave before it.
    pub(in crate::state::delivery) fn approve(&mut self, wave: u32, by: Attribution) {
        let is_reached = self.state == State::Done || self.current.as_ref().is_some_and(|group| wave <= group.wave);
        let awaited = self.missing_approval(&WaveGroup { wave, group: String::new() }).filter(|_| is_reached);
        self.approved.insert(awaited.unwrap_or(wave), by);
    }

    /// The approval to show for a wave: its own, or that of an empty wave just before it.
    pub fn approval_of(&self, wave: u32) -> Option<&Attribution> {
        let earlier = self.entered.iter().map(|(group, _)| group.wave).filter(|earlier| *earlier < wave).max();
        let has_begun = self.approval_scope.is_some() && self.entered.iter().any(|(group, _)| group.wave == wave);
        let first = if has_begun { earlier.map_or(0, |earlier| earlier + 1) } else { wave };
        self.approved.range(first..=wave).next_back().map(|(_, by)| by)
    }
}

impl Bundle {
    /// Whether a new cluster gets, or has got, an earlier revision first, because the goal is still being rolled out.
    pub(crate) fn starts_with_proven(&self, cluster: u32) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            let is_exempt = rollout.approval_scope.as_ref().is_some_and(|scope| scope.exempt.contains(cluster));
            let is_pending = rollout.state != State::Done && !rollout.is_rollback && !is_exempt;
            is_pending && !self.proven.is_empty() && self.goal.contains_key(&cluster)
        })
    }
}

impl Delivery {
    /// Call it after the goal or the proven revision of a bundle has changed.
    pub(in crate::state::delivery) fn update_exemptions(&self, bundle: &mut Bundle) {
        let Some(rollout) = bundle.rollout.as_deref().filter(|rollout| !rollout.is_rollback) else { return };
        let Some(scope) = &rollout.approval_scope else { return };
        let off_goal: RoaringBitmap = bundle.goal.changed_keys(&bundle.assigned).collect();
        let mut exempt = &scope.exempt.0 - &off_goal;
        let new = off_goal.iter().filter(|cluster| !bundle.assigned.contains_key(cluster)).collect();
        for (cluster, pair) in self.first_installs(bundle, &new) {
            exempt.extend((self.goal(bundle, cluster) == Some(pair)).then_some(cluster));
        }
        // A finished rollout has made its own goal the proven one.
        let behind = if rollout.state == State::Done { &scope.exempt.0 } else { &bundle.missed.0 };
        let is_proven =
            |cluster: &u32| bundle.proven.get(cluster).is_some_and(|pair| bundle.goal.get(cluster) == Some(pair));
        exempt.extend((&off_goal & behind).iter().filter(is_proven));
        exempt |= &off_goal & &bundle.other_stages.0;
        if exempt != scope.exempt.0 {
            let approval_scope = Some(ApprovalScope { exempt: Bits(exempt), ..scope.clone() });
            bundle.rollout = Some(Arc::new(Rollout { approval_scope, ..rollout.clone() }));
        }
    }
}
