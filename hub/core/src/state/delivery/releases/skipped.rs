//! Lists the content that Git has had for a cluster since its assignment, whether or not a rollout ever carried it.

use std::cell::LazyCell;

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::changes::ChangeRecord;
use super::revisions::pairs_by_commit;
use crate::state::{Bundle, ClusterId, Delivery};

#[derive(Debug, Default)]
pub(crate) struct SkippedPairs {
    /// Newest first. Where a commit left the variables alone, they are those of the assignment.
    pub(crate) pairs: Vec<Pair>,
    /// Whether older commits have changed the cluster's goal in ways that are no longer recorded.
    pub(crate) has_gap: bool,
}

/// Commits that changed only variables are left out.
pub(crate) fn skipped_pairs(delivery: &Delivery, bundle: &Bundle, cluster: ClusterId, assigned: Pair) -> SkippedPairs {
    let unchanged = Pair { variant: Digest::default(), ..assigned };
    let revisions = LazyCell::new(|| pairs_by_commit(delivery, bundle, cluster));
    let mut skipped = SkippedPairs::default();
    for change in bundle.past.changes.records_for(cluster) {
        let newest_first = match change {
            ChangeRecord::Content(content) => {
                let [before, after] = content.pairs(cluster, unchanged);
                [after, before]
            }
            ChangeRecord::Commit(commit) => match revisions.iter().find(|(own, _)| *own == commit) {
                Some((_, pair)) => [pair.unwrap_or(unchanged), unchanged],
                None => return SkippedPairs { has_gap: true, ..skipped },
            },
            ChangeRecord::Forgotten => return SkippedPairs { has_gap: true, ..skipped },
        };
        for pair in newest_first.into_iter().filter(|pair| pair.variant != unchanged.variant) {
            if pair.variant == assigned.variant {
                return skipped;
            }
            if skipped.pairs.last() != Some(&pair) {
                skipped.pairs.push(pair);
            }
        }
    }
    skipped
}
