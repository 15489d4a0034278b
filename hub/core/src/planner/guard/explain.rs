//! Tells the views which limits a held move exceeds, and what has counted towards them.

use std::cmp::Reverse;

use hub_desired::removals::{Limit, Removals, UnapprovedMove};
use hub_desired::source::catalog::Guard;

use super::{Facts, bundle_guard, fleet_allowance, recently_deleted};
use crate::state::{Bundle, ClusterId, Fleet};

/// The limits of one bundle. They do not include the fleet's.
#[must_use]
pub fn exceeded_limits(fleet: &Fleet, bundle: &Bundle, cluster: ClusterId, removals: &Removals) -> Vec<Limit> {
    let window = fleet.guard_window();
    let recently_deleted = bundle.deletions.recently_deleted(cluster, window);
    let moves = [UnapprovedMove { cluster, removals, recently_deleted }];
    bundle_guard(bundle, &Guard::default(), window).exceeded(&moves).flat_map(|(_, limits)| limits).collect()
}

/// The state of the limit that all bundles share.
#[derive(Debug)]
pub struct FleetDeletions<'a> {
    pub allowed: u64,
    /// The deletions within the guard's time window by bundle, most first.
    pub earlier: Vec<(&'a str, u64)>,
    /// The objects in all moves that the guard holds.
    pub held: u64,
}

impl<'a> FleetDeletions<'a> {
    /// It takes a pass over the fleet.
    #[must_use]
    pub fn of(fleet: &'a Fleet, facts: &dyn Facts) -> Self {
        let bundles = fleet.bundles().iter();
        let counts = bundles.map(|(name, bundle)| (name.as_str(), recently_deleted(bundle, fleet.guard_window())));
        let mut earlier: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
        earlier.sort_by_key(|(_, count)| Reverse(*count));
        let holds = fleet.bundles().values().flat_map(|bundle| bundle.deletions.held().values());
        let held = holds.map(|hold| hold.objects).sum();
        Self { allowed: fleet_allowance(fleet, &Guard::default(), facts), earlier, held }
    }
}
