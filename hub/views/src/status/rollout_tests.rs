//! Tests of what lists and details say about rollouts, with the real leader.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_core::state::command::RolloutAction;
use proto_model::{Health, Sync};

use super::rollout::{RolloutView, WaveState, rollout_within, rollouts};
use super::rollout_state::{Phase, RolloutState};
use super::rollout_summary::{RolloutSummary, rollout_summary};
use super::stages::{Eligibility, stage};
use crate::simulate::test_hub::{TestHub, WEB};

const CANARY: &str = r#"{"name": "canary", "selector": {"matchLabels": {"site": "a"}}, "soak": "1m"}"#;
const REJECTED: (Sync, Health) = (Sync::Failed, Health::Unknown);
const PROD: &str = "main/prod";

/// The first release has finished. `a` is the canary, and `rest` has these fields.
fn started(rest: &str, policy: &str) -> TestHub {
    let mut hub = TestHub::new();
    hub.declare(WEB, "abc", &format!(r#"{{"waves": [{CANARY}, {{"name": "rest"{rest}}}]{policy}}}"#));
    hub.commit();
    hub.apply().pass(60);
    if rest.contains("approval") {
        hub.command(WEB, approve(None));
    }
    hub.apply().pass(600);
    assert_eq!(summary(&hub, WEB).state, RolloutState::Succeeded);
    hub
}

fn approve(commit: Option<&str>) -> RolloutAction {
    RolloutAction::Approve { commit: commit.map(str::to_owned), wave: None }
}

fn summary(hub: &TestHub, bundle: &str) -> RolloutSummary {
    rollout_summary(&hub.hub.fleet, &hub.hub.status, bundle).unwrap()
}

fn view(hub: &TestHub) -> RolloutView {
    rollouts(&hub.hub.fleet, &hub.hub.status, &[WEB.into()]).pop().unwrap()
}

fn wave_states(hub: &TestHub) -> Vec<WaveState> {
    view(hub).waves.iter().map(|wave| wave.state).collect()
}

#[track_caller]
fn expect(hub: &TestHub, state: RolloutState, text: &str) -> RolloutSummary {
    let summary = summary(hub, WEB);
    assert!(summary.state == state && summary.message.contains(text), "{:?}: {}", summary.state, summary.message);
    summary
}

#[test]
fn rollout_runs_soaks_and_waits_for_its_approval() {
    let mut hub = started(r#", "approval": "required""#, "");
    let commit = hub.push("2");
    assert_eq!(expect(&hub, RolloutState::Running, r#"wave "canary" is running"#).number, 2);
    assert!(view(&hub).waves[0].in_flight == 1 && view(&hub).waves[1].needs_approval);
    hub.apply().pass(20);
    expect(&hub, RolloutState::Running, "is soaking for 1m");
    assert_eq!(view(&hub).waves[0].soak_remaining_millis, 40_000);
    hub.pass(40);
    let waiting = expect(&hub, RolloutState::AwaitingApproval, r#"wave "rest" is waiting for approval"#);
    assert_eq!(waiting.message.command(), format!("drover rollout approve main/web --commit {commit:.10}"));
    assert_eq!((waiting.healthy_clusters, waiting.clusters), (1, 3));
    assert_eq!(wave_states(&hub), [WaveState::Done, WaveState::AwaitingApproval]);
    hub.command(WEB, approve(None)).apply();
    assert_eq!(expect(&hub, RolloutState::Succeeded, "").healthy_clusters, 3);
    assert!(view(&hub).waves[1].approved.is_some());
}

#[test]
fn older_release_in_a_later_wave_is_listed_until_a_newer_one_waits_there() {
    let mut hub = started(r#", "approval": "required""#, "");
    let older = hub.push("2");
    hub.apply().pass(60).push("3");
    let earlier = expect(&hub, RolloutState::Running, "canary").earlier;
    assert_eq!(
        Vec::from_iter(earlier.iter().map(|one| (&one.commit, one.state))),
        [(&older, RolloutState::AwaitingApproval)]
    );
    hub.apply().pass(60);
    assert!(expect(&hub, RolloutState::AwaitingApproval, "rest").earlier[0].is_replaced);
    hub.command(WEB, approve(Some(&older)));
    assert_eq!(summary(&hub, WEB).earlier[0].state, RolloutState::Running);
}

#[test]
fn release_behind_an_overtaking_one_is_queued() {
    let mut hub = started("", "");
    hub.push("2");
    let second = hub.push("3");
    hub.push("4");
    let queued = expect(&hub, RolloutState::Running, &format!("finishes commit {second:.8} first"));
    assert!(queued.message.command().contains("supersede") && view(&hub).has_queued_goal);
    hub.command(WEB, RolloutAction::Supersede);
    assert!(!view(&hub).has_queued_goal);
}

#[test]
fn failed_wave_names_its_clusters_and_their_recovery() {
    let mut hub = started("", "");
    let commit = hub.push("2");
    hub.report("a", WEB, REJECTED);
    let failed = expect(&hub, RolloutState::Failed, r#"wave "canary" failed"#);
    assert_eq!((failed.failed_commit(), failed.failed_clusters, &*failed.wave), (&*commit, 1, "canary"));
    assert_eq!(wave_states(&hub), [WaveState::Failed, WaveState::Pending]);
    hub.report("a", WEB, (Sync::Applied, Health::Healthy));
    assert_eq!(expect(&hub, RolloutState::Failed, "healthy again").failed_clusters, 0);
    assert!(view(&hub).waves[0].problems[0].has_recovered);
}

#[test]
fn automatic_rollback_is_shown_until_git_has_a_fix() {
    let mut hub = started("", r#", "onFailure": "rollback""#);
    let good = summary(&hub, WEB).commit;
    let bad = hub.push("2");
    hub.report("a", WEB, REJECTED);
    expect(&hub, RolloutState::RollingBack, "not rolled back: a (updating)");
    assert_eq!(view(&hub).phase, Phase::Running);
    hub.apply();
    let back = expect(&hub, RolloutState::RolledBack, "push a fix or run `drover rollout retry main/web`");
    assert_eq!((&back.commit, back.failed_commit(), back.restored_clusters), (&good, &*bad, Some(3)));
    assert!(view(&hub).is_rollback && view(&hub).phase == Phase::Done && back.failed_clusters == 0);
    hub.push("3");
    expect(&hub, RolloutState::Running, "canary");
}

#[test]
fn first_release_has_nothing_to_roll_back_to() {
    let mut hub = TestHub::new();
    hub.declare(WEB, "a", r#"{"waves": [{}], "onFailure": "rollback"}"#);
    hub.commit();
    hub.report("a", WEB, REJECTED);
    assert_eq!(expect(&hub, RolloutState::Failed, "no cluster has an earlier release").failed_clusters, 1);
    assert!(!view(&hub).is_rollback && view(&hub).phase == Phase::Failed && view(&hub).number == 1);
}

#[test]
fn renamed_bundle_has_succeeded_without_a_rollout() {
    let mut hub = started("", "");
    let mut renamed = hub.goals.bundles.remove(WEB).unwrap();
    renamed.replaces = [WEB.to_owned()].into();
    hub.goals.bundles.insert(PROD.into(), renamed);
    hub.commit();
    let summary = summary(&hub, PROD);
    assert_eq!((summary.state, summary.number, summary.healthy_clusters), (RolloutState::Succeeded, 1, 3));
}

#[test]
fn first_group_with_clusters_shows_the_approval_of_its_wave() {
    let mut hub = started(r#", "groupBy": "site", "approval": "required""#, "");
    hub.push("2");
    hub.apply().pass(60);
    let waves = view(&hub).waves;
    let waiting = Vec::from_iter(waves.iter().map(|wave| (&*wave.title, wave.state == WaveState::AwaitingApproval)));
    assert_eq!(waiting, [("canary", false), ("rest, b", true), ("rest, c", false)]);
}

#[test]
fn manual_rollback_names_absent_clusters_and_the_commit_that_waits() {
    let mut hub = started("", "");
    hub.push("2");
    hub.apply().pass(60).apply().set_offline("c").command(WEB, RolloutAction::RollBack { to: None }).apply();
    expect(&hub, RolloutState::RollingBack, "not rolled back: c (offline)");
    hub.set_offline("").apply();
    expect(&hub, RolloutState::RolledBack, "pinned to release");
    let unrelated = hub.push("2+1");
    expect(&hub, RolloutState::RolledBack, &format!("commit {unrelated:.8} does not revert it"));
    assert!(view(&hub).pinned_by.is_some() && view(&hub).has_queued_goal);
    hub.push("1");
    hub.apply().pass(60).apply();
    expect(&hub, RolloutState::Succeeded, "");
}

#[test]
fn unrelated_commit_says_why_it_needs_an_approval() {
    let mut hub = started("", "");
    let failed = hub.push("2");
    hub.apply().pass(60).report("b", WEB, REJECTED).push("2+1");
    assert_eq!(summary(&hub, WEB).earlier[0].state, RolloutState::Failed);
    hub.apply().pass(60);
    expect(&hub, RolloutState::AwaitingApproval, &format!("because commit {failed:.8} failed here"));
}

#[test]
fn wave_whose_clusters_are_away_is_blocked_and_a_later_one_leaves_them() {
    let mut hub = started("", "");
    hub.set_offline("a").push("2");
    assert_eq!(expect(&hub, RolloutState::Blocked, "is waiting for a, which is offline").awaited_clusters, ["a"]);
    assert!(view(&hub).waves[0].problems[0].is_awaited);
    hub.set_offline("c").apply().pass(60).apply();
    expect(&hub, RolloutState::Incomplete, "1 cluster offline");
}

#[test]
fn pause_outlasts_a_commit_and_an_abort_names_its_operator() {
    let mut hub = started("", "");
    hub.push("2");
    hub.command(WEB, RolloutAction::Pause).push("3");
    expect(&hub, RolloutState::Paused, "paused by simulation");
    hub.command(WEB, RolloutAction::Abort);
    expect(&hub, RolloutState::Aborted, "aborted by simulation");
}

#[test]
fn partial_scope_learns_nothing_of_other_clusters() {
    let mut hub = started("", "");
    hub.push("2");
    hub.report("a", WEB, REJECTED);
    let (fleet, covered) = (&hub.hub.fleet, hub.hub.numbers(&["b".to_owned()]));
    let own = summary(&hub, WEB).within(fleet, &covered).unwrap();
    assert!(own.message.contains("outside your scope") && own.wave.is_empty() && own.failed_clusters == 0, "{own:?}");
    let waves = rollout_within(fleet, &hub.hub.status, WEB, &covered).unwrap().waves;
    assert_eq!(Vec::from_iter(waves.iter().map(|wave| (&*wave.title, wave.clusters))), [("rest", 1)]);
}

#[test]
fn stage_lists_waiting_older_and_withdrawn_commits() {
    let mut hub = TestHub::new();
    hub.declare(WEB, "a", r#"{"waves": [{"soak": "0s"}]}"#);
    hub.declare(PROD, "bc", r#"{"waves": [{"approval": "required"}]}"#).promoted_from = Some(WEB.into());
    hub.commit();
    assert_eq!(summary(&hub, PROD).message, "waiting for the first promotion from main/web");
    hub.apply().command(PROD, approve(None)).apply();
    let [second, third, fourth] = ["2", "3", "4"].map(|tag| hub.apply().edit(PROD, tag).push(tag));
    let candidates = |hub: &TestHub| {
        Vec::from_iter(stage(&hub.hub.fleet, PROD).unwrap().candidates.into_iter().map(|one| (one.commit, one.state)))
    };
    assert_eq!(stage(&hub.hub.fleet, PROD).unwrap().commit, Some(third));
    assert_eq!(candidates(&hub), [(fourth.clone(), Eligibility::Waiting), (second.clone(), Eligibility::Eligible)]);
    hub.command(WEB, RolloutAction::RollBack { to: Some(second) });
    assert_eq!(candidates(&hub)[0], (fourth, Eligibility::RolledBack));
    assert!(summary(&hub, PROD).message.contains("was rolled back in main/web"));
}
