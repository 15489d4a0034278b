//! Finds the pairs and variants that are still in use, and drops the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::Digest;
use roaring::RoaringBitmap;

use super::{Delivery, DeliveryHandler, DeliveryView};
use crate::state::ChangedContent;

impl Delivery {
    pub(super) fn used_pairs(&self) -> RoaringBitmap {
        self.bundles
            .values()
            .flat_map(|bundle| {
                bundle
                    .goal
                    .values()
                    .chain(bundle.assigned.values())
                    .chain(bundle.proven.values())
                    .chain(bundle.applied.pairs())
                    .chain(bundle.track_record.pairs())
                    .chain(bundle.past_transfers.iter().flat_map(|transfer| transfer.pairs()))
                    .chain(bundle.withdrawal.iter().flat_map(|withdrawal| withdrawal.pairs()))
                    .chain(bundle.stage.iter().flat_map(|stage| stage.pairs()))
                    .chain(bundle.rejected_in.iter().map(|(_, pair)| pair))
                    .chain(bundle.queued.iter().flat_map(|next| next.goal.values()))
                    .chain(bundle.rollout.iter().flat_map(|rollout| rollout.previous_pairs.values().flatten()))
                    .copied()
                    .chain(bundle.approved.values().filter_map(|pair| *pair).collect::<Vec<_>>())
            })
            .collect()
    }

    /// The variable tables that only a rollback, or the status of an earlier commit, needs.
    pub fn revision_variables(&self) -> impl Iterator<Item = Digest> {
        let changed = self.changed_contents().flat_map(ChangedContent::variables);
        self.bundles.values().flat_map(|bundle| bundle.revisions.variables()).chain(changed)
    }

    fn changed_contents(&self) -> impl Iterator<Item = &ChangedContent> {
        self.bundles.values().flat_map(|bundle| bundle.changes.contents())
    }
}

impl DeliveryView<'_> {
    pub(in crate::state) fn variants(&self) -> BTreeSet<Digest> {
        // Lost variants may exist only in clusters.
        let pairs = self.delivery.pairs.iter().filter(|pair| !self.delivery.lost.contains_key(pair));
        // Not `collect`, which would first buffer a digest for every pair.
        let mut out = BTreeSet::new();
        out.extend(pairs.map(|pair| pair.variant));
        out.extend(self.sources.renderings().values().copied());
        let releases = self.delivery.bundles.values().flat_map(|bundle| &bundle.releases);
        out.extend(releases.flat_map(|release| &release.variants).copied());
        out.extend(self.delivery.bundles.values().flat_map(|bundle| bundle.revisions.variants()));
        out.extend(self.delivery.changed_contents().flat_map(ChangedContent::variants));
        let staged = self.sources.staged().into_iter().flat_map(|staged| &staged.parts);
        out.extend(staged.flat_map(|part| &part.pairs).map(|pair| pair.variant));
        out
    }
}

impl DeliveryHandler<'_> {
    pub(super) fn sweep(&mut self) {
        if !self.delivery.pairs.wants_sweep() {
            return;
        }
        self.delivery.pairs.sweep(&self.delivery.used_pairs());
        self.drop_unused_charts();
    }

    fn drop_unused_charts(&mut self) {
        let mut used = None;
        for (name, mut bundle) in
            self.delivery.bundles.clone().into_iter().filter(|(_, bundle)| !bundle.charts.is_empty())
        {
            let used = used.get_or_insert_with(|| self.view().variants());
            if bundle.charts.keys().all(|variant| used.contains(variant)) {
                continue;
            }
            let charts = &mut Arc::make_mut(&mut bundle).charts;
            *charts = std::mem::take(charts).into_iter().filter(|(variant, _)| used.contains(variant)).collect();
            self.delivery.bundles.insert(name, bundle);
        }
    }
}
