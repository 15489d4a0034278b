//! Spaces out the publishes for clusters that join, so that many clusters joining at once share few of them.
//!
//! Such a publish computes only the new goals, but makes a release of each application that it changes. The pause therefore
//! grows with the number of all goals. A commit, a removal or a change of labels never waits for it. Backfills pause alike.

use std::time::Duration;

use crate::limits;
use crate::state::Fleet;

/// The time from one publish for new clusters until the next may start.
#[must_use]
pub fn pause(fleet: &Fleet) -> Duration {
    pause_for(fleet.bundles().map(|(_, bundle)| bundle.wanted.clusters().len()).sum())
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
