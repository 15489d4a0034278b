//! Tests of the records that log entries produce, and of the bookkeeping of spans.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod timeline_tests;

use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::waves::WaveGroup;
use proto_model::Digest;

use super::*;
use crate::limits;
use crate::publish::{self, DesiredBundle};
use crate::state::command::{BundleMoves, OperatorAction, OperatorRequest, RolloutAction};
use crate::state::rollout::Step;

const WEB: &str = "main/web";
const POLICY: &str = r#"{"onFailure": "rollback", "waves": [{"name": "canary", "take": 1}, {"approval": "required"}]}"#;

/// A fleet of the clusters a, b and c, numbered from 0, with the records of its entries.
struct Log {
    fleet: Fleet,
    records: Vec<Record>,
    policy: Option<&'static str>,
}

fn bits(clusters: &[u32]) -> Bits {
    Bits(clusters.iter().copied().collect())
}

fn wave(wave: u32) -> WaveGroup {
    WaveGroup { wave, group: String::new() }
}

impl Log {
    fn new() -> Self {
        let mut log = Self { fleet: Fleet::new("h"), records: Vec::new(), policy: None };
        let (url, reference, path) = ("/r".into(), "main".into(), String::new());
        log.apply(vec![Command::Source { source: "main".into(), url, reference, path, verified: false }]);
        log.declare(&["a", "b", "c"]);
        log
    }

    /// Applies an entry and returns the messages of its events.
    fn apply(&mut self, commands: Vec<Command>) -> Vec<String> {
        let before = self.fleet.clone();
        let entry = Entry { parent: before.revision(), at_unix_millis: before.at_unix_millis() + 1_000, commands };
        let entry = self.fleet.decide(entry);
        self.fleet.apply(&entry).unwrap();
        let record = derive(&before, &entry, &self.fleet);
        // A replica that started from a snapshot shares no structure between the two states.
        assert_eq!(derive(&Fleet::decode(&before.encode()).unwrap(), &entry, &self.fleet), record);
        let messages = record.iter().flat_map(|one| &one.events).map(|event| event.message.clone()).collect();
        self.records.extend(record);
        messages
    }

    fn declare(&mut self, clusters: &[&str]) {
        let declared = clusters.iter().map(|name| ((*name).to_owned(), BTreeMap::new())).collect();
        self.apply(publish::declare(&self.fleet, "main", &declared).into_iter().collect());
    }

    fn publish(&mut self, commit: &str, variant: &str, variables: &str) -> Vec<String> {
        let pair = Pair { variant: Digest::of(variant.as_bytes()), variables: Digest::of(variables.as_bytes()) };
        let goal = vec![(pair, self.fleet.names().keys().copied().collect())];
        let policy = self.policy.map(|text| Arc::new(serde_json::from_str(text).unwrap()));
        let bundles = [(WEB.to_owned(), DesiredBundle { goal, policy, ..DesiredBundle::default() })].into();
        let head = publish::Head { source: "main".into(), commit: commit.into(), bundles, ..publish::Head::default() };
        self.apply(publish::publish(&self.fleet, &head))
    }

    fn advance(&mut self, steps: Vec<Step>, clusters: &[u32]) -> Vec<String> {
        let moves = BundleMoves { bundle: WEB.into(), clusters: bits(clusters), steps, ..BundleMoves::default() };
        self.apply(vec![Command::Move(moves)])
    }

    fn request(&self, action: OperatorAction) -> Command {
        let request = self.fleet.revision().to_string();
        Command::Operator(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: "ada".into(),
            reason: "planned".into(),
            action,
        })
    }

    fn operate(&mut self, action: RolloutAction) -> Vec<String> {
        let goal = self.fleet.action_digest(&self.fleet.bundles()[WEB], &action);
        let messages = self.apply(vec![self.request(OperatorAction::Rollout { bundle: WEB.into(), goal, action })]);
        messages.into_iter().skip(1).collect()
    }

    fn events(&self) -> &[Event] {
        &self.records.last().unwrap().events
    }

    /// The commit of each cluster according to the records.
    fn commits(&self) -> String {
        commits(&compact(self.records.clone()))
    }
}

fn commits(baseline: &Record) -> String {
    let of = |number: u32| baseline.assignments[WEB].iter().find(|one| one.clusters.contains(number))?.commit.clone();
    let assigned = baseline.clusters.iter().filter_map(|(number, name)| Some(format!("{name}={}", of(*number)?)));
    assigned.collect::<Vec<_>>().join(" ")
}

/// All clusters run c1, and the canary runs c2.
fn canary() -> Log {
    let mut log = Log::new();
    assert_eq!(log.publish("c1", "one", ""), ["Accepted commit c1 of source main; it changes main/web"]);
    log.advance(Vec::new(), &[0, 1, 2]);
    log.policy = Some(POLICY);
    assert_eq!(log.publish("c2", "two", "")[1..], ["Rollout 1 started"]);
    assert_eq!(log.advance(vec![Step::Enter(wave(0), bits(&[0]))], &[0]), ["Rollout 1 started wave \"canary\""]);
    assert_eq!(log.commits(), "a=c2 b=c1 c=c1");
    log
}

#[test]
fn records_each_step_of_a_rollout_and_a_manual_rollback() {
    let mut log = canary();
    let entered = log.advance(vec![Step::Enter(wave(1), bits(&[1, 2]))], &[]);
    assert_eq!(entered, ["Rollout 1 is waiting for approval of wave 2"]);
    assert_eq!(log.operate(RolloutAction::Approve { wave: 1 }), ["Rollout 1 was approved for wave 2"]);
    assert!(log.events().iter().all(|one| one.actor == "ada" && one.reason == "planned" && one.bundles == [WEB]));
    assert_eq!(log.advance(Vec::new(), &[1]), ["Rollout 1 started wave 2"]);
    assert_eq!(log.operate(RolloutAction::Pause), ["Rollout 1 was paused"]);
    assert_eq!(log.operate(RolloutAction::Abort), ["Rollout 1 was aborted"]);
    assert_eq!(log.operate(RolloutAction::Retry { cluster: None }), ["Rollout 1 resumed"]);
    // The queued commit replaces the rollout in the entry that makes its last assignment.
    assert_eq!(log.publish("c3", "three", "").len(), 1);
    assert_eq!(log.advance(vec![Step::End], &[2]), ["Rollout 1 finished", "Rollout 2 started"]);
    assert_eq!(log.commits(), "a=c2 b=c2 c=c2");

    log.advance(vec![Step::Enter(wave(0), bits(&[0]))], &[0]);
    assert_eq!(log.commits(), "a=c3 b=c2 c=c2");
    let to = log.fleet.bundles()[WEB].find_release("").unwrap();
    assert_eq!(log.operate(RolloutAction::RollBack { to }), ["Rollout 2 is being rolled back", "Rollback 3 started"]);
    // The cluster counts as rolled back once it reports.
    assert_eq!(log.advance(vec![Step::End], &[0]), ["Rollback 3 finished its waves; clusters not rolled back: 1"]);
    assert_eq!(log.commits(), "a=c2 b=c2 c=c2");
}

#[test]
fn keeps_a_failure_that_is_rolled_back_in_the_same_entry() {
    let mut log = canary();
    let expected = [
        "Rollout 1 failed in cluster a: Pending",
        "Rollout 1 failed in wave \"canary\"",
        "Rollout 1 is being rolled back",
        "Rollback 2 started",
    ];
    assert_eq!(log.advance(vec![Step::Fail(bits(&[0])), Step::Stop(wave(0))], &[]), expected);
    assert_eq!((&*log.events()[0].cluster, &*log.events()[0].commit), ("a", "c2"));
    log.advance(Vec::new(), &[0]);
    assert_eq!(log.commits(), "a=c1 b=c1 c=c1");
}

#[test]
fn commit_that_changes_only_variables_is_an_assignment() {
    let mut log = Log::new();
    for (commit, variables) in [("c1", "x"), ("c2", "y")] {
        log.publish(commit, "one", variables);
        log.advance(Vec::new(), &[0, 1, 2]);
    }
    assert_eq!(log.publish("c3", "one", "y"), ["Accepted commit c3 of source main"]);
    assert_eq!(log.commits(), "a=c2 b=c2 c=c2");
}

#[test]
fn removed_cluster_loses_its_assignments_and_its_name_can_return() {
    let mut log = canary();
    log.declare(&["b", "c"]);
    log.apply(vec![log.request(OperatorAction::RemoveCluster("a".into()))]);
    assert_eq!((&*log.events()[0].cluster, &*log.commits()), ("a", "b=c1 c=c1"));
    log.declare(&["a", "b", "c"]);
    assert_eq!(log.records.last().unwrap().clusters, [(3, "a".to_owned())].into());
}

#[test]
fn records_each_action_once_when_the_audit_log_is_full() {
    let mut log = Log::new();
    let filler = |at_unix_millis| crate::state::Audit {
        at_unix_millis,
        actor: "bob".into(),
        action: "took a backup of the hub".into(),
        reason: String::new(),
    };
    log.fleet.edit_for_test().audit.extend((0..limits::AUDIT_KEPT as u64).map(filler));
    let revoke = log.request(OperatorAction::RevokeCluster("b".into()));
    assert_eq!(log.apply(vec![revoke.clone(), revoke.clone()]), ["revoked cluster b"]);
    let records = log.records.len();
    log.apply(vec![revoke]);
    log.apply(vec![Command::Pass(5)]);
    assert_eq!(log.records.len(), records);
}

#[test]
fn seed_has_the_current_assignments_and_the_remembered_events() {
    let mut log = canary();
    log.operate(RolloutAction::Pause);
    let baseline = seed(&log.fleet);
    assert_eq!(commits(&baseline), "a=c2 b=c1 c=c1");
    let events: Vec<_> = baseline.events.iter().map(|one| (one.number, &*one.commit, &*one.actor)).collect();
    assert_eq!(events, [(0, "c1", "drover-hub"), (1, "c2", "drover-hub"), (2, "", "ada")]);
}

/// Spans of (epoch, first, last), whose times equal their revisions.
fn spans(ranges: &[(u64, u64, u64)]) -> Spans {
    let mut spans = Spans::default();
    for &(epoch, first, last) in ranges {
        spans.add(Span { epoch, first, last, start_unix_millis: first, end_unix_millis: last });
    }
    spans
}

#[test]
fn spans_merge_and_leave_gaps_unanswered() {
    let mut have = spans(&[(1, 10, 20), (1, 30, 40), (2, 50, 60)]);
    let first_at = |time| have.at(time).map(|span| span.first);
    assert_eq!([9, 10, 25, 45, 99].map(first_at), [None, Some(10), None, None, Some(50)]);
    assert_eq!(have.add(spans(&[(1, 20, 55)]).all()[0]), [30]);
    assert_eq!(have, spans(&[(1, 10, 55), (2, 50, 60)]));
}

#[test]
fn finds_only_missing_ranges_within_the_retention() {
    let peer = spans(&[(1, 5, 100)]);
    let missing = |have: &[(u64, u64, u64)], since_unix_millis| {
        let found = peer.first_missing(&Wanted { have: spans(have), since_unix_millis });
        found.map(|one| (one.first, one.last, one.needs_baseline))
    };
    assert_eq!(missing(&[(1, 50, 60)], 0), Some((5, 50, true)));
    assert_eq!(missing(&[(1, 0, 20), (1, 50, 60)], 0), Some((20, 50, false)));
    assert_eq!(missing(&[(1, 0, 2), (1, 50, 60)], 0), Some((5, 50, true)));
    assert_eq!(missing(&[(1, 10, 20), (1, 50, 60)], 15), Some((20, 50, false)));
    assert_eq!(missing(&[(1, 5, 20), (2, 200, 210)], 0), Some((20, 100, false)));
    assert_eq!(missing(&[], 0), None);
    for (have, since) in [((1, 50, 60), 50), ((1, 5, 60), 0), ((2, 200, 210), 205)] {
        assert_eq!(missing(&[have], since), None, "{have:?}");
    }
}
