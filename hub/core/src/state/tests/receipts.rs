//! Tests of what a recovered hub learns from the receipts and suspensions that spokes return.

use proto_model::Permit;

use super::rollout::{CANARY, RolloutFixture};
use super::*;
use crate::state::command::{
    Moment, Receipt, ResyncedBundle, ResyncedCluster, Returned, ReturnedSuspension, RolloutAction,
};
use crate::state::not_rolled_back;
use crate::state::rollout::{Attribution, State};

const ALL: [&str; 3] = ["a", "b", "c"];
const WEB: &str = "main/web";
const ROLLS_BACK: &str = r#"{"onFailure": "rollback", "waves": [{"take": 1, "soak": "10m"}, {}]}"#;

fn start() -> (RolloutFixture, Pair) {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    apply(&mut fixture.hub.fleet, Command::Token(Token { names: vec!["*".into()], ..token(9) })).unwrap();
    for cluster in ALL {
        let key = Digest::of(cluster.as_bytes());
        apply(&mut fixture.hub.fleet, Command::Enrol { cluster: cluster.into(), token: "t".into(), key }).unwrap();
    }
    (fixture, first)
}

/// Publishes a release, and lets every cluster that gets it report it as healthy, until it has passed.
fn ship(fixture: &mut RolloutFixture, commit: &str, objects: usize) -> Pair {
    let pair = fixture.publish(commit, objects);
    settle(fixture, pair);
    pair
}

fn settle(fixture: &mut RolloutFixture, pair: Pair) {
    for _ in 0..3 {
        for cluster in Vec::from_iter(fixture.clusters_with(pair).into_iter().map(str::to_owned)) {
            fixture.report_healthy(&cluster, pair);
        }
        fixture.advance(10);
    }
}

/// Replaces the hub with its backup, and returns the lost state.
fn restore(fixture: &mut RolloutFixture, backup: &Fleet) -> Fleet {
    fixture.hub.queue = ProposalQueue::new();
    std::mem::replace(&mut fixture.hub.fleet, backup.clone().recovered(fixture.hub.now + 5_000))
}

/// What a spoke reports that has last heard from the hub in the state `heard`.
fn report_of(fixture: &RolloutFixture, cluster: &str, heard: &Fleet) -> ResyncedCluster {
    let (known, bundle) = (&heard.clusters()[cluster], &heard.bundles()[WEB]);
    let receipt = Receipt {
        issued: Moment { epoch: heard.epoch(), revision: heard.revision() },
        bundle: heard.bundle_facts(bundle),
        cluster: heard.cluster_facts(bundle, known.number),
        passed: passed_release(bundle),
    };
    assert_eq!(Receipt::decode(&receipt.encode()).as_ref(), Some(&receipt));
    let run = heard.assigned(bundle, known.number);
    let is_known = run == fixture.hub.fleet.assigned(&fixture.hub.bundle("web"), known.number);
    let held =
        (!is_known).then(|| ResyncedBundle { bundle: WEB.into(), run, permit: Permit::default(), objects: None });
    ResyncedCluster {
        cluster: cluster.into(),
        session: known.session,
        generation: known.generation,
        held: Vec::from_iter(held),
        gone: Vec::new(),
        is_last: true,
        returned: Some(Returned { is_complete: true, receipts: [(WEB.into(), receipt)].into(), ..Returned::default() }),
    }
}

fn resync(fixture: &mut RolloutFixture, clusters: &[&str], heard: &Fleet) {
    for cluster in clusters {
        let reported = report_of(fixture, cluster, heard);
        fixture.hub.queue.push(Command::Recount(reported));
        fixture.hub.run();
    }
}

fn resume(fixture: &mut RolloutFixture) {
    fixture.hub.queue.push(operator("resume", OperatorAction::ResumeHub));
    fixture.advance(0);
}

fn canary(fixture: &RolloutFixture, pair: Pair) -> String {
    let [name] = fixture.clusters_with(pair)[..] else { panic!("not one canary") };
    name.to_owned()
}

#[test]
fn an_abort_is_recalled_in_any_order_and_without_the_canary() {
    for reads_git_first in [false, true] {
        let (mut fixture, _) = start();
        let backup = fixture.hub.fleet.clone();
        let aborted = fixture.publish("c2", 3);
        let canary = canary(&fixture, aborted);
        fixture.act(RolloutAction::Abort).unwrap();
        let lost = restore(&mut fixture, &backup);
        if reads_git_first {
            fixture.publish("c2", 3);
        }
        resync(&mut fixture, &Vec::from_iter(ALL.into_iter().filter(|name| *name != canary)), &lost);
        fixture.publish("c2", 3);
        resume(&mut fixture);
        settle(&mut fixture, aborted);
        assert!(fixture.clusters_with(aborted).is_empty() && fixture.rollout().state.is_refused());
    }
}

#[test]
fn a_retry_outranks_the_abort_that_an_offline_site_remembers() {
    for order in [["a", "b", "c"], ["c", "b", "a"]] {
        let (mut fixture, _) = start();
        let backup = fixture.hub.fleet.clone();
        let release = fixture.publish("c2", 3);
        fixture.act(RolloutAction::Abort).unwrap();
        let aborted = fixture.hub.fleet.clone();
        fixture.act(RolloutAction::Retry { cluster: None }).unwrap();
        let offline = ALL.into_iter().rfind(|name| *name != canary(&fixture, release)).unwrap();
        let lost = restore(&mut fixture, &backup);
        fixture.publish("c2", 3);
        order.iter().for_each(|name| resync(&mut fixture, &[name], if *name == offline { &aborted } else { &lost }));
        resume(&mut fixture);
        assert!(matches!(fixture.rollout().state, State::Paused(_)), "only the canary has it");
        settle(&mut fixture, release);
        assert_eq!(fixture.clusters_with(release).len(), 1);
        fixture.act(RolloutAction::Resume).unwrap();
        settle(&mut fixture, release);
        assert_eq!(fixture.clusters_with(release), ALL);
    }
}

#[test]
fn a_release_that_has_passed_is_neither_soaked_nor_paused() {
    let (mut fixture, _) = start();
    let backup = fixture.hub.fleet.clone();
    let passed = ship(&mut fixture, "c2", 3);
    let lost = restore(&mut fixture, &backup);
    fixture.publish("c2", 3);
    resync(&mut fixture, &ALL, &lost);
    resume(&mut fixture);
    let bundle = fixture.hub.bundle("web");
    assert_eq!(fixture.rollout().state, State::Done);
    assert!(bundle.proofs.proven().values().all(|pair| fixture.hub.fleet.pair_of(Some(*pair)) == Some(passed)));
    assert!(!bundle.may_be_rolled_back());
}

#[test]
fn a_pin_comes_back_and_repeating_the_rollback_changes_nothing() {
    for is_target_in_backup in [true, false] {
        let (mut fixture, _) = start();
        ship(&mut fixture, "c1b", 5);
        let mut backup = fixture.hub.fleet.clone();
        let target = ship(&mut fixture, "c2", 3);
        if is_target_in_backup {
            backup = fixture.hub.fleet.clone();
        }
        ship(&mut fixture, "c3", 4);
        let default = |fixture: &RolloutFixture| fixture.hub.fleet.find_rollback_target(&fixture.hub.bundle("web"), "");
        fixture.act(RolloutAction::RollBack { to: default(&fixture).unwrap() }).unwrap();
        settle(&mut fixture, target);
        let lost = restore(&mut fixture, &backup);
        fixture.publish("c3", 4);
        assert!(default(&fixture).unwrap_err().contains("does not know yet"));
        resync(&mut fixture, &ALL, &lost);
        resume(&mut fixture);
        let repeated = fixture.act(RolloutAction::RollBack { to: default(&fixture).unwrap() }).unwrap();
        assert!(repeated.contains("already pinned"), "{repeated}");
        let fix = ship(&mut fixture, "c4", 6);
        assert_eq!(fixture.clusters_with(target), ALL);
        fixture.act(RolloutAction::Unpin).unwrap();
        settle(&mut fixture, fix);
        assert_eq!(fixture.clusters_with(fix), ALL);
    }
}

#[test]
fn a_site_that_has_missed_a_rollback_is_not_restored_until_it_has_gone_back() {
    for (is_undone_in_backup, before_resume) in
        [true, false].into_iter().flat_map(|has| [&["c", "a", "b"][..], &ALL, &["a", "b"]].map(|order| (has, order)))
    {
        let (mut fixture, _) = start();
        let target = ship(&mut fixture, "c2", 3);
        let mut backup = fixture.hub.fleet.clone();
        let undone = ship(&mut fixture, "c3", 4);
        let before = fixture.hub.fleet.clone();
        if is_undone_in_backup {
            backup = before.clone();
        }
        let to = fixture.hub.fleet.find_rollback_target(&fixture.hub.bundle("web"), "").unwrap();
        fixture.act(RolloutAction::RollBack { to }).unwrap();
        settle(&mut fixture, target);
        let lost = restore(&mut fixture, &backup);
        fixture.publish("c3", 4);
        for name in before_resume {
            resync(&mut fixture, &[name], if *name == "c" { &before } else { &lost });
        }
        let c = fixture.hub.fleet.clusters()["c"].number;
        let is_restored = |fixture: &RolloutFixture| !not_rolled_back(&fixture.hub.bundle("web")).contains(c);
        assert!(!is_restored(&fixture), "{is_undone_in_backup} {before_resume:?}");
        resume(&mut fixture);
        if !before_resume.contains(&"c") {
            ["a", "b"].into_iter().for_each(|name| fixture.report_healthy(name, target));
            fixture.advance(10);
            assert!(!is_restored(&fixture), "{is_undone_in_backup}");
            resync(&mut fixture, &["c"], &before);
        }
        settle(&mut fixture, target);
        assert_eq!(fixture.hub.fleet.goal(&fixture.hub.bundle("web"), c), Some(target));
        // The guard holds the deletion of an object that the hub has only found in the cluster.
        assert_eq!(fixture.clusters_with(undone).is_empty(), is_undone_in_backup, "{before_resume:?}");
        assert_eq!(is_restored(&fixture), is_undone_in_backup);
    }
}

#[test]
fn a_site_that_has_missed_a_rollback_to_a_release_after_the_backup_goes_no_further_back() {
    for before_resume in [&["c", "a", "b"][..], &ALL, &["a", "b"]] {
        let (mut fixture, _) = start();
        let in_backup = ship(&mut fixture, "c1b", 5);
        let backup = fixture.hub.fleet.clone();
        let target = ship(&mut fixture, "c2", 4);
        let undone = ship(&mut fixture, "c3", 3);
        let before = fixture.hub.fleet.clone();
        let to = fixture.hub.fleet.find_rollback_target(&fixture.hub.bundle("web"), "").unwrap();
        fixture.act(RolloutAction::RollBack { to }).unwrap();
        settle(&mut fixture, target);
        let lost = restore(&mut fixture, &backup);
        fixture.publish("c3", 3);
        for name in before_resume {
            resync(&mut fixture, &[name], if *name == "c" { &before } else { &lost });
        }
        resume(&mut fixture);
        if !before_resume.contains(&"c") {
            settle(&mut fixture, target);
            resync(&mut fixture, &["c"], &before);
        }
        [target, undone].into_iter().for_each(|pair| settle(&mut fixture, pair));
        let c = fixture.hub.fleet.clusters()["c"].number;
        assert_eq!((fixture.clusters_with(in_backup), fixture.clusters_with(undone)), (vec![], vec!["c"]));
        assert!(not_rolled_back(&fixture.hub.bundle("web")).contains(c), "{before_resume:?}");

        let [request] = &fixture.hub.fleet.backfill_requests("main")[..] else { panic!("not one request") };
        assert_eq!((&*request.goals[0].commit, Vec::from_iter(request.clusters.keys())), ("c2", vec![&c]));
        let mut with_other_values = fixture.hub.fleet.clone();
        for command in request.commands(|_, _| Some(Pair { variables: Digest::of(b"of today"), ..target })) {
            apply(&mut with_other_values, command).unwrap();
        }
        let unsure = &with_other_values.bundles()[WEB];
        assert!(with_other_values.goal(unsure, c) == Some(undone) && not_rolled_back(unsure).contains(c));
        assert!(unsure.is_pinned_to(with_other_values.find_rollback_target(unsure, "").unwrap()));

        request.commands(|_, _| Some(target)).into_iter().for_each(|command| fixture.hub.queue.push(command));
        fixture.hub.run();
        settle(&mut fixture, target);
        assert_eq!(fixture.clusters_with(target), ALL, "{before_resume:?}");
        assert!(not_rolled_back(&fixture.hub.bundle("web")).is_empty());
        assert_eq!(fixture.hub.fleet.backfill_requests("main"), []);
    }
}

#[test]
fn a_resume_before_the_reports_keeps_the_pin() {
    for first in [&[][..], &["c"]] {
        let (mut fixture, _) = start();
        fixture.hub.policy = Some(Arc::new(serde_json::from_str(r#"{"waves": [{"take": 1}, {}]}"#).unwrap()));
        let target = ship(&mut fixture, "c2", 4);
        let backup = fixture.hub.fleet.clone();
        ship(&mut fixture, "c3", 3);
        let before = fixture.hub.fleet.clone();
        let to = fixture.hub.fleet.find_rollback_target(&fixture.hub.bundle("web"), "").unwrap();
        fixture.act(RolloutAction::RollBack { to }).unwrap();
        settle(&mut fixture, target);
        let lost = restore(&mut fixture, &backup);
        fixture.set_offline(&ALL);
        fixture.publish("c3", 3);
        resume(&mut fixture);
        fixture.advance(30);
        fixture.set_offline(&["a", "b"]);
        resync(&mut fixture, first, &before);
        fixture.advance(1);
        resync(&mut fixture, &["a", "b"], &lost);
        fixture.set_offline(&[]);
        settle(&mut fixture, target);
        assert!(fixture.clusters_with(target).starts_with(&["a", "b"]), "{first:?}");
        assert!(fixture.hub.bundle("web").is_rolling_back(), "{first:?}");
    }
}

#[test]
fn a_site_that_reports_late_is_rolled_back_no_further_than_its_peers() {
    let (mut fixture, _) = start();
    ship(&mut fixture, "c1b", 5);
    let backup = fixture.hub.fleet.clone();
    let passed = ship(&mut fixture, "c2", 4);
    let lost = restore(&mut fixture, &backup);
    let head = fixture.publish("c3", 3);
    fixture.set_offline(&["c"]);
    resync(&mut fixture, &["a", "b"], &lost);
    resume(&mut fixture);
    assert_eq!(fixture.clusters_with(head).len(), 1);
    fixture.set_offline(&[]);
    resync(&mut fixture, &["c"], &lost);
    let to = fixture.hub.fleet.find_rollback_target(&fixture.hub.bundle("web"), "").unwrap();
    fixture.act(RolloutAction::RollBack { to }).unwrap();
    let bundle = fixture.hub.bundle("web");
    assert!(
        fixture.hub.fleet.clusters().values().all(|one| fixture.hub.fleet.goal(&bundle, one.number) == Some(passed))
    );
}

#[test]
fn a_suspension_outlasts_the_resume() {
    let (mut fixture, old) = start();
    let backup = fixture.hub.fleet.clone();
    let lost = restore(&mut fixture, &backup);
    let mut reported = report_of(&fixture, "c", &lost);
    let suspension =
        ReturnedSuspension { id: 90, remaining_millis: 86_400_000, by: Attribution::abridged("ann", "repair") };
    reported.returned.as_mut().unwrap().suspensions.insert(proto_model::suspend::CLUSTER.into(), suspension);
    resync(&mut fixture, &["a", "b"], &lost);
    resume(&mut fixture);
    assert_eq!(fixture.hub.fleet.suspensions_to_send("c"), None, "c has yet to report");
    fixture.hub.queue.push(Command::Recount(reported));
    fixture.hub.run();
    let new = ship(&mut fixture, "c2", 3);
    assert_eq!((fixture.clusters_with(new), fixture.clusters_with(old)), (vec!["a", "b"], vec!["c"]));
    let sent = fixture.hub.fleet.suspensions_to_send("c").unwrap();
    assert_eq!(Vec::from_iter(sent.values().map(|one| (one.id, &*one.actor))), [(90, "ann")]);
}

#[test]
fn only_a_receipt_lets_a_spoke_get_lost_content_again() {
    for has_receipt in [true, false] {
        let (mut fixture, _) = start();
        let backup = fixture.hub.fleet.clone();
        let release = ship(&mut fixture, "c2", 3);
        let lost = restore(&mut fixture, &backup);
        let mut reported = report_of(&fixture, "a", &lost);
        reported.returned.take_if(|_| !has_receipt);
        fixture.hub.queue.push(Command::Recount(reported));
        fixture.hub.run();
        let (fleet, bundle) = (&fixture.hub.fleet, fixture.hub.bundle("web"));
        assert_eq!(
            fleet.delivery().received_pairs(&bundle, fleet.clusters()["a"].number).contains(&release),
            has_receipt
        );
    }
}

#[test]
fn a_failure_returns_to_the_release_after_the_backup_only_if_it_renders_the_same() {
    for renders_the_same in [true, false] {
        let (mut fixture, _) = start();
        fixture.hub.policy = Some(Arc::new(serde_json::from_str(ROLLS_BACK).unwrap()));
        let in_backup = ship(&mut fixture, "c1b", 5);
        let backup = fixture.hub.fleet.clone();
        let passed = ship(&mut fixture, "c2", 3);
        let lost = restore(&mut fixture, &backup);
        let bad = fixture.publish("c3", 4);
        for cluster in ALL {
            let mut reported = report_of(&fixture, cluster, &lost);
            reported.held[0].objects = Some(Digest::of(b"its objects"));
            reported.returned.as_mut().unwrap().missing.insert(passed);
            fixture.hub.queue.push(Command::Recount(reported));
            fixture.hub.run();
        }
        let [request] = &fixture.hub.fleet.backfill_requests("main")[..] else { panic!("not one request") };
        assert_eq!(request.goals[0].commit, "c2");
        let rendered = if renders_the_same { passed } else { bad };
        request.commands(|_, _| Some(rendered)).into_iter().for_each(|command| fixture.hub.queue.push(command));
        fixture.hub.run();
        assert_eq!(fixture.hub.fleet.backfill_requests("main"), []);
        resume(&mut fixture);
        let canary = canary(&fixture, bad);
        fixture.advance(20);
        let target = if renders_the_same { passed } else { in_backup };
        assert!(fixture.clusters_with(target).contains(&&*canary) && fixture.clusters_with(bad).is_empty());
        assert_eq!(fixture.clusters_with(passed).len(), if renders_the_same { 3 } else { 2 });
    }
}

#[test]
fn a_transfer_is_assumed_only_where_the_assignment_may_have_changed() {
    let (mut fixture, _) = start();
    ship(&mut fixture, "c2", 3);
    let backup = fixture.hub.fleet.clone();
    restore(&mut fixture, &backup);
    let mut reports = ALL.map(|cluster| ResyncedCluster { generation: 99, ..report_of(&fixture, cluster, &backup) });
    // `a` has a newer receipt, `b` only the one from before the backup, and `c` an old spoke.
    reports[1].returned = Some(Returned { is_complete: true, ..Returned::default() });
    reports[2].returned = None;
    reports.into_iter().for_each(|report| fixture.hub.queue.push(Command::Recount(report)));
    fixture.advance(0);
    assert_eq!(fixture.hub.bundle("web").assignments.transferring().0, [0, 2].into());
}
