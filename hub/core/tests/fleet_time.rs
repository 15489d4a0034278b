//! Tests of the time in which soaks run, and of what counts as offline.

use crate::hub::*;

/// The canary has just reported that the second release works.
fn soaking() -> (Hub, Pair) {
    let (mut hub, _) = Hub::running(CANARY);
    let two = hub.release("c2", 3);
    hub.advance(1);
    let canaries = hub.clusters_with(two);
    assert_eq!(canaries.len(), 1);
    hub.report_healthy(&canaries[0], two);
    (hub, two)
}

#[test]
fn commit_reaches_the_canary_and_the_rest_after_the_soak() {
    let (mut hub, two) = soaking();
    hub.advance(9);
    assert_eq!(hub.clusters_with(two).len(), 1);
    hub.advance(1);
    assert_eq!(hub.clusters_with(two).len(), 3);
}

#[test]
fn a_new_leader_continues_the_soak_without_the_time_between() {
    let (mut hub, two) = soaking();
    hub.advance(6);
    hub.queue = ProposalQueue::new();
    hub.advance(60);
    hub.advance(3);
    assert_eq!(hub.clusters_with(two).len(), 1);
    hub.advance(1);
    assert_eq!(hub.clusters_with(two).len(), 3);
}

#[test]
fn an_idle_hub_logs_nothing() {
    let (mut hub, _) = Hub::running(CANARY);
    let revision = hub.fleet.revision();
    hub.advance(600);
    assert!(hub.queue.is_empty());
    assert_eq!(hub.fleet.revision(), revision);
}

#[test]
fn resume_overrides_hub_impairment() {
    let (mut hub, two) = soaking();
    let impair = |hub: &mut Hub, minutes| {
        hub.set_connectivity(Connectivity { is_impaired: true, ..Connectivity::default() });
        hub.advance(minutes);
    };
    impair(&mut hub, 30);
    assert_eq!(hub.clusters_with(two).len(), 1);
    let result = hub.act(RolloutAction::Resume).unwrap();
    assert!(result.contains("for 10 minutes silence counts for what it is"), "{result}");
    impair(&mut hub, 10);
    assert_eq!(hub.clusters_with(two).len(), 3);
}

#[test]
fn a_wave_waits_for_a_cluster_that_reconnects_and_skips_one_that_is_offline() {
    let (mut hub, first) = Hub::running(r#"{"waves": [{}]}"#);
    let disconnected = hub.numbers(&["c"]);
    hub.set_connectivity(Connectivity { disconnected, ..Connectivity::default() });
    let two = hub.release("c2", 3);
    ["a", "b"].iter().for_each(|cluster| hub.report_healthy(cluster, two));
    assert!(hub.clusters_with(first) == ["c"] && hub.fleet.is_running("main/web"));
    hub.set_offline(&["c"]);
    assert!(hub.clusters_with(first) == ["c"] && !hub.fleet.is_running("main/web"));
    hub.queue.push(attach("c", 2));
    hub.run();
    assert!(hub.is_at_goal("web"), "its session is proof enough");
}
