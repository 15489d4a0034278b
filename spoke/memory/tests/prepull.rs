//! Tests the Pods with which a spoke pulls images ahead, on several nodes. `tests/node` has the real pulls.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::object;
use proto_model::prepull::{Cause, PrepullQuery, Progress, Pull};
use serde_json::{Value as Json, json};
use spoke_core::limits;
use spoke_core::port::Reason;
use spoke_core::prepull::{Prepull, sweep};
use spoke_memory::{Fault, Memory, Verb};

fn cluster() -> Memory {
    let cluster = Memory::volatile("edge");
    let taints = json!({"taints": [{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]});
    for (name, role, spec, conditions) in [
        ("cordoned", "till", json!({"unschedulable": true}), vec!["Ready"]),
        ("down", "spare", json!({}), vec![]),
        ("full", "archive", json!({}), vec!["Ready", "DiskPressure"]),
        ("gpu", "camera", taints, vec!["Ready"]),
        ("office", "office", json!({}), vec!["Ready"]),
        ("till", "till", json!({}), vec!["Ready"]),
    ] {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {"role": role}}, "spec": spec});
        cluster.with_state(|state, now| state.create(&node, "test", now).unwrap());
        let conditions: Vec<Json> = conditions.iter().map(|name| json!({"type": name, "status": "True"})).collect();
        set_status(&cluster, &node, &json!({"conditions": conditions}));
    }
    cluster
}

fn set_status(cluster: &Memory, manifest: &Json, status: &Json) {
    cluster.with_state(|state, now| {
        // The simulated controllers finish first, so that they leave the status alone.
        state.advance(now + 60_000);
        state
            .edit(&object::identity(manifest).unwrap(), "kubelet", |live| live["status"] = status.clone(), now)
            .unwrap();
    });
}

fn pods(cluster: &Memory) -> Vec<Json> {
    cluster.with_state(|state, _| {
        state.identities().filter(|one| one.kind.is("", "Pod")).filter_map(|one| state.object(one)).collect()
    })
}

fn pull(placement: Json) -> Pull {
    Pull { image: "denied/web:2".into(), namespace: "default".into(), placement, ..Pull::default() }
}

async fn ask(cluster: &Memory, pulls: impl IntoIterator<Item = &Pull>, now_unix_millis: u64) -> Progress {
    let query = PrepullQuery { pulls: pulls.into_iter().cloned().collect(), account: None };
    Prepull { bundle: "main/web".into(), query, now_unix_millis }.run(cluster).await.unwrap()
}

#[tokio::test]
async fn prepull_uses_the_nodes_of_the_workload() {
    let cluster = cluster();
    let role = |role: &str| pull(json!({"nodeSelector": {"role": role}}));
    let terms = json!([{"matchExpressions": [{"key": "role", "operator": "NotIn", "values": ["till"]}]}]);
    for (pull, nodes, cause) in [
        (pull(json!({})), "office till", None),
        (role("till"), "till", None),
        (
            pull(json!({"nodeSelectorTerms": terms, "tolerations": [{"key": "gpu", "value": "yes"}]})),
            "gpu office",
            None,
        ),
        (Pull { is_daemon: true, ..pull(json!({})) }, "cordoned office till", Some(Cause::DiskPressure)),
        (role("archive"), "", Some(Cause::DiskPressure)),
        (role("spare"), "", Some(Cause::Other)),
        (role("camera"), "", None),
        (Pull { namespace: "new".into(), secrets: vec!["login".into()], ..role("till") }, "", None),
    ] {
        let progress = ask(&cluster, [&pull], 0).await;
        let mut used: Vec<String> =
            pods(&cluster).iter().map(|pod| pod["spec"]["nodeName"].as_str().unwrap().into()).collect();
        used.sort();
        assert_eq!((&*used.join(" "), progress.problem.map(|problem| problem.cause)), (nodes, cause), "{pull:?}");
        assert_eq!(progress.note.contains("is left out"), nodes.is_empty() && cause.is_none());
    }
}

#[tokio::test]
async fn prepull_reads_the_kubelets_result() {
    let (cluster, pull) = (cluster(), pull(json!({"nodeName": "till"})));
    assert_eq!(ask(&cluster, [&pull], 0).await, Progress { total: 1, ..Progress::default() });
    let waiting = |reason: &str, message: &str| {
        let state = json!({"waiting": {"reason": reason, "message": format!("pulling \"denied/web:2\": {message}")}});
        json!({"phase": "Pending", "containerStatuses": [{"name": "drover-prepull", "image": pull.image, "state": state}]})
    };
    for (status, cause, is_excused) in [
        (waiting("ErrImagePull", "manifest unknown"), Cause::NotFound, true),
        (waiting("ErrImagePull", "401 Unauthorized"), Cause::Denied, true),
        (waiting("ErrImagePull", "no space left on device"), Cause::DiskPressure, false),
        (waiting("ErrImagePull", "connection refused"), Cause::Other, false),
        (waiting("ImagePullBackOff", ""), Cause::BackOff, true),
        (json!({"phase": "Failed", "message": "The node had condition: [DiskPressure]."}), Cause::DiskPressure, false),
    ] {
        set_status(&cluster, &pods(&cluster)[0], &status);
        assert_eq!(ask(&cluster, [&pull], 0).await.problem.unwrap().cause, cause);
        assert_eq!(ask(&cluster, [&Pull { is_optional: true, ..pull.clone() }], 0).await.is_complete(), is_excused);
    }
    ask(&cluster, [&pull], limits::PREPULL_REPLACE_MILLIS).await;
    assert_eq!(ask(&cluster, [&pull], 0).await.problem, None, "the evicted Pod is replaced");
    let pulled = json!({"phase": "Failed", "containerStatuses": [{"name": "drover-prepull", "imageID": "sha256:ab"}]});
    set_status(&cluster, &pods(&cluster)[0], &pulled);
    assert_eq!(ask(&cluster, [&pull], 0).await, Progress { pulled: 1, total: 1, ..Progress::default() });
    ask(&cluster, None, 0).await;
    assert!(pods(&cluster).is_empty());

    cluster
        .with_state(|state, _| state.inject_fault(Fault { verbs: vec![Verb::Apply], ..Fault::of(Reason::Forbidden) }));
    assert_eq!(ask(&cluster, [&pull], 0).await.problem.unwrap().cause, Cause::Rejected);
}

#[tokio::test]
async fn prepull_pods_are_bounded_and_swept() {
    let cluster = cluster();
    let pulls: Vec<Pull> = (0..9).map(|tag| Pull { image: format!("web:{tag}"), ..pull(json!({})) }).collect();
    for _ in 0..2 {
        assert_eq!((ask(&cluster, &pulls, 0).await.total, pods(&cluster).len()), (18, 8));
    }
    let own = &pods(&cluster)[0];
    let metadata = json!({"name": "copy", "namespace": "default", "labels": own["metadata"]["labels"]});
    let copy = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": own["spec"]});
    cluster.with_state(|state, now| state.create(&copy, "test", now).unwrap());
    // A Pod that starts between a sweep's list and its deletion is left to the next sweep.
    cluster.with_state(|state, now| state.advance(now + 60_000));
    sweep(&cluster, &["main/web".into()].into()).await.unwrap();
    assert_eq!(pods(&cluster).len(), 9);
    sweep(&cluster, &["main/other".into()].into()).await.unwrap();
    assert_eq!(Vec::from_iter(pods(&cluster).iter().map(|pod| &pod["metadata"]["name"])), ["copy"]);
}

fn waiting_status(reason: &str, message: &str) -> Json {
    let state = json!({"waiting": {"reason": reason, "message": message}});
    json!({"phase": "Pending", "containerStatuses": [{"name": "drover-prepull", "imageID": "", "state": state}]})
}

#[tokio::test]
async fn prepull_finishes_on_cri_o_and_without_the_nodes_that_refuse() {
    let cri_o = waiting_status("CreateContainerError", "executable file `/proc/drover-prepull` not found in $PATH");
    let full = json!({"phase": "Failed", "reason": "OutOfpods"});
    let arm = waiting_status("ErrImagePull", "no match for platform in manifest: not found");
    let no_space = waiting_status("ErrImagePull", "no space left on device");
    for (statuses, pulled, cause) in [
        ([&cri_o, &cri_o], 2, None),
        ([&cri_o, &full], 1, None),
        ([&full, &full], 0, None),
        ([&arm, &cri_o], 1, None),
        ([&no_space, &cri_o], 1, None),
        ([&arm, &arm], 0, Some(Cause::NotFound)),
    ] {
        let (cluster, pull) = (cluster(), pull(json!({})));
        ask(&cluster, [&pull], 0).await;
        cluster.with_state(|state, now| state.advance(now + 60_000));
        for (pod, status) in pods(&cluster).iter().zip(statuses) {
            let identity = object::identity(pod).unwrap();
            cluster.with_state(|state, now| {
                state.edit(&identity, "kubelet", |live| live["status"] = status.clone(), now).unwrap()
            });
        }
        let progress = ask(&cluster, [&pull], 0).await;
        assert_eq!((progress.pulled, progress.is_complete()), (pulled, cause.is_none()), "{progress:?}");
        assert_eq!(progress.note.contains("is left out on node"), pulled < 2 && cause.is_none());
        assert_eq!(progress.problem.map(|problem| problem.cause), cause);
    }
}

#[tokio::test]
async fn prepull_pods_have_probes_and_the_labels_that_their_namespace_asks_for() {
    let cluster = cluster();
    let annotations = json!({"prepull.drover.dev/labels": "team=shop, app.kubernetes.io/name=other"});
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "annotations": annotations}});
    cluster.with_state(|state, now| state.create(&namespace, "test", now).unwrap());
    ask(&cluster, [&Pull { namespace: "shop".into(), ..pull(json!({})) }], 0).await;
    let pod = &pods(&cluster)[0];
    assert_eq!(object::label(pod, "team"), Some("shop"));
    assert_eq!(object::label(pod, "app.kubernetes.io/name"), Some("drover-prepull"));
    assert!(pod["spec"]["containers"][0]["readinessProbe"].is_object());
}
