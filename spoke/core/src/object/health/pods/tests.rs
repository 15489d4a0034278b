//! Tests findings on Pod statuses in the form that a kubelet writes them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::{GroupKind, limits, time};
use serde_json::{Value as Json, json};

use super::*;
use crate::object::health::Checks;
use crate::object::pod::{Pod, PodPage};

const NOW: u64 = 1_700_000_000;
const IMAGE: &str = "registry.example.com/web:typo";
const NOT_FOUND: &str = "rpc error: code = NotFound desc = failed to pull and unpack image \
    \"registry.example.com/web:typo\": failed to resolve reference \"registry.example.com/web:typo\": \
    registry.example.com/web:typo: not found";

fn at(secs: u64) -> String {
    time::utc(secs * 1_000)
}

/// A Pod with one container, `app`, that has had its readiness since it was created.
pub(crate) fn pod(name: &str, owner: &str, created: u64, container: Json) -> Json {
    let mut status = json!({"name": "app", "ready": false, "restartCount": 0, "lastState": {}});
    status.as_object_mut().unwrap().extend(container.as_object().unwrap().clone());
    let ready = if status["ready"] == true { "True" } else { "False" };
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "shop", "uid": name, "creationTimestamp": at(created),
            "ownerReferences": [{"uid": owner, "controller": true}]},
        "spec": {"containers": [{"name": "app", "image": IMAGE}]},
        "status": {"phase": "Running", "containerStatuses": [status],
            "conditions": [{"type": "Ready", "status": ready, "lastProbeTime": null, "lastTransitionTime": at(created)}]},
    })
}

pub(crate) fn waiting(reason: &str, message: &str) -> Json {
    json!({"state": {"waiting": {"reason": reason, "message": message}}})
}

pub(crate) fn running(since: u64, is_ready: bool) -> Json {
    json!({"ready": is_ready, "started": true, "state": {"running": {"startedAt": at(since)}}})
}

/// The state of a container that ran for three seconds.
pub(crate) fn exit(code: i64, reason: &str, ended: u64) -> Json {
    json!({"terminated": {"exitCode": code, "reason": reason, "message": "password=hunter2",
        "startedAt": at(ended - 3), "finishedAt": at(ended)}})
}

pub(crate) fn restarted(mut container: Json, restarts: u32, last: Json) -> Json {
    (container["restartCount"], container["lastState"]) = (restarts.into(), last);
    container
}

pub(crate) fn crash_loop(restarts: u32, now: u64) -> Json {
    let message = format!("back-off {}s restarting failed container=app", 10 * restarts);
    restarted(waiting("CrashLoopBackOff", &message), restarts, exit(1, "Error", now))
}

fn inspect(pod: &Json) -> Option<Finding> {
    Inspector { pod: &Pod::read(pod).unwrap(), names_pod: true, redactor: None, now: Some(NOW) }.inspect()
}

fn message(container: Json) -> String {
    let found = inspect(&pod("web-6f6", "owner", NOW - 20, container));
    found.map(|found| found.message.replace("Pod web-6f6, container app: ", "")).unwrap_or_default()
}

#[test]
fn crash_loop_reads_the_same_in_every_state() {
    for container in [
        crash_loop(1, NOW),
        crash_loop(9, NOW),
        restarted(json!({"state": exit(1, "Error", NOW)}), 1, exit(1, "Error", NOW - 4)),
        restarted(running(NOW - 2, true), 2, exit(1, "Error", NOW - 12)),
    ] {
        assert_eq!(message(container), "CrashLoopBackOff: exit code 1");
    }
    assert_eq!(message(json!({"state": exit(1, "Error", NOW)})), "exit code 1");
    let killed = restarted(waiting("CrashLoopBackOff", ""), 3, exit(137, "OOMKilled", NOW));
    assert_eq!(message(killed), "CrashLoopBackOff: OOMKilled, exit code 137");
}

#[test]
fn old_exits_and_reboots_are_not_crashes() {
    assert_eq!(message(restarted(running(NOW - 21, true), 5, exit(1, "Error", NOW - 30))), "");
    assert_eq!(message(restarted(running(NOW - 1, true), 5, exit(255, "Unknown", NOW - 30))), "");
    let mut after_a_day = exit(1, "Error", NOW - 2);
    after_a_day["terminated"]["startedAt"] = at(NOW - 86_400).into();
    assert_eq!(message(restarted(running(NOW - 1, true), 5, after_a_day)), "");
}

#[test]
fn pull_errors_keep_their_root_cause() {
    let expected = format!("ImagePullBackOff: {IMAGE} not found");
    assert_eq!(message(waiting("ErrImagePull", NOT_FOUND)), expected);
    let back_off = format!("Back-off pulling image \"{IMAGE}\": ErrImagePull: {NOT_FOUND}");
    assert_eq!(message(waiting("ImagePullBackOff", &back_off)), expected);
    let refused = |address: &str| {
        let request = format!("Head \"https://cdn.example.com/blob?signature={address}\"");
        message(waiting(
            "ErrImagePull",
            &format!("failed to do request: {request}: dial tcp {address}:443: i/o timeout"),
        ))
    };
    assert_eq!(
        [refused("10.0.0.1"), refused("10.0.0.2")],
        [0, 1].map(|_| format!("ImagePullBackOff: {IMAGE}: i/o timeout"))
    );
}

#[test]
fn longest_names_leave_room_for_the_cause() {
    let error = format!("{}: 401 Unauthorized", "the registry säys nö ".repeat(40));
    let mut long = pod(&"p".repeat(253), "owner", NOW, waiting("ErrImagePull", &error));
    let (name, image) = ("c".repeat(63), format!("{}/web:typo", "r".repeat(200)));
    long["spec"]["containers"][0] = json!({"name": name, "image": image});
    long["status"]["containerStatuses"][0]["name"] = name.into();
    let message = inspect(&long).unwrap().message;
    assert!(message.len() <= limits::PROBLEM_BYTES_MAX && message.ends_with("401 Unauthorized"), "{message}");
    assert!(message.contains("ImagePullBackOff: …") && message.contains("/web:typo"), "{message}");
}

#[test]
fn names_secrets_probes_init_containers_and_scheduling() {
    let missing = message(waiting("CreateContainerConfigError", "secret \"db\" not found"));
    assert_eq!(missing, "CreateContainerConfigError: secret \"db\" not found");
    let mut probed = pod("web-6f6", "owner", NOW, running(NOW, false));
    probed["spec"]["containers"][0]["readinessProbe"] = json!({"httpGet": {"path": "/up?token=hunter2", "port": 8080}});
    let expected = "Pod web-6f6, container app: not ready: its readiness probe (GET /up on port 8080) is not passing";
    assert_eq!(*inspect(&probed).unwrap().message, expected);

    let mut initializing = pod("web-6f6", "owner", NOW, waiting("PodInitializing", ""));
    let mut failing = crash_loop(2, NOW);
    failing["name"] = "migrate".into();
    initializing["status"]["initContainerStatuses"] =
        json!([{"name": "done", "state": exit(0, "Completed", NOW)}, failing]);
    let expected = "Pod web-6f6, init container migrate: CrashLoopBackOff: exit code 1";
    assert_eq!(*inspect(&initializing).unwrap().message, expected);

    let cause = "0/1 nodes are available: 1 Insufficient cpu";
    let text = format!("{cause}. no new claims to deallocate, preemption: 0/1 nodes are available: 1 No victims.");
    let condition = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": text});
    let pending = json!({"metadata": {"name": "web-6f6"}, "status": {"phase": "Pending", "conditions": [condition]}});
    assert_eq!(*inspect(&pending).unwrap().message, format!("Pod web-6f6: Unschedulable: {cause}"));
}

#[test]
fn output_of_containers_and_runtimes_is_never_kept() {
    let mut unstarted = exit(128, "StartError", NOW);
    unstarted["terminated"]["message"] = "exec: \"hunter2\": executable file not found in $PATH".into();
    let found = message(restarted(waiting("RunContainerError", "hunter2"), 1, unstarted));
    assert_eq!(found, "CrashLoopBackOff: StartError, exit code 128: executable file not found");
    assert_eq!(
        message(waiting("PostStartHookError", "Exec lifecycle hook ([login hunter2]) failed")),
        "PostStartHookError"
    );
    let mut crashing = pod("web", "owner", NOW, crash_loop(1, NOW));
    crashing["spec"]["containers"][0]["env"] = json!([{"name": "PASSWORD", "value": "hunter2"}]);
    let page =
        PodPage::decode(json!({"metadata": {"continue": ""}, "items": [crashing]}).to_string().as_bytes()).unwrap();
    assert!(page.pods.len() == 1 && page.next.is_none() && !format!("{page:?}").contains("hunter2"));
}

/// The stuck Pod of a StatefulSet that all Pods had at revision `old`, and that now wants `new`.
fn stuck(spec: Json, pods: &[(&str, u64, Json)]) -> Option<String> {
    let mut set = json!({"metadata": {"uid": "set"}, "status": {"currentRevision": "old", "updateRevision": "new"},
        "spec": {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 0}}}});
    set["spec"].as_object_mut().unwrap().extend(spec.as_object().unwrap().clone());
    let workload = Workload::of(&GroupKind::of("apps/v1", "StatefulSet"), &set, &Checks::default()).unwrap();
    let pods = pods.iter().enumerate().map(|(ordinal, (revision, age, container))| {
        let owner = if *revision == "foreign" { "other" } else { "set" };
        let mut pod = pod(&format!("db-{ordinal}"), owner, NOW - age, container.clone());
        pod["metadata"]["labels"] = json!({"controller-revision-hash": revision});
        if *revision == "terminating" {
            pod["metadata"]["deletionTimestamp"] = at(NOW).into();
        }
        Pod::read(&pod).unwrap()
    });
    let mut scan = PodScan::new(workload.revision().unwrap(), None);
    scan.add_page(&workload, &pods.collect::<Vec<_>>(), NOW);
    scan.finish(&workload, false).1.map(|pod| pod.name)
}

#[test]
fn only_a_pod_that_blocks_the_update_is_stuck() {
    let ready = |revision| (revision, 900, running(NOW - 900, true));
    let starting = |revision, age| (revision, age, running(NOW - age, false));
    let failing = |revision, age| (revision, age, waiting("ErrImagePull", NOT_FOUND));
    let (default, parallel) = (|| json!({}), || json!({"podManagementPolicy": "Parallel"}));
    let strategy = |strategy: Json| json!({"updateStrategy": strategy});
    let cases = [
        (default(), vec![ready("new"), failing("bad", 1)], Some("db-1")),
        (default(), vec![ready("new"), starting("bad", 60)], Some("db-1")),
        (default(), vec![failing("old", 60)], Some("db-0")),
        (default(), vec![ready("new"), failing("old", 60), failing("old", 60)], Some("db-1")),
        (strategy(json!({"type": "RollingUpdate"})), vec![failing("old", 60), failing("old", 60)], Some("db-1")),
        (default(), vec![ready("new"), starting("bad", 59)], None),
        (default(), vec![ready("new"), ready("bad")], None),
        (default(), vec![ready("old"), failing("new", 900)], None),
        (default(), vec![starting("old", 300), ready("new")], None),
        (default(), vec![failing("old", 900), starting("new", 5)], None),
        (default(), vec![failing("bad", 900), ready("terminating")], None),
        (default(), vec![ready("new"), failing("foreign", 900)], None),
        (parallel(), vec![failing("old", 900), ready("new")], None),
        (parallel(), vec![failing("bad", 900), starting("new", 5)], None),
        (strategy(json!({"type": "OnDelete"})), vec![ready("new"), failing("bad", 900)], None),
        (strategy(json!({"rollingUpdate": {"partition": 2}})), vec![ready("old"), failing("bad", 900)], None),
    ];
    for (index, (spec, pods, expected)) in cases.into_iter().enumerate() {
        assert_eq!(stuck(spec, &pods).as_deref(), expected, "case {index}");
    }
}
