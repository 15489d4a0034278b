//! A release fails where it had passed: in staging, which is the cluster `a`, or at the canary's metric gate.

use hub_core::leader::metric_gates::{GateScheduler, Series};
use hub_core::state::rollout::State;
use hub_desired::goal::StageRole;

use super::*;

const STAGING: &str = "main/staging";
const PRODUCTION: &str =
    r#"{"waves": [{"selector": {"matchLabels": {"name": "b"}}}, {"approval": "required"}], "onFailure": "rollback"}"#;
const APPROVE_REST: RolloutAction = RolloutAction::Approve { wave: 1 };

impl Hub {
    fn commit_to_stages(&mut self, commit: u8, content: &str) -> &mut Self {
        self.replica.add_bodies(content);
        let staging = DesiredBundle {
            goal: vec![(pair(content), [0].into())],
            stage: Some(StageRole::First),
            ..Default::default()
        };
        let production = DesiredBundle {
            goal: vec![(pair(content), [1, 2].into())],
            stage: Some(StageRole::After(STAGING.into())),
            policy: Some(Arc::new(serde_json::from_str(PRODUCTION).unwrap())),
            ..Default::default()
        };
        let bundles = [(STAGING.to_owned(), staging), (WEB.to_owned(), production)].into();
        let head = publish::Head { source: "main".into(), commit: id(commit), bundles, ..Default::default() };
        for command in publish::publish(&self.fleet, &head) {
            self.queue.push(command);
        }
        self.advance(0)
    }

    fn staging_is(&mut self, health: Health) -> &mut Self {
        self.report("a", STAGING, Sync::Applied, health)
    }

    /// Measures every gate that is due, as a new leader would.
    fn measure(&mut self, value: Option<f64>) -> &mut Self {
        let mut scheduler = GateScheduler::default();
        self.advance(2);
        for check in scheduler.due(&self.fleet, self.queue.inputs().now_millis) {
            assert_eq!(check.gates[0].query, "(?:a)");
            let series =
                value.map(|value| vec![Series { labels: String::new(), value }]).ok_or_else(|| "no data".to_owned());
            if let Some(result) = scheduler.finish(&self.fleet, check, &[series]) {
                self.apply(Command::MetricGate(result));
            }
        }
        self
    }

    fn rollout_state(&self) -> State {
        self.fleet.bundles()[WEB].rollout.as_ref().unwrap().state.clone()
    }
}

pub(super) fn approve_while_staging_fails(hub: &mut Hub) -> &mut Hub {
    *hub = Hub::empty();
    hub.commit_to_stages(1, "one").settle().act(APPROVE_REST).settle();
    hub.commit_to_stages(2, "two").settle().staging_is(Health::Degraded).act(APPROVE_REST).advance(60)
}

fn pass_the_gate(hub: &mut Hub) -> &mut Hub {
    hub.waves(
        r#", "soak": "1m", "metrics": [{"name": "errors", "query": "${clusters}", "max": 1}]"#,
        r#", "approval": "required""#,
        r#", "prometheus": {"url": "https://prometheus.example.com"}, "onFailure": "rollback""#,
    );
    hub.commit(2, "two").healthy("a").measure(Some(0.0))
}

pub(super) fn approve_while_the_canary_is_slow(hub: &mut Hub) -> &mut Hub {
    pass_the_gate(hub).measure(Some(5.0)).act(APPROVE_REST).advance(60)
}

#[test]
fn recovery_or_hotfix_ends_the_wait_for_staging() {
    let hub = &mut Hub::new();
    assert!(approve_while_staging_fails(hub).staging_is(Health::Progressing).assigns(["", "two", "one"]));
    assert!(hub.act(RolloutAction::Expedite).assigns(["", "two", "one"]));
    assert!(hub.staging_is(Health::Healthy).assigns(["", "two", "two"]));
    assert!(approve_while_staging_fails(hub).act(RolloutAction::Hotfix { commit: id(2) }).assigns(["", "two", "two"]));
}

#[test]
fn fix_in_staging_does_not_release_the_broken_commit() {
    let hub = &mut Hub::new();
    assert!(approve_while_staging_fails(hub).commit_to_stages(3, "three").assigns(["", "two", "one"]));
    assert!(hub.staging_is(Health::Healthy).assigns(["", "three", "one"]));
}

#[test]
fn proof_lapses_for_a_failure_and_not_without_evidence() {
    use proto_model::verdict::Verdict;
    for (verdict, last) in [(Verdict::NoEvidence, "two"), (Verdict::Failing, "one")] {
        let hub = &mut Hub::empty();
        hub.commit_to_stages(1, "one").settle().act(APPROVE_REST).settle().commit_to_stages(2, "two").settle();
        hub.report_with("a", STAGING, (Sync::Applied, Health::Degraded), |report| {
            report.release.verdict = Some(verdict)
        });
        assert!(hub.act(APPROVE_REST).advance(1).assigns(["", "two", last]), "{verdict}");
    }
}

#[test]
fn missing_data_neither_starts_nor_ends_the_wait_for_a_passed_gate() {
    assert!(pass_the_gate(&mut Hub::new()).measure(None).act(APPROVE_REST).assigns(["two"; 3]));
    let hub = &mut Hub::new();
    assert!(approve_while_the_canary_is_slow(hub).measure(None).assigns(["two", "one", "one"]));
    assert!(hub.measure(Some(0.0)).assigns(["two"; 3]));
}

#[test]
fn fix_rollback_or_expedite_ends_the_wait_for_a_passed_gate() {
    assert!(approve_while_the_canary_is_slow(&mut Hub::new()).commit(3, "three").assigns(["three", "one", "one"]));
    assert!(approve_while_the_canary_is_slow(&mut Hub::new()).roll_back().assigns(["one"; 3]));
    assert!(approve_while_the_canary_is_slow(&mut Hub::new()).act(RolloutAction::Expedite).assigns(["two"; 3]));
}

#[test]
fn rollout_does_not_succeed_beside_a_lapsed_gate() {
    let hub = &mut Hub::new();
    pass_the_gate(hub).act(APPROVE_REST).measure(Some(5.0)).settle();
    assert_eq!(hub.rollout_state(), State::Running);
    assert_ne!(hub.status(2).state, Succeeded);
    assert_eq!(hub.measure(Some(0.0)).rollout_state(), State::Done);
}

#[test]
fn operators_are_warned_of_an_unready_stage_and_of_a_lapsed_rollback_target() {
    let hub = &mut Hub::new();
    approve_while_staging_fails(hub).commit_to_stages(3, "three").settle();
    assert_eq!(action_warning(&hub.fleet, WEB, &APPROVE_REST), None);
    hub.staging_is(Health::Progressing);
    assert!(action_warning(&hub.fleet, WEB, &APPROVE_REST).unwrap().contains("is not ready now"));

    let to = hub.fleet.find_rollback_target(&hub.fleet.bundles()[STAGING], &id(2)).unwrap();
    assert!(action_warning(&hub.fleet, STAGING, &RolloutAction::RollBack { to }).unwrap().contains("did not recover"));
}

#[test]
fn stage_is_not_shown_as_proven_while_its_proof_has_lapsed() {
    let is_proven = |hub: &Hub| stage(&hub.fleet, STAGING).unwrap().is_proven;
    let hub = &mut Hub::new();
    assert!(!is_proven(approve_while_staging_fails(hub)));
    assert!(is_proven(hub.staging_is(Health::Healthy)));
}
