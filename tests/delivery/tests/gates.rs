//! Approvals, windows, freezes, pauses and metric gates.

use hub_delivery::facts::Pull;
use hub_delivery::{Refusal, Verb};
use hub_releases::facts::Metrics;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, HOUR, MINUTE};

use crate::fixtures::{APPROVAL, ROLLS_BACK, web, web_with_rest};

const APPROVE: Verb = Verb::Approve { commit: None, wave: None };
const AT_NOON: &str = "[{schedule: '0 12 * * *', duration: 1h, timezone: UTC}]";

#[test]
fn an_approval_names_one_release_and_outlasts_newer_commits() {
    let mut fleet = web_with_rest("", APPROVAL);
    assert_eq!(fleet.refusal("web", &APPROVE), Some(Refusal::NothingToApprove));
    let reviewed = fleet.image("web", "2").push().settle().head();
    fleet.image("web", "3").push().settle();
    fleet.command("web", &Verb::Approve { commit: Some(reviewed[..8].into()), wave: None }).settle();
    assert_eq!(fleet.tags("web"), "3 2 2");
    assert_eq!(fleet.approve("web").settle().tags("web"), "3 3 3");
}

#[test]
fn an_approval_can_name_a_later_commit_that_changed_nothing_in_the_bundle() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.image("web", "2").push().settle();
    let commit = Some(fleet.write("README.md", "The fleet").push().head());
    assert_eq!(fleet.command("web", &Verb::Approve { commit, wave: None }).settle().tags("web"), "2 2 2");
}

#[test]
fn two_people_of_the_group_must_approve() {
    let mut fleet = web_with_rest("", "approval: {count: 2, groups: [release]}");
    fleet.image("web", "2").push().settle();
    for group in [None, Some("support")] {
        assert!(matches!(fleet.command_as("eve", group, "web", &APPROVE), Err(Refusal::NotAnApprover(_))));
    }
    fleet.command_as("ann", Some("release"), "web", &APPROVE).unwrap();
    assert!(matches!(fleet.command_as("ann", Some("release"), "web", &APPROVE), Err(Refusal::AlreadyApproved(_))));
    assert_eq!(fleet.settle().tags("web"), "2 1 1");
    fleet.command_as("bob", Some("release"), "web", &APPROVE).unwrap();
    assert_eq!(fleet.settle().tags("web"), "2 2 2");
}

#[test]
fn a_wave_without_clusters_needs_its_approval() {
    let mut fleet = web("");
    fleet.policy("default", "waves: [{name: lab, selector: {matchLabels: {ring: lab}}, approval: required}, {}]");
    assert_eq!(fleet.image("web", "2").push().settle().tags("web"), "1 1 1");
    assert_eq!(fleet.approve("web").settle().tags("web"), "2 2 2");
}

#[test]
fn a_wave_waits_for_its_window_and_a_rollback_does_not() {
    let mut fleet = web_with_rest("", &format!("windows: {AT_NOON}"));
    fleet.image("web", "2").push().run(3 * HOUR);
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("2 1 1", Some(Hold::Window)));
    assert_eq!(fleet.run(2 * HOUR).tags("web"), "2 2 2");
    assert_eq!(fleet.roll_back("web").run(MINUTE).tags("web"), "1 1 1");
}

#[test]
fn each_cluster_waits_for_its_own_window() {
    let mut fleet = web_with_rest("", "windows: cluster");
    fleet.cluster_with("a", "", &format!("maintenance: {AT_NOON}"));
    fleet.cluster_with("b", "", &format!("maintenance: {}", AT_NOON.replace("12", "14")));
    assert_eq!(fleet.image("web", "2").push().run(4 * HOUR).tags("web"), "2 2 1");
    assert_eq!(fleet.run(2 * HOUR).tags("web"), "2 2 2");
}

#[test]
fn a_freeze_holds_updates_and_first_installations_of_all_but_exempt_bundles() {
    let mut fleet = web("");
    fleet.freeze(&["b"], &["prices"]).image("web", "2");
    fleet.bundle("db", "").image("db", "1").bundle("prices", "").image("prices", "1").push().settle();
    assert_eq!([fleet.tags("web"), fleet.tags("db"), fleet.tags("prices")], ["2 2 1", "1 1 -", "1 1 1"]);
    assert_eq!(fleet.hold("web", "b"), Some(Hold::Frozen));
    fleet.freeze(&[], &[]).settle();
    assert_eq!([fleet.tags("web"), fleet.tags("db")], ["2 2 2", "1 1 1"]);
    assert_eq!(fleet.freeze(&["b"], &[]).roll_back("web").run(MINUTE).tags("web"), "1 1 1");
}

#[test]
fn expedite_skips_the_soak_but_passes_a_freeze_only_when_told_to() {
    let mut fleet = web("");
    fleet.freeze(&["b"], &[]).image("web", "2").push();
    assert_eq!(fleet.command("web", &Verb::Expedite { passes_freezes: false }).run(MINUTE).tags("web"), "2 2 1");
    assert_eq!(fleet.command("web", &Verb::Expedite { passes_freezes: true }).run(MINUTE).tags("web"), "2 2 2");
    assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "3 3 2");
}

#[test]
fn a_pause_lasts_whatever_is_pushed() {
    let mut fleet = web("");
    fleet.image("web", "2").push().command("web", &Verb::Pause).settle().image("web", "3").push().settle();
    assert_eq!(fleet.tags("web"), "2 1 1");
    assert_eq!(fleet.command("web", &Verb::Resume).settle().tags("web"), "3 3 3");
}

/// Its canary has a metric gate.
fn measured_web() -> Fleet {
    let mut fleet = web("");
    let canary = "selector: {matchLabels: {ring: canary}}, soak: 5m, metrics: [{name: errors, query: up, max: 1}]";
    let server = "prometheus: {url: 'https://prometheus.example.com'}";
    fleet.policy("default", &format!("waves: [{{name: canary, {canary}}}, {{}}], {server}, {ROLLS_BACK}"));
    fleet
}

#[test]
fn a_metric_gate_holds_without_data_and_fails_a_healthy_release() {
    let mut fleet = measured_web();
    assert_eq!(fleet.image("web", "2").push().settle().tags("web"), "2 1 1");
    assert_eq!(fleet.report_metrics(Metrics::Good).settle().tags("web"), "2 1 1", "the soak's end is not measured yet");
    assert_eq!(fleet.report_metrics(Metrics::Good).settle().tags("web"), "2 2 2");
    fleet.image("web", "3").push().run(MINUTE).report_metrics(Metrics::Bad).settle();
    assert_eq!(fleet.histories("web"), "1,2,3,2 1,2 1,2");
}

#[test]
fn a_restored_hub_measures_the_canary_that_already_runs_the_head() {
    let mut fleet = measured_web();
    let backup = fleet.image("web", "2").push().run(MINUTE).log().backup();
    assert_eq!(fleet.restore(&backup).resume_hub().command("web", &Verb::Resume).settle().tags("web"), "2 1 1");
    assert_eq!(fleet.report_metrics(Metrics::Good).settle().tags("web"), "2 1 1", "the soak's end is not measured yet");
    assert_eq!(fleet.report_metrics(Metrics::Good).settle().tags("web"), "2 2 2");
}

#[test]
fn clusters_pull_once_the_canary_has_passed_and_are_updated_when_they_are_done() {
    let mut fleet = web_with_rest("", &format!("prepull: true, {APPROVAL}"));
    assert_eq!(fleet.image("web", "2").push().run(MINUTE).pulling(), "");
    assert_eq!(fleet.settle().pulling(), "a b");
    assert_eq!(fleet.record_pull("a", Pull::Ready).approve("web").settle().tags("web"), "2 2 1");
    assert_eq!(fleet.record_pull("b", Pull::Ready).settle().tags("web"), "2 2 2");
    assert_eq!(fleet.pulling(), "");
    assert_eq!(fleet.roll_back("web").run(MINUTE).tags("web"), "1 1 1");
}

#[test]
fn with_prepull_after_approval_nothing_is_pulled_before_it() {
    let mut fleet = web_with_rest("", &format!("prepull: true, prepullAfterApproval: true, {APPROVAL}"));
    assert_eq!(fleet.image("web", "2").push().settle().pulling(), "");
    assert_eq!(fleet.approve("web").pulling(), "a b");
}
