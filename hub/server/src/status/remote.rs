//! Stores the status received from the other replicas.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use hub_core::state::SessionId;
use hub_views::status::Connection;
use parking_lot::Mutex;
use proto_model::{Digest, Report};
use proto_wire::peer::{ChangeRequest, Link, Readiness};

use super::{ChangeLog, RECONNECT_GRACE, SourceState};
use crate::runtime::unix_millis;

/// One replica's status for one cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ClusterSnapshot {
    /// The last session opened on that replica.
    pub(crate) session: SessionId,
    /// The last session there in which the spoke proved that it has stored the token.
    pub(crate) confirmed: SessionId,
    pub(crate) connection: Connection,
    /// By bundle, the last report and when its state was first reported.
    pub(crate) reports: BTreeMap<String, (Arc<Report>, u64)>,
    pub(crate) fields: super::live_fields::FieldsByBundle,
}

/// A changed cluster's status, as one replica sends it to another.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ClusterUpdate {
    Whole(ClusterSnapshot),
    /// Lacks the reports that are unchanged since the last update.
    Amendment(ClusterSnapshot),
}

/// The digest of a replica's Fleet at one revision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateDigest {
    pub(crate) revision: u64,
    /// The drover-hub version. Digests of different versions are not comparable.
    pub(crate) version: String,
    pub(crate) digest: Digest,
}

/// Status by replica id.
#[derive(Debug, Default)]
pub(crate) struct RemoteStatus {
    replicas: Mutex<BTreeMap<u64, ReplicaStatus>>,
    change_log: Arc<ChangeLog>,
}

#[derive(Debug, Default)]
struct ReplicaStatus {
    clusters: HashMap<String, ClusterSnapshot>,
    /// How many of `clusters` are connected.
    streams: u64,
    /// The clusters that were connected when the replica became unreachable, with that time.
    lost: HashMap<String, Instant>,
    /// Set only for the leader.
    sources: Option<BTreeMap<String, SourceState>>,
    /// `None` while the replica is unreachable.
    applied_index: Option<u64>,
    /// Its latest state digest.
    digest: Option<StateDigest>,
    /// Whether it answers, but lacks the service of this release's replicas.
    is_other_release: bool,
    clock: Option<Clock>,
    readiness: Option<Readiness>,
    /// The addresses with which its process runs.
    address: Option<String>,
    /// The announcements from copies of replicas that it refuses.
    copies: Vec<ChangeRequest>,
    links: Vec<Link>,
}

/// A replica's clock in its last message. Its age is measured on the monotonic clock, so a jump of this replica's clock
/// shows at once.
#[derive(Clone, Copy, Debug)]
struct Clock {
    unix_millis: u64,
    delay_millis: u64,
    received: Instant,
}

impl Clock {
    fn age_millis(self) -> u64 {
        self.delay_millis + self.received.elapsed().as_millis() as u64
    }
}

fn stream_count(snapshot: Option<&ClusterSnapshot>) -> u64 {
    u64::from(snapshot.is_some_and(|one| one.connection.connected))
}

impl RemoteStatus {
    pub(super) fn change_log(&self) -> Arc<ChangeLog> {
        Arc::clone(&self.change_log)
    }

    /// Merges an incremental update. Returns `false` if it amends a cluster that was forgotten here; the replica must
    /// then send everything again.
    pub(crate) fn merge(
        &self,
        replica: u64,
        clusters: Vec<(String, ClusterUpdate)>,
        sources: Option<BTreeMap<String, SourceState>>,
        applied_index: u64,
    ) -> bool {
        let mut all = self.replicas.lock();
        let status = all.entry(replica).or_default();
        let mut is_complete = true;
        for (name, update) in clusters {
            status.lost.remove(&name);
            let mut old = status.clusters.remove(&name);
            status.streams -= stream_count(old.as_ref());
            let (mut new, mut reports) = match (update, &mut old) {
                (ClusterUpdate::Whole(new), _) => (new, BTreeMap::new()),
                (ClusterUpdate::Amendment(new), Some(old)) => {
                    // This leaves only the replaced reports to compare.
                    let replaced = new.reports.keys().filter_map(|bundle| old.reports.remove_entry(bundle)).collect();
                    (new, std::mem::replace(&mut old.reports, replaced))
                }
                (ClusterUpdate::Amendment(_), None) => {
                    is_complete = false;
                    continue;
                }
            };
            self.change_log.snapshot(&name, old.as_ref(), &new);
            if !reports.is_empty() {
                reports.extend(new.reports);
                new.reports = reports;
            }
            status.streams += stream_count(Some(&new));
            status.clusters.insert(name, new);
        }
        status.sources = sources;
        status.applied_index = Some(applied_index);
        is_complete
    }

    pub(crate) fn set_digest(&self, replica: u64, digest: StateDigest) {
        self.replicas.lock().entry(replica).or_default().digest = Some(digest);
    }

    pub(crate) fn set_other_release(&self, replica: u64, is_other_release: bool) {
        self.replicas.lock().entry(replica).or_default().is_other_release = is_other_release;
    }

    pub(crate) fn is_other_release(&self, replica: u64) -> bool {
        self.replicas.lock().get(&replica).is_some_and(|status| status.is_other_release)
    }

    pub(crate) fn set_clock(&self, replica: u64, unix_millis: u64, delay_millis: u64) {
        let clock = Clock { unix_millis, delay_millis, received: Instant::now() };
        self.replicas.lock().entry(replica).or_default().clock = Some(clock);
    }

    /// The Unix milliseconds that a reachable replica's clock shows now.
    pub(crate) fn clock(&self, replica: u64) -> Option<u64> {
        let clock = self.replicas.lock().get(&replica)?.clock?;
        Some(clock.unix_millis + clock.age_millis())
    }

    /// The time since a reachable replica sent the status that is stored here.
    pub(crate) fn age_secs(&self, replica: u64) -> Option<u64> {
        Some(self.replicas.lock().get(&replica)?.clock?.age_millis() / 1_000)
    }

    pub(crate) fn set_readiness(&self, replica: u64, readiness: Option<Readiness>) {
        self.replicas.lock().entry(replica).or_default().readiness = readiness;
    }

    /// `None` if the replica is unreachable.
    pub(crate) fn readiness(&self, replica: u64) -> Option<Readiness> {
        self.replicas.lock().get(&replica)?.readiness.clone()
    }

    pub(crate) fn set_addresses(&self, replica: u64, own: String, copies: Vec<ChangeRequest>) {
        let mut all = self.replicas.lock();
        let status = all.entry(replica).or_default();
        status.address = Some(own).filter(|address| !address.is_empty());
        status.copies = copies;
    }

    /// `None` if the replica is unreachable.
    pub(crate) fn address(&self, replica: u64) -> Option<String> {
        self.replicas.lock().get(&replica)?.address.clone()
    }

    pub(crate) fn copies(&self) -> Vec<ChangeRequest> {
        self.replicas.lock().values().flat_map(|status| status.copies.clone()).collect()
    }

    pub(crate) fn set_links(&self, replica: u64, links: Vec<Link>) {
        self.replicas.lock().entry(replica).or_default().links = links;
    }

    /// Each with the id of the replica that reports it.
    pub(crate) fn links(&self) -> Vec<(u64, Link)> {
        let all = self.replicas.lock();
        all.iter().flat_map(|(id, status)| status.links.iter().map(move |link| (*id, *link))).collect()
    }

    /// The latest state digest of each replica.
    pub(crate) fn digests(&self) -> Vec<StateDigest> {
        self.replicas.lock().values().filter_map(|status| status.digest.clone()).collect()
    }

    /// A replica's applied index and number of connected spokes; `None` if it is unreachable.
    pub(crate) fn progress(&self, replica: u64) -> Option<(u64, u64)> {
        let all = self.replicas.lock();
        let status = all.get(&replica)?;
        Some((status.applied_index?, status.streams))
    }

    /// Marks a replica as unreachable and its spokes as disconnected.
    pub(crate) fn mark_unreachable(&self, replica: u64) {
        if let Some(status) = self.replicas.lock().get_mut(&replica) {
            status.sources = None;
            status.applied_index = None;
            status.clock = None;
            status.readiness = None;
            status.address = None;
            status.copies.clear();
            status.links.clear();
            // This is called after each attempt to reconnect.
            if std::mem::take(&mut status.streams) == 0 {
                return;
            }
            for (name, one) in status.clusters.iter_mut().filter(|(_, one)| one.connection.connected) {
                self.change_log.cluster(name);
                status.lost.insert(name.clone(), Instant::now());
                one.connection.connected = false;
                one.connection.seen_unix_millis = unix_millis();
            }
        }
    }

    /// Whether the cluster's latest session has just ended together with its replica.
    pub(crate) fn was_just_lost(&self, cluster: &str) -> bool {
        let Some(replica) = self.with_cluster(cluster, |replica, _| replica) else { return false };
        let all = self.replicas.lock();
        all.get(&replica).and_then(|status| status.lost.get(cluster)).is_some_and(|at| at.elapsed() < RECONNECT_GRACE)
    }

    /// Drops a replica that was removed from the hub.
    pub(crate) fn forget(&self, replica: u64) {
        if let Some(status) = self.replicas.lock().remove(&replica) {
            status.clusters.keys().for_each(|name| self.change_log.cluster(name));
        }
    }

    pub(crate) fn forget_cluster(&self, cluster: &str) {
        for status in self.replicas.lock().values_mut() {
            status.lost.remove(cluster);
            status.streams -= stream_count(status.clusters.remove(cluster).as_ref());
        }
    }

    /// Calls `read` with the replica that has the cluster's latest session, and with its status there.
    pub(crate) fn with_cluster<T>(&self, cluster: &str, read: impl FnOnce(u64, &ClusterSnapshot) -> T) -> Option<T> {
        let all = self.replicas.lock();
        let found = all.iter().filter_map(|(id, status)| Some((*id, status.clusters.get(cluster)?)));
        let (id, newest) = found.max_by_key(|(_, one)| one.session)?;
        Some(read(id, newest))
    }

    /// Calls `read` with the cluster's status on each replica that has one.
    pub(super) fn map_cluster<T>(&self, cluster: &str, read: impl Fn(&ClusterSnapshot) -> T) -> Vec<T> {
        self.replicas.lock().values().filter_map(|status| status.clusters.get(cluster)).map(read).collect()
    }

    /// A source's status, if another replica is the leader.
    pub(crate) fn source(&self, source: &str) -> Option<SourceState> {
        self.replicas.lock().values().find_map(|status| status.sources.as_ref()?.get(source).cloned())
    }

    /// The leader's source names, if another replica is the leader.
    pub(crate) fn source_names(&self) -> Option<Vec<String>> {
        self.replicas.lock().values().find_map(|status| Some(status.sources.as_ref()?.keys().cloned().collect()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn attached(number: u64, connected: bool) -> Vec<(String, ClusterUpdate)> {
        let (session, connection) =
            (SessionId { incarnation: 1, number }, Connection { connected, ..Connection::default() });
        vec![("a".into(), ClusterUpdate::Whole(ClusterSnapshot { session, connection, ..ClusterSnapshot::default() }))]
    }

    #[test]
    fn newest_session_wins() {
        let remote = RemoteStatus::default();
        let at = |remote: &RemoteStatus| remote.with_cluster("a", |id, one| (id, one.connection.connected));
        assert_eq!(at(&remote), None);
        remote.merge(1, attached(4, true), None, 7);
        remote.merge(2, attached(5, true), None, 7);
        assert_eq!(at(&remote), Some((2, true)));
        // The spoke disconnected from replica 2, and replica 1 has not yet noticed that its stream was replaced.
        remote.merge(2, attached(5, false), None, 7);
        assert_eq!(at(&remote), Some((2, false)));
        remote.mark_unreachable(1);
        remote.forget(2);
        assert_eq!(at(&remote), Some((1, false)));
    }

    #[test]
    fn counts_each_connected_spoke_once() {
        let remote = RemoteStatus::default();
        let after = |clusters| {
            remote.merge(1, clusters, None, 7);
            remote.progress(1).unwrap().1
        };
        assert_eq!([true, true, false, true].map(|connected| after(attached(1, connected))), [1, 1, 0, 1]);
        remote.mark_unreachable(1);
        assert_eq!([after(Vec::new()), after(attached(2, true))], [0, 1]);
        remote.forget_cluster("a");
        assert_eq!(after(Vec::new()), 0);
    }

    #[test]
    fn a_delayed_message_is_old_but_shows_the_right_time() {
        let remote = RemoteStatus::default();
        let before = unix_millis();
        remote.set_clock(1, before - 36_000, 36_000);
        assert!(remote.age_secs(1) >= Some(36));
        assert!(remote.clock(1).unwrap().abs_diff(unix_millis()) < 30_000);
    }

    #[test]
    fn source_status_comes_from_the_leader() {
        let remote = RemoteStatus::default();
        let state = SourceState { error: Some("no route".into()), ..SourceState::default() };
        remote.merge(1, Vec::new(), None, 7);
        remote.merge(2, Vec::new(), Some([("main".to_owned(), state.clone())].into()), 8);
        assert_eq!(remote.source("main"), Some(state));
        assert_eq!(remote.source_names().unwrap(), ["main"]);
        assert_eq!((remote.progress(2), remote.progress(3)), (Some((8, 0)), None));
        remote.mark_unreachable(2);
        assert_eq!((remote.source("main"), remote.source_names(), remote.progress(2)), (None, None, None));
    }
}
