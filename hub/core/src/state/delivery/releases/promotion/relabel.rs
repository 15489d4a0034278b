//! Lets a cluster move from one stage of a pipeline to another.
//!
//! Its old stage gives it up without an approval, and also while that stage is pinned or busy with an older commit. The
//! new stage treats it like any new cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::state::Bundle;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::rollouts::approvals::update_exemptions;

/// `names` are the stages of one source. Returns the bundles whose `Goals::other_stages` changed.
pub(in crate::state::delivery) fn record_other_stages(
    handler: &mut DeliveryHandler<'_>,
    names: &[String],
) -> Vec<String> {
    let mut pipelines: BTreeMap<String, Vec<(&String, RoaringBitmap)>> = BTreeMap::new();
    for name in names {
        let Some(bundle) = handler.delivery.bundles.get(name) else { continue };
        let first_stage = handler.delivery.earlier_stages(bundle).last().unwrap_or(name);
        let targets = bundle.goals.latest_goal().keys().copied().collect();
        pipelines.entry(first_stage.to_owned()).or_default().push((name, targets));
    }
    let mut changed = Vec::new();
    for stages in pipelines.into_values() {
        let all = stages.iter().fold(RoaringBitmap::new(), |all, (_, targets)| all | targets);
        for (name, targets) in stages {
            let others = &all - targets;
            let former =
                handler.delivery.bundles.get(name).into_iter().flat_map(|bundle| handler.delivery.renamed_from(bundle));
            let all_names: Vec<String> = former.map(|(former, _)| former).chain([name]).cloned().collect();
            for name in all_names {
                if let Some(bundle) =
                    handler.delivery.bundles.get_mut(&name).filter(|bundle| bundle.goals.other_stages.0 != others)
                {
                    Arc::make_mut(bundle).goals.other_stages.0.clone_from(&others);
                    changed.push(name);
                }
            }
        }
    }
    changed
}

pub(super) fn release_relabelled(handler: &mut DeliveryHandler<'_>, name: &str) {
    let Some(known) = handler.delivery.bundles.get(name) else { return };
    let mut bundle = Bundle::clone(known);
    if bundle.goals.queued.is_some() || bundle.goals.stale {
        for cluster in known.goals.in_force.keys().filter(|cluster| known.goals.is_in_other_stage(**cluster)) {
            bundle.goals.in_force.remove(cluster);
        }
    }
    update_exemptions(handler.delivery, &mut bundle);
    handler.delivery.bundles.insert(name.into(), Arc::new(bundle));
}
