//! What lives in the memory of this replica: who is attached, what spokes reported in detail, how
//! sources fare. Nothing here survives the process, and nothing here decides what runs where.

mod around;
mod others;
mod shown;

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

use crate::bodies::Bodies;
use crate::sync::Asks;

use around::Seen;
pub use others::{Others, Remembered};

/// The memory of this replica.
pub struct Node {
    bodies: Arc<Bodies>,
    clusters: Mutex<BTreeMap<String, Live>>,
    sources: Mutex<BTreeMap<String, SourceState>>,
    changes: watch::Sender<u64>,
    /// What the other replicas remember.
    others: Others,
    around: Seen,
}

/// What is known of one cluster beside Fleet.
#[derive(Default)]
struct Live {
    connection: Connection,
    reports: BTreeMap<String, Arc<Report>>,
    /// By bundle: what is said of which content, and since when. Beside the reports, of which a
    /// spoke tells the digest, and which it tells anew after a restart, with times of its own.
    since: BTreeMap<String, (State, u64)>,
    stream: Option<Arc<Stream>>,
    /// The last session that was opened here: the reports hold in it.
    session: SessionId,
    /// The last session in which the spoke spoke after its Welcome, so that it has the token.
    confirmed: SessionId,
    /// The change of this memory that it was changed with last.
    changed_at: u64,
}

/// What a report says of which content: variant, variables, sync and health.
type State = (Option<Digest>, Digest, Sync, Health);

/// The handle of a stream that stands.
#[derive(Debug)]
pub struct Stream {
    /// The session.
    pub session: SessionId,
    /// Tells the stream to look at Fleet again.
    pub changed: Notify,
    /// Tells the stream that a newer one took its place.
    pub displaced: Notify,
    /// What operators ask its spoke.
    pub asks: Asks,
    /// Version of the asks that the spoke answers.
    pub answers: u32,
    /// Version of the suspensions that the spoke heeds.
    pub heeds: u32,
}

/// How a source fares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceState {
    /// What went wrong with the last fetch; `None` where it went well.
    pub error: Option<String>,
    /// Why its head is not in the log; `None` where it is, or none was read.
    pub unpublished: Option<String>,
    /// When it was last fetched with success, milliseconds since 1970.
    pub fetched_unix_millis: Option<u64>,
}

impl Node {
    /// An empty memory.
    #[must_use]
    pub fn new(bodies: Arc<Bodies>) -> Self {
        let (clusters, sources) = (Mutex::default(), Mutex::default());
        Self {
            bodies,
            clusters,
            sources,
            changes: watch::channel(0).0,
            others: Others::default(),
            around: Seen::default(),
        }
    }

    /// Changes with everything that is shown; the value itself means nothing.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// What the other replicas remember.
    #[must_use]
    pub fn others(&self) -> &Others {
        &self.others
    }

    /// What the leader sees beside the log: this replica, or the one that says so.
    pub fn see_around(&self, around: &Around) {
        if self.around.see(around) {
            self.changed();
        }
    }

    /// Nobody leads, as far as this replica knows: time stands still.
    pub fn stand_still(&self) {
        self.around.stand_still();
    }

    /// What the leader saw last, where this replica leads.
    #[must_use]
    pub fn seen_around(&self) -> Around {
        self.around.now()
    }

    /// What is shown has changed, here or elsewhere.
    pub fn notify(&self) {
        self.changed();
    }

    /// What is remembered here of the clusters that changed since a change, and the last one. 0: of all.
    #[must_use]
    pub fn changed_since(&self, change: u64) -> (Vec<(String, Remembered)>, u64) {
        let clusters = self.lock();
        let upto = *self.changes.borrow();
        let changed = clusters.iter().filter(|(_, live)| live.changed_at > change);
        (changed.map(|(name, live)| (name.clone(), live.remembered())).collect(), upto)
    }

    /// How the sources fare that are followed from here.
    #[must_use]
    pub fn own_sources(&self) -> BTreeMap<String, SourceState> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Tells all streams to look at Fleet again.
    pub fn nudge_all(&self) {
        let clusters = self.lock();
        clusters.values().filter_map(|live| live.stream.as_ref()).for_each(|stream| stream.changed.notify_one());
    }

    /// A stream stands from now on; one that stood before is displaced. `None`: a newer one
    /// stands already. Reports that are not those of which the spoke names the digest are forgotten: it will tell them all.
    pub fn attach(&self, cluster: &str, session: SessionId, hello: &Hello) -> Option<Arc<Stream>> {
        let (changed, displaced, asks) = (Notify::new(), Notify::new(), Asks::default());
        let stream = Arc::new(Stream { session, changed, displaced, asks, answers: hello.asks, heeds: hello.suspends });
        let mut is_newest = true;
        self.with(cluster, |live| {
            if live.stream.as_ref().is_some_and(|one| one.session > session) {
                is_newest = false;
                return;
            }
            if let Some(old) = live.stream.replace(Arc::clone(&stream)) {
                old.displaced.notify_one();
            }
            if level(live.reports.values().map(|report| &**report)) != hello.level {
                live.reports.clear();
            }
            live.session = session;
            live.connection = Connection {
                connected: true,
                seen_unix_millis: unix_millis(),
                version: hello.version.clone(),
                ignores_suspensions: hello.suspends < suspend::VERSION,
                ..Connection::default()
            };
        });
        is_newest.then_some(stream)
    }

    /// A stream has ended.
    pub fn detach(&self, cluster: &str, stream: &Arc<Stream>) {
        self.with(cluster, |live| {
            if live.stream.as_ref().is_some_and(|one| Arc::ptr_eq(one, stream)) {
                live.stream = None;
                live.connection.connected = false;
                live.connection.seen_unix_millis = unix_millis();
            }
        });
    }

    /// The stream of a cluster, where one stands.
    #[must_use]
    pub fn stream(&self, cluster: &str) -> Option<Arc<Stream>> {
        self.lock().get(cluster)?.stream.clone()
    }

    /// The streams that stand.
    #[must_use]
    pub fn attached(&self) -> usize {
        self.lock().values().filter(|live| live.stream.is_some()).count()
    }

    /// Tells the stream of a cluster, where one stands, to look at Fleet again.
    pub fn nudge(&self, cluster: &str) {
        if let Some(stream) = self.lock().get(cluster).and_then(|live| live.stream.as_ref()) {
            stream.changed.notify_one();
        }
    }

    /// Forgets clusters that are no longer in the fleet and not attached.
    pub fn forget(&self, cluster: &str) {
        self.others.forget_cluster(cluster);
        let mut clusters = self.lock();
        if clusters.get(cluster).is_some_and(|live| live.stream.is_none()) {
            clusters.remove(cluster);
        }
    }

    /// The digest over the reports of a cluster, where any are remembered.
    #[must_use]
    pub fn level(&self, cluster: &str) -> Option<Digest> {
        let clusters = self.lock();
        let live = clusters.get(cluster)?;
        Some(level(live.reports.values().map(|report| &**report)))
    }

    /// The bundles of a cluster, or of them the one that is named, that were suspended there, as far as its spoke said.
    #[must_use]
    pub fn suspended_there(&self, cluster: &str, bundle: Option<&str>) -> Vec<String> {
        let clusters = self.lock();
        let reports = clusters.get(cluster).into_iter().flat_map(|live| live.reports.values());
        let is_meant = |report: &&Arc<Report>| bundle.is_none_or(|name| report.bundle == name);
        let is_here = |report: &&Arc<Report>| {
            let mut problems = report.problems.iter();
            report.suspended && problems.any(|one| one.message.starts_with(SUSPENDED_LOCALLY))
        };
        reports.filter(is_meant).filter(is_here).map(|report| report.bundle.clone()).collect()
    }

    /// All reports of spokes that are attached here, or once were, by cluster, and the session in which they hold.
    #[must_use]
    pub fn reports(&self) -> Vec<(String, SessionId, Arc<Report>)> {
        let clusters = self.lock();
        let of = |(name, live): (&String, &Live)| {
            live.reports.values().map(|report| (name.clone(), live.session, Arc::clone(report))).collect::<Vec<_>>()
        };
        clusters.iter().flat_map(of).collect()
    }

    /// What is remembered of the reports of one cluster.
    #[must_use]
    pub fn reports_of(&self, cluster: &str) -> Vec<Arc<Report>> {
        self.lock().get(cluster).map(|live| live.reports.values().cloned().collect()).unwrap_or_default()
    }

    /// Remembers a report. `false`: the cluster has more bundles than one can have.
    pub fn report(&self, cluster: &str, report: &Report) -> bool {
        let mut taken = true;
        self.with(cluster, |live| {
            let known = live.reports.contains_key(&report.bundle);
            if !known && live.reports.len() >= limits::BUNDLES_PER_CLUSTER_MAX {
                taken = false;
                return;
            }
            live.note_since(report, unix_millis());
            live.reports.insert(report.bundle.clone(), Arc::new(report.clone()));
        });
        taken
    }

    /// The last session of an incarnation of which the spoke has shown that it knows it; 0 where
    /// none is remembered.
    #[must_use]
    pub fn confirmed(&self, cluster: &str, incarnation: u64) -> u64 {
        match self.lock().get(cluster).map(|live| live.confirmed) {
            Some(last) if last.incarnation == incarnation => last.number,
            _ => 0,
        }
    }

    /// The spoke spoke in a session.
    pub fn heard(&self, cluster: &str, session: SessionId) {
        let mut clusters = self.lock();
        if let Some(live) = clusters.get_mut(cluster) {
            live.confirmed = live.confirmed.max(session);
            live.connection.seen_unix_millis = unix_millis();
        }
    }

    /// Changes what is shown of a connection.
    pub fn update(&self, cluster: &str, change: impl FnOnce(&mut Connection)) {
        self.with(cluster, |live| change(&mut live.connection));
    }

    /// Counts bytes that a stream was given.
    pub fn sent(&self, cluster: &str, bytes: u64) {
        if let Some(live) = self.lock().get_mut(cluster) {
            live.connection.sent_delta_bytes += bytes;
        }
    }

    /// Changes what is shown of a source.
    pub fn source(&self, source: &str, change: impl FnOnce(&mut SourceState)) {
        {
            let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
            change(sources.entry(source.to_owned()).or_default());
        }
        self.changed();
    }

    /// Forgets a source of which nothing is left.
    pub fn forget_source(&self, source: &str) {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).remove(source);
    }

    /// Forgets all sources but some.
    pub fn keep_sources(&self, is_kept: impl Fn(&str) -> bool) {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).retain(|name, _| is_kept(name));
    }

    /// Names of all sources of which something is known.
    #[must_use]
    pub fn source_names(&self) -> Vec<String> {
        if let Some(names) = self.others.source_names() {
            return names;
        }
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).keys().cloned().collect()
    }

    /// Whether the head of a source is known not to be in the log.
    #[must_use]
    pub fn is_unpublished(&self, source: &str) -> bool {
        self.source_state(source).is_some_and(|state| state.unpublished.is_some())
    }

    fn with(&self, cluster: &str, change: impl FnOnce(&mut Live)) {
        let mut clusters = self.lock();
        let live = clusters.entry(cluster.to_owned()).or_default();
        change(live);
        // While nobody can look at the clusters, so that who looks later finds it.
        self.changed();
        live.changed_at = *self.changes.borrow();
    }

    fn changed(&self) {
        self.changes.send_modify(|count| *count = count.wrapping_add(1));
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Live>> {
        self.clusters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether another replica knows more of a cluster: its last session was there.
    fn is_elsewhere(&self, cluster: &str) -> bool {
        let here = self.lock().get(cluster).map(|live| live.session);
        self.others.of(cluster, |_, one| one.session) > here
    }

    fn source_state(&self, source: &str) -> Option<SourceState> {
        // Who leads follows them, and nobody else.
        if let Some(state) = self.others.source(source) {
            return Some(state);
        }
        self.sources.lock().unwrap_or_else(PoisonError::into_inner).get(source).cloned()
    }
}

impl Live {
    fn remembered(&self) -> Remembered {
        let since = |bundle: &String| self.since.get(bundle).map_or(0, |(_, since)| *since);
        let reports = self.reports.iter().map(|(bundle, one)| (bundle.clone(), (Arc::clone(one), since(bundle))));
        Remembered { session: self.session, connection: self.connection.clone(), reports: reports.collect() }
    }

    /// Since when it is as a report says: since it was first said, however often a spoke that was
    /// started again says it anew. A spoke's clock may be wrong, but nothing began later than now.
    fn note_since(&mut self, report: &Report, now_unix_millis: u64) {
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

/// The wall clock, in milliseconds since 1970.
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
    fn what_a_spoke_says_anew_after_a_restart_is_so_since_it_was_first_said() {
        let mut live = Live::default();
        let mut since = |health, at, now| {
            live.reports.clear();
            live.note_since(&report(health, at), now);
            live.since["main/web"].1
        };
        assert_eq!(since(Health::Healthy, 1000, 5000), 1000);
        assert_eq!(since(Health::Healthy, 6000, 6000), 1000);
        assert_eq!(since(Health::Degraded, 7000, 7000), 7000);
        assert_eq!(since(Health::Healthy, 8000, 8000), 8000);
        assert_eq!(since(Health::Degraded, 99_000, 9000), 9000, "a clock that is ahead");
    }
}
