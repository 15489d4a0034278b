//! Conformance cases for discovery and server-side apply.

use proto_model::{GroupKind, Identity};
use serde_json::json;
use spoke_core::port::{Kind, Op, Outcome, Reason};

use super::World;
use super::world::{failure, kind, live};

pub async fn kinds_and_scopes_are_discovered(world: &World) {
    for (group, name, namespaced, resource) in [
        ("", "ConfigMap", true, "configmaps"),
        ("", "Namespace", false, "namespaces"),
        ("apps", "Deployment", true, "deployments.apps"),
        ("rbac.authorization.k8s.io", "ClusterRole", false, "clusterroles.rbac.authorization.k8s.io"),
        ("apiextensions.k8s.io", "CustomResourceDefinition", false, "customresourcedefinitions.apiextensions.k8s.io"),
        ("batch", "CronJob", true, "cronjobs.batch"),
        ("networking.k8s.io", "Ingress", true, "ingresses.networking.k8s.io"),
        ("policy", "PodDisruptionBudget", true, "poddisruptionbudgets.policy"),
        ("storage.k8s.io", "StorageClass", false, "storageclasses.storage.k8s.io"),
    ] {
        let found = world.run(Op::Discover(kind(group, name))).await;
        assert_eq!(found, Outcome::Discovered { namespaced, resource: resource.into() }, "{name}");
    }
}

pub async fn unknown_kinds_are_reported(world: &World) {
    let old = Kind { version: "v1beta1".into(), ..kind("apps", "Deployment") };
    for missing in [kind("", "Nothing"), kind("nowhere.example.com", "Nothing"), old] {
        let failed = failure(world.run(Op::Discover(missing.clone())).await);
        assert_eq!(failed.reason, Reason::NoSuchKind, "{missing:?}");
        let mut manifest = world.config_map("a", json!({}));
        manifest["apiVersion"] = format!("{}/{}", missing.kind.group, missing.version).trim_start_matches('/').into();
        manifest["kind"] = missing.kind.kind.as_str().into();
        assert_eq!(world.apply_rejected(&manifest).await.reason, Reason::NoSuchKind, "{missing:?}");
        let identity = Identity { kind: missing.kind.clone(), ..world.config_map_id("a") };
        let read = world.run(Op::Get { identity, version: missing.version.clone() }).await;
        // If the kind is served at another version, the read uses that version.
        match missing.kind.kind.as_str() {
            "Deployment" => assert_eq!(read, Outcome::Got(None)),
            _ => assert_eq!(failure(read).reason, Reason::NoSuchKind, "{missing:?}"),
        }
    }
}

pub async fn apply_creates_updates_and_is_idempotent(world: &World) {
    let one = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    assert!(!one.uid.is_empty() && !one.resource_version.is_empty() && !one.deleting);
    assert_eq!(one.identity, world.config_map_id("a"));
    assert_eq!(one.version, "v1");
    assert_eq!(world.get(&one.identity).await.as_ref(), Some(&one));

    let same = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    assert_eq!(same.resource_version, one.resource_version);

    let two = world.applied(&world.config_map("a", json!({"key": "2"}))).await;
    assert_eq!(two.uid, one.uid);
    assert_ne!(two.resource_version, one.resource_version);
    assert_eq!(two.managed, one.managed, "the set of managed fields must not change");
    assert_eq!(world.object(&one.identity).await["data"], json!({"key": "2"}));
}

pub async fn apply_removes_omitted_fields(world: &World) {
    let one = world.applied(&world.config_map("a", json!({"key": "1", "other": "2"}))).await;
    let two = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    assert_eq!(world.object(&one.identity).await["data"], json!({"key": "1"}));
    assert_ne!(two.managed, one.managed);

    // An omitted field returns to its default, and its nested fields are removed with it.
    let probe = json!({"livenessProbe": {"httpGet": {"path": "/", "port": 80}}});
    let mut manifest = world.deployment("d", probe);
    manifest["spec"]["replicas"] = 0.into();
    let one = world.applied(&manifest).await;
    let created = one.object.unwrap();
    assert_eq!(created["spec"]["replicas"], 0);
    assert_eq!(created.pointer("/spec/template/spec/containers/0/livenessProbe/periodSeconds"), Some(&json!(10)));
    let mut manifest = world.deployment("d", json!({}));
    manifest["metadata"]["labels"]["more"] = "x".into();
    let created = world.applied(&manifest).await.object.unwrap();
    assert_eq!(created["spec"]["replicas"], 1);
    assert_eq!(created.pointer("/spec/template/spec/containers/0/livenessProbe"), None);
}

pub async fn a_dry_run_changes_nothing(world: &World) {
    let manifest = world.config_map("a", json!({"key": "1"}));
    let preview = live(world.dry_run(&manifest).await);
    assert_eq!(preview.object.unwrap()["data"], json!({"key": "1"}));
    assert_eq!(world.get(&world.config_map_id("a")).await, None);

    let one = world.applied(&manifest).await;
    let preview = live(world.dry_run(&world.config_map("a", json!({"key": "2"}))).await);
    assert_eq!(preview.object.unwrap()["data"], json!({"key": "2"}));
    assert_eq!(preview.resource_version, one.resource_version);
    assert_eq!(world.get(&one.identity).await, Some(one));

    let mut bad = world.deployment("d", json!({}));
    bad["spec"]["selector"] = json!({"matchLabels": {"app": "other"}});
    assert_eq!(failure(world.dry_run(&bad).await).reason, Reason::Invalid);
    let mut elsewhere = world.config_map("a", json!({}));
    elsewhere["metadata"]["namespace"] = "not-there".into();
    assert_eq!(failure(world.dry_run(&elsewhere).await).reason, Reason::NoSuchNamespace);
}

pub async fn a_stale_resource_version_is_a_conflict(world: &World) {
    let one = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    let mut manifest = world.config_map("a", json!({"key": "2"}));
    manifest["metadata"]["resourceVersion"] = one.resource_version.as_str().into();
    let two = world.applied(&manifest).await;
    assert_ne!(two.resource_version, one.resource_version);
    manifest["data"]["key"] = "3".into();
    assert_eq!(world.apply_rejected(&manifest).await.reason, Reason::Conflict);
    assert_eq!(world.object(&one.identity).await["data"], json!({"key": "2"}));
}

pub async fn secret_string_data_becomes_data(world: &World) {
    let manifest = world.manifest("v1", "Secret", "s", json!({"stringData": {"key": "value"}}));
    let live = world.applied(&manifest).await;
    let object = live.object.unwrap();
    assert_eq!(object["data"], json!({"key": "dmFsdWU="}));
    assert_eq!(object["type"], "Opaque");
    assert_eq!(object.get("stringData"), None);
    let same = world.applied(&manifest).await;
    assert_eq!(same.resource_version, live.resource_version);
    assert_eq!(same.managed, live.managed);
}

pub async fn cluster_scoped_object_needs_no_namespace(world: &World) {
    let name = format!("role:{}", world.namespace);
    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]);
    let mut manifest = world.manifest("rbac.authorization.k8s.io/v1", "ClusterRole", &name, json!({"rules": rules}));
    // The namespace of a cluster-scoped object is ignored.
    let live = world.applied(&manifest).await;
    assert_eq!(live.identity.namespace, "");
    manifest["metadata"].as_object_mut().unwrap().remove("namespace");
    let same = world.applied(&manifest).await;
    assert_eq!(same.resource_version, live.resource_version);
    assert_eq!(world.delete(&live.identity, &live.uid).await, Outcome::Deleted);
    assert_eq!(world.get(&live.identity).await, None);
}

pub async fn all_kinds_and_all_owned_objects_are_listed(world: &World) {
    let kinds = world.cluster.kinds().await.unwrap();
    for (group, name) in [("", "ConfigMap"), ("apps", "Deployment"), ("batch", "Job"), ("", "Namespace")] {
        assert!(kinds.contains(&kind(group, name)), "{name}");
    }
    let one = world.applied(&world.config_map("ours", json!({"key": "1"}))).await;
    let mut foreign = world.config_map("foreign", json!({}));
    foreign["metadata"].as_object_mut().unwrap().remove("labels");
    world.create(&foreign).await;
    let owned = world.cluster.owned(kind("", "ConfigMap")).await.unwrap();
    let here: Vec<_> = owned.into_iter().filter(|live| live.identity.namespace == world.namespace).collect();
    assert_eq!(here.len(), 1);
    assert_eq!(here[0].uid, one.uid);
    assert_eq!(here[0].managed, one.managed);
    assert_eq!(here[0].owners, one.owners);
    assert_eq!(here[0].object, None);
    let missing =
        Kind { kind: GroupKind { group: "nowhere.example.com".into(), kind: "X".into() }, version: "v1".into() };
    assert_eq!(world.cluster.owned(missing).await.unwrap_err().reason, Reason::NoSuchKind);
}

pub async fn an_apply_can_require_absence_or_a_uid(world: &World) {
    let with = |key: &str, value: &str| {
        let mut manifest = world.config_map("a", json!({"key": key}));
        manifest["metadata"][key] = value.into();
        manifest
    };
    let creation = with("resourceVersion", spoke_core::port::MUST_NOT_EXIST);
    let first = world.applied(&creation).await;
    assert_eq!(world.apply_rejected(&creation).await.reason, Reason::Conflict);
    let update = with("uid", &first.uid);
    world.applied(&update).await;
    world.remove(&first.identity).await;
    assert_eq!(world.apply_rejected(&update).await.reason, Reason::Conflict);
    world.applied(&creation).await;
    assert_eq!(world.apply_rejected(&update).await.reason, Reason::Conflict);
}
