//! Tests the sync protocol between the spoke and the hub.

use proto_model::annotations::{self, Prune};
use proto_model::delta::{Recount, Refusal, ToHub, ToSpoke, VariantPart};
use proto_model::limits;
use proto_model::variant::{OnRemoval, Settings};
use serde_json::json;

use super::fake::{World, body_part, config, parts, permit, run, variant_part};
use crate::agent::Event;
use crate::session::unpack::tests::pack;

#[test]
fn up_to_date_spoke_sends_only_hello() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.step(Event::Disconnected);
    world.log();
    world.connect();
    assert_eq!(world.log(), ["send Hello at 1"]);
    let Some(ToHub::Hello(hello)) = world.sent.last() else { panic!("no Hello") };
    assert_eq!(hello.session_token, b"token");
    assert_eq!(hello.fence_mac, [7]);
    assert_eq!(hello.cluster_uid, "cluster");
    assert_eq!(hello.root, crate::ledger::root(&world.entries));
}

#[test]
fn resends_reports_when_the_hub_requests_them() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.assign("main/db", Settings::default(), &[config("b", "1")]);
    world.step(Event::Disconnected);
    world.log();
    world.step(Event::Connected);
    world.welcome(true);
    assert_eq!(
        world.log(),
        ["send Hello at 2", "send Report main/db Applied Healthy", "send Report main/web Applied Healthy",]
    );
}

#[test]
fn a_new_session_token_is_durable() {
    let mut world = World::new();
    world.hub(ToSpoke::Welcome {
        session_token: b"second".to_vec(),
        want_holding: true,
        want_reports: false,
        want_recount: false,
        addresses: Vec::new(),
    });
    // The spoke sends nothing until the new token is durable.
    assert_eq!(world.log(), ["store ledger", "send Holding "]);
    world.restart();
    world.connect();
    let Some(ToHub::Hello(hello)) = world.sent.first() else { panic!("no Hello") };
    assert_eq!(hello.session_token, b"second");
}

#[test]
fn does_not_send_a_token_before_it_is_durable() {
    let mut world = World::new();
    world.stores_fail = true;
    world.welcome_with(b"second", false, false);
    world.step(Event::Disconnected);
    world.step(Event::Connected);
    let Some(ToHub::Hello(hello)) = world.sent.last() else { panic!("no Hello") };
    assert_eq!(hello.session_token, b"token", "a restart would restore the old token");
    world.stores_fail = false;
    world.advance(60_000);
    world.step(Event::Disconnected);
    world.step(Event::Connected);
    let Some(ToHub::Hello(hello)) = world.sent.last() else { panic!("no Hello") };
    assert_eq!(hello.session_token, b"second");
}

/// A hub restored from an older state requests a recount, which must arrive before the final `Holding`.
#[test]
fn sends_recount_to_a_hub_that_lost_state() {
    let mut world = World::new();
    let mut kept = config("b", "1");
    kept["metadata"]["annotations"] = json!({annotations::PRUNE: "keep"});
    world.assign("main/web", Settings::default(), &[config("a", "1"), kept]);
    world.assign("main/db", Settings { on_removal: OnRemoval::Orphan, ..Settings::default() }, &[config("c", "1")]);
    world.step(Event::Disconnected);
    world.log();
    world.sent.clear();
    world.step(Event::Connected);
    let (session_token, addresses) = (b"token".to_vec(), Vec::new());
    let (want_holding, want_reports, want_recount) = (true, false, true);
    world.hub(ToSpoke::Welcome { session_token, want_holding, want_reports, want_recount, addresses });
    assert_eq!(
        world.log(),
        ["send Hello at 2", "send Recount main/db", "send Recount main/web", "send Holding main/db main/web"]
    );
    let recounts: Vec<&Recount> =
        world.sent.iter().filter_map(|one| if let ToHub::Recount(one) = one { Some(one) } else { None }).collect();
    assert_eq!(recounts.iter().map(|one| one.orphans).collect::<Vec<_>>(), [true, false]);
    assert_eq!(recounts[1].entry, world.entries["main/web"]);
    let objects: Vec<(&str, Prune)> = recounts[1].objects.iter().map(|(id, prune)| (&*id.name, *prune)).collect();
    assert_eq!(objects, [("a", Prune::Delete), ("b", Prune::Keep)]);
}

#[test]
fn reports_of_untouched_bundles_keep_their_generation_unless_one_was_skipped() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.log();
    world.assign("main/db", Settings::default(), &[config("b", "1")]);
    assert!(!world.log().iter().any(|line| line.contains("Report main/web")));
    world.fence.generation += 3;
    world.assign("main/db", Settings::default(), &[config("b", "2")]);
    assert_eq!(world.report("main/web").generation, 6);
}

#[test]
fn requests_missing_parts() {
    let mut world = World::new();
    let content = parts(Settings::default(), &[config("a", "1"), config("b", "1")]);
    let delta = world.delta(&[("main/web", run(&content.variant, permit(0)))], &[]);
    world.hub(ToSpoke::Delta(delta));
    world.advance(limits::NEED_MILLIS_MAX - 1);
    assert!(world.log().is_empty());
    world.advance(1);
    assert_eq!(world.log(), ["send Need 1 variants, 0 bodies"]);
    world.hub(variant_part(&content.variant));
    world.hub(body_part(&content.bodies[0]));
    world.advance(limits::NEED_MILLIS_MAX);
    assert_eq!(world.log(), ["send Need 0 variants, 1 bodies"]);
    world.hub(body_part(&content.bodies[1]));
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn rejects_part_with_wrong_digest() {
    let mut world = World::new();
    let content = parts(Settings::default(), &[config("a", "1")]);
    let delta = world.delta(&[("main/web", run(&content.variant, permit(0)))], &[]);
    world.hub(ToSpoke::Delta(delta));
    world.hub(ToSpoke::Variant(VariantPart {
        digest: content.variant.digest(),
        base: None,
        bytes: pack(b"other", b"").into(),
    }));
    let log = world.log();
    assert!(log[0].starts_with("send Nack 1: variant "), "{log:?}");
    assert!(log[0].ends_with("does not match its digest"), "{log:?}");
    assert!(world.records.keys().all(|key| key == "ledger"));
}

#[test]
fn queues_change_behind_a_pending_write() {
    let mut world = World::new();
    world.stores_fail = true;
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    world.assign("main/web", Settings::default(), &[config("a", "2")]);
    world.log();
    world.stores_fail = false;
    world.advance(1_000);
    let acks: Vec<String> = world.log().into_iter().filter(|line| line.starts_with("send Ack")).collect();
    assert_eq!(acks, ["send Ack 1", "send Ack 2"]);
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "2");
}

#[test]
fn refusal_ends_the_session_and_later_messages_are_ignored() {
    let mut world = World::new();
    world.hub(ToSpoke::Refused(Refusal::Displaced));
    assert_eq!(world.log(), ["end session: a newer connection from this spoke replaced this one"]);
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    assert!(world.log().is_empty());
}

#[test]
fn rate_limits_progress_reports() {
    let mut world = World::new();
    let many: Vec<_> = (0..40).map(|n| config(&format!("c{n}"), "1")).collect();
    world.assign("main/web", Settings::default(), &many);
    let reports = world.log().iter().filter(|line| line.contains("Report")).count();
    assert_eq!(reports, 2, "one report at the start and one at the end");
}
