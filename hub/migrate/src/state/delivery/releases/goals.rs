//! Looks up what a bundle asks of one cluster.

use hub_desired::goal::Pair;

use crate::state::{Bundle, ClusterId, Delivery, PairId};

impl Delivery {
    pub(crate) fn pair_of(&self, number: Option<PairId>) -> Option<Pair> {
        self.pairs.pair(number?)
    }

    pub(crate) fn can_suspend(&self, cluster: ClusterId, bundle: &str) -> bool {
        self.bundles.get(bundle).is_some_and(|found| {
            found.assignments.is_deployed_to(cluster) || found.goals.in_force.contains_key(&cluster)
        })
    }

    pub(crate) fn assigned(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.pairs.pair(*bundle.assignments.pairs.get(&number)?)
    }

    pub(crate) fn goal(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.pairs.pair(*bundle.goals.in_force.get(&number)?)
    }
}
