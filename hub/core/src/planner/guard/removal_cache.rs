//! Computes removals for many clusters at once, including transfers between bundles.
//!
//! An object that another bundle's goal declares in the same cluster is transferred, not deleted. For each cluster,
//! only bundles whose goals declare a removed object are examined.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::removals::{Identities, Removals};
use proto_model::{Digest, Identity};

use super::{Facts, identities, in_cluster};
use crate::limits;
use crate::state::{Bundle, ClusterId, Fleet, PairId};

/// Caches removals for one state of the fleet. Most bundles declare the same objects everywhere, so clusters share
/// results.
pub struct RemovalCache<'a> {
    fleet: &'a Fleet,
    facts: &'a dyn Facts,
    /// Limited in size: with per-cluster variables, no two clusters or bundles have the same transition.
    by_pairs: BTreeMap<Transition, MaybeRemovals>,
    /// The objects of a bundle that is absent. `by_sets` needs one address for them.
    nothing: Arc<Identities>,
    by_sets: BTreeMap<(usize, usize), CachedDiff>,
    /// The last two variants that were compared, with the empty removals if they have the same objects.
    last_variants: Option<([Digest; 2], Option<Arc<Removals>>)>,
    /// The distinct goal pairs of each bundle, computed when the first removal is found.
    goals: Option<Vec<(&'a str, &'a Bundle, BTreeSet<PairId>)>>,
}

/// (assigned pair, goal pair).
type Transition = (Option<PairId>, Option<PairId>);
/// `None` while a body is missing.
type MaybeRemovals = Option<Arc<Removals>>;
/// Two object lists and the removals between them.
type CachedDiff = (Arc<Identities>, Arc<Identities>, Arc<Removals>);
/// The objects that another bundle's goal takes over; `None` while its body is missing.
type TakenObjects = Option<BTreeSet<Identity>>;

/// A new owner's index in [`NewOwners`], with its goal and its assignment in one cluster.
type Takeover = (usize, PairId, Option<PairId>);

/// Bundles whose goals declare some of the removed objects.
struct NewOwners<'a>(Vec<(&'a str, &'a Bundle, BTreeMap<PairId, TakenObjects>)>);

impl<'a> RemovalCache<'a> {
    pub fn fleet(&self) -> &'a Fleet {
        self.fleet
    }

    pub fn facts(&self) -> &'a dyn Facts {
        self.facts
    }

    /// Whether moving to the goal removes any object from the bundle, transfers included; `None` while a body is
    /// missing.
    pub(crate) fn removes_objects(&mut self, bundle: &Bundle, cluster: ClusterId) -> Option<bool> {
        let transition = (bundle.assigned().get(&cluster).copied(), bundle.goal().get(&cluster).copied());
        self.without_transfers(transition).map(|removals| !removals.is_empty())
    }

    pub fn new(fleet: &'a Fleet, facts: &'a dyn Facts) -> Self {
        Self {
            fleet,
            facts,
            by_pairs: BTreeMap::new(),
            nothing: Arc::default(),
            by_sets: BTreeMap::new(),
            last_variants: None,
            goals: None,
        }
    }

    /// The removals in each cluster if it moved to the bundle's goal. Clusters with a missing body are omitted.
    pub(crate) fn for_clusters(
        &mut self,
        name: &str,
        bundle: &Bundle,
        clusters: impl IntoIterator<Item = u32>,
    ) -> BTreeMap<u32, Arc<Removals>> {
        let mut all = self.with_transfers(name, bundle, clusters);
        for (cluster, removals) in all.iter_mut().filter(|(_, removals)| !removals.is_empty()) {
            in_cluster::correct(self.fleet, self.facts, (name, bundle), *cluster, removals);
        }
        all
    }

    fn with_transfers(
        &mut self,
        name: &str,
        bundle: &Bundle,
        clusters: impl IntoIterator<Item = u32>,
    ) -> BTreeMap<u32, Arc<Removals>> {
        let transition =
            |cluster: &ClusterId| (bundle.assigned().get(cluster).copied(), bundle.goal().get(cluster).copied());
        let clusters = clusters.into_iter();
        let unadjusted: BTreeMap<u32, Arc<Removals>> =
            clusters.filter_map(|cluster| Some((cluster, self.without_transfers(transition(&cluster))?))).collect();
        // Many clusters usually share one result.
        let distinct: BTreeMap<usize, &Removals> =
            unadjusted.values().map(|removals| (Arc::as_ptr(removals) as usize, &**removals)).collect();
        // Objects that would be orphaned can be taken over too.
        let removed: BTreeSet<&Identity> =
            distinct.values().flat_map(|removals| removals.objects.iter().chain(&removals.kept)).collect();
        if removed.is_empty() {
            return unadjusted;
        }
        let only = unadjusted.keys().next().filter(|_| unadjusted.len() == 1);
        let owners = self.new_owners(name, &removed, only.copied());
        if owners.0.is_empty() {
            return unadjusted;
        }
        let mut shared: BTreeMap<(Transition, Vec<Takeover>), MaybeRemovals> = BTreeMap::new();
        let transferred = unadjusted.iter().filter_map(|(cluster, removals)| {
            let takeovers = owners.of(*cluster);
            if takeovers.is_empty() || removals.objects.is_empty() && removals.kept.is_empty() {
                return Some((*cluster, Arc::clone(removals)));
            }
            let key = (transition(cluster), takeovers);
            let known = shared.entry(key).or_insert_with_key(|(transition, takeovers)| {
                self.subtract_transfers(*transition, takeovers, &owners, removals)
            });
            let mut removals = known.clone()?;
            let assigned = |other: &Bundle| self.fleet.assigned(other, *cluster);
            if bundle.goals.is_in_other_stage(*cluster)
                && have_new_owners(self.fleet, self.facts, *cluster, &removals, assigned)
            {
                Arc::make_mut(&mut removals).pending_owners.clear();
            }
            Some((*cluster, removals))
        });
        transferred.collect()
    }

    /// The removals, ignoring other bundles.
    fn without_transfers(&mut self, transition: Transition) -> MaybeRemovals {
        if let Some(nothing) = self.between_same_objects(transition) {
            return Some(nothing);
        }
        if let Some(known) = self.by_pairs.get(&transition) {
            return known.clone();
        }
        let found = self.between(transition);
        if self.by_pairs.len() >= limits::CLUSTERS_MAX {
            self.by_pairs.clear();
        }
        self.by_pairs.insert(transition, found.clone());
        found
    }

    /// Most commits only edit objects, which needs no list of them.
    fn between_same_objects(&mut self, (assigned, goal): Transition) -> Option<Arc<Removals>> {
        let variants = [
            self.fleet.pair_of(assigned)?.variant,
            self.fleet.pair_of(goal).filter(|pair| !pair.is_withheld())?.variant,
        ];
        if self.last_variants.as_ref().is_none_or(|(last, _)| *last != variants) {
            let [before, after] = variants.map(|variant| self.facts.object_set(&variant));
            let same = before.filter(|_| before == after);
            let nothing = same.map(|set| Arc::new(Removals { before: set.objects, ..Removals::default() }));
            self.last_variants = Some((variants, nothing));
        }
        self.last_variants.as_ref()?.1.clone()
    }

    fn between(&mut self, (assigned, goal): Transition) -> MaybeRemovals {
        let goal = if self.fleet.delivery().is_withheld(goal.as_ref()) { assigned } else { goal };
        let (before, after) = (self.identities(assigned)?, self.identities(goal)?);
        // The cache keeps the lists alive, so that their addresses remain unique. An empty goal differs from no goal.
        let address = |set: &Arc<Identities>| Arc::as_ptr(set) as usize;
        let key = (address(&before), goal.map_or(0, |_| address(&after)));
        let made = || {
            let removals = Arc::new(Removals::between(&before, goal.map(|_| &*after)));
            (Arc::clone(&before), Arc::clone(&after), removals)
        };
        Some(Arc::clone(&self.by_sets.entry(key).or_insert_with(made).2))
    }

    fn identities(&self, number: Option<PairId>) -> Option<Arc<Identities>> {
        match number {
            Some(_) => identities(self.fleet, self.facts, &self.fleet.pair_of(number)?),
            None => Some(Arc::clone(&self.nothing)),
        }
    }

    /// Other bundles whose goals declare any of the removed objects, in cluster `only` or in any cluster.
    fn new_owners(&mut self, name: &str, removed: &BTreeSet<&Identity>, only: Option<u32>) -> NewOwners<'a> {
        let bundles = self.fleet.bundles().iter().map(|(name, one)| (name.as_str(), &**one));
        let in_one: Vec<_>;
        let goals = match only {
            Some(cluster) => {
                let goal = |one: &Bundle| one.goal().get(&cluster).copied().into_iter().collect();
                in_one = bundles.map(|(name, one)| (name, one, goal(one))).collect();
                &in_one
            }
            None => &*self.goals.get_or_insert_with(|| {
                bundles.map(|(name, one)| (name, one, one.goal().values().copied().collect())).collect()
            }),
        };
        let fleet = self.fleet;
        let others = goals.iter().filter(|(other, ..)| *other != name);
        let owners = others.filter_map(|(other, bundle, pairs)| {
            let taken = pairs.iter().filter_map(|pair| {
                let named = fleet.pair_of(Some(*pair)).and_then(|pair| identities(fleet, self.facts, &pair));
                let taken = named.map(|named| common(&named, removed));
                taken.as_ref().is_none_or(|taken| !taken.is_empty()).then_some((*pair, taken))
            });
            let taken: BTreeMap<PairId, TakenObjects> = taken.collect();
            (!taken.is_empty()).then_some((*other, *bundle, taken))
        });
        NewOwners(owners.collect())
    }

    /// The removals after transfers are subtracted; `None` while a body is missing.
    fn subtract_transfers(
        &self,
        transition: Transition,
        takeovers: &[Takeover],
        owners: &NewOwners<'_>,
        unadjusted: &Arc<Removals>,
    ) -> MaybeRemovals {
        let mut remaining: BTreeSet<&Identity> = unadjusted.objects.iter().chain(&unadjusted.kept).collect();
        let (mut transferred, mut pending) = (BTreeMap::new(), BTreeSet::new());
        for (at, goal, assigned) in takeovers {
            let Some((name, _, all)) = owners.0.get(*at) else { continue };
            // A goal whose body is missing could declare any object.
            let taken = all.get(goal)?.as_ref()?;
            // If several bundles declare an object, the first one gets it.
            let moved_out: Vec<Identity> = taken.iter().filter(|id| remaining.remove(id)).cloned().collect();
            if moved_out.is_empty() {
                continue;
            }
            if *assigned != Some(*goal) {
                let named = self.identities(*assigned)?;
                if !moved_out.iter().all(|id| named.objects.contains_key(id)) {
                    pending.insert((*name).to_owned());
                }
            }
            transferred.insert((*name).to_owned(), moved_out);
        }
        if transferred.is_empty() {
            return Some(Arc::clone(unadjusted));
        }
        let (before, after) = (self.identities(transition.0)?, self.identities(transition.1)?);
        Some(Arc::new(Removals::with_transfers(&before, transition.1.map(|_| &*after), transferred, pending)))
    }
}

impl NewOwners<'_> {
    /// The candidates whose goal in this cluster declares a removed object.
    fn of(&self, cluster: ClusterId) -> Vec<Takeover> {
        let all = self.0.iter().enumerate();
        let takeovers = all.filter_map(|(at, (_, bundle, taken))| {
            let goal = bundle.goal().get(&cluster).filter(|goal| taken.contains_key(goal))?;
            Some((at, *goal, bundle.assigned().get(&cluster).copied()))
        });
        takeovers.collect()
    }
}

/// Whether each transferred object is in the `content` of a bundle that targets the cluster. A stage that is behind may
/// still have it in another bundle than its goal says.
pub(crate) fn have_new_owners(
    fleet: &Fleet,
    facts: &dyn Facts,
    cluster: ClusterId,
    removals: &Removals,
    content: impl Fn(&Bundle) -> Option<Pair>,
) -> bool {
    let targeting = fleet.bundles().values().filter(|bundle| bundle.goal().contains_key(&cluster));
    let lists: Vec<_> = targeting.filter_map(|bundle| facts.identities(&content(bundle)?)).collect();
    !removals.transferred.is_empty()
        && removals
            .transferred
            .values()
            .flatten()
            .all(|object| lists.iter().any(|list| list.objects.contains_key(object)))
}

/// The intersection, in time proportional to the smaller set.
fn common(named: &Identities, removed: &BTreeSet<&Identity>) -> BTreeSet<Identity> {
    if named.objects.len() < removed.len() {
        named.objects.keys().filter(|id| removed.contains(id)).cloned().collect()
    } else {
        removed.iter().filter(|id| named.objects.contains_key(**id)).map(|id| (*id).clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use hub_desired::goal::Pair;
    use proto_model::GroupKind;

    use super::super::ObjectSet;
    use super::*;

    /// The first bits of a variant's digest select its objects.
    struct Subsets;

    fn objects(variant: &Digest) -> Identities {
        let all =
            [("v1", "Service", "a"), ("v1", "Service", "b"), ("apps/v1", "Deployment", "a")].into_iter().enumerate();
        let selected = all.filter(|(bit, _)| variant.0[0] & (1 << bit) != 0);
        selected
            .map(|(_, (version, kind, name))| Identity {
                kind: GroupKind::of(version, kind),
                namespace: "shop".into(),
                name: name.into(),
            })
            .collect()
    }

    impl Facts for Subsets {
        fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
            Some(Arc::new(objects(&pair.variant)))
        }

        fn object_set(&self, variant: &Digest) -> Option<ObjectSet> {
            Some(ObjectSet::of(&objects(variant)))
        }
    }

    #[test]
    fn comparing_object_sets_equals_comparing_objects() {
        let (mut fleet, variant) = (Fleet::new("hub"), |seed: u32| Digest::of(&seed.to_be_bytes()));
        let pair = |seed| Pair { variant: variant(seed), variables: Digest::default() };
        let ids = Vec::from_iter((0..200).map(|seed| fleet.edit_for_test().pairs.intern(pair(seed))));
        let mut cache = RemovalCache::new(&fleet, &Subsets);
        for seed in 1..200 {
            let (before, after) = (objects(&variant(seed - 1)), objects(&variant(seed)));
            let transition = (ids.get(seed as usize - 1).copied(), ids.get(seed as usize).copied());
            let expected = Removals::between(&before, Some(&after));
            assert!(before.objects.keys().filter(|id| !after.objects.contains_key(id)).eq(&expected.objects));
            assert!(before.objects.keys().is_sorted_by_key(|id| (&id.kind.group, &id.kind.kind, &id.name)));
            assert_eq!(cache.without_transfers(transition).as_deref(), Some(&expected));
            assert_eq!(cache.between_same_objects(transition).is_some(), before == after);
        }
    }
}
