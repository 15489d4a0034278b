//! Releases that are judged by other bundles: `web` and `db`, of which either can depend on the other.

use proto_model::verdict::{APPLICATION_RULES, Verdict};

use super::*;

const DB: &str = "main/db";
const ROLLBACK: &str = r#", "onFailure": "rollback""#;
const TEN_MINUTES: &str = r#", "soak": "10m""#;
const AT_CANARY: [&str; 3] = ["two", "one", "one"];

impl Hub {
    /// Installs `db`. Both bundles then get a soak of ten minutes, and roll back on a failure.
    fn with_db(&mut self, link: Option<[&'static str; 2]>) -> &mut Self {
        for name in CLUSTERS {
            self.fleet.edit_for_test().clusters.get_mut(name).unwrap().apply_rules = Some(APPLICATION_RULES);
        }
        for content in ["db1", "db2", "db3"] {
            self.content(content, &["db"]);
        }
        self.dependencies.extend(link);
        self.commit_db(2, "db1").settle().waves(TEN_MINUTES, "", ROLLBACK)
    }

    fn commit_db(&mut self, commit: u8, content: &'static str) -> &mut Self {
        self.bundles.insert(DB, content);
        self.publish(commit)
    }

    fn commit_both(&mut self, commit: u8) -> &mut Self {
        self.bundles.insert(WEB, "two");
        self.commit_db(commit, "db2")
    }

    fn says(&mut self, bundle: &str, verdict: Verdict) -> &mut Self {
        self.says_in("a", bundle, verdict)
    }

    fn says_in(&mut self, cluster: &str, bundle: &str, verdict: Verdict) -> &mut Self {
        let health = match verdict {
            Verdict::Passing => Health::Healthy,
            Verdict::Failing | Verdict::NoEvidence => Health::Degraded,
            Verdict::Pending => Health::Progressing,
        };
        self.report_with(cluster, bundle, (Sync::Applied, health), |report| report.release.verdict = Some(verdict))
    }

    fn works(&mut self, bundle: &str) -> &mut Self {
        self.says(bundle, Verdict::Passing)
    }

    fn fails(&mut self, bundle: &str) -> &mut Self {
        self.says(bundle, Verdict::Failing)
    }

    fn assigns_db(&self, contents: [&str; 3]) -> bool {
        let db = &self.fleet.bundles()[DB];
        [0, 1, 2].map(|cluster| self.fleet.assigned(db, cluster)) == contents.map(|content| Some(pair(content)))
    }

    #[track_caller]
    fn shows(&mut self, bundle: &str, state: RolloutState, text: &str) -> &mut Self {
        let summary =
            rollout_summaries(&self.fleet, &self.replica).into_iter().find(|one| one.bundle == bundle).unwrap();
        assert!(summary.state == state && format!("{summary:?}").contains(text), "{summary:#?}");
        self
    }
}

/// `web` depends on `db`.
fn linked() -> Hub {
    let mut hub = Hub::new();
    hub.with_db(Some([WEB, DB]));
    hub
}

/// The release of `web` watches `db`, which does not depend on it.
fn watching(hub: &mut Hub) -> &mut Hub {
    hub.with_db(None).waves(TEN_MINUTES, APPROVAL, r#", "onFailure": "rollback", "watch": "all""#);
    hub.commit(3, "two").works(WEB)
}

pub(super) fn lose_the_dependency(hub: &mut Hub) -> &mut Hub {
    hub.with_db(Some([WEB, DB])).commit(3, "two").works(WEB).fails(DB).fails(WEB).advance(60)
}

pub(super) fn fail_after_two_commits(hub: &mut Hub) -> &mut Hub {
    hub.with_db(Some([WEB, DB])).commit(3, "two").works(WEB).commit_db(4, "db2").works(DB).fails(WEB).advance(60)
}

pub(super) fn break_a_neighbour(hub: &mut Hub) -> &mut Hub {
    watching(hub).fails(DB).advance(60)
}

pub(super) fn approve_beside_a_broken_neighbour(hub: &mut Hub) -> &mut Hub {
    watching(hub).advance(10).fails(DB).act(RolloutAction::Approve { wave: 1 })
}

pub(super) fn pass_the_canary_before_the_dependency(hub: &mut Hub) -> &mut Hub {
    hub.with_db(Some([WEB, DB])).commit_both(3).works(WEB).advance(5).works(DB).advance(5)
}

#[test]
fn broken_dependent_fails_the_release_after_the_grace_and_the_rollback_waits_for_it() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB).advance(1).fails(WEB).advance(1);
    assert!(hub.shows(DB, RolloutState::Running, "dependent main/web: bad image").assigns_db(["db2", "db1", "db1"]));
    assert!(hub.advance(1).assigns_db(["db1"; 3]));
    hub.works(DB).shows(DB, RolloutState::RollingBack, "dependent main/web: bad image (a); being rolled back");
    hub.works(WEB).shows(DB, RolloutState::RolledBack, "main/web");
}

/// `web` has finished a rollout of its own.
fn with_finished_dependent() -> Hub {
    let mut hub = linked();
    hub.commit(3, "two").settle().advance(11).settle().shows(WEB, RolloutState::Succeeded, "");
    hub
}

fn crashes(report: &mut Report) {
    report.release.verdict = Some(Verdict::Failing);
    report.problems[0].is_crashing_update = true;
}

fn has_failed(hub: &Hub, bundle: &str) -> bool {
    let bundle = &hub.fleet.bundles()[bundle];
    !bundle.rollout.as_ref().unwrap().failed.is_empty()
        || bundle.past.rollouts().iter().any(|record| !record.failed.is_empty())
}

#[test]
fn bad_release_of_a_dependency_is_no_failure_of_its_dependents_finished_rollout() {
    let mut hub = with_finished_dependent();
    hub.commit_db(4, "db2").works(DB).report_with("a", WEB, (Sync::Applied, Health::Degraded), crashes);
    hub.shows(WEB, RolloutState::Incomplete, "a recent change of bundle main/db may be the cause");
    assert!(hub.advance(1).advance(1).assigns_db(["db1"; 3]));
    hub.advance(3).works(DB).advance(3).works(WEB).advance(16);
    hub.shows(DB, RolloutState::RolledBack, "dependent main/web").shows(WEB, RolloutState::Succeeded, "");
    assert!(has_failed(&hub, DB) && !has_failed(&hub, WEB));
}

#[test]
fn finished_rollout_fails_only_by_itself_once_its_dependency_is_back() {
    let mut hub = with_finished_dependent();
    hub.fails(DB).says(WEB, Verdict::Pending).advance(60);
    assert!(!has_failed(hub.shows(WEB, RolloutState::Incomplete, "dependency main/db is not ready"), WEB));
    assert!(!has_failed(hub.works(DB).fails(WEB).advance(10), WEB), "the deadline starts over");
    assert!(has_failed(hub.advance(6).shows(WEB, RolloutState::Failed, "bad image"), WEB));
}

#[test]
fn rollback_that_leaves_the_dependent_broken_says_so() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB).fails(WEB).advance(2).works(DB).advance(16);
    hub.shows(DB, RolloutState::Failed, "not rolled back: a (unhealthy in its dependent main/web");
    hub.works(WEB).shows(DB, RolloutState::RolledBack, "");
}

#[test]
fn dependent_that_recovers_only_pauses_the_soak() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB).advance(4).says(WEB, Verdict::Pending).advance(10).works(WEB);
    assert!(hub.advance(5).assigns_db(["db2", "db1", "db1"]));
    assert!(hub.advance(1).assigns_db(["db2"; 3]));
}

#[test]
fn back_off_or_a_dead_node_of_a_degraded_dependent_starts_no_grace() {
    for verdict in [Verdict::Pending, Verdict::NoEvidence] {
        let mut hub = linked();
        hub.commit_db(3, "db2").works(DB).says(WEB, Verdict::Pending);
        hub.report_with("a", WEB, (Sync::Applied, Health::Degraded), |report| report.release.verdict = Some(verdict));
        assert!(hub.advance(14).assigns_db(["db2", "db1", "db1"]));
        assert!(hub.works(WEB).advance(10).assigns_db(["db2"; 3]));
    }
}

#[test]
fn dependent_that_was_broken_before_does_not_count() {
    assert!(linked().fails(WEB).commit_db(3, "db2").works(DB).advance(10).assigns_db(["db2"; 3]));
}

#[test]
fn harm_of_an_unfinished_release_counts_against_the_next() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB).fails(WEB).commit_db(4, "db3").works(DB);
    assert!(hub.advance(2).assigns_db(["db1"; 3]));
}

#[test]
fn release_of_the_broken_dependent_does_not_hide_the_harm() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB).fails(WEB).commit(4, "two").says(WEB, Verdict::NoEvidence);
    assert!(hub.advance(2).assigns_db(["db1"; 3]));
}

#[test]
fn outage_in_the_whole_fleet_fails_no_dependency() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB);
    for cluster in CLUSTERS {
        hub.says_in(cluster, WEB, Verdict::Failing);
    }
    assert!(hub.advance(60).assigns_db(["db2", "db1", "db1"]));
    assert!(hub.works(WEB).advance(10).assigns_db(["db2"; 3]));
}

#[test]
fn release_gets_a_new_deadline_when_its_dependency_is_back() {
    let mut hub = Hub::new();
    lose_the_dependency(&mut hub).shows(WEB, RolloutState::Running, "dependency main/db is not ready");
    assert!(hub.works(DB).advance(14).assigns(AT_CANARY));
    assert!(hub.advance(1).assigns(["one"; 3]));
}

#[test]
fn two_commits_are_named_and_the_innocent_one_goes_on_after_a_rollback_of_the_other() {
    let mut hub = Hub::new();
    fail_after_two_commits(&mut hub)
        .shows(WEB, RolloutState::Blocked, "33333333 in main/web and 44444444 in main/db")
        .shows(DB, RolloutState::Blocked, "44444444 in main/db and 33333333 in main/web");
    assert!(hub.assigns_db(["db2", "db1", "db1"]));
    assert!(hub.roll_back().fails(WEB).advance(5).works(WEB).advance(10).assigns_db(["db2"; 3]));
}

#[test]
fn skipping_the_cluster_does_not_clear_one_of_two_commits() {
    let mut hub = Hub::new();
    let action = RolloutAction::Skip { cluster: "a".into() };
    fail_after_two_commits(&mut hub);
    let goal = hub.fleet.action_digest(&hub.fleet.bundles()[DB], &action);
    hub.operate(OperatorAction::Rollout { bundle: DB.into(), goal, action }).advance(10);
    hub.says_in("b", DB, Verdict::Passing).says_in("c", DB, Verdict::Passing).advance(60);
    assert!(hub.assigns(AT_CANARY) && hub.assigns_db(["db2"; 3]));
    hub.shows(WEB, RolloutState::Blocked, "33333333 in main/web and 44444444 in main/db");
}

/// The release of `web` is still starting when one of `db` arrives, and never becomes ready.
fn stall_after_two_commits(hub: &mut Hub) -> &mut Hub {
    hub.commit(3, "two").says(WEB, Verdict::Pending).advance(1).commit_db(4, "db2").works(DB).advance(60)
}

#[test]
fn start_that_misses_its_deadline_after_two_commits_holds_both() {
    let mut hub = linked();
    stall_after_two_commits(&mut hub)
        .shows(WEB, RolloutState::Blocked, "33333333 in main/web and 44444444 in main/db")
        .shows(DB, RolloutState::Blocked, "44444444 in main/db and 33333333 in main/web");
    assert!(hub.advance(60).assigns(AT_CANARY) && hub.assigns_db(["db2", "db1", "db1"]));
    assert!(hub.roll_back().advance(1).works(WEB).advance(10).assigns_db(["db2"; 3]));
}

#[test]
fn stalled_start_goes_on_after_a_fix_of_its_dependency() {
    let mut hub = linked();
    stall_after_two_commits(&mut hub).commit_db(5, "db3");
    assert!(hub.assigns_db(["db3", "db1", "db1"]));
    assert!(hub.works(DB).advance(1).works(WEB).advance(10).assigns(["two"; 3]));
}

#[test]
fn start_that_misses_its_deadline_alone_is_rolled_back() {
    let mut hub = linked();
    hub.commit_db(3, "db2").settle().advance(11).settle();
    assert!(hub.commit(4, "two").says(WEB, Verdict::Pending).advance(15).assigns(["one"; 3]));
}

#[test]
fn release_whose_wave_has_ended_is_no_suspect_for_a_later_one() {
    let mut hub = linked();
    hub.waves(TEN_MINUTES, APPROVAL, ROLLBACK).commit(3, "two").works(WEB).advance(10);
    hub.commit_db(4, "db2").works(DB).fails(WEB).advance(2).works(DB).advance(14);
    assert!(hub.assigns(AT_CANARY) && hub.assigns_db(["db1"; 3]));

    let mut hub = linked();
    hub.waves(TEN_MINUTES, APPROVAL, ROLLBACK).commit_db(3, "db2").works(DB).advance(10);
    hub.commit(4, "two").fails(WEB).advance(15).fails(WEB).advance(16).advance(16);
    assert!(hub.assigns(["one"; 3]) && hub.assigns_db(["db2", "db1", "db1"]));
}

#[test]
fn own_fault_is_rolled_back_beside_another_commit() {
    let mut hub = linked();
    hub.commit_db(3, "db2").works(DB).commit(4, "two");
    hub.report_with("a", WEB, (Sync::Applied, Health::Degraded), |report| {
        report.release.verdict = Some(Verdict::Failing);
        report.release.is_own_fault = true;
    });
    assert!(hub.advance(15).assigns(["one"; 3]));
    assert!(hub.works(WEB).advance(10).assigns_db(["db2"; 3]));
}

#[test]
fn dependent_goes_back_with_its_dependency_and_starts_again_with_the_fix() {
    let mut hub = linked();
    hub.commit_both(3).works(WEB).fails(DB).advance(14);
    assert!(hub.assigns(AT_CANARY));
    assert!(hub.advance(1).assigns(["one"; 3]) && hub.assigns_db(["db1"; 3]));
    hub.settle().shows(WEB, RolloutState::RolledBack, "together with main/db, because commit 33333333 changed both");
    assert!(hub.commit_db(4, "db3").assigns(AT_CANARY));
    // The fix and the first commit are one release.
    assert!(hub.works(DB).works(WEB).fails(WEB).advance(2).assigns(["one"; 3]) && hub.assigns_db(["db1"; 3]));
}

#[test]
fn failed_part_of_a_dependent_takes_the_dependency_back() {
    let mut hub = linked();
    hub.commit_both(3).works(DB).report("a", WEB, Sync::Failed, Health::Unknown);
    assert!(hub.assigns(["one"; 3]) && hub.assigns_db(["db1"; 3]));
    hub.settle().shows(DB, RolloutState::RolledBack, "failing in main/web, which the same commit changed");
    let db = rollout_summaries(&hub.fleet, &hub.replica).into_iter().find(|one| one.bundle == DB).unwrap();
    assert_eq!([db.message.cause(), db.message.place()], ["bad image", "a"]);
    assert!(hub.commit(4, "three").assigns_db(["db2", "db1", "db1"]));
}

#[test]
fn manual_rollback_takes_a_dependent_along_unless_that_undoes_its_own_releases() {
    for has_own_release in [false, true] {
        let mut hub = Hub::new();
        hub.with_db(Some([DB, WEB])).waves("", "", "").commit_both(3).settle();
        if has_own_release {
            hub.commit_db(4, "db3").settle();
        }
        assert!(hub.roll_back().settle().assigns_db([if has_own_release { "db3" } else { "db1" }; 3]));
        if has_own_release {
            hub.shows(WEB, RolloutState::RolledBack, "main/db keeps its part of commit 33333333");
        }
    }
}

#[test]
fn separate_commits_do_not_wait_for_each_other() {
    let mut hub = linked();
    hub.waves("", APPROVAL, "").commit_db(3, "db2").works(DB).commit(4, "two").works(WEB);
    assert!(hub.act(RolloutAction::Approve { wave: 1 }).assigns(["two"; 3]));
}

#[test]
fn neighbour_holds_only_if_it_breaks_where_the_release_arrived() {
    let mut hub = Hub::new();
    break_a_neighbour(&mut hub).shows(WEB, RolloutState::Blocked, "bundle main/db worked before this release");
    hub.says_in("b", DB, Verdict::Failing).advance(10).shows(WEB, RolloutState::AwaitingApproval, "");
}

#[test]
fn failed_hook_fails_at_once_and_can_forbid_the_rollback() {
    for pauses in [false, true] {
        let mut hub = linked();
        hub.waves("", "", &format!(r#"{ROLLBACK}, "pauseAfterHooks": {pauses}"#)).commit(3, "two");
        hub.report_with("a", WEB, (Sync::Applying, Health::Degraded), |report| {
            report.release.verdict = Some(Verdict::Failing);
            report.release.has_failed_hook = true;
            report.release.has_unreverted_hook = true;
        });
        assert!(hub.assigns(if pauses { AT_CANARY } else { ["one"; 3] }));
        if pauses {
            assert!(hub.shows(WEB, RolloutState::Failed, "pauseAfterHooks").roll_back().assigns(["one"; 3]));
        }
    }
}

#[test]
fn failure_keeps_its_cause_while_the_leaders_copy_of_the_reports_is_behind() {
    for (sync, has_copy) in [(Sync::Applying, true), (Sync::Applying, false), (Sync::Failed, true)] {
        let mut hub = linked();
        hub.waves("", "", "").commit(3, "two").says(WEB, Verdict::Pending);
        let key = ("a".to_owned(), WEB.to_owned());
        let mut report = Report { sync, health: Health::Degraded, ..(*hub.replica.reports[&key]).clone() };
        report.problems[0].message = "exited with code 3".into();
        report.release.verdict = Some(Verdict::Failing);
        report.release.has_failed_hook = sync != Sync::Failed;
        if !has_copy {
            hub.replica.reports.remove(&key);
        }
        hub.queue.report("a".into(), hub.fleet.clusters()["a"].session_id(), report);
        hub.advance(0).shows(WEB, RolloutState::Failed, "exited with code 3");
    }
}

#[test]
fn power_cut_before_the_release_has_started_is_no_evidence() {
    for has_reported in [false, true] {
        let mut hub = linked();
        hub.commit(3, "two");
        if has_reported {
            hub.says(WEB, Verdict::Pending);
        }
        assert!(hub.offline(&["a"]).advance(600).shows(WEB, RolloutState::Running, "went offline").assigns(AT_CANARY));
        assert!(hub.offline(&[]).works(WEB).advance(10).assigns(["two"; 3]));
    }
}

#[test]
fn fix_for_the_dependency_restarts_the_part_that_failed_with_it() {
    let mut hub = linked();
    hub.commit_both(3).works(DB).fails(WEB).advance(15).settle();
    assert!(hub.assigns(["one"; 3]) && hub.assigns_db(["db1"; 3]));
    assert!(hub.commit_db(4, "db3").assigns(AT_CANARY));
}

#[test]
fn fix_for_either_part_restarts_both_under_any_policy() {
    let fixes: [Scenario; 3] =
        [|hub| hub.commit(4, "three"), |hub| hub.commit(4, "one"), |hub| hub.commit_db(4, "db3")];
    for (fix, policy) in fixes.into_iter().flat_map(|fix| [(fix, ROLLBACK), (fix, "")]) {
        let mut hub = linked();
        hub.waves(TEN_MINUTES, "", policy).commit_both(3).works(DB).fails(WEB).advance(15);
        if !policy.is_empty() {
            assert!(hub.settle().assigns(["one"; 3]) && hub.assigns_db(["db1"; 3]));
        }
        fix(&mut hub).settle().advance(10).settle().advance(10).settle();
        let (web, db) = (hub.bundles[WEB], hub.bundles[DB]);
        assert!(hub.assigns([web; 3]) && hub.assigns_db([db; 3]), "{web} and {db} with {policy:?}");
    }
}

#[test]
fn fix_for_the_dependent_restarts_no_dependency_that_failed_itself_or_was_aborted() {
    let mut hub = linked();
    hub.commit_both(3).fails(DB).fails(WEB).advance(16).settle();
    assert!(hub.commit(4, "three").settle().advance(10).assigns_db(["db1"; 3]));

    let mut hub = linked();
    hub.waves(TEN_MINUTES, "", "").commit_both(3).works(DB).fails(WEB).advance(15);
    let goal = hub.fleet.action_digest(&hub.fleet.bundles()[DB], &RolloutAction::Abort);
    hub.operate(OperatorAction::Rollout { bundle: DB.into(), goal, action: RolloutAction::Abort });
    assert!(hub.commit(4, "three").settle().advance(10).settle().assigns_db(["db2", "db1", "db1"]));
}

/// Both parts have passed the canary, and only `web` is approved.
fn approve_the_dependent(hub: &mut Hub) -> &mut Hub {
    hub.waves(TEN_MINUTES, APPROVAL, ROLLBACK).commit_both(3).works(DB).works(WEB).advance(10);
    let approval = RolloutAction::Approve { wave: 1 };
    assert!(action_warning(&hub.fleet, DB, &approval).unwrap().contains("`drover rollout approve main/web`"));
    hub.act(approval)
}

#[test]
fn revert_of_the_other_part_is_tested_before_the_dependent_goes_on() {
    for (verdict, assigned) in [(Verdict::Passing, ["two"; 3]), (Verdict::Failing, AT_CANARY)] {
        let mut hub = linked();
        assert!(approve_the_dependent(&mut hub).commit_db(4, "db1").works(DB).assigns(AT_CANARY));
        assert!(hub.says(WEB, verdict).advance(10).works(DB).works(WEB).assigns(assigned));
    }
}

fn without_c() -> Hub {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.commit(1, "one").settle();
    hub
}

#[test]
fn new_cluster_gets_no_half_of_a_commit() {
    let mut hub = without_c();
    approve_the_dependent(hub.with_db(Some([WEB, DB]))).overrides.clear();
    assert!(hub.publish(4).settle().assigns(AT_CANARY));
}

#[test]
fn cluster_that_joined_after_the_commit_goes_back_in_both_bundles() {
    let mut hub = without_c();
    hub.with_db(Some([DB, WEB])).waves("", "", "").commit_both(3).settle().overrides.clear();
    assert!(hub.publish(4).settle().roll_back().settle().assigns(["one"; 3]) && hub.assigns_db(["db1"; 3]));
}

#[test]
fn remaining_suspect_fails_if_the_rollback_of_the_other_does_not_help() {
    let mut hub = Hub::new();
    assert!(
        fail_after_two_commits(&mut hub).roll_back().says(WEB, Verdict::Pending).advance(15).assigns_db(["db1"; 3])
    );
}

#[test]
fn rollback_names_a_dependent_that_breaks_after_it() {
    let mut hub = Hub::new();
    hub.with_db(Some([DB, WEB])).waves("", "", "").commit(3, "two").settle().roll_back().settle().fails(DB);
    hub.shows(WEB, RolloutState::RolledBack, "main/db worked before the rollback, and is failing in a");
}

#[test]
fn broken_sibling_holds_a_release_and_keeps_its_own_rollback() {
    for has_own_release in [false, true] {
        let mut hub = Hub::new();
        hub.content("gateway", &["gateway"]);
        hub.bundles.insert("main/gateway", "gateway");
        hub.dependencies.push(["main/gateway", WEB]);
        hub.with_db(Some(["main/gateway", DB])).commit(3, "two").works(WEB);
        if has_own_release {
            hub.commit_db(4, "db2");
        }
        hub.fails(DB).shows(WEB, RolloutState::Blocked, "bundle main/db worked before this release");
        assert!(hub.advance(15).assigns(AT_CANARY) && hub.assigns_db(["db1"; 3]));
        assert!(hub.works(DB).advance(10).assigns(["two"; 3]));
    }
}

#[test]
fn upgrade_records_dependencies_without_a_rollout() {
    let mut hub = Hub::new();
    hub.with_db(Some([WEB, DB])).waves("", "", "").commit(3, "two").settle();
    let before = hub.upgrade_from(include_bytes!("snapshots/level-10-dependency")).fleet.bundles()[WEB].clone();
    assert!(before.declaration.depends_on().is_empty());
    hub.publish(3);
    let after = &hub.fleet.bundles()[WEB];
    assert_eq!(after.declaration.depends_on(), [DB]);
    assert_eq!((&after.rollout, after.past.rollouts()), (&before.rollout, before.past.rollouts()));
}

#[test]
fn release_that_fails_in_a_passed_wave_goes_no_further_whatever_excuses_it() {
    let dependency_fails: fn(&mut Hub) -> &mut Hub = |hub| hub.fails(DB).fails(WEB);
    // A spoke reports no failure while a dependency is down.
    let spoke_excuses: fn(&mut Hub) -> &mut Hub = |hub| hub.fails(DB).says(WEB, Verdict::Pending);
    let dependency_is_updated: fn(&mut Hub) -> &mut Hub =
        |hub| hub.waves(TEN_MINUTES, APPROVAL, ROLLBACK).commit_db(4, "db2").says(DB, Verdict::Pending).fails(WEB);
    for trouble in [dependency_fails, spoke_excuses, dependency_is_updated] {
        let mut hub = linked();
        hub.waves(TEN_MINUTES, APPROVAL, ROLLBACK).commit(3, "two").works(WEB).advance(10);
        trouble(&mut hub).act(RolloutAction::Approve { wave: 1 }).advance(1);
        assert!(hub.assigns(AT_CANARY));
        assert!(hub.works(DB).works(WEB).advance(1).assigns(["two"; 3]));
    }
}
