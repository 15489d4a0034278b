//! Derives the earlier content of a cluster that joined a bundle later, from the clusters that were there.
//!
//! Example: Git now gives the stores `a`, `b` and the new `c` variant V2, each with its own id. If `a` and `b` had V1
//! with the same variables as now, `c` would have had V1 with its id. If their variables have changed too, `c`'s table
//! has the new values, and nothing is derived.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::delivery::releases::revisions::completed_variant;
use crate::state::delivery::rollouts::approvals::has_unapproved_proof;
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, PairIds};

pub(in crate::state::delivery) struct Peers {
    /// Their earlier pairs, by their pair now.
    by_pair: BTreeMap<Pair, BTreeSet<Pair>>,
    /// Their earlier variants, by their variant now. `None` stands for a cluster whose variables have changed too.
    by_variant: BTreeMap<Digest, BTreeSet<Option<Digest>>>,
}

impl Peers {
    /// It can answer only for the goals of the clusters in `asking`.
    pub(in crate::state::delivery) fn new(
        delivery: &Delivery,
        (goal, asking): (&Column<PairId>, &RoaringBitmap),
        earlier: impl Iterator<Item = (ClusterId, Pair)>,
    ) -> Self {
        let asked: PairIds = asking.iter().filter_map(|cluster| goal.get(&cluster).copied()).collect();
        let mut peers = Self { by_pair: BTreeMap::new(), by_variant: BTreeMap::new() };
        for (cluster, then) in earlier {
            let Some(now) = delivery.pair_of(goal.get(&cluster).copied()) else { continue };
            if goal.get(&cluster).is_some_and(|number| asked.contains(*number)) {
                peers.by_pair.entry(now).or_default().insert(then);
            }
            let variant = (then.variables == now.variables).then_some(then.variant);
            peers.by_variant.entry(now.variant).or_default().insert(variant);
        }
        peers
    }

    /// `None` unless all similar clusters agree.
    pub(in crate::state::delivery) fn earlier_pair(&self, now: Pair) -> Option<Pair> {
        fn only<T: Copy + Ord>(values: &BTreeSet<T>) -> Option<T> {
            values.first().copied().filter(|_| values.len() == 1)
        }
        match self.by_pair.get(&now) {
            // Clusters that lack the same value have nothing else in common.
            _ if now.is_withheld() => None,
            Some(pairs) => only(pairs),
            None => Some(Pair { variant: only(self.by_variant.get(&now.variant)?)??, ..now }),
        }
    }
}

/// How the clusters with a proven revision differ from each other, in that revision or in the goal.
#[derive(Default)]
pub(in crate::state::delivery) struct Differences {
    pub(in crate::state::delivery) in_variants: bool,
    pub(in crate::state::delivery) in_variables: bool,
}

/// `accepts` takes a pair that was derived from a cluster's peers, and the cluster's goal.
fn proven_or_derived(
    delivery: &Delivery,
    bundle: &Bundle,
    clusters: &RoaringBitmap,
    accepts: impl Fn(Pair, Pair) -> bool,
) -> Vec<(ClusterId, Pair)> {
    if bundle.proofs.proven.is_empty() || has_unapproved_proof(bundle) {
        return Vec::new();
    }
    let peers = std::cell::LazyCell::new(|| proven_peers(delivery, bundle, clusters));
    let first_install = |cluster: ClusterId| {
        let goal = delivery.goal(bundle, cluster)?;
        let derived = || {
            // The only proven peer may have come from another group since.
            let is_own =
                |pair: &Pair| completed_variant(delivery, bundle, cluster).is_none_or(|then| then == pair.variant);
            peers.earlier_pair(goal).filter(|pair| accepts(*pair, goal)).filter(is_own)
        };
        let pair = delivery.pair_of(bundle.proofs.proven.get(&cluster).copied()).or_else(derived)?;
        Some((cluster, pair))
    };
    clusters.iter().filter_map(first_install).collect()
}

/// Those of these clusters, which must have a goal, whose [first install](Delivery::first_installs) is their goal.
pub(in crate::state::delivery) fn installing_goal(
    delivery: &Delivery,
    bundle: &Bundle,
    clusters: &RoaringBitmap,
) -> RoaringBitmap {
    if has_unapproved_proof(bundle) {
        return RoaringBitmap::new();
    }
    let unproven = bundle.goals.in_force.changed_set(&bundle.proofs.proven) & clusters;
    let installs = proven_or_derived(delivery, bundle, &unproven, |pair, goal| pair == goal).into_iter();
    let derived = installs.filter(|(cluster, pair)| delivery.goal(bundle, *cluster) == Some(*pair));
    (clusters - &unproven) | derived.map(|(cluster, _)| cluster).collect::<RoaringBitmap>()
}

pub(in crate::state::delivery) fn differences_between_peers(delivery: &Delivery, bundle: &Bundle) -> Differences {
    let mut found = Differences::default();
    for column in [&bundle.proofs.proven, &bundle.goals.in_force] {
        let peers = column.iter().filter(|(cluster, _)| bundle.proofs.proven.contains_key(cluster));
        let mut pairs = peers.filter_map(|(_, pair)| delivery.pairs.pair(*pair)).filter(|pair| !pair.is_withheld());
        let Some(first) = pairs.next() else { continue };
        for pair in pairs {
            found.in_variants |= pair.variant != first.variant;
            found.in_variables |= pair.variables != first.variables;
        }
    }
    found
}

/// It can answer only for those of `clusters` that have no proven pair.
pub(in crate::state::delivery) fn proven_peers(
    delivery: &Delivery,
    bundle: &Bundle,
    clusters: &RoaringBitmap,
) -> Peers {
    let asking: RoaringBitmap = clusters.iter().filter(|cluster| !bundle.proofs.proven.contains_key(cluster)).collect();
    let asked: PairIds = asking.iter().filter_map(|cluster| bundle.goals.in_force.get(&cluster).copied()).collect();
    let changed = bundle.goals.in_force.changed_set(&bundle.proofs.proven);
    // All clusters whose goal is proven say the same about a variant, so one of them is enough.
    let mut unseen = delivery.pairs.variants(asked.iter());
    let mut is_first_of_variant =
        |pair: PairId| !unseen.is_empty() && delivery.pairs.pair(pair).is_some_and(|pair| unseen.remove(&pair.variant));
    let proven = bundle.proofs.proven.iter().filter(|_| !bundle.declaration.has_late_checks);
    let telling = proven
        .filter(|(cluster, pair)| changed.contains(**cluster) || asked.contains(**pair) || is_first_of_variant(**pair));
    let earlier = telling.filter_map(|(cluster, pair)| Some((*cluster, delivery.pairs.pair(*pair)?)));
    Peers::new(delivery, (&bundle.goals.in_force, &asking), earlier)
}
