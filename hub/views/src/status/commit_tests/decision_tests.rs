//! One scenario for each row of the decision table. Each must end as expected with its row, and differently without it.

use hub_core::planner::decision::Reason;
use hub_desired::goal::{SiteDependency, StageRole};
use proto_model::variant::{Dependency, Until};
use proto_model::verdict::Verdict;

use super::lapse_tests::{approve_while_staging_fails, approve_while_the_canary_is_slow};
use super::*;

const DB: &str = "main/db";

/// What `web` is assigned in the end, where the canary `a` is the cluster that is held.
const WAITS: [&str; 3] = ["one", "one", "one"];
const AT_CANARY: [&str; 3] = ["two", "one", "one"];
const GOES_ON: [&str; 3] = ["one", "two", "two"];

struct Case {
    play: Scenario,
    assigned: [&'static str; 3],
    /// The hold that `explain` shows for the first cluster that has one.
    shown: Option<HoldKind>,
}

fn case(reason: Reason) -> Case {
    let case = |play: Scenario, assigned, shown| Case { play, assigned, shown: Some(shown) };
    match reason {
        Reason::Recovery => case(restore_without_b, ["two", "one", "two"], HoldKind::Recovery),
        Reason::Unpromoted => case(join_a_restored_stage, ["two", "one", "one"], HoldKind::Recovery),
        Reason::Guard => case(delete_everything, WAITS, HoldKind::Guard),
        Reason::Rendering => case(|hub| release_for_a(hub, "pending/two"), WAITS, HoldKind::Rendering),
        Reason::LateCheck => case(|hub| release_for_a(hub, "unchecked/two"), WAITS, HoldKind::Rendering),
        Reason::ClusterValue => case(|hub| release_for_a(hub, "withheld"), GOES_ON, HoldKind::ClusterValue),
        Reason::Relabelled => case(relabel_before_approval, GOES_ON, HoldKind::Rendering),
        Reason::WrongBackend => case(release_playbook, GOES_ON, HoldKind::WrongBackend),
        Reason::SpokeTooOld => case(release_new_feature, GOES_ON, HoldKind::SpokeTooOld),
        Reason::Undeclared => case(undeclare_a, GOES_ON, HoldKind::DeclarationRemoved),
        Reason::Suspended => case(|hub| release(suspend(hub, WEB)), GOES_ON, HoldKind::Suspended),
        Reason::SuspendedOnSite => {
            case(|hub| release(suspend_on_site(hub, Sync::Applied)), GOES_ON, HoldKind::Suspended)
        }
        Reason::SuspendedAfterAssignment => {
            case(|hub| suspend_on_site(release(hub), Sync::Pending), ["two"; 3], HoldKind::Suspended)
        }
        Reason::NoEvidence => case(soak_without_evidence, AT_CANARY, HoldKind::NoEvidence),
        Reason::Interrupted => case(interrupt_the_soak, AT_CANARY, HoldKind::Wave),
        Reason::DependencyDown => case(application_tests::lose_the_dependency, AT_CANARY, HoldKind::Dependency),
        Reason::TwoCommits => case(application_tests::fail_after_two_commits, AT_CANARY, HoldKind::Neighbour),
        Reason::Neighbour => case(application_tests::break_a_neighbour, AT_CANARY, HoldKind::Neighbour),
        Reason::Suspected => case(application_tests::approve_beside_a_broken_neighbour, AT_CANARY, HoldKind::Neighbour),
        Reason::SharedCommit => {
            case(application_tests::pass_the_canary_before_the_dependency, AT_CANARY, HoldKind::Dependency)
        }
        Reason::Observing => {
            case(|hub| release(observe_a(hub)).healthy("b").healthy("c").roll_back(), WAITS, HoldKind::Pinned)
        }
        Reason::Unproven => case(|hub| release(observe_a(hub)), GOES_ON, HoldKind::Observing),
        Reason::FailedHere => case(roll_back_to_what_failed_in_a, ["three", "two", "two"], HoldKind::Failed),
        Reason::Ahead => case(commit_before_the_window, ["three", "one", "one"], HoldKind::Window),
        Reason::Skipped => {
            case(|hub| before_approval(hub, RolloutAction::Skip { cluster: "a".into() }), GOES_ON, HoldKind::Skipped)
        }
        Reason::Withdrawn => case(abort_in_freeze, WAITS, HoldKind::Aborted),
        Reason::Stopped => case(|hub| reach_b(hub).degrade("b"), ["two", "two", "one"], HoldKind::Failed),
        Reason::Reverted => case(|hub| reach_b(hub).commit(4, "one"), ["one", "two", "one"], HoldKind::Wave),
        Reason::Paused => case(|hub| before_approval(hub, RolloutAction::Pause), WAITS, HoldKind::Paused),
        Reason::GoneBack => case(lose_a_rollback, WAITS, HoldKind::Recovery),
        Reason::ForbiddenPolicy => case(forbid_every_policy, WAITS, HoldKind::ForbiddenPolicy),
        Reason::Approvers => {
            case(|hub| release(hub.waves(r#", "approval": {"count": 2}"#, "", "")), WAITS, HoldKind::Approval)
        }
        Reason::Approval => case(|hub| release(hub.waves(APPROVAL, "", "")), WAITS, HoldKind::Approval),
        Reason::Frozen => case(release_in_freeze, ["one", "two", "two"], HoldKind::Frozen),
        Reason::Impaired => case(approve_while_impaired, WAITS, HoldKind::Impaired),
        Reason::Offline => case(release_without_b, ["two", "one", "two"], HoldKind::Offline),
        Reason::FailedCatchUp => case(fail_while_catching_up, ["two", "two", "one"], HoldKind::Failed),
        Reason::Wave => case(release, ["two", "one", "one"], HoldKind::Wave),
        Reason::Relapse => case(approve_while_the_canary_fails, ["two", "one", "one"], HoldKind::Wave),
        Reason::LapsedProof => case(approve_while_staging_fails, ["", "two", "one"], HoldKind::ProofLapsed),
        Reason::LapsedGate => case(approve_while_the_canary_is_slow, AT_CANARY, HoldKind::ProofLapsed),
        Reason::Window => case(|hub| release(hub.waves(WINDOW, "", "")), WAITS, HoldKind::Window),
        Reason::Images => case(|hub| release(hub.waves(r#", "prepull": true"#, "", "")), WAITS, HoldKind::Images),
        Reason::Dependency => case(|hub| approve_only_web(depend(hub, Until::Current)), WAITS, HoldKind::Dependency),
        Reason::SiteDependency => case(depend_at_site, WAITS, HoldKind::Dependency),
        Reason::DependencyLeftBehind => case(suspend_the_dependency, GOES_ON, HoldKind::Dependency),
        Reason::DependencyInCluster => case(outlast_deadline, ["two", "one", "one"], HoldKind::Wave),
        Reason::Dependent => case(remove_before_the_dependent, WAITS, HoldKind::Dependency),
        Reason::Owned => case(roll_back_a_hand_over, ["two"; 3], HoldKind::Owner),
        Reason::Transfer => case(|hub| approve_only_web(take_over(hub)), WAITS, HoldKind::Owner),
        Reason::TransferLeftBehind => case(|hub| release(suspend(take_over(hub), DB)), GOES_ON, HoldKind::Owner),
        Reason::MissingContent => Case { play: release_unloaded, assigned: GOES_ON, shown: None },
    }
}

fn release_without_b(hub: &mut Hub) -> &mut Hub {
    release(hub.offline(&["b"])).healthy("a")
}

fn soak_without_evidence(hub: &mut Hub) -> &mut Hub {
    verdict_tests::soak(hub).judge("a", Verdict::NoEvidence).advance(16)
}

fn interrupt_the_soak(hub: &mut Hub) -> &mut Hub {
    verdict_tests::soak(hub).judge("a", Verdict::Passing).offline(&["a"]).advance(16).offline(&[])
}

fn release(hub: &mut Hub) -> &mut Hub {
    hub.commit(3, "two")
}

fn release_for_a<'a>(hub: &'a mut Hub, content: &'static str) -> &'a mut Hub {
    hub.overrides.insert("a", content);
    release(hub)
}

fn relabel_before_approval(hub: &mut Hub) -> &mut Hub {
    release(hub.waves(APPROVAL, "", "")).label("a", "region", "eu").act(RolloutAction::Approve { wave: 0 })
}

fn fail_while_catching_up(hub: &mut Hub) -> &mut Hub {
    release(hub.waves("", r#", "maxConcurrent": 1"#, "").offline(&["b", "c"])).healthy("a").offline(&[]).degrade("b")
}

fn forbid_every_policy(hub: &mut Hub) -> &mut Hub {
    release(hub.apply(Command::PermitPolicies { source: "main".into(), policies: Some(Vec::new()) }))
}

fn restore_without_b(hub: &mut Hub) -> &mut Hub {
    release(hub.restore(hub.fleet.clone(), &["a", "c"]).operate(OperatorAction::ResumeHub)).healthy("a")
}

/// `c` joins the running canary wave. The previous stage has no cluster, so it proves nothing after the restore.
fn join_a_restored_stage(hub: &mut Hub) -> &mut Hub {
    let first_wave = r#"{"selector": {"matchExpressions": [{"key": "name", "operator": "NotIn", "values": ["b"]}]}"#;
    *hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.commit(1, "one").settle();
    hub.policy = format!(r#"{{"waves": [{first_wave}, "maxConcurrent": 2{SOAK}}}, {{}}]}}"#);
    let backup = hub.commit(2, "two").settle().fleet.clone();
    hub.restore(backup, &CLUSTERS).operate(OperatorAction::ResumeHub);
    let stage = DesiredBundle {
        goal: vec![(pair("three"), [0, 1, 2].into())],
        policy: Some(Arc::new(serde_json::from_str(&hub.policy).unwrap())),
        stage: Some(StageRole::After(DB.into())),
        ..DesiredBundle::default()
    };
    let bundles = [(WEB.to_owned(), stage)].into();
    let head = publish::Head { source: "main".into(), commit: id(3), bundles, ..Default::default() };
    for command in publish::publish(&hub.fleet, &head) {
        hub.queue.push(command);
    }
    let request = hub.advance(0).fleet.backfill_requests("main").remove(0);
    hub.apply(request.commands(|goal, _| Some(pair(if goal.commit == id(1) { "one" } else { "two" }))).remove(0))
}

fn lose_a_rollback(hub: &mut Hub) -> &mut Hub {
    let backup = hub.fleet.clone();
    release(hub).settle().roll_back().settle();
    release(hub.restore(backup, &CLUSTERS)).operate(OperatorAction::ResumeHub)
}

fn delete_everything(hub: &mut Hub) -> &mut Hub {
    hub.content("one", &["1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12"]);
    hub.content("two", &[]);
    release(hub)
}

fn release_playbook(hub: &mut Hub) -> &mut Hub {
    hub.apply(Command::Attach {
        cluster: "a".into(),
        session: 1,
        presented: 0,
        uid: "a".into(),
        incarnation: 0,
        backend: Backend::Kubernetes,
    });
    hub.content("playbook", &["web"]).backend = Some(Backend::Ansible);
    release_for_a(hub, "playbook")
}

fn release_new_feature(hub: &mut Hub) -> &mut Hub {
    hub.content("new", &["web"]).apply_rules = 2;
    release_for_a(hub, "new")
}

fn release_unloaded(hub: &mut Hub) -> &mut Hub {
    hub.content("unloaded", &[]).objects = None;
    release_for_a(hub, "unloaded")
}

fn undeclare_a(hub: &mut Hub) -> &mut Hub {
    hub.overrides.insert("a", "");
    release(hub.apply(Command::Declare {
        source: "main".into(),
        declared: BTreeMap::new(),
        undeclared: ["a".into()].into(),
    }))
}

fn suspend<'a>(hub: &'a mut Hub, bundle: &str) -> &'a mut Hub {
    hub.operate(OperatorAction::Suspend {
        cluster: "a".into(),
        bundle: Some(bundle.into()),
        duration_millis: 3_600_000,
    })
}

fn suspend_on_site(hub: &mut Hub, sync: Sync) -> &mut Hub {
    hub.report_with("a", WEB, (sync, Health::Healthy), |report| report.suspended = true)
}

fn observe_a(hub: &mut Hub) -> &mut Hub {
    observer_tests::observe(hub, "a", true);
    hub.waves("", r#", "maxConcurrent": 2"#, "")
}

fn reach_b(hub: &mut Hub) -> &mut Hub {
    release(hub.waves("", r#", "maxConcurrent": 1"#, "")).healthy("a")
}

fn roll_back_to_what_failed_in_a(hub: &mut Hub) -> &mut Hub {
    *hub = Hub::empty();
    release(hub.waves("", "", r#", "failureBudget": 1"#)).degrade("a").healthy("b").healthy("c");
    hub.commit(4, "three").settle().roll_back().settle()
}

fn commit_before_the_window(hub: &mut Hub) -> &mut Hub {
    release(hub.waves("", &format!("{WINDOW}{APPROVAL}"), "")).healthy("a");
    hub.act(RolloutAction::Approve { wave: 1 }).commit(4, "three")
}

fn before_approval(hub: &mut Hub, action: RolloutAction) -> &mut Hub {
    release(hub.waves(APPROVAL, "", "")).act(action).act(RolloutAction::Approve { wave: 0 })
}

fn approve_while_the_canary_fails(hub: &mut Hub) -> &mut Hub {
    release(hub.waves("", APPROVAL, "")).judge("a", Verdict::Passing).judge("a", Verdict::Failing);
    hub.act(RolloutAction::Approve { wave: 1 })
}

fn release_in_freeze(hub: &mut Hub) -> &mut Hub {
    release(freeze_tests::freeze(hub, "name=a"))
}

fn abort_in_freeze(hub: &mut Hub) -> &mut Hub {
    release(freeze_tests::freeze(hub.waves(SOAK, "", ""), "name=a")).act(RolloutAction::Abort).advance(180)
}

fn approve_while_impaired(hub: &mut Hub) -> &mut Hub {
    release(hub.waves(APPROVAL, "", ""));
    hub.queue.update_inputs(
        &hub.fleet,
        Connectivity { is_impaired: true, ..<_>::default() },
        Arc::default(),
        Some(hub.unix_millis / 60_000),
    );
    hub.act(RolloutAction::Approve { wave: 0 })
}

/// Installs `db`, which the next commit changes.
fn add_db(hub: &mut Hub) -> &mut Hub {
    hub.content("db1", &["db", "shared"]);
    hub.content("db2", &["db", "shared"]);
    hub.bundles.insert(DB, "db1");
    hub.publish(2).settle().bundles.insert(DB, "db2");
    hub
}

fn depend(hub: &mut Hub, until: Until) -> &mut Hub {
    hub.content("two", &["web"]).dependencies.push(Dependency { bundle: DB.into(), until });
    add_db(hub)
}

fn suspend_the_dependency(hub: &mut Hub) -> &mut Hub {
    release(suspend(depend(hub, Until::Current), DB))
}

fn approve_deletions<'a>(hub: &'a mut Hub, bundle: &str) -> &'a mut Hub {
    let shown = hub_core::state::held_digest(&hub_core::state::held(&hub.fleet, &hub.fleet.bundles()[bundle]));
    hub.operate(OperatorAction::ApproveDeletions { bundle: bundle.into(), shown })
}

/// Here `db` depends on `web`.
fn remove_before_the_dependent(hub: &mut Hub) -> &mut Hub {
    hub.content("db1", &["db"]).dependencies.push(Dependency { bundle: WEB.into(), until: Until::Installed });
    hub.dependencies.push([DB, WEB]);
    hub.bundles.insert(DB, "db1");
    hub.publish(2).settle().bundles.clear();
    approve_deletions(hub.publish(3), WEB).advance(60)
}

#[test]
fn a_dependency_is_removed_from_each_cluster_once_its_dependent_is_gone() {
    let mut hub = Hub::new();
    assert!(approve_deletions(remove_before_the_dependent(&mut hub), DB).assigns(WAITS));
    assert!(hub.report("a", DB, Sync::Applied, Health::Healthy).assigns(["", "one", "one"]));
    hub.settle();
    assert!(hub.fleet.bundles().get(WEB).is_none_or(|web| web.assigned().is_empty()));
}

#[test]
fn the_guard_asks_about_a_withdrawn_release_only_after_a_retry() {
    let mut hub = Hub::new();
    let held = |hub: &mut Hub| hub.fleet.bundles()[WEB].deletions.held().len();
    assert_eq!(held(delete_everything(hub.waves("", "", ""))), 3);
    assert_eq!(held(hub.act(RolloutAction::Abort)), 0);
    assert_eq!(held(hub.act(RolloutAction::Retry { cluster: None })), 3);
    assert!(hub.assigns(WAITS));
}

fn take_over(hub: &mut Hub) -> &mut Hub {
    hub.content("db2", &["db"]);
    hub.content("two", &["web", "shared"]);
    add_db(hub)
}

fn roll_back_a_hand_over(hub: &mut Hub) -> &mut Hub {
    hub.content("one", &["web", "moved"]);
    hub.content("db2", &["db", "shared", "moved"]);
    release(add_db(hub)).settle();
    // As after a transfer from before 0.4.0, which `db` cannot follow back.
    Arc::make_mut(hub.fleet.edit_for_test().bundles.get_mut(WEB).unwrap()).edit_for_test().past_transfers.clear();
    hub.roll_back()
}

fn approve_only_web(hub: &mut Hub) -> &mut Hub {
    release(hub.waves(APPROVAL, "", "")).act(RolloutAction::Approve { wave: 0 })
}

fn depend_at_site(hub: &mut Hub) -> &mut Hub {
    release(add_db(hub).waves(APPROVAL, "", ""));
    let dependency = SiteDependency { bundle: DB.into(), label: "name".into(), backend: Backend::Kubernetes };
    Arc::make_mut(hub.fleet.edit_for_test().bundles.get_mut(WEB).unwrap())
        .edit_for_test()
        .site_dependencies
        .push(dependency);
    hub.act(RolloutAction::Approve { wave: 0 })
}

fn outlast_deadline(hub: &mut Hub) -> &mut Hub {
    release(depend(hub, Until::Healthy)).advance(16)
}

fn check_row(reason: Reason) -> Result<(), String> {
    let Case { play, assigned, shown } = case(reason);
    let mut hub = Hub::new();
    play(hub.waves("", "", ""));
    let views = clusters(&hub.fleet, &hub.replica, &[], &[WEB.into()]);
    let hold = views.iter().flat_map(|cluster| &cluster.bundles).find_map(|view| view.hold.as_ref());
    if !hub.assigns(assigned) {
        return Err(format!("not assigned {assigned:?}; the first hold is {hold:?}"));
    }
    if hold.map(|hold| hold.kind) == shown { Ok(()) } else { Err(format!("shows {hold:?}")) }
}

#[test]
fn each_reason_has_its_effect_and_is_shown() {
    let wrong: Vec<_> =
        Reason::ALL.iter().filter_map(|(reason, _)| Some((reason, check_row(*reason).err()?))).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[cfg(debug_assertions)]
fn switching_off_any_row_fails_its_scenario() {
    use hub_core::planner::decision::testing::SWITCHED_OFF;

    for (reason, _) in Reason::ALL {
        SWITCHED_OFF.set(Some(*reason));
        assert!(check_row(*reason).is_err(), "{reason:?} makes no difference");
    }
}

#[test]
fn a_skipped_canary_gets_the_next_commit_while_the_stores_wait_for_their_window() {
    let mut hub = Hub::new();
    hub.waves("", &format!("{WINDOW}{APPROVAL}"), "").commit(2, "two").healthy("a");
    hub.act(RolloutAction::Skip { cluster: "a".into() }).act(RolloutAction::Approve { wave: 1 });
    assert!(hub.commit(3, "three").assigns(["three", "one", "one"]));
}

#[test]
fn a_finished_removal_needs_no_approval_in_a_cluster_that_changes_waves() {
    let mut hub = Hub::new();
    let gated = r#"{"name": "gated", "selector": {"matchLabels": {"tier": "gated"}}, "approval": "required"}"#;
    hub.policy = format!(
        r#"{{"waves": [{{"selector": {{"matchExpressions": [{{"key": "tier", "operator": "DoesNotExist"}}]}}}}, {gated}]}}"#
    );
    hub.commit(2, "two").settle().offline(&["c"]).bundles.clear();
    approve_deletions(hub.publish(3), WEB);
    for cluster in ["a", "b"] {
        hub.healthy(cluster);
    }
    assert!(hub.assigns(["", "", "two"]));
    assert_eq!(hub.fleet.bundles()[WEB].rollout.as_ref().unwrap().state, hub_core::state::rollout::State::Done);
    assert!(hub.label("c", "tier", "gated").offline(&[]).assigns([""; 3]));
}

#[test]
fn a_first_installation_names_the_slot_that_a_transfer_keeps() {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.policy = r#"{"waves": [{"maxConcurrent": 1}]}"#.into();
    hub.commit(1, "one").settle();
    // `db` is still updating in `a`, so `b` keeps the slot of `web`.
    take_over(&mut hub).commit(3, "two").healthy("a").overrides = [("main/db in c", "")].into();
    assert!(hub.publish(4).assigns(["two", "one", ""]));
    let views = clusters(&hub.fleet, &hub.replica, &["c".into()], &[WEB.into()]);
    assert_eq!(views[0].bundles[0].hold.as_ref().map(|hold| hold.kind), Some(HoldKind::Slot));
}
