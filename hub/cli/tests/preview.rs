//! Tests the text of `drover rollout diff`, and the states in `drover history`.

use hub_cli::output::preview::Preview;
use hub_cli::rollout::{diff, history};
use proto_wire::status::{self as wire, RolloutPhase, RolloutState};

use crate::common::DISPLAY;

#[test]
fn preview_marks_what_is_missing_and_keeps_commits_as_text() {
    let commit = wire::Commit {
        id: "bbbbbbbbbb".into(),
        author: "Ada\nforged".into(),
        subject: "pos\x1b2.5.0".into(),
        url: "https://example.com/a/commit/b".into(),
        ..Default::default()
    };
    let field = wire::FieldChange { path: "/data/k".into(), before: Some("1".into()), after: Some("2".into()) };
    let set = wire::ChangeSet {
        clusters: 3,
        example_clusters: vec!["a".into()],
        objects: vec![wire::ObjectChange { object: "ConfigMap c".into(), fields: vec![field], ..Default::default() }],
        objects_omitted: 2,
        restarts: vec!["Deployment.apps shop/pos".into()],
        ..Default::default()
    };
    let base_commit = "aaaaaaaaaa".into();
    let offline = wire::UnreachedCluster { cluster: "b".into(), reason: "offline".into(), message: "offline".into() };
    let response = wire::GetRolloutChangesResponse {
        commit: "cccccccccc".into(),
        title: Some(commit.clone()),
        commit_range: Some(wire::CommitRange { commits: vec![commit], undone: false, incomplete: true, base_commit }),
        change_sets: vec![set],
        unreached_clusters: vec![offline],
        ..Default::default()
    };
    let expected = "\
main/pos  rollout of commit cccccccc, last changed in bbbbbbbb: pos 2.5.0

Commits since aaaaaaaa:
  bbbbbbbb  pos 2.5.0  (Ada forged)
            https://example.com/a/commit/b
  This list is incomplete: the hub lacks part of the history. See `git log`.

In 3 clusters: a and 2 more
  restarts Deployment.apps shop/pos
  ! ConfigMap c
      /data/k: 1 → 2
  and 2 more objects

Will not be reached now:
  b: offline
";
    assert_eq!(diff::text(&Preview::new("main/pos".into(), response), DISPLAY), expected);
}

#[test]
fn history_has_the_states_of_rollout_list_and_no_row_for_a_blocked_retry() {
    let past = |number: u64, commit: &str, phase: RolloutPhase| wire::PastRollout {
        number,
        release: "r".into(),
        commit: commit.into(),
        phase: phase.into(),
        ..Default::default()
    };
    let shown = |state: RolloutState, all: &[&wire::PastRollout]| {
        let mut history: Vec<wire::PastRollout> = all.iter().copied().cloned().collect();
        let record = history.pop();
        let rows =
            history::rollouts(wire::RolloutDetails { state: state.into(), record, history, ..Default::default() });
        assert_eq!(rows.len(), all.len(), "JSON keeps every rollout");
        let lines = history::table(&rows, DISPLAY).lines(DISPLAY);
        let cell =
            |line: &String| line.split("  ").filter(|cell| !cell.is_empty()).nth(4).map(|cell| cell.trim().to_owned());
        lines.iter().skip(1).filter_map(cell).collect::<Vec<_>>().join(", ")
    };
    let (good, bad) = (past(1, "a", RolloutPhase::Done), past(2, "b", RolloutPhase::Failed));
    let running = past(2, "b", RolloutPhase::Running);
    assert_eq!(shown(RolloutState::AwaitingApproval, &[&good, &running]), "awaiting approval, succeeded");
    let bad = wire::PastRollout { undone_by: 3, ..bad };
    let back = wire::PastRollout { is_rollback: true, ..past(3, "a", RolloutPhase::Done) };
    let partial = wire::PastRollout { not_rolled_back: 1, ..back.clone() };
    assert_eq!(shown(RolloutState::RollingBack, &[&bad, &partial]), "restoring, not rolled back in 1 cluster");
    assert_eq!(shown(RolloutState::RolledBack, &[&good, &bad, &back]), "restored, rolled back, succeeded");
    let fix = past(4, "c", RolloutPhase::Done);
    assert_eq!(shown(RolloutState::Succeeded, &[&bad, &back, &fix]), "succeeded, restored, rolled back");
}
