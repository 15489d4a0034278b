//! Spaces out the publishes for clusters that join, so that many clusters joining at once share few of them.
//!
//! Such a publish computes only the new goals, but every replica digests each changed bundle's whole goal. The pause
//! therefore grows with the number of all goals. A commit, a removal or a change of labels never waits for it.
//! [Backfills](crate::state::backfill) have the same cost, and pause alike.

use std::time::Duration;

use crate::limits;
use crate::state::Fleet;

/// The time from one publish for new clusters until the next may start.
#[must_use]
pub fn pause(fleet: &Fleet) -> Duration {
    pause_for(fleet.bundles().values().map(|bundle| bundle.goal().len() as u64).sum())
}

fn pause_for(pairs: u64) -> Duration {
    let millis = (pairs / 1_000).saturating_mul(limits::JOIN_PAUSE_MILLIS_PER_1000_PAIRS);
    Duration::from_millis(millis.min(limits::JOIN_PAUSE_MILLIS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_fleet_never_pauses_and_a_large_one_has_a_limit() {
        assert_eq!(
            [0, 999, 5_000, 50_000, u64::MAX].map(|pairs| pause_for(pairs).as_millis()),
            [0, 0, 100, 1_000, 30_000]
        );
    }
}
