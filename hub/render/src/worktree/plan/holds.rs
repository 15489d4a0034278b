//! Predicts the holds of the deletion guard. It does not know the deletions of the last 24 hours.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::removals::{BundleGuard, Limit, Removals, UnapprovedMove, fleet_allowance};
use hub_desired::source::catalog::Guard;
use roaring::RoaringBitmap;

use super::{BundleComparison, Worktree};

const UNRENDERED: &str = "a bundle that is not rendered may now declare the objects";

/// Deletions that would need an operator's approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuardHold {
    /// The bundle's full name.
    pub bundle: String,
    pub clusters: Vec<String>,
    /// The largest number of objects deleted from one of the clusters.
    pub objects: usize,
    /// Whether the clusters would lose all objects of the bundle.
    pub empties: bool,
    /// A sentence for each limit that the change exceeds.
    pub limits: Vec<String>,
}

/// The deletions of one bundle in one cluster.
struct Loss {
    bundle: String,
    cluster: String,
    removals: Arc<Removals>,
    limits: Vec<String>,
}

#[derive(Default)]
pub(super) struct Holds(Vec<Loss>);

impl Holds {
    /// Like the hub, this uses the guard settings from before the change.
    pub(super) fn add(&mut self, compared: &BundleComparison<'_>, losses: &BTreeMap<&str, Arc<Removals>>) {
        let BundleComparison { before, after, bundle, gap, .. } = *compared;
        let Some(goal) = before.goals.bundles.get(bundle) else { return };
        let losing = before.clusters.iter().filter_map(|cluster| Some((cluster, losses.get(&*cluster.name)?)));
        let losing: Vec<_> = losing.filter(|(_, removals)| !removals.is_empty()).collect();
        let moves = losing.iter().map(|(cluster, removals)| UnapprovedMove {
            cluster: cluster.number,
            removals,
            recently_deleted: 0,
        });
        let moves: Vec<_> = moves.collect();
        let hub = Guard::default();
        let clusters = goal.clusters().len();
        let guard = BundleGuard { own: &goal.guard, hub: &hub, clusters, recently_emptied: 0, is_rolling_back: false };
        let exceeded: BTreeMap<u32, Vec<Limit>> = guard.exceeded(&moves).collect();
        let open = after.clusters.iter().filter(|cluster| gap.is_some_and(|gap| gap.clusters.contains(cluster.number)));
        let open = std::collections::BTreeSet::from_iter(open.map(|cluster| &cluster.name));
        for (cluster, removals) in &losing {
            let mut limits = Vec::from_iter(exceeded.get(&cluster.number).into_iter().flatten().map(Limit::to_string));
            if open.contains(&cluster.name) && removals.may_delete_wanted() {
                limits.push(UNRENDERED.into());
            }
            let (bundle, cluster) = (bundle.to_owned(), cluster.name.clone());
            self.0.push(Loss { bundle, cluster, removals: Arc::clone(removals), limits });
        }
    }

    /// Adds the limit that all bundles share. Held deletions do not count towards it, because they need an approval.
    pub(super) fn finish(mut self, before: &Worktree) -> Vec<GuardHold> {
        let counts = |loss: &Loss| loss.limits.is_empty() && loss.removals.counted > 0;
        let now: u64 = self.0.iter().filter(|loss| counts(loss)).map(|loss| loss.removals.counted).sum();
        if now > 0 {
            let allowed = allowance(before);
            for loss in self.0.iter_mut().filter(|loss| now > allowed && counts(loss)) {
                loss.limits.push(Limit::FleetObjects { allowed, now, earlier: 0 }.to_string());
            }
        }
        let mut holds = BTreeMap::new();
        for Loss { bundle, cluster, removals, limits } in self.0.into_iter().filter(|loss| !loss.limits.is_empty()) {
            let empties = removals.empties;
            let hold = holds.entry((bundle.clone(), empties, limits.clone())).or_insert(GuardHold {
                bundle,
                clusters: Vec::new(),
                objects: 0,
                empties,
                limits,
            });
            hold.clusters.push(cluster);
            hold.objects = hold.objects.max(removals.objects.len());
        }
        holds.into_values().collect()
    }
}

fn allowance(tree: &Worktree) -> u64 {
    let mut objects = 0;
    let mut clusters = RoaringBitmap::new();
    for (bundle, goal) in &tree.goals.bundles {
        for (content, numbers) in &goal.pairs {
            let Some(rendered) = tree.rendered(bundle, &content.variant) else { continue };
            let count = if rendered.meta.ansible.is_some() { 1 } else { rendered.meta.objects.len() as u64 };
            objects += count * numbers.len();
            clusters |= numbers;
        }
    }
    fleet_allowance(&Guard::default(), objects, clusters.len())
}
