//! Finds the goals that were computed from a cluster's former labels. From level 12.
//!
//! Labels and waves change at once, and goals only with the next publish. A store moves from `us` to `eu`:
//!
//! | then | its goal | |
//! |---|---|---|
//! | the labels are declared | release 2 for `us` | outdated, because nobody knows yet whether the labels matter |
//! | the publish has the same content for it | the same | valid |
//! | the publish has release 2 for `eu` | that | valid |
//! | the publish has release 3 for `eu`, and is queued | release 2 for `us` | outdated until release 3 starts |
//!
//! **Invariant:** only a rollback assigns an outdated goal.

use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Bits;
use imbl::OrdSet;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::BundleHead;
use crate::state::delivery::DeliveryHandler;
use crate::state::{Bundle, Column, Membership};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Relabels {
    /// The clusters whose labels have changed since the bundle's goal was computed.
    uncomputed: Bits,
    /// Clusters with their pairs in the goals from before such a change. `None`: a goal that lacks the cluster.
    outdated: OrdSet<(u32, Option<u32>)>,
}

impl Relabels {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.uncomputed.is_empty() && self.outdated.is_empty()
    }

    #[must_use]
    pub fn uncomputed(&self) -> &Bits {
        &self.uncomputed
    }

    pub(in crate::state::delivery) fn forget(&mut self, cluster: u32) {
        self.uncomputed.0.remove(cluster);
        self.outdated.remove(&(cluster, None));
    }

    /// The clusters for which a goal is outdated.
    #[must_use]
    pub fn outdated_in(&self, goal: &Column<u32>) -> RoaringBitmap {
        let outdated = self.outdated.iter().filter(|(cluster, pair)| goal.get(cluster) == pair.as_ref());
        outdated.map(|(cluster, _)| *cluster).collect::<RoaringBitmap>() | &self.uncomputed.0
    }
}

impl Bundle {
    /// The goals that a cluster may still be assigned.
    fn open_goals(&self) -> impl Iterator<Item = &Column<u32>> {
        let candidates = self.stage.iter().flat_map(|stage| &stage.candidates).flat_map(|one| &one.content);
        [&self.goal, &self.proven, self.wanted().0].into_iter().chain(candidates.map(|content| &content.goal))
    }

    /// Backfill then computes the earlier goals for its new labels.
    fn drop_earlier_goals_of(&mut self, cluster: u32) {
        let latest = self.latest_goal().get(&cluster).copied();
        let drop_from = |goal: &mut Column<u32>| {
            if goal.get(&cluster).copied() != latest {
                goal.remove(&cluster);
            }
        };
        drop_from(&mut self.goal);
        drop_from(&mut self.proven);
        self.queued.iter_mut().for_each(|queued| drop_from(&mut Arc::make_mut(queued).goal));
        let candidates = self.stage.iter_mut().flat_map(|stage| &mut Arc::make_mut(stage).candidates);
        candidates.flat_map(|one| &mut one.content).for_each(|content| drop_from(&mut Arc::make_mut(content).goal));
    }

    pub(in crate::state::delivery) fn tidy_relabels(&mut self) {
        if self.relabels.is_empty() {
            return;
        }
        let is_outdated = |(cluster, pair): &(u32, Option<u32>)| {
            let has_pair = |goal: &Column<u32>| goal.get(cluster) == pair.as_ref();
            !has_pair(self.latest_goal())
                && if pair.is_some() { self.open_goals().any(has_pair) } else { has_pair(&self.goal) }
        };
        self.relabels.outdated = self.relabels.outdated.iter().copied().filter(is_outdated).collect();
        // Nothing computes the goal of a bundle that Git no longer has.
        if !self.declared {
            self.relabels = Relabels::default();
        }
    }
}

impl DeliveryHandler<'_> {
    /// Call it after a command that can change labels.
    pub(in crate::state) fn record_relabels(&mut self, before: &Membership) {
        if !self.header.supports(Feature::Decisions) {
            return;
        }
        let relabelled = before.clusters().diff(self.membership.clusters()).filter_map(|change| match change {
            DiffItem::Update { old: (_, old), new: (_, new) }
                if old.is_assignable() && old.labels() != new.labels() =>
            {
                Some(new.number)
            }
            _ => None,
        });
        let relabelled: RoaringBitmap = relabelled.collect();
        for (name, bundle) in
            self.delivery.bundles.clone().iter().filter(|(_, one)| one.declared && !relabelled.is_empty())
        {
            let can_move = |cluster: &u32| {
                let assigned = bundle.assigned.get(cluster);
                let waiting = bundle.stage.iter().flat_map(|stage| stage.waiting()).flat_map(|one| &one.content);
                let mut goals =
                    [&bundle.goal, bundle.wanted().0].into_iter().chain(waiting.map(|content| &content.goal));
                goals.any(|goal| goal.get(cluster) != assigned)
            };
            let clusters: RoaringBitmap = relabelled.iter().filter(can_move).collect();
            if let Some(bundle) = self.delivery.bundles.get_mut(name).filter(|_| !clusters.is_empty()) {
                Arc::make_mut(bundle).relabels.uncomputed.0 |= clusters;
            }
        }
    }

    /// Call it after a head has been published. `before` lacks that head.
    pub(super) fn follow_relabels(&mut self, head: &BundleHead, before: &Bundle) {
        if before.relabels.uncomputed.is_empty() {
            return;
        }
        let Some(mut bundle) = self.delivery.bundles.get(&head.bundle).map(|bundle| Bundle::clone(bundle)) else {
            return;
        };
        let goal = bundle.goal.clone();
        for cluster in &before.relabels.uncomputed.0 {
            if before.latest_goal().get(&cluster) == bundle.latest_goal().get(&cluster) {
                continue;
            }
            if bundle.is_deployed_to(cluster) {
                let pairs = Vec::from_iter(before.open_goals().map(|goal| (cluster, goal.get(&cluster).copied())));
                bundle.relabels.outdated.extend(pairs);
            } else {
                bundle.drop_earlier_goals_of(cluster);
            }
        }
        bundle.relabels.uncomputed.0 -= &head.relabelled.0;
        if bundle.goal != goal {
            let digest = self.delivery.goal_digest(&bundle);
            bundle.rollout.iter_mut().for_each(|rollout| Arc::make_mut(rollout).goal = digest);
        }
        self.delivery.update_exemptions(&mut bundle);
        bundle.tidy_relabels();
        self.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
    }
}
