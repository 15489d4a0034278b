//! Tests of metric gates, from the scheduler's checks to their effect on the rollout.

use super::rollout::RolloutFixture;
use super::*;
use crate::leader::metric_gates::{GateScheduler, Measurement, Series};
use crate::state::command::RolloutAction;
use crate::state::rollout::State;

const MINUTE: u64 = 60_000;

fn policy(gate: &str, rest: &str) -> String {
    format!(
        r#"{{"prometheus": {{"url": "http://prometheus.example", "interval": "2m"}}, {rest}
        "waves": [{{"take": 1, "soak": "9m", "metrics": [{{"name": "errors", "max": 0.1, {gate}}}]}}, {{}}]}}"#
    )
}

const QUERY: &str = r#""query": "errors{cluster=~'${clusters}', app='${source}/${bundle}', commit='${commit}'}""#;

fn value(value: f64) -> Measurement {
    Ok(vec![Series { labels: String::new(), value: 0.0 }, Series { labels: r#"{pod="p"}"#.into(), value }])
}

fn no_data() -> Measurement {
    Err("the query returned no series".into())
}

/// A rollout whose canary has just become healthy.
struct Gated {
    fixture: RolloutFixture,
    scheduler: GateScheduler,
    old: Pair,
    new: Pair,
    canary: String,
    queries: Vec<String>,
}

impl Gated {
    fn new(policy: &str) -> Self {
        let (mut fixture, old) = RolloutFixture::new(policy);
        let new = fixture.publish("c2", 3);
        let canary = fixture.clusters_with(new)[0].to_owned();
        let mut scheduler = GateScheduler::default();
        assert_eq!(scheduler.due(&fixture.hub.fleet, 0), [], "nothing is measured while the canary is updating");
        fixture.report_healthy(&canary, new);
        Self { fixture, scheduler, old, new, canary, queries: Vec::new() }
    }

    /// Lets minutes pass in which every query has this result.
    fn measure(&mut self, minutes: u64, measurement: &Measurement) {
        for _ in 0..minutes {
            self.fixture.advance(1);
            let hub = &mut self.fixture.hub;
            for check in self.scheduler.due(&hub.fleet, hub.queue.inputs().now_millis) {
                self.queries.extend(check.gates.iter().map(|gate| gate.query.clone()));
                let measurements = vec![measurement.clone(); check.gates.len()];
                if let Some(result) = self.scheduler.finish(&hub.fleet, check, &measurements) {
                    hub.queue.push(Command::MetricGate(result));
                }
            }
            hub.run();
        }
    }

    fn updated(&self) -> usize {
        self.fixture.clusters_with(self.new).len()
    }

    fn act(&mut self, action: RolloutAction) {
        let (bundle, goal) = ("main/web".to_owned(), self.fixture.rollout().goal);
        let action = OperatorAction::Rollout { bundle, goal, action };
        let request = format!("r{}", self.fixture.hub.fleet.revision());
        assert!(self.fixture.hub.queue.push_request(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: "ann".into(),
            reason: String::new(),
            action
        }));
        self.fixture.hub.run();
    }
}

#[test]
fn wave_ends_with_a_good_measurement_at_the_end_of_its_soak() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(8, &value(0.1));
    assert_eq!((gated.updated(), &gated.fixture.rollout().gate), (1, &None), "good measurements are not logged");
    assert_eq!(
        gated.queries,
        vec![format!("errors{{cluster=~'(?:{})', app='main/web', commit='c2'}}", gated.canary); 4]
    );
    gated.fixture.advance(60);
    assert_eq!(gated.updated(), 1, "the soak alone is not enough");
    gated.scheduler = GateScheduler::default();
    gated.measure(1, &value(0.0));
    assert_eq!((gated.updated(), &gated.fixture.rollout().gate), (3, &None));
}

#[test]
fn missing_data_holds_the_wave_and_its_soak() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(4, &value(0.0));
    gated.measure(100, &no_data());
    let rollout = gated.fixture.rollout();
    assert_eq!((gated.updated(), &rollout.state), (1, &State::Running));
    assert_eq!(rollout.gate_without_data(), Some("metric gate \"errors\" has no data: the query returned no series"));
    // Five of the nine minutes had passed when the data went missing.
    gated.measure(1, &value(0.0));
    let rollout = gated.fixture.rollout();
    assert_eq!(
        (rollout.gate_without_data(), rollout.soak_end() - gated.fixture.hub.fleet.clock_millis()),
        (None, 4 * MINUTE)
    );
    gated.measure(3, &value(0.0));
    assert_eq!(gated.updated(), 1);
    gated.measure(1, &value(0.0));
    assert_eq!(gated.updated(), 3);
}

#[test]
fn breach_fails_the_wave_whatever_its_budget() {
    let mut gated = Gated::new(&policy(QUERY, r#""failureBudget": "100%", "onFailure": "continue","#));
    gated.measure(1, &value(0.25));
    gated.measure(30, &value(0.0));
    let rollout = gated.fixture.rollout();
    assert!(matches!(rollout.state, State::Failed(_)) && gated.updated() == 1);
    let reason = r#"metric gate "errors" measured 0.25, above max 0.1 for {pod="p"}"#;
    assert_eq!(
        Vec::from_iter(rollout.failure_causes.values().map(|cause| (**cause).clone())),
        [proto_model::failure::Failure::MetricGate { reason: reason.to_string() }]
    );

    gated.act(RolloutAction::Retry { cluster: None });
    gated.measure(8, &value(0.0));
    assert_eq!(gated.updated(), 1, "a retry soaks again");
    gated.measure(1, &value(0.25));
    assert_eq!(gated.fixture.rollout().gate_failure(), Some(reason));
    gated.act(RolloutAction::Resume);
    gated.measure(1, &value(0.25));
    assert_eq!(gated.updated(), 3, "resuming overrides the gate");
}

#[test]
fn breach_rolls_back_and_rejects_the_release() {
    let mut gated = Gated::new(&policy(QUERY, r#""onFailure": "rollback","#));
    gated.measure(1, &value(0.25));
    let (old, canary) = (gated.old, gated.canary.clone());
    assert_eq!(gated.fixture.clusters_with(old).len(), 3);
    gated.fixture.report_healthy(&canary, old);
    gated.measure(60, &value(0.0));
    assert_eq!(gated.updated(), 0);
}

#[test]
fn failure_limit_tolerates_breaches_in_a_row() {
    let mut gated = Gated::new(&policy(&format!(r#"{QUERY}, "failureLimit": 2"#), ""));
    gated.measure(4, &value(1.0));
    gated.measure(2, &value(0.0));
    gated.measure(4, &value(1.0));
    assert_eq!((gated.updated(), gated.fixture.rollout().state), (1, State::Running), "tolerated, but not passed");
    gated.measure(2, &value(1.0));
    assert!(matches!(gated.fixture.rollout().state, State::Failed(_)));
}

#[test]
fn corrected_query_applies_to_the_held_rollout() {
    let mut gated = Gated::new(&policy(r#""query": "erors""#, ""));
    gated.measure(20, &no_data());
    gated.fixture.hub.policy = Some(Arc::new(serde_json::from_str(&policy(r#""query": "errors""#, "")).unwrap()));
    gated.fixture.hub.publish("c3", &[("web", gated.new)]);
    gated.measure(10, &value(0.0));
    assert_eq!(
        (gated.queries.last().unwrap().as_str(), gated.updated(), gated.fixture.rollout().number),
        ("errors", 3, 1)
    );
}

#[test]
fn expedite_lifts_the_gates() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(20, &no_data());
    gated.act(RolloutAction::Expedite);
    assert_eq!(gated.updated(), 3);
}

#[test]
fn late_result_does_not_affect_a_newer_rollout() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    let check = gated.scheduler.due(&gated.fixture.hub.fleet, 0).remove(0);
    let result = gated.scheduler.finish(&gated.fixture.hub.fleet, check, &[value(1.0)]).unwrap();
    gated.fixture.publish("c3", 4);
    gated.fixture.hub.queue.push(Command::MetricGate(result));
    gated.fixture.hub.run();
    assert_eq!((gated.fixture.rollout().state, gated.fixture.rollout().gate), (State::Running, None));
}
