//! Health checks: judged from whole objects, and anew when they change.

use proto_model::{HealthCheck, Settings};
use serde_json::json;

use super::fake::{World, config, manifest};
use crate::port::Depth;

fn with_check(kind: (&str, &str), healthy: &str) -> Settings {
    let check = HealthCheck {
        title: "HealthCheck main/c".into(),
        api_version: kind.0.into(),
        kind: kind.1.into(),
        healthy: healthy.into(),
        ..HealthCheck::default()
    };
    Settings { namespace: Some("shop".into()), health: vec![check], ..Settings::default() }
}

const WIDGET: (&str, &str) = ("example.com/v1", "Widget");

#[test]
fn a_check_decides_when_a_bundle_is_healthy() {
    let mut world = World::new();
    let widget = [manifest(WIDGET.0, WIDGET.1, "w")];
    world.assign("main/web", with_check(WIDGET, "object.status.phase == 'Running'"), &widget);
    assert_eq!(
        world.words("main/web"),
        "Applied Progressing [Widget.example.com shop/w HealthCheck main/c: `healthy`: there is no field \"status\"]"
    );
    world.set_status("w", json!({"phase": "Running"}));
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn what_is_there_is_judged_anew_when_its_checks_change() {
    let mut world = World::new();
    let widget = [manifest(WIDGET.0, WIDGET.1, "w")];
    let plain = Settings { namespace: Some("shop".into()), ..Settings::default() };
    world.assign("main/web", plain.clone(), &widget);
    assert_eq!(world.words("main/web"), "Applied Healthy");
    world.log();
    world.assign("main/web", with_check(WIDGET, "object.status.phase == 'Running'"), &widget);
    let log = world.log();
    let healthy = log.iter().position(|line| line.contains("Healthy"));
    assert_eq!(healthy, None, "never Healthy on what was seen before: {log:?}");
    assert!(log.contains(&"get Widget.example.com shop/w".to_owned()), "{log:?}");
    assert!(!log.iter().any(|line| line.starts_with("apply")), "nothing of it changed: {log:?}");
    world.set_status("w", json!({"phase": "Idle"}));
    world.pass(1_000);
    assert_eq!(
        world.words("main/web"),
        "Applied Progressing [Widget.example.com shop/w HealthCheck main/c: `healthy` does not hold yet]"
    );
    // And when they are gone, by what is known of the kind.
    world.assign("main/web", plain, &widget);
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn what_a_check_is_about_is_watched_whole() {
    let mut world = World::new();
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[config("a", "1")]);
    world.assign("main/two", with_check(("v1", "ConfigMap"), "object.data.ready == 'yes'"), &[config("b", "1")]);
    assert_eq!(world.watched.values().copied().collect::<Vec<_>>(), [Depth::Whole]);
}

#[test]
fn a_claim_whose_class_does_not_exist_waits_in_vain() {
    let mut world = World::new();
    let mut claim = manifest("v1", "PersistentVolumeClaim", "data");
    claim["spec"] = json!({"storageClassName": "fast"});
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[claim]);
    world.set_status("data", json!({"phase": "Pending"}));
    world.pass(2_000);
    let waits =
        "Applied Progressing [PersistentVolumeClaim shop/data is waiting for StorageClass fast, which does not exist]";
    assert_eq!(world.words("main/web"), waits);
    world.pass(60_000);
    assert_eq!(world.words("main/web"), waits);
    // From now on it waits for its first consumer, and nobody need ask.
    let mut class = manifest("storage.k8s.io/v1", "StorageClass", "fast");
    class["volumeBindingMode"] = json!("WaitForFirstConsumer");
    world.put(class);
    world.pass(60_000);
    assert_eq!(world.words("main/web"), "Applied Healthy");
    world.log();
    world.pass(3_600_000);
    assert_eq!(world.log(), [""; 0]);
}

#[test]
fn a_claim_whose_class_waits_for_no_consumer_is_not_healthy_without_a_volume() {
    let mut world = World::new();
    let mut class = manifest("storage.k8s.io/v1", "StorageClass", "fast");
    class["volumeBindingMode"] = json!("Immediate");
    world.put(class);
    let mut claim = manifest("v1", "PersistentVolumeClaim", "data");
    claim["spec"] = json!({"storageClassName": "fast"});
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[claim]);
    world.set_status("data", json!({"phase": "Pending"}));
    world.pass(2_000);
    let waits = "Applied Progressing [PersistentVolumeClaim shop/data is waiting for a volume, although StorageClass fast binds immediately]";
    assert_eq!(world.words("main/web"), waits);
    world.set_status("data", json!({"phase": "Bound"}));
    assert_eq!(world.words("main/web"), "Applied Healthy");
}
