//! Decides which moves of one bundle delete too much to go ahead without an operator's approval.

use std::collections::BTreeSet;

use super::Removals;
use crate::source::catalog::Guard;

/// The deletion limits that apply to one bundle, and its state as far as they depend on it.
#[derive(Clone, Copy, Debug)]
pub struct BundleGuard<'a> {
    /// The bundle's guard from before the change.
    pub own: &'a Guard,
    pub hub: &'a Guard,
    /// The number of clusters that are assigned the bundle.
    pub clusters: u64,
    /// The number of clusters that were emptied within the guard's time window.
    pub recently_emptied: u64,
    pub is_rolling_back: bool,
}

/// One cluster's move, whose deletions no operator has approved.
#[derive(Clone, Copy, Debug)]
pub struct UnapprovedMove<'a> {
    pub cluster: u32,
    pub removals: &'a Removals,
    /// The number of the bundle's objects that were deleted in the cluster within the guard's time window.
    pub recently_deleted: u64,
}

impl BundleGuard<'_> {
    /// The clusters whose move is held, either by the bundle's guard or by the hub's.
    #[must_use]
    pub fn held(&self, moves: &[UnapprovedMove<'_>]) -> BTreeSet<u32> {
        let Self { own, hub, clusters, .. } = *self;
        let emptied = moves.iter().filter(|step| step.removals.empties).count() as u64 + self.recently_emptied;
        let allowed = own.emptied_allowed(clusters).min(hub.emptied_allowed(clusters));
        let mut held = BTreeSet::new();
        for &UnapprovedMove { cluster, removals, recently_deleted } in moves {
            let objects = own.deletions_allowed(removals.before).min(hub.deletions_allowed(removals.before));
            let too_many = removals.counted > 0 && recently_deleted + removals.counted > objects;
            let too_empty = removals.empties && emptied > allowed;
            // A rollback restores a release that ran without the workload, so no mistake in Git is behind it.
            let stops_running = removals.is_last_workload && !self.is_rolling_back;
            if too_many || too_empty || stops_running || removals.is_protected(own) || removals.is_protected(hub) {
                held.insert(cluster);
            }
        }
        held
    }
}
