//! The deletion guard, and an independent check of the planner's moves.
//!
//! **Invariant:** deletions cannot be undone, so they are computed in one place, [`Removals`], for both the planner and
//! the check. If a body is missing, nothing moves. The check runs before every proposal, and in tests and the
//! simulation.

mod explain;
mod in_cluster;
mod possible_transfer;
mod queued_transfers;
mod removal_cache;
mod sparing;
mod undeclared;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use explain::{FleetDeletions, exceeded_limits};
use hub_desired::goal::Pair;
use hub_desired::removals::{BundleGuard, Identities, Removals, UnapprovedMove};
use hub_desired::source::catalog::Guard;
pub use in_cluster::UnrenderedKeep;
pub(super) use in_cluster::orphan_entries;
pub(crate) use possible_transfer::possible_transfers;
pub use possible_transfer::{PossibleTransfer, awaited_rendering, find_possible_transfer};
use proto_model::ansible::Backend;
use proto_model::variant::Dependency;
use proto_model::{Digest, Permit, Report};
pub use queued_transfers::{Claim, QueuedTransfers};
pub use removal_cache::RemovalCache;
pub(crate) use removal_cache::have_new_owners;
pub(super) use sparing::{spare_in_rollback, still_kept};
pub use undeclared::keeps_assignment;

use crate::state::command::BundleMoves;
use crate::state::{Bundle, ClusterId, Fleet, GuardWindow, PairId};
pub use crate::state::{held, held_digest};

/// Identifies the kinds, namespaces and names of a variant's objects, and its CRDs. A move between equal sets removes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectSet {
    digest: Digest,
    crds: Digest,
    objects: u64,
}

impl ObjectSet {
    #[must_use]
    pub fn of(identities: &Identities) -> Self {
        let parts = identities.objects.keys().flat_map(|id| [&id.kind.group, &id.kind.kind, &id.namespace, &id.name]);
        Self {
            digest: Digest::of_parts(parts.map(String::as_bytes)),
            crds: Digest::of_parts(identities.crds.values().map(|crd| crd.digest.0.as_slice())),
            objects: identities.objects.len() as u64,
        }
    }

    /// Identifies only the kinds, namespaces and names.
    pub(super) fn names(self) -> Digest {
        self.digest
    }
}

/// The planner's read access to stored bodies and reports.
pub trait Facts {
    /// The objects that a pair deploys, after variables are substituted. `None` while a body is missing; nothing moves
    /// then, because partial input must never cause a deletion.
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>>;

    /// A shortcut for comparing [`Self::identities`]; `None` if they depend on variables or a body is missing.
    fn object_set(&self, _variant: &Digest) -> Option<ObjectSet> {
        None
    }

    /// The content of each object of a pair; `None` while a body is missing.
    fn contents(&self, _: &Pair) -> Option<hub_desired::desired::Contents> {
        None
    }

    /// A variant or a manifest; `None` while it is missing.
    fn body(&self, _: &Digest) -> Option<Arc<[u8]>> {
        None
    }

    /// `None` while the table is missing.
    fn variable_table(&self, _: &Digest) -> Option<Arc<proto_model::Variables>> {
        None
    }

    /// The template that the variable table of a pending goal names; `None` while the table is missing.
    fn pending_template(&self, _table: &Digest) -> Option<Digest> {
        None
    }

    /// Takes the digest of a head's defects, which are stored with its recent commits; `None` while they are missing.
    fn unrendered_keeps(&self, _defects: &Digest) -> Option<Arc<[UnrenderedKeep]>> {
        Some(Arc::default())
    }

    /// Whether those defects keep the hub from rendering a change that the bundle got after `commit`.
    fn hides_change_after(&self, _defects: &Digest, _bundle: &str, _commit: &str) -> bool {
        false
    }

    /// The bundles that a variant depends on; `None` while its body is missing.
    fn depends_on(&self, _: &Digest) -> Option<Vec<Dependency>> {
        Some(Vec::new())
    }

    /// The apply rules that a spoke must support to run a variant; `None` while its body is missing.
    fn required_rules(&self, _: &Digest) -> Option<u32> {
        Some(0)
    }

    /// The kind of spoke that can run a variant; `None` while its body is missing.
    fn backend(&self, _: &Digest) -> Option<Backend> {
        None
    }

    /// Whether the pair's variable table defines every variable that its variant uses.
    fn has_all_variables(&self, _: &Pair) -> bool {
        true
    }

    /// The last report on a bundle from a cluster's spoke.
    fn last_report(&self, _cluster: &str, _bundle: &str) -> Option<Arc<Report>> {
        None
    }

    /// An object list that a spoke reported for a lost variant.
    fn reported_identities(&self, _: &Digest) -> Option<Arc<Identities>> {
        None
    }
}

/// The objects of a pair, from its variant or, if that is lost, from a spoke's report.
pub(super) fn identities(fleet: &Fleet, facts: &dyn Facts, pair: &Pair) -> Option<Arc<Identities>> {
    facts.identities(pair).or_else(|| facts.reported_identities(fleet.lost().get(pair)?.as_ref()?))
}

/// The removals if a cluster moved to the bundle's goal; `None` while a body is missing.
#[must_use]
pub fn removals_for(
    fleet: &Fleet,
    (name, bundle): (&str, &Bundle),
    cluster: ClusterId,
    facts: &dyn Facts,
) -> Option<Arc<Removals>> {
    RemovalCache::new(fleet, facts).for_clusters(name, bundle, [cluster]).remove(&cluster)
}

/// The apply rules that a variant needs, if the spoke of a cluster does not support them.
#[must_use]
pub fn unsupported_rules(fleet: &Fleet, facts: &dyn Facts, cluster: ClusterId, variant: &Digest) -> Option<u32> {
    let (_, known) = fleet.by_number(cluster)?;
    facts.required_rules(variant).filter(|required| *required > known.supported_rules())
}

/// The backend that a variant needs, if the spoke of a cluster has another.
#[must_use]
pub fn missing_backend(fleet: &Fleet, facts: &dyn Facts, cluster: ClusterId, variant: &Digest) -> Option<Backend> {
    let (_, known) = fleet.by_number(cluster)?;
    facts.backend(variant).filter(|needed| *needed != known.backend())
}

/// Whether an operator approved the deletions of exactly this move.
#[must_use]
pub fn is_approved(bundle: &Bundle, cluster: ClusterId) -> bool {
    bundle.deletions.approved().get(&cluster).is_some_and(|goal| *goal == bundle.goal().get(&cluster).copied())
}

/// Whether a move deletes nothing that either guard protects or that may be wanted, and neither orphans nor transfers objects.
pub(super) fn is_harmless(removals: &Removals, guards: [&Guard; 2]) -> bool {
    let is_guarded =
        removals.may_delete_wanted() || removals.empties || guards.iter().any(|guard| removals.is_protected(guard));
    !is_guarded && removals.surviving() == 0
}

/// The clusters whose move is held, either by the bundle's current guard or by the hub's.
pub(super) fn guarded(
    bundle: &Bundle,
    hub: &Guard,
    all_removals: &BTreeMap<u32, Arc<Removals>>,
    window: GuardWindow,
) -> BTreeSet<u32> {
    let unapproved = all_removals.iter().filter(|(cluster, _)| !is_approved(bundle, **cluster));
    let moves = unapproved.map(|(&cluster, removals)| UnapprovedMove {
        cluster,
        removals,
        recently_deleted: bundle.deletions.recently_deleted(cluster, window),
    });
    bundle_guard(bundle, hub, window).held(&moves.collect::<Vec<_>>())
}

fn bundle_guard<'a>(bundle: &'a Bundle, hub: &'a Guard, window: GuardWindow) -> BundleGuard<'a> {
    BundleGuard {
        own: bundle.deletions.guard(),
        hub,
        clusters: bundle.assigned().len() as u64,
        recently_emptied: bundle.deletions.recently_emptied(window),
        is_rolling_back: bundle.is_rolling_back(),
    }
}

/// The number of objects that may be deleted fleet-wide within the guard's time window.
pub(super) fn fleet_allowance(fleet: &Fleet, hub: &Guard, facts: &dyn Facts) -> u64 {
    let mut total = 0;
    let mut clusters = BTreeSet::new();
    for bundle in fleet.bundles().values() {
        let mut by_pair: BTreeMap<PairId, u64> = BTreeMap::new();
        for (cluster, pair) in bundle.assigned() {
            clusters.insert(*cluster);
            *by_pair.entry(*pair).or_default() += 1;
        }
        for (pair, count) in by_pair {
            let objects = fleet.pair_of(Some(pair)).and_then(|pair| identities(fleet, facts, &pair));
            total += count * objects.map_or(0, |one| one.objects.len() as u64);
        }
    }
    hub_desired::removals::fleet_allowance(hub, total, clusters.len() as u64)
}

/// The number of unapproved deletions fleet-wide within the guard's time window.
pub(super) fn fleet_recently_deleted(fleet: &Fleet) -> u64 {
    fleet.bundles().values().map(|bundle| recently_deleted(bundle, fleet.guard_window())).sum()
}

fn recently_deleted(bundle: &Bundle, window: GuardWindow) -> u64 {
    bundle.deletions.deleted().keys().map(|cluster| bundle.deletions.recently_deleted(*cluster, window)).sum()
}

/// An invalid move, which indicates a bug in the planner. Clusters are identified by number.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMove {
    #[error("{0}: unknown bundle")]
    NoBundle(String),
    #[error("{bundle}: unknown cluster {cluster}")]
    NoCluster { bundle: String, cluster: ClusterId },
    #[error("{bundle}: the move of cluster {cluster} changes nothing")]
    NoChange { bundle: String, cluster: ClusterId },
    #[error("{bundle}: cannot compute the deletions in cluster {cluster} because a body is missing")]
    MissingBody { bundle: String, cluster: ClusterId },
    #[error("{bundle}: the permit for cluster {cluster} allows {permitted} deletions, but the move needs {needed}")]
    Permit { bundle: String, cluster: ClusterId, permitted: u64, needed: u64 },
    #[error("{bundle}: the orphan or confirm flag of the permit for cluster {cluster} does not match the objects")]
    PermitFlags { bundle: String, cluster: ClusterId },
    #[error("{bundle}: cluster {cluster} would move before bundle {to}, which takes objects over from it")]
    BeforeNewOwner { bundle: String, cluster: ClusterId, to: String },
    #[error("{bundle}: the deletion guard holds the move of cluster {cluster}")]
    Guarded { bundle: String, cluster: ClusterId },
    #[error("{bundle}: cluster {cluster} is no longer declared and must keep its assignment")]
    Undeclared { bundle: String, cluster: ClusterId },
    #[error("{bundle}: cluster {cluster} must not move until the hub's recovery is complete")]
    Recovering { bundle: String, cluster: ClusterId },
    #[error("{bundle}: the bundle is suspended in cluster {cluster}")]
    Suspended { bundle: String, cluster: ClusterId },
}

/// Validates moves that go into one entry, before they are proposed.
#[must_use]
pub fn validate(hub: &Guard, cache: &mut RemovalCache<'_>, together: &[BundleMoves]) -> Vec<InvalidMove> {
    together.iter().flat_map(|moves| validate_bundle(hub, cache, moves, together)).collect()
}

fn validate_bundle(
    hub: &Guard,
    cache: &mut RemovalCache<'_>,
    moves: &BundleMoves,
    together: &[BundleMoves],
) -> Vec<InvalidMove> {
    let fleet = cache.fleet();
    let name = || moves.bundle.clone();
    let Some(bundle) = fleet.bundles().get(&moves.bundle) else {
        return vec![InvalidMove::NoBundle(name())];
    };
    let mut errors = Vec::new();
    let mut all_removals = cache.for_clusters(&moves.bundle, bundle, &moves.clusters.0);
    for (cluster, permit, _) in moves.permits.iter().filter(|(_, permit, _)| !permit.keep.is_empty()) {
        all_removals
            .entry(*cluster)
            .and_modify(|removals| *removals = Arc::new(removals.sparing(|id| permit.keep.contains(id))));
    }
    let permits: BTreeMap<u32, &Permit> = moves.permits.iter().map(|(one, permit, _)| (*one, permit)).collect();
    let nothing = Permit::default();
    for cluster in &moves.clusters.0 {
        let Some((cluster_name, known)) = fleet.by_number(cluster) else {
            errors.push(InvalidMove::NoCluster { bundle: name(), cluster });
            continue;
        };
        let is_unapproved = known.is_undeclared() && !is_approved(bundle, cluster);
        if is_unapproved || keeps_assignment(fleet, cache.facts(), (&moves.bundle, bundle), cluster) {
            errors.push(InvalidMove::Undeclared { bundle: name(), cluster });
        }
        if fleet.recovery().is_some()
            || bundle.goals.stale() && !bundle.goals.must_release(known.number)
            || !fleet.is_resynced(known)
        {
            errors.push(InvalidMove::Recovering { bundle: name(), cluster });
        }
        if fleet.suspension(cluster_name, &moves.bundle).is_some() {
            errors.push(InvalidMove::Suspended { bundle: name(), cluster });
        }
        if bundle.has_goal(cluster) {
            errors.push(InvalidMove::NoChange { bundle: name(), cluster });
        }
        let Some(removals) = all_removals.get(&cluster) else {
            errors.push(InvalidMove::MissingBody { bundle: name(), cluster });
            continue;
        };
        let permit = permits.get(&cluster).copied().unwrap_or(&nothing);
        let (permitted, needed) = (permit.deletions, removals.objects.len() as u64);
        if permitted != needed {
            errors.push(InvalidMove::Permit { bundle: name(), cluster, permitted, needed });
        }
        if permit.orphan != removals.orphans || permit.confirmed != (removals.confirms > 0) {
            errors.push(InvalidMove::PermitFlags { bundle: name(), cluster });
        }
        let moves_too = |to: &String| together.iter().any(|one| one.bundle == *to && one.clusters.contains(cluster));
        let early = removals.pending_owners.iter().find(|to| !moves_too(to));
        errors.extend(early.map(|to| InvalidMove::BeforeNewOwner { bundle: name(), cluster, to: to.clone() }));
    }
    let mut held = guarded(bundle, hub, &all_removals, fleet.guard_window());
    held.extend(possible_transfers(fleet, cache.facts(), (&moves.bundle, bundle), &all_removals));
    let held = held.into_iter().chain(unsafe_fallbacks(fleet, cache.facts(), hub, moves, bundle));
    errors.extend(held.map(|cluster| InvalidMove::Guarded { bundle: name(), cluster }));
    errors
}

/// Clusters whose fallback move would delete guarded objects or has the wrong permit.
fn unsafe_fallbacks(fleet: &Fleet, facts: &dyn Facts, hub: &Guard, moves: &BundleMoves, bundle: &Bundle) -> Vec<u32> {
    let joins = moves.fallbacks.iter().flat_map(|(_, clusters)| &clusters.0);
    let returning: Vec<u32> = joins.filter(|cluster| bundle.assigned().contains_key(cluster)).collect();
    if returning.is_empty() {
        return Vec::new();
    }
    let fleet = &fleet.with_pairs(moves.fallbacks.iter().map(|(pair, _)| *pair));
    let mut goal = bundle.goal().clone();
    for (pair, clusters) in &moves.fallbacks {
        goal.extend(clusters.0.iter().filter_map(|cluster| Some((cluster, fleet.pairs().number(pair)?))));
    }
    let all_removals =
        RemovalCache::new(fleet, facts).for_clusters(&moves.bundle, &bundle.with_goal(goal), returning.iter().copied());
    let is_fine = |cluster: &ClusterId| {
        let permit = moves.permits.iter().find(|(one, ..)| one == cluster).map_or(0, |(_, permit, _)| permit.deletions);
        let removals =
            all_removals.get(cluster).filter(|removals| is_harmless(removals, [hub, bundle.deletions.guard()]));
        removals.is_some_and(|removals| removals.objects.len() as u64 == permit)
    };
    returning.into_iter().filter(|cluster| !is_fine(cluster)).collect()
}
