//! Tests custom health checks and the health of PersistentVolumeClaims.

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
fn health_check_determines_bundle_health() {
    let mut world = World::new();
    let widget = [manifest(WIDGET.0, WIDGET.1, "w")];
    world.assign("main/web", with_check(WIDGET, "object.status.phase == 'Running'"), &widget);
    assert_eq!(
        world.summary("main/web"),
        "Applied Progressing [Widget.example.com shop/w HealthCheck main/c: `healthy`: field \"status\" does not exist]"
    );
    world.set_status("w", json!({"phase": "Running"}));
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn reassesses_objects_when_checks_change() {
    let mut world = World::new();
    let widget = [manifest(WIDGET.0, WIDGET.1, "w")];
    let plain = Settings { namespace: Some("shop".into()), ..Settings::default() };
    world.assign("main/web", plain.clone(), &widget);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    world.log();
    world.assign("main/web", with_check(WIDGET, "object.status.phase == 'Running'"), &widget);
    let log = world.log();
    let healthy = log.iter().position(|line| line.contains("Healthy"));
    assert_eq!(healthy, None, "must not report Healthy from a stale observation: {log:?}");
    assert!(log.contains(&"get Widget.example.com shop/w".to_owned()), "{log:?}");
    assert!(!log.iter().any(|line| line.starts_with("apply")), "the manifest did not change: {log:?}");
    world.set_status("w", json!({"phase": "Idle"}));
    world.advance(1_000);
    assert_eq!(
        world.summary("main/web"),
        "Applied Progressing [Widget.example.com shop/w HealthCheck main/c: waiting until `object.status.phase == 'Running'`]"
    );
    // Without the check, the built-in rules for the kind apply.
    world.assign("main/web", plain, &widget);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn watches_full_objects_of_checked_kinds() {
    let mut world = World::new();
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[config("a", "1")]);
    world.assign("main/two", with_check(("v1", "ConfigMap"), "object.data.ready == 'yes'"), &[config("b", "1")]);
    assert_eq!(world.watched.values().copied().collect::<Vec<_>>(), [Depth::Whole]);
}

#[test]
fn claim_waits_for_missing_storage_class() {
    let mut world = World::new();
    let mut claim = manifest("v1", "PersistentVolumeClaim", "data");
    claim["spec"] = json!({"storageClassName": "fast"});
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[claim]);
    world.set_status("data", json!({"phase": "Pending"}));
    world.advance(2_000);
    let waiting =
        "Applied Progressing [PersistentVolumeClaim shop/data is waiting for StorageClass fast, which does not exist]";
    assert_eq!(world.summary("main/web"), waiting);
    world.advance(60_000);
    assert_eq!(world.summary("main/web"), waiting);
    // With this class the claim waits for its first consumer, so polling stops.
    let mut class = manifest("storage.k8s.io/v1", "StorageClass", "fast");
    class["volumeBindingMode"] = json!("WaitForFirstConsumer");
    world.put(class);
    world.advance(60_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    world.log();
    world.advance(3_600_000);
    assert_eq!(world.log(), [""; 0]);
}

#[test]
fn unbound_claim_with_immediate_binding_is_not_healthy() {
    let mut world = World::new();
    let mut class = manifest("storage.k8s.io/v1", "StorageClass", "fast");
    class["volumeBindingMode"] = json!("Immediate");
    world.put(class);
    let mut claim = manifest("v1", "PersistentVolumeClaim", "data");
    claim["spec"] = json!({"storageClassName": "fast"});
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[claim]);
    world.set_status("data", json!({"phase": "Pending"}));
    world.advance(2_000);
    let waiting = "Applied Progressing [PersistentVolumeClaim shop/data is waiting for a volume, although StorageClass fast binds immediately]";
    assert_eq!(world.summary("main/web"), waiting);
    world.set_status("data", json!({"phase": "Bound"}));
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn an_expired_generated_certificate_is_degraded_until_it_is_renewed() {
    let secret = |day: u8| {
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(2023, 11, day);
        let pem = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
        let places = json!([["key", "/stringData/tls.crt", 0, pem.len()]]).to_string();
        let mut secret = manifest("v1", "Secret", "tls");
        secret["metadata"]["annotations"] = json!({proto_model::generated::GENERATED: places});
        secret["stringData"] = json!({"tls.crt": pem});
        [secret]
    };
    // Its clock starts at 22:13 on the 14th.
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &secret(15));
    world.advance(60 * 60 * 1_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    world.advance(60 * 60 * 1_000);
    let summary = world.summary("main/web");
    assert!(summary.starts_with("Applied Degraded") && summary.contains("certificate has expired"), "{summary}");
    world.assign("main/web", Settings::default(), &secret(30));
    world.advance(5_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}
