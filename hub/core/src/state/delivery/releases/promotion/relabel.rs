//! Lets a cluster move from one stage of a pipeline to another. From level 10.
//!
//! Its old stage gives it up without an approval, and also while that stage is pinned or busy with an older commit. The
//! new stage treats it like any new cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::feature::Feature;
use roaring::RoaringBitmap;

use crate::state::Bundle;
use crate::state::delivery::DeliveryHandler;

impl Bundle {
    /// Whether the cluster belongs to another stage of this bundle's pipeline.
    pub(crate) fn is_in_other_stage(&self, cluster: u32) -> bool {
        self.other_stages.contains(cluster)
    }

    /// Whether a stage has to give a cluster up. That cannot wait for its first promotion after a hub recovery, which
    /// may need this very cluster in an earlier stage.
    pub(crate) fn must_release(&self, cluster: u32) -> bool {
        self.stage.as_ref().is_some_and(|stage| !stage.is_held)
            && self.is_in_other_stage(cluster)
            && !self.goal.contains_key(&cluster)
    }
}

impl DeliveryHandler<'_> {
    /// `names` are the stages of one source. Returns the bundles whose [`Bundle::other_stages`] changed.
    pub(super) fn record_other_stages(&mut self, names: &[String]) -> Vec<String> {
        let mut pipelines: BTreeMap<String, Vec<(&String, RoaringBitmap)>> = BTreeMap::new();
        for name in names.iter().filter(|_| self.header.supports(Feature::Guarantees)) {
            let Some(bundle) = self.delivery.bundles.get(name) else { continue };
            let first_stage = self.delivery.earlier_stages(bundle).last().unwrap_or(name);
            let targets = bundle.latest_goal().keys().copied().collect();
            pipelines.entry(first_stage.to_owned()).or_default().push((name, targets));
        }
        let mut changed = Vec::new();
        for stages in pipelines.into_values() {
            let all = stages.iter().fold(RoaringBitmap::new(), |all, (_, targets)| all | targets);
            for (name, targets) in stages {
                let others = &all - targets;
                let former =
                    self.delivery.bundles.get(name).into_iter().flat_map(|bundle| self.delivery.renamed_from(bundle));
                let all_names: Vec<String> = former.map(|(former, _)| former).chain([name]).cloned().collect();
                for name in all_names {
                    if let Some(bundle) =
                        self.delivery.bundles.get_mut(&name).filter(|bundle| bundle.other_stages.0 != others)
                    {
                        Arc::make_mut(bundle).other_stages.0.clone_from(&others);
                        changed.push(name);
                    }
                }
            }
        }
        changed
    }

    pub(super) fn release_relabelled(&mut self, name: &str) {
        let Some(known) = self.delivery.bundles.get(name) else { return };
        let mut bundle = Bundle::clone(known);
        if bundle.queued.is_some() || bundle.stale {
            for cluster in known.goal.keys().filter(|cluster| known.is_in_other_stage(**cluster)) {
                bundle.goal.remove(cluster);
            }
        }
        self.delivery.update_exemptions(&mut bundle);
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
    }
}
