//! What never proved itself: nobody goes back to it, and it is remembered for a while.

use super::rollout::Paced;
use super::*;
use crate::state::rollout::State;
use command::Order;

const ROLLBACK: &str = r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#;

fn canary(paced: &Paced, pair: Pair) -> String {
    paced.have(pair)[0].to_owned()
}

#[test]
fn a_canary_goes_back_to_what_went_well_there() {
    let (mut paced, first) = Paced::new(ROLLBACK);
    let hasty = paced.publish("c2", 3);
    let canary = canary(&paced, hasty);
    let bad = paced.publish("c3", 4);
    assert_eq!(paced.have(bad), [canary.as_str()], "the first one is not waited for");
    paced.after(15);
    assert_eq!(paced.have(first).len(), 3, "{:?}", paced.rollout());
}

#[test]
fn what_fails_on_the_way_back_has_proved_nothing() {
    let (mut paced, first) = Paced::new(ROLLBACK);
    let bad = paced.publish("c2", 3);
    let canary = canary(&paced, bad);
    paced.after(15);
    assert_eq!(paced.have(first).len(), 3);
    assert!(paced.rollout().is_back && paced.rollout().is_under_way());
    paced.after(15);
    assert!(!paced.rollout().is_under_way(), "{:?}", paced.rollout());
    let canary = paced.hub.fleet.clusters[&canary].number;
    let proved = paced.hub.bundle("web").proved.clone();
    assert_eq!((proved.len(), proved.contains_key(&canary)), (2, false), "it is well on neither");
}

#[test]
fn who_follows_and_fails_once_all_waves_are_done_has_proved_nothing() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    paced.silent(&["c"]);
    let two = paced.publish("c2", 3);
    ["a", "b"].iter().for_each(|cluster| paced.is_well(cluster, two));
    paced.after(1);
    paced.silent(&[]);
    assert_eq!((paced.have(two).len(), paced.hub.bundle("web").proved.len()), (3, 3));
    paced.after(15);
    assert_eq!(paced.rollout().state, State::Done);
    let late = paced.hub.fleet.clusters["c"].number;
    assert!(!paced.hub.bundle("web").proved.contains_key(&late), "{:?}", paced.rollout());
}

#[test]
fn a_rollout_under_way_does_not_go_on_with_what_failed_before() {
    let (mut paced, first) = Paced::new(ROLLBACK);
    let bad = paced.publish("c2", 3);
    paced.after(15);
    ["a", "b", "c"].iter().for_each(|cluster| paced.is_well(cluster, first));
    paced.publish("c3", 4);
    // The only cluster that it moved has left the bundle.
    let bundle = Arc::make_mut(&mut paced.hub.fleet.bundles["main/web"]);
    Arc::make_mut(bundle.rollout.as_mut().unwrap()).moved = command::Bits([99].into());
    paced.publish("c4", 3);
    assert_eq!((paced.have(bad).len(), matches!(paced.rollout().state, State::Aborted(_))), (0, true));
}

#[test]
fn what_nobody_was_well_on_is_given_to_no_newcomer() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    paced.silent(&["a", "b", "c"]);
    paced.publish("c2", 3);
    assert_eq!(paced.rollout().state, State::Done, "it met nobody");
    paced.silent(&["b", "c"]);
    paced.after(15);
    assert_eq!(paced.hub.bundle("web").proved.len(), 2, "the first to try it failed");
    paced.publish("c3", 4);
    assert_eq!((paced.rollout().state, paced.hub.bundle("web").proved.len()), (State::Running, 0));
}

#[test]
fn nobody_waits_for_a_forgotten_cluster_to_go_back() {
    let (mut paced, _) = Paced::new(ROLLBACK);
    let bad = paced.publish("c2", 3);
    let canary = canary(&paced, bad);
    paced.silent(&[&canary]);
    paced.after(15);
    assert!(paced.rollout().is_back && !paced.rollout().is_under_way(), "{:?}", paced.rollout());
    assert!(paced.hub.bundle("web").next.is_some(), "it still has what failed");
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|name| *name != canary).collect();
    paced.hub.declare(&others);
    paced.hub.act(Deed::RemoveCluster(canary)).unwrap();
    assert!(paced.hub.bundle("web").next.is_none());
    assert!(matches!(paced.rollout().state, State::Aborted(_)), "whoever wants it tries it again");
}

#[test]
fn going_back_without_a_name_passes_by_what_never_came_round() {
    let (mut paced, _) = Paced::new(ROLLBACK);
    let good = paced.hub.bundle("web").releases[0].release;
    paced.publish("c2", 3);
    paced.publish("c3", 4);
    assert_eq!(paced.hub.bundle("web").find_release(""), Ok(good));
}

#[test]
fn what_an_earlier_version_wrote_down_of_failures_is_read() {
    let old = ("a", command::Seen(Sync::Applied, Health::Degraded, 4));
    let mut bytes = Vec::new();
    ciborium::into_writer(&old, &mut bytes).unwrap();
    let read: Failed = ciborium::from_reader(&*bytes).unwrap();
    assert_eq!((read.0.as_str(), read.why().as_str()), ("a", "Degraded"));
}

#[test]
fn what_ended_badly_is_remembered_within_a_limit() {
    let (mut paced, first) = Paced::new(ROLLBACK);
    let bad = |number: usize| Pair { variables: Digest::of(&number.to_be_bytes()), ..first };
    let most = limits::RELEASES_KEPT + 5;
    for number in 0..most {
        paced.hub.publish(&format!("bad{number}"), &[("web", bad(number))]);
        paced.after(15);
        ["a", "b", "c"].iter().for_each(|cluster| paced.is_well(cluster, first));
        assert_eq!(paced.have(first).len(), 3);
    }
    assert_eq!(paced.hub.bundle("web").rejected_in.len(), limits::RELEASES_KEPT);
    paced.hub.publish("again", &[("web", bad(most - 2))]);
    assert_eq!(paced.have(first).len(), 3, "the latest ones are known");
}

#[test]
fn a_cluster_that_leaves_does_not_go_back() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    let bad = paced.publish("c2", 3);
    paced.hub.declare(&["b", "c"]);
    let leave = Deed::Leave { cluster: "a".into(), deletes_objects: false };
    paced.hub.act(leave).unwrap();
    paced.after(15);
    assert_eq!((paced.have(first), paced.have(bad).len()), (vec!["b", "c"], 0));
}

#[test]
fn haste_goes_on_after_a_failure() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#);
    let two = paced.publish("c2", 3);
    paced.after(15);
    assert!(matches!(paced.rollout().state, State::Failed(_)));
    paced.order(Order::Expedite).unwrap();
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn what_is_held_back_gives_way_to_nothing() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#);
    paced.publish("c2", 3);
    let to = paced.hub.bundle("web").releases[0].release;
    paced.order(Order::RollBack { to }).unwrap();
    let refused = paced.order(Order::Supersede).unwrap_err().to_string();
    assert!(refused.contains("--unpin"), "{refused}");
    assert_eq!(paced.have(first).len(), 3);
}
