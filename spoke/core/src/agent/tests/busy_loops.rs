//! Tests that repeated identical responses lead to a different step or a backoff, never to a busy loop.

use proto_model::variant::{Ignore, Settings};
use proto_model::{Identity, Permit};
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::{Effect, Event};
use crate::ledger::inventory::Inventory;
use crate::port::{Observation, Outcome, Reason};

fn ignoring_values() -> Settings {
    let value = Ignore { kind: Some("ConfigMap".into()), fields: vec!["/data/value".into()], ..Ignore::default() };
    Settings { ignore: vec![value], ..Settings::default() }
}

fn count(world: &mut World, prefix: &str) -> usize {
    world.log().iter().filter(|line| line.starts_with(prefix)).count()
}

#[test]
fn reapplies_restored_object_with_our_owner_labels() {
    let mut world = World::new();
    world.assign("main/web", ignoring_values(), &[config("a", "1")]);
    // The object was deleted and restored unchanged with a new UID, and no watch reported it.
    world.object_mut("a").uid = "restored".into();
    world.log();
    world.touch("a");
    world.advance(60_000);
    let log = world.log();
    assert!(log.len() < 20 && log.iter().any(|line| line == "apply ConfigMap shop/a"), "{log:?}");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn backs_off_when_checking_a_transfer_fails() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("apply");
    world.failures.insert("get".into(), failure(Reason::Forbidden, "may not get configmaps"));
    world.log();
    world.release();
    world.advance(60_000);
    assert!(count(&mut world, "get") < 10);
    world.failures.clear();
    world.advance(600_000);
    assert_eq!(world.summary("main/new"), "Applied Healthy");
}

#[test]
fn cleaned_up_hook_does_not_consume_the_permit() {
    let mut world = World::new();
    let in_shop = Settings { namespace: Some("shop".into()), ..Settings::default() };
    let mut hook = manifest("batch/v1", "Job", "j");
    hook["metadata"]["annotations"] = json!({"drover.dev/hook": "pre", "drover.dev/hook-delete": "succeeded"});
    world.assign("main/one", in_shop.clone(), &[config("a", "1"), config("c", "1"), hook.clone()]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.advance(60_000);
    assert!(!world.objects.keys().any(|one| one.name == "j"), "the hook is cleaned up");
    world.assign("main/two", in_shop.clone(), &[hook]);
    world.assign_with("main/one", in_shop, &[config("a", "1")], permit(1));
    world.advance(60_000);
    assert_eq!(world.summary("main/one"), "Applied Healthy");
    assert!(!world.objects.keys().any(|one| one.name == "c"));
}

#[test]
fn restarts_transfer_when_previous_owner_is_forgotten() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.failures.insert("apply".into(), failure(Reason::Quota, "exceeded quota"));
    world.resend(&[("main/new", &[config("a", "2")])], permit(0));
    world.remove("main/old", Permit { orphan: true, ..Permit::default() });
    world.advance(60_000);
    // A user removes the owner labels. The previous owner orphans the object, and the hub forgets that bundle.
    let identity: Identity = world.find("a");
    let stored = world.object_mut("a");
    stored.manifest["metadata"]["labels"] = json!({});
    stored.manifest["metadata"]["annotations"] = json!({});
    let uid = stored.uid.clone();
    world.step(Event::Observed(Observation::Gone { identity, uid }));
    world.advance(120_000);
    world.forget("main/old");
    world.failures.clear();
    world.log();
    world.advance(600_000);
    let log = world.log();
    assert!(log.len() < 60, "{} lines", log.len());
    assert!(!world.summary("main/new").starts_with("Applying"), "{}", world.summary("main/new"));
}

#[test]
fn recreates_object_deleted_before_the_apply_response() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.assign("main/web", Settings::default(), &[config("a", "2")]);
    world.release_until("apply");
    let apply = world.held.pop_front().expect("an apply");
    let responses = world.run_effect(apply);
    // The watch event arrives before the apply response.
    world.destroy("a");
    world.is_held = false;
    responses.into_iter().for_each(|response| world.step(response));
    world.advance(60_000);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "2");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn does_not_overwrite_unmanaged_object_seen_by_another_bundle() {
    let mut world = World::new();
    world.is_held = true;
    world.resend(&[("main/one", &[config("a", "1")]), ("main/two", &[config("a", "2")])], permit(0));
    world.release_until("get");
    let first = world.held.pop_front().expect("a get");
    world.release_until("dry-run");
    let dry_run = world.held.pop_front().expect("a dry-run");
    let responses = world.run_effect(dry_run);
    // The object did not exist when the second bundle read it. A user now creates it, and the first bundle sees that.
    world.put(config("a", "theirs"));
    for event in world.run_effect(first) {
        world.step(event);
    }
    responses.into_iter().for_each(|response| world.step(response));
    world.release();
    world.advance(60_000);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "theirs");
    assert!(world.summary("main/two").contains("not ours"), "{}", world.summary("main/two"));
}

#[test]
fn does_not_poll_unmanaged_object_that_replaced_a_transferred_one() {
    let mut world = World::new();
    let mut create_only = config("a", "1");
    create_only["metadata"]["annotations"] = json!({"drover.dev/apply": "createOnly"});
    world.assign("main/old", Settings::default(), std::slice::from_ref(&create_only));
    world.failures.insert("patch".into(), failure(Reason::Quota, "exceeded quota"));
    world.resend(&[("main/new", &[create_only]), ("main/old", &[])], permit(0));
    world.advance(5_000);
    let gone = world.find("a");
    let gone = world.objects.remove(&gone).expect("the object exists");
    world.put(config("a", "theirs"));
    world.failures.clear();
    let identity = world.find("a");
    world.log();
    world.step(Event::Observed(Observation::Gone { identity, uid: gone.uid }));
    world.advance(600_000);
    let log = world.log();
    assert!(log.len() < 20, "{} lines, at last {:?}", log.len(), &log[log.len() - 5..]);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "theirs");
    assert_eq!(world.summary("main/new"), "Applied Healthy");
}

fn job(command: &str) -> serde_json::Value {
    let mut job = manifest("batch/v1", "Job", "j");
    job["spec"] = json!({"template": {"spec": {"containers": [{"name": "c", "command": [command]}]}}});
    job
}

#[test]
fn completion_of_a_job_does_not_count_for_its_replacement() {
    let mut world = World::new();
    world.immutable.insert("Job".into());
    world.assign("main/web", Settings::default(), &[job("one")]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.destroy("j");
    world.advance(5_000);
    world.is_held = true;
    world.assign("main/web", Settings::default(), &[job("two")]);
    world.release_until("apply");
    // The Job is created, but the spoke restarts before the response arrives, and again before it reads the Job.
    let apply = world.held.pop_front().expect("an apply");
    drop(world.run_effect(apply));
    world.restart();
    world.connect();
    world.assign("main/web", Settings::default(), &[job("one")]);
    world.is_held = false;
    world.restart();
    world.connect();
    world.advance(60_000);
    let log = world.log();
    assert_eq!(world.object_mut("j").manifest["spec"], job("one")["spec"], "{log:?}");
}

#[test]
fn clears_old_uid_before_recreating_a_job() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[job("one")]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    let first = world.find("j");
    // A Job that finished and was cleaned up is not recreated, and its UID stays in the inventory.
    world.destroy("j");
    world.advance(5_000);
    assert!(world.objects.is_empty());
    world.is_held = true;
    world.assign("main/web", Settings::default(), &[job("two")]);
    world.release_until("apply");
    let inventory = Inventory::decode(&world.records["inventory/main/web"], "main/web").unwrap();
    assert_eq!(inventory.objects[&first].uid, None, "the next Job gets a new UID");
    world.is_held = false;
    world.release();
    assert_eq!(world.objects.len(), 1);
}

#[test]
fn does_not_delete_recreated_object_after_a_lost_response() {
    let job = |image: &str| {
        let mut job = manifest("batch/v1", "Job", "migrate");
        job["spec"] = json!({"image": image});
        [job]
    };
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &job("1"));
    world.immutable.insert("Job".into());
    world.is_held = true;
    world.assign("main/web", Settings::default(), &job("2"));
    world.release_until("delete Job");
    world.release_until("apply Job");
    let create = world.held.pop_front().unwrap();
    let Effect::Execute { id, .. } = create else { panic!("{create:?}") };
    world.lose(create);
    // Applying the same manifest again changes nothing.
    world.immutable.clear();
    let created_uid = world.observe("migrate").uid;
    world.step(Event::Done { id, outcome: Outcome::Failed(failure(Reason::Unreachable, "timed out")) });
    world.release();
    world.advance(60_000);
    assert_eq!((world.deletes().len(), world.observe("migrate").uid), (1, created_uid));
}

#[test]
fn recreates_object_whose_deletion_precedes_a_stale_get_response() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.advance(5_000);
    world.is_held = true;
    let live = world.observe("a");
    world.step(Event::Observed(Observation::Gone { identity: live.identity, uid: live.uid }));
    let get = world.held.pop_front().expect("a get");
    let response = world.run_effect(get);
    world.destroy("a");
    response.into_iter().for_each(|event| world.step(event));
    world.release();
    world.advance(5_000);
    assert_eq!(world.objects.len(), 1);
}
