//! Tests bundles with `preflight: false`.

use proto_model::variant::Settings;
use serde_json::{Value as Json, json};

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::Event;
use crate::limits;
use crate::port::Reason;

fn with_preflight() -> Settings {
    Settings { namespace: Some("shop".into()), ..Settings::default() }
}

fn without_preflight() -> Settings {
    let mut settings = with_preflight();
    settings.skip_preflight();
    settings
}

/// The dry-runs, applies and deletions since the last call.
fn writes(world: &mut World) -> Vec<String> {
    let mut log = world.log();
    log.retain(|line| ["dry-run", "apply", "delete"].iter().any(|verb| line.starts_with(verb)));
    log
}

fn reject(world: &mut World, request: &str) {
    world.failures.insert(request.into(), failure(Reason::Invalid, "no"));
}

fn annotated(mut object: Json, key: &str, value: &str) -> Json {
    object["metadata"]["annotations"][key] = value.into();
    object
}

fn values<const N: usize>(world: &mut World, names: [&str; N]) -> [Json; N] {
    names.map(|name| world.object_mut(name).manifest["data"]["value"].clone())
}

fn complete(world: &mut World, job: &str) {
    world.set_status(job, json!({"conditions": [{"type": "Complete", "status": "True"}]}));
}

#[test]
fn update_costs_one_request_per_object() {
    let mut world = World::new();
    // More objects than one pass plans.
    let count = 2 * limits::STEPS_AHEAD_MAX;
    let objects = |value| (0..count).map(|n| config(&format!("c{n}"), value)).collect::<Vec<_>>();
    world.assign("main/web", without_preflight(), &objects("1"));
    assert_eq!(writes(&mut world).len(), count);
    world.assign("main/web", without_preflight(), &objects("2"));
    let mut requests = world.log();
    requests.retain(|line| line.contains("ConfigMap shop/"));
    assert!(requests.len() == count && requests.iter().all(|line| line.starts_with("apply")), "{requests:?}");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

/// Deploys `a`, `b`, `late` and `old`, and then a release that changes them, drops `old` and has `a` rejected.
fn partly_rejected() -> World {
    let mut world = World::new();
    world.assign("main/web", without_preflight(), &[release("1"), vec![config("old", "1")]].concat());
    reject(&mut world, "apply ConfigMap shop/a");
    world.assign_with("main/web", without_preflight(), &release("2"), permit(1));
    world
}

fn release(value: &str) -> Vec<Json> {
    vec![config("a", value), config("b", value), annotated(config("late", value), "drover.dev/order", "9")]
}

#[test]
fn rejection_is_reported_and_retried_and_prunes_nothing() {
    let mut world = partly_rejected();
    world.restart();
    world.step(Event::Connected);
    world.welcome(true);
    world.advance(limits::RETRY_MILLIS_MAX * 3);
    assert_eq!(world.summary("main/web"), "Failed Progressing [final: ConfigMap shop/a no]");
    assert_eq!(values(&mut world, ["a", "b", "late", "old"]), ["1", "2", "1", "1"]);
    assert!(writes(&mut world).iter().all(|line| line.starts_with("apply")));
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    let expected = ["apply ConfigMap shop/a", "apply ConfigMap shop/late", "delete ConfigMap shop/old"];
    assert_eq!(writes(&mut world), expected);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn revert_restores_a_partly_applied_bundle() {
    let mut world = partly_rejected();
    world.failures.clear();
    world.assign("main/web", without_preflight(), &[release("1"), vec![config("old", "1")]].concat());
    assert_eq!(values(&mut world, ["a", "b", "late", "old"]), ["1"; 4]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn setting_takes_effect_for_content_that_the_preflight_rejected() {
    let mut world = World::new();
    reject(&mut world, "dry-run ConfigMap shop/a");
    world.assign("main/web", with_preflight(), &release("1"));
    assert!(world.objects.is_empty());
    world.assign("main/web", without_preflight(), &release("1"));
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    world.assign("main/web", with_preflight(), &release("2"));
    assert_eq!(values(&mut world, ["a", "b", "late"]), ["1"; 3]);
}

#[test]
fn changing_the_setting_writes_nothing_and_reruns_no_hook() {
    let mut world = World::new();
    let hook = annotated(manifest("batch/v1", "Job", "migrate"), "helm.sh/hook", "pre-install,pre-upgrade");
    let objects = [hook, config("a", "1")];
    world.assign("main/web", with_preflight(), &objects);
    complete(&mut world, "migrate");
    assert!(writes(&mut world).contains(&"apply Job.batch shop/migrate".to_owned()));
    for settings in [without_preflight(), with_preflight()] {
        world.assign("main/web", settings, &objects);
        world.advance(limits::RETRY_MILLIS_MAX);
        assert_eq!(writes(&mut world), [""; 0]);
        assert_eq!(world.summary("main/web"), "Applied Healthy");
    }
}

#[test]
fn adoption_still_compares_and_other_bundles_keep_their_objects() {
    let mut world = World::new();
    world.assign("main/other", with_preflight(), &[config("taken", "theirs")]);
    world.put(config("differs", "theirs"));
    world.put(config("same", "1"));
    world.log();
    let objects = ["differs", "new", "same", "taken"].map(|name| config(name, "1"));
    world.assign("main/web", without_preflight(), &objects);
    let mut applies = writes(&mut world);
    applies.retain(|line| line.starts_with("apply"));
    assert_eq!(applies, ["apply ConfigMap shop/new", "apply ConfigMap shop/same"]);
    assert_eq!(values(&mut world, ["differs", "taken"]), ["theirs"; 2]);
}

#[test]
fn immutable_object_is_deleted_only_if_it_can_be_recreated() {
    let mut world = World::new();
    let job = |image: &str| {
        let mut job = manifest("batch/v1", "Job", "j");
        job["spec"] = json!({"image": image});
        [job]
    };
    world.assign("main/web", without_preflight(), &job("1"));
    complete(&mut world, "j");
    world.immutable.insert("Job".into());
    reject(&mut world, "dry-run Job.batch shop/drover-");
    reject(&mut world, "dry-run creating Job.batch");
    world.assign("main/web", without_preflight(), &job("2"));
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(world.deletes(), [""; 0]);
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(world.object_mut("j").manifest["spec"]["image"], "2");
}

#[test]
fn prune_first_waits_for_a_full_preflight() {
    let mut world = World::new();
    let service = |name| annotated(manifest("v1", "Service", name), "drover.dev/prune", "first");
    world.assign("main/web", without_preflight(), &[service("old"), config("a", "1")]);
    reject(&mut world, "dry-run ConfigMap shop/a");
    world.log();
    world.assign_with("main/web", without_preflight(), &[service("new"), config("a", "2")], permit(1));
    assert_eq!(writes(&mut world), ["dry-run ConfigMap shop/a", "dry-run Service shop/new"]);
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(world.deletes(), ["delete Service shop/old"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn hook_of_an_earlier_run_is_deleted_only_after_a_dry_run() {
    let mut world = World::new();
    let objects =
        |value| [annotated(config("hook", value), "helm.sh/hook", "pre-install,pre-upgrade"), config("a", value)];
    world.assign("main/web", without_preflight(), &objects("1"));
    reject(&mut world, "dry-run");
    world.log();
    world.assign("main/web", without_preflight(), &objects("2"));
    let log = writes(&mut world);
    assert!(log.iter().all(|line| line.starts_with("dry-run") && !line.ends_with("shop/a")), "{log:?}");
    assert_eq!(values(&mut world, ["hook", "a"]), ["1"; 2]);
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(values(&mut world, ["hook", "a"]), ["2"; 2]);
}

/// A slow read must not let the install hook run on a release that already exists.
#[test]
fn takeover_runs_upgrade_hooks() {
    let mut world = World::new();
    world.put(config("z", "1"));
    world.failures.insert("get ConfigMap shop/z".into(), failure(Reason::Unreachable, "timed out"));
    let hook = |name, event| annotated(config(name, "1"), "helm.sh/hook", event);
    let objects = [hook("install", "pre-install"), hook("upgrade", "pre-upgrade"), config("z", "1")];
    world.assign("main/web", without_preflight(), &objects);
    assert_eq!(writes(&mut world), [""; 0]);
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(world.objects.keys().map(|identity| &*identity.name).collect::<Vec<_>>(), ["upgrade", "z"]);
}
