//! What counts against a permit: what went by it, also before the process or the ledger was lost.

use proto_model::variant::Settings;

use super::fake::{World, config, failure, manifest, parts, permit, run};
use crate::agent::Event;
use crate::port::Reason;

/// The ledger of a spoke with two ConfigMaps and a Secret was lost, and Secrets can't be listed when what it held is searched
/// for.
fn with_hidden_secret() -> World {
    let mut world = World::new();
    let mut hidden = manifest("v1", "Secret", "c");
    hidden["metadata"]["namespace"] = "shop".into();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1"), hidden]);
    world.pass(5_000);
    world.records.clear();
    world.entries.clear();
    let secrets = world.watched.keys().find(|kind| kind.kind.kind == "Secret").cloned().expect("a watched kind");
    world.unlisted.insert(secrets, failure(Reason::Forbidden, "may not list secrets"));
    world.restart();
    world.connect();
    world
}

#[test]
fn what_turns_up_later_does_not_go_by_a_permit_that_was_used() {
    let mut world = with_hidden_secret();
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(1));
    world.pass(5_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/b"]);
    world.unlisted.clear();
    world.pass(proto_model::limits::SEARCH_RETRY_MILLIS);
    assert!(world.deletes().is_empty());
    let words = world.words("main/web");
    assert!(words.contains("1 more objects would be deleted, and the assignment lets 0 more go"), "{words}");
    // It is used up for the next process, too, and a new one counts anew.
    world.restart();
    world.connect();
    world.pass(60_000);
    assert!(world.deletes().is_empty());
    world.assign_with("main/web", Settings::default(), &[config("a", "2")], permit(1));
    world.pass(60_000);
    assert_eq!(world.deletes(), ["delete Secret shop/c"]);
}

#[test]
fn a_permit_stays_used_where_the_process_ends_before_that_is_written_down() {
    let mut world = with_hidden_secret();
    world.is_held = true;
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(1));
    world.release_until("delete");
    let deletion = world.held.pop_front().expect("a deletion");
    world.lose(deletion);
    assert_eq!(world.things.len(), 2, "it took place");
    world.is_held = false;
    world.unlisted.clear();
    world.restart();
    world.step(Event::Connected);
    world.welcome(true);
    world.pass(60_000);
    assert!(world.deletes().is_empty());
    let words = world.words("main/web");
    assert!(words.contains("1 more objects would be deleted, and the assignment lets 0 more go"), "{words}");
}

#[test]
fn what_somebody_takes_away_while_no_spoke_runs_counts_no_more_either() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1"), config("c", "1")]);
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit(1));
    assert!(world.words("main/web").starts_with("Failed"), "{}", world.words("main/web"));
    let identity = world.find("b");
    world.things.remove(&identity).expect("b");
    world.restart();
    world.step(Event::Connected);
    world.welcome(true);
    world.pass(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/c"]);
    assert_eq!(world.words("main/web"), "Applied Healthy");
}

#[test]
fn content_that_was_lost_and_comes_again_brings_no_new_permit() {
    let mut world = with_hidden_secret();
    let content = parts(Settings::default(), &[config("a", "1")]);
    let delta = world.delta(&[("main/web", run(&content.variant, permit(1)))], &[]);
    world.send_parts(delta.clone(), &content);
    world.pass(5_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/b"]);
    world.records.retain(|key, _| !key.starts_with("bundle/"));
    world.unlisted.clear();
    world.restart();
    world.connect();
    world.send_parts(delta, &content);
    world.pass(60_000);
    assert!(world.deletes().is_empty());
    assert!(world.words("main/web").contains("lets 0 more go"), "{}", world.words("main/web"));
}

#[test]
fn a_permit_with_room_to_spare_deletes_nothing_of_an_heir_that_does_not_bind() {
    let mut world = World::new();
    world.assign("main/old", Settings::default(), &[config("a", "1"), config("b", "1")]);
    let twice = [config("a", "1"), config("c", "1"), config("c", "2")];
    world.resend(&[("main/old", &[]), ("main/new", &twice)], permit(2));
    world.pass(60_000);
    assert!(world.words("main/new").starts_with("Failed"), "{}", world.words("main/new"));
    assert_eq!(world.things.keys().map(|one| &*one.name).collect::<Vec<_>>(), ["a"]);
    assert!(world.words("main/old").contains("is moving to bundle main/new"), "{}", world.words("main/old"));
    world.assign("main/new", Settings::default(), &[config("a", "1")]);
    world.pass(60_000);
    assert_eq!([world.words("main/old"), world.words("main/new")], ["Applied Healthy"; 2]);
    assert_eq!(world.deletes().len(), 1);
}
