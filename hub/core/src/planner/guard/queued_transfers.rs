//! Objects that go over between two bundles while the newer goal of one waits for the end of its rollout.
//!
//! [`super::Losses`] knows the goals in force alone. By those the giver would delete what the taker is about to get, or the
//! taker fail on what the giver still has: so the one whose goal is in force waits until the other's is, too.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::Identity;
use roaring::RoaringBitmap;

use super::{Facts, Identities, identities};
use crate::state::{Bundle, Fleet};

/// Pairs by cluster, as numbers.
type Pairs = OrdMap<u32, u32>;

/// Finds who waits for goals that wait. It keeps what it worked out, which changes no answer.
#[derive(Debug, Default)]
pub(crate) struct Queued {
    /// By bundle, from its goal to the one that waits.
    next: BTreeMap<String, Turnover>,
    /// By bundle, from what is assigned to its goal.
    present: BTreeMap<String, Turnover>,
}

impl Queued {
    /// Takes in what changed of the goals that wait.
    pub(crate) fn follow(&mut self, fleet: &Fleet, facts: &impl Facts) {
        self.next.retain(|name, _| fleet.bundles.get(name).is_some_and(|bundle| bundle.next.is_some()));
        self.present.retain(|name, _| !self.next.is_empty() && fleet.bundles.contains_key(name));
        for (name, bundle) in &fleet.bundles {
            if let Some(next) = &bundle.next {
                self.next.entry(name.clone()).or_default().follow(fleet, facts, &bundle.goal, &next.goal);
            }
        }
    }

    /// The bundles for whose newer goals one waits, and in which clusters, in the fleet that was followed last. A way back waits
    /// for nothing newer.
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

/// Which objects come and go, and in which clusters, on the way from some pairs to others.
#[derive(Debug, Default)]
struct Turnover {
    from: Pairs,
    to: Pairs,
    comes: BTreeMap<Identity, RoaringBitmap>,
    goes: BTreeMap<Identity, RoaringBitmap>,
    /// Clusters of which that can't be told, since a body is missing.
    blind: RoaringBitmap,
    /// Clusters that have gone that way since it was worked out.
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
        // Most clusters share their sets. These are kept, so that an address means one set.
        let mut ways = BTreeMap::new();
        for cluster in differences(from, to) {
            match named(from.get(&cluster)).zip(named(to.get(&cluster))) {
                Some((before, after)) => {
                    let way = ways.entry((Arc::as_ptr(&before), Arc::as_ptr(&after)));
                    way.or_insert_with(|| (before, after, RoaringBitmap::new())).2.insert(cluster)
                }
                None => new.blind.insert(cluster),
            };
        }
        for (before, after, clusters) in ways.values() {
            for (found, with, without) in [(&mut new.comes, after, before), (&mut new.goes, before, after)] {
                for identity in with.objects.keys().filter(|one| !without.objects.contains_key(one)) {
                    *found.entry(identity.clone()).or_default() |= clusters;
                }
            }
        }
        new
    }

    /// That clusters arrive is what mostly happens, and costs no more than those.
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

    /// Clusters in which something goes that comes with another one, or comes that goes with it.
    fn meets(&self, other: &Self) -> RoaringBitmap {
        let mut found = RoaringBitmap::new();
        for (identity, clusters) in &self.goes {
            found.extend(other.comes.get(identity).into_iter().flat_map(|there| clusters & there));
            // What can't be read may name anything.
            found |= clusters & &other.blind;
        }
        for (identity, clusters) in other.goes.iter().filter(|(identity, _)| !identity.kind.is_shared()) {
            found.extend(self.comes.get(identity).into_iter().flat_map(|here| clusters & here));
        }
        found - &self.arrived - &other.arrived
    }
}

/// The keys of what is not the same in two maps.
pub(crate) fn differences(before: &Pairs, now: &Pairs) -> impl Iterator<Item = u32> {
    before.diff(now).map(|change| match change {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => *key,
    })
}
