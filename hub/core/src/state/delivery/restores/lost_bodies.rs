//! Marks the pairs whose bodies the hub has lost, so that neither backups nor new replicas wait for them.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Pair;
use proto_model::Digest;

use crate::state::Bundle;
use crate::state::delivery::{DeliveryHandler, DeliveryView};

impl DeliveryView<'_> {
    pub(in crate::state) fn dispensable_bodies(&self, missing: &[Digest]) -> BTreeSet<Digest> {
        let mut bodies = self.variants();
        bodies.extend(self.delivery.pairs.iter().map(|pair| pair.variables).chain(self.delivery.revision_variables()));
        let assigned = self.delivery.bundles.values().flat_map(|bundle| bundle.assigned.values());
        for pair in assigned.filter_map(|number| self.delivery.pairs.pair(*number)) {
            bodies.remove(&pair.variables);
            if !self.delivery.lost.contains_key(&pair) {
                bodies.remove(&pair.variant);
            }
        }
        missing.iter().copied().filter(|digest| bodies.contains(digest)).collect()
    }
}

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
            bundle.releases.iter_mut().for_each(|release| release.variants.retain(|one| !missing.contains(one)));
            Arc::make_mut(&mut bundle.revisions).drop_lost(missing);
            Arc::make_mut(&mut bundle.changes).drop_lost(missing);
            Arc::new(bundle)
        };
        self.delivery.bundles =
            self.delivery.bundles.iter().map(|(name, bundle)| (name.clone(), forget(bundle))).collect();
    }

    /// Drops the lost pairs that nothing refers to. A pair goes together with its mark: without the mark, backups and new
    /// replicas would wait for its variant.
    pub(in crate::state) fn forget_lost(&mut self) {
        if self.delivery.lost.is_empty() {
            return;
        }
        if !self.header.supports(Feature::Restores) {
            return self.forget_lost_marks();
        }
        let mut used = self.delivery.used_pairs();
        used.extend(self.delivery.bundles.values().flat_map(|bundle| bundle.unrestored.values().flatten()));
        let is_used = |pair: &Pair| self.delivery.pairs.number(pair).is_some_and(|number| used.contains(number));
        let unused: BTreeSet<Pair> = self.delivery.lost.keys().filter(|pair| !is_used(pair)).copied().collect();
        self.delivery.pairs.remove(&unused);
        for pair in &unused {
            self.delivery.lost.remove(pair);
        }
    }
}
