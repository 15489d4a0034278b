//! Tests the trees, events and manifests that a spoke reads from a cluster.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::decrypted::ANNOTATION;
use proto_model::object_list::{ObjectHealth, ObjectPage};
use proto_model::object_tree::ObjectTree;
use proto_model::{GroupKind, Health, Identity, object};
use serde_json::{Value as Json, json};
use spoke_core::limits;
use spoke_core::port::Reason;
use spoke_core::tree::{self, Root, Scope, Subject, TreeRead};
use spoke_memory::{Fault, Memory};

struct World {
    cluster: Memory,
    scope: Scope,
}

fn manifest(api_version: &str, kind: &str, name: &str, mut fields: Json) -> Json {
    (fields["apiVersion"], fields["kind"]) = (api_version.into(), kind.into());
    fields["metadata"] = json!({"name": name, "namespace": "default", "labels": {"app": "web"}});
    fields
}

fn pod_spec(password: &str) -> Json {
    let env = json!([{"name": "MODE", "value": "fast"}, {"name": "PASSWORD", "value": password}]);
    json!({"containers": [{"name": "proxy", "image": "proxy:1"}, {"name": "app", "image": "web:1", "env": env}]})
}

fn workload(kind: &str, name: &str, password: &str) -> Json {
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod_spec(password)});
    manifest(
        "apps/v1",
        kind,
        name,
        json!({"spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}}),
    )
}

fn pod(name: &str, password: &str) -> Json {
    let status = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    let mut pod = manifest("v1", "Pod", name, json!({"spec": pod_spec(password), "status": status}));
    pod["spec"]["nodeName"] = "till-1".into();
    pod
}

fn crashing(mut pod: Json) -> Json {
    pod["status"] = json!({"phase": "Running", "containerStatuses": [{
        "name": "app", "restartCount": 4, "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled", "message": "hunter in the log"}},
    }]});
    pod
}

fn outline(tree: &ObjectTree) -> Vec<String> {
    tree.nodes.iter().map(|node| "-".repeat(node.depth as usize) + node.status.object.name.as_str()).collect()
}

impl World {
    fn new() -> Self {
        Self { cluster: Memory::volatile("edge"), scope: Scope::default() }
    }

    /// Returns the uid.
    fn create(&self, manifest: &Json) -> String {
        self.cluster.with_state(|state, now| {
            let live = state.create(manifest, "test", now).unwrap();
            // The simulated controllers finish first, so that they leave the status alone.
            state.advance(now + 60_000);
            if let Some(status) = manifest.get("status") {
                state.edit(&live.identity, "kubelet", |object| object["status"] = status.clone(), now).unwrap();
            }
            live.uid
        })
    }

    fn root(&mut self, manifest: &Json) -> String {
        let (uid, object) = (self.create(manifest), object::identity(manifest).unwrap());
        let status = ObjectHealth { object, health: Health::Healthy, message: String::new() };
        self.scope.roots.push(Root { status, version: "v1".into(), uid: Some(uid.clone()), marks: Default::default() });
        uid
    }

    fn child(&self, owner: &str, mut manifest: Json) -> String {
        manifest["metadata"]["ownerReferences"] = json!([{"uid": owner, "controller": true}]);
        self.create(&manifest)
    }

    fn event(&self, second: u32, uid: &str, kind: &str, message: &str) {
        let fields = json!({"involvedObject": {"uid": uid}, "type": kind, "reason": "Failed", "message": message,
            "count": 3, "lastTimestamp": format!("2026-01-01T00:00:{second:02}Z")});
        self.create(&manifest("v1", "Event", &format!("event-{second}"), fields));
    }

    async fn read(&self, subject: Subject) -> Result<ObjectTree, String> {
        TreeRead { scope: self.scope.clone(), subject, now_unix_millis: 0 }.run(&self.cluster).await
    }

    async fn page(&self) -> ObjectTree {
        let objects = self.scope.roots.iter().map(|root| root.status.clone()).collect();
        self.read(Subject::Page(ObjectPage { objects, ..ObjectPage::default() })).await.unwrap()
    }

    async fn object(&self, kind: &str, name: &str) -> Result<ObjectTree, String> {
        let kind = GroupKind::of("v1", kind);
        self.read(Subject::Object(Identity { kind, namespace: String::new(), name: name.into() })).await
    }
}

#[tokio::test]
async fn tree_has_only_descendants_and_the_worst_first() {
    let mut world = World::new();
    let web = world.root(&workload("Deployment", "web", ""));
    let mut history = workload("ReplicaSet", "web-0", "");
    history["spec"]["replicas"] = 0.into();
    world.child(&web, history);
    world.child(&world.child(&web, workload("ReplicaSet", "web-1", "")), pod("web-1-a", ""));
    world.child(&world.child(&web, workload("ReplicaSet", "web-2", "")), crashing(pod("web-2-a", "")));
    world.child("another-uid", crashing(pod("stranger", "")));

    let claim = |name: &str| {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        manifest("v1", "PersistentVolumeClaim", name, json!({"spec": spec}))
    };
    let mut database = workload("StatefulSet", "db", "");
    database["spec"]["volumeClaimTemplates"] = json!([claim("data")]);
    world.root(&database);
    world.create(&claim("data-db-0"));
    world.create(&claim("data-db-other-0"));

    let mut job = json!({"spec": {"template": {"spec": pod_spec("")}}});
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    let cron = world.root(&manifest(
        "batch/v1",
        "CronJob",
        "sum",
        json!({"spec": {"schedule": "@daily", "jobTemplate": job}}),
    ));
    world.child(&world.child(&cron, manifest("batch/v1", "Job", "sum-1", job)), pod("sum-1-a", ""));

    let page = world.page().await;
    assert_eq!(outline(&page).join(" "), "web -web-2 --web-2-a -web-1 --web-1-a db -data-db-0 sum -sum-1 --sum-1-a");
    assert!(page.gaps.is_empty(), "{page:?}");
    let pods = tree::pods(&world.cluster, world.scope.clone(), 0).await.pods;
    let (status, worst) = (&pods[0].status, &pods[0].summary);
    assert_eq!(status.message, "container app: CrashLoopBackOff: OOMKilled, exit code 137");
    assert_eq!((pods.len(), worst.restarts(), &*worst.node, &*worst.containers[0].name), (3, 4, "till-1", "app"));
    let owners = world.object("pod", "web-2-a").await.unwrap().owners;
    assert_eq!(owners.iter().map(|owner| &*owner.name).collect::<Vec<_>>(), ["web", "web-2"]);
    assert_eq!(world.object("pod", "stranger").await, Ok(ObjectTree::default()));

    world.scope.roots[0].uid = Some("earlier".into());
    let replaced = world.object("deployment", "web").await.unwrap();
    assert_eq!((replaced.nodes.len(), &*replaced.manifest), (1, ""));
    assert_eq!(replaced.gaps, ["Deployment.apps default/web was deleted or replaced"]);

    let refusal = Fault { kind: Some(GroupKind::of("v1", "Pod")), ..Fault::of(Reason::Forbidden) };
    world.cluster.with_state(|state, _| state.inject_fault(refusal));
    assert!(world.page().await.gaps[1].starts_with("cannot list Pods in namespace default: Forbidden"));
    assert!(world.object("pod", "sum-1-a").await.unwrap_err().contains("grant it to the spoke's service account"));
}

#[tokio::test]
async fn an_operators_children_are_found_without_their_environment() {
    let mut world = World::new();
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    world.create(&json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "stores.example.com"}, "spec": {"group": "example.com", "scope": "Namespaced",
        "names": {"kind": "Store", "plural": "stores"}, "versions": [version]}}));
    let store = world.root(&manifest("example.com/v1", "Store", "main", json!({})));
    world.child(&world.child(&store, workload("StatefulSet", "db", "hunter2")), pod("db-0", "hunter2"));
    assert_eq!(outline(&world.page().await), ["main", "-db", "--db-0"]);
    let manifest = world.object("statefulset", "db").await.unwrap().manifest;
    assert!(manifest.contains("web:1") && !manifest.contains("hunter"), "{manifest}");
}

#[tokio::test]
async fn secrets_reach_no_manifest_or_event() {
    for mark in ["/spec/template/spec/containers/app/env/PASSWORD/value", "/spec/template", ""] {
        let mut world = World::new();
        let mut set = workload("StatefulSet", "db", "hunter2");
        set["metadata"]["annotations"] = json!({ANNOTATION: json!([mark]).to_string(),
            "kubectl.kubernetes.io/last-applied-configuration": "hunter0"});
        let set = world.root(&set);
        // An earlier revision had another password, also in a place that is no longer marked.
        let mut old = crashing(pod("db-0", "hunter1"));
        old["spec"]["containers"][0]["args"] = json!(["--key=hunter-old"]);
        let old = world.child(&set, old);
        world.event(1, &set, "Warning", "denied: \"hunter2\" is weak");
        world.event(2, &old, "Warning", "bad hunter1 and --key=hunter-old at https://a.example/b?sig=hunter3");
        world.event(3, &old, "Warning", "Liveness probe failed: hunter4");
        world.event(4, &old, "Warning", "OCI runtime create failed: invalid variable KEY=hunter5");
        world.event(5, &old, "Normal", "Started");
        world.event(6, "another-uid", "Warning", "hunter6");

        let (set, pod) = (world.object("statefulset", "db").await.unwrap(), world.object("pod", "db-0").await.unwrap());
        let all = format!("{set:?} {pod:?}");
        assert!(!all.contains("hunter") && !all.contains("managedFields"), "{mark}: {all}");
        assert_eq!((set.events.len(), pod.events.len(), set.events[3].count), (4, 3, 3));
        assert_eq!(set.events[3].message, "denied: *** is weak");
        let spec = serde_json::from_str::<Json>(&pod.manifest).unwrap()["spec"].take();
        match mark.ends_with("/value") {
            true => assert_eq!(spec["containers"][1]["env"], pod_spec("***")["containers"][1]["env"]),
            false => assert_eq!(spec, "***"),
        }
    }
}

#[tokio::test]
async fn an_object_is_masked_before_it_has_its_marks() {
    let mut world = World::new();
    world.root(&manifest("v1", "ConfigMap", "web", json!({"data": {"key": "hunter2", "mode": "fast"}})));
    world.scope.roots[0].marks.insert("/data/key".into());
    let manifest: Json = serde_json::from_str(&world.object("ConfigMap", "web").await.unwrap().manifest).unwrap();
    assert_eq!(manifest["data"], json!({"key": "***", "mode": "fast"}));
}

#[tokio::test]
async fn large_answers_are_cut_and_keep_the_worst() {
    let mut world = World::new();
    let set = world.root(&workload("DaemonSet", "agent", ""));
    for number in 0..limits::TREE_CHILDREN_MAX + 4 {
        world.child(&set, pod(&format!("agent-{number}"), ""));
    }
    world.child(&set, crashing(pod("agent-z", "")));
    (0..=limits::TREE_EVENTS_MAX as u32).for_each(|second| world.event(second, &set, "Warning", &second.to_string()));
    let agent = world.object("daemonset", "agent").await.unwrap();
    assert_eq!((agent.nodes[0].omitted_children, &*outline(&agent)[1]), (5, "-agent-z"));
    assert_eq!((agent.events.len(), &*agent.events[0].message), (50, "50"));
    assert_eq!(agent.gaps, ["only the newest 50 warnings are shown"]);

    world.root(&manifest("v1", "ConfigMap", "big", json!({"data": {"a": "ü".repeat(200_000), "b": "small"}})));
    let big = world.object("configmap", "big").await.unwrap();
    assert!(big.manifest.contains(r#"ü…","b":"small""#) && big.gaps[0].contains("larger than 192 KiB"), "{big:?}");
}
