//! Tests rollouts that start before all clusters have their generated values.

use super::*;

#[track_caller]
fn assert_runs(hub: &Hub, contents: [&str; 3]) {
    let runs = [0, 1, 2].map(|cluster| hub.fleet.assigned(&hub.fleet.bundles()[WEB], cluster));
    assert_eq!(runs, contents.map(|content| Some(pair(content))));
}

/// Publishes a commit that is rendered only for the canary.
fn start<'a>(hub: &'a mut Hub, commit: u8, canary: &'static str, promise: &'static str) -> &'a mut Hub {
    hub.overrides.insert("a", canary);
    hub.commit(commit, promise)
}

fn fill<'a>(hub: &'a mut Hub, cluster: u32, content: &str) -> &'a mut Hub {
    hub.apply(Command::Fill { bundle: WEB.into(), pairs: vec![(cluster, pair(content))] }).settle()
}

fn rollout(hub: &Hub) -> RolloutSummary {
    rollout_summaries(&hub.fleet, &hub.replica).remove(0)
}

#[test]
fn pending_clusters_keep_their_release_and_their_wave_waits() {
    let mut hub = Hub::new();
    start(hub.waves("", APPROVAL, ""), 2, "a2", "pending/2").settle();
    hub.act(RolloutAction::Approve { wave: 1 }).advance(60);
    assert_runs(&hub, ["a2", "one", "one"]);
    let view = clusters(&hub.fleet, &hub.replica, &[], &[]).remove(2).bundles.remove(0);
    assert_eq!(
        (view.newest_commit.clone(), view.is_up_to_date, view.hold.as_deref().cloned().unwrap().kind),
        (Some(id(1)), false, HoldKind::Rendering)
    );
    assert_eq!(hub.fleet.delivery().goal_before_withheld(&hub.fleet.bundles()[WEB], 2), Some(pair("one")));
    let first = rollout(&hub);
    assert_eq!(first.message, "generated values are ready for 1 of 3 clusters; wave \"rest\" is running");
    assert_eq!((first.unrendered_clusters, first.healthy_clusters), (2, 1));

    assert_runs(fill(&mut hub, 1, "b2"), ["a2", "b2", "one"]);
    assert_eq!(hub.status(2).state, InProgress);
    assert_runs(fill(&mut hub, 2, "c2"), ["a2", "b2", "c2"]);
    assert_eq!((hub.status(2).state, rollout(&hub).number), (Succeeded, first.number));
    let (bundle, revision) = (&hub.fleet.bundles()[WEB], hub.fleet.revision());
    assert_eq!((bundle.past.releases().len(), bundle.past.revisions().iter().count()), (2, 2));
    hub.overrides.insert("b", "b2");
    assert_eq!(hub.commit(2, "c2").fleet.revision(), revision, "the filled goal equals the complete one");
    assert_runs(fill(&mut hub, 2, "late"), ["a2", "b2", "c2"]);
    assert_runs(hub.roll_back().settle(), ["one"; 3]);
}

#[test]
fn newer_commit_replaces_a_rollout_that_cannot_finish() {
    let mut hub = Hub::new();
    start(hub.on_failure("pause"), 2, "a2", "pending/2").settle();
    let second = hub.fleet.bundles()[WEB].past.revisions().newest().unwrap().id;
    assert_runs(start(&mut hub, 3, "a3", "pending/3").settle(), ["a3", "one", "one"]);
    assert_runs(fill(&mut hub, 1, "b3"), ["a3", "b3", "one"]);
    // Commit 2 never had content for `b`, which goes further back.
    assert_runs(hub.act(RolloutAction::RollBack { to: second }).settle(), ["a2", "one", "one"]);
}

#[test]
fn another_promise_needs_another_approval() {
    let mut hub = Hub::new();
    start(hub.waves("", APPROVAL, ""), 2, "a2", "pending/2").settle().act(RolloutAction::Approve { wave: 1 });
    start(&mut hub, 3, "a2", "pending/3").settle();
    assert_runs(fill(&mut hub, 1, "b3"), ["a2", "one", "one"]);
    assert_eq!(rollout(&hub).state, RolloutState::AwaitingApproval);
}

#[test]
fn fills_do_not_restart_a_stopped_rollout() {
    let cases: [(Scenario, &str); 4] = [
        (|hub| hub.act(RolloutAction::Abort), "a2"),
        (|hub| hub.act(RolloutAction::Pause), "a2"),
        (|hub| hub.roll_back(), "one"),
        (|hub| hub.degrade("a"), "one"),
    ];
    for (stop, canary) in cases {
        let mut hub = Hub::new();
        stop(start(hub.on_failure("rollback"), 2, "a2", "pending/2"));
        fill(&mut hub, 1, "b2");
        assert_runs(fill(&mut hub, 2, "c2"), [canary, "one", "one"]);
        assert_eq!(rollout(&hub).unrendered_clusters, 0);
    }
}

#[test]
fn rejected_content_stops_the_rollout_once_it_is_rendered() {
    let mut hub = Hub::new();
    start(hub.on_failure("pause"), 2, "a2", "pending/2").act(RolloutAction::Abort);
    fill(&mut hub, 1, "b2");
    start(&mut hub, 3, "a3", "pending/3").settle();
    assert_runs(fill(&mut hub, 1, "b2"), ["a3", "one", "one"]);
}

/// One commit removes the object `extra` from `WEB`, and adds these bundles.
fn delete_beside(others: &[(&'static str, &'static str)]) -> Hub {
    let mut hub = Hub::new();
    hub.commit(2, "extra").settle();
    hub.bundles.extend(others.iter().copied());
    hub.commit(3, "three");
    hub
}

#[test]
fn deletion_does_not_wait_for_a_template_without_the_object() {
    assert_runs(delete_beside(&[("main/x", "pending/template")]).settle(), ["three"; 3]);
}

#[test]
fn deletion_waits_without_the_guard_for_a_template_that_may_have_the_object() {
    let cases = [("pending/extra-template", "extra", 0), ("pending/variable-names", "other", 1)];
    for (promise, content, deletions) in cases {
        let mut hub = delete_beside(&[("main/x", "pending/template"), ("main/y", promise)]);
        assert_runs(hub.advance(60), ["extra"; 3]);
        assert!(hub.fleet.bundles()[WEB].deletions.held().is_empty());
        assert_eq!(rollout(&hub).state, RolloutState::Running);
        let message = hub.status(3).message;
        assert!(message.contains("waiting for the generated values of bundle main/y"), "{message}");

        hub.apply(Command::Fill { bundle: "main/y".into(), pairs: vec![(0, pair(content))] });
        assert_runs(&hub, ["three", "extra", "extra"]);
        assert_eq!(hub.fleet.bundles()[WEB].assignments.permit(0).deletions, deletions);
    }
}

#[test]
fn harmless_template_does_not_hide_a_withheld_goal() {
    let hub = delete_beside(&[("main/x", "pending/template"), ("main/y", "withheld")]);
    assert_runs(&hub, ["extra"; 3]);
    assert_eq!(hub.fleet.bundles()[WEB].deletions.held().len(), 3);
}
