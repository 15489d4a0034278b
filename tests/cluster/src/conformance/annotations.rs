//! Conformance cases for per-object apply and prune annotations, ignore rules, autoscalers and hooks.

use proto_model::variant::Ignore;
use proto_model::{Identity, Permit, Settings};
use serde_json::{Value as Json, json};
use spoke_core::limits;
use spoke_core::port::OWNER_LABEL;

use super::World;
use super::driver::{Driver, permit_all};
use super::spoke::{APPLIED_HEALTHY, until_corrected, until_exists, without_owner};

fn config(world: &World, name: &str, value: &str) -> Json {
    without_owner(world.config_map(name, json!({"key": value})))
}

fn annotated(mut manifest: Json, annotation: &str, value: &str) -> Json {
    manifest["metadata"]["annotations"][annotation] = value.into();
    manifest
}

pub async fn keep_policy_orphans_the_object(world: &World) {
    let mut driver = Driver::new(world).await;
    let kept = annotated(config(world, "a", "1"), "helm.sh/resource-policy", "keep");
    let rest = config(world, "b", "1");
    driver.assign(Settings::default(), &[kept, rest.clone(), config(world, "c", "1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    // A kept object does not count towards the permitted deletions.
    let one = Permit { deletions: 1, ..Permit::default() };
    driver.assign_all(one, &[(super::driver::BUNDLE, Settings::default(), &[rest])]);
    driver.until("applied", |report| (report.objects == 1).then_some(())).await;
    driver.until_summary(APPLIED_HEALTHY).await;
    let object = world.object(&world.config_map_id("a")).await;
    assert_eq!(object["data"]["key"], "1");
    assert!(object["metadata"]["labels"].get(OWNER_LABEL).is_none(), "{object}");
    assert_eq!(world.get(&world.config_map_id("c")).await, None);
}

pub async fn prune_confirm_waits_for_approval(world: &World) {
    let mut driver = Driver::new(world).await;
    driver.assign(Settings::default(), &[annotated(config(world, "a", "1"), "drover.dev/prune", "confirm")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    driver.assign(Settings::default(), &[]);
    driver.until_summary("Failed").await;
    assert!(world.get(&world.config_map_id("a")).await.is_some());
    let permit = Permit { confirmed: true, ..permit_all() };
    driver.assign_all(permit, &[(super::driver::BUNDLE, Settings::default(), &[])]);
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(world.get(&world.config_map_id("a")).await, None);
}

pub async fn prune_first_deletes_before_applying(world: &World) {
    let mut driver = Driver::new(world).await;
    let mut first = annotated(config(world, "a", "1"), "drover.dev/prune", "first");
    first["metadata"]["finalizers"] = json!(["example.com/hold"]);
    driver.assign(Settings::default(), &[first]);
    driver.until_summary(APPLIED_HEALTHY).await;
    driver.assign(Settings::default(), &[config(world, "b", "1")]);
    // The spoke reports finalizers but never removes them.
    driver.until_summary("is waiting for finalizer example.com/hold").await;
    driver.advance_clock(limits::RETRY_MILLIS_MAX * 2);
    driver.run_for(300).await;
    assert_eq!(world.get(&world.config_map_id("b")).await, None, "the new object must wait for the deletion");
    world.edit(&world.config_map_id("a"), json!({"metadata": {"finalizers": null}})).await;
    driver.advance_clock(limits::RETRY_MILLIS_MAX * 2);
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(world.get(&world.config_map_id("a")).await, None);
    assert!(world.get(&world.config_map_id("b")).await.is_some());
}

pub async fn create_only_object_is_never_updated(world: &World) {
    let mut driver = Driver::new(world).await;
    let once = |name: &str, value: &str| annotated(config(world, name, value), "drover.dev/apply", "createOnly");
    world.create(&config(world, "theirs", "theirs")).await;
    driver.assign(Settings::default(), &[once("a", "1"), once("theirs", "1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    driver.assign(Settings::default(), &[once("a", "2"), once("theirs", "2"), config(world, "b", "1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let a = world.config_map_id("a");
    assert_eq!(world.object(&a).await["data"]["key"], "1");
    assert_eq!(world.object(&world.config_map_id("theirs")).await["data"]["key"], "theirs");
    world.edit(&a, json!({"data": {"key": "by hand"}})).await;
    driver.run_for(500).await;
    assert_eq!(world.object(&a).await["data"]["key"], "by hand");
    // It is recreated if it is deleted.
    world.remove(&a).await;
    until_exists(&mut driver, world, &a).await;
    assert_eq!(world.object(&a).await["data"]["key"], "2");
    // The object that Drover created is pruned; the one that already existed is kept.
    driver.assign(Settings::default(), &[]);
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(world.get(&a).await, None);
    assert!(world.get(&world.config_map_id("theirs")).await.is_some());
}

pub async fn replace_annotation_recreates_immutable_object(world: &World) {
    let mut driver = Driver::new(world).await;
    let fixed = |value: &str| {
        let mut config = config(world, "a", value);
        config["immutable"] = true.into();
        config
    };
    driver.assign(Settings::default(), &[fixed("1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let a = world.config_map_id("a");
    let before = world.get(&a).await.unwrap().uid;
    driver.assign(Settings::default(), &[fixed("2")]);
    driver.until_summary("annotate it drover.dev/replace: recreate").await;
    assert_eq!(world.object(&a).await["data"]["key"], "1");
    driver.assign(Settings::default(), &[annotated(fixed("2"), "drover.dev/replace", "recreate")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let after = world.get(&a).await.unwrap();
    assert_ne!(after.uid, before);
    assert_eq!(world.object(&a).await["data"]["key"], "2");
}

pub async fn reconcile_disabled_stops_updates_and_deletion(world: &World) {
    let mut driver = Driver::new(world).await;
    driver.assign(Settings::default(), &[config(world, "a", "1"), config(world, "b", "1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let a = world.config_map_id("a");
    let off = json!({"metadata": {"annotations": {"drover.dev/reconcile": "disabled"}}, "data": {"key": "by hand"}});
    world.edit(&a, off).await;
    driver.until_summary("is not reconciled").await;
    driver.assign(Settings::default(), &[config(world, "a", "2"), config(world, "b", "2")]);
    driver.until_summary("Waiting").await;
    until_corrected(&mut driver, world, &world.config_map_id("b"), "/data/key", "2").await;
    assert_eq!(world.object(&a).await["data"]["key"], "by hand");
    // The object is not pruned either.
    driver.assign(Settings::default(), &[config(world, "b", "2")]);
    driver.until_summary("is not reconciled").await;
    driver.assign(Settings::default(), &[config(world, "a", "2"), config(world, "b", "2")]);
    driver.until_summary("is not reconciled").await;
    world.edit(&a, json!({"metadata": {"annotations": {"drover.dev/reconcile": null}}})).await;
    until_corrected(&mut driver, world, &a, "/data/key", "2").await;
    driver.until_summary(APPLIED_HEALTHY).await;
}

pub async fn an_ignored_field_is_set_once_and_left_to_others(world: &World) {
    let mut driver = Driver::new(world).await;
    let rule = Ignore { kind: Some("ConfigMap".into()), fields: vec!["/data/key".into()], ..Ignore::default() };
    let settings = || Settings { ignore: vec![rule.clone()], ..Settings::default() };
    let with = |key: &str, more: &str| without_owner(world.config_map("a", json!({"key": key, "more": more})));
    driver.assign(settings(), &[with("1", "1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let a = world.config_map_id("a");
    assert_eq!(world.object(&a).await["data"], json!({"key": "1", "more": "1"}), "the field must be set on creation");
    driver.assign(settings(), &[with("2", "2")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(
        world.object(&a).await["data"],
        json!({"key": "1", "more": "2"}),
        "the field must not be changed or removed"
    );
    world.edit(&a, json!({"data": {"key": "theirs"}})).await;
    driver.run_for(700).await;
    assert_eq!(world.object(&a).await["data"]["key"], "theirs", "a change to the field must be kept");
    driver.assign(settings(), &[with("3", "3")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(world.object(&a).await["data"], json!({"key": "theirs", "more": "3"}));
    // Drift in another field is still corrected, without touching the ignored field.
    world.edit(&a, json!({"data": {"more": "drift", "key": "again"}})).await;
    until_corrected(&mut driver, world, &a, "/data/more", "3").await;
    assert_eq!(world.object(&a).await["data"]["key"], "again");
}

pub async fn autoscaler_owns_replicas(world: &World) {
    let mut driver = Driver::new(world).await;
    let deployment = |name: &str, image: &str| {
        let mut deployment = world.deployment(name, json!({}));
        deployment["spec"]["replicas"] = 1.into();
        deployment["spec"]["template"]["spec"]["containers"][0]["image"] = image.into();
        without_owner(deployment)
    };
    let scaler = |name: &str, of: &str| {
        let fields = json!({"spec": {"minReplicas": 1, "maxReplicas": 5,
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": of}}});
        without_owner(world.manifest("autoscaling/v2", "HorizontalPodAutoscaler", name, fields))
    };
    // `near` has an autoscaler in the bundle, `far` has one outside it, and `fixed` has none.
    world.create(&scaler("theirs", "far")).await;
    let all = |image: &str| {
        [deployment("near", image), deployment("far", image), deployment("fixed", image), scaler("ours", "near")]
    };
    driver.assign(Settings::default(), &all("registry.example/app:1"));
    driver.until("applied", |report| (report.sync == proto_model::Sync::Applied).then_some(())).await;
    let id = |name: &str| world.identity("apps", "Deployment", name);
    for name in ["near", "far", "fixed"] {
        world.scale(&id(name), 3).await;
    }
    until_corrected(&mut driver, world, &id("fixed"), "/spec/replicas", 1).await;
    driver.assign(Settings::default(), &all("registry.example/app:2"));
    driver.until("applied", |report| (report.sync == proto_model::Sync::Applied).then_some(())).await;
    for (name, replicas) in [("near", 3), ("far", 3), ("fixed", 1)] {
        let object = world.object(&id(name)).await;
        assert_eq!(object["spec"]["replicas"], replicas, "{name}");
        assert_eq!(object["spec"]["template"]["spec"]["containers"][0]["image"], "registry.example/app:2", "{name}");
    }
    // An autoscaler that is created later also takes over the replicas.
    world.create(&scaler("later", "fixed")).await;
    world.scale(&id("fixed"), 4).await;
    driver.run_for(700).await;
    driver.assign(Settings::default(), &all("registry.example/app:3"));
    driver.until("applied", |report| (report.sync == proto_model::Sync::Applied).then_some(())).await;
    assert_eq!(world.object(&id("fixed")).await["spec"]["replicas"], 4);
    driver.run_for(300).await;
    let drifted = driver.until("no drift", |report| (!report.drifted).then_some(report.drifted)).await;
    assert!(!drifted);
}

pub async fn webhook_waits_for_its_service_endpoint(world: &World) {
    let mut driver = Driver::new(world).await;
    let name = format!("{}.example.com", world.namespace);
    let webhook = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": name},
        "webhooks": [{"name": name, "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": "Fail",
            "clientConfig": {"service": {"namespace": world.namespace, "name": "hook"}},
            "rules": [{"apiGroups": ["nothing.k8s.io"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["nothings"]}]}],
    });
    driver.assign(Settings::default(), &[config(world, "a", "1"), webhook]);
    driver.until_summary(&format!("is waiting for an endpoint of its webhook Service {}/hook", world.namespace)).await;
    let identity = Identity {
        namespace: String::new(),
        ..world.identity("admissionregistration.k8s.io", "ValidatingWebhookConfiguration", &name)
    };
    assert_eq!(world.get(&identity).await, None);
    let slice = world.manifest(
        "discovery.k8s.io/v1",
        "EndpointSlice",
        "hook-1",
        json!({"addressType": "IPv4", "endpoints": [{"addresses": ["10.0.0.9"], "conditions": {"ready": true}}], "ports": []}),
    );
    let mut slice = without_owner(slice);
    slice["metadata"]["labels"] = json!({"kubernetes.io/service-name": "hook"});
    world.create(&slice).await;
    driver.advance_clock(limits::RETRY_MILLIS_MAX * 2);
    driver.until_summary(APPLIED_HEALTHY).await;
    assert!(world.get(&identity).await.is_some());
    driver.remove();
    driver.until("the bundle is removed", |report| report.variant.is_none().then_some(())).await;
}

pub async fn hook_runs_once_and_is_deleted(world: &World) {
    let mut driver = Driver::new(world).await;
    let hook = |image: &str| annotated(without_owner(world.job("hook", image)), "drover.dev/hook-delete", "succeeded");
    driver.assign(Settings::default(), &[hook("registry.example/app:1"), config(world, "a", "1")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let job = world.identity("batch", "Job", "hook");
    until_deleted(&mut driver, world, &job).await;
    driver.run_for(700).await;
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(world.get(&job).await, None, "a completed hook must not run again");
    // The hook does not run again after a restart or an unrelated change.
    driver.restart(false).await;
    driver.assign(Settings::default(), &[hook("registry.example/app:1"), config(world, "a", "2")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    driver.run_for(500).await;
    assert_eq!(world.get(&job).await, None);
    // Changing the hook runs it again.
    driver.assign(Settings::default(), &[hook("registry.example/app:2"), config(world, "a", "2")]);
    until_exists(&mut driver, world, &job).await;
    driver.until_summary(APPLIED_HEALTHY).await;
    until_deleted(&mut driver, world, &job).await;
}

async fn until_deleted(driver: &mut Driver, world: &World, identity: &Identity) {
    for _ in 0..600 {
        driver.run_for(100).await;
        if world.get(identity).await.is_none() {
            return;
        }
    }
    panic!("{identity} was not deleted");
}

pub async fn drift_only_tolerates_edits_and_applies_commits(world: &World) {
    let mut driver = Driver::new(world).await;
    let rules = [("field", vec!["/data/key".to_owned()]), ("map", vec!["/data".into()]), ("whole", Vec::new())];
    let rule =
        |(name, fields): (&str, _)| Ignore { name: Some(name.into()), fields, drift_only: true, ..Ignore::default() };
    let settings = Settings { ignore: rules.clone().map(rule).into(), ..Settings::default() };
    let names = rules.map(|(name, _)| name);
    for value in ["1", "2"] {
        let manifest =
            |name| annotated(without_owner(world.config_map(name, json!({"key": value, "more": "1"}))), "note", "git");
        driver.assign(settings.clone(), &names.map(manifest));
        driver.until_summary(APPLIED_HEALTHY).await;
        for id in names.map(|name| world.config_map_id(name)) {
            assert_eq!(world.object(&id).await["data"]["key"], value, "{id}");
            world.edit(&id, json!({"data": {"key": "theirs"}, "metadata": {"annotations": {"note": "theirs"}}})).await;
        }
        for name in ["field", "map"] {
            until_corrected(&mut driver, world, &world.config_map_id(name), "/metadata/annotations/note", "git").await;
        }
        driver.run_for(700).await;
        for id in names.map(|name| world.config_map_id(name)) {
            assert_eq!(world.object(&id).await["data"], json!({"key": "theirs", "more": "1"}), "{id}");
        }
    }
}
