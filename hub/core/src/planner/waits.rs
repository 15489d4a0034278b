//! The reasons to wait that lie outside one bundle's decision table: the goal from Git is not in force yet, or the other
//! side of a transfer has not moved.

use roaring::RoaringBitmap;

use super::guard::{self, Facts, RemovalCache};
use super::handover::{PendingTransfers, connected, is_step_back};
use crate::state::{Bundle, ClusterId, Fleet};

/// Why a bundle's queued goal does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueWait<'a> {
    Pin,
    /// The bundle goes back together with this one.
    FollowedRollback(&'a str),
    Rollback,
    Rollout,
}

/// `None` if no goal is queued.
#[must_use]
pub fn in_queue(bundle: &Bundle) -> Option<QueueWait<'_>> {
    let rollout = bundle.rollout.as_ref().filter(|_| bundle.goals.queued().is_some())?;
    Some(match bundle.followed_rollback() {
        _ if bundle.goals.pinned().is_some() => QueueWait::Pin,
        Some(leader) => QueueWait::FollowedRollback(leader),
        None if rollout.is_rollback => QueueWait::Rollback,
        None => QueueWait::Rollout,
    })
}

/// Whether a cluster has all that was promoted, and Git has more.
#[must_use]
pub fn for_promotion(bundle: &Bundle, cluster: ClusterId) -> bool {
    let assigned = || bundle.assigned().get(&cluster);
    bundle.goals.promoted_from().is_some()
        && bundle.has_goal(cluster)
        && bundle.goals.wanted().0.get(&cluster) == assigned()
        && bundle.goals.latest_goal().get(&cluster) != assigned()
}

/// Why a bundle cannot give its objects up yet.
#[derive(Debug, PartialEq, Eq)]
pub enum OutgoingWait {
    /// This bundle may take them over, and is not rendered for the cluster.
    Rendering(String),
    NewOwner {
        bundle: String,
        objects: usize,
        other_owners: usize,
    },
}

pub fn to_give(
    fleet: &Fleet,
    facts: &dyn Facts,
    name: &str,
    bundle: &Bundle,
    cluster: ClusterId,
) -> Option<OutgoingWait> {
    if bundle.has_goal(cluster) || guard::keeps_assignment(fleet, facts, (name, bundle), cluster) {
        return None;
    }
    let removals = guard::removals_for(fleet, (name, bundle), cluster, facts)?;
    if let Some(other) = guard::awaited_rendering(fleet, facts, (name, bundle), cluster, &removals) {
        return Some(OutgoingWait::Rendering(other.to_owned()));
    }
    let owner = removals.pending_owners.first()?;
    Some(OutgoingWait::NewOwner {
        bundle: owner.clone(),
        objects: removals.transferred.get(owner).map_or(0, Vec::len),
        other_owners: removals.pending_owners.len() - 1,
    })
}

/// Why a bundle cannot take objects over yet.
#[derive(Debug, PartialEq, Eq)]
pub enum IncomingWait<'a> {
    /// Its goal predates the commit that moves them.
    NewerGoal,
    OldOwner(&'a str),
}

pub fn to_take<'a>(
    fleet: &'a Fleet,
    facts: &dyn Facts,
    name: &str,
    bundle: &Bundle,
    cluster: ClusterId,
) -> Option<IncomingWait<'a>> {
    let mut cache = RemovalCache::new(fleet, facts);
    let (owner, old) = fleet.bundles().iter().find(|(owner, old)| {
        if old.has_goal(cluster) || cache.removes_objects(old, cluster) != Some(true) {
            return false;
        }
        let removals = guard::removals_for(fleet, (owner.as_str(), old), cluster, facts);
        removals.is_some_and(|removals| removals.pending_owners.contains(name))
    })?;
    Some(if is_step_back(fleet, old, name, bundle, cluster) {
        IncomingWait::NewerGoal
    } else {
        IncomingWait::OldOwner(owner)
    })
}

/// The bundle for which a group keeps the slots that `cluster` could otherwise have.
///
/// Slots go to a group's members in order. A member in which objects move keeps its slot while the other bundle is busy.
#[must_use]
pub fn slots_kept_for<'a>(
    fleet: &Fleet,
    transfers: &PendingTransfers<'a>,
    name: &'a str,
    members: &RoaringBitmap,
    slots: u64,
    cluster: ClusterId,
) -> Option<&'a str> {
    let rollout_of = |bundle: &str| fleet.bundles().get(bundle)?.rollout.as_deref();
    let rollout = rollout_of(name).filter(|rollout| !rollout.deferred.contains(cluster))?;
    let free = usize::try_from(slots.checked_sub(rollout.busy_slots())?).ok()?;
    let is_busy = |other: &&str| *other != name && rollout_of(other).is_some_and(|other| other.in_flight() > 0);
    let is_due = |earlier: ClusterId| {
        (members.contains(earlier) || rollout.members.contains(earlier)) && !rollout.deferred.contains(earlier)
    };
    // A first installation gets only the slots that the current wave leaves, in whichever wave it is.
    let is_new = !fleet.bundles().get(name)?.assigned().contains_key(&cluster);
    let earlier =
        transfers.range(..if is_new { ClusterId::MAX } else { cluster }).filter(|(earlier, _)| is_due(**earlier));
    earlier.filter_map(|(_, links)| connected(links, name).into_iter().find(is_busy)).nth(free.checked_sub(1)?)
}
