//! The guarantees in a bundle with waves, where two controls meet.

use hub_core::planner::rollout::WaveState;

use super::*;

fn wave_states(hub: &Hub) -> Vec<WaveState> {
    rollouts(&hub.fleet, &hub.replica, &[]).pop().unwrap().waves.iter().map(|wave| wave.state).collect()
}

fn summary(hub: &Hub) -> RolloutSummary {
    rollout_summaries(&hub.fleet, &hub.replica).pop().unwrap()
}

fn change_only<'a>(hub: &'a mut Hub, clusters: &[&'static str], content: &'static str) -> &'a mut Hub {
    hub.overrides.extend(clusters.iter().map(|cluster| (*cluster, content)));
    hub
}

#[test]
fn approval_gates_later_waves_when_its_own_is_unchanged() {
    let mut hub = Hub::new();
    change_only(hub.waves(APPROVAL, "", ""), &["c"], "one/tag").publish(2).settle();
    assert!(hub.assigns(["one"; 3]));
    assert_eq!(summary(&hub).state, RolloutState::AwaitingApproval);
    assert!(hub.act(RolloutAction::Approve { wave: 0 }).assigns(["one", "one", "one/tag"]));
    assert!(summary(&hub).message.ends_with("untested: no earlier wave has run this change"));
}

#[test]
fn approval_of_an_empty_wave_is_given_in_the_next_and_recorded() {
    let mut hub = Hub::new();
    hub.policy = r#"{"waves": [{"selector": {"matchLabels": {"name": "x"}}, "approval": "required"}, {}]}"#.into();
    assert!(hub.commit(2, "two").assigns(["one"; 3]));
    assert!(hub.act(RolloutAction::Approve { wave: 1 }).assigns(["two"; 3]));
    assert!(hub.fleet.rollout_records(&hub.fleet.bundles()[WEB])[0].waves[0].approved.is_some());
}

#[test]
fn upgrade_brings_a_running_rollout_under_the_approval() {
    let mut hub = Hub::new();
    hub.waves(APPROVAL, "", "").commit(2, "two").upgrade_from(include_bytes!("snapshots/level-9-approval"));
    assert!(hub.act(RolloutAction::Skip { cluster: "a".into() }).assigns(["one"; 3]));
}

#[test]
fn take_chooses_among_the_clusters_that_change() {
    for changed in [["a", "b"], ["a", "c"], ["b", "c"]] {
        let mut hub = Hub::new();
        hub.policy = r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#.into();
        change_only(&mut hub, &changed, "one/tag").publish(2).settle();
        assert_eq!(hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().moved.0.len(), 1, "{changed:?}");
    }
}

#[test]
fn new_cluster_needs_no_approval_and_gets_no_unapproved_variable() {
    for (head, state) in [("one", RolloutState::Succeeded), ("one/tag", RolloutState::AwaitingApproval)] {
        let mut hub = Hub::empty();
        change_only(&mut hub, &["c"], "").commit(1, "one").settle().overrides.clear();
        assert!(hub.waves(APPROVAL, "", "").commit(2, head).settle().assigns(["one"; 3]));
        assert_eq!(summary(&hub).state, state);
    }
}

#[test]
fn rollback_passes_over_a_rollout_that_moved_nobody_and_withdraws_what_ran() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").settle().waves(APPROVAL, "", "").commit(3, "three");
    assert!(hub.roll_back().settle().assigns(["one"; 3]));
    assert!(hub.waves("", "", "").commit(4, "two").act(RolloutAction::Unpin).settle().assigns(["one"; 3]));
}

#[test]
fn rollback_to_a_commit_that_reached_no_cluster_is_refused() {
    let mut hub = Hub::new();
    hub.waves(APPROVAL, "", "").commit(2, "two").settle();
    let refusal = hub.fleet.find_rollback_target(&hub.fleet.bundles()[WEB], &id(2)).unwrap_err();
    assert!(refusal.contains("no cluster can return"), "{refusal}");
}

#[test]
fn rollback_names_the_clusters_that_its_target_never_reached() {
    let mut hub = Hub::new();
    hub.waves("", APPROVAL, "").commit(2, "two").settle().commit(3, "three").settle();
    let bundle = &hub.fleet.bundles()[WEB];
    let to = hub.fleet.find_rollback_target(bundle, &id(2)).unwrap();
    let check = RollbackCheck { fleet: &hub.fleet, replica: &hub.replica, name: WEB, bundle, covered: None };
    let named = check.preview(&hub.fleet.rollback_target(bundle, &to).unwrap()).clusters;
    assert_eq!(
        Vec::from_iter(named.iter().map(|left| (&*left.cluster, left.obstacle))),
        [("b", Obstacle::NotCleared), ("c", Obstacle::NotCleared)]
    );
    assert!(hub.act(RolloutAction::RollBack { to }).settle().assigns(["two", "one", "one"]));
}

#[test]
fn restore_starts_the_soak_again() {
    let mut hub = Hub::new();
    let backup = hub.fleet.clone();
    hub.waves(SOAK, "", "").commit(2, "two").settle().advance(9);
    hub.restore(backup, &CLUSTERS).publish(2).operate(OperatorAction::ResumeHub);
    assert!(hub.settle().advance(20).assigns(["two", "one", "one"]) && summary(&hub).state == RolloutState::Paused);
    assert!(hub.act(RolloutAction::Resume).settle().advance(9).assigns(["two", "one", "one"]));
    assert!(hub.advance(2).assigns(["two"; 3]));
}

#[test]
fn lost_rollback_is_lifted_by_a_retry_or_a_fix() {
    let ways: [(Scenario, &str); 2] =
        [(|hub| hub.act(RolloutAction::Retry { cluster: None }), "two"), (|hub| hub.commit(3, "three"), "three")];
    for (way_out, content) in ways {
        let mut hub = Hub::new();
        let backup = hub.fleet.clone();
        hub.waves("", "", "").commit(2, "two").settle().roll_back().settle();
        hub.restore(backup, &CLUSTERS).publish(2).operate(OperatorAction::ResumeHub).settle();
        assert!(summary(&hub).message.ends_with("`drover rollout retry main/web`") && hub.assigns(["one"; 3]));
        assert!(way_out(&mut hub).settle().assigns([content; 3]));
    }
}

#[test]
fn release_that_a_lost_rollback_undid_starts_at_the_first_wave_again() {
    let approve = RolloutAction::Approve { wave: 1 };
    for (is_finished, way_out) in [(false, approve.clone()), (true, RolloutAction::Retry { cluster: None })] {
        let mut hub = Hub::new();
        hub.waves(SOAK, APPROVAL, "").commit(2, "two").settle().advance(11);
        if is_finished {
            hub.act(approve.clone()).settle();
        }
        let backup = hub.fleet.clone();
        hub.roll_back().settle().restore(backup, &CLUSTERS).publish(2).operate(OperatorAction::ResumeHub).settle();
        let views = clusters(&hub.fleet, &hub.replica, &[], &[]);
        assert!(views.iter().all(|cluster| cluster.bundles[0].may_be_rolled_back));
        // A finished release gets a new rollout, whose first wave is held like any current wave.
        assert_eq!(wave_states(&hub)[0], if is_finished { WaveState::InProgress } else { WaveState::Later });
        assert!(action_warning(&hub.fleet, WEB, &approve).unwrap().contains("may have been rolled back"));
        assert!(hub.act(way_out).settle().advance(9).assigns(["two", "one", "one"]));
        if summary(hub.advance(2)).state == RolloutState::AwaitingApproval && is_finished {
            hub.act(approve.clone());
        }
        assert!(hub.settle().assigns(["two"; 3]));
    }
}

#[test]
fn revocation_discards_an_approval_whose_clusters_were_all_offline() {
    use hub_core::state::command::{AccessAction, Subject};

    for has_next_commit in [false, true] {
        let mut hub = Hub::new();
        hub.waves("", APPROVAL, "")
            .offline(&["b", "c"])
            .commit(2, "two")
            .settle()
            .act(RolloutAction::Approve { wave: 1 });
        let approver = &hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().approved[&1].actor;
        let subject = Subject::from_actor(approver);
        hub.operate(OperatorAction::Access(AccessAction::Revoke { subject, id: None }));
        assert_eq!(wave_states(&hub), [WaveState::Done, WaveState::Approval]);
        let head = if has_next_commit { "three" } else { "two" };
        assert!(hub.commit(3, head).settle().offline(&[]).settle().assigns([head, "one", "one"]));
        assert!(hub.act(RolloutAction::Approve { wave: 1 }).settle().assigns([head; 3]));
    }
}

#[test]
fn wait_fails_for_a_commit_that_was_reverted_before_it_arrived() {
    let mut hub = Hub::new();
    freeze_tests::freeze(&mut hub, "name=c").commit(2, "two").settle().commit(3, "one").settle();
    assert_eq!((hub.status(2).state, hub.status(3).state), (Failed, Succeeded));
    assert!(hub.status(2).message.contains("reverted the change before it reached c"));
}

#[test]
fn rollback_names_the_cluster_in_which_its_target_failed() {
    // It has no earlier release to return to.
    let mut hub = Hub::empty();
    hub.waves("", "", r#", "failureBudget": 1"#).commit(1, "one").healthy("a").healthy("b").degrade("c");
    hub.commit(2, "two").settle();
    let bundle = &hub.fleet.bundles()[WEB];
    let to = hub.fleet.find_rollback_target(bundle, &id(1)).unwrap();
    let target = hub.fleet.rollback_target(bundle, &to).unwrap();
    let check = RollbackCheck { fleet: &hub.fleet, replica: &hub.replica, name: WEB, bundle, covered: None };
    let shown = preview::preview(&check, preview::Subject::Rollback(&target));
    let retry = "`drover rollout retry main/web --cluster c`";
    assert_eq!(Vec::from_iter(shown.transitions.iter().map(|transition| transition.cluster)), [0, 1]);
    assert!(shown.unreached.sentence().unwrap().contains(retry));
    let action = RolloutAction::RollBack { to };
    assert!(action_warning(&hub.fleet, WEB, &action).unwrap().contains(retry));
    assert!(summary(hub.act(action).settle()).message.contains(retry));
}

#[test]
fn preview_warns_of_a_target_that_was_rolled_back() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").settle().roll_back().settle();
    let bundle = &hub.fleet.bundles()[WEB];
    let warns = |commit| {
        let to = hub.fleet.find_rollback_target(bundle, &id(commit)).unwrap();
        let target = hub.fleet.rollback_target(bundle, &to).unwrap();
        withdrawn_target_warning(&hub.fleet, bundle, &target).is_some()
    };
    assert_eq!((warns(1), warns(2)), (false, true));
}

#[test]
fn wave_without_evidence_is_blocked_until_its_cluster_is_skipped() {
    let mut hub = Hub::new();
    let blocked = summary(hub.waves("", "", "").offline(&["a"]).commit(2, "two"));
    assert_eq!((blocked.state, blocked.awaited_clusters), (RolloutState::Blocked, vec!["a".to_owned()]));
    assert!(blocked.message.ends_with("`drover rollout skip main/web --cluster a`"), "{}", blocked.message);
    assert!(hub.act(RolloutAction::Skip { cluster: "a".into() }).assigns(["one", "two", "two"]));
}

#[test]
fn summary_names_a_wait_for_windows() {
    let mut hub = Hub::new();
    let waiting = summary(hub.waves("", WINDOW, "").commit(2, "two").settle());
    assert_eq!(waiting.message, "wave \"rest\" is waiting for a maintenance window in 2 clusters");
}

#[test]
fn restored_hub_names_no_commit_for_content_that_it_has_never_seen() {
    for lost in ["one/other", "one"] {
        let mut hub = Hub::empty();
        let backup = hub.commit(1, "one/first").settle().fleet.clone();
        hub.commit(2, lost).settle().restore(backup, &CLUSTERS);
        let shown = |hub: &Hub| {
            let view = clusters(&hub.fleet, &hub.replica, &[], &[]).remove(0).bundles.remove(0);
            [view.newest_commit.clone(), view.commit.as_deref().map(str::to_owned)]
        };
        assert_eq!(shown(&hub), [None, None], "{lost}");
        assert_eq!(shown(hub.publish(2)), [Some(id(2)), Some(id(2))], "{lost}");
    }
}

#[test]
fn restored_hub_continues_a_removal_only_after_it_is_resumed() {
    let declare = |hub: &mut Hub, names: &[&str]| {
        let labels = names.iter().map(|name| ((*name).to_owned(), BTreeMap::new())).collect();
        hub.apply(publish::declare(&hub.fleet, "main", &labels).unwrap());
    };
    for is_declared_again in [true, false] {
        let mut hub = Hub::new();
        let running = hub.fleet.clone();
        declare(&mut hub, &["a", "b"]);
        hub.operate(OperatorAction::Leave { cluster: "c".into(), deletes_objects: false });
        let backup = std::mem::replace(&mut hub.fleet, running);
        assert!(hub.restore(backup, &CLUSTERS).assigns(["one"; 3]));
        if is_declared_again {
            declare(&mut hub, &CLUSTERS);
        }
        hub.publish(2).operate(OperatorAction::ResumeHub);
        assert!(hub.assigns(["one", "one", if is_declared_again { "one" } else { "" }]));
        assert_eq!(hub.fleet.bundles()[WEB].assignments.permit(2).orphan, !is_declared_again);
    }
}

#[test]
fn canary_that_loses_its_declaration_before_it_counts_as_offline_opens_no_gate() {
    let mut hub = Hub::new();
    let connectivity = Connectivity { disconnected: [0].into(), ..Connectivity::default() };
    hub.queue.update_inputs(&hub.fleet, connectivity, Arc::default(), None);
    hub.waves("", "", "").commit(2, "two");
    hub.apply(Command::Declare { source: "main".into(), declared: BTreeMap::new(), undeclared: ["a".into()].into() });
    hub.overrides.insert("a", "");
    assert!(hub.publish(3).assigns(["one"; 3]));
    assert!(hub.act(RolloutAction::Skip { cluster: "a".into() }).assigns(["one", "two", "two"]));
}

#[test]
fn new_owner_keeps_its_concurrency_limit_however_fast_the_previous_one_is() {
    const OLD: &str = "main/old";
    let mut hub = Hub::new();
    hub.content("before", &["old", "moved"]);
    hub.content("after", &["old"]);
    hub.content("two", &["web", "moved"]);
    hub.bundles.insert(OLD, "before");
    hub.publish(2).settle().bundles.insert(OLD, "after");
    hub.waves("", r#", "maxConcurrent": 1"#, "").commit(3, "two").healthy("a");
    for cluster in ["a", "b"] {
        hub.report(cluster, OLD, Sync::Applied, Health::Healthy);
    }
    assert!(hub.assigns(["two", "two", "one"]));
    assert!(hub.healthy("b").assigns(["two"; 3]));
}

#[test]
fn wave_names_a_cluster_that_has_only_just_disconnected() {
    let mut hub = Hub::new();
    hub.replica.offline = vec!["a"];
    let disconnected = [hub.fleet.clusters()["a"].number].into();
    let connectivity = Connectivity { disconnected, ..Connectivity::default() };
    hub.queue.update_inputs(&hub.fleet, connectivity, Arc::default(), Some(hub.unix_millis / 60_000));
    let message = summary(hub.waves("", "", "").commit(2, "two")).message;
    assert!(message.contains("is waiting for a to reconnect within 1m"), "{message}");
}

#[test]
fn wave_of_suspended_clusters_asks_again_for_a_discarded_approval() {
    use hub_core::state::command::{AccessAction, Subject};

    let mut hub = Hub::new();
    hub.waves("", APPROVAL, "").commit(2, "two").settle();
    for cluster in ["b", "c"] {
        hub.operate(OperatorAction::Suspend { cluster: cluster.into(), bundle: None, duration_millis: 3_600_000 });
    }
    hub.act(RolloutAction::Approve { wave: 1 });
    hub.operate(OperatorAction::Access(AccessAction::Revoke { subject: Subject::from_actor("ann"), id: None }));
    assert_eq!(wave_states(&hub), [WaveState::Done, WaveState::Approval]);
}

#[test]
fn backup_from_a_wrong_year_is_forgotten_when_the_clock_is_corrected() {
    let mut hub = Hub::new();
    let today = hub.unix_millis;
    assert!(hub.advance(365 * 24 * 60).apply(Command::BackedUp).fleet.backup_unix_millis() > Some(today));
    hub.unix_millis = today;
    assert_eq!(hub.apply(Command::SetClock(today)).fleet.backup_unix_millis(), None);
}
