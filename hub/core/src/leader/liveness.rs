//! Tracks which clusters are offline, and whether the hub itself may be the cause.
//!
//! A brief disconnection is normal: the spoke is switching replicas or has a bad network. After a grace period the
//! cluster counts as offline. If many clusters disconnect together, or with a lost replica, the fault is more likely at
//! the hub. The hub is then *impaired*, and rollouts pause for a while instead of failing clusters.
//!
//! A new leader rebuilds this state from the replicas' reports and the last-seen times in the log.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use crate::inputs::Connectivity;
use crate::limits;

const GRACE_MILLIS: u64 = limits::SILENCE_GRACE_SECS * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionState {
    Connected,
    /// Disconnected this many milliseconds ago; `None` if the time is unknown.
    Disconnected(Option<u64>),
    /// Absent for this many milliseconds, and known not to have lost its replica.
    Gone(u64),
    NeverEnrolled,
}

/// Many clusters that disconnected together.
#[derive(Debug)]
struct Outage {
    since: u64,
    missing: RoaringBitmap,
    /// The outage is over once at most this many are still missing.
    tolerated: u64,
}

/// All times are milliseconds on the leader's monotonic clock.
#[derive(Debug, Default)]
pub struct LivenessTracker {
    started_at: Option<u64>,
    disconnected_since: BTreeMap<u32, u64>,
    outage: Option<Outage>,
    /// Since when a replica has been unreachable.
    replica_lost: Option<u64>,
    /// The number of clusters that disconnected with it.
    most_stranded: u64,
}

impl LivenessTracker {
    /// Takes a new sample. `explained` lists clusters that were just updated and are not healthy yet: if they
    /// disconnect, the release is the suspect, unless their replica was lost too.
    pub fn sample(
        &mut self,
        connections: impl IntoIterator<Item = (u32, ConnectionState)>,
        explained: impl IntoIterator<Item = u32>,
        is_replica_lost: bool,
        now_millis: u64,
    ) -> Connectivity {
        let mut connections = Vec::from_iter(connections);
        let clusters = connections.len() as u64;
        connections.retain(|(_, connection)| *connection != ConnectionState::Connected);
        self.sample_absent(clusters, connections, explained, is_replica_lost, now_millis)
    }

    /// Like [`Self::sample`], for a fleet of this many `clusters`. `connections` may leave out the connected ones.
    pub fn sample_absent(
        &mut self,
        clusters: u64,
        connections: impl IntoIterator<Item = (u32, ConnectionState)>,
        explained: impl IntoIterator<Item = u32>,
        is_replica_lost: bool,
        now_millis: u64,
    ) -> Connectivity {
        let started_at = *self.started_at.get_or_insert(now_millis);
        let (mut gone, mut unenrolled) = (BTreeMap::new(), RoaringBitmap::new());
        let mut long_gone = RoaringBitmap::new();
        let mut just_gone = RoaringBitmap::new();
        for (cluster, connection) in connections {
            match connection {
                ConnectionState::Gone(ago) if ago >= GRACE_MILLIS => long_gone.extend([cluster]),
                ConnectionState::Gone(_) => just_gone.extend([cluster]),
                ConnectionState::Connected => {}
                ConnectionState::Disconnected(ago) => {
                    let since = ago.map_or(started_at, |ago| now_millis.saturating_sub(ago));
                    gone.insert(cluster, self.disconnected_since.get(&cluster).copied().unwrap_or(since));
                }
                ConnectionState::NeverEnrolled => {
                    unenrolled.insert(cluster);
                }
            }
        }
        self.disconnected_since = gone;
        let disconnected: RoaringBitmap = self.disconnected_since.keys().copied().collect();
        let is_recent = |since: &u64| now_millis.saturating_sub(*since) < GRACE_MILLIS;
        let recent: RoaringBitmap =
            self.disconnected_since.iter().filter(|(_, since)| is_recent(since)).map(|(cluster, _)| *cluster).collect();
        // A new leader has not heard from every cluster yet.
        let offline = if is_recent(&started_at) { RoaringBitmap::new() } else { &disconnected - &recent };
        self.replica_lost = is_replica_lost.then(|| self.replica_lost.unwrap_or(now_millis));
        let explained: RoaringBitmap = explained.into_iter().collect();
        let disconnected = disconnected | &just_gone | &long_gone;
        let together = (just_gone | &recent) - explained;
        // A lost replica explains only disconnections within one grace period. Later ones were served by another
        // replica.
        if self.replica_lost.as_ref().is_some_and(is_recent) {
            self.most_stranded = self.most_stranded.max(recent.len());
            // Of very many, a few never return.
            self.add_to_outage(recent, self.most_stranded * limits::IMPAIRED_PERCENT / 100, now_millis);
        } else {
            self.most_stranded = 0;
        }
        self.add_to_outage(together, tolerated(clusters), now_millis);
        self.outage.take_if(|outage| outage.is_over(&disconnected, now_millis));
        Connectivity {
            disconnected: disconnected | &unenrolled,
            offline: offline | long_gone | &unenrolled,
            unenrolled,
            is_impaired: self.outage.is_some(),
        }
    }

    fn add_to_outage(&mut self, missing: RoaringBitmap, tolerated: u64, now_millis: u64) {
        if missing.len() > tolerated {
            let new = Outage { since: now_millis, missing: RoaringBitmap::new(), tolerated };
            let outage = self.outage.get_or_insert(new);
            outage.missing |= missing;
            outage.tolerated = outage.tolerated.min(tolerated);
        }
    }
}

impl Outage {
    fn is_over(&mut self, disconnected: &RoaringBitmap, now_millis: u64) -> bool {
        self.missing &= disconnected;
        now_millis.saturating_sub(self.since) >= limits::IMPAIRED_SECS_MAX * 1_000
            || self.missing.len() <= self.tolerated
    }
}

/// The number of clusters that may disconnect within one grace period before the hub counts as impaired.
fn tolerated(clusters: u64) -> u64 {
    (clusters * limits::IMPAIRED_PERCENT / 100).max(limits::IMPAIRED_CLUSTERS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000;

    /// A hundred clusters, some of them disconnected.
    struct Fleet {
        tracker: LivenessTracker,
        gone: BTreeMap<u32, u64>,
        explained: RoaringBitmap,
        now: u64,
    }

    impl Fleet {
        fn new() -> Self {
            let mut fleet = Self {
                tracker: LivenessTracker::default(),
                gone: BTreeMap::new(),
                explained: RoaringBitmap::new(),
                now: 1_000_000,
            };
            fleet.after(0);
            fleet.after(120);
            fleet
        }

        fn after(&mut self, secs: u64) -> Connectivity {
            self.sample(secs, false)
        }

        fn sample(&mut self, secs: u64, is_replica_lost: bool) -> Connectivity {
            self.now += secs * SECOND;
            let (now, gone) = (self.now, &self.gone);
            let connections = (0..100).map(|cluster| {
                (
                    cluster,
                    gone.get(&cluster)
                        .map_or(ConnectionState::Connected, |since| ConnectionState::Disconnected(Some(now - since))),
                )
            });
            self.tracker.sample(connections, &self.explained, is_replica_lost, now)
        }

        fn disconnect(&mut self, clusters: std::ops::Range<u32>) {
            self.gone.extend(clusters.map(|cluster| (cluster, self.now)));
        }
    }

    #[test]
    fn cluster_is_offline_after_the_grace_period() {
        let mut fleet = Fleet::new();
        fleet.disconnect(0..1);
        let connectivity = fleet.after(59);
        assert_eq!(
            (connectivity.disconnected.len(), connectivity.offline.len(), connectivity.is_impaired),
            (1, 0, false)
        );
        assert_eq!(fleet.after(1).offline.len(), 1);
        fleet.gone.clear();
        assert_eq!(fleet.after(1), Connectivity::default());
    }

    #[test]
    fn unenrolled_clusters_are_offline_without_impairment() {
        let connections = (0..100).map(|cluster| {
            (cluster, if cluster < 50 { ConnectionState::NeverEnrolled } else { ConnectionState::Connected })
        });
        let connectivity = LivenessTracker::default().sample(connections, [], false, 0);
        assert_eq!(
            (connectivity.disconnected.len(), connectivity.offline.len(), connectivity.is_impaired),
            (50, 50, false)
        );
        assert_eq!(connectivity.unenrolled, (0..50).collect());
    }

    #[test]
    fn mass_disconnection_impairs_the_hub_temporarily() {
        let mut fleet = Fleet::new();
        fleet.disconnect(0..6);
        assert!(fleet.after(1).is_impaired);
        assert!(fleet.after(300).is_impaired, "the clusters are still disconnected");
        assert!(!fleet.after(300).is_impaired, "impairment ends after ten minutes");
        assert_eq!(fleet.after(1).offline.len(), 6);
        fleet.disconnect(10..16);
        assert!(fleet.after(1).is_impaired);
        fleet.gone.retain(|cluster, _| *cluster < 12);
        assert!(!fleet.after(1).is_impaired, "most clusters have reconnected");
    }

    #[test]
    fn gradual_disconnections_do_not_impair_the_hub() {
        let mut fleet = Fleet::new();
        for hour in 0..10 {
            fleet.disconnect(hour * 5..hour * 5 + 5);
            assert!(!fleet.after(1).is_impaired);
            fleet.after(3_600);
        }
        assert_eq!(fleet.after(1).offline.len(), 50);
    }

    #[test]
    fn lost_replica_explains_only_its_own_clusters() {
        let mut fleet = Fleet::new();
        assert!(!fleet.sample(1, true).is_impaired, "the replica served no cluster");
        fleet.disconnect(0..1);
        assert!(fleet.sample(1, true).is_impaired);
        fleet.gone.clear();
        assert!(!fleet.sample(1, true).is_impaired);
        // A replica can stay lost for days, while sites go offline as usual.
        fleet.sample(3_600, true);
        fleet.disconnect(1..2);
        assert!(!fleet.sample(1, true).is_impaired);
    }

    #[test]
    fn impairment_from_a_lost_replica_outlasts_the_grace_period() {
        let mut fleet = Fleet::new();
        fleet.disconnect(0..3);
        assert!(fleet.sample(1, true).is_impaired);
        assert!(fleet.sample(300, true).is_impaired, "the clusters are still disconnected");
        assert!(!fleet.sample(300, true).is_impaired, "impairment ends after ten minutes");
        assert_eq!(fleet.sample(1, true).offline.len(), 3);
    }

    #[test]
    fn clusters_that_were_gone_before_hold_no_failover() {
        let connections = [(0, ConnectionState::Gone(3_600 * SECOND)), (1, ConnectionState::Gone(5 * SECOND))];
        let connectivity = LivenessTracker::default().sample_absent(3, connections, [], true, 0);
        assert_eq!((connectivity.is_impaired, connectivity.offline), (false, [0].into()));
    }

    #[test]
    fn the_last_few_clusters_of_a_lost_replica_hold_nothing() {
        let mut fleet = Fleet::new();
        fleet.disconnect(0..40);
        assert!(fleet.sample(1, true).is_impaired);
        fleet.gone.retain(|cluster, _| *cluster < 2);
        assert!(!fleet.sample(1, true).is_impaired && !fleet.sample(1, true).is_impaired);
    }

    #[test]
    fn disconnections_after_an_update_do_not_impair_the_hub() {
        let mut fleet = Fleet::new();
        fleet.explained = (0..30).collect();
        fleet.disconnect(0..30);
        assert!(!fleet.after(1).is_impaired);
        assert_eq!(fleet.after(60).offline.len(), 30);
    }

    #[test]
    fn lost_replica_stops_the_deadline_of_a_cluster_that_is_updating() {
        for (connection, is_impaired) in
            [(ConnectionState::Disconnected(Some(0)), true), (ConnectionState::Gone(0), false)]
        {
            let connectivity = LivenessTracker::default().sample_absent(5, [(0, connection)], [0], true, 0);
            assert_eq!(connectivity.is_impaired, is_impaired, "{connection:?}");
        }
    }

    #[test]
    fn new_leader_waits_a_grace_period_and_ignores_old_disconnections() {
        let mut fleet = Fleet::new();
        fleet.disconnect(0..50);
        fleet.now += 3_600 * SECOND;
        fleet.tracker = LivenessTracker::default();
        let connectivity = fleet.after(0);
        assert_eq!(
            (connectivity.disconnected.len(), connectivity.offline.len(), connectivity.is_impaired),
            (50, 0, false),
            "the clusters have been offline for an hour"
        );
        assert_eq!(fleet.after(60).offline.len(), 50);
    }
}
