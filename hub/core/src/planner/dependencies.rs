//! Orders bundles by `dependsOn`, where a spoke cannot: it knows neither other spokes nor content that it was not sent.
//!
//! Example: one commit changes `db` and `web`, which depends on `db` with `until: current`. While `db` awaits an approval
//! or a promotion, its spoke finds the old `db` current, so the hub holds `web`. Later commits to `db` do not hold it.
//! With `sameLabel`, the hub also waits for `db` to be healthy at the *site*: the clusters with one value of that label.
//! With any `until`, the two parts of that commit stay together: `web` enters no later wave ahead of `db`.
//!
//! **Invariant:** a wave waits for a cluster here only while the dependency's own rollout would wait for it.
//! Otherwise one store that is offline would stop the dependent bundle in the whole fleet.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::SiteDependency;
use proto_model::Health;
use roaring::RoaringBitmap;

use super::decision::{Holds, Reason};
use super::guard::{Facts, RemovalCache};
use super::holds::{Subject, own_holds, suspended_at_hub};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Fleet, is_same_source};

/// The clusters that wait for one dependency.
#[derive(Debug)]
pub struct DependencyWait {
    pub bundle: String,
    /// Set for `sameLabel`.
    pub site_label: Option<String>,
    /// Set if they wait for the dependency's part of this commit.
    pub shared_commit: Option<String>,
    pub clusters: RoaringBitmap,
}

/// The clusters that wait for each dependency with `sameLabel`.
pub type SiteWaits = BTreeMap<SiteDependency, RoaringBitmap>;

/// For a whole bundle, without an index.
pub fn site_waits(fleet: &Fleet, name: &str, bundle: &Bundle) -> SiteWaits {
    let mut found = SiteWaits::new();
    for (dependency, other) in site_dependencies(fleet, bundle) {
        let updates =
            bundle.goal().changed_keys(bundle.assigned()).filter(|cluster| bundle.goal().contains_key(cluster));
        let behind = behind(fleet, name, bundle, &dependency.bundle, other);
        let waiting = at_sites_of(fleet, dependency, &unready(fleet, dependency, other, behind), &updates.collect());
        if !waiting.is_empty() {
            found.insert(dependency.clone(), waiting);
        }
    }
    found
}

/// Holds the clusters that would get new content before a dependency. A removal needs none.
pub(super) fn hold(
    subject: &Subject<'_>,
    facts: &dyn Facts,
    offline: &RoaringBitmap,
    holds: &mut Holds,
) -> Vec<DependencyWait> {
    let Subject { fleet, name, bundle, members, .. } = *subject;
    let updates = || &members.off_goal & &members.targeted;
    // These install what their peers run, so no pending change of a dependency is meant for them.
    let installing = || {
        let new = updates() - &members.deployed;
        bundle.rollout.as_ref().map(|rollout| &new - rollout.without_exempt(&new)).unwrap_or_default()
    };
    let mut waits = Vec::new();
    for (dependency, other) in site_dependencies(fleet, bundle) {
        let unready = unready(fleet, dependency, other, behind(fleet, name, bundle, &dependency.bundle, other));
        let joint = moving_together(
            fleet,
            facts,
            [(name, bundle), (&dependency.bundle, other)],
            &(&unready & other.reports.settled()),
        );
        let unready = unready - joint - undone_transfers(bundle, &dependency.bundle, other);
        let left_behind = left_behind(fleet, facts, &dependency.bundle, other, &unready) | (&unready & offline);
        let clusters = at_sites_of(fleet, dependency, &unready, &updates());

        // A new cluster may install what its peers run, which needs the dependency only to be healthy.
        let mut newcomers = &clusters - &members.deployed;
        if !newcomers.is_empty() {
            newcomers -= at_sites_of(fleet, dependency, &(unready - other.reports.settled()), &newcomers);
        }
        let clusters = clusters - (installing() & &newcomers);
        let can_install =
            |cluster: &ClusterId| bundle.starts_with_proven(*cluster) && bundle.proofs.proven().contains_key(cluster);
        let updating = &clusters - newcomers.iter().filter(can_install).collect::<RoaringBitmap>();
        holds.add(Reason::DependencyLeftBehind, at_sites_of(fleet, dependency, &left_behind, &updating));
        holds.add(Reason::SiteDependency, &clusters - &newcomers);
        holds.add(Reason::Dependency, newcomers & &clusters);
        waits.push(DependencyWait {
            bundle: dependency.bundle.clone(),
            site_label: Some(dependency.label.clone()),
            shared_commit: None,
            clusters,
        });
    }
    for (other_name, dependents) in members.current_dependencies() {
        let Some(other) = fleet.bundles().get(other_name) else { continue };
        let clusters = behind(fleet, name, bundle, other_name, other) & dependents & (updates() - installing());
        holds.add(Reason::DependencyLeftBehind, left_behind(fleet, facts, other_name, other, &clusters));
        holds.add(Reason::Dependency, clusters.clone());
        waits.push(DependencyWait { bundle: other_name.to_owned(), site_label: None, shared_commit: None, clusters });
    }
    for wait in shared_commit_waits(fleet, name, bundle, updates) {
        let Some(other) = fleet.bundles().get(&wait.bundle) else { continue };
        // In the first wave, the wait follows from the wave's members, which `take` picks from the clusters not deferred.
        if !is_in_first_wave(bundle) || other.has_stopped() {
            holds.add(Reason::DependencyLeftBehind, left_behind(fleet, facts, &wait.bundle, other, &wait.clusters));
        }
        holds.add(Reason::SharedCommit, wait.clusters.clone());
        waits.push(wait);
    }
    waits
}

/// Those of a bundle's `updates` that wait for a dependency's part of the same commit. The first wave tests both parts
/// together, so it waits only for a dependency that has stopped.
pub fn shared_commit_waits(
    fleet: &Fleet,
    name: &str,
    bundle: &Bundle,
    updates: impl Fn() -> RoaringBitmap,
) -> Vec<DependencyWait> {
    let rollout = bundle.rollout.as_deref();
    if bundle.declaration.depends_on().is_empty() || rollout.is_some_and(Rollout::skips_gates) {
        return Vec::new();
    }
    let updates = updates();
    let later = match rollout {
        None => RoaringBitmap::new(),
        Some(rollout) if is_in_first_wave(bundle) => &updates - &rollout.members.0,
        Some(_) => updates.clone(),
    };
    let mut waits = Vec::new();
    for (other_name, other) in fleet.delivery().dependencies(bundle) {
        let due = if other.has_stopped() { &updates } else { &later };
        if due.is_empty() || !is_same_source(name, other_name) {
            continue;
        }
        let due = due - undone_transfers(bundle, other_name, other);
        waits.extend(fleet.missing_parts(bundle, other, &due).into_iter().map(|part| DependencyWait {
            bundle: other_name.to_owned(),
            site_label: None,
            shared_commit: Some(part.commit),
            clusters: part.clusters,
        }));
    }
    waits
}

/// The clusters that wait for a dependency, and would also have to for the bundle's last proven release. The dependency
/// catches up first there.
pub(super) fn lacking_proven(fleet: &Fleet, name: &str, bundle: &Bundle, holds: &Holds) -> RoaringBitmap {
    let waiting = (holds.of(Reason::Dependency) | holds.of(Reason::SharedCommit)) & &bundle.proofs.missed().0;
    let mut lacking = RoaringBitmap::new();
    let Some(proven) = bundle.last_completed_revision().filter(|_| !waiting.is_empty()) else { return lacking };
    for (other_name, other) in fleet.delivery().dependencies(bundle) {
        let is_later =
            |commit: &str| is_same_source(name, other_name) && fleet.commit_order(name, commit, &proven.commit).is_gt();
        let behind = &waiting - other.past.behind_since().clusters_where(|commit| is_later(commit));
        let has_missed = |cluster: &ClusterId| {
            !other.has_goal(*cluster) && other.proofs.proven().get(cluster) != other.assigned().get(cluster)
        };
        lacking.extend(behind.into_iter().filter(has_missed));
    }
    lacking
}

/// A promoted release had its first wave in an earlier stage.
fn is_in_first_wave(bundle: &Bundle) -> bool {
    bundle.goals.promoted_from().is_none() && bundle.rollout.as_deref().is_some_and(Rollout::is_in_first_wave)
}

/// Those of `clusters` in which two named bundles exchange objects. Neither can go first there, so no site waits for that.
fn moving_together(
    fleet: &Fleet,
    facts: &dyn Facts,
    [one, two]: [(&str, &Bundle); 2],
    clusters: &RoaringBitmap,
) -> RoaringBitmap {
    let mut cache = RemovalCache::new(fleet, facts);
    let mut together = RoaringBitmap::new();
    for ((name, bundle), (new_owner, _)) in [(one, two), (two, one)] {
        let removals = cache.for_clusters(name, bundle, clusters.iter().filter(|cluster| !bundle.has_goal(*cluster)));
        let giving = removals.into_iter().filter(|(_, removals)| removals.pending_owners.contains(new_owner));
        together.extend(giving.map(|(cluster, _)| cluster));
    }
    together
}

/// The sites that have undone a bundle's side of a transfer to its dependency. The dependency fails on those objects until
/// the bundle is updated, so the bundle must not wait for it there.
fn undone_transfers(bundle: &Bundle, other_name: &str, other: &Bundle) -> RoaringBitmap {
    if !bundle.past.transfer_partners().any(|partner| partner == other_name) {
        return RoaringBitmap::new();
    }
    (&bundle.reports.reverted().0 & other.reports.apply_failed()) - &other.reports.reverted().0
}

/// A rollback never waits, because it may be the remedy for a failed dependency.
fn site_dependencies<'a>(
    fleet: &'a Fleet,
    bundle: &'a Bundle,
) -> impl Iterator<Item = (&'a SiteDependency, &'a Bundle)> {
    let all =
        bundle.declaration.site_dependencies().iter().filter(|_| !bundle.is_rolling_back() && !bundle.is_at_goal());
    all.filter_map(|dependency| Some((dependency, &**fleet.bundles().get(&dependency.bundle)?)))
}

/// The clusters in which a dependency lacks a change up to the commit that the dependent bundle deploys.
pub(super) fn behind(fleet: &Fleet, name: &str, bundle: &Bundle, other_name: &str, other: &Bundle) -> RoaringBitmap {
    let latest = other.goals.latest_goal();
    let mut outdated: RoaringBitmap =
        latest.changed_keys(other.assigned()).filter(|cluster| latest.contains_key(cluster)).collect();
    let own = bundle.current_revision().filter(|_| is_same_source(name, other_name) && !outdated.is_empty());
    let is_due = |commit: &str| own.is_none_or(|own| fleet.commit_order(name, commit, &own.commit).is_le());
    // A force-push drops the waiting candidates. The first one since has the changes that remain.
    let candidate = other.goals.stage().as_ref().and_then(|stage| {
        let is_behind = || !other.past.behind_since().clusters_where(|commit| is_due(commit)).is_disjoint(&outdated);
        let was_dropped = stage.get(stage.promoted).is_some_and(|promoted| promoted.content.is_none());
        let due = stage.waiting().rfind(|candidate| is_due(candidate.commit()));
        due.or_else(|| stage.waiting().next().filter(|_| was_dropped && is_behind()))
    });
    let content = candidate.and_then(|candidate| candidate.content.as_ref());
    let due = content.map_or(other.goals.wanted().0, |content| &content.goal);
    outdated &= due.changed_set(other.assigned());
    outdated - other.past.behind_since().clusters_where(|commit| !is_due(commit))
}

/// Clusters that should run the dependency and are `behind`, or not Applied and Healthy. A spoke of the wrong
/// kind never will be, and may be the very cluster that waits.
fn unready(fleet: &Fleet, dependency: &SiteDependency, other: &Bundle, behind: RoaringBitmap) -> RoaringBitmap {
    let can_run = |cluster: &ClusterId| {
        let known = fleet.by_number(*cluster).map(|(_, known)| known.reported_backend());
        known.is_some_and(|backend| backend.is_none_or(|backend| backend == dependency.backend))
    };
    let unsettled = other.goals.latest_goal().keys().copied().collect::<RoaringBitmap>() - other.reports.settled();
    (unsettled | behind).iter().filter(can_run).collect()
}

/// Those of `clusters` that the dependency's rollout goes on without.
fn left_behind(
    fleet: &Fleet,
    facts: &dyn Facts,
    name: &str,
    other: &Bundle,
    clusters: &RoaringBitmap,
) -> RoaringBitmap {
    let tolerated = match other.rollout.as_deref() {
        None => other.reports.apply_failed() | &*other.reports.with_health(Health::Degraded),
        Some(rollout) if rollout.is_rollback || !matches!(rollout.state, State::Running | State::Done) => {
            RoaringBitmap::new()
        }
        Some(rollout) => (&rollout.failed.0 | &rollout.skipped.0) | &rollout.deferred.0,
    };
    // A bundle with waves records these as deferred, and one without has few clusters off its goal.
    let unassigned = clusters.iter().filter(|cluster| other.rollout.is_none() && !other.has_goal(*cluster)).collect();
    let held = own_holds(fleet, facts, name, other, &unassigned).left_behind();
    clusters & (tolerated | held | &other.reports.suspended().0 | suspended_at_hub(fleet, name))
}

/// Those of `clusters` that share a site with one of `peers`. A cluster without the label belongs to no site.
fn at_sites_of(
    fleet: &Fleet,
    dependency: &SiteDependency,
    peers: &RoaringBitmap,
    clusters: &RoaringBitmap,
) -> RoaringBitmap {
    let site = |cluster: ClusterId| fleet.by_number(cluster)?.1.label(&dependency.label);
    let sites: BTreeSet<&String> = peers.iter().filter_map(site).collect();
    if sites.is_empty() {
        return RoaringBitmap::new();
    }
    clusters.iter().filter(|cluster| site(*cluster).is_some_and(|site| sites.contains(site))).collect()
}
