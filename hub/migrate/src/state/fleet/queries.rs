//! Questions that concern several parts of the state, and shortcuts for the most common ones about a single part.
//!
//! Ask the others of their part, as in `fleet.delivery().is_rejected(bundle, goal)`.

use crate::feature::Feature;

use super::Fleet;
use crate::state::rollout::Rollout;
use crate::state::{Bundle, Refused, RolloutRecord};

impl Fleet {
    /// Whether every replica has a feature.
    pub(crate) fn supports(&self, feature: Feature) -> bool {
        self.header.supports(feature)
    }

    /// Older replicas cannot decode the commands of a feature, so check this before proposing one.
    pub(crate) fn require(&self, feature: Feature) -> Result<(), Refused> {
        self.header.require(feature)
    }

    /// Builds the history record of a rollout. Pass 0 as the end time if it is still in progress.
    pub(crate) fn rollout_record(&self, bundle: &Bundle, rollout: &Rollout, ended_unix_millis: u64) -> RolloutRecord {
        self.delivery_view().rollout_record(bundle, rollout, ended_unix_millis)
    }

    /// The bundle's earlier rollouts and its current one, oldest first.
    pub(crate) fn rollout_records(&self, bundle: &Bundle) -> Vec<RolloutRecord> {
        self.delivery_view().rollout_records(bundle)
    }

    /// Enrolled clusters that have not resynchronized yet.
    pub(crate) fn unsynced(&self) -> impl Iterator<Item = &str> {
        let clusters = self.clusters().iter().filter(|(_, one)| one.key.is_some() && !self.header.is_resynced(one));
        clusters.map(|(name, _)| &**name)
    }
}
