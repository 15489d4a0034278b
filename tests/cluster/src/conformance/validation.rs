//! Conformance cases for API server validation. Each error message must name the invalid field.

use serde_json::{Value as Json, json};
use spoke_core::port::Reason;

use super::World;

async fn assert_invalid(world: &World, manifest: &Json, field: &str) {
    let failure = world.apply_rejected(manifest).await;
    assert_eq!(failure.reason, Reason::Invalid, "{failure}");
    assert!(failure.message.contains(field), "{failure:?} does not name {field}");
}

fn without(mut manifest: Json, pointer: &str) -> Json {
    let (parent, field) = pointer.rsplit_once('/').unwrap();
    manifest.pointer_mut(parent).unwrap().as_object_mut().unwrap().remove(field).unwrap();
    manifest
}

fn with(mut manifest: Json, pointer: &str, value: Json) -> Json {
    let (parent, field) = pointer.rsplit_once('/').unwrap();
    manifest.pointer_mut(parent).unwrap()[field] = value;
    manifest
}

pub async fn rejects_incomplete_workloads(world: &World) {
    let good = world.deployment("d", json!({}));
    assert_invalid(world, &without(good.clone(), "/spec/selector"), "spec.selector").await;
    let other = with(good.clone(), "/spec/selector", json!({"matchLabels": {"app": "other"}}));
    assert_invalid(world, &other, "spec.template.metadata.labels").await;
    let empty = with(good.clone(), "/spec/template/spec/containers", json!([]));
    assert_invalid(world, &empty, "spec.template.spec.containers").await;
    assert_invalid(
        world,
        &without(good.clone(), "/spec/template/spec/containers/0/image"),
        "spec.template.spec.containers[0].image",
    )
    .await;
    let mounts = json!([{"name": "nowhere", "mountPath": "/x"}]);
    let mounting = with(good, "/spec/template/spec/containers/0/volumeMounts", mounts);
    assert_invalid(world, &mounting, "spec.template.spec.containers[0].volumeMounts[0].name").await;
    let claim = json!({"metadata": {"name": "nowhere"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
    }});
    let mut claiming = with(mounting, "/spec/volumeClaimTemplates", json!([claim]));
    claiming["kind"] = "StatefulSet".into();
    world.applied(&claiming).await;
    let job = world.job("j", "registry.example/app:1");
    assert_invalid(world, &without(job, "/spec/template/spec/restartPolicy"), "spec.template.spec.restartPolicy").await;
    let cron = world.manifest("batch/v1", "CronJob", "c", json!({"spec": {
        "jobTemplate": {"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "a", "image": "b"}]}}}},
    }}));
    assert_invalid(world, &cron, "spec.schedule").await;
}

pub async fn rejects_unknown_and_mistyped_fields(world: &World) {
    let good = world.deployment("d", json!({}));
    assert_invalid(world, &with(good.clone(), "/spec/replcas", json!(1)), ".spec.replcas").await;
    assert_invalid(world, &with(good, "/spec/replicas", json!("three")), ".spec.replicas").await;
    let map = world.config_map("a", json!({"key": 1}));
    assert_invalid(world, &map, ".data.key").await;
    let map = with(world.config_map("a", json!({})), "/date", json!({}));
    assert_invalid(world, &map, ".date").await;
}

pub async fn rejects_out_of_range_values(world: &World) {
    assert_invalid(world, &world.service("s", json!([{"port": 99_999}])), "spec.ports[0].port").await;
    let two = json!([{"port": 80}, {"port": 81}]);
    assert_invalid(world, &world.service("s", two), "spec.ports[0].name").await;
    assert_invalid(world, &with(world.deployment("d", json!({})), "/spec/replicas", json!(-1)), "spec.replicas").await;
    assert_invalid(world, &world.config_map("a", json!({"a/b": "1"})), "data").await;
    let claim = json!({"resources": {"requests": {"storage": "1Gi"}}});
    assert_invalid(
        world,
        &world.manifest("v1", "PersistentVolumeClaim", "c", json!({"spec": claim})),
        "spec.accessModes",
    )
    .await;
}

pub async fn rejects_badly_encoded_bytes(world: &World) {
    let with_bytes = |name: &str, field: &str, text: &str| {
        let kind = if field == "data" { "Secret" } else { "ConfigMap" };
        let mut manifest = world.manifest("v1", kind, name, json!({}));
        manifest[field] = json!({"key": text});
        manifest
    };
    assert_invalid(world, &with_bytes("a", "data", "no base64"), "base64").await;
    assert_invalid(world, &with_bytes("a", "binaryData", "no base64"), "base64").await;
    // Line breaks, as `base64` prints them, and non-zero padding bits are accepted.
    let live = world.applied(&with_bytes("a", "data", "aGVs\nbG9=\n")).await;
    assert_eq!(world.object(&live.identity).await["data"], json!({"key": "aGVsbG8="}));
    world.applied(&with_bytes("a", "binaryData", "aGVs\nbG8=\n")).await;
}

pub async fn rejects_oversized_values(world: &World) {
    let text = "x".repeat(600 * 1024);
    world.applied(&world.config_map("a", json!({"one": text}))).await;
    assert_invalid(world, &world.config_map("b", json!({"one": text, "two": text})), "Too long").await;
}

pub async fn null_fields_are_omitted(world: &World) {
    let mut manifest = world.deployment("a", json!({"args": null}));
    manifest["spec"]["replicas"] = Json::Null;
    manifest["spec"]["strategy"] = Json::Null;
    let live = world.applied(&manifest).await;
    assert_eq!(world.object(&live.identity).await["spec"]["replicas"], json!(1));
}

pub async fn rejects_invalid_names_and_labels(world: &World) {
    assert_invalid(world, &world.config_map("Upper", json!({})), "metadata.name").await;
    let labelled = with(world.config_map("a", json!({})), "/metadata/labels/key", json!("no good value"));
    assert_invalid(world, &labelled, "metadata.labels").await;
    let numeric = with(world.config_map("a", json!({})), "/metadata/labels/key", json!(1));
    assert_invalid(world, &numeric, "metadata.labels").await;
}

pub async fn rejects_changes_to_immutable_fields(world: &World) {
    world.applied(&world.job("j", "registry.example/app:1")).await;
    assert_invalid(world, &world.job("j", "registry.example/app:2"), "spec.template").await;

    let good = world.deployment("d", json!({}));
    world.applied(&good).await;
    let other = with(good, "/spec/selector", json!({"matchLabels": {"app": "d", "x": "y"}}));
    let other = with(other, "/spec/template/metadata/labels/x", json!("y"));
    assert_invalid(world, &other, "spec.selector").await;

    let map = with(world.config_map("fixed", json!({"key": "1"})), "/immutable", json!(true));
    world.applied(&map).await;
    assert_invalid(world, &with(map, "/data/key", json!("2")), "data").await;

    let service = world.service("s", json!([{"port": 80}]));
    world.applied(&service).await;
    assert_invalid(world, &with(service, "/spec/clusterIP", json!("10.0.0.250")), "spec.clusterIP").await;

    let role = |name: &str| json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name});
    let binding = world.manifest(
        "rbac.authorization.k8s.io/v1",
        "RoleBinding",
        "b",
        json!({"roleRef": role("view"), "subjects": []}),
    );
    world.applied(&binding).await;
    assert_invalid(world, &with(binding, "/roleRef", role("edit")), "roleRef").await;

    let secret = world.manifest("v1", "Secret", "s", json!({"type": "Opaque", "stringData": {"key": "1"}}));
    world.applied(&secret).await;
    assert_invalid(world, &with(secret, "/type", json!("example.com/other")), "type").await;
}

pub async fn rejects_missing_namespace_or_name(world: &World) {
    let map = without(world.config_map("a", json!({})), "/metadata/namespace");
    assert_invalid(world, &map, "metadata.namespace").await;
    assert_invalid(world, &without(world.config_map("a", json!({})), "/metadata/name"), "name").await;
}

pub async fn errors_never_contain_secret_values(world: &World) {
    for field in [
        json!({"data": {"key": "hush hush"}}),
        json!({"stringData": {"bad/key": "hush hush"}}),
        json!({"stringData": {"key": ["hush hush"]}}),
    ] {
        let failure = world.apply_rejected(&world.manifest("v1", "Secret", "s", field)).await;
        assert_eq!(failure.reason, Reason::Invalid, "{failure}");
        assert!(!failure.message.contains("hush"), "{failure}");
    }
}
