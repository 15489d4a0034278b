//! The deletion guard's counts, holds and approvals.

use hub_desired::source::catalog::Guard;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::state::{ClusterId, GuardWindow, PairId};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Deletions {
    /// The deletion guard in force.
    pub(crate) guard: Guard,
    /// Recent deletions per cluster, as (hour since 1970, object count).
    pub(crate) deleted: OrdMap<ClusterId, Vec<(u64, u64)>>,
    /// Clusters from which the whole bundle was removed recently, with the hour since 1970.
    pub(crate) emptied: OrdMap<ClusterId, u64>,
    /// Moves that the deletion guard holds.
    pub(in crate::state::delivery) held: OrdMap<ClusterId, GuardHold>,
    /// Deletions that an operator approved: the cluster and the goal that was reviewed (`None`: removal).
    pub(crate) approved: OrdMap<ClusterId, Option<PairId>>,
}

impl Deletions {
    pub(in crate::state::delivery) fn count_deleted(&mut self, cluster: ClusterId, count: u64, window: GuardWindow) {
        let mut list = self.deleted.get(&cluster).cloned().unwrap_or_default();
        list.retain(|(hour, _)| window.contains(*hour));
        match list.last_mut() {
            Some((hour, sum)) if *hour == window.current_hour() => *sum += count,
            _ => list.push((window.current_hour(), count)),
        }
        self.deleted.insert(cluster, list);
    }

    /// Drops deletion counts that are older than the guard's time window.
    pub(in crate::state::delivery) fn expire_deletion_counts(&mut self, window: GuardWindow) {
        let is_recent = |list: &[(u64, u64)]| list.last().is_some_and(|(hour, _)| window.contains(*hour));
        if !self.deleted.values().all(|list| is_recent(list)) {
            let recent = self.deleted.iter().filter(|(_, list)| is_recent(list));
            self.deleted = recent.map(|(cluster, list)| (*cluster, list.clone())).collect();
        }
        if !self.emptied.values().all(|hour| window.contains(*hour)) {
            let recent = self.emptied.iter().filter(|(_, hour)| window.contains(**hour));
            self.emptied = recent.map(|(cluster, hour)| (*cluster, *hour)).collect();
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct GuardHold {
    /// The number of objects that would be deleted.
    pub objects: u64,
    pub since_unix_millis: u64,
}
