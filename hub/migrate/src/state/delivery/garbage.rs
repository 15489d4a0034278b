//! Finds the pairs and variants that are still in use, and drops the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::Digest;

use super::{Delivery, DeliveryHandler, DeliveryView};
use crate::state::{ChangedContent, PairIds};

pub(super) fn used_pairs(delivery: &Delivery) -> PairIds {
    delivery
        .bundles
        .values()
        .flat_map(|bundle| {
            bundle
                .goals
                .in_force
                .values()
                .chain(bundle.assignments.pairs.values())
                .chain(bundle.proofs.proven.values())
                .chain(bundle.assignments.applied.pairs())
                .chain(bundle.proofs.track_record.pairs())
                .chain(bundle.proofs.recalled.iter().flat_map(|recalled| recalled.awaited.values()))
                .chain(bundle.past.transfers.iter().flat_map(|transfer| transfer.pairs()))
                .chain(bundle.past.before_rename.values())
                .chain(bundle.proofs.withdrawal.iter().flat_map(|withdrawal| withdrawal.pairs()))
                .chain(bundle.goals.stage.iter().flat_map(|stage| stage.pairs()))
                .chain(bundle.proofs.rejected_in.iter().map(|(_, pair)| pair))
                .chain(bundle.goals.queued.iter().flat_map(|next| next.goal.values()))
                .chain(bundle.rollout.iter().flat_map(|rollout| rollout.previous_pairs.values().flatten()))
                .copied()
                .chain(bundle.deletions.approved.values().filter_map(|pair| *pair).collect::<Vec<_>>())
        })
        .collect()
}

fn changed_contents(delivery: &Delivery) -> impl Iterator<Item = &ChangedContent> {
    delivery.bundles.values().flat_map(|bundle| bundle.past.changes.contents())
}

impl DeliveryView<'_> {
    pub(in crate::state) fn variants(&self) -> BTreeSet<Digest> {
        // Lost variants may exist only in clusters.
        let lost = self.delivery.lost.keys().filter_map(|pair| self.delivery.pairs.number(pair)).collect();
        let mut out = BTreeSet::from_iter(self.delivery.pairs.variants_without(&lost));
        out.extend(self.sources.renderings().values().copied());
        let releases = self.delivery.bundles.values().flat_map(|bundle| &bundle.past.releases);
        out.extend(releases.flat_map(|release| &release.variants).copied());
        out.extend(self.delivery.bundles.values().flat_map(|bundle| bundle.past.revisions.variants()));
        out.extend(changed_contents(self.delivery).flat_map(ChangedContent::variants));
        let staged = self.sources.staged().into_iter().flat_map(|staged| &staged.parts);
        out.extend(staged.flat_map(|part| &part.pairs).map(|pair| pair.variant));
        out
    }
}

pub(super) fn sweep(handler: &mut DeliveryHandler<'_>) {
    if !handler.delivery.pairs.wants_sweep() {
        return;
    }
    handler.delivery.pairs.sweep(&used_pairs(handler.delivery));
    drop_unused_charts(handler);
}

fn drop_unused_charts(handler: &mut DeliveryHandler<'_>) {
    let mut used = None;
    for (name, mut bundle) in
        handler.delivery.bundles.clone().into_iter().filter(|(_, bundle)| !bundle.past.charts.is_empty())
    {
        let used = used.get_or_insert_with(|| handler.view().variants());
        if bundle.past.charts.keys().all(|variant| used.contains(variant)) {
            continue;
        }
        let charts = &mut Arc::make_mut(&mut bundle).past.charts;
        *charts = std::mem::take(charts).into_iter().filter(|(variant, _)| used.contains(variant)).collect();
        handler.delivery.bundles.insert(name, bundle);
    }
}
