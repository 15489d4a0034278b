//! Detects transfers between two bundles while one of them has its new goal queued behind a rollout.
//!
//! [`super::RemovalCache`] sees only active goals. By those, the previous owner would delete an object that the
//! new owner is about to get, or the new owner would fail on an object that is still owned. So the bundle whose goal is
//! active waits until the other's is too.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::Identity;
use roaring::RoaringBitmap;

use super::{Facts, Identities, identities};
use crate::state::{Bundle, Fleet};

/// Interned pairs, by cluster number.
type Pairs = OrdMap<u32, u32>;

/// A cache that never changes the results.
#[derive(Debug, Default)]
pub(crate) struct Queued {
    /// Per bundle, the changes from its active goal to its queued goal.
    next: BTreeMap<String, Turnover>,
    /// Per bundle, the changes from its assignments to its active goal.
    present: BTreeMap<String, Turnover>,
}

impl Queued {
    pub(crate) fn follow(&mut self, fleet: &Fleet, facts: &impl Facts) {
        self.next.retain(|name, _| fleet.bundles.get(name).is_some_and(|bundle| bundle.next.is_some()));
        self.present.retain(|name, _| !self.next.is_empty() && fleet.bundles.contains_key(name));
        for (name, bundle) in &fleet.bundles {
            if let Some(next) = &bundle.next {
                self.next.entry(name.clone()).or_default().follow(fleet, facts, &bundle.goal, &next.goal);
            }
        }
    }

    /// The bundles whose queued goals this bundle must wait for, and in which clusters, as of the last `update`. A
    /// rollback never waits for a queued goal.
    pub(crate) fn awaited(
        &mut self,
        fleet: &Fleet,
        facts: &impl Facts,
        name: &str,
        bundle: &Bundle,
    ) -> Vec<(String, RoaringBitmap)> {
        let mut others = self.next.iter().filter(|(other, next)| !next.is_nothing() && *other != name).peekable();
        if others.peek().is_none() || bundle.goes_back() {
            return Vec::new();
        }
        let own = self.present.entry(name.to_owned()).or_default();
        own.follow(fleet, facts, &bundle.assigned, &bundle.goal);
        let found = others.map(|(other, next)| (other, own.meets(next))).filter(|(_, clusters)| !clusters.is_empty());
        found.map(|(other, clusters)| (other.clone(), clusters)).collect()
    }
}

/// The objects that are added and removed between two sets of pairs, and in which clusters.
#[derive(Debug, Default)]
struct Turnover {
    from: Pairs,
    to: Pairs,
    comes: BTreeMap<Identity, RoaringBitmap>,
    goes: BTreeMap<Identity, RoaringBitmap>,
    /// Clusters for which a body is missing.
    blind: RoaringBitmap,
    /// Clusters that have made the change since it was computed.
    arrived: RoaringBitmap,
}

impl Turnover {
    fn new(fleet: &Fleet, facts: &impl Facts, from: &Pairs, to: &Pairs) -> Self {
        let mut new = Self { from: from.clone(), to: to.clone(), ..Self::default() };
        let nothing = Arc::<Identities>::default();
        let named = |pair: Option<&u32>| match pair {
            Some(pair) => identities(fleet, facts, &fleet.pair_of(Some(*pair))?),
            None => Some(Arc::clone(&nothing)),
        };
        // Most clusters share their object lists. The map keeps the lists alive, so that their addresses remain unique.
        let mut transitions = BTreeMap::new();
        for cluster in differences(from, to) {
            match named(from.get(&cluster)).zip(named(to.get(&cluster))) {
                Some((before, after)) => {
                    let transition = transitions.entry((Arc::as_ptr(&before), Arc::as_ptr(&after)));
                    transition.or_insert_with(|| (before, after, RoaringBitmap::new())).2.insert(cluster)
                }
                None => new.blind.insert(cluster),
            };
        }
        for (before, after, clusters) in transitions.values() {
            for (found, with, without) in [(&mut new.comes, after, before), (&mut new.goes, before, after)] {
                for identity in with.objects.keys().filter(|one| !without.objects.contains_key(one)) {
                    *found.entry(identity.clone()).or_default() |= clusters;
                }
            }
        }
        new
    }

    /// Updates incrementally in the common case, in which clusters merely reached their target. Otherwise recomputes.
    fn follow(&mut self, fleet: &Fleet, facts: &impl Facts, from: &Pairs, to: &Pairs) {
        let moved: RoaringBitmap = differences(&self.from, from).collect();
        let have_arrived = moved.iter().all(|cluster| from.get(&cluster) == to.get(&cluster));
        if have_arrived && self.to.ptr_eq(to) && self.blind.is_empty() {
            self.from = from.clone();
            self.arrived |= moved;
        } else {
            *self = Self::new(fleet, facts, from, to);
        }
    }

    fn is_nothing(&self) -> bool {
        self.comes.is_empty() && self.goes.is_empty() && self.blind.is_empty()
    }

    /// Clusters in which one side removes an object that the other adds.
    fn meets(&self, other: &Self) -> RoaringBitmap {
        let mut found = RoaringBitmap::new();
        for (identity, clusters) in &self.goes {
            found.extend(other.comes.get(identity).into_iter().flat_map(|there| clusters & there));
            // A pair whose body is missing could declare any object.
            found |= clusters & &other.blind;
        }
        for (identity, clusters) in other.goes.iter().filter(|(identity, _)| !identity.kind.is_shared()) {
            found.extend(self.comes.get(identity).into_iter().flat_map(|here| clusters & here));
        }
        found - &self.arrived - &other.arrived
    }
}

/// The keys whose values differ between two maps.
pub(crate) fn differences(before: &Pairs, now: &Pairs) -> impl Iterator<Item = u32> {
    before.diff(now).map(|change| match change {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => *key,
    })
}
