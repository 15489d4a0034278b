//! Tests of metric gates, from the scheduler's checks to their effect on the rollout.

use hub_core::leader::metric_gates::{GateScheduler, Measurement, Series};
use hub_delivery::facts::journal::{Ending, Rollout};

use crate::hub::*;

const QUERY: &str = r#""query": "errors{cluster=~'${clusters}', app='${source}/${bundle}', commit='${commit}'}""#;

fn policy(gate: &str, rest: &str) -> String {
    format!(
        r#"{{"prometheus": {{"url": "http://prometheus.example", "interval": "2m"}}, {rest}
        "waves": [{{"take": 1, "soak": "9m", "metrics": [{{"name": "errors", "max": 0.1, {gate}}}]}}, {{}}]}}"#
    )
}

fn value(value: f64) -> Measurement {
    Ok(vec![Series { labels: String::new(), value: 0.0 }, Series { labels: r#"{pod="p"}"#.into(), value }])
}

fn no_data() -> Measurement {
    Err("the query returned no series".into())
}

/// A rollout whose canary, `a`, has just become healthy.
struct Gated {
    hub: Hub,
    scheduler: GateScheduler,
    old: Pair,
    new: Pair,
    queries: Vec<String>,
}

impl Gated {
    fn new(policy: &str) -> Self {
        let (mut hub, old) = Hub::running(policy);
        let new = hub.release("c2", 3);
        let mut scheduler = GateScheduler::default();
        assert_eq!(scheduler.due(&hub.fleet, 0), [], "nothing is measured while the canary is updating");
        hub.report_healthy("a", new);
        Self { hub, scheduler, old, new, queries: Vec::new() }
    }

    /// Lets minutes pass in which every query has this result.
    fn measure(&mut self, minutes: u64, measurement: &Measurement) {
        for _ in 0..minutes {
            self.check(measurement);
            self.hub.advance(1);
        }
    }

    /// Runs the checks that are due.
    fn check(&mut self, measurement: &Measurement) {
        let hub = &mut self.hub;
        for check in self.scheduler.due(&hub.fleet, hub.queue.inputs().now_millis) {
            self.queries.extend(check.gates.iter().map(|(_, gate)| gate.query.clone()));
            let measurements = vec![measurement.clone(); check.gates.len()];
            if let Some(result) = self.scheduler.finish(&hub.fleet, check, &measurements) {
                hub.queue.push(Command::MetricGate(result));
            }
        }
        hub.run();
    }

    fn updated(&self) -> usize {
        self.hub.clusters_with(self.new).len()
    }

    fn rollout(&self, commit: &str) -> &Rollout {
        let mut all = self.hub.fleet.delivery().records.values().flat_map(|record| record.rollouts.values());
        all.find(|rollout| rollout.commit == commit).unwrap()
    }

    fn reason(&self) -> Option<&str> {
        self.rollout("c2").gate.as_ref().map(|gate| gate.reason.as_str())
    }

    fn has_failed(&self) -> bool {
        self.rollout("c2").ending == Some(Ending::Failed { wave: 0 })
    }
}

#[test]
fn wave_passes_after_a_soak_with_good_measurements() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.hub.advance(60);
    assert_eq!(gated.updated(), 1, "the soak alone is not enough");
    gated.measure(1, &value(0.1));
    let logged = gated.hub.fleet.delivery().clone();
    gated.measure(7, &value(0.1));
    assert_eq!((gated.updated(), gated.hub.fleet.delivery()), (1, &logged), "further good measurements are not logged");
    assert_eq!(gated.queries, ["errors{cluster=~'(?:a)', app='main/web', commit='c2'}"; 4]);
    gated.scheduler = GateScheduler::default();
    gated.measure(1, &value(0.0));
    gated.check(&value(0.0));
    assert_eq!((gated.updated(), gated.reason()), (3, None));
}

#[test]
fn end_of_a_soak_is_measured_whatever_the_interval() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(9, &value(0.0));
    assert_eq!((gated.updated(), gated.has_failed()), (1, false));
    gated.check(&value(1.0));
    assert!(gated.has_failed());
}

#[test]
fn slow_answer_to_a_query_from_within_the_soak_does_not_pass_the_wave() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(8, &value(0.0));
    let check = gated.scheduler.due(&gated.hub.fleet, gated.hub.queue.inputs().now_millis).remove(0);
    gated.hub.advance(5);
    assert_eq!(gated.scheduler.finish(&gated.hub.fleet, check, &[value(0.0)]), None);
    assert_eq!(gated.updated(), 1);
    gated.check(&value(0.0));
    assert_eq!(gated.updated(), 3);
}

#[test]
fn missing_data_holds_the_wave_and_its_soak() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(4, &value(0.0));
    gated.measure(100, &no_data());
    assert_eq!((gated.updated(), &gated.rollout("c2").ending), (1, &None));
    assert_eq!(gated.reason(), Some("metric gate \"errors\" has no data: the query returned no series"));
    gated.measure(4, &value(0.0));
    assert_eq!((gated.updated(), gated.reason()), (1, None));
    gated.measure(1, &value(0.0));
    gated.check(&value(0.0));
    assert_eq!(gated.updated(), 3);
}

#[test]
fn breach_fails_the_wave_whatever_its_budget() {
    let mut gated = Gated::new(&policy(QUERY, r#""failureBudget": "100%", "onFailure": "continue","#));
    gated.measure(1, &value(0.25));
    gated.measure(30, &value(0.0));
    let reason = r#"metric gate "errors" measured 0.25, above max 0.1 for {pod="p"}"#;
    assert_eq!((gated.has_failed(), gated.updated(), gated.reason()), (true, 1, Some(reason)));

    gated.hub.act(RolloutAction::Retry { cluster: None }).unwrap();
    gated.measure(8, &value(0.0));
    assert_eq!((gated.has_failed(), gated.updated()), (false, 1), "a retry soaks again");
    gated.measure(1, &value(0.25));
    assert_eq!((gated.has_failed(), gated.reason()), (true, Some(reason)));
}

#[test]
fn retry_measures_again_before_it_fails_again() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(1, &value(0.25));
    gated.hub.act(RolloutAction::Retry { cluster: None }).unwrap();
    assert!(!gated.has_failed());
    gated.measure(12, &value(0.0));
    assert_eq!(gated.updated(), 3);
}

#[test]
fn breach_rolls_back_and_withdraws_the_release() {
    let mut gated = Gated::new(&policy(QUERY, r#""onFailure": "rollback","#));
    gated.measure(1, &value(0.25));
    assert_eq!(gated.hub.clusters_with(gated.old).len(), 3);
    gated.hub.report_healthy("a", gated.old);
    gated.measure(60, &value(0.0));
    assert_eq!(gated.updated(), 0);
    assert!(gated.reason().is_some());
}

#[test]
fn failure_limit_tolerates_breaches_in_a_row() {
    let mut gated = Gated::new(&policy(&format!(r#"{QUERY}, "failureLimit": 2"#), ""));
    gated.measure(4, &value(1.0));
    gated.measure(6, &value(0.0));
    gated.measure(4, &value(1.0));
    assert_eq!((gated.updated(), gated.has_failed()), (1, false), "tolerated, but not passed");
    gated.measure(2, &value(1.0));
    assert!(gated.has_failed());
}

#[test]
fn corrected_query_applies_to_the_held_rollout() {
    let mut gated = Gated::new(&policy(r#""query": "erors""#, ""));
    gated.measure(20, &no_data());
    gated.hub.policy = Arc::new(serde_json::from_str(&policy(r#""query": "errors""#, "")).unwrap());
    gated.hub.publish("c3", &[("web", gated.new)]);
    gated.measure(10, &value(0.0));
    assert_eq!((gated.queries.last().unwrap().as_str(), gated.updated()), ("errors", 3));
}

#[test]
fn expedite_lifts_the_gates() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    gated.measure(20, &no_data());
    gated.hub.act(RolloutAction::Expedite).unwrap();
    assert_eq!(gated.updated(), 3);
}

#[test]
fn late_result_does_not_affect_a_newer_rollout() {
    let mut gated = Gated::new(&policy(QUERY, ""));
    let check = gated.scheduler.due(&gated.hub.fleet, 0).remove(0);
    let result = gated.scheduler.finish(&gated.hub.fleet, check, &[value(1.0)]).unwrap();
    gated.hub.release("c3", 4);
    gated.hub.queue.push(Command::MetricGate(result));
    gated.hub.run();
    assert_eq!((&gated.rollout("c3").ending, &gated.rollout("c3").gate), (&None, &None));
}
