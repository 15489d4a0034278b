//! Converts the stored causes of failures from sentences to fields.

use std::sync::Arc;

use crate::state::{Bundle, Delivery};

impl Delivery {
    pub(in crate::state) fn decode_failures(&mut self) {
        for (name, mut bundle) in self.bundles.clone() {
            decode_failures(Arc::make_mut(&mut bundle));
            self.bundles.insert(name, bundle);
        }
    }
}

fn decode_failures(bundle: &mut Bundle) {
    if let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) {
        let known = rollout.failure_causes.iter().filter(|(_, stored)| stored.cause().is_some());
        rollout.failure_causes = known.map(|(cluster, stored)| (*cluster, stored.decoded())).collect();
    }
    let in_rollouts = bundle.past.rollouts.iter_mut().flat_map(|record| &mut record.failed);
    for failed in in_rollouts.chain(Arc::make_mut(&mut bundle.past.results).failed_clusters_mut()) {
        failed.2 = failed.2.decoded();
    }
}
