//! A change for which the ledger has no room.

use proto_model::limits;
use proto_model::variant::Settings;
use serde_json::Value as Json;

use super::fake::{World, config, permit};
use crate::agent::{Event, RuntimeErrors};

/// One bundle is kept; a change that adds two has room for the first of them alone.
fn full() -> World {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.pass(5_000);
    world.log();
    world.full = Some("bundle/main/big".into());
    world.resend(&[("main/also", &[config("c", "1")]), ("main/big", &[config("b", "1")])], permit(0));
    world
}

/// The hub sends the same change again.
fn again(world: &mut World) {
    let (also, big): (&[Json], &[Json]) = (&[config("c", "1")], &[config("b", "1")]);
    world.fence.generation = 1;
    world.resend(&[("main/also", also), ("main/big", big)], permit(0));
}

fn packs(world: &World) -> usize {
    world.records.keys().filter(|key| key.starts_with("bundle/")).count()
}

#[test]
fn what_has_no_room_is_refused_and_the_next_change_takes_its_place() {
    let mut world = full();
    assert_eq!(world.log(), ["store bundle/main/also bundle/main/big ledger", "send Nack 2: no room"]);
    let told = world.agent.status(&RuntimeErrors::default(), world.clock());
    assert_eq!((told.generation, told.ledger_trouble.unwrap().message.as_str()), (1, "no room"));
    assert_eq!(packs(&world), 2, "half of it was written");
    // Git went back.
    world.resend(&[], permit(0));
    assert_eq!(world.log()[..3], ["store -bundle/main/also -bundle/main/big", "store ledger", "send Ack 3"]);
    assert_eq!(packs(&world), 1);
    assert!(world.agent.status(&RuntimeErrors::default(), world.clock()).ledger_trouble.is_none());
    assert_eq!(world.things.len(), 1);
}

#[test]
fn what_was_assigned_before_is_kept_meanwhile() {
    let mut world = full();
    world.destroy("a");
    world.pass(5_000);
    assert!(world.things.keys().any(|one| one.name == "a"), "made again although the change has no room");
    // A new session has a token, which is to be durable before anything is said.
    world.step(Event::Disconnected);
    world.step(Event::Connected);
    world.welcome_with(b"other", true, false);
    assert!(world.log().contains(&"send Holding main/web".to_owned()));
    world.restart();
    world.pass(5_000);
    assert_eq!((packs(&world), world.things.len()), (1, 1), "nothing of it counts");
}

#[test]
fn what_had_no_room_is_written_once_there_is_some_without_being_sent_whole() {
    let mut world = full();
    world.log();
    again(&mut world);
    assert_eq!(world.log(), ["send Nack 2: no room"], "not tried again at once");
    world.pass(limits::NACK_RETRY_SECS * 1_000);
    again(&mut world);
    assert_eq!(world.log(), ["store bundle/main/also bundle/main/big ledger", "send Nack 2: no room"]);
    world.full = None;
    world.pass(limits::NACK_RETRY_SECS * 1_000);
    again(&mut world);
    assert_eq!(world.log()[..2], ["store bundle/main/also bundle/main/big ledger", "send Ack 2"]);
    world.pass(5_000);
    assert_eq!(world.things.len(), 3);
}

#[test]
fn a_change_that_may_be_durable_already_does_not_give_way() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.pass(5_000);
    world.log();
    world.is_answer_lost = true;
    world.assign("main/big", Settings::default(), &[config("b", "1")]);
    world.full = Some("bundle/main/big".into());
    world.pass(2 * limits::RETRY_MILLIS_MIN);
    let log = world.log();
    assert!(!log.iter().any(|line| line.starts_with("send Nack")), "{log:?}");
    assert!(log.contains(&"load".to_owned()), "what is durable is read: {log:?}");
    world.connect();
    assert!(world.log().contains(&"send Hello at 2".to_owned()));
    world.pass(5_000);
    assert_eq!(world.things.len(), 2);
}
