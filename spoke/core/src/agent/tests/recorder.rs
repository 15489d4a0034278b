//! Tests Kubernetes Events and the status ConfigMap: written on change, deduplicated and rate-limited.

use proto_model::variant::Settings;
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::Event;
use crate::ledger::suspension::SuspensionRequest;
use crate::limits;
use crate::port::{EventSubject, Failure, Reason};

fn web() -> World {
    let mut world = World::new();
    world.agent.set_cluster_name("edge-1");
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1")]);
    world
}

fn take_events(world: &mut World) -> Vec<String> {
    let describe = |event: crate::port::KubeEvent| {
        let subject = match &event.subject {
            EventSubject::Object { identity, uid, .. } => {
                format!("{identity} {}", if uid.is_empty() { "?" } else { "uid" })
            }
            EventSubject::Status => "status".to_owned(),
        };
        let warning = if event.is_warning { "!" } else { "" };
        let times = if event.count == 1 { String::new() } else { format!(" x{}", event.count) };
        format!("{warning}{} on {subject}{times}: {}", event.reason, event.message)
    };
    world.events.drain(..).map(describe).collect()
}

#[test]
fn records_each_change_once() {
    let mut world = web();
    assert_eq!(take_events(&mut world), ["Applied on status: main/web: applied 2 objects"]);
    world.advance(3_600_000);
    assert!(take_events(&mut world).is_empty());
    world.restart();
    world.connect();
    world.advance(3_600_000);
    assert!(take_events(&mut world).is_empty(), "a restart records no Events");
    world.assign_with("main/web", Settings::default(), &[config("a", "2")], permit(5));
    world.advance(limits::EVENT_BATCH_MILLIS);
    assert_eq!(
        take_events(&mut world),
        ["Applied on status: main/web: applied 1 object", "Deleted on status: main/web: deleted 1 object"]
    );
}

#[test]
fn records_drift_correction_with_the_field_manager() {
    let mut world = web();
    take_events(&mut world);
    world.object_mut("a").manifest["metadata"]["managedFields"] =
        json!([{"manager": "kubectl-edit", "operation": "Update", "time": "1"}]);
    world.drift("a");
    world.destroy("b");
    assert_eq!(
        take_events(&mut world),
        [
            "DriftCorrected on ConfigMap shop/a uid: had drifted (last modified by field manager kubectl-edit) and has been restored (bundle main/web)",
            "DriftCorrected on ConfigMap shop/b uid: was missing and has been recreated (bundle main/web)",
        ]
    );
}

#[test]
fn counts_repeated_corrections_and_names_the_competing_manager() {
    let mut world = web();
    take_events(&mut world);
    for _ in 0..40 {
        world.object_mut("a").manifest["metadata"]["managedFields"] =
            json!([{"manager": "rival", "operation": "Update", "time": "1"}]);
        world.drift("a");
        world.advance(30_000);
    }
    let events = take_events(&mut world);
    assert!(events.len() < 10, "{events:#?}");
    let has = |prefix: &str| events.iter().any(|one| one.starts_with(prefix));
    assert!(has("!Contested on ConfigMap shop/a uid: is contested: field manager rival"), "{events:#?}");
    assert!(has("!Contested on status: main/web: ConfigMap shop/a is contested"), "{events:#?}");
    assert!(has("DriftCorrected on ConfigMap shop/a uid x"), "{events:#?}");
}

#[test]
fn records_failure_on_the_bundle_and_the_existing_object() {
    let mut world = web();
    take_events(&mut world);
    world.failures =
        ["apply", "dry-run"].map(|verb| (verb.to_owned(), failure(Reason::Invalid, "invalid field"))).into();
    world.assign("main/web", Settings::default(), &[config("a", "2"), config("b", "1")]);
    world.advance(3_600_000);
    assert_eq!(
        take_events(&mut world),
        [
            "!Failed on status: main/web: failed: ConfigMap shop/a was rejected in the preflight dry-run: invalid field",
            "!Failed on ConfigMap shop/a uid: was rejected in the preflight dry-run: invalid field (bundle main/web)",
        ]
    );
}

#[test]
fn records_health_changes() {
    let mut world = World::new();
    let settings = Settings { namespace: Some("shop".into()), ..Settings::default() };
    world.assign("main/web", settings, &[manifest("batch/v1", "Job", "j")]);
    take_events(&mut world);
    world.set_status("j", json!({"conditions": [{"type": "Failed", "status": "True", "message": "boom"}]}));
    let degraded = take_events(&mut world);
    assert!(degraded[0].starts_with("!Degraded on status: main/web: is Degraded: Job.batch shop/j"), "{degraded:?}");
    assert!(degraded[1].starts_with("!Degraded on Job.batch shop/j uid"), "{degraded:?}");
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    assert_eq!(take_events(&mut world), ["Healthy on status: main/web: is Healthy again"]);
}

#[test]
fn rate_limits_events_and_counts_dropped_ones() {
    let mut world = World::new();
    let many: Vec<_> = (0..50).map(|n| config(&format!("m{n}"), "1")).collect();
    world.assign("main/web", Settings::default(), &many);
    take_events(&mut world);
    for n in 0..50 {
        world.destroy(&format!("m{n}"));
    }
    assert!(take_events(&mut world).len() <= limits::BUNDLE_EVENTS_PER_MINUTE_MAX as usize);
    world.advance(120_000);
    world.drift("m0");
    let after = take_events(&mut world);
    assert_eq!(after.len(), 1);
    assert!(after[0].contains("earlier Events for this bundle were dropped by the rate limit"), "{after:?}");
}

#[test]
fn records_long_hub_outages_only() {
    let mut world = web();
    world.advance(60_000);
    take_events(&mut world);
    world.published.clear();
    world.step(Event::Disconnected);
    world.advance(limits::HUB_LOST_MILLIS - 1_000);
    world.connect();
    world.advance(60_000);
    assert!(take_events(&mut world).is_empty() && world.published.is_empty());
    world.step(Event::Disconnected);
    world.advance(2 * limits::HUB_LOST_MILLIS);
    let lost = take_events(&mut world);
    assert_eq!(lost.len(), 1);
    assert!(lost[0].starts_with("!HubLost on status: the hub has been unreachable since 2023-11-14T"), "{lost:?}");
    assert_eq!(world.published.len(), 1);
    assert!(world.published[0]["cluster"].contains("hub, unreachable since 2023-11-14T"), "{:?}", world.published);
    world.connect();
    world.advance(60_000);
    assert_eq!(take_events(&mut world), ["HubBack on status: reconnected to the hub after 10m"]);
    assert!(world.published[1]["cluster"].contains("hub, connected since 2023-11-14T"), "{:?}", world.published);
}

#[test]
fn publishes_status_on_change_with_a_rate_limit() {
    let mut world = web();
    world.advance(60_000);
    let first = world.published.last().unwrap().clone();
    assert!(first["cluster"].contains("edge-1") && first["bundles"].contains("main/web   Applied   Healthy"));
    world.published.clear();
    world.advance(24 * 3_600_000);
    world.touch("a");
    world.advance(3_600_000);
    assert!(world.published.is_empty(), "nothing changed");
    for n in 0..100 {
        world.assign("main/web", Settings::default(), &[config("a", &n.to_string()), config("b", "1")]);
        world.advance(100);
    }
    world.advance(limits::STATUS_MILLIS_MIN);
    assert!((2..=4).contains(&world.published.len()), "{}", world.published.len());
    let request =
        SuspensionRequest::Suspend { bundle: None, duration_millis: 60_000, reason: "night".into(), by: "me".into() };
    world.step(Event::SuspensionRequest { id: 1, request });
    world.advance(limits::STATUS_MILLIS_MIN);
    let last = world.published.last().unwrap();
    assert!(last["cluster"].contains("suspended    the whole cluster until 2023-11-"), "{last:?}");
    // A restarted spoke does not know the previous status, so it publishes once.
    world.published.clear();
    world.advance(120_000);
    world.published.clear();
    world.restart();
    world.connect();
    world.advance(3_600_000);
    assert_eq!(world.published.len(), 1);
}

#[test]
fn backs_off_failed_status_writes() {
    let mut world = web();
    world.advance(60_000);
    world.published.clear();
    world.stores_fail = true;
    world.step(Event::Disconnected);
    world.advance(24 * 3_600_000);
    let tries = world.published.len();
    assert!((10..200).contains(&tries), "{tries}");
    world.stores_fail = false;
    world.advance(limits::STATUS_RETRY_MILLIS_MAX * 2);
    let settled = world.published.len();
    world.advance(24 * 3_600_000);
    assert_eq!(world.published.len(), settled);
}

#[test]
fn records_nothing_without_the_lease() {
    let mut world = web();
    world.advance(60_000);
    take_events(&mut world);
    world.published.clear();
    world.step(Event::Lease(false));
    world.step(Event::Disconnected);
    world.advance(24 * 3_600_000);
    assert!(take_events(&mut world).is_empty() && world.published.is_empty());
}

#[test]
fn status_write_honors_retry_after() {
    let mut world = World::new();
    let busy = Failure { retry_after_millis: Some(120_000), ..failure(Reason::Throttled, "too many requests") };
    world.failures.insert("publish".into(), busy);
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.advance(10_000);
    let before = world.published.len();
    assert!(before > 0);
    world.advance(100_000);
    assert_eq!(world.published.len(), before);
    world.advance(20_000);
    assert_eq!(world.published.len(), before + 1);
}
