//! Tests bundles that hand a release to Argo Rollouts, Flagger, k3s or an upgrade controller. The tests play those controllers.

use proto_model::verdict::Verdict;
use proto_model::{Health, HealthCheck, Settings};
use serde_json::{Value as Json, json};

use super::fake::{World, config, manifest, permit};
use super::shop::{self, Shop};
use crate::agent::Event;
use crate::ledger::inventory::Inventory;
use crate::ledger::release::ReleaseRecord;

fn object(api_version: &str, kind: &str, name: &str, spec: Json) -> Json {
    let mut object = manifest(api_version, kind, name);
    object["spec"] = spec;
    object
}

/// The check keeps the Deployment's own health out of the results.
fn assign(world: &mut World, manifests: &[Json]) {
    let check = HealthCheck {
        api_version: "apps/v1".into(),
        kind: "Deployment".into(),
        healthy: "true".into(),
        ..HealthCheck::default()
    };
    world.assign(
        "main/web",
        Settings { namespace: Some("shop".into()), health: vec![check], ..Settings::default() },
        manifests,
    );
}

#[track_caller]
fn expect(world: &mut World, after_secs: u64, health: Health) {
    world.advance(after_secs * 1000);
    assert_eq!(world.report("main/web").health, health, "{}", world.summary("main/web"));
}

fn spec(world: &mut World, name: &str) -> Json {
    world.object_mut(name).manifest["spec"].clone()
}

fn take_field(world: &mut World, name: &str, field: &str, value: Json) {
    world.object_mut(name).manifest["spec"][field] = value;
    world.drift(name);
    world.advance(10_000);
}

fn deployment(image: &str) -> Json {
    let pod = json!({"containers": [{"image": image, "envFrom": [{"configMapRef": {"name": "settings"}}]}]});
    object("apps/v1", "Deployment", "web", json!({"replicas": 3, "template": {"spec": pod}}))
}

fn service(app: &str) -> Json {
    object("v1", "Service", "front", json!({"selector": {"app": app}, "ports": [{"port": 80}]}))
}

fn flagger(image: &str, setting: &str) -> [Json; 4] {
    let spec = json!({"targetRef": {"kind": "Deployment", "name": "web"}, "service": {"name": "front"}});
    [
        deployment(image),
        config("settings", setting),
        service("web"),
        object("flagger.app/v1beta1", "Canary", "canary", spec),
    ]
}

/// Image 1 is the promoted one, and every phase begins at noon.
fn analyse(world: &mut World, phase: &str, image: &str, setting: &str) {
    let status = json!({
        "phase": phase, "lastAppliedSpec": image, "lastPromotedSpec": "1", "trackedConfigs": {"configmap/settings": setting},
        "conditions": [{"type": "Promoted", "lastUpdateTime": "2026-01-01T12:00:00Z"}],
    });
    world.set_status("canary", status);
}

fn stamp_deployment(world: &mut World, generation: i64, time: &str) {
    let metadata = &mut world.object_mut("web").manifest["metadata"];
    metadata["generation"] = generation.into();
    metadata["managedFields"] =
        json!([{"manager": "drover/main/web", "operation": "Apply", "time": format!("2026-01-01T{time}:00Z")}]);
    world.touch("web");
}

fn restart(world: &mut World) {
    world.restart();
    world.step(Event::Connected);
    world.welcome(true);
}

fn initialized() -> World {
    let mut world = World::new();
    assign(&mut world, &flagger("1", "a"));
    analyse(&mut world, "Initialized", "1", "a");
    expect(&mut world, 2, Health::Healthy);
    world
}

#[test]
fn stale_canary_status_passes_no_change_even_after_a_restart() {
    for (image, setting) in [("2", "a"), ("1", "b")] {
        let mut world = initialized();
        world.log();
        assign(&mut world, &flagger(image, setting));
        expect(&mut world, 50, Health::Progressing);
        assert!(!world.log().iter().any(|line| line.contains("Applied Healthy")));
        restart(&mut world);
        expect(&mut world, 100, Health::Progressing);
        analyse(&mut world, "Progressing", image, setting);
        analyse(&mut world, "Succeeded", image, setting);
        expect(&mut world, 2, Health::Healthy);
        world.advance(60_000);
        restart(&mut world);
        expect(&mut world, 2, Health::Healthy);
    }
}

#[test]
fn canary_waits_two_intervals_unless_it_was_suspended_by_hand() {
    let mut world = initialized();
    assign(&mut world, &flagger("2", "a"));
    expect(&mut world, 115, Health::Progressing);
    expect(&mut world, 10, Health::Healthy);
    world.object_mut("canary").manifest["spec"]["suspend"] = true.into();
    world.touch("canary");
    assign(&mut world, &flagger("3", "a"));
    expect(&mut world, 600, Health::Progressing);
}

#[test]
fn failed_canary_blames_no_fix_and_recovers_with_a_rollback() {
    let mut world = initialized();
    for image in ["2", "3"] {
        assign(&mut world, &flagger(image, "a"));
        analyse(&mut world, "Failed", image, "a");
        expect(&mut world, 2, Health::Progressing);
        analyse(&mut world, "Progressing", image, "a");
        analyse(&mut world, "Failed", image, "a");
        expect(&mut world, 2, Health::Degraded);
    }
    assign(&mut world, &flagger("1", "a"));
    stamp_deployment(&mut world, 4, "12:00");
    expect(&mut world, 2, Health::Progressing);
    analyse(&mut world, "Failed", "1", "a");
    expect(&mut world, 2, Health::Healthy);
}

#[test]
fn failed_config_change_is_no_rollback() {
    let mut world = initialized();
    stamp_deployment(&mut world, 1, "11:00");
    assign(&mut world, &flagger("1", "b"));
    analyse(&mut world, "Progressing", "1", "b");
    analyse(&mut world, "Failed", "1", "b");
    expect(&mut world, 2, Health::Degraded);
}

#[test]
fn flagger_keeps_its_fields_until_the_canary_leaves_git() {
    let mut world = initialized();
    take_field(&mut world, "web", "replicas", 0.into());
    take_field(&mut world, "front", "selector", json!({"app": "web-primary"}));
    assign(&mut world, &flagger("2", "a"));
    assert_eq!(spec(&mut world, "web")["replicas"], 0);
    assert_eq!(spec(&mut world, "front")["selector"]["app"], "web-primary");
    assign(&mut world, &flagger("2", "a")[..3]);
    assert_eq!(spec(&mut world, "web")["replicas"], 3);
    assert_eq!(spec(&mut world, "front")["selector"]["app"], "web");
}

#[test]
fn change_during_a_promotion_waits_for_its_own_analysis() {
    let mut world = initialized();
    assign(&mut world, &flagger("2", "a"));
    analyse(&mut world, "Progressing", "2", "a");
    analyse(&mut world, "Promoting", "2", "a");
    assign(&mut world, &flagger("3", "a"));
    world.advance(180_000);
    analyse(&mut world, "Finalising", "2", "a");
    world.advance(180_000);
    analyse(&mut world, "Succeeded", "2", "a");
    expect(&mut world, 61, Health::Progressing);
    analyse(&mut world, "Progressing", "3", "a");
    analyse(&mut world, "Succeeded", "3", "a");
    expect(&mut world, 2, Health::Healthy);
}

#[test]
fn busy_canary_is_pending_and_its_failure_is_not_excused_by_the_pods_that_it_started() {
    let mut canary =
        object("flagger.app/v1beta1", "Canary", "canary", json!({"targetRef": {"kind": "Deployment", "name": "web"}}));
    canary["metadata"]["namespace"] = "shop".into();
    let mut shop = Shop::new(&[shop::deployment("web", 1), canary.clone()]);
    analyse(&mut shop.world, "Promoting", "1", "a");
    shop.release(&[shop::deployment("web", 2), canary]).pods("web", &[shop::ready()]).after(10);
    shop.is(Verdict::Pending, "Promoting");
    analyse(&mut shop.world, "Progressing", "2", "a");
    shop.pods("web", &[shop::starting()]).after(10).pods("web", &[shop::ready()]).after(10);
    analyse(&mut shop.world, "Failed", "2", "a");
    shop.after(5).is_crashing("phase is Failed");
}

/// Adds an object that a controller has created.
fn create(world: &mut World, mut object: Json) {
    object["metadata"]["namespace"] = "shop".into();
    world.put(object);
}

/// The fake's apply replaces the whole spec, so a patched value shows only before it.
fn remove_controller(world: &mut World, rest: &[Json], until: &str) {
    world.is_held = true;
    world.assign_with("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, rest, permit(1));
    world.release_until(until);
}

#[test]
fn workload_has_the_primarys_pods_before_it_gets_traffic_and_the_canary_is_pruned() {
    for restart_at in [None, Some("first plan"), Some("patch Deployment"), Some("apply Service")] {
        let mut manifests = flagger("1", "a");
        manifests[0]["spec"].as_object_mut().unwrap().remove("replicas");
        let mut world = World::new();
        assign(&mut world, &manifests);
        analyse(&mut world, "Initialized", "1", "a");
        create(&mut world, object("apps/v1", "Deployment", "web-primary", json!({"replicas": 4})));
        take_field(&mut world, "front", "selector", json!({"app": "web-primary"}));
        world.object_mut("web").manifest["spec"]["replicas"] = 0.into();
        world.touch("web");
        world.advance(60_000);

        let mut records_before = world.records.clone();
        records_before.retain(|key, _| *key == Inventory::key("main/web") || *key == ReleaseRecord::key("main/web"));
        remove_controller(&mut world, &manifests[..3], "patch Deployment");
        if restart_at == Some("first plan") {
            world.records.extend(records_before);
        }
        if matches!(restart_at, Some("first plan" | "patch Deployment")) {
            world.restart();
        }
        world.release_until("apply Deployment");
        assert_eq!(spec(&mut world, "web")["replicas"], 4, "{restart_at:?}");
        world.release();
        if restart_at == Some("apply Service") {
            restart(&mut world);
        }
        world.advance(60_000);
        assert_eq!(spec(&mut world, "front")["selector"]["app"], "web-primary", "{restart_at:?}");
        assert!(world.deletes().is_empty());

        let ready = json!({"observedGeneration": 9, "replicas": 1, "updatedReplicas": 1, "readyReplicas": 1, "availableReplicas": 1});
        world.set_status("web", ready);
        world.advance(60_000);
        assert_eq!(spec(&mut world, "front")["selector"]["app"], "web", "{restart_at:?}");
        assert_eq!(world.deletes().len(), 1, "{restart_at:?}");
    }
}

#[test]
fn daemon_set_and_scaled_object_run_again_without_their_canary() {
    let daemons = object("apps/v1", "DaemonSet", "web", json!({"template": {"spec": {"nodeSelector": {}}}}));
    let scaler = object("keda.sh/v1alpha1", "ScaledObject", "web", json!({}));
    for (stopped, target, map, key, value) in [
        (daemons, "DaemonSet", "/spec/template/spec/nodeSelector", "flagger.app/scale-to-zero", "true"),
        (scaler, "Deployment", "/metadata/annotations", "autoscaling.keda.sh/paused-replicas", "0"),
    ] {
        let spec = json!({"targetRef": {"kind": target, "name": "web"}, "autoscalerRef": {"kind": "ScaledObject", "name": "web"}});
        let mut world = World::new();
        assign(&mut world, &[stopped.clone(), object("flagger.app/v1beta1", "Canary", "canary", spec)]);
        world.object_mut("web").manifest.pointer_mut(map).unwrap()[key] = value.into();
        remove_controller(&mut world, &[stopped], "apply ");
        assert_eq!(world.object_mut("web").manifest.pointer(map).unwrap().get(key), None);
    }
}

/// The fake's clock starts at 22:13:20.
fn install_job(world: &mut World, created: &str, condition: &str) {
    let mut job = object("batch/v1", "Job", "helm-install-chart", json!({"suspend": condition == "Suspended"}));
    job["metadata"]["creationTimestamp"] = format!("2023-11-14T{created}Z").into();
    job["status"] = json!({"conditions": [{"type": condition, "status": "True"}]});
    create(world, job);
}

fn helm_chart() -> World {
    let mut world = World::new();
    assign(&mut world, &[object("helm.cattle.io/v1", "HelmChart", "chart", json!({"chart": "web"}))]);
    let conditions = json!([{"type": "JobCreated", "status": "True"}, {"type": "Failed", "status": "False"}]);
    world.set_status("chart", json!({"jobName": "helm-install-chart", "conditions": conditions}));
    world
}

#[test]
fn helm_chart_has_the_health_of_its_job_and_costs_nothing_once_that_is_complete() {
    let mut world = helm_chart();
    expect(&mut world, 60, Health::Progressing);
    for (condition, health) in [
        ("Suspended", Health::Progressing),
        ("", Health::Progressing),
        ("Failed", Health::Degraded),
        ("Complete", Health::Healthy),
    ] {
        install_job(&mut world, "22:14:20", condition);
        expect(&mut world, 15, health);
    }
    assert!(world.log().iter().any(|line| line.starts_with("get Job")));
    expect(&mut world, 3600, Health::Healthy);
    assert!(!world.log().iter().any(|line| line.starts_with("get Job")));
}

#[test]
fn changed_helm_chart_does_not_pass_on_its_previous_job() {
    for is_replaced in [true, false] {
        let mut world = helm_chart();
        install_job(&mut world, "22:13:20", "Complete");
        expect(&mut world, 40, Health::Healthy);
        world.object_mut("chart").manifest["metadata"]["managedFields"] =
            json!([{"manager": "drover/main/web", "operation": "Apply", "time": "2023-11-14T22:14:00Z"}]);
        world.touch("chart");
        expect(&mut world, 15, Health::Progressing);
        if is_replaced {
            install_job(&mut world, "22:14:15", "");
        }
        expect(&mut world, 60, if is_replaced { Health::Progressing } else { Health::Healthy });
    }
}

fn rollout(scale_down: &str) -> Json {
    let workload = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "scaleDown": scale_down});
    let spec = json!({"replicas": 0, "workloadRef": workload, "strategy": {"canary": {"stableService": "front"}}});
    object("argoproj.io/v1alpha1", "Rollout", "rollout", spec)
}

#[test]
fn rollout_keeps_its_hash_and_the_replicas_that_it_scales_down() {
    for (scale_down, replicas) in [("onsuccess", 0), ("never", 3)] {
        let mut world = World::new();
        assign(&mut world, &[deployment("1"), service("web"), rollout(scale_down)]);
        take_field(&mut world, "web", "replicas", 0.into());
        take_field(&mut world, "front", "selector", json!({"app": "web", "rollouts-pod-template-hash": "a"}));
        assign(&mut world, &[deployment("1"), service("shop"), rollout(scale_down)]);
        assert_eq!(spec(&mut world, "web")["replicas"], replicas);
        assert_eq!(spec(&mut world, "front")["selector"], json!({"app": "shop", "rollouts-pod-template-hash": "a"}));
    }
}

#[test]
fn rollout_must_observe_its_workload() {
    let mut world = World::new();
    assign(&mut world, &[deployment("1"), rollout("never")]);
    stamp_deployment(&mut world, 2, "12:00");
    for (observed, health) in [("1", Health::Progressing), ("2", Health::Healthy)] {
        world.set_status("rollout", json!({"workloadObservedGeneration": observed}));
        expect(&mut world, 2, health);
    }
}

#[test]
fn complete_plan_waits_for_the_api_server_at_every_step() {
    let mut world = World::new();
    let mut plan = object("upgrade.cattle.io/v1", "Plan", "server", json!({"version": "v1.33.6+k3s1"}));
    plan["metadata"]["annotations"] = json!({"drover.dev/upgrade-path": "v1.32.9+k3s1"});
    world.step(Event::ServerVersion("1.31.0".into()));
    assign(&mut world, &[plan]);
    for version in ["1.32.9", "1.33.6"] {
        world.set_status("server", json!({"latestVersion": format!("v{version}-k3s1")}));
        world.advance(60_000);
        assert_eq!(spec(&mut world, "server")["version"], format!("v{version}+k3s1"));
        assert!(world.summary("main/web").contains("but the API server runs"), "{}", world.summary("main/web"));
        world.step(Event::ServerVersion(version.into()));
        world.advance(15_000);
    }
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn openshift_update_clears_the_fields_that_oc_left() {
    let cluster =
        |update| [object("config.openshift.io/v1", "ClusterVersion", "version", json!({"desiredUpdate": update}))];
    for (update, expected) in [
        (json!({"version": "4.18.9"}), json!({"version": "4.18.9", "image": "", "force": false})),
        (json!({"image": "new", "force": true}), json!({"version": "", "image": "new", "force": true})),
    ] {
        let mut world = World::new();
        assign(&mut world, &cluster(json!({"version": "4.17.3"})));
        world.object_mut("version").manifest["spec"]["desiredUpdate"] =
            json!({"version": "4.17.3", "image": "old", "force": true});
        assign(&mut world, &cluster(update));
        assert_eq!(spec(&mut world, "version")["desiredUpdate"], expected);
    }
}
