//! Tells a broken link between two replicas from a stopped replica: a replica that anyone reaches is running.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits;

/// The connections that one replica opens to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    pub from: u64,
    pub to: u64,
}

#[derive(Debug, Default)]
pub struct LinkTracker {
    /// Since when each link to a running replica has been down.
    down_since_millis: BTreeMap<Link, u64>,
}

impl LinkTracker {
    /// Returns the broken links. `is_up` has the links of this replica and of those that it reaches.
    pub fn sample(&mut self, own_id: u64, is_up: &BTreeMap<Link, bool>, now_millis: u64) -> Vec<Link> {
        let reached = is_up.iter().filter(|(_, is_up)| **is_up).map(|(link, _)| link.to);
        let running: BTreeSet<u64> = reached.chain([own_id]).collect();
        let down = is_up.iter().filter(|(link, is_up)| !**is_up && running.contains(&link.to));
        let since = |link: &Link| self.down_since_millis.get(link).copied().unwrap_or(now_millis);
        self.down_since_millis = down.map(|(link, _)| (*link, since(link))).collect();
        let has_lasted = |since_millis: u64| now_millis - since_millis >= limits::LINK_BROKEN_SECS * 1_000;
        self.down_since_millis.iter().filter(|(_, since)| has_lasted(**since)).map(|(link, _)| *link).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LASTING_MILLIS: u64 = limits::LINK_BROKEN_SECS * 1_000;

    /// The links of three replicas, as far as the first knows them.
    fn links(down: &[(u64, u64)]) -> BTreeMap<Link, bool> {
        let all = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)].into_iter();
        let known = all.filter(|(from, _)| !down.contains(&(1, *from)));
        known.map(|(from, to)| (Link { from, to }, !down.contains(&(from, to)))).collect()
    }

    #[test]
    fn a_link_is_broken_only_if_its_target_runs() {
        for (from, to) in [(1, 2), (2, 1), (2, 3)] {
            let (mut tracker, links) = (LinkTracker::default(), links(&[(from, to)]));
            assert_eq!(tracker.sample(1, &links, 0), []);
            assert_eq!(tracker.sample(1, &links, LASTING_MILLIS), [Link { from, to }]);
        }
        let (mut tracker, stopped) = (LinkTracker::default(), links(&[(1, 3), (2, 3)]));
        assert_eq!([0, LASTING_MILLIS].map(|now| tracker.sample(1, &stopped, now).len()), [0, 0]);
    }

    #[test]
    fn a_replica_that_returns_is_not_reached_by_all_at_once() {
        let mut tracker = LinkTracker::default();
        tracker.sample(1, &links(&[(2, 3)]), 0);
        tracker.sample(1, &links(&[(1, 3), (2, 3)]), 500);
        assert_eq!(tracker.sample(1, &links(&[(2, 3)]), 10 * LASTING_MILLIS), []);
    }
}
