//! What a cluster gets outside its wave: in a rollback, after an outage, with new labels and after another rendering.

use hub_core::state::Refused;
use hub_core::state::command::Entry;
use hub_core::state::rollout::State;

use super::*;

const ONE_AT_A_TIME: &str = r#", "maxConcurrent": 1"#;

impl Hub {
    fn find_target(&self, text: &str) -> Result<String, String> {
        let bundle = &self.fleet.bundles()[WEB];
        let to = self.fleet.find_rollback_target(bundle, text)?;
        Ok(bundle.past.revisions().get(&to).unwrap().commit.clone())
    }
}

/// Commit 2 has passed the canary, and nobody approves the rest.
fn pass_only_the_canary(hub: &mut Hub) -> &mut Hub {
    hub.waves("", APPROVAL, "").commit(2, "two").settle()
}

#[test]
fn replicas_store_the_leaders_decision_and_only_on_the_state_that_it_was_made_on() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").settle();
    let action = RolloutAction::RollBack { to: hub.fleet.find_rollback_target(&hub.fleet.bundles()[WEB], "").unwrap() };
    let goal = hub.fleet.action_digest(&hub.fleet.bundles()[WEB], &action);
    let action = OperatorAction::Rollout { bundle: WEB.into(), goal, action };
    let request =
        OperatorRequest { groups: Vec::new(), request: "r".into(), actor: "ann".into(), reason: String::new(), action };
    let undecided =
        Entry { parent: hub.fleet.revision(), at_unix_millis: 0, commands: vec![Command::Operator(request)] };
    let decided = hub.fleet.decide(undecided.clone());
    assert!(hub.fleet.clone().apply(&undecided).is_err(), "a replica does not decide by itself");

    let mut replica = hub.fleet.clone();
    replica.apply(&Entry::decode(&decided.encode()).unwrap()).unwrap();
    assert_eq!(replica.goal(&replica.bundles()[WEB], 0), Some(pair("one")));
    hub.commit(3, "three");
    assert!(matches!(hub.fleet.apply(&decided), Err(Refused::StaleParent { .. })));
}

#[test]
fn a_force_pushed_commit_reaches_no_new_cluster_and_a_rollback_to_it_warns() {
    for (removed, expected) in [(vec![id(2)], "one"), (Vec::new(), "two")] {
        let mut hub = Hub::new();
        hub.offline(&["c"]).waves("", "", "").commit(2, "two").settle().waves("", APPROVAL, "").commit(3, "three");
        let head =
            publish::Head { source: "main".into(), commit: id(4), held: [WEB.into()].into(), ..Default::default() };
        let mut commands = publish::publish(&hub.fleet, &head);
        let Some(Command::Publish(publish)) = commands.last_mut() else { unreachable!() };
        publish::add_removed_commits(publish, &hub.fleet, &removed);
        let fleet = &hub.apply(commands.remove(0)).fleet;
        assert_eq!(fleet.pair_of(fleet.bundles()[WEB].proofs.proven().get(&2).copied()), Some(pair(expected)));
        let bundle = &fleet.bundles()[WEB];
        let to = fleet.find_rollback_target(bundle, &id(2)).unwrap();
        let warning = action_warning(fleet, WEB, &RolloutAction::RollBack { to }).unwrap_or_default();
        assert_eq!(warning.contains("a force-push has removed commit 22222222"), !removed.is_empty(), "{warning}");
    }
}

#[test]
fn a_rollback_keeps_a_release_that_the_last_wave_never_got() {
    let mut hub = Hub::new();
    pass_only_the_canary(&mut hub).commit(3, "three").degrade("a").roll_back().settle();
    assert!(hub.assigns(["two", "one", "one"]));
    hub.roll_back().settle();
    assert!(hub.assigns(["two", "one", "one"]), "repeating it changes nothing");
}

#[test]
fn each_cluster_returns_to_the_newest_release_that_was_cleared_for_it() {
    let mut hub = Hub::new();
    pass_only_the_canary(&mut hub).commit(3, "three").settle().act(RolloutAction::Approve { wave: 1 }).settle();
    let to = hub.fleet.find_rollback_target(&hub.fleet.bundles()[WEB], "").unwrap();
    let warning = action_warning(&hub.fleet, WEB, &RolloutAction::RollBack { to }).unwrap();
    assert!(warning.contains("b, c, so the rollback there goes to commit 11111111"), "{warning}");
    assert!(hub.roll_back().settle().assigns(["two", "one", "one"]));
}

#[test]
fn a_cluster_that_has_joined_a_wave_since_returns_to_the_release_that_passed_that_wave() {
    for (env, expected) in [("shop", "two"), ("dc", "one")] {
        let mut hub = Hub::empty();
        let shops = r#"{"name": "shops", "selector": {"matchLabels": {"env": "shop"}}}"#;
        hub.overrides.insert("c", "");
        hub.label("a", "env", "shop").label("c", "env", env).commit(1, "one").settle();
        hub.policy = format!(r#"{{"waves": [{shops}, {{"name": "rest"{APPROVAL}}}]}}"#);
        hub.commit(2, "two").settle().commit(3, "three").settle().act(RolloutAction::Approve { wave: 1 }).settle();
        hub.overrides.clear();
        assert!(hub.publish(4).settle().assigns(["three"; 3]));
        assert!(hub.roll_back().settle().assigns(["two", "one", expected]), "{env}");
    }
}

#[test]
fn a_rollback_has_the_release_of_its_target_although_clusters_go_further_back() {
    let mut hub = Hub::new();
    pass_only_the_canary(&mut hub).commit(3, "three").settle().act(RolloutAction::Approve { wave: 1 }).settle();
    let bundle = &hub.roll_back().settle().fleet.bundles()[WEB];
    let target = bundle.past.rollouts().iter().find(|record| record.commit == id(2)).unwrap();
    assert_eq!(bundle.rollout.as_ref().unwrap().release, target.release);
}

#[test]
fn a_rollout_that_awaits_approval_continues_when_a_canary_leaves_the_bundle() {
    let mut hub = Hub::new();
    let number = pass_only_the_canary(&mut hub).fleet.bundles()[WEB].rollout.as_ref().unwrap().number;
    hub.overrides.insert("a", "");
    let fleet = &hub.publish(3).settle().fleet;
    let bundle = &fleet.bundles()[WEB];
    assert_eq!(bundle.rollout.as_ref().unwrap().number, number);
    assert_eq!(review_notes(fleet, WEB, bundle), Vec::<Message>::new());
    assert!(hub.act(RolloutAction::Approve { wave: 1 }).settle().assigns(["two"; 3]), "the guard holds the removal");
}

#[test]
fn a_rollback_passes_over_a_release_that_failed_in_the_cluster() {
    let mut hub = Hub::new();
    hub.waves("", "", r#", "failureBudget": 1"#).commit(2, "two").degrade("a").healthy("b").healthy("c");
    assert!(hub.commit(3, "three").settle().roll_back().settle().assigns(["one", "two", "two"]));
}

#[test]
fn a_rollback_passes_over_a_release_that_never_left_its_first_wave_or_was_aborted() {
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two").settle().commit(3, "three").settle().advance(11).settle();
    assert_eq!(hub.find_target(""), Ok(id(1)));

    let mut hub = Hub::new();
    pass_only_the_canary(&mut hub).act(RolloutAction::Abort).commit(3, "three").degrade("a");
    assert_eq!(hub.find_target(""), Ok(id(1)));
}

#[test]
fn an_automatic_rollback_gives_a_cluster_the_release_that_it_missed() {
    let mut hub = Hub::new();
    hub.on_failure("rollback").offline(&["b"]).commit(2, "two").settle();
    hub.commit(3, "three").healthy("a").advance(11).offline(&[]).degrade("b");
    assert!(hub.assigns(["two"; 3]));
}

#[test]
fn a_rollback_that_a_restore_has_lost_is_repeated_and_goes_no_further() {
    let mut hub = Hub::new();
    let backup = hub.waves("", "", "").commit(2, "two").settle().fleet.clone();
    hub.commit(3, "three").settle().roll_back().settle();
    hub.restore(backup, &CLUSTERS).commit(3, "three").operate(OperatorAction::ResumeHub).settle();
    assert!(hub.roll_back().settle().assigns(["two"; 3]));
}

#[test]
fn a_rollback_takes_the_number_of_a_rollout() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(7, "two").settle().commit(8, "three").settle().commit(9, "four").settle();
    assert_eq!(hub.find_target("1"), Ok(id(7)));
    assert!(hub.find_target("7").unwrap_err().contains("the history has no rollout 7"));
    assert_eq!(hub.find_target("7777"), Ok(id(7)));

    hub.commit(3, "five").settle();
    let refusal = hub.find_target("3").unwrap_err();
    assert!(
        refusal.contains("rollout 3, of commit 99999999, and the start of commit 33333333, of rollout 4"),
        "{refusal}"
    );
}

#[test]
fn another_rendering_lifts_no_withdrawal_and_no_pause() {
    let stops: [Scenario; 4] = [
        |hub| hub.act(RolloutAction::Abort),
        |hub| hub.act(RolloutAction::Pause),
        |hub| hub.degrade("a"),
        |hub| hub.roll_back().settle().act(RolloutAction::Unpin),
    ];
    for (index, stop) in stops.into_iter().enumerate() {
        let mut hub = Hub::new();
        let before =
            stop(hub.waves(SOAK, "", "").commit(2, "two").healthy("a")).fleet.bundles()[WEB].assigned().clone();
        hub.render_again(2, "two-b").render_again(3, "two-c").advance(11);
        assert_eq!(hub.fleet.bundles()[WEB].assigned(), &before, "case {index}");
        assert!(hub.commit(4, "fix").settle().advance(11).settle().assigns(["fix"; 3]), "case {index}");
    }
}

#[test]
fn an_abort_also_withdraws_a_queued_rendering_of_its_release() {
    let mut hub = Hub::new();
    hub.waves("", ONE_AT_A_TIME, "").commit(2, "two").healthy("a").render_again(2, "two-b").act(RolloutAction::Abort);
    assert!(hub.settle().assigns(["two", "two", "one"]));
    assert!(hub.act(RolloutAction::Retry { cluster: None }).settle().assigns(["two-b"; 3]));
}

#[test]
fn another_rendering_of_a_good_release_rolls_out() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").act(RolloutAction::Abort).commit(3, "fix").settle().render_again(3, "fix-b");
    assert!(hub.settle().assigns(["fix-b"; 3]));
    assert_eq!(hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().state, State::Done);
}

#[test]
fn a_relabelled_cluster_gets_no_goal_from_its_former_labels() {
    let relabel_into_the_canary = |hub: &mut Hub| {
        hub.overrides.insert("c", "two-us");
        hub.waves(SOAK, APPROVAL, "").commit(2, "two").settle().label("c", "name", "a");
        assert!(hub.assigns(["two", "one", "one"]));
    };
    let mut hub = Hub::new();
    relabel_into_the_canary(&mut hub);
    hub.overrides.clear();
    assert!(hub.publish(3).assigns(["two", "one", "two"]));

    let mut hub = Hub::new();
    relabel_into_the_canary(&mut hub);
    assert!(hub.publish(3).assigns(["two", "one", "two-us"]), "the labels make no difference to its content");
}

#[test]
fn a_goal_from_former_labels_stays_out_while_the_new_one_is_queued() {
    let mut hub = Hub::new();
    hub.waves("", ONE_AT_A_TIME, "").commit(2, "two").healthy("a").commit(3, "three").label("c", "region", "eu");
    hub.overrides.insert("c", "three-eu");
    assert!(hub.publish(4).healthy("b").assigns(["three", "two", "one"]));
    assert!(hub.settle().assigns(["three", "three", "three-eu"]));
}

#[test]
fn clusters_catch_up_within_the_slots_and_the_failure_budget() {
    let mut hub = Hub::new();
    hub.waves(SOAK, ONE_AT_A_TIME, "").offline(&["b", "c"]).commit(2, "two").healthy("a").advance(11);
    hub.waves(r#", "soak": "2h""#, ONE_AT_A_TIME, "").commit(3, "three").healthy("a").offline(&[]);
    assert!(hub.report("b", WEB, Sync::Applied, Health::Progressing).assigns(["three", "two", "one"]));
    assert!(hub.degrade("b").assigns(["three", "two", "one"]));
    assert!(hub.healthy("b").assigns(["three", "two", "two"]));
}

#[test]
fn a_failed_catch_up_does_not_hold_the_fix_that_its_wave_has_missed() {
    let mut hub = Hub::new();
    hub.waves("", ONE_AT_A_TIME, "").offline(&["b", "c"]).commit(2, "two").healthy("a").offline(&[]).degrade("b");
    hub.offline(&["b", "c"]).commit(3, "fix").healthy("a").offline(&[]);
    assert!(hub.settle().assigns(["fix"; 3]));
}

#[test]
fn a_cluster_that_missed_its_wave_waits_for_a_slot_of_the_next_one() {
    let mut hub = Hub::new();
    hub.waves(ONE_AT_A_TIME, ONE_AT_A_TIME, "").offline(&["a"]).commit(2, "two");
    hub.act(RolloutAction::Expedite).offline(&[]);
    assert!(hub.assigns(["one", "two", "one"]));
    assert!(hub.healthy("b").assigns(["two", "two", "one"]));
}

/// Commit 2 has passed `a` and `b`, and commit 3 replaces it while `c` awaits approval.
fn replace_before_the_last_wave(hub: &mut Hub) -> &mut Hub {
    let wave = |name: &str| format!(r#"{{"name": "{name}", "selector": {{"matchLabels": {{"name": "{name}"}}}}"#);
    hub.policy = format!(r#"{{"waves": [{}}}, {}}}, {}{APPROVAL}}}]}}"#, wave("a"), wave("b"), wave("c"));
    hub.commit(2, "two").settle().commit(3, "three")
}

#[test]
fn a_returning_cluster_gets_the_release_that_passed_its_wave_without_completing() {
    let mut hub = Hub::new();
    assert!(replace_before_the_last_wave(hub.offline(&["b"])).assigns(["three", "one", "one"]));
    assert!(hub.offline(&[]).assigns(["three", "two", "one"]));
    assert!(hub.act(RolloutAction::Abort).healthy("b").assigns(["three", "two", "one"]));
}

#[test]
fn a_returning_cluster_gets_no_unfinished_release_that_git_has_reverted() {
    let mut hub = Hub::new();
    replace_before_the_last_wave(hub.offline(&["b"])).commit(4, "one").offline(&[]);
    assert!(hub.assigns(["one"; 3]));
}

/// A known fault, listed in docs/known-faults.md: the new cluster should wait, or get what the others run.
#[test]
fn known_fault_cluster_that_joins_a_restored_hub_before_any_report_gets_the_backups_release() {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    let backup = hub.waves("", "", "").commit(1, "one").settle().fleet.clone();
    hub.commit(2, "two").settle().restore(backup, &["c"]).operate(OperatorAction::ResumeHub);
    hub.overrides.clear();
    hub.publish(3);
    assert_eq!(hub.fleet.assigned(&hub.fleet.bundles()[WEB], 2), Some(pair("one")));
}
