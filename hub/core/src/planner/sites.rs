//! Orders bundles across the spokes of a site, that is, the clusters with one value of a label.
//!
//! **Invariant:** a wave waits for a cluster here only while the dependency's own rollout would wait for that site.
//! Otherwise one store that is offline would stop the dependent bundle in the whole fleet.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Health;
use roaring::RoaringBitmap;

use super::bundle_plan::BundlePlan;
use crate::state::command::SiteDependency;
use crate::state::rollout::State;
use crate::state::{Bundle, Fleet};

/// The clusters that wait for each dependency.
pub(crate) type SiteWaits = BTreeMap<SiteDependency, RoaringBitmap>;

/// The clusters that may not be assigned the bundle's goal yet.
pub(crate) fn waits(fleet: &Fleet, bundle: &Bundle) -> SiteWaits {
    let mut found = SiteWaits::new();
    for (dependency, other) in dependencies(fleet, bundle) {
        let waiting = at_sites_of(fleet, dependency, &unready(fleet, dependency, other), &updates(bundle));
        if !waiting.is_empty() {
            found.insert(dependency.clone(), waiting);
        }
    }
    found
}

/// Keeps waiting clusters from moving. Those whose site is left behind count as suspended, and catch up later.
pub(super) fn hold(fleet: &Fleet, offline: &RoaringBitmap, plan: &mut BundlePlan<'_>) {
    for (dependency, other) in dependencies(fleet, plan.bundle) {
        let (unready, updates) = (unready(fleet, dependency, other), updates(plan.bundle) & &plan.eligible);
        let left_behind = left_behind(fleet, dependency, other, offline, &unready);
        plan.eligible -= at_sites_of(fleet, dependency, &left_behind, &updates);
        plan.awaiting_transfer |= at_sites_of(fleet, dependency, &unready, &updates) & &plan.eligible;
    }
}

/// A rollback never waits, because it may be the remedy for a failed dependency.
fn dependencies<'a>(fleet: &'a Fleet, bundle: &'a Bundle) -> impl Iterator<Item = (&'a SiteDependency, &'a Bundle)> {
    let all = bundle.site_dependencies.iter().filter(|_| !bundle.is_rolling_back() && !bundle.is_at_goal());
    all.filter_map(|dependency| Some((dependency, &**fleet.bundles.get(&dependency.bundle)?)))
}

/// Clusters that would get new content. A removal needs no dependency.
fn updates(bundle: &Bundle) -> RoaringBitmap {
    let changed = bundle.goal.iter().filter(|(cluster, pair)| bundle.assigned.get(cluster) != Some(*pair));
    changed.map(|(cluster, _)| *cluster).collect()
}

/// Clusters that should run the dependency and are not Applied and Healthy on its content from Git. A spoke of the wrong
/// kind never will be, and may be the very cluster that waits.
fn unready(fleet: &Fleet, dependency: &SiteDependency, other: &Bundle) -> RoaringBitmap {
    let settled = other.settled();
    let is_ready = |cluster: u32, pair: &u32| settled.contains(cluster) && other.assigned.get(&cluster) == Some(pair);
    let can_run = |cluster: &u32| {
        let known = fleet.by_number(*cluster).map(|(_, known)| known.reported_backend());
        known.is_some_and(|backend| backend.is_none_or(|backend| backend == dependency.backend))
    };
    let behind = other.wanted().0.iter().filter(|(cluster, pair)| !is_ready(**cluster, pair));
    behind.map(|(cluster, _)| *cluster).filter(can_run).collect()
}

/// The unready clusters that the dependency's rollout goes on without.
fn left_behind(
    fleet: &Fleet,
    dependency: &SiteDependency,
    other: &Bundle,
    offline: &RoaringBitmap,
    unready: &RoaringBitmap,
) -> RoaringBitmap {
    let tolerated = match other.rollout.as_deref() {
        None => other.apply_failed() | &*other.with_health(Health::Degraded),
        Some(rollout) if rollout.is_rollback || !matches!(rollout.state, State::Running | State::Done) => {
            RoaringBitmap::new()
        }
        Some(rollout) => (&rollout.failed.0 | &rollout.skipped.0) | &rollout.deferred.0,
    };
    let mut found = unready & (tolerated | offline | &other.suspended.0);
    let suspended = fleet.suspensions.keys().filter(|name| fleet.suspension(name, &dependency.bundle).is_some());
    found.extend(
        suspended.filter_map(|name| Some(fleet.clusters.get(name)?.number)).filter(|one| unready.contains(*one)),
    );
    found
}

/// Those of `clusters` that share a site with one of `peers`. A cluster without the label belongs to no site.
fn at_sites_of(
    fleet: &Fleet,
    dependency: &SiteDependency,
    peers: &RoaringBitmap,
    clusters: &RoaringBitmap,
) -> RoaringBitmap {
    let site = |cluster: u32| fleet.by_number(cluster)?.1.label(&dependency.label);
    let sites: BTreeSet<&String> = peers.iter().filter_map(site).collect();
    if sites.is_empty() {
        return RoaringBitmap::new();
    }
    clusters.iter().filter(|cluster| site(*cluster).is_some_and(|site| sites.contains(site))).collect()
}
