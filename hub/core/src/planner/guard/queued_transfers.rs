//! Detects transfers between two bundles while one of them has its new goal queued behind a rollout, or
//! waiting for its promotion.
//!
//! [`super::RemovalCache`] sees only active goals. By those, the previous owner would delete an object that the
//! new owner is about to get, or the new owner would fail on an object that is still owned. So the bundle whose goal is
//! active waits until the other's is too. So it does while the previous owner's goal is not rendered or checked yet.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::removals::Identities;
use proto_model::Identity;
use roaring::RoaringBitmap;

use super::possible_transfer::gap_of;
use super::{Facts, identities};
use crate::state::{Bundle, ClusterId, Column, Fleet, PairId};

/// Interned pairs, by cluster number.
type Pairs = Column<PairId>;

/// An object that a bundle's outdated goal would add, although another bundle keeps it.
#[derive(Debug)]
pub struct Claim {
    pub object: Identity,
    pub owner: String,
    pub clusters: RoaringBitmap,
}

/// A cache that never changes the results.
#[derive(Debug, Default)]
pub struct QueuedTransfers {
    /// Per bundle, the changes from its active goal to its goal at Git's head.
    queued: BTreeMap<String, ObjectChanges>,
    /// Per bundle, the changes from its assignments to its active goal.
    active: BTreeMap<String, ObjectChanges>,
    /// Per bundle, the clusters for which it may not be rendered at Git's head, and so may give up any object.
    pending: BTreeMap<String, RoaringBitmap>,
}

impl QueuedTransfers {
    pub(crate) fn update(&mut self, fleet: &Fleet, facts: &dyn Facts) {
        let is_behind = |bundle: &Arc<Bundle>| {
            bundle.goals.queued().is_some()
                || bundle.goals.stage().as_ref().is_some_and(|stage| stage.waiting().next().is_some())
        };
        self.queued.retain(|name, _| fleet.bundles().get(name).is_some_and(is_behind));
        self.pending.clear();
        for (name, bundle) in fleet.bundles() {
            let mut pending = fleet.delivery().pending_clusters(bundle) | fleet.delivery().unchecked_clusters(bundle);
            if let Some(gap) = gap_of(fleet, name).filter(|gap| gap.only.as_ref().is_none_or(|only| only == name)) {
                pending |= &gap.clusters.0;
            }
            if is_behind(bundle) {
                let next = self.queued.entry(name.clone()).or_default();
                next.update(fleet, facts, bundle.goal(), bundle.goals.latest_goal());
                pending |= &next.pending;
            }
            self.pending.extend((!pending.is_empty()).then(|| (name.clone(), pending)));
        }
        let is_needed = !self.queued.is_empty() || !self.pending.is_empty();
        self.active.retain(|name, _| is_needed && fleet.bundles().contains_key(name));
    }

    /// The bundles whose queued goals this bundle must wait for, and in which clusters, as of the last `update`. A
    /// rollback never waits for a queued goal.
    pub(crate) fn awaited(
        &mut self,
        fleet: &Fleet,
        facts: &dyn Facts,
        name: &str,
        bundle: &Bundle,
    ) -> Vec<(String, RoaringBitmap)> {
        let mut others = self.queued.iter().filter(|(other, next)| !next.is_empty() && *other != name).peekable();
        // A commit never spans two sources.
        let is_sibling = |other: &str| other != name && other.split('/').next() == name.split('/').next();
        let mut pending = self.pending.iter().filter(|(other, _)| is_sibling(other)).peekable();
        if others.peek().is_none() && pending.peek().is_none() || bundle.is_rolling_back() {
            return Vec::new();
        }
        let own = self.active.entry(name.to_owned()).or_default();
        own.update(fleet, facts, bundle.assigned(), bundle.goal());
        let mut found: BTreeMap<&String, RoaringBitmap> =
            others.map(|(other, next)| (other, own.transfers_with(next))).collect();
        for (other, clusters) in pending {
            *found.entry(other).or_default() |= own.taken_from(fleet, facts, other) & clusters;
        }
        found.retain(|_, clusters| !clusters.is_empty());
        found.into_iter().map(|(other, clusters)| (other.clone(), clusters)).collect()
    }

    /// The claims of a rollback to before a transfer, or of a transfer that Git has taken back, in `clusters`. An object
    /// that Git's head declares twice is left to the spoke, which reports that error.
    pub(crate) fn claims(
        &mut self,
        fleet: &Fleet,
        facts: &dyn Facts,
        name: &str,
        bundle: &Bundle,
        clusters: &RoaringBitmap,
    ) -> Vec<Claim> {
        // A rollback waits for no queued goal, so it can also meet an owner that has yet to give the object up.
        let heads = self.queued.iter().filter(|(other, _)| *other == name || bundle.is_rolling_back());
        let mut dropped =
            heads.flat_map(|(_, next)| next.removed.iter().map(move |removal| (next, removal))).peekable();
        if dropped.peek().is_none() {
            return Vec::new();
        }
        let own = self.active.entry(name.to_owned()).or_default();
        own.update(fleet, facts, bundle.assigned(), bundle.goal());
        let mut claims = Vec::new();
        for (next, (object, dropped_in)) in dropped.filter(|(_, (object, _))| !object.kind.is_shared()) {
            let Some(added_in) = own.added.get(object) else { continue };
            let outdated = ((added_in & dropped_in) - &next.arrived) & clusters;
            for (owner, other) in fleet.bundles().iter().filter(|(other, _)| *other != name) {
                let mut by_pair = BTreeMap::new();
                let mut declares = |pair: PairId| {
                    *by_pair.entry(pair).or_insert_with(|| {
                        let named = fleet.pair_of(Some(pair)).and_then(|pair| identities(fleet, facts, &pair));
                        named.is_some_and(|named| named.objects.contains_key(object))
                    })
                };
                let keeps = |cluster: &ClusterId| {
                    other.goal().get(cluster).is_some_and(|pair| declares(*pair))
                        && match other.assigned().get(cluster) {
                            Some(pair) => declares(*pair),
                            // A new bundle waits for the end of a pin, there as in the other clusters.
                            None if bundle.goals.pinned().is_some() && other.assigned().is_empty() => false,
                            None => !other.starts_with_proven(*cluster),
                        }
                };
                let clusters: RoaringBitmap = outdated.iter().filter(keeps).collect();
                if !clusters.is_empty() {
                    claims.push(Claim { object: object.clone(), owner: owner.clone(), clusters });
                }
            }
        }
        claims
    }

    /// The bundles whose queued goals give up an object that this bundle is already assigned in one of `clusters`, as of
    /// the last `update`. Git declared such an object twice, and no longer does.
    pub(crate) fn releasing<'a>(
        &'a self,
        fleet: &'a Fleet,
        facts: &'a dyn Facts,
        (name, bundle): (&'a str, &'a Bundle),
        clusters: &'a RoaringBitmap,
    ) -> impl Iterator<Item = &'a str> {
        let is_assigned = move |identity: &Identity, cluster: ClusterId| {
            let named = fleet.assigned(bundle, cluster).and_then(|pair| identities(fleet, facts, &pair));
            named.is_some_and(|named| named.objects.contains_key(identity))
        };
        let releases = move |next: &ObjectChanges| {
            let mut exclusive = next.removed.iter().filter(|(identity, _)| !identity.kind.is_shared());
            exclusive.any(|(identity, there)| (there & clusters).iter().any(|cluster| is_assigned(identity, cluster)))
        };
        self.queued
            .iter()
            .filter(move |(other, next)| *other != name && releases(next))
            .map(|(other, _)| other.as_str())
    }
}

/// The objects that are added and removed between two sets of pairs, and in which clusters.
#[derive(Debug, Default)]
struct ObjectChanges {
    from: Pairs,
    to: Pairs,
    added: BTreeMap<Identity, RoaringBitmap>,
    removed: BTreeMap<Identity, RoaringBitmap>,
    /// Clusters for which a body is missing.
    missing_body: RoaringBitmap,
    /// Clusters whose pair in `to` is pending.
    pending: RoaringBitmap,
    /// Per other bundle, its assignments when they were last compared, and the clusters in which they have an added object.
    taken: BTreeMap<String, (Pairs, RoaringBitmap)>,
    /// Clusters that have made the change since it was computed.
    arrived: RoaringBitmap,
}

impl ObjectChanges {
    fn new(fleet: &Fleet, facts: &dyn Facts, from: &Pairs, to: &Pairs) -> Self {
        let mut new = Self { from: from.clone(), to: to.clone(), ..Self::default() };
        let nothing = Arc::<Identities>::default();
        let named = |pair: Option<&PairId>| match pair {
            Some(pair) => identities(fleet, facts, &fleet.pair_of(Some(*pair))?),
            None => Some(Arc::clone(&nothing)),
        };
        // Most clusters share their object lists. The map keeps the lists alive, so that their addresses remain unique.
        let mut transitions = BTreeMap::new();
        new.pending = from.changed_keys(to).filter(|cluster| fleet.delivery().is_pending(to.get(cluster))).collect();
        // A cluster keeps its objects while its goal is withheld.
        for cluster in from.changed_keys(to).filter(|cluster| !fleet.delivery().is_withheld(to.get(cluster))) {
            match named(from.get(&cluster)).zip(named(to.get(&cluster))) {
                Some((before, after)) => {
                    let transition = transitions.entry((Arc::as_ptr(&before), Arc::as_ptr(&after)));
                    transition.or_insert_with(|| (before, after, RoaringBitmap::new())).2.insert(cluster)
                }
                None => new.missing_body.insert(cluster),
            };
        }
        for (before, after, clusters) in transitions.values() {
            for (found, with, without) in [(&mut new.added, after, before), (&mut new.removed, before, after)] {
                for identity in with.objects.keys().filter(|one| !without.objects.contains_key(one)) {
                    *found.entry(identity.clone()).or_default() |= clusters;
                }
            }
        }
        new
    }

    /// Updates incrementally in the common case, in which clusters merely reached their target. Otherwise recomputes.
    fn update(&mut self, fleet: &Fleet, facts: &dyn Facts, from: &Pairs, to: &Pairs) {
        let moved = self.from.changed_set(from);
        let have_arrived = moved.iter().all(|cluster| from.get(&cluster) == to.get(&cluster));
        if have_arrived && self.to.ptr_eq(to) && self.missing_body.is_empty() {
            self.from = from.clone();
            self.arrived |= moved;
        } else {
            *self = Self::new(fleet, facts, from, to);
        }
    }

    fn is_empty(&self) -> bool {
        self.added.is_empty() && self.removed.is_empty() && self.missing_body.is_empty()
    }

    /// The clusters in which this adds an object that the bundle `owner` is assigned.
    fn taken_from(&mut self, fleet: &Fleet, facts: &dyn Facts, owner: &str) -> RoaringBitmap {
        let Some(bundle) = fleet.bundles().get(owner).filter(|_| !self.added.is_empty()) else {
            return RoaringBitmap::new();
        };
        let adding_any_of = |owned: &Identities| {
            let exclusive = owned.objects.keys().filter(|object| !object.kind.is_shared());
            exclusive.filter_map(|object| self.added.get(object)).fold(RoaringBitmap::new(), |all, added| all | added)
        };
        let (compared, mut taken) = self.taken.remove(owner).unwrap_or_default();
        let mut is_complete = true;
        // The map keeps the lists alive, so that their addresses remain unique.
        let mut by_list = BTreeMap::new();
        for cluster in compared.changed_keys(bundle.assigned()) {
            taken.remove(cluster);
            let Some(pair) = fleet.assigned(bundle, cluster) else { continue };
            let Some(owned) = identities(fleet, facts, &pair) else {
                is_complete = false;
                continue;
            };
            let (adding, _) = by_list.entry(Arc::as_ptr(&owned)).or_insert_with(|| (adding_any_of(&owned), owned));
            taken.extend(adding.contains(cluster).then_some(cluster));
        }
        let found = &taken - &self.arrived;
        if is_complete {
            self.taken.insert(owner.to_owned(), (bundle.assigned().clone(), taken));
        }
        found
    }

    /// Clusters in which one side removes an object that the other adds.
    fn transfers_with(&self, other: &Self) -> RoaringBitmap {
        let mut found = RoaringBitmap::new();
        for (identity, clusters) in &self.removed {
            found.extend(other.added.get(identity).into_iter().flat_map(|there| clusters & there));
            // A pair whose body is missing could declare any object.
            found |= clusters & &other.missing_body;
        }
        for (identity, clusters) in other.removed.iter().filter(|(identity, _)| !identity.kind.is_shared()) {
            found.extend(self.added.get(identity).into_iter().flat_map(|here| clusters & here));
        }
        found - &self.arrived - &other.arrived
    }
}
