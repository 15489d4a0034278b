//! What a rollout makes of the spokes' verdicts, and rollbacks that meet a broken cluster or a protected object.

use hub_core::state::{held, held_digest};
use proto_model::verdict::{APPLY_RULES, Note, Verdict};
use proto_model::{GroupKind, Identity};

use super::*;

const ROLLBACK: &str = r#", "onFailure": "rollback""#;
const AT_CANARY: [&str; 3] = ["two", "one", "one"];

impl Hub {
    /// The health is never Healthy, so that only the verdict can let a cluster pass.
    pub(super) fn judge(&mut self, cluster: &str, verdict: Verdict) -> &mut Self {
        self.report_with(cluster, WEB, (Sync::Applied, Health::Progressing), |report| {
            let object =
                Identity { kind: GroupKind::of("apps/v1", "Deployment"), namespace: "shop".into(), name: "web".into() };
            report.release.verdict = Some(verdict);
            report
                .release
                .notes
                .extend((verdict == Verdict::NoEvidence).then(|| Note { object, message: "is paused".into() }));
        })
    }

    fn keeps(&mut self, cluster: &str) -> &mut Self {
        self.report_with(cluster, WEB, (Sync::Applied, Health::Healthy), |report| {
            (report.release.verdict, report.release.has_kept_objects) = (Some(Verdict::Passing), true);
        })
    }

    /// The deletions that the canary may make, and the names of the objects that it must keep.
    fn canary_permit(&self) -> (u64, Vec<String>) {
        let permit = self.fleet.bundles()[WEB].assignments.permit(0);
        (permit.deletions, permit.keep.into_iter().map(|object| object.name).collect())
    }
}

/// Gives the canary release two, with a soak of an hour and a deadline of 15 minutes.
pub(super) fn soak(hub: &mut Hub) -> &mut Hub {
    hub.waves(r#", "soak": "1h""#, "", ROLLBACK).commit(2, "two")
}

#[test]
fn interruptions_pause_the_soak_and_each_gets_a_whole_deadline() {
    let mut hub = Hub::new();
    soak(&mut hub);
    for _ in 0..5 {
        hub.judge("a", Verdict::Passing).advance(10).judge("a", Verdict::Pending).advance(14);
    }
    assert!(hub.judge("a", Verdict::Passing).advance(9).assigns(AT_CANARY));
    assert!(hub.advance(1).assigns(["two"; 3]));
}

#[test]
fn interruption_that_outlasts_the_deadline_fails() {
    let mut hub = Hub::new();
    assert!(
        soak(&mut hub)
            .judge("a", Verdict::Passing)
            .advance(30)
            .judge("a", Verdict::Pending)
            .advance(15)
            .assigns(["one"; 3])
    );
}

#[test]
fn failure_restarts_the_soak_and_its_repetition_keeps_the_deadline() {
    for repeats in [false, true] {
        let mut hub = Hub::new();
        soak(&mut hub).judge("a", Verdict::Passing).advance(50).judge("a", Verdict::Failing).advance(1);
        assert!(hub.judge("a", Verdict::Passing).advance(59).assigns(AT_CANARY));
        if repeats {
            hub.judge("a", Verdict::Failing);
        }
        assert!(hub.advance(1).assigns([if repeats { "one" } else { "two" }; 3]));
    }
}

#[test]
fn power_cut_pauses_the_soak() {
    let mut hub = Hub::new();
    soak(&mut hub).judge("a", Verdict::Passing).advance(41).offline(&["a"]).advance(600);
    hub.assert_state(RolloutState::Running, "a, which went offline during its soak");
    hub.offline(&[]).judge("a", Verdict::Pending).advance(14).judge("a", Verdict::Passing);
    assert!(hub.advance(19).assigns(AT_CANARY));
    assert!(hub.advance(1).assigns(["two"; 3]));
}

#[test]
fn rollback_keeps_what_may_be_another_bundles_or_exceeds_the_fleets_limit() {
    for is_taken_over in [true, false] {
        let mut hub = Hub::new();
        hub.fleet.edit_for_test().clusters.get_mut("a").unwrap().apply_rules = Some(APPLY_RULES);
        hub.on_failure("rollback").commit(2, "extra");
        let mut edit = hub.fleet.edit_for_test();
        let bundle = Arc::make_mut(edit.bundles.get_mut(WEB).unwrap());
        if is_taken_over {
            bundle
                .edit_for_test()
                .releases
                .back_mut()
                .unwrap()
                .took_over
                .entry(pair("extra").variant)
                .or_default()
                .0
                .insert(0);
        } else {
            bundle.edit_for_test().deleted.insert(1, vec![(hub.unix_millis / 3_600_000, 1_000)]);
        }
        drop(edit);
        assert!(hub.degrade("a").assigns(["one"; 3]));
        assert_eq!(hub.canary_permit(), (0, vec!["extra".into()]));
    }
}

#[test]
fn outage_fails_a_release_that_was_failing_or_if_the_policy_says_so() {
    for (verdict, policy) in [(Verdict::Failing, ""), (Verdict::Passing, r#", "offline": "fail""#)] {
        let mut hub = Hub::new();
        hub.waves(SOAK, "", policy).commit(2, "two").judge("a", verdict).offline(&["a"]).advance(16);
        hub.assert_state(RolloutState::Failed, "canary");
    }
}

#[test]
fn wave_goes_on_without_outages_only_within_its_budget() {
    for (budget, expected) in [(0, RolloutState::Running), (1, RolloutState::Incomplete)] {
        let mut hub = Hub::new();
        hub.waves("", SOAK, &format!(r#", "failureBudget": {budget}"#)).commit(2, "two").healthy("a").healthy("b");
        hub.judge("c", Verdict::Passing).offline(&["c"]).advance(600).advance(600).assert_state(expected, "offline");
    }
}

#[test]
fn canary_without_evidence_waits_for_a_repair_a_skip_or_a_fix() {
    let ways_out: [(Scenario, [&str; 3]); 3] = [
        (|hub| hub.judge("a", Verdict::Pending).advance(14).judge("a", Verdict::Passing), ["two"; 3]),
        (|hub| hub.act(RolloutAction::Skip { cluster: "a".into() }), ["two"; 3]),
        (|hub| hub.commit(3, "three"), ["three", "one", "one"]),
    ];
    for (way_out, expected) in ways_out {
        let mut hub = Hub::new();
        assert!(
            hub.on_failure("rollback").commit(2, "two").judge("a", Verdict::NoEvidence).advance(600).assigns(AT_CANARY)
        );
        hub.assert_state(
            RolloutState::Running,
            "a: no evidence: Deployment.apps shop/web is paused; to go on without it",
        );
        assert!(way_out(&mut hub).assigns(expected));
    }
}

#[test]
fn cluster_without_evidence_holds_no_peer_and_is_no_success() {
    let mut hub = Hub::new();
    hub.waves("", r#", "maxConcurrent": 1"#, ROLLBACK).commit(2, "two").healthy("a");
    assert!(hub.judge("b", Verdict::NoEvidence).assigns(["two"; 3]));
    hub.healthy("c").advance(600).assert_state(RolloutState::Incomplete, "b: no evidence");
    assert_ne!(hub.status(2).state, Succeeded);
    assert_eq!(hub.judge("b", Verdict::Passing).status(2).state, Succeeded);
}

#[test]
fn wave_with_take_tries_one_other_canary_and_no_more() {
    let mut hub = Hub::new();
    hub.policy = r#"{"waves": [{"take": 1}, {}]}"#.into();
    hub.commit(2, "two");
    let updated = |hub: &Hub| hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().moved.0.clone();
    for _ in 0..3 {
        for cluster in updated(&hub) {
            hub.judge(CLUSTERS[cluster as usize], Verdict::NoEvidence);
        }
        assert_eq!(updated(&hub).len(), 2);
    }
    hub.assert_state(RolloutState::Running, "no evidence");
}

#[test]
fn broken_cluster_delays_neither_other_rollbacks_nor_the_fix() {
    let mut hub = Hub::new();
    hub.waves("", r#", "maxConcurrent": 1"#, ROLLBACK).commit(2, "two").healthy("a").degrade("b");
    assert!(hub.judge("b", Verdict::Pending).assigns(["one"; 3]));
    hub.healthy("a").advance(5).assert_state(RolloutState::RollingBack, "not rolled back: b");
    assert!(hub.commit(3, "three").assigns(["three", "one", "one"]));
}

/// Release two adds a protected object and fails at the canary, whose spoke has these apply rules.
fn fail_with_new_claim(apply_rules: u32) -> Hub {
    let mut hub = Hub::new();
    hub.fleet.edit_for_test().clusters.get_mut("a").unwrap().apply_rules = Some(apply_rules);
    hub.content("one", &["web"]);
    hub.content("two", &["web", "extra", "claim"]);
    hub.content("fix", &["web", "claim"]);
    hub.content("other", &["web"]);
    hub.on_failure("rollback").commit(2, "two").degrade("a");
    hub
}

#[test]
fn rollback_keeps_a_new_claim_until_its_deletion_is_approved() {
    let mut hub = fail_with_new_claim(APPLY_RULES);
    assert!(hub.assigns(["one"; 3]));
    assert_eq!(hub.canary_permit(), (1, vec!["claim".into()]));
    hub.keeps("a").assert_state(RolloutState::RolledBack, "");
    assert_eq!(hub.commit(3, "other").canary_permit(), (0, vec!["claim".into()]));
    hub.keeps("a");
    let shown = held_digest(&held(&hub.fleet, &hub.fleet.bundles()[WEB]));
    hub.operate(OperatorAction::ApproveDeletions { bundle: WEB.into(), shown });
    assert_eq!(hub.canary_permit(), (1, vec![]));
}

#[test]
fn fix_takes_the_claim_back_even_from_an_old_spoke() {
    for apply_rules in [APPLY_RULES, APPLY_RULES - 1] {
        let mut hub = fail_with_new_claim(apply_rules);
        if apply_rules == APPLY_RULES {
            hub.keeps("a");
        } else {
            assert!(hub.assigns(AT_CANARY));
        }
        assert!(hub.commit(3, "fix").assigns(["fix", "one", "one"]));
        assert!(hub.canary_permit().1.is_empty());
    }
}

#[test]
fn postponed_deletion_stays_permitted() {
    let mut hub = Hub::new();
    hub.content("one", &["web", "settings"]);
    hub.commit(2, "two").report_with("a", WEB, (Sync::Applied, Health::Healthy), |report| {
        report.release.has_postponed_deletions = true
    });
    assert_eq!(hub.commit(3, "three").canary_permit().0, 1);
}
