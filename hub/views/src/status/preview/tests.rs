//! Tests previews, and the results and refusals of actions, with the real leader.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_core::decisions::{self, operator};
use hub_core::state::CommandResult;
use hub_core::state::command::{OperatorAction, OperatorRequest};
use proto_model::{Health, Sync};

use super::*;
use crate::simulate::test_hub::{AT_ONCE, TestHub, WEB};

const APPROVE: RolloutAction = RolloutAction::Approve { commit: None, wave: None };
const ROLL_BACK: RolloutAction = RolloutAction::RollBack { to: None };
const GATED: &str = r#"{"waves": [{"name": "canary", "selector": {"matchLabels": {"site": "a"}}, "soak": "0s"},
    {"name": "rest", "approval": "required"}]}"#;

/// All clusters run tag 1, and the next commit has the policy.
fn start(policy: &str) -> (TestHub, String) {
    let mut hub = TestHub::new();
    hub.declare(WEB, "abc", AT_ONCE);
    let first = hub.commit();
    hub.apply().declare(WEB, "abc", policy);
    (hub, first)
}

fn release(hub: &mut TestHub, tags: &str) -> String {
    let commit = hub.push(tags);
    hub.apply();
    commit
}

fn show(hub: &TestHub, subject: Subject<'_>) -> Result<Preview, String> {
    preview(&Context::new(&hub.hub.fleet, &hub.hub.status), WEB, subject, None)
}

fn changed(hub: &TestHub, preview: &Preview) -> String {
    let clusters = Clusters::from_iter(preview.transitions.iter().map(|transition| transition.cluster));
    clusters.iter().map(|cluster| hub.hub.fleet.names()[&cluster].as_str()).collect()
}

/// The code of the result, or the refusal.
fn answer(hub: &TestHub, goal: Option<Digest>, action: RolloutAction) -> String {
    let cx = Context::new(&hub.hub.fleet, &hub.hub.status);
    let action = OperatorAction::Rollout { bundle: WEB.into(), goal, action };
    let (request, actor, reason) = ("1".into(), "admin".into(), "test".into());
    let request = OperatorRequest { request, actor, reason, groups: Vec::new(), action, answer: None };
    let (_, answer) = decisions::preview(cx.fleet, cx.library(), &cx.inputs, |turn| operator::decide(turn, &request));
    answer.unwrap().map_or_else(|refused| refused.to_string(), |stored| CommandResult::decode(&stored).code.into())
}

#[track_caller]
fn expect(hub: &TestHub, action: RolloutAction, text: &str) {
    let answer = answer(hub, None, action);
    assert!(answer.contains(text), "{answer}");
}

#[test]
fn a_rollout_shows_the_changes_that_it_has_made_and_an_approval_only_those_that_it_releases() {
    let (mut hub, first) = start(GATED);
    let second = release(&mut hub, "2");
    let rollout = show(&hub, Subject::CurrentRollout).unwrap();
    assert_eq!((changed(&hub, &rollout), &rollout.commit, rollout.bases), ("abc".into(), &second, vec![first]));
    hub.set_offline("c");
    let approval = show(&hub, Subject::Approval { commit: None, wave: None }).unwrap();
    assert_eq!((changed(&hub, &approval), approval.wave, approval.released.len()), ("bc".into(), Some(1), 1));
    assert_eq!(approval.unreached.clusters[0].message, "offline");
}

#[test]
fn only_an_approval_outlasts_a_newer_commit() {
    let (mut hub, _) = start(GATED);
    let second = release(&mut hub, "2");
    let goal = hub.hub.fleet.delivery().goal(WEB);
    release(&mut hub, "3");
    assert!(answer(&hub, goal, RolloutAction::Abort).contains("has changed since it was shown"));
    assert_eq!(answer(&hub, goal, APPROVE), "WaveApproved");
    let older = show(&hub, Subject::Approval { commit: Some(&second), wave: None }).unwrap();
    assert!(Some(older.goal) == goal && older.notes.iter().any(|note| note.contains("not part of this approval")));
    hub.command(WEB, APPROVE);
    assert!(answer(&hub, goal, APPROVE).contains("no wave of main/web is waiting"));
}

#[test]
fn a_rollback_shows_each_clusters_way_back_whatever_holds_it() {
    let (mut hub, first) = start(GATED);
    let second = release(&mut hub, "2");
    release(&mut hub, "3");
    hub.command(WEB, APPROVE).apply().set_offline("c");
    let planned = show(&hub, Subject::Rollback { to: None }).unwrap();
    assert_eq!((changed(&hub, &planned), &planned.commit, &planned.oldest_commit), ("abc".into(), &second, &first));
    assert!(
        planned.notes[0].contains("never cleared for, b, c") && planned.unreached.clusters.len() == 1,
        "{planned:?}"
    );
    hub.command(WEB, ROLL_BACK).apply();
    let running = show(&hub, Subject::CurrentRollout).unwrap();
    assert!(running.is_rollback && changed(&hub, &running) == "abc" && running.bases == planned.bases, "{running:?}");
}

#[test]
fn a_repeated_rollback_goes_no_further_back() {
    let (mut hub, first) = start(AT_ONCE);
    release(&mut hub, "2");
    let third = release(&mut hub, "3");
    hub.command(WEB, ROLL_BACK).apply();
    expect(&hub, RolloutAction::Unpin, "UnpinnedButBlocked");
    release(&mut hub, "4");
    expect(&hub, ROLL_BACK, "AlreadyPinned");
    expect(&hub, RolloutAction::RollBack { to: Some(third) }, "no cluster returns to it");
    expect(&hub, RolloutAction::RollBack { to: Some(first) }, "RollingBack");
    expect(&hub, RolloutAction::RollBack { to: Some("1".into()) }, "RollingBack");
    expect(&hub, RolloutAction::Unpin, "Unpinned");
    release(&mut hub, "2");
    expect(&hub, RolloutAction::Unpin, "is not pinned");
}

#[test]
fn a_rollback_after_an_automatic_one_pins_the_restored_release() {
    let (mut hub, _) = start(r#"{"waves": [{"name": "all"}], "onFailure": "rollback"}"#);
    let second = release(&mut hub, "2");
    hub.push("bad");
    hub.report("a", WEB, (Sync::Failed, Health::Degraded)).apply();
    assert_eq!(show(&hub, Subject::Rollback { to: None }).unwrap().commit, second);
}

#[test]
fn an_action_without_an_effect_is_refused() {
    let (mut hub, _) = start(GATED);
    expect(&hub, RolloutAction::Expedite, "already finished");
    hub.push("bad");
    expect(&hub, RolloutAction::Retry { cluster: None }, "no failed clusters");
    expect(&hub, RolloutAction::Supersede, "no newer release");
    hub.report("a", WEB, (Sync::Failed, Health::Degraded));
    expect(&hub, APPROVE, "has failed");
    expect(&hub, RolloutAction::Expedite, "has failed");
    expect(&hub, RolloutAction::Retry { cluster: Some("b".into()) }, "neither failed nor been skipped");
    expect(&hub, RolloutAction::Retry { cluster: Some("a".into()) }, "ClustersRetried");
    hub.command(WEB, RolloutAction::Abort);
    expect(&hub, RolloutAction::Abort, "was aborted");
    expect(&hub, RolloutAction::Retry { cluster: None }, "RolloutRestarted");
}
