//! What answers lead to when they say the same again and again: a next step that differs, or a wait.

use proto_model::variant::{Ignore, Settings};
use proto_model::{Identity, Permit};
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::{Effect, Event};
use crate::ledger::inventory::Inventory;
use crate::port::{Observation, Outcome, Reason};

fn leaves_values() -> Settings {
    let value = Ignore { kind: Some("ConfigMap".into()), fields: vec!["/data/value".into()], ..Ignore::default() };
    Settings { ignore: vec![value], ..Settings::default() }
}

fn count(world: &mut World, prefix: &str) -> usize {
    world.log().iter().filter(|line| line.starts_with(prefix)).count()
}

#[test]
fn what_was_restored_under_our_marks_is_applied_once_more() {
    let mut world = World::new();
    world.assign("main/web", leaves_values(), &[config("a", "1")]);
    // It was deleted and made again as it was, with another uid, while nobody looked.
    world.thing_mut("a").uid = "restored".into();
    world.log();
    world.touch("a");
    world.pass(60_000);
    let log = world.log();
    assert!(log.len() < 20 && log.iter().any(|line| line == "apply ConfigMap shop/a"), "{log:?}");
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn whether_an_heir_has_it_is_asked_less_and_less_where_nothing_answers() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("apply");
    world.failures.insert("get".into(), failure(Reason::Forbidden, "may not get configmaps"));
    world.log();
    world.release();
    world.pass(60_000);
    assert!(count(&mut world, "get") < 10);
    world.failures.clear();
    world.pass(600_000);
    assert_eq!(world.words("main/new"), "Applied Healthy");
}

#[test]
fn a_hook_that_was_cleaned_away_takes_nothing_of_the_permit() {
    let mut world = World::new();
    let in_shop = Settings { namespace: Some("shop".into()), ..Settings::default() };
    let mut hook = manifest("batch/v1", "Job", "j");
    hook["metadata"]["annotations"] = json!({"drover.dev/hook": "pre", "drover.dev/hook-delete": "succeeded"});
    world.assign("main/one", in_shop.clone(), &[config("a", "1"), config("c", "1"), hook.clone()]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.pass(60_000);
    assert!(!world.things.keys().any(|one| one.name == "j"), "it was cleaned away");
    world.assign("main/two", in_shop.clone(), &[hook]);
    world.assign_with("main/one", in_shop, &[config("a", "1")], permit(1));
    world.pass(60_000);
    assert_eq!(world.words("main/one"), "Applied Healthy");
    assert!(!world.things.keys().any(|one| one.name == "c"));
}

#[test]
fn what_was_to_come_from_a_bundle_that_is_gone_is_met_anew() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.failures.insert("apply".into(), failure(Reason::Quota, "exceeded quota"));
    world.resend(&[("main/new", &[config("a", "2")])], permit(0));
    world.remove("main/old", Permit { orphan: true, ..Permit::default() });
    world.pass(60_000);
    // Somebody takes the marks off; the bundle that had it lets go, and the hub forgets that one.
    let identity: Identity = world.find("a");
    let thing = world.thing_mut("a");
    thing.manifest["metadata"]["labels"] = json!({});
    thing.manifest["metadata"]["annotations"] = json!({});
    let uid = thing.uid.clone();
    world.step(Event::Observed(Observation::Gone { identity, uid }));
    world.pass(120_000);
    world.forget("main/old");
    world.failures.clear();
    world.log();
    world.pass(600_000);
    let log = world.log();
    assert!(log.len() < 60, "{} lines", log.len());
    assert!(!world.words("main/new").starts_with("Applying"), "{}", world.words("main/new"));
}

#[test]
fn what_went_before_the_answer_to_its_apply_came_is_made_again() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.assign("main/web", Settings::default(), &[config("a", "2")]);
    world.release_until("apply");
    let apply = world.held.pop_front().expect("an apply");
    let answers = world.carry_out(apply);
    // The watch is faster than the answer.
    world.destroy("a");
    world.is_held = false;
    answers.into_iter().for_each(|answer| world.step(answer));
    world.pass(60_000);
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "2");
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn what_one_bundle_sees_of_somebody_else_another_does_not_apply_over() {
    let mut world = World::new();
    world.is_held = true;
    world.resend(&[("main/one", &[config("a", "1")]), ("main/two", &[config("a", "2")])], permit(0));
    world.release_until("get");
    let first = world.held.pop_front().expect("a look");
    world.release_until("dry-run");
    let rehearsal = world.held.pop_front().expect("a dry-run");
    let answers = world.carry_out(rehearsal);
    // Nobody had it when the second one looked. Now somebody makes it, and the first one sees that.
    world.put(config("a", "theirs"));
    for event in world.carry_out(first) {
        world.step(event);
    }
    answers.into_iter().for_each(|answer| world.step(answer));
    world.release();
    world.pass(60_000);
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "theirs");
    assert!(world.words("main/two").contains("not ours"), "{}", world.words("main/two"));
}

#[test]
fn what_somebody_made_in_place_of_what_was_to_come_over_is_not_read_again_and_again() {
    let mut world = World::new();
    let mut once = config("a", "1");
    once["metadata"]["annotations"] = json!({"drover.dev/apply": "createOnly"});
    world.assign("main/old", Settings::default(), std::slice::from_ref(&once));
    world.failures.insert("patch".into(), failure(Reason::Quota, "exceeded quota"));
    world.resend(&[("main/new", &[once]), ("main/old", &[])], permit(0));
    world.pass(5_000);
    let gone = world.find("a");
    let gone = world.things.remove(&gone).expect("a thing");
    world.put(config("a", "theirs"));
    world.failures.clear();
    let identity = world.find("a");
    world.log();
    world.step(Event::Observed(Observation::Gone { identity, uid: gone.uid }));
    world.pass(600_000);
    let log = world.log();
    assert!(log.len() < 20, "{} lines, at last {:?}", log.len(), &log[log.len() - 5..]);
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "theirs");
    assert_eq!(world.words("main/new"), "Applied Healthy");
}

fn job(command: &str) -> serde_json::Value {
    let mut job = manifest("batch/v1", "Job", "j");
    job["spec"] = json!({"template": {"spec": {"containers": [{"name": "c", "command": [command]}]}}});
    job
}

#[test]
fn the_end_of_one_job_is_not_that_of_the_next() {
    let mut world = World::new();
    world.immutable.insert("Job".into());
    world.assign("main/web", Settings::default(), &[job("one")]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.destroy("j");
    world.pass(5_000);
    world.is_held = true;
    world.assign("main/web", Settings::default(), &[job("two")]);
    world.release_until("apply");
    // It is made, and the spoke ends before it hears so; and once more before it has looked what is there.
    let apply = world.held.pop_front().expect("an apply");
    drop(world.carry_out(apply));
    world.restart();
    world.connect();
    world.assign("main/web", Settings::default(), &[job("one")]);
    world.is_held = false;
    world.restart();
    world.connect();
    world.pass(60_000);
    let log = world.log();
    assert_eq!(world.thing_mut("j").manifest["spec"], job("one")["spec"], "{log:?}");
}

#[test]
fn what_is_wanted_again_after_it_was_gone_leaves_no_old_uid_behind() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[job("one")]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    let first = world.find("j");
    // Finished and cleaned away: it stays away, and its uid is remembered.
    world.destroy("j");
    world.pass(5_000);
    assert!(world.things.is_empty());
    world.is_held = true;
    world.assign("main/web", Settings::default(), &[job("two")]);
    world.release_until("apply");
    let inventory = Inventory::decode(&world.records["inventory/main/web"], "main/web").unwrap();
    assert_eq!(inventory.objects[&first].uid, None, "the next one has another");
    world.is_held = false;
    world.release();
    assert_eq!(world.things.len(), 1);
}

#[test]
fn what_was_made_anew_is_not_deleted_again_because_the_answer_was_lost() {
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
    let making = world.held.pop_front().unwrap();
    let Effect::Execute { id, .. } = making else { panic!("{making:?}") };
    world.lose(making);
    // The same again is no change.
    world.immutable.clear();
    let made = world.look_at("migrate").uid;
    world.step(Event::Done { id, outcome: Outcome::Failed(failure(Reason::Unreachable, "no answer")) });
    world.release();
    world.pass(60_000);
    assert_eq!((world.deletes().len(), world.look_at("migrate").uid), (1, made));
}

#[test]
fn a_deletion_that_is_told_before_the_answer_to_an_earlier_look_is_put_right() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.pass(5_000);
    world.is_held = true;
    let live = world.look_at("a");
    world.step(Event::Observed(Observation::Gone { identity: live.identity, uid: live.uid }));
    let look = world.held.pop_front().expect("a look");
    let answer = world.carry_out(look);
    world.destroy("a");
    answer.into_iter().for_each(|event| world.step(event));
    world.release();
    world.pass(5_000);
    assert_eq!(world.things.len(), 1);
}
