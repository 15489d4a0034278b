//! Regression tests for mistakes that other rollout controllers are known to make.

use proto_model::{Health, Report};

use super::rollout::{CANARY, RolloutFixture};
use crate::state::command::RolloutAction;
use crate::state::rollout::State;

/// The clusters that have a pair, and then all others.
fn split(fixture: &RolloutFixture, pair: hub_desired::goal::Pair) -> (Vec<String>, Vec<String>) {
    let have: Vec<String> = fixture.clusters_with(pair).into_iter().map(str::to_owned).collect();
    let others = ["a", "b", "c"].into_iter().filter(|one| !have.iter().any(|cluster| cluster == one));
    let others = others.map(str::to_owned).collect();
    (have, others)
}

#[test]
fn does_not_advance_on_stale_status() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let canary = split(&fixture, two).0.remove(0);
    // The canary reports again that it is healthy on the old content.
    fixture.hub.report(&canary, "web", fixture.hub.generation(&canary) - 1, Some(first));
    fixture.advance(12);
    assert_eq!(fixture.clusters_with(two).len(), 1);
}

#[test]
fn offline_cluster_does_not_keep_a_slot_forever() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    fixture.set_offline(&["a"]);
    let two = fixture.publish("c2", 3);
    for cluster in ["b", "c"] {
        fixture.report_healthy(cluster, two);
        fixture.advance(1);
    }
    assert_eq!(fixture.clusters_with(two), ["b", "c"]);
    assert_eq!(fixture.rollout().state, State::Done);
    // A cluster that goes offline after its update does not keep the slot either.
    fixture.set_offline(&[]);
    fixture.report_healthy("a", two);
    let three = fixture.publish("c3", 4);
    let (given, _) = split(&fixture, three);
    let generation = fixture.hub.generation(&given[0]);
    let healthy = fixture.hub.healthy_report(&three);
    let starting = Report { bundle: "main/web".into(), generation, health: Health::Progressing, ..healthy };
    fixture.hub.queue.report(given[0].clone(), fixture.hub.session(&given[0]), starting);
    fixture.hub.run();
    fixture.set_offline(&[&given[0]]);
    fixture.advance(16);
    fixture.act(RolloutAction::Resume).unwrap();
    assert_eq!(fixture.clusters_with(three).len(), 2);
}

#[test]
fn soak_does_not_use_an_old_timestamp() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    // All clusters have been healthy for an hour.
    fixture.advance(60);
    let two = fixture.publish("c2", 3);
    let canary = split(&fixture, two).0.remove(0);
    fixture.advance(5);
    fixture.report_healthy(&canary, two);
    fixture.advance(9);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.advance(1);
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn new_cluster_does_not_restart_the_rollout() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1, "soak": "10m"}]}"#);
    let two = fixture.publish("c2", 3);
    let first = split(&fixture, two).0.remove(0);
    fixture.advance(5);
    let before = fixture.rollout();
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.publish("c2", 3);
    let now = fixture.rollout();
    assert_eq!((now.number, now.soak_start, now.moved), (before.number, before.soak_start, before.moved));
    fixture.report_healthy(&first, two);
    assert_eq!(fixture.clusters_with(two).len(), 2);
}

#[test]
fn clusters_matching_no_wave_are_deployed() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"selector": {"matchLabels": {"tier": "nowhere"}}}]}"#);
    let two = fixture.publish("c2", 3);
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, two);
        fixture.advance(0);
    }
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn respects_maintenance_windows() {
    // The thirtieth of February.
    let never = r#"{"waves": [{"windows": [{"schedule": "0 0 30 2 *", "duration": "1h"}]}]}"#;
    let (mut fixture, _) = RolloutFixture::new(never);
    let two = fixture.publish("c2", 3);
    fixture.set_offline(&[]);
    fixture.advance(24 * 60);
    assert_eq!(fixture.clusters_with(two).len(), 0);
}

#[test]
fn next_commit_does_not_undo_a_rollback() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = fixture.publish("c2", 3);
    for cluster in ["a", "b", "c"] {
        fixture.report_healthy(cluster, two);
    }
    let before = fixture.hub.bundle("web").past.releases().iter().find(|one| one.commit == "c1").map(|one| one.release);
    let result = fixture.act(RolloutAction::RollBack { to: before.unwrap() });
    assert!(result.is_ok(), "{result:?}");
    assert_eq!(fixture.clusters_with(first).len(), 3);
    // Further commits still contain the rolled-back content.
    for commit in ["c3", "c4"] {
        fixture.publish(commit, 3);
        fixture.advance(60);
    }
    assert_eq!((fixture.clusters_with(first).len(), fixture.clusters_with(two).len()), (3, 0));
}
