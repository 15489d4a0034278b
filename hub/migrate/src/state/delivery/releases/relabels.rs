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

use hub_desired::goal::Bits;
use imbl::OrdSet;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::BundleHead;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::rollouts::approvals::update_exemptions;
use crate::state::{Bundle, ClusterId, Column, Delivery, Membership, PairId};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Relabels {
    /// The clusters whose labels have changed since the bundle's goal was computed.
    uncomputed: Bits,
    /// Clusters with their pairs in the goals from before such a change. `None`: a goal that lacks the cluster.
    outdated: OrdSet<(ClusterId, Option<PairId>)>,
}

impl Relabels {
    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.uncomputed.is_empty() && self.outdated.is_empty()
    }

    pub(in crate::state::delivery) fn forget(&mut self, cluster: ClusterId) {
        self.uncomputed.0.remove(cluster);
        self.outdated.remove(&(cluster, None));
    }

    /// The clusters for which any goal is outdated.
    pub(in crate::state::delivery) fn clusters(&self) -> RoaringBitmap {
        self.outdated.iter().map(|(cluster, _)| *cluster).collect::<RoaringBitmap>() | &self.uncomputed.0
    }
}

/// The goals that a cluster may still be assigned.
fn open_goals(bundle: &Bundle) -> impl Iterator<Item = &Column<PairId>> {
    let candidates = bundle.goals.stage.iter().flat_map(|stage| &stage.candidates).flat_map(|one| &one.content);
    [&bundle.goals.in_force, &bundle.proofs.proven, bundle.goals.wanted().0]
        .into_iter()
        .chain(candidates.map(|content| &content.goal))
}

fn drop_earlier_revisions_of(delivery: &Delivery, bundle: &mut Bundle, cluster: ClusterId) {
    bundle.past.before_rename.remove(&cluster);
    let before = bundle.clone();
    let mut contents = delivery.contents_of(&before, cluster);
    contents.iter_mut().rev().skip(1).for_each(|content| *content = None);
    Arc::make_mut(&mut bundle.past.revisions).set_contents(cluster, &contents);
}

/// Backfill then computes the earlier goals for its new labels.
fn drop_earlier_goals_of(bundle: &mut Bundle, cluster: ClusterId) {
    let latest = bundle.goals.latest_goal().get(&cluster).copied();
    let drop_from = |goal: &mut Column<PairId>| {
        if goal.get(&cluster).copied() != latest {
            goal.remove(&cluster);
        }
    };
    drop_from(&mut bundle.goals.in_force);
    drop_from(&mut bundle.proofs.proven);
    bundle.goals.queued.iter_mut().for_each(|queued| drop_from(&mut Arc::make_mut(queued).goal));
    let candidates = bundle.goals.stage.iter_mut().flat_map(|stage| &mut Arc::make_mut(stage).candidates);
    candidates.flat_map(|one| &mut one.content).for_each(|content| drop_from(&mut Arc::make_mut(content).goal));
}

pub(in crate::state::delivery) fn tidy_relabels(bundle: &mut Bundle) {
    if bundle.goals.relabels.is_empty() {
        return;
    }
    let is_outdated = |(cluster, pair): &(ClusterId, Option<PairId>)| {
        let has_pair = |goal: &Column<PairId>| goal.get(cluster) == pair.as_ref();
        !has_pair(bundle.goals.latest_goal())
            && if pair.is_some() { open_goals(bundle).any(has_pair) } else { has_pair(&bundle.goals.in_force) }
    };
    bundle.goals.relabels.outdated = bundle.goals.relabels.outdated.iter().copied().filter(is_outdated).collect();
    // Nothing computes the goal of a bundle that Git no longer has.
    if !bundle.declaration.declared {
        bundle.goals.relabels = Relabels::default();
    }
}

/// Call it after a command that can change labels.
pub(in crate::state::delivery) fn record_relabels(handler: &mut DeliveryHandler<'_>, before: &Membership) {
    let relabelled = before.clusters().diff(handler.membership.clusters()).filter_map(|change| match change {
        DiffItem::Update { old: (_, old), new: (_, new) } if old.is_assignable() && old.labels() != new.labels() => {
            Some(new.number)
        }
        _ => None,
    });
    let relabelled: RoaringBitmap = relabelled.collect();
    for (name, bundle) in
        handler.delivery.bundles.clone().iter().filter(|(_, one)| one.declaration.declared && !relabelled.is_empty())
    {
        let can_move = |cluster: &ClusterId| {
            let assigned = bundle.assignments.pairs.get(cluster);
            let waiting = bundle.goals.stage.iter().flat_map(|stage| stage.waiting()).flat_map(|one| &one.content);
            let mut goals = [&bundle.goals.in_force, bundle.goals.wanted().0]
                .into_iter()
                .chain(waiting.map(|content| &content.goal));
            goals.any(|goal| goal.get(cluster) != assigned)
        };
        let clusters: RoaringBitmap = relabelled.iter().filter(can_move).collect();
        if let Some(bundle) = handler.delivery.bundles.get_mut(name).filter(|_| !clusters.is_empty()) {
            Arc::make_mut(bundle).goals.relabels.uncomputed.0 |= clusters;
        }
    }
}

/// Call it after a head has been published. `before` lacks that head.
pub(super) fn follow_relabels(handler: &mut DeliveryHandler<'_>, head: &BundleHead, before: &Bundle) {
    if before.goals.relabels.uncomputed.is_empty() {
        return;
    }
    let Some(mut bundle) = handler.delivery.bundles.get(&head.bundle).map(|bundle| Bundle::clone(bundle)) else {
        return;
    };
    let goal = bundle.goals.in_force.clone();
    for cluster in &before.goals.relabels.uncomputed.0 {
        if before.goals.latest_goal().get(&cluster) == bundle.goals.latest_goal().get(&cluster) {
            continue;
        }
        if bundle.assignments.is_deployed_to(cluster) {
            let pairs = Vec::from_iter(open_goals(before).map(|goal| (cluster, goal.get(&cluster).copied())));
            bundle.goals.relabels.outdated.extend(pairs);
            bundle.proofs.missed.0.remove(cluster);
        } else {
            drop_earlier_revisions_of(handler.delivery, &mut bundle, cluster);
            drop_earlier_goals_of(&mut bundle, cluster);
        }
    }
    bundle.goals.relabels.uncomputed.0 -= &head.relabelled.0;
    if bundle.goals.in_force != goal {
        let digest = handler.delivery.goal_digest(&bundle);
        bundle.rollout.iter_mut().for_each(|rollout| Arc::make_mut(rollout).goal = digest);
    }
    update_exemptions(handler.delivery, &mut bundle);
    tidy_relabels(&mut bundle);
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
}
