//! Tests which container and run are read.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::logs::{LogQuery, LogRun};
use proto_model::object_list::ObjectHealth;
use proto_model::object_tree::{ContainerSummary, PodSummary};
use proto_model::{GroupKind, Health, Identity};
use serde_json::json;

use super::choice::{MissingRun, container, run};
use crate::port::Pod;
use crate::port::log::tail;
use crate::tree::{BundlePod, BundlePods};

#[test]
fn finds_the_crash_in_every_phase_of_a_crash_loop() {
    let (waiting, none) = (json!({"waiting": {}}), json!({}));
    let exit = |code: i32| json!({"terminated": {"exitCode": code}});
    let since = |time: &str| json!({"running": {"startedAt": format!("1970-01-01T{time}:00Z")}});
    let (current, previous) = (Ok((false, "Running")), Ok((true, "exit code 3")));
    for (state, last, expected) in [
        (waiting.clone(), none.clone(), [Err(MissingRun::NotStarted); 3]),
        (since("00:59"), none, [current, Err(MissingRun::NeverEnded), current]),
        (exit(4), exit(3), [Ok((false, "exit code 4")); 3]),
        (waiting, exit(3), [previous; 3]),
        (since("00:59"), exit(3), [current, previous, previous]),
        (since("00:10"), exit(3), [current, previous, current]),
    ] {
        let status = json!({"name": "app", "ready": true, "state": state, "lastState": last});
        let pod = Pod::read(&json!({"status": {"containerStatuses": [status]}})).unwrap();
        for (wanted, expected) in [LogRun::Newest, LogRun::Previous, LogRun::Crashed].into_iter().zip(expected) {
            let found = run(&pod, "app", wanted, 3_600).map(|run| (run.is_previous, run.state));
            assert_eq!(
                found,
                expected.map(|(is_previous, state)| (is_previous, state.to_owned())),
                "{wanted:?} {status}"
            );
        }
    }
}

#[test]
fn tail_counts_a_last_line_with_or_without_its_break() {
    for (log, lines, expected) in [("a\nb\n", 1, "b\n"), ("a\nb", 1, "b"), ("a\n", 0, ""), ("a\n\n", 9, "a\n\n")] {
        assert_eq!(tail(log.as_bytes(), Some(lines)), expected.as_bytes());
    }
}

#[test]
fn passes_over_a_starting_pod_unless_it_is_named_or_fails() {
    let pod = |name: &str, health, state: &str| {
        let object = Identity { kind: GroupKind::of("v1", "Pod"), namespace: "shop".into(), name: name.into() };
        let containers = vec![ContainerSummary { state: state.into(), ..<_>::default() }];
        let summary = PodSummary { phase: String::new(), node: String::new(), containers };
        BundlePod { status: ObjectHealth { object, health, message: String::new() }, uid: String::new(), summary }
    };
    for (health, name, expected) in
        [(Health::Progressing, "", "db"), (Health::Progressing, "pod/job", "job"), (Health::Degraded, "", "job")]
    {
        let pods = vec![pod("job", health, "ContainerCreating"), pod("db", Health::Healthy, "Running")];
        let (all, query) = (BundlePods { pods, gaps: <_>::default() }, LogQuery { pod: name.into(), ..<_>::default() });
        assert_eq!(container(&all, &query).unwrap().0.status.object.name, expected);
    }
}
