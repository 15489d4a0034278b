//! A finished result stays, whatever happens to later commits or to the audit log.

use hub_core::state::{CommitOutcome, Ending};

use super::*;

impl Hub {
    fn repair(&mut self) -> &mut Self {
        (self.defects.defects, self.gap) = (Vec::new(), None);
        self.defects.since.clear();
        self.replica.defects.clear();
        self
    }

    /// Commit 2 has passed two waves everywhere.
    fn succeed(&mut self) -> &mut Self {
        self.on_failure("rollback").commit(2, "two").settle()
    }
}

#[test]
fn later_commits_leave_a_success_alone() {
    check(&[
        (|hub| hub.succeed().commit(3, "three"), Succeeded, ""),
        (|hub| hub.succeed().on_failure("pause").commit(3, "bad").degrade("a"), Succeeded, ""),
        (|hub| hub.succeed().commit(3, "bad").degrade("a"), Succeeded, ""),
        (|hub| hub.succeed().commit(3, "three").offline(&["c"]), Succeeded, ""),
        (|hub| hub.succeed().defect(3, None, "invalid YAML"), Succeeded, ""),
        (|hub| hub.commit(2, "two").settle().commit(3, "bad").degrade("a"), Succeeded, ""),
        (|hub| hub.publish(2).commit(3, "bad").degrade("a"), Succeeded, ""),
        (
            |hub| {
                hub.succeed().waves("", APPROVAL, r#", "onFailure": "rollback""#).commit(3, "three").settle();
                hub.commit(4, "bad").degrade("a").settle()
            },
            Succeeded,
            "",
        ),
        (
            |hub| {
                hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "bad");
                hub.advance(10).degrade("a")
            },
            Succeeded,
            "",
        ),
        (
            |hub| {
                hub.succeed().bundles.insert("main/new", "bad");
                hub.publish(3).report("a", "main/new", Sync::Failed, Health::Unknown)
            },
            Succeeded,
            "",
        ),
    ]);
}

#[test]
fn a_commit_that_is_reverted_and_applied_again_waits_for_the_clusters_that_missed_it() {
    fn apply_again(hub: &mut Hub) -> &mut Hub {
        hub.waves("", APPROVAL, "").commit(2, "two").settle().commit(3, "one").settle().commit(4, "two").settle()
    }
    check(&[
        (apply_again, InProgress, "approval"),
        (|hub| apply_again(hub).act(RolloutAction::Approve { wave: 1 }).settle(), Succeeded, ""),
    ]);
}

#[test]
fn a_later_abort_leaves_a_success_alone_while_a_spoke_is_expected_back() {
    let mut hub = Hub::new();
    hub.commit(2, "two").settle().waves("", APPROVAL, "").commit(3, "three").settle().act(RolloutAction::Abort);
    hub.fleet.edit_for_test().clusters.get_mut("c").unwrap().session = 1;
    hub.replica.offline = vec!["c"];
    hub.replica.has_just_started = true;
    assert_eq!((hub.status(2).state, hub.status(3).state), (Succeeded, Failed));
}

#[test]
fn an_outdated_hub_holds_every_deployment_and_names_recover() {
    let (mut hub, mut index) = (Hub::new(), index::StatusIndex::default());
    index.update(&hub.fleet, &hub.replica, &index::ReplicaChanges::default());
    hub.queue.stop_planning();
    hub.advance(0);
    index.update(&hub.fleet, &hub.replica, &index::ReplicaChanges::default());
    let counts = index.select(&index::Filter::default()).total();
    assert_eq!(Vec::from_iter(counts.holds), [(HoldKind::Recovery, 3)]);
    hub.commit(2, "two").offline(&["a"]);
    let message = rollout_summaries(&hub.fleet, &hub.replica).remove(0).message;
    assert_eq!(message.command(), "drover-hub recover --dir DIR");
}

#[test]
fn a_cluster_that_came_later_leaves_a_success_alone() {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.commit(1, "one").settle().overrides.clear();
    assert_eq!((hub.publish(2).status(1).state, hub.status(2).state), (Succeeded, InProgress));
    let only_c = CommitQuery { selector: "name=c".parse().unwrap(), ..query(1) };
    assert_eq!(hub.ask(&only_c).unwrap().state, InProgress);
}

#[test]
fn a_cluster_that_joins_during_a_pin_leaves_a_superseded_commit_alone() {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.waves("", "", "").commit(1, "one").settle().commit(2, "two").commit(3, "three").settle();
    hub.commit(4, "four").settle().roll_back().settle().overrides.clear();
    assert_eq!(hub.publish(5).status(2).state, Succeeded, "{:?}", hub.status(2));
}

#[test]
fn a_rollback_undoes_the_release_that_the_clusters_ran() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").settle().commit(3, "three").settle();
    assert!(hub.waves(APPROVAL, "", "").commit(4, "four").roll_back().settle().assigns(["two"; 3]));
    let bundle = &hub.fleet.bundles()[WEB];
    let records = hub.fleet.rollout_records(bundle);
    let undone = Vec::from_iter((0..records.len()).map(|at| undone_by(bundle, &records, at)));
    assert_eq!(undone, [None, Some(4), Some(4), None]);
}

#[test]
fn a_record_passes_only_what_a_cluster_has_passed() {
    check(&[
        (|hub| hub.commit(2, "two").healthy("a").commit(3, "three"), InProgress, "b is Pending"),
        (|hub| hub.offline(&["c"]).succeed().commit(3, "three"), InProgress, "1 cluster offline"),
        (|hub| hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three"), InProgress, "soaking"),
        (
            |hub| hub.defect_with(2, Some(WEB), "", Some(DefectReason::Rendering)).repair().commit(3, "three"),
            InProgress,
            "Pending",
        ),
        (
            |hub| {
                hub.succeed().commit(3, "three").settle();
                let to = hub.fleet.find_rollback_target(&hub.fleet.bundles()[WEB], &id(1)).unwrap();
                hub.act(RolloutAction::RollBack { to }).settle()
            },
            Failed,
            "rolled back by ann",
        ),
    ]);
}

#[test]
fn a_fix_leaves_a_failure_alone() {
    check(&[
        (
            |hub| hub.defect(2, Some(WEB), "invalid YAML").repair().publish(3).settle(),
            Failed,
            "web.yaml:3: invalid YAML",
        ),
        (|hub| hub.defect(2, None, "invalid YAML").repair().commit(3, "two").settle(), Failed, "invalid YAML"),
        (|hub| hub.commit(2, "bad").degrade("b").commit(3, "fix").settle(), Failed, "b was Degraded"),
        (|hub| hub.commit(2, "one/bad").degrade("b").commit(3, "one").settle(), Failed, "b was Degraded"),
    ]);
    let mut hub = Hub::new();
    hub.commit(2, "bad").degrade("b").commit(3, "fix").settle().commit(4, "four");
    assert_eq!([1, 2, 3].map(|commit| hub.status(commit).state), [Succeeded, Failed, Succeeded]);
}

#[test]
fn results_are_kept_only_as_long_as_their_heads() {
    let mut hub = Hub::new();
    for commit in 100..220 {
        hub.commit(commit, ["two", "one"][usize::from(commit % 2)]).settle();
    }
    let bundle = &hub.fleet.bundles()[WEB];
    assert_eq!(bundle.past.results().list().len(), hub_core::limits::HEADS_KEPT - 1);
    assert!(bundle.past.results().list().iter().all(|result| result.outcome == CommitOutcome::Succeeded));
    assert_eq!(hub.defects.earlier.len(), hub_core::limits::HEADS_KEPT);
}

/// Commit 2 is superseded, and commit 4 rolled back and unpinned.
fn steered() -> Hub {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three").act(RolloutAction::Supersede);
    hub.settle().advance(10).commit(4, "four").settle().advance(10).roll_back().settle().act(RolloutAction::Unpin);
    hub
}

#[test]
fn no_status_depends_on_the_audit_log() {
    let views = |hub: &Hub| {
        let statuses = [1, 2, 3, 4].map(|commit| hub.status(commit));
        (statuses, rollout_summaries(&hub.fleet, &hub.replica), hub.fleet.rollout_records(&hub.fleet.bundles()[WEB]))
    };
    for is_upgraded in [true, false] {
        let mut hub = steered();
        if is_upgraded {
            hub.upgrade_from(include_bytes!("snapshots/level-11-steered"));
        }
        let before = views(&hub);
        assert_eq!(before.0.each_ref().map(|status| status.state), [Succeeded, Succeeded, Succeeded, Failed]);
        assert!(before.0[3].message.contains("rolled back by ann: why"), "{before:?}");
        assert!(before.2.iter().any(|record| matches!(record.ending(), Some(Ending::Superseded(Some(_))))));
        hub.fleet.edit_for_test().audit.clear();
        assert_eq!(views(&hub), before, "upgraded: {is_upgraded}");
    }
}

#[test]
fn a_review_starts_at_the_oldest_commit_that_a_cluster_runs() {
    let mut hub = Hub::new();
    hub.waves("", APPROVAL, r#", "onFailure": "rollback""#).commit(2, "two").settle();
    hub.commit(3, "bad").degrade("a").settle().commit(4, "four").settle();
    assert!(hub.assigns(["four", "one", "one"]));
    let bundle = &hub.fleet.bundles()[WEB];
    let check = RollbackCheck { fleet: &hub.fleet, replica: &hub.replica, name: WEB, bundle, covered: None };
    assert_eq!(preview::preview(&check, preview::Subject::CurrentRollout).bases, [id(1)]);
}
