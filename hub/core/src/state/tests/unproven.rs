//! Tests of unproven content: it is never a rollback target or fallback, and failures are remembered up to a limit.

use command::RolloutAction;

use super::rollout::RolloutFixture;
use super::*;
use crate::state::rollout::State;

const ROLLBACK: &str = r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#;

fn canary(fixture: &RolloutFixture, pair: Pair) -> String {
    fixture.clusters_with(pair)[0].to_owned()
}

#[test]
fn canary_rolls_back_to_its_last_healthy_release() {
    let (mut fixture, first) = RolloutFixture::new(ROLLBACK);
    let superseded = fixture.publish("c2", 3);
    let canary = canary(&fixture, superseded);
    let bad = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(bad), [canary.as_str()], "the first rollout is superseded");
    fixture.advance(15);
    assert_eq!(fixture.clusters_with(first).len(), 3, "{:?}", fixture.rollout());
}

#[test]
fn content_that_fails_during_a_rollback_is_not_proven() {
    let (mut fixture, first) = RolloutFixture::new(ROLLBACK);
    let bad = fixture.publish("c2", 3);
    let canary = canary(&fixture, bad);
    fixture.advance(15);
    assert_eq!(fixture.clusters_with(first).len(), 3);
    assert!(fixture.rollout().is_rollback && fixture.rollout().is_in_progress());
    fixture.advance(15);
    assert!(!fixture.rollout().is_in_progress(), "{:?}", fixture.rollout());
    let canary = fixture.hub.fleet.clusters()[&canary].number;
    let proven = fixture.hub.bundle("web").proofs.proven().clone();
    assert_eq!((proven.len(), proven.contains_key(&canary)), (2, false), "the canary was healthy on neither release");
}

#[test]
fn failure_after_the_last_wave_is_not_proven() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    fixture.set_offline(&["c"]);
    let two = fixture.publish("c2", 3);
    ["a", "b"].iter().for_each(|cluster| fixture.report_healthy(cluster, two));
    fixture.advance(1);
    fixture.set_offline(&[]);
    assert_eq!((fixture.clusters_with(two).len(), fixture.hub.bundle("web").proofs.proven().len()), (3, 3));
    fixture.advance(15);
    assert_eq!(fixture.rollout().state, State::Done);
    let late = fixture.hub.fleet.clusters()["c"].number;
    assert!(!fixture.hub.bundle("web").proofs.proven().contains_key(&late), "{:?}", fixture.rollout());
}

#[test]
fn running_rollout_does_not_adopt_rejected_content() {
    let (mut fixture, first) = RolloutFixture::new(ROLLBACK);
    let bad = fixture.publish("c2", 3);
    fixture.advance(15);
    ["a", "b", "c"].iter().for_each(|cluster| fixture.report_healthy(cluster, first));
    fixture.publish("c3", 4);
    // Pretend that the only updated cluster no longer has the bundle.
    let mut edit = fixture.hub.fleet.edit_for_test();
    let bundle = Arc::make_mut(&mut edit.bundles["main/web"]);
    Arc::make_mut(bundle.rollout.as_mut().unwrap()).moved = Bits([99].into());
    drop(edit);
    fixture.publish("c4", 3);
    assert_eq!((fixture.clusters_with(bad).len(), matches!(fixture.rollout().state, State::Aborted(_))), (0, true));
}

#[test]
fn content_that_was_never_healthy_is_no_fallback() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    fixture.set_offline(&["a", "b", "c"]);
    fixture.publish("c2", 3);
    assert_eq!(fixture.rollout().state, State::Done, "no cluster was online");
    fixture.set_offline(&["b", "c"]);
    fixture.advance(15);
    assert_eq!(fixture.hub.bundle("web").proofs.proven().len(), 2, "the first cluster to try it failed");
    fixture.publish("c3", 4);
    assert_eq!((fixture.rollout().state, fixture.hub.bundle("web").proofs.proven().len()), (State::Running, 0));
}

#[test]
fn rollback_does_not_wait_for_a_removed_cluster() {
    let (mut fixture, _) =
        RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback", "offline": "fail"}"#);
    let bad = fixture.publish("c2", 3);
    let canary = canary(&fixture, bad);
    fixture.set_offline(&[&canary]);
    fixture.advance(15);
    assert!(fixture.rollout().is_rollback && !fixture.rollout().is_in_progress(), "{:?}", fixture.rollout());
    assert!(fixture.hub.bundle("web").goals.queued().is_some(), "the canary still runs the failed release");
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|name| *name != canary).collect();
    fixture.hub.declare(&others);
    fixture.hub.request(OperatorAction::RemoveCluster(canary)).unwrap();
    assert!(fixture.hub.bundle("web").goals.queued().is_none());
    assert!(matches!(fixture.rollout().state, State::Aborted(_)), "the release needs a retry");
}

#[test]
fn default_rollback_target_skips_unfinished_rollouts() {
    let (mut fixture, _) = RolloutFixture::new(ROLLBACK);
    let good = fixture.hub.bundle("web").past.releases()[0].release;
    fixture.publish("c2", 3);
    fixture.publish("c3", 4);
    assert_eq!(fixture.hub.bundle("web").find_release(""), Ok(good));
}

#[test]
fn decodes_failure_records_of_an_earlier_version() {
    let old = ("a", command::Observed(Sync::Applied, Health::Degraded, 4));
    let mut bytes = Vec::new();
    ciborium::into_writer(&old, &mut bytes).unwrap();
    let read: FailedCluster = ciborium::from_reader(&*bytes).unwrap();
    assert_eq!((read.0.as_str(), read.reason().as_str()), ("a", "Degraded"));
}

#[test]
fn rejected_pairs_are_bounded() {
    let (mut fixture, first) = RolloutFixture::new(ROLLBACK);
    let bad = |number: usize| Pair { variables: Digest::of(&number.to_be_bytes()), ..first };
    let most = limits::RELEASES_KEPT + 5;
    for number in 0..most {
        fixture.hub.publish(&format!("bad{number}"), &[("web", bad(number))]);
        fixture.advance(15);
        ["a", "b", "c"].iter().for_each(|cluster| fixture.report_healthy(cluster, first));
        assert_eq!(fixture.clusters_with(first).len(), 3);
    }
    assert_eq!(fixture.hub.bundle("web").proofs.rejected_in().len(), limits::RELEASES_KEPT);
    fixture.hub.publish("again", &[("web", bad(most - 2))]);
    assert_eq!(fixture.clusters_with(first).len(), 3, "recent failures are remembered");
}

#[test]
fn cluster_being_removed_is_not_rolled_back() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    let bad = fixture.publish("c2", 3);
    fixture.hub.declare(&["b", "c"]);
    let leave = OperatorAction::Leave { cluster: "a".into(), deletes_objects: false };
    fixture.hub.request(leave).unwrap();
    fixture.advance(15);
    assert_eq!((fixture.clusters_with(first), fixture.clusters_with(bad).len()), (vec!["b", "c"], 0));
}

#[test]
fn expedite_continues_after_a_failure() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#);
    let two = fixture.publish("c2", 3);
    fixture.advance(15);
    assert!(matches!(fixture.rollout().state, State::Failed(_)));
    fixture.act(RolloutAction::Expedite).unwrap();
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn pinned_bundle_cannot_be_superseded() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#);
    fixture.publish("c2", 3);
    let to = fixture.hub.bundle("web").past.releases()[0].release;
    fixture.act(RolloutAction::RollBack { to }).unwrap();
    let refused = fixture.act(RolloutAction::Supersede).unwrap_err().to_string();
    assert!(refused.contains("--unpin"), "{refused}");
    assert_eq!(fixture.clusters_with(first).len(), 3);
}
