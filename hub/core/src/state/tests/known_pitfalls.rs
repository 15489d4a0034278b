//! What rollouts elsewhere are known to get wrong, each by its name. None of it happens here.

use super::rollout::{CANARY, Paced};
use crate::state::command::Order;
use crate::state::rollout::State;

/// The clusters that have a pair, and then all others.
fn split(paced: &Paced, pair: crate::state::command::Pair) -> (Vec<String>, Vec<String>) {
    let have: Vec<String> = paced.have(pair).into_iter().map(str::to_owned).collect();
    let others = ["a", "b", "c"].into_iter().filter(|one| !have.iter().any(|cluster| cluster == one));
    let others = others.map(str::to_owned).collect();
    (have, others)
}

#[test]
fn advance_on_stale_status() {
    let (mut paced, first) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let canary = split(&paced, two).0.remove(0);
    // It is still well on what it had, and says so again.
    paced.hub.report(&canary, "web", paced.hub.generation(&canary) - 1, Some(first));
    paced.after(12);
    assert_eq!(paced.have(two).len(), 1);
}

#[test]
fn an_offline_cluster_holding_a_slot_for_ever() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    paced.silent(&["a"]);
    let two = paced.publish("c2", 3);
    for cluster in ["b", "c"] {
        paced.is_well(cluster, two);
        paced.after(1);
    }
    assert_eq!(paced.have(two), ["b", "c"]);
    assert_eq!(paced.rollout().state, State::Done);
    // Nor does one that falls silent with the new content in its hands.
    paced.silent(&[]);
    paced.is_well("a", two);
    let three = paced.publish("c3", 4);
    let (given, _) = split(&paced, three);
    paced.silent(&[&given[0]]);
    paced.after(16);
    paced.order(Order::Resume).unwrap();
    assert_eq!(paced.have(three).len(), 2);
}

#[test]
fn soak_taken_from_an_old_timestamp() {
    let (mut paced, _) = Paced::new(CANARY);
    // Everything has been well for an hour.
    paced.after(60);
    let two = paced.publish("c2", 3);
    let canary = split(&paced, two).0.remove(0);
    paced.after(5);
    paced.is_well(&canary, two);
    paced.after(9);
    assert_eq!(paced.have(two).len(), 1);
    paced.after(1);
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn a_run_abandoned_because_a_cluster_joined() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 1, "soak": "10m"}]}"#);
    let two = paced.publish("c2", 3);
    let first = split(&paced, two).0.remove(0);
    paced.after(5);
    let before = paced.rollout();
    paced.hub.declare(&["a", "b", "c", "d"]);
    paced.publish("c2", 3);
    let now = paced.rollout();
    assert_eq!((now.number, now.well_since, now.moved), (before.number, before.well_since, before.moved));
    paced.is_well(&first, two);
    assert_eq!(paced.have(two).len(), 2);
}

#[test]
fn unmatched_clusters_never_deployed() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"selector": {"matchLabels": {"tier": "nowhere"}}}]}"#);
    let two = paced.publish("c2", 3);
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, two);
        paced.after(0);
    }
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn windows_ignored() {
    // The thirtieth of February.
    let never = r#"{"waves": [{"windows": [{"schedule": "0 0 30 2 *", "duration": "1h"}]}]}"#;
    let (mut paced, _) = Paced::new(never);
    let two = paced.publish("c2", 3);
    paced.silent(&[]);
    paced.after(24 * 60);
    assert_eq!(paced.have(two).len(), 0);
}

#[test]
fn a_rollback_undone_by_the_next_sync() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = paced.publish("c2", 3);
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, two);
    }
    let before = paced.hub.bundle("web").releases.iter().find(|one| one.commit == "c1").map(|one| one.release);
    let said = paced.order(Order::RollBack { to: before.unwrap() });
    assert!(said.is_ok(), "{said:?}");
    assert_eq!(paced.have(first).len(), 3);
    // Git still wants the other one, and says so with every commit.
    for commit in ["c3", "c4"] {
        paced.publish(commit, 3);
        paced.after(60);
    }
    assert_eq!((paced.have(first).len(), paced.have(two).len()), (3, 0));
}
