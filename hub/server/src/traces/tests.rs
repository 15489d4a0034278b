//! Tests how traces end, on constructed states.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_core::state::{Fleet, Head, Source};
use hub_delivery::facts::journal::{Ending, Rollback, Rollout};
use hub_delivery::facts::{Bundle, Delivery, Entries, Home, Pairs, Record, Spec};
use hub_desired::goal::Pair;
use hub_views::status::Connection;
use proto_model::Digest;

use super::span::Value;
use super::*;
use crate::storage::{Applied, FleetMachine};

const NOW: SystemTime = SystemTime::UNIX_EPOCH;
const GENERATION: u64 = 7;

/// Every spoke has acknowledged this generation, or is offline.
struct Acked(Option<u64>);

impl Spokes for Acked {
    fn connection_of(&self, _: &str) -> Option<Connection> {
        self.0.map(|acked_generation| Connection { connected: true, acked_generation, ..Connection::default() })
    }
}

/// A bundle whose goal is `pair` in clusters 0 and 1, and that has assigned it to the first `assigned` of them.
fn bundle(pair: u8, assigned: u32) -> Bundle {
    let pair = Pair { variant: Digest::of(&[pair]), ..hub_delivery::facts::unrendered() };
    let pairs = |count: u32| Pairs::from_iter([(pair, (0..count).collect())]);
    let generations = (0..assigned).map(|cluster| (cluster, GENERATION)).collect();
    let entries = Entries { released: pairs(assigned), generations, ..Entries::default() };
    Bundle { wanted: pairs(2), entries: imbl::OrdMap::unit("any".into(), entries), ..Bundle::default() }
}

fn state(commit: &str, bundles: impl IntoIterator<Item = Bundle>) -> FleetState {
    state_with(commit, bundles, None)
}

/// The bundles are one stage, whose journal has the rollout.
fn state_with(commit: &str, bundles: impl IntoIterator<Item = Bundle>, rollout: Option<Rollout>) -> FleetState {
    let mut delivery = Delivery::default();
    for (id, bundle) in (0..).zip(bundles) {
        let spec = Spec { name: format!("main/b{id}"), home: Some(Home { app: 1, stage: 0 }), ..Spec::default() };
        delivery.names.insert(spec.name.clone(), id);
        delivery.bundles.insert(id, Arc::new(Bundle { spec: Arc::new(spec), ..bundle }));
    }
    let rollouts = rollout.into_iter().map(|rollout| ((0_usize, rollout.number), Arc::new(rollout))).collect();
    delivery.records.insert(1, Record { rollouts, ..Record::default() });
    let mut fleet = Fleet::new("hub");
    let (catalog, defects) = (Digest::default(), Digest::default());
    let head = Head { commit: commit.into(), catalog, defects, gap: None, at_unix_millis: 0 };
    fleet.edit_for_test().sources.insert("main".into(), Source { head: Some(head), ..Source::default() });
    fleet.edit_for_test().names = (0..2_u32).map(|cluster| (cluster, format!("c{cluster}"))).collect();
    let fleet = fleet.with_delivery(delivery);
    FleetState::of(&Applied { index: 1, machine: Arc::new(FleetMachine::new(crate::storage::State::Current(fleet))) })
}

fn new_commit(commit: &str, before: Option<FleetState>) -> NewCommit {
    NewCommit { source: "main".into(), commit: commit.into(), fetch: NOW..NOW, render: NOW..NOW, before }
}

/// Opens traces for commits that follow one with `bundle(1, 2)`.
fn tracing(commits: &[&str]) -> OpenTraces {
    let mut traces = OpenTraces::default();
    for commit in commits {
        traces.open(new_commit(commit, Some(state("a", [bundle(1, 2)]))), &mut Vec::new());
    }
    traces
}

/// Each span as `COMMIT NAME OUTCOME`.
fn describe(spans: &[Span]) -> Vec<String> {
    let text = |span: &Span, key: &str| {
        let attribute = span.attributes.iter().find(|attribute| attribute.key == key).unwrap();
        let (Value::Text(text) | Value::Integer(text)) = &attribute.value;
        text.clone()
    };
    let line = |span: &Span| format!("{} {} {}", text(span, "drover.commit"), span.name, text(span, "drover.outcome"));
    spans.iter().map(line).collect()
}

fn ended(traces: &mut OpenTraces, state: &FleetState, acked: Option<u64>) -> Vec<String> {
    let mut spans = Vec::new();
    traces.observe(state, &Acked(acked), NOW, &mut spans);
    describe(&spans)
}

#[test]
fn trace_ends_with_the_last_acknowledgement() {
    let mut traces = tracing(&["b"]);
    assert!(ended(&mut traces, &state("a", [bundle(1, 2)]), Some(GENERATION)).is_empty());
    assert_eq!(ended(&mut traces, &state("b", [bundle(2, 1)]), Some(GENERATION)), ["b publish ok"]);
    assert!(ended(&mut traces, &state("b", [bundle(2, 2)]), Some(GENERATION - 1)).is_empty());
    assert_eq!(ended(&mut traces, &state("b", [bundle(2, 2)]), Some(GENERATION)), ["b deliver ok", "b commit ok"]);
    assert!(traces.0.is_empty());
}

#[test]
fn commit_that_changes_no_bundle_ends_when_it_is_published() {
    let spans = ended(&mut tracing(&["b"]), &state("b", [bundle(1, 2)]), None);
    assert_eq!(spans, ["b publish ok", "b commit ok"]);
}

#[test]
fn offline_clusters_are_not_waited_for() {
    let spans = ended(&mut tracing(&["b"]), &state("b", [bundle(2, 2)]), None);
    assert_eq!(spans, ["b publish ok", "b deliver incomplete", "b commit incomplete"]);
}

#[test]
fn failed_rollout_and_rollback_fail_the_trace() {
    let running = Rollout { number: 2, ..Rollout::default() };
    let failed = Rollout { commit: "b".into(), ending: Some(Ending::Failed { wave: 0 }), ..running.clone() };
    for rollout in [failed, Rollout { rollback: Some(Rollback::default()), ..running }] {
        let spans = ended(&mut tracing(&["b"]), &state_with("b", [bundle(2, 1)], Some(rollout)), Some(GENERATION));
        assert_eq!(spans, ["b publish ok", "b deliver failed", "b commit failed"]);
    }
}

#[test]
fn newer_commit_supersedes_unpublished_and_undelivered_ones() {
    let spans = ended(&mut tracing(&["b", "c"]), &state("c", [bundle(3, 0)]), Some(GENERATION));
    assert_eq!(spans, ["c publish ok", "b publish superseded", "b commit superseded"]);

    let mut traces = tracing(&["b"]);
    assert_eq!(ended(&mut traces, &state("b", [bundle(2, 1)]), Some(GENERATION)), ["b publish ok"]);
    let spans = ended(&mut traces, &state("c", [bundle(3, 0)]), Some(GENERATION));
    assert_eq!(spans, ["b deliver superseded", "b commit superseded"]);
}

#[test]
fn unreadable_commit_is_a_failed_trace() {
    let (mut traces, mut spans) = (OpenTraces::default(), Vec::new());
    traces.open(new_commit("b", None), &mut spans);
    assert_eq!(describe(&spans), ["b fetch ok", "b render failed", "b commit failed"]);
    assert!(traces.0.is_empty());
}

#[test]
fn spans_and_open_traces_are_bounded() {
    let bundles = (0..3 * limits::TRACE_BUNDLE_SPANS_MAX).map(|_| bundle(2, 2));
    let spans = ended(&mut tracing(&["b"]), &state("b", bundles), Some(GENERATION));
    assert_eq!(spans.iter().filter(|span| *span == "b deliver ok").count(), limits::TRACE_BUNDLE_SPANS_MAX);

    let mut traces = tracing(&["b"; 2 * limits::TRACES_OPEN_MAX]);
    assert_eq!(traces.0.len(), limits::TRACES_OPEN_MAX);
    let (late, mut spans) = (NOW + Duration::from_secs(limits::TRACE_SECS_MAX), Vec::new());
    traces.observe(&state("a", [bundle(1, 2)]), &Acked(None), late, &mut spans);
    assert!(traces.0.is_empty());
    assert_eq!(describe(&spans[..2]), ["b publish abandoned", "b commit abandoned"]);
}

#[test]
fn endpoint_gets_the_traces_path_and_may_not_hold_credentials() {
    let parsed = |text| parse_endpoint(text).map(String::from);
    assert_eq!(parsed("http://localhost:4318").unwrap(), "http://localhost:4318/v1/traces");
    assert_eq!(parsed("https://example.com/otlp/v1/traces/").unwrap(), "https://example.com/otlp/v1/traces");
    for invalid in ["localhost:4318", "grpc://localhost:4317", "http://a:b@localhost", "http://localhost?key=a", ""] {
        assert!(parsed(invalid).is_err(), "{invalid}");
    }
}
