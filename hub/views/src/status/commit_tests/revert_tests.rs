//! Tests rollouts with `revertIfCutOff`.

use super::*;

/// Commit 2 has reached the canary. The spoke of `c` is too old.
fn rolling_out(on_failure: &str) -> Hub {
    let mut hub = Hub::new();
    for name in ["a", "b"] {
        hub.fleet.edit_for_test().clusters.get_mut(name).unwrap().apply_rules = Some(proto_model::revert::APPLY_RULES);
    }
    hub.waves("", "", &format!(r#", "revertIfCutOff": "10m", "onFailure": "{on_failure}""#)).commit(2, "two");
    hub
}

fn revert(hub: &mut Hub) -> &mut Hub {
    hub.report_with("a", WEB, (Sync::Failed, Health::Unknown), |report| {
        report.problems[0].reason = Some(proto_model::ProblemReason::CutOff);
    })
}

fn attempt(hub: &Hub) -> Option<u64> {
    hub.fleet.bundles()[WEB].assignments.permit(0).revert.map(|terms| terms.attempt)
}

#[track_caller]
fn assert_assigned(hub: &Hub, contents: [&str; 3], failed: u64) {
    let bundle = &hub.fleet.bundles()[WEB];
    assert_eq!([0, 1, 2].map(|cluster| hub.fleet.assigned(bundle, cluster).unwrap()), contents.map(pair));
    assert_eq!(bundle.rollout.as_ref().unwrap().failed.0.len(), failed);
}

#[test]
fn revert_stops_the_wave_until_a_retry_and_old_spokes_are_held() {
    let mut hub = rolling_out("pause");
    let first = attempt(&hub).unwrap();
    for retries in 0..2 {
        assert_assigned(revert(&mut hub), ["two", "one", "one"], 1);
        assert_eq!(attempt(hub.advance(60).publish(3)), Some(first + retries));
        assert_assigned(hub.act(RolloutAction::Retry { cluster: None }), ["two", "one", "one"], 0);
        assert_eq!(attempt(&hub), Some(hub.fleet.clusters()["a"].generation));
    }
    assert_assigned(hub.settle(), ["two", "two", "one"], 0);
    let views = clusters(&hub.fleet, &hub.replica, &[], &[]).into_iter().flat_map(|cluster| cluster.bundles);
    let holds: Vec<_> = views.map(|view| view.hold.as_ref().map(|hold| hold.kind)).collect();
    assert_eq!(holds, [None, None, Some(HoldKind::SpokeTooOld)]);
}

#[test]
fn rollback_cannot_be_reverted() {
    let mut hub = rolling_out("rollback");
    assert_assigned(revert(&mut hub), ["one"; 3], 0);
    assert_eq!(attempt(&hub), None);
}

#[test]
fn retry_reaches_a_site_that_reverted_in_an_earlier_rollout() {
    let mut hub = rolling_out("continue");
    revert(&mut hub).healthy("b").overrides.insert("b", "three");
    let first = attempt(hub.publish(3).healthy("b"));
    assert!(attempt(hub.act(RolloutAction::Retry { cluster: Some("a".into()) })) > first);
}

#[test]
fn revert_is_the_cause_although_the_site_still_counts_as_offline() {
    let mut hub = rolling_out("pause");
    let status = format!("{:?}", revert(hub.offline(&["a"])).status(2));
    assert!(status.contains("bad image") && !status.contains("was offline"), "{status}");
}

#[test]
fn a_replaced_site_gets_the_release_before_the_one_that_it_reverted_until_a_retry() {
    let mut hub = rolling_out("pause");
    assert!(revert(&mut hub).operate(OperatorAction::ReplaceCluster("a".into())).assigns(["", "one", "one"]));
    let mut fleet = hub.fleet.edit_for_test();
    let site = fleet.clusters.get_mut("a").unwrap();
    (site.key, site.apply_rules) = (Some(Digest::default()), Some(proto_model::revert::APPLY_RULES));
    drop(fleet);
    assert!(hub.offline(&["a"]).offline(&[]).assigns(["one"; 3]));
    assert!(hub.act(RolloutAction::Resume).settle().assigns(["one", "two", "one"]));
    assert!(hub.act(RolloutAction::Retry { cluster: Some("a".into()) }).assigns(["two", "two", "one"]));
}

/// Replaces the `removed` commit with another.
fn force_push<'a>(hub: &'a mut Hub, removed: u8, commit: u8, content: &'static str) -> &'a mut Hub {
    hub.force_pushed = vec![id(removed)];
    hub.commit(commit, content)
}

#[test]
fn force_pushed_commit_succeeds_only_if_the_clusters_have_had_it() {
    const APPROVE: RolloutAction = RolloutAction::Approve { wave: 1 };
    check(&[
        (
            |hub| {
                force_push(hub.waves("", APPROVAL, "").commit(2, "two").settle(), 2, 3, "three").act(APPROVE).settle()
            },
            Failed,
            "a force-push removed the commit before it reached b",
        ),
        (
            |hub| force_push(hub.waves("", APPROVAL, "").commit(2, "two").settle(), 2, 3, "two").act(APPROVE).settle(),
            Succeeded,
            "healthy",
        ),
        (
            |hub| force_push(hub.waves("", "", "").commit(2, "two").settle(), 2, 3, "three").settle(),
            Succeeded,
            "healthy",
        ),
    ]);
}

#[test]
fn force_pushed_commit_that_was_only_queued_fails() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three");
    let status = force_push(&mut hub, 3, 4, "four").advance(10).settle().advance(10).status(3);
    assert!(hub.assigns(["four"; 3]));
    assert!(status.state == Failed && status.message.contains("a force-push removed the commit"), "{status:?}");
}

#[test]
fn success_stays_after_a_reset_to_the_previous_head() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").settle().commit(3, "three").settle();
    assert!(force_push(&mut hub, 3, 2, "two").settle().assigns(["two"; 3]));
    assert_eq!(hub.status(3).state, Succeeded, "{:?}", hub.status(3));
}
