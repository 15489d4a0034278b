//! Tests hooks that are missing while they are not due.

use proto_model::delta::{ToHub, ToSpoke};
use proto_model::live_diff::Change;
use proto_model::object_list::ObjectQuery;
use proto_model::query::{Answer, Query, Question};
use proto_model::variant::Drift;
use proto_model::{Health, Settings};
use serde_json::{Value as Json, json};

use super::fake::{World, config, manifest};
use crate::agent::Event;

const WEB: &str = "main/web";

fn install_hook(api_version: &str, kind: &str, name: &str) -> Json {
    let mut hook = manifest(api_version, kind, name);
    hook["metadata"]["annotations"] = json!({"helm.sh/hook": "pre-install"});
    hook
}

/// The upgrade adds the install hook `late`, which therefore never runs.
fn upgraded(drift: Drift) -> World {
    let mut world = World::new();
    let settings = Settings { drift, ..Settings::default() };
    let key = install_hook("v1", "Secret", "key");
    let seed = install_hook("batch/v1", "Job", "seed");
    world.assign(WEB, settings.clone(), &[key.clone(), seed.clone(), config("app", "1")]);
    world.set_status("seed", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.advance(5_000);
    world.assign(WEB, settings, &[key, seed, install_hook("v1", "Secret", "late"), config("app", "2")]);
    world.advance(5_000);
    assert_eq!(world.summary(WEB), "Applied Healthy");
    world
}

fn names(world: &World) -> Vec<&str> {
    world.objects.keys().map(|identity| identity.name.as_str()).collect()
}

fn ask(world: &mut World, question: Question) -> Answer {
    world.hub(ToSpoke::Query { id: 1, query: Query { bundle: WEB.into(), question } });
    let answer = |message: &ToHub| if let ToHub::Answer { result, .. } = message { result.clone().ok() } else { None };
    world.sent.iter().rev().find_map(answer).unwrap()
}

#[test]
fn a_deleted_secret_comes_back_and_no_job_runs_again() {
    let mut world = upgraded(Drift::Correct);
    ["key", "seed", "app"].into_iter().for_each(|name| world.destroy(name));
    world.advance(5_000);
    assert_eq!(names(&world), ["app", "key"]);

    world.objects.clear();
    world.restart();
    world.step(Event::Connected);
    world.welcome(true);
    world.advance(5_000);
    assert_eq!(names(&world), ["app", "key"]);
    assert_eq!(world.summary(WEB), "Applied Healthy");
}

#[test]
fn a_missing_hook_is_not_listed_as_healthy() {
    let mut world = upgraded(Drift::Report);
    world.destroy("key");
    world.advance(5_000);
    assert_eq!(world.report(WEB).health, Health::Progressing);
    let Answer::Objects(page) = ask(&mut world, Question::Objects(ObjectQuery { after: None, limit: 9 })) else {
        panic!()
    };
    let health = |name| page.objects.iter().find(|listed| listed.object.name == name).unwrap().health;
    assert_eq!(["key", "late"].map(health), [Health::Progressing, Health::Unknown]);
    let Answer::Diff(diff) = ask(&mut world, Question::Diff) else { panic!() };
    let missing = diff.objects.iter().filter(|entry| entry.change == Change::Missing);
    assert_eq!(missing.map(|entry| &entry.object.name).collect::<Vec<_>>(), ["key"]);
}
