//! [`Memory`]: implements the `Cluster` trait on top of [`State`], with a ledger and an optional journal on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use spoke_core::ledger::ROOT_KEY;
use spoke_core::port::log::{LogReader, LogRequest};
use spoke_core::port::{
    Cluster, ClusterFuture, Depth, Failure, Kind, KubeEvent, LedgerStorage, Live, Nodes, Observation, Op, Outcome,
    Reason, Sink, Write,
};
use tokio::sync::Notify;

use crate::journal::{Journal, JournalError, Record};
use crate::state::{Change, State, fail};

/// A [`Memory`] has only one watch subscriber.
const SUBSCRIBER: u32 = 0;

/// A handle to an in-memory cluster. Its background task stops when the last handle is dropped.
#[derive(Clone)]
pub struct Memory {
    shared: Arc<Shared>,
    /// `None` for a volatile cluster.
    dir: Option<Arc<Path>>,
    kube_version: Arc<str>,
    /// The version of each ledger record that this client last read or wrote.
    seen_versions: Arc<Mutex<BTreeMap<String, u64>>>,
}

struct Shared {
    world: Mutex<World>,
    wake: Arc<Notify>,
    clock: Clock,
}

struct World {
    state: State,
    ledger: BTreeMap<String, LedgerRecord>,
    /// The last version given to a ledger record.
    last_version: u64,
    journal: Option<Journal>,
    sink: Option<Sink>,
    /// Whether the background task that runs controllers and delivers watch events has started.
    running: bool,
}

#[derive(Clone)]
struct LedgerRecord {
    value: Vec<u8>,
    version: u64,
}

/// Monotonic Unix time.
struct Clock {
    base_millis: u64,
    start: Instant,
}

impl Clock {
    fn now(&self) -> u64 {
        self.base_millis + u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX / 2)
    }
}

impl Memory {
    /// A cluster that is not persisted.
    #[must_use]
    pub fn volatile(name: &str) -> Self {
        Self::with(State::new(name), BTreeMap::new(), None)
    }

    /// Opens the cluster stored in a directory, or creates one. `name` determines the uid of a new cluster.
    ///
    /// # Errors
    /// The directory is unusable or locked by another process.
    pub fn open(dir: &Path, name: &str) -> Result<Self, JournalError> {
        let (mut journal, contents) = Journal::open(dir)?;
        let is_new = contents.objects.is_empty();
        let mut state = if is_new {
            State::new(name)
        } else {
            let changes = contents.objects.into_iter();
            let changes = changes.map(|(identity, (body, since))| Change::Put(identity, body, since));
            State::replay(name, contents.revision, changes.collect(), Clock::new().now())
        };
        if is_new {
            let all = state.snapshot();
            let mut records: Vec<Record<'_>> = all.iter().map(Record::Change).collect();
            records.push(Record::Revision(state.revision()));
            let written = journal.append(&records).and_then(|()| journal.handle()?.sync_data());
            written.map_err(|source| JournalError::Io { path: dir.into(), source })?;
        }
        state.track_changes();
        Ok(Self { dir: Some(dir.into()), ..Self::with(state, contents.ledger, Some(journal)) })
    }

    fn with(state: State, ledger: BTreeMap<String, Vec<u8>>, journal: Option<Journal>) -> Self {
        let ledger = ledger.into_iter().map(|(key, value)| (key, LedgerRecord { value, version: 0 })).collect();
        let world = World { state, ledger, last_version: 0, journal, sink: None, running: false };
        let shared = Shared { world: Mutex::new(world), wake: Arc::new(Notify::new()), clock: Clock::new() };
        Self { shared: Arc::new(shared), dir: None, kube_version: "1.33".into(), seen_versions: Arc::default() }
    }

    /// Sets the minor version that the cluster reports. It serves the same kinds at every version.
    #[must_use]
    pub fn with_kube_version(self, minor: &str) -> Self {
        Self { kube_version: minor.into(), ..self }
    }

    /// A second client of the same cluster, which has not read the ledger yet.
    #[must_use]
    pub fn new_client(&self) -> Self {
        Self { seen_versions: Arc::default(), ..self.clone() }
    }

    fn read_ledger(&self) -> BTreeMap<String, Vec<u8>> {
        let world = self.shared.world.lock();
        *self.seen_versions.lock() = world.ledger.iter().map(|(key, one)| (key.clone(), one.version)).collect();
        world.ledger.iter().map(|(key, one)| (key.clone(), one.value.clone())).collect()
    }

    /// Writes ledger records up to the first conflict with another client, then syncs the journal.
    async fn write_ledger(&self, mut write: Write) -> Result<(), Failure> {
        let (handle, conflict) = {
            let mut world = self.shared.world.lock();
            let mut seen_versions = self.seen_versions.lock();
            let conflict = world.truncate_at_conflict(&mut write, &seen_versions);
            if conflict.as_ref().is_some_and(|conflict| conflict.reason == Reason::Gone) {
                *seen_versions = world.ledger.iter().map(|(key, one)| (key.clone(), one.version)).collect();
            }
            let handle = world.append(&write).map_err(|error| match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    Failure { reason: Reason::NoRoom, ..journal_failure(&error) }
                }
                _ => journal_failure(&error),
            })?;
            for (key, value) in write.puts {
                world.last_version += 1;
                let version = world.last_version;
                seen_versions.insert(key.clone(), version);
                world.ledger.insert(key, LedgerRecord { value, version });
            }
            for key in write.deletes {
                seen_versions.remove(&key);
                world.ledger.remove(&key);
            }
            world.compact();
            (handle, conflict)
        };
        if let Some(handle) = handle {
            match tokio::task::spawn_blocking(move || handle.sync_data()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return Err(journal_failure(&error)),
                Err(error) => return Err(fail(Reason::Server, format!("cannot sync the journal: {error}"))),
            }
        }
        conflict.map_or(Ok(()), Err)
    }

    /// Gives tests direct access to the state and the current time in Unix milliseconds.
    pub fn with_state<T>(&self, access: impl FnOnce(&mut State, u64) -> T) -> T {
        self.shared.access(access)
    }

    fn start_background_task(&self, world: &mut World) {
        if !std::mem::replace(&mut world.running, true) {
            let shared = Arc::downgrade(&self.shared);
            let wake = self.shared.wake.clone();
            tokio::spawn(async move {
                loop {
                    let Some(wait) = shared.upgrade().map(|shared| shared.tick()) else {
                        return;
                    };
                    match wait {
                        None => wake.notified().await,
                        Some(wait) => {
                            // Continue after the timeout or when woken, whichever comes first.
                            let _ = tokio::time::timeout(wait, wake.notified()).await;
                        }
                    }
                }
            });
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.wake.notify_one();
    }
}

impl Clock {
    fn new() -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { base_millis: u64::try_from(since.as_millis()).unwrap_or(0), start: Instant::now() }
    }
}

impl Shared {
    fn access<T>(&self, access: impl FnOnce(&mut State, u64) -> T) -> T {
        let mut world = self.world.lock();
        let now = self.clock.now();
        // Controller work that is already due happens before this request.
        world.state.advance(now);
        let result = access(&mut world.state, now);
        world.journal_changes();
        drop(world);
        self.wake.notify_one();
        result
    }

    /// Runs the controllers, delivers watch events, and returns the delay until more work is due.
    fn tick(&self) -> Option<Duration> {
        let (observations, sink, wait) = {
            let mut world = self.world.lock();
            let now = self.clock.now();
            world.state.advance(now);
            world.journal_changes();
            let observations: Vec<Observation> = match world.sink {
                Some(_) => world.state.drain_observations(SUBSCRIBER),
                None => Vec::new(),
            };
            let wait = world.state.next_due().map(|due| Duration::from_millis(due.saturating_sub(now).max(1)));
            (observations, world.sink.clone(), wait)
        };
        if let Some(sink) = sink {
            observations.into_iter().for_each(|observation| sink(observation));
        }
        wait
    }
}

impl World {
    /// Truncates a write at the first record that changed since this client saw it, and returns that conflict. Writing
    /// an identical value is not a conflict.
    fn truncate_at_conflict(&self, write: &mut Write, seen_versions: &BTreeMap<String, u64>) -> Option<Failure> {
        let is_as_seen = |key: &String| self.ledger.get(key).map(|one| one.version) == seen_versions.get(key).copied();
        let is_same = |key: &String, value: &[u8]| self.ledger.get(key).is_some_and(|one| one.value == value);
        let put = write.puts.iter().position(|(key, value)| !is_as_seen(key) && !is_same(key, value));
        let delete = write.deletes.iter().position(|key| self.ledger.contains_key(key) && !is_as_seen(key));
        let key = match (put, delete) {
            (Some(at), _) => {
                write.deletes.clear();
                write.puts.drain(at..).next().map(|(key, _)| key)
            }
            (None, Some(at)) => write.deletes.drain(at..).next(),
            (None, None) => None,
        };
        // Spokes never delete the root record, so if it is missing, the ledger was deleted from outside.
        let is_gone = seen_versions.contains_key(ROOT_KEY) && !self.ledger.contains_key(ROOT_KEY);
        key.map(|key| match self.ledger.contains_key(&key) {
            false if is_gone => fail(Reason::Gone, format!("ledger record {key:?} was deleted")),
            _ => {
                let message = format!("ledger record {key:?} was written by another spoke since this spoke read it");
                fail(Reason::Conflict, message)
            }
        })
    }

    /// Appends ledger records to the journal, if there is one, and returns the file to sync.
    fn append(&mut self, write: &Write) -> std::io::Result<Option<std::fs::File>> {
        let puts = write.puts.iter().map(|(key, value)| Record::Put(key, value));
        let deletes = write.deletes.iter().map(|key| Record::Delete(key));
        let records: Vec<Record<'_>> = puts.chain(deletes).collect();
        let Some(journal) = &mut self.journal else { return Ok(None) };
        journal.append(&records)?;
        journal.handle().map(Some)
    }

    /// Appends changed objects to the journal. A failure is only logged: the objects are then lost on restart, and the
    /// spoke applies them again.
    fn journal_changes(&mut self) {
        let Some(journal) = &mut self.journal else {
            return;
        };
        let changes = self.state.take_changes();
        if changes.is_empty() {
            return;
        }
        let mut records: Vec<Record<'_>> = changes.iter().map(Record::Change).collect();
        records.push(Record::Revision(self.state.revision()));
        if let Err(error) = journal.append(&records) {
            tracing::warn!(%error, "cannot write the journal of the in-memory cluster");
        }
        self.compact();
    }

    fn compact(&mut self) {
        let Some(journal) = self.journal.as_mut().filter(|journal| journal.wants_compaction()) else {
            return;
        };
        let all = self.state.snapshot();
        let mut records: Vec<Record<'_>> = all.iter().map(Record::Change).collect();
        records.extend(self.ledger.iter().map(|(key, one)| Record::Put(key, &one.value)));
        records.push(Record::Revision(self.state.revision()));
        if let Err(error) = journal.rewrite(&records) {
            tracing::warn!(%error, "cannot compact the journal of the in-memory cluster");
        }
    }
}

fn journal_failure(error: &std::io::Error) -> Failure {
    fail(Reason::Server, format!("cannot write the journal of the in-memory cluster: {error}"))
}

impl LedgerStorage for Memory {
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        Box::pin(async { Ok(self.shared.access(|state, _| state.uid())) })
    }

    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>> {
        Box::pin(async { Ok(self.read_ledger()) })
    }

    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>> {
        Box::pin(self.write_ledger(write))
    }
}

impl Cluster for Memory {
    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome> {
        Box::pin(async move {
            let outcome = self.shared.access(|state, now| state.execute(&op, now));
            self.start_background_task(&mut self.shared.world.lock());
            outcome
        })
    }

    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink) {
        // The sink comes first, or the background task could deliver the initial list to the previous one.
        self.shared.world.lock().sink = Some(sink);
        self.shared.access(|state, _| state.watch(SUBSCRIBER, kinds));
        self.start_background_task(&mut self.shared.world.lock());
    }

    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>> {
        Box::pin(async move { Ok(self.shared.access(|state, now| state.lease(&holder, secs, now))) })
    }

    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>> {
        Box::pin(async { Ok(self.shared.access(|state, _| state.kinds())) })
    }

    fn version(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        Box::pin(async { Ok(format!("v{}.0+memory", self.kube_version)) })
    }

    fn nodes(&self) -> ClusterFuture<'_, Result<Nodes, Failure>> {
        let mut nodes = Nodes::default();
        nodes.add(&serde_json::json!({"kubernetes.io/arch": "amd64"}));
        Box::pin(async { Ok(nodes) })
    }

    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>> {
        Box::pin(async move { self.shared.access(|state, _| state.owned(&kind)) })
    }

    fn open_log(&self, request: LogRequest) -> ClusterFuture<'_, Result<Box<dyn LogReader>, Failure>> {
        Box::pin(crate::logs::open(self.dir.as_deref(), request))
    }

    fn record_event(&self, note: KubeEvent) -> ClusterFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.shared.access(|state, now| state.record_event(&note, now)) })
    }

    fn publish_status(&self, data: BTreeMap<String, String>) -> ClusterFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.shared.access(|state, now| state.publish(&data, now)) })
    }
}
