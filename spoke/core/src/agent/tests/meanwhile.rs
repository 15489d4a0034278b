//! Removals and hand-overs that something overtakes: what went already, what lost its marks, what is wanted back.

use proto_model::Permit;
use proto_model::variant::{Ignore, Settings};
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::Event;
use crate::port::{Observation, Outcome, Reason};

#[test]
fn what_lost_our_marks_needs_no_permit_to_stay() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1"), config("c", "1")]);
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(1));
    assert!(world.words("main/web").starts_with("Failed"), "{}", world.words("main/web"));
    let identity = world.find("b");
    let thing = world.thing_mut("b");
    thing.manifest["metadata"]["labels"] = json!({});
    thing.manifest["metadata"]["annotations"] = json!({});
    let uid = thing.uid.clone();
    // A watch of marked objects tells of it as gone.
    world.step(Event::Observed(Observation::Gone { identity, uid }));
    world.pass(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/c"]);
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn what_was_made_anew_is_written_down_before_it_goes() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.log();
    // Somebody replaces it, and nobody is told before it is put right.
    world.thing_mut("a").uid = "another".into();
    world.meddle("a");
    world.remove("main/web", permit(1));
    let log = world.log();
    let at = |start: &str| log.iter().position(|line| line.starts_with(start));
    assert!(
        at("store inventory/main/web").is_some_and(|at_store| Some(at_store) < at("delete ConfigMap shop/a")),
        "{log:#?}"
    );
}

#[test]
fn what_was_left_alone_and_is_gone_holds_up_no_removal() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.thing_mut("a").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
    world.touch("a");
    world.remove("main/web", Permit { orphan: true, ..Permit::default() });
    world.pass(60_000);
    assert!(world.words("main/web").contains("is left alone"), "{}", world.words("main/web"));
    world.destroy("a");
    world.pass(60_000);
    assert_eq!(world.report("main/web").variant, None, "all of it is gone");
}

#[test]
fn what_may_be_wanted_under_a_kind_that_is_not_known_yet_is_not_deleted() {
    let mut world = World::new();
    let widget = |version: &str| {
        let mut widget = manifest(&format!("example.com/{version}"), "Widget", "w");
        widget["metadata"]["namespace"] = "shop".into();
        widget
    };
    world.assign("main/old", Settings::default(), &[widget("v1")]);
    world.failures.insert("discover Widget.example.com".into(), failure(Reason::NoSuchKind, "no such version"));
    world.resend(&[("main/new", &[widget("v2")]), ("main/old", &[])], permit(1));
    world.pass(60_000);
    assert!(world.deletes().is_empty(), "the one that wants it does not know yet where it belongs");
    world.failures.clear();
    world.pass(600_000);
    assert!(world.deletes().is_empty());
    assert_eq!(world.words("main/new"), "Applied Healthy");
}

#[test]
fn nothing_is_taken_over_while_its_owner_may_want_it_again() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("apply ConfigMap shop/a");
    world.log();
    // The answer to the apply decides whose it is: until then the change is not acted on.
    world.resend(&[("main/new", &[]), ("main/old", &[config("a", "1")])], permit(0));
    assert_eq!(world.log(), Vec::<String>::new());
    world.release();
    world.pass(600_000);
    assert_eq!(world.words("main/old"), "Applied Healthy");
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "1");
    // The other way round, what waits to be durable comes first: between the last look and the apply.
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("dry-run");
    let rehearsal = world.held.pop_front().expect("a dry-run");
    for event in world.carry_out(rehearsal) {
        world.step(event);
    }
    world.stores_fail = true;
    world.resend(&[("main/new", &[]), ("main/old", &[config("a", "1")])], permit(0));
    world.log();
    world.release();
    let applies = |world: &mut World| world.log().into_iter().filter(|line| line.starts_with("apply")).count();
    assert_eq!(applies(&mut world), 0);
    world.stores_fail = false;
    world.pass(600_000);
    assert_eq!(world.words("main/old"), "Applied Healthy");
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "1");
}

#[test]
fn who_took_an_object_over_from_one_that_is_forgotten_applies_it_once_more() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")])], permit(0));
    world.remove("main/old", permit(0));
    world.release_until("apply");
    // It is applied, and nobody hears of it; then the hub forgets the other bundle.
    let apply = world.held.pop_front().expect("an apply");
    let crate::agent::Effect::Execute { id, .. } = apply else { panic!("no request") };
    world.lose(apply);
    world.is_held = false;
    let outcome = Outcome::Failed(failure(Reason::Unreachable, "connection reset"));
    world.step(Event::Done { id, outcome });
    world.pass(100);
    world.forget("main/old");
    world.log();
    world.pass(600_000);
    assert_eq!(world.words("main/new"), "Applied Healthy");
    let log = world.log();
    assert!(log.len() < 10, "{log:?}");
}

#[test]
fn what_is_taken_over_and_asks_for_hands_off_is_not_read_again_and_again() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.thing_mut("a").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
    world.touch("a");
    world.log();
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.pass(60_000);
    let log = world.log();
    let reads = log.iter().filter(|line| *line == "get ConfigMap shop/a").count();
    assert!(reads < 5, "{log:?}");
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "1");
}

#[test]
fn what_a_watch_told_is_newer_than_a_look_before_it() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.thing_mut("a").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
    world.touch("a");
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("get ConfigMap shop/a");
    let look = world.held.pop_front().expect("a look");
    let answer = world.carry_out(look);
    if let Some(annotations) = world.thing_mut("a").manifest["metadata"]["annotations"].as_object_mut() {
        annotations.remove("drover.dev/reconcile");
    }
    world.touch("a");
    answer.into_iter().for_each(|event| world.step(event));
    world.release();
    world.pass(60_000);
    assert_eq!(world.words("main/new"), "Applied Healthy");
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "2");
}

#[test]
fn a_server_that_is_away_is_asked_less_and_less_whatever_the_question_needs() {
    let mut world = World::new();
    let text = Ignore { kind: Some("ConfigMap".into()), fields: vec!["/data/value".into()], ..Ignore::default() };
    let leaves = Settings { ignore: vec![text], ..Settings::default() };
    world.assign("main/web", leaves.clone(), &[config("a", "1")]);
    world.failures.insert("get".into(), failure(Reason::Unreachable, "connection refused"));
    world.log();
    let mut next = config("a", "1");
    next["data"]["other"] = "2".into();
    world.assign("main/web", leaves, &[next]);
    world.pass(10_000);
    let reads = world.log().iter().filter(|line| line.starts_with("get")).count();
    assert!((2..10).contains(&reads), "{reads}");
    world.failures.clear();
    world.pass(120_000);
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn a_job_that_lost_its_marks_is_marked_again_before_it_is_made_anew() {
    let mut world = World::new();
    let in_shop = Settings { namespace: Some("shop".into()), ..Settings::default() };
    let job = |image: &str| {
        let mut job = manifest("batch/v1", "Job", "j");
        job["spec"] = json!({"image": image});
        job
    };
    world.assign("main/web", in_shop.clone(), &[job("1")]);
    world.immutable.insert("Job".into());
    let thing = world.thing_mut("j");
    thing.manifest["metadata"]["labels"] = json!({});
    thing.manifest["metadata"]["annotations"] = json!({});
    world.log();
    world.assign("main/web", in_shop, &[job("2")]);
    world.pass(60_000);
    let log = world.log();
    assert!(log.len() < 40 && log.contains(&"delete Job.batch shop/j".to_owned()), "{log:?}");
    assert_eq!(world.thing_mut("j").manifest["spec"]["image"], "2");
}

#[test]
fn a_job_that_ran_is_not_there_while_another_is_made_in_its_place() {
    let mut world = World::new();
    let in_shop = Settings { namespace: Some("shop".into()), ..Settings::default() };
    let job = |image: &str| {
        let mut job = manifest("batch/v1", "Job", "j");
        job["spec"] = json!({"image": image});
        job
    };
    world.assign("main/web", in_shop.clone(), &[job("1")]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.immutable.insert("Job".into());
    world.is_held = true;
    world.assign("main/web", in_shop.clone(), &[job("2")]);
    world.release_until("delete");
    world.release_until("apply");
    world.assign("main/web", in_shop, &[job("1")]);
    assert!(world.words("main/web").starts_with("Applying"), "{}", world.words("main/web"));
    world.release();
    world.pass(60_000);
    assert_eq!(world.thing_mut("j").manifest["spec"]["image"], "1", "the one in between ran, so it runs again");
}

#[test]
fn whose_content_was_lost_still_wants_what_it_has() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    let replaces = Settings { replaces: vec!["main/old".into()], ..Settings::default() };
    world.assign("main/new", replaces, &[config("a", "2")]);
    assert!(world.words("main/new").contains("belongs to bundle main/old"), "{}", world.words("main/new"));
    world.records.retain(|key, _| !key.starts_with("bundle/main/old"));
    world.restart();
    world.pass(600_000);
    assert_eq!(world.thing_mut("a").manifest["data"]["value"], "1");
}

#[test]
fn what_asks_on_the_live_object_to_stay_needs_no_permit() {
    let mut world = World::new();
    let namespace = manifest("v1", "Namespace", "team");
    world.assign("main/web", Settings::default(), &[config("a", "1"), namespace]);
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(0));
    assert!(world.words("main/web").starts_with("Failed"), "{}", world.words("main/web"));
    // Somebody who is told that it would go says that it is to stay.
    world.thing_mut("team").manifest["metadata"]["annotations"]["drover.dev/prune"] = "keep".into();
    world.touch("team");
    world.pass(60_000);
    assert_eq!(world.words("main/web"), "Applied Healthy");
    assert!(
        world.thing_mut("team").manifest["metadata"]["labels"].as_object().unwrap().is_empty(),
        "without our marks"
    );
}

#[test]
fn a_shared_object_is_not_said_to_be_applied_while_nobody_knows_what_its_writer_wants() {
    let mut world = World::new();
    let namespace = manifest("v1", "Namespace", "common");
    world.assign("main/one", Settings::default(), std::slice::from_ref(&namespace));
    // It wants the namespace no more, which is known once all its kinds are.
    world.failures.insert("discover Widget".into(), failure(Reason::Quota, "later"));
    world.assign("main/one", Settings::default(), &[manifest("example.com/v1", "Widget", "w")]);
    world.assign("main/two", Settings::default(), &[namespace, config("a", "1")]);
    let says = "was applied by bundle main/one, whose desired state is not known yet";
    assert_eq!(world.words("main/two"), format!("Waiting Healthy [Namespace common {says}]"));
    world.failures.clear();
    world.pass(120_000);
    assert_eq!(world.words("main/two"), "Applied Healthy");
}
