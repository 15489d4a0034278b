//! Expires suspensions by the monotonic clock or the wall clock, whichever comes first.
//!
//! Setting the wall clock back never extends a suspension; setting it forward ends one early, once that time is confirmed.
//! A new leader recomputes the remaining time, capped at the original duration.

use std::collections::{BTreeMap, BTreeSet};

use super::wall_clock::{Reading, Trust};
use crate::limits;
use crate::state::Fleet;
use crate::state::command::ExpiredSuspension;

#[derive(Debug, Default)]
pub(super) struct SuspensionTimers {
    /// The monotonic end time of each suspension, in milliseconds.
    ends: BTreeMap<ExpiredSuspension, u64>,
    /// Suspensions that have expired but are still in `Fleet`.
    expired: BTreeSet<ExpiredSuspension>,
}

impl SuspensionTimers {
    /// Finds expired suspensions and returns the milliseconds until the next expiry.
    pub(super) fn poll(&mut self, fleet: &Fleet, now: Reading, now_mono_millis: u64) -> Option<u64> {
        let before = std::mem::take(&mut self.ends);
        self.expired.clear();
        let mut next = None::<u64>;
        for (cluster, all) in fleet.suspensions() {
            for (scope, one) in all {
                let key = ExpiredSuspension { cluster: cluster.clone(), scope: scope.clone(), id: one.id };
                let duration = one.until_unix_millis.saturating_sub(one.at_unix_millis);
                let by_wall = match now.trust {
                    Trust::Confirmed => one.until_unix_millis.saturating_sub(now.unix_millis).min(duration),
                    Trust::Jumped | Trust::Skewed => duration,
                };
                let end = before.get(&key).copied().unwrap_or(now_mono_millis + by_wall);
                let left = end.saturating_sub(now_mono_millis).min(by_wall);
                if left == 0 {
                    self.expired.insert(key.clone());
                } else {
                    next = Some(next.map_or(left, |next| next.min(left)));
                }
                self.ends.insert(key, end);
            }
        }
        next
    }

    pub(super) fn is_empty(&self) -> bool {
        self.expired.is_empty()
    }

    /// Takes as many expired suspensions as fit into a shared entry.
    pub(super) fn take(&mut self, fleet: &Fleet) -> Vec<ExpiredSuspension> {
        let is_stored = |one: &ExpiredSuspension| {
            let all = fleet.suspensions().get(&one.cluster);
            all.and_then(|all| all.get(&one.scope)).is_some_and(|known| known.id == one.id)
        };
        let expired = std::mem::take(&mut self.expired);
        expired.into_iter().filter(is_stored).take(limits::EXPIRIES_PER_ENTRY_MAX).collect()
    }
}
