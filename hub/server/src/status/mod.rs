//! Stores all status that is not in the replicated log: spoke connections, detailed reports and source errors.
//!
//! Nothing here survives a restart, and nothing here decides what runs where. Replicas exchange their status, so that
//! any of them can answer for the whole fleet.

mod planner_inputs;
mod queries;
mod remote;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use hub_core::planner::Around;
use hub_core::state::SessionId;
use hub_core::status::Connection;
use proto_model::delta::{Hello, level};
use proto_model::protocol_text::SUSPENDED_LOCALLY;
use proto_model::{Digest, Health, Report, Sync, limits, suspend};
use tokio::sync::{Notify, watch};

use crate::spokes::DiffRequests;
use crate::storage::body_cache::Bodies;

use planner_inputs::LatestInputs;
pub use remote::{ClusterSnapshot, RemoteStatus};

/// The unreplicated status of this replica, and a copy of the other replicas' status.
pub struct StatusStore {
    bodies: Arc<BodyCache>,
    clusters: Mutex<BTreeMap<String, ClusterStatus>>,
    sources: Mutex<BTreeMap<String, SourceState>>,
    changes: watch::Sender<u64>,
    remote: RemoteStatus,
    inputs: LatestInputs,
}

/// Status of a cluster whose spoke is or was connected to this replica.
#[derive(Default)]
struct ClusterStatus {
    connection: Connection,
    reports: BTreeMap<String, Arc<Report>>,
    /// By bundle, the reported state and when it was first reported. Kept apart from `reports`, which must match the
    /// spoke's digest and which a restarted spoke resends with new timestamps.
    since: BTreeMap<String, (ReportedState, u64)>,
    stream: Option<Arc<Stream>>,
    /// The last session opened here, to which `reports` belong.
    session: SessionId,
    confirmed: SessionId,
    /// The value of the change counter at this cluster's last change.
    changed_at: u64,
}

/// Variant, variables, sync status and health.
type ReportedState = (Option<Digest>, Digest, Sync, Health);

#[derive(Debug)]
pub struct Stream {
    pub session: SessionId,
    pub changed: Notify,
    pub displaced: Notify,
    pub asks: DiffRequests,
    pub answers: u32,
    pub heeds: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceState {
    /// Why the last fetch failed.
    pub error: Option<String>,
    /// Why the fetched commit is not in the log.
    pub unpublished: Option<String>,
    /// Time of the last successful fetch.
    pub fetched_unix_millis: Option<u64>,
}

impl StatusStore {
    #[must_use]
    pub fn new(bodies: Arc<BodyCache>) -> Self {
        let (clusters, sources) = (Mutex::default(), Mutex::default());
        Self {
            bodies,
            clusters,
            sources,
            changes: watch::channel(0).0,
            remote: RemoteStatus::default(),
            inputs: LatestInputs::default(),
        }
    }

    /// A counter that increases whenever status changes. It is meaningful only on this replica.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    #[must_use]
    pub fn remote(&self) -> &RemoteStatus {
        &self.remote
    }

    /// Stores the planner inputs sampled by the leader, which may be this replica.
    pub fn set_planner_inputs(&self, inputs: &Around) {
        if self.inputs.set(inputs) {
            self.notify();
        }
    }

    /// Stops the fleet clock while no leader is known.
    pub fn stop_clock(&self) {
        self.inputs.stop_clock();
    }

    #[must_use]
    pub fn planner_inputs(&self) -> Around {
        self.inputs.now()
    }

    /// Increments the change counter.
    pub fn notify(&self) {
        self.notify();
    }

    /// The local clusters that changed after counter value `change` (all for 0), and the current counter value.
    #[must_use]
    pub fn changed_since(&self, change: u64) -> (Vec<(String, ClusterSnapshot)>, u64) {
        let clusters = self.lock();
        let counter = *self.changes.borrow();
        let changed = clusters.iter().filter(|(_, entry)| entry.changed_at > change);
        (changed.map(|(name, entry)| (name.clone(), entry.snapshot())).collect(), counter)
    }

    /// Status of the sources that this replica polls.
    #[must_use]
    pub fn own_sources(&self) -> BTreeMap<String, SourceState> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn nudge_all(&self) {
        let clusters = self.lock();
        clusters.values().filter_map(|entry| entry.stream.as_ref()).for_each(|stream| stream.changed.notify_one());
    }

    pub fn attach(&self, cluster: &str, session: SessionId, hello: &Hello) -> Option<Arc<Stream>> {
        let (changed, displaced, asks) = (Notify::new(), Notify::new(), DiffRequests::default());
        let stream = Arc::new(Stream { session, changed, displaced, asks, answers: hello.asks, heeds: hello.suspends });
        let mut is_newest = true;
        self.update(cluster, |entry| {
            if entry.stream.as_ref().is_some_and(|one| one.session > session) {
                is_newest = false;
                return;
            }
            if let Some(old) = entry.stream.replace(Arc::clone(&stream)) {
                old.displaced.notify_one();
            }
            if level(entry.reports.values().map(|report| &**report)) != hello.level {
                entry.reports.clear();
            }
            entry.session = session;
            entry.connection = Connection {
                connected: true,
                seen_unix_millis: unix_millis(),
                version: hello.version.clone(),
                ignores_suspensions: hello.suspends < suspend::VERSION,
                ..Connection::default()
            };
        });
        is_newest.then_some(stream)
    }

    pub fn detach(&self, cluster: &str, stream: &Arc<Stream>) {
        self.update(cluster, |entry| {
            if entry.stream.as_ref().is_some_and(|one| Arc::ptr_eq(one, stream)) {
                entry.stream = None;
                entry.connection.connected = false;
                entry.connection.seen_unix_millis = unix_millis();
            }
        });
    }

    #[must_use]
    pub fn stream(&self, cluster: &str) -> Option<Arc<Stream>> {
        self.lock().get(cluster)?.stream.clone()
    }

    #[must_use]
    pub fn attached(&self) -> usize {
        self.lock().values().filter(|entry| entry.stream.is_some()).count()
    }

    pub fn nudge(&self, cluster: &str) {
        if let Some(stream) = self.lock().get(cluster).and_then(|entry| entry.stream.as_ref()) {
            stream.changed.notify_one();
        }
    }

    pub fn forget(&self, cluster: &str) {
        self.remote.forget_cluster(cluster);
        let mut clusters = self.lock();
        if clusters.get(cluster).is_some_and(|entry| entry.stream.is_none()) {
            clusters.remove(cluster);
        }
    }

    /// The digest of a cluster's stored reports.
    #[must_use]
    pub fn report_digest(&self, cluster: &str) -> Option<Digest> {
        let clusters = self.lock();
        let entry = clusters.get(cluster)?;
        Some(level(entry.reports.values().map(|report| &**report)))
    }

    /// The bundles that the spoke reports as suspended locally, optionally restricted to `bundle`.
    #[must_use]
    pub fn locally_suspended(&self, cluster: &str, bundle: Option<&str>) -> Vec<String> {
        let clusters = self.lock();
        let reports = clusters.get(cluster).into_iter().flat_map(|entry| entry.reports.values());
        let is_selected = |report: &&Arc<Report>| bundle.is_none_or(|name| report.bundle == name);
        let is_local = |report: &&Arc<Report>| {
            let mut problems = report.problems.iter();
            report.suspended && problems.any(|one| one.message.starts_with(SUSPENDED_LOCALLY))
        };
        reports.filter(is_selected).filter(is_local).map(|report| report.bundle.clone()).collect()
    }

    /// Every report received by this replica, with its cluster and session.
    #[must_use]
    pub fn reports(&self) -> Vec<(String, SessionId, Arc<Report>)> {
        let clusters = self.lock();
        let of = |(name, entry): (&String, &ClusterStatus)| {
            entry.reports.values().map(|report| (name.clone(), entry.session, Arc::clone(report))).collect::<Vec<_>>()
        };
        clusters.iter().flat_map(of).collect()
    }

    #[must_use]
    pub fn reports_of(&self, cluster: &str) -> Vec<Arc<Report>> {
        self.lock().get(cluster).map(|entry| entry.reports.values().cloned().collect()).unwrap_or_default()
    }

    /// Stores a report. Returns `false` if the cluster would exceed the bundle limit.
    pub fn report(&self, cluster: &str, report: &Report) -> bool {
        let mut is_stored = true;
        self.update(cluster, |entry| {
            let known = entry.reports.contains_key(&report.bundle);
            if !known && entry.reports.len() >= limits::BUNDLES_PER_CLUSTER_MAX {
                is_stored = false;
                return;
            }
            entry.record_since(report, unix_millis());
            entry.reports.insert(report.bundle.clone(), Arc::new(report.clone()));
        });
        is_stored
    }

    #[must_use]
    pub fn confirmed(&self, cluster: &str, incarnation: u64) -> u64 {
        match self.lock().get(cluster).map(|entry| entry.confirmed) {
            Some(last) if last.incarnation == incarnation => last.number,
            _ => 0,
        }
    }

    pub fn heard(&self, cluster: &str, session: SessionId) {
        let mut clusters = self.lock();
        if let Some(entry) = clusters.get_mut(cluster) {
            entry.confirmed = entry.confirmed.max(session);
            entry.connection.seen_unix_millis = unix_millis();
        }
    }

    pub fn update_connection(&self, cluster: &str, change: impl FnOnce(&mut Connection)) {
        self.update(cluster, |entry| change(&mut entry.connection));
    }

    pub fn add_sent_bytes(&self, cluster: &str, bytes: u64) {
        if let Some(entry) = self.lock().get_mut(cluster) {
            entry.connection.sent_delta_bytes += bytes;
        }
    }

    pub fn update_source(&self, source: &str, change: impl FnOnce(&mut SourceState)) {
        {
            let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
            change(sources.entry(source.to_owned()).or_default());
        }
        self.notify();
    }

    pub fn forget_source(&self, source: &str) {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).remove(source);
    }

    pub fn retain_sources(&self, is_kept: impl Fn(&str) -> bool) {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).retain(|name, _| is_kept(name));
    }

    #[must_use]
    pub fn source_names(&self) -> Vec<String> {
        if let Some(names) = self.remote.source_names() {
            return names;
        }
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).keys().cloned().collect()
    }

    #[must_use]
    pub fn is_unpublished(&self, source: &str) -> bool {
        self.source_state(source).is_some_and(|state| state.unpublished.is_some())
    }

    fn update(&self, cluster: &str, change: impl FnOnce(&mut ClusterStatus)) {
        let mut clusters = self.lock();
        let entry = clusters.entry(cluster.to_owned()).or_default();
        change(entry);
        // Increment under the lock, so that `changed_since` cannot miss this change.
        self.notify();
        entry.changed_at = *self.changes.borrow();
    }

    fn changed(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, ClusterStatus>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the cluster's latest session is on another replica.
    fn is_remote(&self, cluster: &str) -> bool {
        let here = self.lock().get(cluster).map(|entry| entry.session);
        self.remote.with_cluster(cluster, |_, one| one.session) > here
    }

    fn source_state(&self, source: &str) -> Option<SourceState> {
        // Only the leader polls sources, so its status takes precedence.
        if let Some(state) = self.remote.source(source) {
            return Some(state);
        }
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).get(source).cloned()
    }
}

impl ClusterStatus {
    fn snapshot(&self) -> ClusterSnapshot {
        let since = |bundle: &String| self.since.get(bundle).map_or(0, |(_, since)| *since);
        let reports = self.reports.iter().map(|(bundle, one)| (bundle.clone(), (Arc::clone(one), since(bundle))));
        ClusterSnapshot { session: self.session, connection: self.connection.clone(), reports: reports.collect() }
    }

    /// Records when a state was first reported, even if a restarted spoke reports it again with a later time. Times in
    /// the future are clamped, because the spoke's clock may be wrong.
    fn record_since(&mut self, report: &Report, now_unix_millis: u64) {
        let state = (report.variant, report.variables, report.sync, report.health);
        if self.since.get(&report.bundle).is_some_and(|(known, _)| *known == state) {
            return;
        }
        if self.since.len() >= limits::BUNDLES_PER_CLUSTER_MAX {
            let reports = &self.reports;
            self.since.retain(|bundle, _| reports.contains_key(bundle));
        }
        self.since.insert(report.bundle.clone(), (state, report.since_unix_millis.min(now_unix_millis)));
    }
}

#[must_use]
pub fn unix_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(health: Health, since_unix_millis: u64) -> Report {
        Report {
            bundle: "main/web".into(),
            generation: 1,
            variant: Some(Digest::of(b"v")),
            variables: Digest::of(b""),
            sync: Sync::Applied,
            health,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 1,
            problems: Vec::new(),
            problems_more: 0,
            since_unix_millis,
        }
    }

    #[test]
    fn state_keeps_first_reported_time_across_spoke_restarts() {
        let mut entry = ClusterStatus::default();
        let mut since = |health, at, now| {
            entry.reports.clear();
            entry.record_since(&report(health, at), now);
            entry.since["main/web"].1
        };
        assert_eq!(since(Health::Healthy, 1000, 5000), 1000);
        assert_eq!(since(Health::Healthy, 6000, 6000), 1000);
        assert_eq!(since(Health::Degraded, 7000, 7000), 7000);
        assert_eq!(since(Health::Healthy, 8000, 8000), 8000);
        assert_eq!(since(Health::Degraded, 99_000, 9000), 9000, "the spoke's clock is ahead");
    }
}
