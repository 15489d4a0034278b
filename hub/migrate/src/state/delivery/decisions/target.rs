//! Finds the content that a cluster must not return to.

use hub_desired::goal::Pair;

use crate::state::{Bundle, ClusterId, Delivery};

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
