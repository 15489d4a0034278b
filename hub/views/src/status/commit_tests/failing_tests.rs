//! Tests that the views announce what the planner then does to a failing release, and when.

use proto_model::verdict::Verdict;

use super::*;

impl Hub {
    fn web_summary(&self) -> RolloutSummary {
        rollout_summaries(&self.fleet, &self.replica).remove(0)
    }

    /// Empty if nothing is failing.
    fn announcement(&self) -> String {
        let now_millis = fleet_time(&self.fleet, &self.replica);
        self.web_summary().failing.map(|failing| failing.message(now_millis).to_string()).unwrap_or_default()
    }

    fn fail_canary(&mut self, on_failure: &str) -> &mut Self {
        self.on_failure(on_failure).commit(2, "two").judge("a", Verdict::Failing)
    }
}

#[test]
fn every_view_counts_down_to_the_rollback() {
    let mut hub = Hub::new();
    let summary = hub.fail_canary("rollback").web_summary();
    assert_eq!(hub.announcement(), "failing: bad image (a); rolls back in 15m unless it recovers");
    assert_eq!(summary.state, RolloutState::Running);
    assert_eq!(hub.status(2).failing, summary.failing);
    let views = clusters(&hub.fleet, &hub.replica, &[], &[]);
    assert_eq!([&views[0].bundles[0].failing, &views[1].bundles[0].failing], [&summary.failing, &None]);
    let wave = rollouts(&hub.fleet, &hub.replica, &[]).remove(0).waves.remove(0);
    assert!(wave.failing == 1 && wave.problems[0].is_failing, "{wave:?}");

    assert_eq!(hub.advance(14).web_summary(), summary, "a watch would send it again");
    assert_eq!(hub.announcement(), "failing: bad image (a); rolls back in 1m unless it recovers");
    assert!(hub.advance(1).assigns(["one"; 3]));
    assert_eq!(hub.announcement(), "", "the report on the undone release says nothing about the rollback");
}

#[test]
fn announcement_follows_the_policy_and_the_state() {
    let cases: [(Scenario, &str); 6] = [
        (|hub| hub.fail_canary("pause"), "stops the rollout in 15m"),
        (|hub| hub.fail_canary("continue"), "counts as failed in 15m"),
        (|hub| hub.fail_canary("rollback").crash(true), "rolls back in 2m"),
        (|hub| hub.fail_canary("rollback").advance(14).crash(true), "rolls back in 1m"),
        (|hub| hub.fail_canary("rollback").act(RolloutAction::Pause), "counts as failed in 15m"),
        (|hub| hub.fail_canary("rollback").advance(15).crash(true), "counts as failed in 15m"),
    ];
    for (scenario, expected) in cases {
        assert_eq!(
            scenario(&mut Hub::new()).announcement(),
            format!("failing: bad image (a); {expected} unless it recovers")
        );
    }
}

#[test]
fn first_release_has_nothing_to_roll_back_to() {
    let mut hub = Hub::empty();
    assert!(hub.fail_canary("rollback").announcement().contains("stops the rollout in 15m"));
    assert_eq!(hub.advance(15).web_summary().state, RolloutState::Failed);
}

#[test]
fn slow_recovered_offline_and_failed_clusters_are_not_failing() {
    let scenarios: [Scenario; 4] = [
        |hub| hub.judge("a", Verdict::Pending),
        |hub| hub.healthy("a"),
        |hub| hub.offline(&["a"]),
        |hub| hub.advance(15),
    ];
    for scenario in scenarios {
        assert_eq!(scenario(Hub::new().fail_canary("pause")).announcement(), "");
    }
}

#[test]
fn rollback_is_announced_for_the_failure_that_exceeds_the_budget() {
    let mut hub = Hub::new();
    hub.waves("", r#", "maxConcurrent": 2"#, r#", "onFailure": "rollback", "failureBudget": 1"#);
    hub.commit(2, "two").healthy("a").judge("b", Verdict::Failing);
    assert_eq!(
        hub.announcement(),
        "failing: bad image (b); counts against the failure budget in 15m unless it recovers"
    );
    hub.report_with("c", WEB, (Sync::Applied, Health::Degraded), |report| report.problems[0].is_crashing_update = true);
    assert_eq!(hub.announcement(), "failing: bad image (c and 1 more); rolls back in 15m unless they recover");
    assert_eq!(hub.advance(14).announcement(), "failing: bad image (b); rolls back in 1m unless it recovers");
    assert_eq!(hub.advance(1).web_summary().state, RolloutState::RollingBack);
}
