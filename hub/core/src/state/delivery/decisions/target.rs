//! The rule that chooses what a cluster returns to: *the newest revision, up to a ceiling, that is cleared for the cluster, is
//! not withdrawn and has not failed there*.
//!
//! Example: release 1 has completed. Release 2 has passed the shops, and was waiting for the data centre's approval when
//! release 3 replaced it. That has completed too, and an operator rolls back, with release 2 as the ceiling.
//!
//! | cluster | release 2 | gets |
//! |---|---|---|
//! | a shop | passed its wave | 2 |
//! | a shop that could not pull it | failed there | 1 |
//! | the data centre | was never cleared for it | 1 |

use std::cell::LazyCell;
use std::collections::BTreeMap;

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::standing::Standings;
use crate::state::delivery::DeliveryView;
use crate::state::delivery::releases::peers::Peers;
use crate::state::delivery::releases::revisions::RevisionWalk;
use crate::state::{Bundle, ClusterId, Delivery, PairId, Revision};

/// What the rule has found for one cluster.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) revision: &'a Revision,
    pub(super) pair: Pair,
}

/// What to do about a cluster that joined after a revision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Newcomers {
    FollowPeers,
    HaveNoTarget,
}

pub(super) struct Targets<'a> {
    delivery: &'a Delivery,
    bundle: &'a Bundle,
    pub(super) standings: Standings,
}

impl<'a> Targets<'a> {
    pub(super) fn of(view: &DeliveryView<'a>, bundle: &'a Bundle) -> Self {
        Self { delivery: view.delivery, bundle, standings: Standings::of(view, bundle).with_newcomers(view, bundle) }
    }

    /// Leaves out the clusters for which no revision will do. `is_wanted` can exclude further content.
    pub(super) fn newest_good(
        &self,
        ceiling: &Digest,
        clusters: &RoaringBitmap,
        newcomers: Newcomers,
        is_wanted: impl Fn(ClusterId, Pair) -> bool,
    ) -> BTreeMap<ClusterId, Target<'a>> {
        let mut found = BTreeMap::new();
        let mut open = clusters.clone();
        let mut walk = self.delivery.walk_revisions(self.bundle);
        let mut next = walk.step_back_to(ceiling);
        while let Some(revision) = next.filter(|_| !open.is_empty()) {
            let mut decided = RoaringBitmap::new();
            let peers = LazyCell::new(|| self.peers(&walk, &open));
            for cluster in &open {
                let is_newcomer = !walk.has_cluster(cluster) && self.standings.offers(&revision.id, cluster);
                let pair = match newcomers {
                    Newcomers::FollowPeers if is_newcomer => self.pair_of_peers(&peers, cluster),
                    _ => walk.pair(cluster),
                };
                if let Some(pair) =
                    pair.filter(|pair| is_wanted(cluster, *pair) && self.is_good(revision, cluster, *pair))
                {
                    found.insert(cluster, Target { revision, pair });
                    decided.insert(cluster);
                } else if is_newcomer && pair.is_none() && self.standings.has_completed(&revision.id) {
                    decided.insert(cluster);
                }
            }
            drop(peers);
            open -= decided;
            next = walk.step_back();
        }
        found
    }

    /// Whether a cluster may get its content of a revision.
    pub(super) fn is_good(&self, revision: &Revision, cluster: ClusterId, pair: Pair) -> bool {
        let bundle = self.bundle;
        let is_own = |id: PairId| bundle.assigned().get(&cluster) == Some(&id) || bundle.way_back(cluster) == Some(id);
        let has_run =
            || self.delivery.pairs.number(&pair).is_some_and(is_own) && !self.standings.has_failed(&revision.id);
        !is_ruled_out(self.delivery, bundle, cluster, pair)
            && (!self.delivery.lost.contains_key(&pair) || self.delivery.assigned(bundle, cluster) == Some(pair))
            && (self.standings.offers(&revision.id, cluster) || has_run())
    }

    /// Each cluster's content of one revision, whether or not it may get that.
    pub(super) fn content(&self, id: &Digest, clusters: &RoaringBitmap) -> BTreeMap<ClusterId, Pair> {
        let mut walk = self.delivery.walk_revisions(self.bundle);
        walk.step_back_to(id);
        let peers = LazyCell::new(|| self.peers(&walk, clusters));
        let content =
            |cluster: ClusterId| Some((cluster, walk.pair(cluster).or_else(|| self.pair_of_peers(&peers, cluster))?));
        clusters.iter().filter_map(content).collect()
    }

    /// The clusters that this content has reached or has been cleared for, as part of any revision. It may be withdrawn.
    pub(super) fn cleared_for(&self, id: &Digest, content: &BTreeMap<ClusterId, Pair>) -> RoaringBitmap {
        let mut open: RoaringBitmap =
            content.keys().copied().filter(|cluster| !self.standings.has_reached(id, *cluster)).collect();
        let mut walk = self.delivery.walk_revisions(self.bundle);
        while let Some(revision) = walk.step_back().filter(|_| !open.is_empty()) {
            let has_same = |cluster: &ClusterId| {
                self.standings.has_reached(&revision.id, *cluster)
                    && walk.pair(*cluster).as_ref() == content.get(cluster)
            };
            open -= open.iter().filter(has_same).collect::<RoaringBitmap>();
        }
        content.keys().copied().filter(|cluster| !open.contains(*cluster)).collect()
    }

    /// The clusters whose pair is in no retained revision, such as one that a restored hub has found.
    pub(super) fn without_revision(&self, mut pairs: BTreeMap<ClusterId, Pair>) -> BTreeMap<ClusterId, Pair> {
        let mut walk = self.delivery.walk_revisions(self.bundle);
        while !pairs.is_empty() && walk.step_back().is_some() {
            pairs.retain(|cluster, pair| walk.pair(*cluster) != Some(*pair));
        }
        pairs
    }

    fn peers(&self, walk: &RevisionWalk<'_>, clusters: &RoaringBitmap) -> Peers {
        let asking = clusters.iter().filter(|cluster| walk.pair(*cluster).is_none()).collect();
        // Content that was checked for one cluster's late values says nothing about another's.
        let earlier = walk.pairs().filter(|_| !self.bundle.declaration.has_late_checks);
        Peers::new(self.delivery, (self.bundle.goals.wanted().0, &asking), earlier)
    }

    fn pair_of_peers(&self, peers: &Peers, cluster: ClusterId) -> Option<Pair> {
        peers.earlier_pair(self.delivery.pair_of(self.bundle.goals.wanted().0.get(&cluster).copied())?)
    }
}

/// Whether content was withdrawn from a cluster, or has failed there.
pub(in crate::state::delivery) fn is_ruled_out(
    delivery: &Delivery,
    bundle: &Bundle,
    cluster: ClusterId,
    pair: Pair,
) -> bool {
    delivery.pairs.number(&pair).is_some_and(|id| {
        bundle.proofs.rejected_in.contains(&(cluster, id)) || bundle.proofs.track_record.has_failed(cluster, id)
    })
}
