//! Stores all status that is not in the replicated log: spoke connections, detailed reports and source errors.
//!
//! Nothing here survives a restart, and nothing here decides what runs where. Replicas exchange their status, so that
//! any of them can answer for the whole fleet.

mod caches;
mod change_log;
mod gauges;
mod indexer;
mod live_fields;
mod planner_inputs;
mod queries;
mod remote;
mod reports;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::inputs::PlannerInputs;
use hub_core::state::SessionId;
use hub_views::status::Connection;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use proto_model::delta::{Hello, reports_digest};
use proto_model::report::ProblemReason;
use proto_model::{Digest, Report};
use tokio::sync::watch;

use crate::runtime::unix_millis;
use crate::storage::{BodyCache, LogReader};

use change_log::ChangeLog;
use planner_inputs::LatestInputs;
use reports::Reports;

pub(crate) use gauges::FleetGauges;
pub(crate) use indexer::{Indexer, SourceSummary};
pub(crate) use remote::{ClusterSnapshot, ClusterUpdate, RemoteStatus, StateDigest};

/// The time that spokes get to return after a restart or failover. Rollouts give them the same.
const RECONNECT_GRACE: Duration = Duration::from_secs(hub_core::limits::SILENCE_GRACE_SECS);

/// The unreplicated status of this replica, and a copy of the other replicas' status.
pub(crate) struct StatusStore {
    bodies: Arc<BodyCache>,
    /// Each has its own lock, because the indexer reads every report, and would otherwise block all streams.
    clusters: RwLock<HashMap<String, Mutex<ClusterStatus>>>,
    sources: Mutex<BTreeMap<String, SourceState>>,
    changes: watch::Sender<u64>,
    remote: RemoteStatus,
    inputs: LatestInputs,
    caches: Mutex<caches::Caches>,
    started: Instant,
    /// Shared with `remote`.
    change_log: Arc<ChangeLog>,
    log: Option<LogReader>,
}

/// Status of a cluster whose spoke is or was connected to this replica.
#[derive(Default)]
struct ClusterStatus {
    connection: Connection,
    reports: Reports,
    fields: live_fields::FieldsByBundle,
    /// The last session opened here, to which `reports` belong.
    session: SessionId,
    /// The last session here in which the spoke sent a message after the Welcome, which proves that it has the token.
    confirmed: SessionId,
    /// The value of the change counter at this cluster's last change.
    changed_at: u64,
    /// Its value at the last change that an amendment cannot express.
    replaced_at: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceState {
    /// Why the last fetch failed.
    pub(crate) error: Option<String>,
    /// Why the fetched commit is not in the log.
    pub(crate) unpublished: Option<String>,
    /// Time of the last successful fetch.
    pub(crate) fetched_unix_millis: Option<u64>,
    /// It is known before the commit is rendered.
    pub(crate) fetch: Option<Fetch>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fetch {
    pub(crate) commit: String,
    pub(crate) began_unix_millis: u64,
}

impl StatusStore {
    pub(crate) fn new(bodies: Arc<BodyCache>) -> Self {
        let (clusters, sources, remote) = (RwLock::default(), Mutex::default(), RemoteStatus::default());
        Self {
            bodies,
            clusters,
            sources,
            changes: watch::channel(0).0,
            change_log: remote.change_log(),
            remote,
            inputs: LatestInputs::default(),
            caches: Mutex::default(),
            log: None,
            started: Instant::now(),
        }
    }

    /// The log has the last-seen times from before this replica started.
    pub(crate) fn with_log(self, log: LogReader) -> Self {
        Self { log: Some(log), ..self }
    }

    fn stored_connection(&self, cluster: &str) -> Option<Connection> {
        let last = self.log.as_ref()?.state().fleet().clusters().get(cluster)?.last_seen.clone()?;
        Some(Connection {
            seen_unix_millis: last.at_unix_millis,
            version: last.version.clone(),
            acked_generation: last.acked_generation,
            ..Connection::default()
        })
    }

    /// The reports that a cluster has sent to this replica, with their session.
    pub(crate) fn session_reports(&self, cluster: &str) -> Option<(SessionId, Vec<Arc<Report>>)> {
        self.with_cluster(cluster, |entry| (entry.session, entry.reports.iter().cloned().collect()))
    }

    /// The clusters whose spokes are or were connected to this replica.
    pub(crate) fn own_clusters(&self) -> Vec<String> {
        self.clusters.read().keys().cloned().collect()
    }

    /// A counter that increases whenever status changes. It is meaningful only on this replica.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// The clusters whose spoke has connected to or disconnected from any replica since the last call.
    pub(crate) fn take_connection_changes(&self) -> std::collections::BTreeSet<String> {
        self.change_log.take_connections()
    }

    pub(crate) fn remote(&self) -> &RemoteStatus {
        &self.remote
    }

    /// Stores the planner inputs sampled by the leader, which may be this replica.
    pub(crate) fn set_planner_inputs(&self, inputs: &PlannerInputs) {
        if self.inputs.set(inputs) {
            self.notify();
        }
    }

    /// Stops the fleet clock while no leader is known.
    pub(crate) fn stop_clock(&self) {
        self.inputs.stop_clock();
    }

    pub(crate) fn planner_inputs(&self) -> PlannerInputs {
        self.inputs.now()
    }

    /// Increments the change counter.
    pub(crate) fn notify(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// The local clusters that changed after counter value `change` (all for 0), and the current counter value.
    pub(crate) fn changed_since(&self, change: u64) -> (Vec<(String, ClusterUpdate)>, u64) {
        let mut clusters = self.clusters.write();
        let counter = *self.changes.borrow();
        let all = clusters.iter_mut().map(|(name, entry)| (name, entry.get_mut()));
        let changed = all.filter(|(_, entry)| entry.changed_at > change);
        let update = |entry: &ClusterStatus| match entry.replaced_at <= change {
            true => ClusterUpdate::Amendment(entry.snapshot(change)),
            false => ClusterUpdate::Whole(entry.snapshot(0)),
        };
        (changed.map(|(name, entry)| (name.clone(), update(entry))).collect(), counter)
    }

    /// Status of the sources that this replica polls.
    pub(crate) fn own_sources(&self) -> BTreeMap<String, SourceState> {
        self.sources.lock().clone()
    }

    /// Marks a cluster as connected. Drops its stored reports if they do not match the spoke's digest; the spoke then
    /// resends them.
    pub(crate) fn open_session(&self, cluster: &str, session: SessionId, hello: &Hello) {
        self.update(cluster, |entry| {
            if reports_digest(entry.reports.iter().map(|report| &**report)) != hello.reports_digest {
                entry.reports.invalidate();
            }
            (entry.session, entry.replaced_at) = (session, entry.changed_at);
            entry.connection = Connection {
                connected: true,
                seen_unix_millis: unix_millis(),
                version: hello.version.clone(),
                ..Connection::default()
            };
            self.change_log.cluster(cluster);
        });
    }

    pub(crate) fn confirm_session(&self, cluster: &str, session: SessionId) {
        self.update(cluster, |entry| entry.confirmed = entry.confirmed.max(session));
    }

    /// The cluster's last confirmed session on each replica. Copies of a spoke need never meet on the same one.
    pub(crate) fn confirmed_sessions(&self, cluster: &str) -> Vec<SessionId> {
        let mut sessions = self.remote.map_cluster(cluster, |one| one.confirmed);
        sessions.extend(self.with_cluster(cluster, |entry| entry.confirmed));
        sessions
    }

    /// The number of spokes connected to this replica.
    pub(crate) fn connected_count(&self) -> usize {
        self.clusters.read().values().filter(|entry| entry.lock().connection.connected).count()
    }

    /// Drops a removed cluster. Its local status stays as long as its spoke is connected.
    pub(crate) fn forget_cluster(&self, cluster: &str) {
        self.remote.forget_cluster(cluster);
        let mut clusters = self.clusters.write();
        if clusters.get_mut(cluster).is_some_and(|entry| !entry.get_mut().connection.connected) {
            clusters.remove(cluster);
        }
        self.change_log.cluster(cluster);
        self.notify();
    }

    /// The digest of a cluster's stored reports.
    pub(crate) fn report_digest(&self, cluster: &str) -> Option<Digest> {
        self.with_cluster(cluster, |entry| reports_digest(entry.reports.iter().map(|report| &**report)))
    }

    /// The bundles that the spoke reports as suspended locally, optionally restricted to `bundle`.
    pub(crate) fn locally_suspended(&self, cluster: &str, bundle: Option<&str>) -> Vec<String> {
        let reports = self.reports_of(cluster);
        let is_selected = |report: &&Arc<Report>| bundle.is_none_or(|name| report.bundle == name);
        let is_local = |report: &&Arc<Report>| {
            let mut problems = report.problems.iter();
            report.suspended && problems.any(|problem| problem.reason == Some(ProblemReason::SuspendedLocally))
        };
        reports.iter().filter(is_selected).filter(is_local).map(|report| report.bundle.clone()).collect()
    }

    /// Every report received by this replica, with its cluster and session.
    pub(crate) fn reports(&self) -> Vec<(String, SessionId, Arc<Report>)> {
        let clusters = self.clusters.read();
        let of = |(name, entry): (&String, &Mutex<ClusterStatus>)| {
            let entry = entry.lock();
            entry.reports.iter().map(|report| (name.clone(), entry.session, Arc::clone(report))).collect::<Vec<_>>()
        };
        clusters.iter().flat_map(of).collect()
    }

    /// Like [`Self::reports`], for one bundle in one cluster.
    pub(crate) fn own_report(&self, cluster: &str, bundle: &str) -> Option<(String, SessionId, Arc<Report>)> {
        self.with_cluster(cluster, |entry| {
            Some((cluster.to_owned(), entry.session, Arc::clone(entry.reports.get(bundle)?)))
        })?
    }

    pub(crate) fn reports_of(&self, cluster: &str) -> Vec<Arc<Report>> {
        self.with_cluster(cluster, |entry| entry.reports.iter().cloned().collect()).unwrap_or_default()
    }

    /// Stores a report. Returns `false` if the cluster would exceed the bundle limit.
    pub(crate) fn record_report(&self, cluster: &str, report: &Report) -> bool {
        let mut is_stored = true;
        self.update(cluster, |entry| {
            is_stored = entry.reports.record(report, unix_millis(), entry.changed_at);
            if is_stored {
                self.change_log.report(cluster, &report.bundle);
            }
        });
        is_stored
    }

    /// Updates the last-seen time. Like [`Self::add_sent_bytes`], this is too frequent to count as a change.
    pub(crate) fn mark_seen(&self, cluster: &str) {
        self.with_cluster(cluster, |entry| entry.connection.seen_unix_millis = unix_millis());
    }

    pub(crate) fn update_connection(&self, cluster: &str, change: impl FnOnce(&mut Connection)) {
        self.update(cluster, |entry| {
            let before = entry.connection.clone();
            change(&mut entry.connection);
            if !entry.connection.has_same_state(&before) {
                entry.replaced_at = entry.changed_at;
                self.change_log.cluster(cluster);
            }
        });
    }

    /// Views show the replica that had the cluster's last session. Returns `false` if that is another one.
    pub(crate) fn record_spoke_failure(&self, cluster: &str, cause: String) -> bool {
        if self.is_remote(cluster) {
            return false;
        }
        let stored = self.stored_connection(cluster).unwrap_or_default();
        self.update_connection(cluster, |connection| {
            if *connection == Connection::default() {
                *connection = stored;
            }
            connection.cluster_error = cause;
        });
        true
    }

    pub(crate) fn add_sent_bytes(&self, cluster: &str, bytes: u64) {
        self.with_cluster(cluster, |entry| entry.connection.sent_delta_bytes += bytes);
    }

    pub(crate) fn update_source(&self, source: &str, change: impl FnOnce(&mut SourceState)) {
        {
            let mut sources = self.sources.lock();
            change(sources.entry(source.to_owned()).or_default());
        }
        self.notify();
    }

    pub(crate) fn forget_source(&self, source: &str) {
        self.sources.lock().remove(source);
    }

    pub(crate) fn retain_sources(&self, is_kept: impl Fn(&str) -> bool) {
        self.sources.lock().retain(|name, _| is_kept(name));
    }

    pub(crate) fn source_names(&self) -> Vec<String> {
        if let Some(names) = self.remote.source_names() {
            return names;
        }
        self.sources.lock().keys().cloned().collect()
    }

    pub(crate) fn last_fetch(&self, source: &str) -> Option<Fetch> {
        self.source_state(source)?.fetch
    }

    pub(crate) fn is_unpublished(&self, source: &str) -> bool {
        self.source_state(source).is_some_and(|state| state.unpublished.is_some())
    }

    fn with_cluster<T>(&self, cluster: &str, visit: impl FnOnce(&mut ClusterStatus) -> T) -> Option<T> {
        self.clusters.read().get(cluster).map(|entry| visit(&mut entry.lock()))
    }

    fn update(&self, cluster: &str, change: impl FnOnce(&mut ClusterStatus)) {
        let next_change = || *self.changes.borrow() + 1;
        let mut clusters = self.clusters.read();
        if !clusters.contains_key(cluster) {
            drop(clusters);
            let mut all = self.clusters.write();
            let new = ClusterStatus { replaced_at: next_change(), ..ClusterStatus::default() };
            all.entry(cluster.to_owned()).or_insert(Mutex::new(new));
            clusters = RwLockWriteGuard::downgrade(all);
        }
        let entry = &mut *clusters[cluster].lock();
        entry.changed_at = next_change();
        change(entry);
        // Increment under both locks, so that `changed_since` cannot miss this change.
        self.notify();
    }

    /// Whether the cluster's latest session is on another replica.
    fn is_remote(&self, cluster: &str) -> bool {
        let here = self.with_cluster(cluster, |entry| entry.session);
        self.remote.with_cluster(cluster, |_, one| one.session) > here
    }

    fn source_state(&self, source: &str) -> Option<SourceState> {
        // Only the leader polls sources, so its status takes precedence.
        if let Some(state) = self.remote.source(source) {
            return Some(state);
        }
        self.sources.lock().get(source).cloned()
    }
}

impl ClusterStatus {
    /// With the reports that were recorded after counter value `change`.
    fn snapshot(&self, change: u64) -> ClusterSnapshot {
        let reports =
            self.reports.changed_since(change).map(|(one, since)| (one.bundle.clone(), (Arc::clone(one), since)));
        ClusterSnapshot {
            session: self.session,
            confirmed: self.confirmed,
            connection: self.connection.clone(),
            reports: reports.collect(),
            fields: self.fields.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use hub_store::{SealingKey, Store};
    use proto_model::Health;

    use super::reports::tests::report;
    use super::*;

    #[test]
    fn amendments_carry_only_changed_reports_and_give_the_same_copy() {
        let temp = tempfile::tempdir().unwrap();
        let key = SealingKey::create(&temp.path().join("key")).unwrap();
        let status = StatusStore::new(Arc::new(BodyCache::new(Arc::new(Store::open(temp.path(), key).unwrap()))));
        let (remote, mut sent) = (RemoteStatus::default(), 0);
        remote.change_log().take();
        // The number of reports sent, and whether the copy is complete.
        let mut sync = || {
            let (updates, counter) = status.changed_since(sent);
            sent = counter;
            let (ClusterUpdate::Whole(one) | ClusterUpdate::Amendment(one)) = &updates[0].1;
            let (count, is_complete) = (one.reports.len(), remote.merge(1, updates, None, 1));
            let copy = remote.with_cluster("a", |_, one| one.clone());
            let (ClusterUpdate::Whole(all) | ClusterUpdate::Amendment(all)) = &status.changed_since(0).0[0].1;
            assert_eq!(copy.as_ref(), is_complete.then_some(all));
            (count, is_complete)
        };
        for bundle in ["main/db", "main/mail", "main/web"] {
            status.record_report("a", &report(bundle, Health::Healthy, 1));
        }
        assert_eq!(sync(), (3, true));
        remote.change_log().take();
        status.record_report("a", &report("main/mail", Health::Degraded, 2));
        assert_eq!(sync(), (1, true));
        assert_eq!(Vec::from_iter(remote.change_log().take().reports), [("a".to_owned(), "main/mail".to_owned())]);
        status.update_connection("a", |connection| connection.acked_generation = 2);
        assert_eq!(sync(), (0, true));
        status.update_connection("a", |connection| connection.connected = true);
        assert_eq!(sync(), (3, true));
        remote.forget_cluster("a");
        status.record_report("a", &report("main/mail", Health::Healthy, 3));
        assert_eq!(sync(), (1, false));
    }
}
