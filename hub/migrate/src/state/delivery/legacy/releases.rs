//! Rolls back to releases that were recorded without a revision, below level 9.
//!
//! Such a release has variants but no variables. A cluster gets its earlier pair if that is still known, and otherwise
//! the release's variant with its current variables. The operator's request is refused where that would be a guess.

use hub_desired::goal::Pair;
use proto_model::Digest;

use crate::state::{Bundle, ClusterId, Delivery, PairId, Release};

impl Delivery {
    /// The pairs for a release without a revision: a cluster's earlier pair if that is still known, otherwise the
    /// release's variant with the current variables.
    pub(in crate::state) fn rollback_pairs(&self, bundle: &Bundle, release: &Release) -> Vec<(ClusterId, Pair)> {
        let back = |(cluster, pair): (&ClusterId, &PairId)| {
            let was = release.clusters.iter().find(|(_, clusters)| clusters.contains(*cluster));
            // A cluster that joined later gets the release's variant if there is only one, and otherwise keeps its
            // assignment.
            let only = release.variants.first().filter(|_| release.variants.len() == 1);
            let now = self.pairs.pair(*pair)?;
            let Some(variant) = was.map(|(variant, _)| variant).or(only) else {
                return Some((*cluster, self.pairs.pair(*bundle.assignments.pairs.get(cluster)?)?));
            };
            let before = bundle.rollout.as_ref().and_then(|rollout| rollout.previous_pairs.get(cluster)?.as_ref());
            let known = before
                .into_iter()
                .chain(bundle.proofs.proven.get(cluster))
                .chain(bundle.assignments.pairs.get(cluster));
            let known = known.filter_map(|pair| self.pairs.pair(*pair)).find(|pair| pair.variant == *variant);
            Some((*cluster, known.unwrap_or(Pair { variant: *variant, ..now })))
        };
        bundle.goals.wanted().0.iter().filter_map(back).collect()
    }
}

/// The last commit that produced a release; empty if the release is no longer retained.
pub(in crate::state::delivery) fn commit_of(bundle: &Bundle, release: &Digest) -> String {
    let found = bundle.past.releases.iter().rev().find(|one| one.release == *release);
    found.map(|one| one.commit.clone()).unwrap_or_default()
}
