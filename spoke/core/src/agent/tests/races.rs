//! Tests removals and transfers that race with deletions, lost owner labels and reverted assignments.

use proto_model::Permit;
use proto_model::variant::{Ignore, Settings};
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::Event;
use crate::port::{Observation, Outcome, Reason};

#[test]
fn object_without_owner_labels_does_not_count_against_the_permit() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1"), config("c", "1")]);
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(1));
    assert!(world.summary("main/web").starts_with("Failed"), "{}", world.summary("main/web"));
    let identity = world.find("b");
    let stored = world.object_mut("b");
    stored.manifest["metadata"]["labels"] = json!({});
    stored.manifest["metadata"]["annotations"] = json!({});
    let uid = stored.uid.clone();
    // The watch selects on the owner label, so it reports the object as deleted.
    world.step(Event::Observed(Observation::Gone { identity, uid }));
    world.advance(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/c"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn stores_new_uid_before_deleting_a_recreated_object() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.log();
    // A user replaces the object, and drift correction runs before the watch reports the deletion.
    world.object_mut("a").uid = "another".into();
    world.drift("a");
    world.remove("main/web", permit(1));
    let log = world.log();
    let at = |start: &str| log.iter().position(|line| line.starts_with(start));
    assert!(
        at("store inventory/main/web").is_some_and(|at_store| Some(at_store) < at("delete ConfigMap shop/a")),
        "{log:#?}"
    );
}

#[test]
fn deleted_object_with_reconcile_disabled_does_not_block_removal() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.object_mut("a").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
    world.touch("a");
    world.remove("main/web", Permit { orphan: true, ..Permit::default() });
    world.advance(60_000);
    assert!(world.summary("main/web").contains("is not reconciled because"), "{}", world.summary("main/web"));
    world.destroy("a");
    world.advance(60_000);
    assert_eq!(world.report("main/web").variant, None, "the removal is complete");
}

#[test]
fn does_not_delete_object_that_may_move_to_an_undiscovered_kind() {
    let mut world = World::new();
    let widget = |version: &str| {
        let mut widget = manifest(&format!("example.com/{version}"), "Widget", "w");
        widget["metadata"]["namespace"] = "shop".into();
        widget
    };
    world.assign("main/old", Settings::default(), &[widget("v1")]);
    world.failures.insert("discover Widget.example.com".into(), failure(Reason::NoSuchKind, "no such version"));
    world.resend(&[("main/new", &[widget("v2")]), ("main/old", &[])], permit(1));
    world.advance(60_000);
    assert!(world.deletes().is_empty(), "the new owner has not discovered the kind's scope yet");
    world.failures.clear();
    world.advance(600_000);
    assert!(world.deletes().is_empty());
    assert_eq!(world.summary("main/new"), "Applied Healthy");
}

#[test]
fn does_not_transfer_object_while_a_change_may_revert_the_move() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("apply ConfigMap shop/a");
    world.log();
    // The apply response determines the owner, so the change waits for it.
    world.resend(&[("main/new", &[]), ("main/old", &[config("a", "1")])], permit(0));
    assert_eq!(world.log(), Vec::<String>::new());
    world.release();
    world.advance(600_000);
    assert_eq!(world.summary("main/old"), "Applied Healthy");
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "1");
    // In the opposite order, a change that arrives between the last read and the apply blocks the apply.
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("dry-run");
    let dry_run = world.held.pop_front().expect("a dry-run");
    for event in world.run_effect(dry_run) {
        world.step(event);
    }
    world.stores_fail = true;
    world.resend(&[("main/new", &[]), ("main/old", &[config("a", "1")])], permit(0));
    world.log();
    world.release();
    let applies = |world: &mut World| world.log().into_iter().filter(|line| line.starts_with("apply")).count();
    assert_eq!(applies(&mut world), 0);
    world.stores_fail = false;
    world.advance(600_000);
    assert_eq!(world.summary("main/old"), "Applied Healthy");
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "1");
}

#[test]
fn finishes_transfer_after_previous_owner_is_forgotten() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")])], permit(0));
    world.remove("main/old", permit(0));
    world.release_until("apply");
    // The apply succeeds but its response is lost. Then the hub forgets the previous owner.
    let apply = world.held.pop_front().expect("an apply");
    let crate::agent::Effect::Execute { id, .. } = apply else { panic!("no request") };
    world.lose(apply);
    world.is_held = false;
    let outcome = Outcome::Failed(failure(Reason::Unreachable, "connection reset"));
    world.step(Event::Done { id, outcome });
    world.advance(100);
    world.forget("main/old");
    world.log();
    world.advance(600_000);
    assert_eq!(world.summary("main/new"), "Applied Healthy");
    let log = world.log();
    assert!(log.len() < 10, "{log:?}");
}

#[test]
fn does_not_poll_transferred_object_with_reconcile_disabled() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.object_mut("a").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
    world.touch("a");
    world.log();
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.advance(60_000);
    let log = world.log();
    let reads = log.iter().filter(|line| *line == "get ConfigMap shop/a").count();
    assert!(reads < 5, "{log:?}");
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "1");
}

#[test]
fn watch_event_supersedes_an_earlier_get() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    world.object_mut("a").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
    world.touch("a");
    world.is_held = true;
    world.resend(&[("main/new", &[config("a", "2")]), ("main/old", &[])], permit(0));
    world.release_until("get ConfigMap shop/a");
    let get = world.held.pop_front().expect("a get");
    let response = world.run_effect(get);
    if let Some(annotations) = world.object_mut("a").manifest["metadata"]["annotations"].as_object_mut() {
        annotations.remove("drover.dev/reconcile");
    }
    world.touch("a");
    response.into_iter().for_each(|event| world.step(event));
    world.release();
    world.advance(60_000);
    assert_eq!(world.summary("main/new"), "Applied Healthy");
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "2");
}

#[test]
fn backs_off_reads_for_ignored_fields_while_the_server_is_down() {
    let mut world = World::new();
    let rule = Ignore { kind: Some("ConfigMap".into()), fields: vec!["/data/value".into()], ..Ignore::default() };
    let settings = Settings { ignore: vec![rule], ..Settings::default() };
    world.assign("main/web", settings.clone(), &[config("a", "1")]);
    world.failures.insert("get".into(), failure(Reason::Unreachable, "connection refused"));
    world.log();
    let mut next = config("a", "1");
    next["data"]["other"] = "2".into();
    world.assign("main/web", settings, &[next]);
    world.advance(10_000);
    let reads = world.log().iter().filter(|line| line.starts_with("get")).count();
    assert!((2..10).contains(&reads), "{reads}");
    world.failures.clear();
    world.advance(120_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn relabels_job_before_recreating_it() {
    let mut world = World::new();
    let in_shop = Settings { namespace: Some("shop".into()), ..Settings::default() };
    let job = |image: &str| {
        let mut job = manifest("batch/v1", "Job", "j");
        job["spec"] = json!({"image": image});
        job
    };
    world.assign("main/web", in_shop.clone(), &[job("1")]);
    world.immutable.insert("Job".into());
    let stored = world.object_mut("j");
    stored.manifest["metadata"]["labels"] = json!({});
    stored.manifest["metadata"]["annotations"] = json!({});
    world.log();
    world.assign("main/web", in_shop, &[job("2")]);
    world.advance(60_000);
    let log = world.log();
    assert!(log.len() < 40 && log.contains(&"delete Job.batch shop/j".to_owned()), "{log:?}");
    assert_eq!(world.object_mut("j").manifest["spec"]["image"], "2");
}

#[test]
fn reruns_job_reverted_while_its_replacement_is_created() {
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
    assert!(world.summary("main/web").starts_with("Applying"), "{}", world.summary("main/web"));
    world.release();
    world.advance(60_000);
    assert_eq!(world.object_mut("j").manifest["spec"]["image"], "1", "the second Job ran, so the first runs again");
}

#[test]
fn bundle_with_lost_pack_keeps_its_objects() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1")]);
    let replaces = Settings { replaces: vec!["main/old".into()], ..Settings::default() };
    world.assign("main/new", replaces, &[config("a", "2")]);
    assert!(world.summary("main/new").contains("belongs to bundle main/old"), "{}", world.summary("main/new"));
    world.records.retain(|key, _| !key.starts_with("bundle/main/old"));
    world.restart();
    world.advance(600_000);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "1");
}

#[test]
fn live_keep_annotation_needs_no_permit() {
    let mut world = World::new();
    let namespace = manifest("v1", "Namespace", "team");
    world.assign("main/web", Settings::default(), &[config("a", "1"), namespace]);
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(0));
    assert!(world.summary("main/web").starts_with("Failed"), "{}", world.summary("main/web"));
    // A user sees the blocked deletion and annotates the namespace to be kept.
    world.object_mut("team").manifest["metadata"]["annotations"]["drover.dev/prune"] = "keep".into();
    world.touch("team");
    world.advance(60_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    assert!(
        world.object_mut("team").manifest["metadata"]["labels"].as_object().unwrap().is_empty(),
        "the owner label is removed"
    );
}

#[test]
fn shared_object_waits_while_its_writers_desired_state_is_unknown() {
    let mut world = World::new();
    let namespace = manifest("v1", "Namespace", "common");
    world.assign("main/one", Settings::default(), std::slice::from_ref(&namespace));
    // The bundle drops the namespace, but that is not known until all of its kinds are discovered.
    world.failures.insert("discover Widget".into(), failure(Reason::Quota, "later"));
    world.assign("main/one", Settings::default(), &[manifest("example.com/v1", "Widget", "w")]);
    world.assign("main/two", Settings::default(), &[namespace, config("a", "1")]);
    let expected = "was applied by bundle main/one, whose desired state is not known yet";
    assert_eq!(world.summary("main/two"), format!("Waiting Healthy [Namespace common {expected}]"));
    world.failures.clear();
    world.advance(120_000);
    assert_eq!(world.summary("main/two"), "Applied Healthy");
}

/// `main/old` fails while `a` moves to `main/new`, so it does not prune and never notices. Then it wants `a` again.
fn object_taken_unnoticed() -> World {
    let mut world = World::new();
    world.assign("main/other", Settings::default(), &[config("conflict", "1")]);
    world.assign("main/old", Settings::default(), &[config("a", "old")]);
    world.resend(&[("main/new", &[config("a", "new")]), ("main/old", &[config("conflict", "2")])], permit(0));
    world.assign("main/old", Settings::default(), &[config("a", "old")]);
    assert!(world.summary("main/old").contains("belongs to bundle main/new"), "{}", world.summary("main/old"));
    world
}

#[test]
fn previous_owner_takes_object_back_as_soon_as_it_is_released() {
    let mut world = object_taken_unnoticed();
    world.assign("main/new", Settings::default(), &[]);
    assert_eq!([world.summary("main/old"), world.summary("main/new")], ["Applied Healthy"; 2]);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "old");
}

#[test]
fn previous_owner_does_not_overwrite_object_that_lost_its_owner_labels() {
    let mut world = object_taken_unnoticed();
    let identity = world.find("a");
    let stored = world.object_mut("a");
    stored.manifest["metadata"]["labels"] = json!({});
    stored.manifest["metadata"]["annotations"] = json!({});
    let uid = stored.uid.clone();
    // The owner cannot restore its labels while it is waiting for a retry.
    world.failures.insert("apply".into(), failure(Reason::Server, "boom"));
    world.step(Event::Observed(Observation::Gone { identity, uid }));
    world.advance(600_000);
    assert!(world.summary("main/old").contains("belongs to bundle main/new"), "{}", world.summary("main/old"));
    world.failures.clear();
    world.advance(600_000);
    assert_eq!(world.summary("main/new"), "Applied Healthy");
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "new");
}

#[test]
fn object_that_someone_creates_or_replaces_just_before_the_apply_is_left_alone() {
    for existed in [false, true] {
        let mut world = World::new();
        if existed {
            world.assign("main/web", Settings::default(), &[config("a", "1")]);
        }
        world.is_held = true;
        world.assign("main/web", Settings::default(), &[config("a", "2")]);
        world.release_until("apply");
        world.put(config("a", "theirs"));
        world.release();
        world.advance(60_000);
        assert!(world.summary("main/web").contains("not ours"), "{}", world.summary("main/web"));
        world.remove("main/web", permit(1));
        world.advance(120_000);
        assert_eq!(world.object_mut("a").manifest["data"]["value"], "theirs");
    }
}
