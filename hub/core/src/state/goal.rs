//! Looks up what a bundle asks of one cluster.

use hub_desired::goal::Goal;

use super::{Column, Fleet};

impl Fleet {
    /// A cluster's entry in one of a bundle's goals, such as [`Bundle::latest_goal`](super::Bundle::latest_goal).
    #[must_use]
    pub fn goal_in(&self, goals: &Column<u32>, cluster: u32) -> Goal {
        self.pair_of(goals.get(&cluster).copied()).map_or(Goal::Remove, Goal::from)
    }
}
