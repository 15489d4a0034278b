//! Tests of the history's file: restarts, gaps, retention and its format.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use hub_core::history::{Assigned, ClusterChange, Event, EventKind, HOUR_MILLIS, Record, Segment, Span, Wanted};
use hub_core::publish;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest, Publish};
use hub_delivery::facts::Actor;
use hub_delivery::{BodyKind, Cache, Circumstances, Delivery, Desired, Head, Inputs, Library, SourceGoals, Verb};
use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::variant::Settings;
use proto_model::{Health, Report, Sync, Variables, Variant};
use redb::{Database, ReadableDatabase as _, ReadableTable as _};
use tempfile::TempDir;

use super::*;
use crate::storage::state::State;

const WEB: &str = "main/web";

/// A state machine whose entries are a second apart.
struct Machine {
    fleet: Fleet,
    journal: Journal,
    /// It keeps the bodies too.
    cache: std::rc::Rc<Cache>,
}

impl Machine {
    fn new() -> Self {
        let mut machine = Self::at(&Fleet::new("h"));
        let (url, reference, path) = ("/r".into(), "main".into(), String::new());
        machine.apply(vec![Command::Source { source: "main".into(), url, reference, path, verified: false }]);
        machine.declare(&["a", "b"]);
        machine
    }

    fn at(fleet: &Fleet) -> Self {
        Self { fleet: fleet.clone(), journal: Journal::new(&State::Current(fleet.clone())), cache: Default::default() }
    }

    /// Returns the time of the entry.
    fn apply(&mut self, commands: Vec<Command>) -> u64 {
        self.decide(commands, |_, _| {})
    }

    /// The record has no rollout events, so that each entry is one event.
    fn decide(&mut self, commands: Vec<Command>, decide: impl FnOnce(&mut Delivery, Library<'_>)) -> u64 {
        let before = self.fleet.clone();
        let entry = Entry { parent: before.revision(), at_unix_millis: before.at_unix_millis() + 1_000, commands };
        let mut delivery = before.delivery().clone();
        decide(&mut delivery, Library { bodies: &BTreeMap::new(), cache: &self.cache });
        delivery.note_rollouts(before.delivery(), entry.at_unix_millis, &|_, _| None);
        self.fleet.apply(&entry).unwrap();
        self.fleet = self.fleet.with_delivery(delivery);
        let mut record = hub_core::history::derive(&before, &entry, &self.fleet);
        record.iter_mut().for_each(|record| record.events.retain(|event| event.kind != EventKind::Rollout));
        self.journal.record(record, &State::Current(self.fleet.clone()));
        entry.at_unix_millis
    }

    fn declare(&mut self, clusters: &[&str]) {
        let declared = clusters.iter().map(|name| ((*name).to_owned(), BTreeMap::new())).collect();
        self.apply(publish::declare(&self.fleet, "main", &declared).into_iter().collect());
    }

    /// Publishes a commit and assigns it to one cluster.
    fn deploy(&mut self, commit: &str, cluster: &str) -> u64 {
        let (labels, managed) = (self.fleet.labels(), self.fleet.names().keys().copied().collect());
        let online = [self.fleet.clusters()[cluster].number];
        let now =
            Circumstances { managed, online: online.into(), connected: online.into(), ..Circumstances::default() };
        let publish = Publish { source: "main".into(), commit: commit.into(), ..Publish::default() };
        self.decide(vec![Command::Publish(publish)], |delivery, library| {
            let settings = Settings { namespace: Some(commit.into()), ..Settings::default() };
            let variant = library.add(BodyKind::Variant, Variant { settings, objects: Vec::new() }.encode());
            let desired = Desired {
                wanted: [(Pair { variant, variables: Variables::default().digest() }, now.managed.clone())]
                    .into_iter()
                    .collect(),
                inputs: Inputs { is_edited: true, ..Inputs::default() },
                policy: Arc::new(RolloutPolicySpec::single_wave()),
                ..Desired::default()
            };
            let goals = &SourceGoals { bundles: [(WEB.to_owned(), desired)].into(), ..SourceGoals::default() };
            delivery.publish(
                library,
                Head { source: "main", commit, goals, gap: None, labels: &labels, permitted_policies: None },
            );
            // No spoke reports, so nothing else ends an earlier rollout, or the hold of a restore.
            for verb in [Verb::Resume, Verb::Supersede] {
                delivery.command(WEB, &verb, &Actor::default()).unwrap();
            }
            delivery.plan(library, &now);
        })
    }

    /// Makes cluster `a` report Degraded and Healthy in turn.
    fn flap(&mut self, reports: usize) {
        let pair = self.fleet.bundle(WEB).unwrap().released(0).unwrap();
        for health in [Health::Degraded, Health::Healthy].into_iter().cycle().take(reports) {
            let report = Report {
                bundle: WEB.into(),
                generation: u64::MAX,
                variant: Some(pair.variant),
                variables: pair.variables,
                sync: Sync::Applied,
                health,
                drifted: false,
                suspended: false,
                installed: true,
                objects: 0,
                problems: Vec::new(),
                problems_more: 0,
                release: Default::default(),
                since_unix_millis: 0,
            };
            self.decide(vec![Command::Pass(1)], |delivery, _| _ = delivery.report(0, &report));
        }
    }

    fn remove(&mut self, cluster: &str) -> u64 {
        let action = OperatorAction::RemoveCluster(cluster.into());
        let request = OperatorRequest {
            groups: Vec::new(),
            answer: None,
            request: "r".into(),
            actor: "ada".into(),
            reason: String::new(),
            action,
        };
        let number = self.fleet.clusters()[cluster].number;
        self.decide(vec![Command::Operator(request)], |delivery, library| delivery.forget_cluster(library, number))
    }

    fn write(&self, store: &Store) {
        let batch = self.journal.due().unwrap();
        store.append(&batch).unwrap();
        self.journal.written(batch);
    }
}

fn open(dir: &TempDir, name: &str) -> Store {
    Store::open(&dir.path().join(name), "h").unwrap()
}

fn page(store: &Store, before: Option<EventKey>, limit: usize) -> Vec<FoundEvent> {
    let filter = EventFilter { start_unix_millis: 0, end_unix_millis: u64::MAX, before, matches: &|_| true };
    store.read().unwrap().events(&filter, limit).unwrap()
}

fn events(store: &Store) -> Vec<FoundEvent> {
    page(store, None, usize::MAX)
}

fn commits(store: &Store) -> Vec<String> {
    events(store).into_iter().map(|found| found.event.commit).collect()
}

/// `COMMIT@TIME`, `none`, or `unknown` if the history does not cover the time.
fn assigned(store: &Store, cluster: &str, time: u64) -> String {
    let reader = store.read().unwrap();
    let Some(span) = reader.spans().at(time) else { return "unknown".into() };
    let found = reader.assignments(span, cluster, reader.bundles().unwrap().into_iter(), time).unwrap().pop();
    found.map_or("none".into(), |(_, one)| format!("{}@{}", one.commit.unwrap(), one.at_unix_millis))
}

/// Returns the number of segments copied.
fn fill(store: &Store, peer: &Store, since_unix_millis: u64) -> usize {
    let wanted = || Wanted { have: store.read().unwrap().spans().clone(), since_unix_millis };
    let segments = std::iter::from_fn(|| peer.read().unwrap().missing(&wanted()).unwrap());
    segments.take(100).fold(0, |count, segment| {
        store.insert(&segment).unwrap();
        count + 1
    })
}

#[test]
fn survives_a_restart_and_ignores_the_replayed_log() {
    let dir = TempDir::new().unwrap();
    let run = |commits: &[&str]| {
        let (mut machine, store) = (Machine::new(), open(&dir, "own"));
        for commit in commits {
            machine.deploy(commit, "a");
        }
        machine.write(&store);
        (machine, store)
    };
    let before = events(&run(&["c1", "c2"]).1);
    assert_eq!(events(&run(&["c1"]).1), before);
    let (mut machine, store) = run(&["c1", "c2", "c3"]);
    assert_eq!(events(&store)[1..], before);
    assert_eq!(page(&store, Some(page(&store, None, 1)[0].key), 1), before[..1]);
    let answers = [1_999, 2_999, 3_000, 4_500, u64::MAX].map(|time| assigned(&store, "a", time));
    assert_eq!(answers, ["unknown", "none", "c1@3000", "c2@4000", "c3@5000"]);
    machine.apply(vec![Command::Pass(1)]);
    assert!(machine.journal.due().is_none(), "no write without a record");
}

#[test]
fn follows_a_name_through_removal_and_a_number_through_a_restore() {
    let dir = TempDir::new().unwrap();
    let (mut machine, store) = (Machine::new(), open(&dir, "own"));
    let first = machine.deploy("c1", "a");
    let backup = machine.fleet.clone();
    machine.declare(&["b"]);
    let removed = machine.remove("a");
    machine.declare(&["a", "b"]);
    let second = machine.deploy("c2", "a");
    machine.apply(vec![Command::Pass(1)]);
    machine.write(&store);

    let mut restored = Machine { cache: machine.cache.clone(), ..Machine::at(&backup.recovered(60_000)) };
    restored.declare(&["a", "b", "z"]);
    assert_eq!(restored.fleet.clusters()["z"].number, machine.fleet.clusters()["a"].number);
    let third = restored.deploy("c3", "z");
    restored.write(&store);
    let answers = |cluster| [first, removed, second, 30_000, third].map(|time| assigned(&store, cluster, time));
    assert_eq!(answers("a"), ["c1@3000", "none", "c2@7000", "unknown", "c1@0"]);
    assert_eq!(answers("z"), ["none", "none", "none", "unknown", "c3@62000"]);
    assert_eq!(commits(&store), ["c3", "", "c2", "", "c1"], "each event once, and the recovery");
}

#[test]
fn fills_gaps_from_a_peer() {
    let dir = TempDir::new().unwrap();
    let (mut machine, peer, lagging, late) = (Machine::new(), open(&dir, "1"), open(&dir, "2"), open(&dir, "3"));
    machine.deploy("c0", "b");
    lagging.append(&machine.journal.due().unwrap()).unwrap();
    for number in 1..=limits::HISTORY_SYNC_RECORDS_MAX + 1 {
        machine.deploy(&format!("c{number}"), "a");
    }
    let mut from_snapshot = Machine { cache: machine.cache.clone(), ..Machine::at(&machine.fleet) };
    machine.deploy("last", "a");
    machine.write(&peer);
    from_snapshot.deploy("last", "a");
    for store in [&lagging, &late] {
        store.append(&from_snapshot.journal.due().unwrap()).unwrap();
        assert_eq!(assigned(store, "a", 5_000), "unknown");
        assert_eq!(fill(store, &peer, 0), 2);
        assert_eq!(events(store), events(&peer));
        assert_eq!(store.read().unwrap().spans(), peer.read().unwrap().spans());
        assert_eq!([assigned(store, "a", 5_000), assigned(store, "b", u64::MAX)], ["c2@5000", "c0@3000"]);
    }
}

#[test]
fn pruning_keeps_the_baseline_and_nothing_brings_old_records_back() {
    let dir = TempDir::new().unwrap();
    let (mut machine, store, peer) = (Machine::new(), open(&dir, "own"), open(&dir, "peer"));
    for (commit, cluster) in [("c1", "a"), ("c2", "b"), ("c3", "b"), ("c4", "b")] {
        machine.deploy(commit, cluster);
    }
    let replay = machine.journal.due().unwrap();
    peer.append(&replay).unwrap();
    store.append(&replay).unwrap();
    assert!(!store.prune(5_000).unwrap());
    store.append(&replay).unwrap();
    assert_eq!(fill(&store, &peer, 5_000), 0);
    assert_eq!(commits(&store), ["c4", "c3"]);
    assert_eq!([3_500, 4_999, 5_000].map(|time| assigned(&store, "b", time)), ["unknown", "c2@4000", "c3@5000"]);
    assert_eq!(assigned(&store, "a", 5_000), "c1@3000");

    // A seeded span replaces the one before it once it covers the whole retention period.
    machine.deploy("c5", "b");
    machine.deploy("c6", "b");
    Machine::at(&machine.fleet).write(&store);
    assert_eq!(commits(&store), ["c6", "c5", "c4", "c3"]);
    store.prune(8_000).unwrap();
    assert_eq!((commits(&store), store.read().unwrap().spans().all().len()), (vec!["c6".to_owned()], 1));
}

/// `STATE@SECOND` for each change in clusters, newest first, read in pages.
fn changes(store: &Store) -> Vec<String> {
    let mut all: Vec<FoundChange> = Vec::new();
    loop {
        let before = all.last().map(|last| last.key);
        let filter = EventFilter { start_unix_millis: 0, end_unix_millis: u64::MAX, before, matches: &|_| true };
        let every = |_: u64, change: &ClusterChange| change.clusters.clone();
        let next = store.read().unwrap().cluster_changes(&filter, 4, every).unwrap();
        if next.is_empty() {
            return all
                .iter()
                .map(|one| format!("{}@{}", one.change.state.name(), one.at_unix_millis / 1_000))
                .collect();
        }
        all.extend(next);
    }
}

#[test]
fn changes_in_clusters_are_durable_shared_and_bounded() {
    let dir = TempDir::new().unwrap();
    let mut machine = Machine::new();
    machine.deploy("c1", "a");
    machine.flap(600);
    let replay = machine.journal.due().unwrap();
    machine.write(&open(&dir, "own"));
    let (store, late) = (open(&dir, "own"), open(&dir, "late"));
    Machine::at(&machine.fleet).write(&late);
    fill(&late, &store, 0);
    assert!(!store.thin(2 * HOUR_MILLIS - 1).unwrap(), "recent changes stay complete");
    assert_eq!((changes(&store).len(), changes(&late)), (601, changes(&store)));

    assert!(store.thin(2 * HOUR_MILLIS).unwrap());
    assert!(!store.thin(2 * HOUR_MILLIS).unwrap());
    store.append(&replay).unwrap();
    assert_eq!(changes(&store), ["Healthy@603", "Degraded@602", "Healthy@5", "Degraded@4", "Applied@4"]);
    store.write(|tables| tables.truncate_changes(350)).unwrap();
    assert_eq!(changes(&store), ["Healthy@603", "Degraded@602"]);
    assert_eq!(store.read().unwrap().cluster_changes_start().unwrap(), 602_000);
    assert_eq!((commits(&store), assigned(&store, "a", 300_000)), (vec!["c1".to_owned()], "c1@3000".to_owned()));
    drop(store);
    let rows = dump(&Database::open(dir.path().join("own")).unwrap());
    assert_eq!(rows.lines().filter(|row| row.starts_with("records")).count(), 5, "{rows}");

    late.prune(603_000).unwrap();
    assert_eq!(changes(&late), ["Healthy@603"]);
}

#[test]
fn refuses_another_format_or_hub_and_keeps_the_file() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("own");
    drop(open(&dir, "own"));
    assert!(matches!(Store::open(&path, "other"), Err(StoreError::OtherHub(_))));
    let database = Database::open(&path).unwrap();
    let write = database.begin_write().unwrap();
    write.open_table(store::META).unwrap().insert("hub", [2_u8, 0].as_slice()).unwrap();
    write.commit().unwrap();
    drop(database);
    for _ in 0..2 {
        let error = Store::open(&path, "h").err().unwrap().to_string();
        assert!(error.contains("has format 2") && error.contains("upgrade"), "{error}");
    }
}

/// Every row of the file, with its value in hexadecimal.
fn dump(database: &Database) -> String {
    let (read, mut text) = (database.begin_read().unwrap(), String::new());
    macro_rules! tables {
        ($($table:expr),*) => {$(
            for row in read.open_table($table).unwrap().iter().unwrap() {
                let (key, value) = row.unwrap();
                text += &format!("{} {:?} {}\n", $table, key.value(), hex::encode(value.value()));
            }
        )*};
    }
    tables!(store::META, store::RECORDS, store::EVENTS, store::ASSIGNMENTS, store::BUNDLES);
    for row in read.open_table(store::CLUSTERS).unwrap().iter().unwrap() {
        text += &format!("{} {:?}\n", store::CLUSTERS, row.unwrap().0.value());
    }
    text
}

/// The fixture pins format 1, on disk and between replicas. A change needs a new format that still reads this one.
#[test]
fn stored_bytes_match_the_fixture() {
    let event = |kind, number| Event {
        number,
        at_unix_millis: 2_000,
        kind,
        message: "m".into(),
        source: "main".into(),
        commit: "c1".into(),
        bundles: vec![WEB.into()],
        cluster: "a".into(),
        actor: "ada".into(),
        reason: "r".into(),
        ..Event::default()
    };
    let group = |commit: Option<&str>, cluster: u32| Assigned {
        commit: commit.map(str::to_owned),
        at_unix_millis: 2_000,
        clusters: Bits([cluster].into()),
    };
    let record = Record {
        revision: 8,
        at_unix_millis: 2_000,
        events: vec![event(EventKind::Commit, 0), event(EventKind::Rollout, 1), event(EventKind::OperatorAction, 2)],
        clusters: [(3, "a".to_owned())].into(),
        assignments: [(WEB.to_owned(), vec![group(None, 2), group(Some("c1"), 3)])].into(),
        cluster_changes: Vec::new(),
    };
    let span = Span { epoch: 1, first: 7, last: 9, start_unix_millis: 1_000, end_unix_millis: 3_000 };
    let baseline = Record { revision: 7, at_unix_millis: 1_000, ..Record::default() };
    let segment = Segment { span, baseline: Some(baseline), records: vec![record] };
    let dir = TempDir::new().unwrap();
    let store = open(&dir, "own");
    store.insert(&segment).unwrap();
    let wanted = Wanted { have: store.read().unwrap().spans().clone(), since_unix_millis: 5 };
    drop(store);
    let mut actual = dump(&Database::open(dir.path().join("own")).unwrap());
    actual += &format!("request {}\n", hex::encode(hub_core::history::encode(&wanted)));
    actual += &format!("response {}\n", hex::encode(hub_core::history::encode(&Some(segment))));
    assert!(actual == include_str!("format-1.txt"), "the bytes changed:\n{actual}END");
}
