//! Tests `revertIfCutOff`. Probes fail while an object named `deny` exists.

use proto_model::delta::{ToHub, ToSpoke};
use proto_model::revert::RevertPermit;
use proto_model::variant::{Adopt, Dependency, Settings, Until};
use proto_model::{Permit, ProblemReason, Sync};
use serde_json::{Value as Json, json};

use super::fake::{World, config, failure, manifest, parts, permit, run};
use crate::agent::Event;
use crate::ledger;
use crate::ledger::suspension::SuspensionRequest;
use crate::port::Reason;

const WEB: &str = "main/web";
const SETTLE: u64 = 150_000;
const AFTER: u64 = 600_000;

fn guarded(attempt: u64) -> Permit {
    let terms = RevertPermit { after_secs: AFTER / 1_000, attempt, protected_kinds: ["secrets".to_owned()].into() };
    Permit { revert: Some(Box::new(terms)), ..permit(5) }
}

fn settings() -> Settings {
    Settings { adopt: Adopt::Always, ..Settings::default() }
}

fn in_shop(api_version: &str, kind: &str, name: &str) -> Json {
    let mut object = manifest(api_version, kind, name);
    object["metadata"]["namespace"] = "shop".into();
    object
}

fn annotated(mut object: Json, key: &str, value: &str) -> Json {
    object["metadata"]["annotations"][key] = value.into();
    object
}

fn good() -> [Json; 2] {
    [config("a", "1"), config("old", "1")]
}

fn bad() -> [Json; 2] {
    [config("a", "2"), config("deny", "2")]
}

fn changed(before: &[Json], after: &[Json]) -> World {
    let mut world = World::new();
    world.assign(WEB, settings(), before);
    world.assign_with(WEB, settings(), after, guarded(1));
    world
}

fn live(world: &World) -> String {
    let objects = world.objects.iter().map(|(identity, stored)| {
        format!("{}{}", identity.name, stored.manifest["data"]["value"].as_str().unwrap_or_default())
    });
    let mut objects: Vec<String> = objects.collect();
    objects.sort();
    objects.join(" ")
}

fn packs(world: &World) -> usize {
    world.records.keys().filter(|key| key.starts_with("bundle/")).count()
}

#[test]
fn one_probe_after_the_settle_time_confirms_for_good() {
    let mut world = changed(&good(), &[config("a", "2")]);
    world.advance(SETTLE - 1);
    assert!(world.summary(WEB).starts_with("Applying Healthy [waiting to confirm"), "{}", world.summary(WEB));
    assert_eq!(packs(&world), 2);
    world.advance(1);
    assert_eq!((world.summary(WEB).as_str(), packs(&world)), ("Applied Healthy", 1));
    world.advance(AFTER);
    assert_eq!(world.log().iter().filter(|line| *line == "probe").count(), 1);
    world.restart();
    world.advance(2 * AFTER);
    assert_eq!(live(&world), "a2");
}

#[test]
fn changes_that_are_undone_together_name_each_other() {
    for (other, shown) in [("main/cache", "main/cache"), ("team/cache", "another bundle")] {
        let mut world = changed(&good(), &bad());
        world.assign(other, settings(), &[config("b", "1")]);
        world.assign_with(other, settings(), &[config("b", "2")], guarded(2));
        world.advance(SETTLE + AFTER);
        let warning = format!("a change of {shown} was unconfirmed at the same time, and may be the cause instead");
        assert!(world.summary(WEB).contains(&warning), "{}", world.summary(WEB));
        assert!(world.summary(other).contains("was unconfirmed at the same time"), "{}", world.summary(other));
    }
}

#[test]
fn reverts_despite_an_open_stream_and_only_a_retry_applies_again() {
    let mut world = changed(&good(), &bad());
    world.advance(SETTLE + AFTER - 1);
    assert_eq!(live(&world), "a2 deny2");
    world.advance(1);
    assert_eq!(live(&world), "a1 old1");
    assert_eq!(
        world.summary(WEB),
        "Failed Unknown [final: was cut off from the hub for 10m and reverted the change (no route); push a fix or run \
         `drover rollout retry`]"
    );
    let variant = parts(settings(), &bad()).variant;
    assert_eq!(world.report(WEB).variant, Some(variant.digest()));
    assert!(world.events.iter().any(|event| event.reason == "CutOff"));

    world.restart();
    world.connect();
    let root = ledger::root(&world.entries);
    assert!(matches!(&world.sent[0], ToHub::Hello(hello) if hello.root == root && hello.fence == world.fence));
    world.destroy("old");
    // The hub sends no content that the spoke has acknowledged.
    for (permit, expected) in [(Permit { deletions: 9, ..guarded(1) }, "a1 old1"), (guarded(2), "a2 deny2")] {
        let delta = world.delta(&[(WEB, run(&variant, permit))], &[]);
        world.hub(ToSpoke::Delta(delta));
        world.advance(10_000);
        assert_eq!(live(&world), expected);
    }
    world.advance(2 * AFTER);
    assert_eq!(live(&world), "a1 old1");
}

#[test]
fn keeps_protected_kept_and_adopted_objects_and_waits_for_no_health() {
    let mut world = World::new();
    let unhealthy = in_shop("apps/v1", "Deployment", "web");
    world.put(config("theirs", "0"));
    world.assign(WEB, settings(), std::slice::from_ref(&unhealthy));
    let release = [
        unhealthy,
        config("deny", ""),
        config("theirs", ""),
        annotated(config("keep", ""), "drover.dev/prune", "keep"),
        annotated(config("confirm", ""), "drover.dev/prune", "confirm"),
        in_shop("v1", "PersistentVolumeClaim", "data"),
        in_shop("apps/v1", "StatefulSet", "db"),
        in_shop("v1", "Secret", "listed"),
    ];
    world.assign_with(WEB, settings(), &release, guarded(1));
    world.advance(2 * AFTER);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/deny"]);
    assert_eq!(live(&world), "confirm data db keep listed theirs web");
    assert_eq!(world.report(WEB).problems.iter().filter(|one| one.message.starts_with("stays")).count(), 6);
}

#[test]
fn restarts_add_up_but_a_power_cut_does_not_count() {
    let mut world = changed(&good(), &bad());
    for _ in 0..20 {
        assert_eq!(live(&world), "a2 deny2");
        world.now += 24 * 3_600_000;
        world.restart();
        world.advance(AFTER / 20);
    }
    assert_eq!(live(&world), "a1 old1");
}

#[test]
fn survives_a_restart_after_every_request() {
    for requests in 0.. {
        let (mut world, mut left) = (World::new(), requests);
        world.assign(WEB, settings(), &good());
        world.is_held = true;
        world.assign_with(WEB, settings(), &bad(), guarded(1));
        while left > 0 && world.now < 2 * AFTER {
            match world.held.pop_front() {
                Some(effect) => {
                    left -= 1;
                    // The last response is lost.
                    let events = world.run_effect(effect);
                    events.into_iter().filter(|_| left > 0).for_each(|event| world.step(event));
                }
                None => world.advance(10_000),
            }
        }
        world.is_held = false;
        world.restart();
        world.advance(2 * AFTER);
        assert_eq!(live(&world), "a1 old1", "after {requests} requests");
        if left > 0 {
            return assert!(requests > 10);
        }
    }
}

#[test]
fn outage_returns_to_the_last_confirmed_content() {
    let mut world = changed(&good(), &[config("a", "2"), config("b", "2")]);
    world.assign_with(WEB, settings(), &[config("a", "3"), config("b", "3"), config("c", "3")], guarded(2));
    world.step(Event::Disconnected);
    world.advance(AFTER);
    assert_eq!((live(&world).as_str(), packs(&world)), ("a1 old1", 2));
}

#[test]
fn rollback_from_the_hub_still_deletes_what_keeps_the_site_unhealthy() {
    let before = [in_shop("apps/v1", "Deployment", "web")];
    let mut world = changed(&before, &[before[0].clone(), config("deny", "")]);
    world.assign_with(WEB, settings(), &before, permit(1));
    assert_eq!(live(&world), "deny web");
    world.advance(2 * AFTER);
    assert_eq!((live(&world).as_str(), world.report(WEB).sync, packs(&world)), ("web", Sync::Applied, 1));
}

#[test]
fn runs_no_hook_and_waits_for_no_dependency_or_failing_object() {
    let hook = annotated(in_shop("batch/v1", "Job", "migrate"), "helm.sh/hook", "post-install,post-upgrade");
    let depends_on = vec![Dependency { bundle: "main/db".into(), until: Until::Current }];
    let mut world = World::new();
    world.assign("main/db", settings(), &[config("db", "")]);
    world.assign(WEB, Settings { depends_on, ..settings() }, &[config("a", "1"), config("old", "1"), hook]);
    world.set_status("migrate", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.assign_with(WEB, settings(), &bad(), guarded(1));
    world.remove("main/db", permit(1));
    assert_eq!(live(&world), "a2 deny2");
    world.failures.insert("apply ConfigMap shop/old".into(), failure(Reason::Webhook, "no route"));
    world.advance(2 * AFTER);
    assert_eq!(live(&world), "a1");
}

#[test]
fn first_installation_is_deleted_unless_it_adopted_objects() {
    for (existing, expected) in [(None, ""), (Some(config("a", "0")), "a2 deny2")] {
        let mut world = World::new();
        existing.into_iter().for_each(|object| world.put(object));
        world.assign_with(WEB, settings(), &bad(), guarded(1));
        world.advance(2 * AFTER);
        assert_eq!(live(&world), expected);
        assert!(world.report(WEB).has_reason(ProblemReason::CutOff) && world.report(WEB).variant.is_some());
    }
}

#[test]
fn deletes_nothing_without_the_previous_content() {
    let mut world = changed(&good(), &bad());
    let previous = ledger::pack::Content::key(WEB, &parts(settings(), &good()).variant.digest());
    world.records.remove(&previous).unwrap();
    world.restart();
    world.connect();
    world.advance(2 * AFTER);
    assert_eq!(live(&world), "a2 deny2");
    assert!(world.summary(WEB).contains("has no earlier release"), "{}", world.summary(WEB));
}

#[test]
fn suspension_stops_the_timer() {
    let mut world = changed(&good(), &bad());
    let (reason, by) = ("repair".to_owned(), String::new());
    let request = SuspensionRequest::Suspend { bundle: None, duration_millis: 3 * AFTER, reason, by };
    world.step(Event::SuspensionRequest { id: 1, request });
    world.advance(4 * AFTER);
    assert_eq!(live(&world), "a2 deny2");
    world.advance(AFTER);
    assert_eq!(live(&world), "a1 old1");
}
