//! Tests changes of one object, which are applied without a dry-run.

use proto_model::variant::Settings;
use serde_json::Value as Json;

use super::fake::{World, config, failure, manifest, permit};
use crate::limits;
use crate::port::Reason;

const APPLY: &str = "apply ConfigMap shop/a";
const DRY_RUN: &str = "dry-run ConfigMap shop/a";
const REJECTED: &str = "Failed Progressing [final: ConfigMap shop/a was rejected in the preflight dry-run: no]";

fn writes(world: &mut World) -> Vec<String> {
    let mut log = world.log();
    log.retain(|line| ["dry-run", "apply", "patch", "delete", "ensure"].iter().any(|verb| line.starts_with(verb)));
    log
}

fn assign(world: &mut World, objects: &[Json]) -> Vec<String> {
    let settings = Settings { namespace: Some("shop".into()), ..Settings::default() };
    world.assign_with("main/web", settings, objects, permit(1));
    writes(world)
}

fn release(value: &str) -> [Json; 2] {
    [config("a", value), config("b", "1")]
}

fn installed() -> World {
    let mut world = World::new();
    assign(&mut world, &release("1"));
    world
}

fn fail(world: &mut World, reason: Reason) {
    world.failures = [APPLY, DRY_RUN].map(|request| (request.to_owned(), failure(reason, "no"))).into();
}

fn annotated(mut object: Json, key: &str, value: &str) -> Json {
    object["metadata"]["annotations"][key] = value.into();
    object
}

#[test]
fn one_changed_or_added_object_costs_one_write() {
    let mut world = installed();
    assert_eq!(assign(&mut world, &release("2")), [APPLY]);
    assert_eq!(assign(&mut world, &[config("a", "2"), config("b", "1"), config("c", "1")]), ["apply ConfigMap shop/c"]);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "2");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn any_further_write_keeps_the_dry_run() {
    let [a, b] = release("2");
    let hook = annotated(manifest("batch/v1", "Job", "j"), "helm.sh/hook", "post-upgrade");
    for (case, objects) in [
        ("second change", vec![a.clone(), config("b", "2")]),
        ("prune", vec![a.clone()]),
        ("hook", vec![a.clone(), b.clone(), hook]),
        ("replacement", vec![annotated(a, "drover.dev/replace", "recreate"), b]),
    ] {
        let mut world = installed();
        fail(&mut world, Reason::Forbidden);
        let writes = assign(&mut world, &objects);
        assert!(writes.iter().all(|line| line.starts_with("dry-run")), "{case}: {writes:?}");
        assert_eq!(world.summary("main/web"), REJECTED, "{case}");
    }
}

#[test]
fn rejection_is_reported_while_an_earlier_stage_is_unhealthy() {
    let mut world = World::new();
    let objects = |value| [annotated(config("a", value), "drover.dev/order", "9"), config("b", "1")];
    assign(&mut world, &objects("1"));
    fail(&mut world, Reason::Invalid);
    world.failures.insert("apply ConfigMap shop/b".into(), failure(Reason::Server, "down"));
    world.destroy("b");
    world.log();
    assert_eq!(assign(&mut world, &objects("2")), [DRY_RUN, "apply ConfigMap shop/b"]);
}

#[test]
fn rejection_is_reported_by_the_preflight_and_a_rollback_writes_nothing() {
    let mut world = installed();
    fail(&mut world, Reason::Forbidden);
    assert_eq!(assign(&mut world, &release("2")), [APPLY, DRY_RUN]);
    world.advance(limits::RETRY_MILLIS_MAX * 3);
    let retries = writes(&mut world);
    assert!(!retries.is_empty() && retries.iter().all(|line| line == DRY_RUN), "{retries:?}");
    assert_eq!(world.summary("main/web"), REJECTED);
    world.restart();
    world.connect();
    world.log();
    assert_eq!(assign(&mut world, &release("1")), [""; 0]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn write_with_an_unknown_result_is_undone_by_a_rollback() {
    let mut world = installed();
    fail(&mut world, Reason::Unreachable);
    assert_eq!(assign(&mut world, &release("2")), [APPLY]);
    fail(&mut world, Reason::Invalid);
    world.advance(limits::RETRY_MILLIS_MAX);
    assert_eq!(world.summary("main/web"), REJECTED);
    world.failures.clear();
    world.log();
    assert_eq!(assign(&mut world, &release("1")), [APPLY]);
}

#[test]
fn rejection_of_superseded_content_does_not_delay_the_new() {
    let mut world = installed();
    world.is_held = true;
    fail(&mut world, Reason::Invalid);
    assert_eq!(assign(&mut world, &release("bad")), [APPLY]);
    assign(&mut world, &release("good"));
    let apply = world.held.pop_front().unwrap();
    let rejection = world.run_effect(apply);
    world.failures.clear();
    rejection.into_iter().for_each(|event| world.step(event));
    world.release();
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "good");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}
