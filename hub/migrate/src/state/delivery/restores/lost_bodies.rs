//! Marks the pairs whose bodies the hub has lost, so that neither backups nor new replicas wait for them.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;

use crate::state::Bundle;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::garbage::used_pairs;

impl DeliveryHandler<'_> {
    pub(in crate::state) fn mark_lost(&mut self, missing: &BTreeSet<Digest>) {
        // A pair that is lost already keeps the object list that its spokes reported.
        let lost = self.delivery.pairs.iter().filter(|pair| {
            missing.contains(&pair.variant) && !self.delivery.lost.contains_key(pair)
                || missing.contains(&pair.variables)
        });
        self.delivery.lost.extend(lost.map(|pair| (pair, None)).collect::<Vec<_>>());
        let forget = |bundle: &Bundle| {
            let mut bundle = bundle.clone();
            bundle.past.releases.iter_mut().for_each(|release| release.variants.retain(|one| !missing.contains(one)));
            Arc::make_mut(&mut bundle.past.revisions).drop_lost(missing);
            Arc::make_mut(&mut bundle.past.changes).drop_lost(missing);
            Arc::new(bundle)
        };
        self.delivery.bundles =
            self.delivery.bundles.iter().map(|(name, bundle)| (name.clone(), forget(bundle))).collect();
    }
}

/// Drops the lost pairs that nothing refers to. A pair goes together with its mark: without the mark, backups and new
/// replicas would wait for its variant.
pub(in crate::state::delivery) fn forget_lost(handler: &mut DeliveryHandler<'_>) {
    if handler.delivery.lost.is_empty() {
        return;
    }
    let mut used = used_pairs(handler.delivery);
    used.extend(
        handler.delivery.bundles.values().flat_map(|bundle| bundle.assignments.unrestored.values().flatten().copied()),
    );
    let is_used = |pair: &Pair| handler.delivery.pairs.number(pair).is_some_and(|number| used.contains(number));
    let unused: BTreeSet<Pair> = handler.delivery.lost.keys().filter(|pair| !is_used(pair)).copied().collect();
    handler.delivery.pairs.remove(&unused);
    for pair in &unused {
        handler.delivery.lost.remove(pair);
    }
}
