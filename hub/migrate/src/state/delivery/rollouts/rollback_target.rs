//! Finds the revision that an operator names for a rollback, and describes what the clusters would get.
//!
//! **Invariant:** a target is restored exactly or refused. Variables are never guessed.

use std::collections::BTreeMap;

use hub_desired::goal::Pair;
use proto_model::Digest;
use roaring::RoaringBitmap;

use crate::state::{Bundle, ClusterId, Delivery, PairId};

/// The content that a rollback would deploy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RollbackTarget {
    /// The revision, or the release if it has none.
    pub id: Digest,
    pub release: Digest,
    /// Empty if unknown.
    pub commit: String,
    /// The new goal, by cluster.
    pub pairs: Vec<(ClusterId, Pair)>,
    /// Clusters that keep what they have, because the target has nothing for them.
    pub stranded: RoaringBitmap,
    /// Clusters that keep what they have, because the target neither ran there nor passed their wave. Those with a newer
    /// revision are also in `stranded`.
    pub unreached: RoaringBitmap,
    /// Clusters that keep what they have, because the target failed there or cut them off.
    pub spared: RoaringBitmap,
    /// Clusters that get an earlier revision for either of those causes, by its commit.
    pub further_back: BTreeMap<String, RoaringBitmap>,
    /// Clusters that get newer content than they have, because they had missed the target.
    pub(in crate::state::delivery) updated: RoaringBitmap,
    /// Whether the target has run in every cluster, or has passed its wave.
    pub(in crate::state::delivery) is_cleared_everywhere: bool,
}

impl RollbackTarget {
    /// Without clusters.
    pub(in crate::state::delivery) fn of(id: Digest, release: Digest, commit: &str) -> Self {
        Self { id, release, commit: commit.into(), is_cleared_everywhere: true, ..Self::default() }
    }
}

/// The clusters that would change to a pair which has failed there.
pub(in crate::state::delivery) fn failed_before(
    delivery: &Delivery,
    bundle: &Bundle,
    pairs: &[(ClusterId, Pair)],
) -> RoaringBitmap {
    let has_failed = |(cluster, pair): &&(ClusterId, Pair)| {
        // A site that has undone the pair by itself is still assigned it.
        let is_change = |number: &PairId| {
            bundle.assignments.pairs.get(cluster) != Some(number) || bundle.reports.reverted().contains(*cluster)
        };
        let number = delivery.pairs.number(pair).filter(is_change);
        number.is_some_and(|number| bundle.proofs.track_record.has_failed(*cluster, number))
    };
    pairs.iter().filter(has_failed).map(|(cluster, _)| *cluster).collect()
}

impl Bundle {
    /// The clusters that a rollback may change: those that have or should have the bundle, and those that the current
    /// rollout removed it from. Where Git removed it earlier, the source may no longer be allowed to deploy.
    pub(crate) fn rollback_clusters(&self) -> RoaringBitmap {
        let updated = self.rollout.iter().flat_map(|rollout| rollout.previous_pairs.keys());
        let all = self.goals.wanted().0.keys().chain(self.assignments.pairs.keys()).chain(updated).copied();
        all.filter(|cluster| !self.goals.is_in_other_stage(*cluster)).collect()
    }
}
