//! Finds rollouts that wait in a cycle for their own queued goal.
//!
//! A rollout has no deadline while it waits for a dependency or a transfer, and a queued goal starts only when the
//! rollout ends. If the awaited bundle in turn needs that goal, directly or through others, neither ever moves. The
//! usual cause is an object that Git declared in two bundles, with the fix queued behind the rollout.

use std::collections::BTreeSet;

use proto_model::variant::Until;
use proto_model::{Digest, Sync};
use roaring::RoaringBitmap;

use super::guard::{Facts, QueuedTransfers};
use super::{PendingTransfers, dependencies, pending_transfers};
use crate::state::rollout::State;
use crate::state::{Bundle, Fleet};

#[derive(Debug)]
pub(crate) struct Deadlock<'a> {
    /// The bundle whose rollout waits.
    pub(crate) bundle: &'a str,
    /// The bundle in the cycle that needs the queued goal of `bundle`.
    pub(crate) needed_by: &'a str,
}

/// The rollouts that a cycle runs through, in the order of their names.
pub(crate) fn find<'a>(fleet: &'a Fleet, facts: &dyn Facts) -> Vec<Deadlock<'a>> {
    let stalled = fleet.bundles().iter().filter_map(|(name, bundle)| Some((name, stalled_clusters(fleet, bundle)?)));
    let stalled: Vec<_> = stalled.collect();
    if stalled.is_empty() || fleet.recovery().is_some() {
        return Vec::new();
    }
    let mut queued = QueuedTransfers::default();
    queued.update(fleet, facts);
    let mut graph = WaitGraph { fleet, facts, transfers: pending_transfers(fleet, facts), queued };
    let cycles = stalled
        .into_iter()
        .filter_map(|(bundle, clusters)| Some(Deadlock { bundle, needed_by: graph.close_cycle(bundle, &clusters)? }));
    cycles.collect()
}

/// The clusters that a rollout waits for, if no deadline will end that wait and a queued goal could take over.
fn stalled_clusters(fleet: &Fleet, bundle: &Bundle) -> Option<RoaringBitmap> {
    let rollout = bundle.rollout.as_deref()?;
    // A later stage has no queue. Its next candidate waits for the rollout in the same way.
    let candidate = || {
        let is_free = !bundle.is_held_back() && !rollout.is_awaiting_approval();
        Some(&fleet.delivery().next_candidate(bundle).filter(|_| is_free)?.content.as_ref()?.goal)
    };
    let next = bundle.goals.queued().as_ref().map(|queued| &queued.goal).or_else(candidate)?;
    let is_idle = rollout.state == State::Running && rollout.in_flight() <= rollout.blocked.0.len();
    // A rejected goal would not start, and a rollback that is cut short for it would leave the failed content in place.
    if !is_idle || bundle.goals.stale() || bundle.goals.pinned().is_some() || fleet.delivery().is_rejected(bundle, next)
    {
        return None;
    }
    let members = (&rollout.members.0 - &rollout.skipped.0) - &rollout.deferred.0;
    let pending: RoaringBitmap = members.iter().filter(|cluster| !bundle.has_goal(*cluster)).collect();
    Some(pending | &rollout.blocked.0).filter(|clusters| !clusters.is_empty())
}

/// In a later stage, the commits that await promotion count as queued.
fn lacks_only_queued_goal(bundle: &Bundle, cluster: u32) -> bool {
    bundle.has_goal(cluster) && bundle.goals.latest_goal().get(&cluster) != bundle.goal().get(&cluster)
}

/// Which bundles wait for which. Apart from the first step of a path it ignores in which cluster they do, so it can
/// show a cycle that would resolve itself. The cost is a rollout that is superseded early.
struct WaitGraph<'a, 'f> {
    fleet: &'a Fleet,
    facts: &'f dyn Facts,
    transfers: PendingTransfers<'a>,
    queued: QueuedTransfers,
}

impl<'a> WaitGraph<'a, '_> {
    /// Follows the waits of `start` in `clusters` to a bundle that needs the queued goal of `start`.
    fn close_cycle(&mut self, start: &'a str, clusters: &RoaringBitmap) -> Option<&'a str> {
        let fleet = self.fleet;
        let everywhere: RoaringBitmap = fleet.names().keys().copied().collect();
        let (mut open, mut seen) = (vec![(start, clusters)], BTreeSet::from([start]));
        while let Some((name, clusters)) = open.pop() {
            let Some(bundle) = fleet.bundles().get(name) else { continue };
            let mut awaited = self.awaited_queued_goals(name, bundle, clusters);
            if awaited.iter().any(|other| other == start) {
                return Some(name);
            }
            awaited.extend(self.awaited_bundles(name, bundle, clusters));
            let awaited = awaited.iter().filter_map(|other| Some(fleet.bundles().get_key_value(other)?.0.as_str()));
            open.extend(awaited.filter(|other| seen.insert(other)).map(|other| (other, &everywhere)));
        }
        None
    }

    /// Bundles whose queued goal this one must move together with or wait for, that own an object which it failed to apply, or
    /// that hold it by failing in clusters which their queued goal changes.
    fn awaited_queued_goals(&mut self, name: &str, bundle: &Bundle, clusters: &RoaringBitmap) -> Vec<String> {
        let transfers = self.queued.awaited(self.fleet, self.facts, name, bundle).into_iter();
        let transfers = transfers.filter(|(_, there)| !there.is_disjoint(clusters)).map(|(other, _)| other);
        let failed = bundle.reports.apply_failed() & clusters;
        let due = bundle.rollout.as_ref().map(|rollout| &rollout.members.0 & clusters).unwrap_or_default();
        let at_sites = dependencies::site_waits(self.fleet, name, bundle).into_iter();
        let at_sites = at_sites.map(|(on, there)| (on.bundle, there & &due));
        let current = self.current_dependencies(bundle, &due).into_iter().filter_map(|other| {
            let behind = dependencies::behind(self.fleet, name, bundle, &other, self.fleet.bundles().get(&other)?);
            Some((other, behind & &due))
        });
        let broken = bundle.findings().iter().filter(|one| one.effect.is_unresolved() && one.bundle != name);
        let broken = broken.map(|finding| (finding.bundle.clone(), &finding.clusters.0 & clusters));
        let outdated = at_sites.chain(current).chain(broken).filter(|(other, there)| {
            let other = self.fleet.bundles().get(other);
            other.is_some_and(|other| there.iter().any(|cluster| lacks_only_queued_goal(other, cluster)))
        });
        transfers
            .chain(outdated.map(|(other, _)| other))
            .chain(self.queued.releasing(self.fleet, self.facts, (name, bundle), &failed).map(str::to_owned))
            .collect()
    }

    /// The other side of each pending transfer, and the dependencies that may be unmet.
    fn awaited_bundles(&self, name: &str, bundle: &Bundle, clusters: &RoaringBitmap) -> BTreeSet<String> {
        let links = self.transfers.iter().filter(|(cluster, _)| clusters.contains(**cluster)).flat_map(|(_, all)| all);
        let both_ways = links.flat_map(|(one, two)| [(*one, *two), (*two, *one)]);
        let partners: BTreeSet<&str> = both_ways.filter(|(one, _)| *one == name).map(|(_, two)| two).collect();
        let mut waiting = bundle.reports.with_sync(Sync::Waiting).into_owned();
        waiting.extend(bundle.rollout.iter().flat_map(|rollout| &rollout.blocked.0));
        let variants: BTreeSet<Digest> =
            (waiting & clusters).iter().filter_map(|at| Some(self.fleet.assigned(bundle, at)?.variant)).collect();
        let dependencies = variants.iter().filter_map(|variant| self.facts.depends_on(variant)).flatten();
        let at_sites = dependencies::site_waits(self.fleet, name, bundle)
            .into_iter()
            .filter(|(_, there)| !there.is_disjoint(clusters));
        let dependencies = dependencies.map(|on| on.bundle).chain(at_sites.map(|(on, _)| on.bundle));
        let dependencies = dependencies.chain(self.current_dependencies(bundle, clusters));
        partners.into_iter().map(str::to_owned).chain(dependencies).collect()
    }

    /// The dependencies with `until: current` of the goals that `clusters` still lack.
    fn current_dependencies(&self, bundle: &Bundle, clusters: &RoaringBitmap) -> BTreeSet<String> {
        let goals: BTreeSet<Digest> = clusters
            .iter()
            .filter(|at| !bundle.has_goal(*at))
            .filter_map(|at| Some(self.fleet.goal(bundle, at)?.variant))
            .collect();
        let dependencies = goals.iter().filter_map(|variant| self.facts.depends_on(variant)).flatten();
        dependencies.filter(|on| on.until == Until::Current).map(|on| on.bundle).collect()
    }
}
