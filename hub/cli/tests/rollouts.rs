//! Compares rollout and history output with `golden/rollout.txt`. `UPDATE=1` rewrites the file.

use crate::common;

use common::{DISPLAY, HEAD, NOW, OLD, golden};
use hub_cli::output::assessment::{Headline, RolloutAssessment};
use hub_cli::output::rollout;
use hub_cli::output::table::DisplayOptions;
use hub_cli::rollout::{history, show as rollouts};
use proto_wire::status as wire;
use serde_json::json;

fn by_ada(reason: &str) -> rollout::Attribution {
    rollout::Attribution { actor: "ada".into(), reason: Some(reason.into()) }
}

fn wave(title: &str, state: &str, clusters: u64, healthy: u64) -> rollout::Wave {
    rollout::Wave { title: title.into(), status: state.into(), clusters, healthy, slots: 5, ..Default::default() }
}

fn issue(cluster: &str, failed: bool, message: &str) -> rollout::ClusterIssue {
    rollout::ClusterIssue { cluster: cluster.into(), failed, message: message.into(), ..Default::default() }
}

fn assess(rollout: &mut rollout::Rollout, rank: u32) {
    let headline = rollout.message.clone().map(|text| Headline { text, ..Headline::default() });
    rollout.assessment = RolloutAssessment { headline, rank, ..RolloutAssessment::default() };
}

fn running_rollout() -> rollout::Rollout {
    let canary = rollout::Wave { approved: Some(by_ada("looks good")), ..wave("canary", "done", 2, 2) };
    let troubles = vec![
        issue("edge-07", true, "Degraded: Deployment.apps shop/web has 0 of 2 replicas"),
        rollout::ClusterIssue { awaited: true, ..issue("edge-11", false, "the spoke is not reporting") },
        issue("edge-03", false, "Applying"),
    ];
    let night = rollout::Wave {
        updating: 1,
        failed: 1,
        offline: 4,
        awaiting_window: 37,
        issues: troubles,
        ..wave("night", "running", 58, 17)
    };
    rollout::Rollout {
        bundle: "main/storefront".into(),
        number: 7,
        release: "ab".repeat(32),
        commit: Some(HEAD.into()),
        state: "running".into(),
        clusters: 70,
        updated: 21,
        healthy: 19,
        failed: 1,
        waves: vec![canary, night, wave("rest", "pending", 10, 0)],
        earlier: vec![rollout::EarlierRollout {
            number: 6,
            commit: OLD.into(),
            status: Some("running".into()),
            message: Some("wave \"rest\" is soaking for 5m".into()),
            wave: "rest".into(),
            healthy: 49,
            failed: 0,
        }],
        ..rollout::Rollout::default()
    }
}

#[test]
fn shows_rollout_progress_failures_and_next_steps() {
    let running = running_rollout();
    let soaking = rollout::Wave { soak_remaining_secs: 125, ..wave("canary", "soaking", 1, 1) };
    let unapproved = rollout::Wave { ..wave("canary", "awaiting_approval", 1, 0) };
    let others = [
        rollout::Rollout { state: "done".into(), continues_on_failure: true, earlier: Vec::new(), ..running.clone() },
        rollout::Rollout {
            state: "failed".into(),
            failed_wave: Some("night".into()),
            earlier: Vec::new(),
            ..running.clone()
        },
        rollout::Rollout {
            state: "paused".into(),
            stopped_by: Some(by_ada("investigating latency")),
            waves: vec![soaking],
            ..running.clone()
        },
        rollout::Rollout {
            state: "aborted".into(),
            stopped_by: Some(by_ada("broken checkout")),
            pinned: Some("cd".repeat(32)),
            pinned_by: Some(by_ada("broken checkout")),
            impaired: true,
            has_queued: true,
            waves: vec![unapproved],
            ..running.clone()
        },
        rollout::Rollout {
            state: "aborted".into(),
            status: Some("aborted".into()),
            message: Some("commit 1a2b3c4d was rolled back in main/staging, so it goes no further".into()),
            stopped_by: Some(rollout::Attribution { actor: "drover-hub".into(), ..by_ada("stored reason") }),
            waves: vec![wave("canary", "pending", 1, 0)],
            earlier: Vec::new(),
            ..running.clone()
        },
    ];
    let with_status = |status: &str, message: &str| rollout::Rollout {
        state: "done".into(),
        status: Some(status.into()),
        message: Some(message.into()),
        waves: vec![wave("canary", "done", 1, 1)],
        earlier: Vec::new(),
        ..running.clone()
    };
    let finer = [
        with_status("incomplete", "51 clusters offline or not joined"),
        with_status("blocked", "error in Git: storefront/web.yaml:3: invalid YAML"),
        with_status("rolled_back", "Deployment.apps shop/web has 0 of 2 replicas (edge-07); rolled back"),
    ];
    let mut all: Vec<rollout::Rollout> = std::iter::once(running).chain(others).chain(finer).collect();
    all.iter_mut().zip([9, 10, 1, 6, 4, 4, 8, 5, 3]).for_each(|(rollout, rank)| assess(rollout, rank));
    let mut text = rollouts::list_table(&all).text(DISPLAY);
    all.iter().for_each(|rollout| text += &format!("--\n{}", rollouts::text(rollout, DISPLAY)));
    text += &format!("--\n{}", history_table());
    golden("rollout.txt", &text);
}

fn history_table() -> String {
    let past = |number, state: &str, said| rollout::PastRollout {
        number,
        release: "ab".repeat(32),
        commit: Some(OLD.into()),
        state: state.into(),
        stopped_by: said,
        updated: 12,
        began_unix_millis: NOW - 3_600_000 * number,
        ..rollout::PastRollout::default()
    };
    let failed = rollout::PastRollout { failed: vec![issue("edge-07", true, "Degraded")], ..past(2, "failed", None) };
    let history = [past(3, "aborted", Some(by_ada("broken checkout"))), failed, past(1, "done", None)];
    history::table(&history, DISPLAY).text(DISPLAY)
}

#[test]
fn recovered_clusters_are_not_listed_as_failed() {
    let failed_column = |failed: u64| {
        let rollout = rollout::Rollout { failed, ..running_rollout() };
        rollouts::list_table(&[rollout]).lines(DISPLAY)[1].split_whitespace().nth(3).map(str::to_owned)
    };
    assert_eq!((failed_column(1).as_deref(), failed_column(0).as_deref()), (Some("1"), Some("-")));
}

#[test]
fn rolled_back_release_shows_no_pending_waves() {
    let blocked = rollout::Rollout { status: Some("rolled_back".into()), is_rollback: true, ..running_rollout() };
    let text = rollouts::text(&blocked, DISPLAY);
    assert!(text.contains("`drover history main/storefront -o wide`") && !text.contains("pending"), "{text}");
}

#[test]
fn json_has_plain_keys() {
    let wave = wire::Wave {
        state: wire::WaveState::Paused.into(),
        healthy: 1,
        updating: 2,
        offline: 3,
        awaiting_window: 4,
        issues_omitted: 5,
        soak_remaining_millis: 5_001,
        issues: vec![wire::ClusterIssue { cluster: "a".into(), ..Default::default() }],
        ..Default::default()
    };
    let details = wire::RolloutDetails {
        stopped_by: Some(wire::Attribution { actor: "ada".into(), reason: "latency".into() }),
        is_rollback: true,
        continues_on_failure: true,
        healthy_clusters: 7,
        waves: vec![wave],
        ..Default::default()
    };
    let rollout = serde_json::to_value(rollout::Rollout::from(details)).unwrap();
    let wave = &rollout["waves"][0];
    for (object, key, value) in [
        (&rollout, "stopped_by", json!({"actor": "ada", "reason": "latency"})),
        (&rollout, "is_rollback", json!(true)),
        (&rollout, "has_queued", json!(false)),
        (&rollout, "continues_on_failure", json!(true)),
        (&rollout, "healthy", json!(7)),
        (wave, "healthy", json!(1)),
        (wave, "updating", json!(2)),
        (wave, "offline", json!(3)),
        (wave, "awaiting_window", json!(4)),
        (wave, "issues_more", json!(5)),
        (wave, "soak_remaining_secs", json!(6)),
        (wave, "issues", json!([{"cluster": "a", "failed": false, "awaited": false, "message": ""}])),
    ] {
        assert_eq!(object[key], value, "{key}");
    }
    assert_eq!(wave["status"], "paused");
}

#[test]
fn deletion_guard_does_not_hide_an_error_in_git() {
    let shows_cause = |blocked_by_defect| {
        let waves = vec![rollout::Wave { held: 1, ..wave("canary", "running", 1, 0) }];
        let (status, message) = (Some("blocked".into()), Some("the cause".into()));
        rollouts::text(&rollout::Rollout { status, message, waves, blocked_by_defect, ..running_rollout() }, DISPLAY)
            .contains("Blocked: the cause.")
    };
    assert!(shows_cause(true) && !shows_cause(false));
}

#[test]
fn failing_rollout_says_so_and_keeps_its_json_status() {
    let message = "failing: no image (a); rolls back in 1m 40s unless it recovers";
    let issues = vec![wire::ClusterIssue { cluster: "a".into(), failing: true, ..Default::default() }];
    let rollout = rollout::Rollout::from(wire::RolloutDetails {
        bundle: "main/db".into(),
        state: wire::RolloutState::Running.into(),
        assessment: Some(wire::RolloutAssessment {
            headline: Some(wire::Headline { text: message.into(), ..Default::default() }),
            ..Default::default()
        }),
        failing: Some(wire::Failing { message: message.into(), remaining_millis: Some(99_500), ..Default::default() }),
        waves: vec![wire::Wave { clusters: 1, updating: 1, failing: 1, issues, ..Default::default() }],
        ..Default::default()
    });
    let text = rollouts::text(&rollout, DISPLAY);
    for part in ["main/db  failing", "Failing: no image (a); rolls back in 1m 40s", "1 failing", "a        failing"] {
        assert!(text.contains(part), "{text}");
    }
    let json = serde_json::to_value(&rollout).unwrap();
    assert!(json["status"] == "running" && json["failing"]["remaining_secs"] == 100, "{json}");
    assert!(rollouts::list_table(&[rollout]).text(DISPLAY).contains("failing: no image"));
}

#[test]
fn abort_suggests_a_rollback_only_if_clusters_were_updated() {
    for updated in [0, 1] {
        let stopped_by = Some(by_ada("too early"));
        let rollout = rollout::Rollout { state: "aborted".into(), stopped_by, updated, ..running_rollout() };
        let text = rollouts::text(&rollout, DisplayOptions { width: None, ..DISPLAY });
        assert_eq!(text.contains("`drover rollback main/storefront`"), updated > 0, "{text}");
    }
}

#[test]
fn rollback_shows_all_its_notes() {
    for (status, is_rollback) in [("rolling_back", true), ("rolled_back", false)] {
        let notes = vec!["a: kept".into(), "a: hook ran".into()];
        let rollout = rollout::Rollout { status: Some(status.into()), is_rollback, notes, ..running_rollout() };
        assert!(rollouts::text(&rollout, DISPLAY).contains("Note: a: hook ran."));
        assert!(rollouts::list_table(&[rollout]).text(DISPLAY).contains("note: a: hook ran"));
    }
}

#[test]
fn no_state_or_command_is_cut_at_100_columns() {
    let display = DisplayOptions { width: Some(100), ..DISPLAY };
    let command = "`drover rollout approve main/storefront`";
    let waves = vec![wave("data-centres, europe-west", "awaiting_approval", 300, 0)];
    let message = Some(format!("wave \"data-centres, europe-west\" is waiting for approval: {command}"));
    let mut rollout = rollout::Rollout {
        status: Some("awaiting_approval".into()),
        message,
        waves,
        earlier: Vec::new(),
        ..running_rollout()
    };
    assess(&mut rollout, 0);
    let list = rollouts::list_table(&[rollout.clone(), rollout.clone()]).text(display);
    for text in [list, rollouts::text(&rollout, display)] {
        assert!(text.matches("awaiting approval").count() == 2 && text.matches(command).count() == 1, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
    }
}
