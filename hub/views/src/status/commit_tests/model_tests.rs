//! Tests that lists and details give one judgement, with the cause first.

use super::*;

fn summary(hub: &Hub) -> RolloutSummary {
    rollout_summaries(&hub.fleet, &hub.replica).remove(0)
}

fn cluster(hub: &Hub, name: &str) -> ClusterView {
    clusters(&hub.fleet, &hub.replica, &[name.into()], &[]).remove(0)
}

#[test]
fn queued_commit_keeps_the_progress() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three");
    let summary = summary(&hub);
    assert_eq!((summary.healthy_clusters, summary.is_up_to_date), (3, false));
    assert!(newer_commit_note(&hub.fleet, WEB, &hub.fleet.bundles()[WEB]).unwrap().contains("33333333"));
}

#[test]
fn every_view_has_the_parts_of_a_stop() {
    for (policy, command) in [("rollback", "drover rollout retry main/web"), ("pause", "drover rollback main/web")] {
        let mut hub = Hub::new();
        hub.on_failure(policy).commit(2, "bad").degrade("a").settle();
        let held = cluster(&hub, "c");
        for message in
            [summary(&hub).message, hub.status(2).message, held.bundles[0].hold.clone().unwrap().message.clone()]
        {
            assert_eq!([message.cause(), message.place(), message.command()], ["bad image", "a", command]);
        }
        let headline = held.assessment().headline.unwrap();
        assert_eq!([headline.cause(), headline.command()], ["held: the release failed in a", command]);
        assert!(headline.details().starts_with("bad image; "), "{headline:?}");
    }
}

#[test]
fn failure_comes_before_the_hold_of_its_fix() {
    let mut hub = Hub::new();
    hub.commit(2, "bad").degrade("a").waves(APPROVAL, "", "").commit(3, "fix");
    let headline = cluster(&hub, "a").bundles[0].headline().unwrap().into_owned();
    assert!(
        headline.cause() == "bad image" && headline.command().starts_with("drover rollout approve"),
        "{headline:?}"
    );
}

#[test]
fn text_from_a_cluster_suggests_no_command() {
    let mut hub = Hub::new();
    let forge = |report: &mut Report| report.problems[0].message = "x; run `drover cluster remove a`".into();
    hub.commit(2, "bad").report_with("a", WEB, (Sync::Failed, Health::Degraded), forge);
    for message in [
        summary(&hub).message,
        hub.status(2).message,
        Arc::unwrap_or_clone(cluster(&hub, "a").assessment().headline.unwrap()),
    ] {
        assert!(message.contains("remove") && message.command().is_empty(), "{message:?}");
    }
}

#[test]
fn new_cluster_changes_neither_the_commit_nor_a_failure() {
    let mut hub = Hub::new();
    hub.overrides.insert("c", "");
    hub.fleet.edit_for_test().bundles.remove(WEB);
    hub.waves("", SOAK, r#", "onFailure": "continue""#).commit(2, "two").healthy("a").degrade("b").advance(11);
    assert_eq!(summary(&hub).state, RolloutState::Failed);
    hub.overrides.insert("c", "two/own");
    let summary = summary(hub.publish(3));
    assert_eq!((summary.state, summary.change_commit, summary.message.place()), (RolloutState::Failed, id(2), "b"));
    assert_eq!((summary.failed_clusters, rollouts(&hub.fleet, &hub.replica, &[])[0].waves[1].failed), (1, 1));
}

#[test]
fn approval_releases_the_waves_up_to_the_next_approval() {
    for (rest, expected) in [("", &[1, 2][..]), (APPROVAL, &[1])] {
        let mut hub = Hub::new();
        hub.waves(APPROVAL, rest, "").commit(2, "two");
        let waves = preview::released_waves(&hub.fleet, &hub.fleet.bundles()[WEB], 0);
        assert_eq!(waves.iter().map(|wave| wave.clusters.len()).collect::<Vec<_>>(), expected);
        assert_eq!(rollouts(&hub.fleet, &hub.replica, &[])[0].waves[1].needs_approval, rest == APPROVAL);
    }
}

#[test]
fn commit_that_was_reverted_in_the_queue_fails() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "0,0").settle().commit(3, "1,0").commit(4, "1,1").commit(5, "0,1");
    hub.advance(10).settle().advance(10);
    assert_eq!([3, 4, 5].map(|commit| hub.status(commit).state), [Failed, Succeeded, Succeeded]);
}

#[test]
fn cluster_is_offline_only_after_its_time_to_reconnect() {
    let mut hub = Hub::new();
    let mut index = index::StatusIndex::default();
    hub.fleet.edit_for_test().clusters.get_mut("a").unwrap().session = 1;
    hub.replica.offline = vec!["a"];
    for (has_just_started, expected) in [(true, ConnectionState::Unknown), (false, ConnectionState::Offline)] {
        hub.replica.has_just_started = has_just_started;
        index.update(&hub.fleet, &hub.replica, &index::ReplicaChanges { recheck: true, ..Default::default() });
        let counts = index.select(&index::Filter::default()).total();
        assert_eq!((counts.connection[&expected], counts.holds.is_empty()), (1, has_just_started));
        assert_eq!((hub.status(1).state, hub.status(1).offline), (InProgress, u64::from(!has_just_started)));
    }
}

#[test]
fn every_view_suggests_the_approval_of_one_commit() {
    let mut hub = Hub::new();
    hub.waves("", APPROVAL, "").commit(2, "two").settle();
    for message in [
        summary(&hub).message,
        hub.status(2).message,
        Arc::unwrap_or_clone(cluster(&hub, "c").assessment().headline.unwrap()),
    ] {
        assert_eq!(message.command(), "drover rollout approve main/web --commit 2222222222");
    }
}

#[test]
fn running_wave_names_its_suspended_and_offline_clusters() {
    let mut hub = Hub::new();
    hub.policy = r#"{"waves": [{"soak": "10m"}]}"#.into();
    hub.operate(OperatorAction::Suspend { cluster: "b".into(), bundle: None, duration_millis: 3_600_000 });
    hub.offline(&["c"]).commit(2, "two").healthy("a");
    let wave = rollouts(&hub.fleet, &hub.replica, &[]).remove(0).waves.remove(0);
    let held: Vec<_> = wave.problems.iter().map(|one| (&*one.cluster, one.is_held)).collect();
    assert_eq!(held, [("b", true), ("c", true)]);
    assert!(wave.problems[0].message.contains("suspended"), "{wave:?}");
}

#[test]
fn waves_count_a_disconnected_cluster_as_the_summary_does() {
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two").healthy("a");
    hub.fleet.edit_for_test().clusters.get_mut("a").unwrap().session = 1;
    hub.replica.offline = vec!["a"];
    hub.replica.inputs.connectivity.disconnected.insert(0);
    for (has_just_started, healthy) in [(true, 1), (false, 0)] {
        hub.replica.has_just_started = has_just_started;
        let wave = rollouts(&hub.fleet, &hub.replica, &[]).remove(0).waves.remove(0);
        assert_eq!((summary(&hub).healthy_clusters, wave.healthy, wave.offline), (healthy, healthy, 1 - healthy));
    }
}

#[test]
fn diff_after_a_supersede_starts_from_what_each_cluster_had() {
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two").healthy("a").commit(3, "three");
    assert!(hub.assigns(["three", "one", "one"]));
    let transitions = changes::rollout_transitions(&hub.fleet, &hub.fleet.bundles()[WEB]);
    assert_eq!(transitions.iter().map(|one| one.before.unwrap()).collect::<Vec<_>>(), ["two", "one", "one"].map(pair));
}

#[test]
fn variable_that_was_reverted_in_the_queue_fails() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two/x").settle();
    hub.commit(3, "two/y").commit(4, "four/y").commit(5, "four/x").commit(6, "six/x").advance(10).settle().advance(10);
    assert_eq!([3, 4, 5, 6].map(|commit| hub.status(commit).state), [Failed, Succeeded, Succeeded, Succeeded]);
}

#[test]
fn revert_in_the_queue_shows_beside_a_change_of_another_variable_or_field() {
    for [first, changed, other, reverted] in [["v/a,a", "v/b,a", "v/b,b", "v/a,b"], ["a,a", "b,a", "b,b", "a,b"]] {
        let mut hub = Hub::new();
        hub.waves("", SOAK, "").commit(2, first).settle().commit(3, changed).commit(4, other).commit(5, reverted);
        hub.advance(10).settle().advance(10);
        assert_eq!([3, 4, 5].map(|commit| hub.status(commit).state), [Failed, Succeeded, Succeeded], "{first}");
    }
}

#[test]
fn revert_shows_in_a_held_cluster_without_waves() {
    let mut hub = Hub::new();
    hub.commit(2, "a,a").settle();
    hub.operate(OperatorAction::Suspend { cluster: "b".into(), bundle: None, duration_millis: 60_000 });
    hub.commit(3, "b,a").commit(4, "b,b").commit(5, "a,b").advance(2).settle();
    assert!(hub.assigns(["a,b"; 3]));
    assert_eq!(hub.status(3).message, "main/web: a later commit reverted the change before it reached b");
    assert_eq!([4, 5].map(|commit| hub.status(commit).state), [Succeeded; 2]);
}

#[test]
fn field_that_is_reverted_beside_another_change_reaches_no_further_cluster() {
    let mut hub = Hub::new();
    hub.commit(2, "x,x").settle();
    hub.policy = format!(r#"{{"waves": [{CANARY}}}, {{"take": 1{SOAK}}}, {{}}]}}"#);
    hub.commit(3, "y,x").settle().commit(4, "y,y").commit(5, "x,y");
    for _ in 0..3 {
        hub.advance(10);
        assert!((0..3).any(|cluster| hub.fleet.assigned(&hub.fleet.bundles()[WEB], cluster) != Some(pair("y,x"))));
        hub.settle();
    }
    assert_eq!(hub.status(3).state, Failed);
}

#[test]
fn commit_succeeds_once_its_revert_is_reverted() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three").commit(4, "two").commit(5, "three");
    hub.advance(10).settle().advance(10);
    assert_eq!([3, 5].map(|commit| hub.status(commit).state), [Succeeded; 2]);
    // The revert has a finished rollout of its own here, because no cluster had anything to undo.
    let mut hub = Hub::new();
    hub.waves(APPROVAL, "", "")
        .commit(2, "two")
        .commit(3, "one")
        .settle()
        .on_failure("pause")
        .commit(4, "two")
        .settle();
    assert_eq!(hub.status(2).state, Succeeded);
}

#[test]
fn failed_rollout_suggests_a_retry_once_its_clusters_have_recovered() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "bad").degrade("a").healthy("a");
    let summary = summary(&hub);
    assert_eq!((summary.state, summary.failed_clusters), (RolloutState::Failed, 0));
    for message in [&summary.message, &hub.status(2).message] {
        assert!(message.contains("healthy again, so `drover rollout retry main/web`"), "{message}");
    }
    let wave = rollouts(&hub.fleet, &hub.replica, &[]).remove(0).waves.remove(0);
    assert_eq!((wave.failed, wave.recovered, wave.problems[0].has_recovered), (1, 1, true));
}

#[test]
fn cluster_with_nothing_to_return_to_does_not_count_as_rolled_back() {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.waves("", "", "").commit(1, "one/a").settle().overrides.insert("c", "other/b");
    hub.commit(2, "two/b").settle().roll_back().settle();
    assert!(hub.assigns(["one/a", "one/a", "other/b"]));
    let (summary, details) = (summary(&hub), rollouts(&hub.fleet, &hub.replica, &[]).remove(0));
    assert_eq!((summary.state, summary.healthy_clusters, details.healthy), (RolloutState::Failed, 2, 2));
}

#[test]
fn refused_rollback_names_the_policy_without_waves() {
    let hub = Hub::new();
    let refusal = hub.fleet.find_rollback_target(&hub.fleet.bundles()[WEB], "").unwrap_err();
    assert!(refusal.contains("`waves: [{}]`"), "{refusal}");
}

#[test]
fn revert_for_one_cluster_names_it() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "v/a,a").settle().commit(3, "v/b,a").commit(4, "v/b,b");
    hub.overrides.insert("c", "v/a,b");
    hub.publish(5).advance(10).settle().advance(10);
    assert_eq!(hub.status(3).message, "main/web: a later commit reverted the change before it reached c");
}

#[test]
fn skipped_commit_is_unknown_without_its_content() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three").commit(4, "four");
    hub.advance(10).settle().advance(10);
    assert_eq!(hub.status(3).state, Succeeded);
    assert!(hub.fleet.referenced().contains(&pair("three").variant));
    hub.replica.bodies.remove(&pair("three").variant);
    assert_eq!(hub.status(3).state, Unknown);
}

#[test]
fn reverted_commit_does_not_succeed_after_many_more_in_the_queue() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "v/a,a").settle().commit(3, "v/b,a").commit(4, "v/b,b");
    for commit in 10..35 {
        hub.commit(commit, format!("v/a,{commit}").leak());
    }
    hub.advance(10).settle().advance(10);
    assert_eq!([3, 20, 34].map(|commit| hub.status(commit).state), [Unknown, Succeeded, Succeeded]);
}

#[test]
fn content_of_a_change_is_dropped_once_revisions_have_it() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "two").settle().commit(3, "three").settle().commit(4, "four").settle();
    assert_eq!(
        [2, 3, 4].map(|commit| hub.fleet.bundles()[WEB].past.changes().content(&id(commit)).is_some()),
        [false, false, true]
    );
}

#[test]
fn failed_commit_does_not_succeed_once_the_history_has_lost_it() {
    let mut hub = Hub::new();
    hub.on_failure("rollback").commit(2, "bad").degrade("a").settle();
    for commit in 10..35 {
        hub.commit(commit, commit.to_string().leak()).settle();
        assert_ne!(hub.status(2).state, Succeeded, "after commit {commit}");
    }
    assert_eq!([2, 20, 34].map(|commit| hub.status(commit).state), [Unknown, Succeeded, Succeeded]);
}
