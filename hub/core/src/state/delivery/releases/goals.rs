//! Looks up what a bundle asks of one cluster.

use hub_desired::goal::{Goal, Pair};

use crate::state::{Bundle, ClusterId, Column, Delivery, PairId};

impl Delivery {
    #[must_use]
    pub fn pair_of(&self, number: Option<PairId>) -> Option<Pair> {
        self.pairs.pair(number?)
    }

    pub(crate) fn can_suspend(&self, cluster: ClusterId, bundle: &str) -> bool {
        self.bundles.get(bundle).is_some_and(|found| {
            found.assignments.is_deployed_to(cluster) || found.goals.in_force.contains_key(&cluster)
        })
    }

    /// A cluster's entry in one of a bundle's goals, such as `Goals::latest_goal`.
    #[must_use]
    pub fn goal_in(&self, goals: &Column<PairId>, cluster: ClusterId) -> Goal {
        self.pair_of(goals.get(&cluster).copied()).map_or(Goal::Remove, Goal::from)
    }

    #[must_use]
    pub fn assigned(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.pairs.pair(*bundle.assignments.pairs.get(&number)?)
    }

    #[must_use]
    pub fn goal(&self, bundle: &Bundle, number: u32) -> Option<Pair> {
        self.pairs.pair(*bundle.goals.in_force.get(&number)?)
    }
}
