//! Tests the answer of `drover wait` with the real leader and release rules.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_core::publish::EarlierHead;
use hub_core::state::command::{Publish, RolloutAction};
use hub_desired::goal::UnrenderedGap;
use hub_desired::source::catalog::{Allowance, Defect, DefectReason, Guard};
use proto_model::{Health, Sync};

use super::commit::CommitState::{Failed, InProgress, Succeeded, Unknown};
use super::commit::{CommitQuery, CommitQueryError, CommitState, CommitStatus, HeadDefects, commit_status};
use crate::simulate::test_hub::{AT_ONCE, TestHub, WEB};

const APPROVE: RolloutAction = RolloutAction::Approve { commit: None, wave: None };
const REJECTED: (Sync, Health) = (Sync::Failed, Health::Degraded);
const PROD: &str = "main/prod";

/// Cluster `a` is the canary, and soaks for a minute.
fn careful(more: &str, rest: &str) -> String {
    let canary = r#"{"name": "canary", "selector": {"matchLabels": {"site": "a"}}, "soak": "1m"}"#;
    format!(r#"{{"waves": [{canary}, {{"name": "rest"{rest}}}]{more}}}"#)
}

/// All clusters run tag 1, and the next commit has the policy.
fn start(policy: &str) -> (TestHub, String) {
    let mut hub = TestHub::new();
    hub.declare(WEB, "abc", AT_ONCE);
    let first = hub.commit();
    hub.apply().declare(WEB, "abc", policy);
    (hub, first)
}

fn ask(hub: &TestHub, query: &CommitQuery, defects: &HeadDefects) -> Result<CommitStatus, CommitQueryError> {
    commit_status(&hub.hub.fleet, &hub.hub.status, |_| Some(defects.clone()), query)
}

fn query(commit: &str) -> CommitQuery {
    CommitQuery { commit: commit.into(), ..CommitQuery::default() }
}

fn within(commit: &str, selector: &str) -> CommitQuery {
    CommitQuery { selector: selector.parse().unwrap(), ..query(commit) }
}

#[track_caller]
fn expect_of(hub: &TestHub, query: &CommitQuery, state: CommitState, text: &str) -> CommitStatus {
    let status = ask(hub, query, &HeadDefects::default()).unwrap();
    assert!(status.state == state && status.message.contains(text), "{status:#?}");
    status
}

#[track_caller]
fn expect(hub: &TestHub, commit: &str, state: CommitState, text: &str) -> CommitStatus {
    expect_of(hub, &query(commit), state, text)
}

#[test]
fn a_commit_succeeds_after_its_last_wave() {
    let (mut hub, first) = start(&careful("", ""));
    let commit = hub.push("2");
    assert_eq!(expect(&hub, &commit, InProgress, "main/web: ").deployments_ready, 0);
    expect(hub.apply(), &commit, InProgress, "is soaking");
    expect_of(&hub, &within(&commit, "site=a"), InProgress, "is soaking");
    expect_of(hub.pass(60), &within(&commit, "site=a"), Succeeded, "");
    let status = expect(hub.apply(), &commit[..7], Succeeded, "deployed and healthy");
    assert_eq!((status.commit, status.deployments, status.deployments_ready), (commit, 3, 3));
    expect(&hub, &first, Succeeded, "");
}

#[test]
fn a_commit_that_changes_nothing_shares_the_result_before_it() {
    let (mut hub, _) = start(&careful("", ""));
    let idle = hub.commit();
    expect(&hub, &idle, Succeeded, "");
    hub.push("2");
    let behind = hub.commit();
    expect(&hub, &behind, InProgress, "");
    expect(hub.report("a", WEB, REJECTED), &behind, Failed, "a was Failed");
    expect(&hub, &idle, Succeeded, "");
}

#[test]
fn bad_queries_are_refused() {
    let (hub, first) = start(AT_ONCE);
    let error = |query| ask(&hub, &query, &HeadDefects::default()).unwrap_err();
    assert!(matches!(error(query("main")), CommitQueryError::Invalid(_)));
    assert!(matches!(
        error(CommitQuery { bundles: vec!["wbe".into()], ..query(&first) }),
        CommitQueryError::NotFound(_)
    ));
    expect(&hub, "0000000", Unknown, "has not seen");
    expect_of(&hub, &within(&first, "site=z"), Failed, "no deployment matches");
}

#[test]
fn offline_clusters_are_tolerated_on_request() {
    let (mut hub, _) = start(AT_ONCE);
    let commit = hub.set_offline("c").push("2");
    let status = expect(hub.apply(), &commit, InProgress, "1 cluster offline or not joined; 0 tolerated");
    assert_eq!(status.offline_clusters, ["c"]);
    expect_of(&hub, &CommitQuery { max_offline: 1, ..query(&commit) }, Succeeded, "");
    expect_of(&hub, &CommitQuery { max_offline: 1, ..within(&commit, "site=c") }, InProgress, "all selected");
    expect(hub.set_offline("").apply(), &commit, Succeeded, "");
}

#[test]
fn defects_fail_a_commit_and_renderings_delay_it() {
    let (mut hub, first) = start(AT_ONCE);
    let desired = hub.goals.bundles.remove(WEB).unwrap();
    hub.goals.held.insert(WEB.into(), None);
    let commit = hub.commit();
    let error = Defect { bundle: Some(WEB.into()), ..Defect::new("web.yaml", 3, "no kind") };
    let state = |hub: &TestHub, commit: &str, defects: &HeadDefects| ask(hub, &query(commit), defects).unwrap().state;
    let mut head = HeadDefects {
        defects: vec![error.clone()],
        earlier: vec![EarlierHead { commit: first.clone(), ..<_>::default() }],
    };
    assert_eq!(ask(&hub, &query(&commit), &head).unwrap().message, "error in Git: web.yaml:3: no kind");
    assert_eq!(state(&hub, &first, &head), Succeeded);
    head.defects[0].reason = Some(DefectReason::Rendering);
    assert_eq!(state(&hub, &commit, &head), InProgress);

    // The next commit has the change of one that was never rendered.
    hub.goals.held.clear();
    hub.goals.bundles.insert(WEB.into(), desired);
    let next = hub.push("2");
    let own = EarlierHead { commit: commit.clone(), is_unrendered: true, ..EarlierHead::default() };
    let mut later = HeadDefects { defects: Vec::new(), earlier: vec![own] };
    assert_eq!(state(&hub, &commit, &later), InProgress);
    assert_eq!(state(hub.apply(), &commit, &later), Succeeded);
    later.earlier[0].errors.push(error);
    assert_eq!([&commit, &next].map(|commit| state(&hub, commit, &later)), [Failed, Succeeded]);
}

#[test]
fn a_bundle_whose_rendering_waits_behind_others_is_neither_deployed_nor_unknown() {
    let (mut hub, _) = start(AT_ONCE);
    hub.goals.bundles.clear();
    hub.goals.held.insert(WEB.into(), None);
    let gap = UnrenderedGap { clusters: Default::default(), only: None };
    let commit = "c".repeat(40);
    let publish = Publish { source: "main".into(), commit: commit.clone(), gap: Some(gap), ..Publish::default() };
    hub.hub.queue.push_publication(publish, hub.goals.clone().into());
    hub.hub.settle().unwrap();
    let rendering = |name| Defect::new("", 0, "busy").with_reason(DefectReason::Rendering).with_held_bundle(name);
    let head = HeadDefects { defects: vec![rendering("main/db"), rendering("main/cache")], earlier: Vec::new() };
    for bundle in ["web", "new"] {
        let query = CommitQuery { bundles: vec![bundle.into()], ..query(&commit) };
        assert_eq!(ask(&hub, &query, &head).unwrap().state, InProgress, "{bundle}");
    }
}

#[test]
fn a_failed_commit_stays_failed_after_its_fix() {
    for (more, text) in
        [("", "failed"), (r#", "onFailure": "rollback""#, "roll"), (r#", "onFailure": "continue""#, "a was")]
    {
        let (mut hub, first) = start(&careful(more, ""));
        let bad = hub.push("bad");
        expect(hub.report("a", WEB, REJECTED), &bad, Failed, text);
        let fix = hub.push("3");
        expect(hub.apply().pass(60).apply(), &fix, Succeeded, "");
        expect(&hub, &bad, Failed, "a was Failed");
        expect(&hub, &first, Succeeded, "");
    }
}

#[test]
fn a_failure_within_the_budget_fails_the_commit_in_that_cluster() {
    let (mut hub, _) = start(r#"{"waves": [{}], "failureBudget": 1}"#);
    let commit = hub.push("2");
    hub.report("b", WEB, REJECTED).report("a", WEB, (Sync::Applied, Health::Healthy));
    expect(&hub, &commit, Failed, "b was Failed");
    expect_of(&hub, &within(&commit, "site=a"), Succeeded, "");
    expect(hub.apply(), &commit, Succeeded, "");
}

#[test]
fn a_failing_cluster_is_named_while_it_has_time() {
    let (mut hub, _) = start(&careful("", ""));
    let commit = hub.push("2");
    let status = expect(hub.report("a", WEB, (Sync::Applied, Health::Degraded)), &commit, InProgress, "");
    assert_eq!(status.failing.unwrap().cluster, "a");
}

#[test]
fn the_answer_follows_health_until_a_later_commit() {
    let (mut hub, first) = start(AT_ONCE);
    expect(hub.report("b", WEB, (Sync::Applied, Health::Degraded)), &first, Failed, "b");
    hub.report("b", WEB, (Sync::Applied, Health::Healthy)).push("bad");
    expect(hub.report("b", WEB, REJECTED).set_offline("c"), &first, Succeeded, "");
}

#[test]
fn a_rollback_takes_a_success_back_and_holds_later_commits() {
    let (mut hub, first) = start(AT_ONCE);
    let commit = hub.push("2");
    expect(hub.apply(), &commit, Succeeded, "");
    expect(
        hub.command(WEB, RolloutAction::RollBack { to: None }).apply(),
        &commit,
        Failed,
        "rolled back by simulation",
    );
    let later = hub.push("3");
    expect(&hub, &later, Failed, "not deployed, because an earlier release was rolled back");
    expect(hub.command(WEB, RolloutAction::Unpin).apply(), &later, Succeeded, "");
    expect(&hub, &first, Succeeded, "");
}

#[test]
fn an_approval_or_a_pause_delays_a_commit_and_an_abort_fails_it() {
    let (mut hub, _) = start(&careful("", r#", "approval": "required""#));
    let commit = hub.push("2");
    expect(hub.apply().pass(60), &commit, InProgress, "drover rollout approve");
    expect(hub.command(WEB, RolloutAction::Pause).command(WEB, APPROVE), &commit, InProgress, "paused");
    expect(hub.command(WEB, RolloutAction::Abort), &commit, Failed, "aborted by simulation");
}

#[test]
fn a_skipped_commit_succeeds_only_if_its_change_arrives() {
    for (later, state, text) in
        [("3+1", Succeeded, ""), ("2+2", Succeeded, ""), ("1+2", Failed, "reverted the change before it reached b")]
    {
        let (mut hub, _) = start(&careful("", r#", "approval": "required""#));
        hub.push("1+1");
        hub.apply().pass(60).command(WEB, APPROVE).apply();
        let commit = hub.push("2+1");
        hub.apply().pass(60).push(later);
        expect_of(&hub, &within(&commit, "site=a"), Succeeded, "");
        expect(hub.apply().pass(60).command(WEB, APPROVE).apply(), &commit, state, text);
    }
}

#[test]
fn the_revert_of_an_earlier_change_does_not_fail_a_commit() {
    let (mut hub, _) = start(AT_ONCE);
    hub.push("1+1");
    let reverted = hub.apply().set_offline("c").push("2+1");
    let kept = hub.apply().push("2+2");
    hub.apply().push("1+2");
    hub.apply().set_offline("").apply();
    expect(&hub, &reverted, Failed, "before it reached c");
    expect(&hub, &kept, Succeeded, "");
}

#[test]
fn a_force_push_fails_the_commit_that_it_removes() {
    let (mut hub, _) = start(AT_ONCE);
    let removed = hub.set_offline("c").push("2");
    hub.apply().goals.removed_commits = vec![removed.clone()];
    hub.push("3");
    expect(hub.apply(), &removed, Failed, "a force-push removed the commit before it reached c");
    expect_of(&hub, &within(&removed, "site=a"), Succeeded, "");
}

#[test]
fn a_later_failure_fails_a_commit_that_it_keeps_from_clusters() {
    let (mut hub, _) = start(&careful("", ""));
    let commit = hub.push("2");
    hub.push("bad");
    expect(hub.report("a", WEB, REJECTED), &commit, Failed, "with a newer commit");
}

#[test]
fn a_commit_waits_for_all_stages_and_fails_with_one() {
    let mut hub = TestHub::new();
    hub.declare(WEB, "a", r#"{"waves": [{"soak": "1m"}]}"#);
    hub.declare(PROD, "bc", AT_ONCE).promoted_from = Some(WEB.into());
    hub.commit();
    let in_prod = |commit: &str| CommitQuery { bundles: vec!["prod".into()], ..query(commit) };
    let good = hub.apply().pass(60).apply().edit(PROD, "2").push("2");
    expect_of(hub.apply(), &in_prod(&good), InProgress, "main/web");
    expect(hub.pass(60).apply(), &good, Succeeded, "");
    let only_dev = hub.push("bad");
    expect_of(hub.report("a", WEB, REJECTED), &in_prod(&only_dev), Succeeded, "");
    let bad = hub.edit(PROD, "worse").push("worse");
    expect_of(hub.report("a", WEB, REJECTED), &in_prod(&bad), Failed, "that was in main/web");
}

#[test]
fn a_commit_waits_for_its_removals_and_not_for_later_bundles() {
    let (mut hub, first) = start(AT_ONCE);
    let all = Allowance { percent: Some(100), count: None };
    let guard = Guard { max_deleted_objects: all, max_emptied_clusters: all, ..Guard::default() };
    hub.declare("main/other", "ab", AT_ONCE).guard = guard.clone();
    let added = hub.commit();
    expect(&hub, &first, Succeeded, "");
    assert_eq!(expect(hub.apply(), &added, Succeeded, "").deployments, 5);
    hub.declare("main/other", "a", AT_ONCE).guard = guard;
    let narrowed = hub.commit();
    expect(&hub, &narrowed, InProgress, "main/other");
    assert_eq!(expect(hub.apply(), &narrowed, Succeeded, "").deployments, 4);
}

#[test]
fn a_commit_whose_release_is_forgotten_is_unknown() {
    let (mut hub, first) = start(AT_ONCE);
    for tag in 2..30 {
        hub.push(&tag.to_string());
        hub.apply();
    }
    expect(&hub, &first, Unknown, "older than the bundle's history");
}

#[test]
fn a_rename_needs_no_rollout() {
    let (mut hub, first) = start(AT_ONCE);
    let mut renamed = hub.goals.bundles.remove(WEB).unwrap();
    renamed.replaces = vec![WEB.into()];
    hub.goals.bundles.insert("main/shop".into(), renamed);
    let commit = hub.commit();
    assert_eq!(expect(&hub, &commit, Succeeded, "").deployments, 3);
    expect(&hub, &first, Succeeded, "");
}

#[test]
fn a_commit_waits_for_the_cluster_that_it_adds() {
    let mut hub = TestHub::new();
    hub.declare(WEB, "ab", AT_ONCE);
    hub.commit();
    hub.apply().set_offline("c").declare(WEB, "abc", AT_ONCE);
    let added = hub.commit();
    expect(&hub, &added, InProgress, "1 cluster offline");
    hub.push("2");
    expect(hub.apply(), &added, InProgress, "1 cluster offline");
}
