//! The canaries of `cover` while clusters leave and return. `take` prefers `c`, and then `b`, whose hardware `a` shares.

use hub_core::state::rollout::State;

use super::*;

fn covered_fleet() -> Hub {
    let mut hub = Hub::new();
    let labels = |name: &str| (name.to_owned(), BTreeMap::from([("arm".to_owned(), (name != "c").to_string())]));
    hub.apply(publish::declare(&hub.fleet, "main", &CLUSTERS.map(labels).into()).unwrap());
    hub.policy = r#"{"waves": [{"take": 1, "cover": ["arm"], "soak": "1m"}, {"name": "rest"}]}"#.into();
    hub
}

fn canaries(hub: &Hub) -> Vec<u32> {
    let rollout = hub.fleet.bundles()[WEB].rollout.as_ref().unwrap();
    assert_eq!(rollout.current.as_ref().map(|group| group.wave), Some(0), "the first wave has ended");
    rollout.members.0.iter().collect()
}

#[test]
fn wave_waits_for_a_stand_in_and_keeps_it_when_the_canary_returns() {
    let mut hub = covered_fleet();
    let reconnecting = Connectivity { disconnected: [1].into(), ..Connectivity::default() };
    hub.queue.update_inputs(&hub.fleet, reconnecting, Arc::default(), None);
    assert_eq!(canaries(hub.commit(2, "two").healthy("c").advance(2)), [1, 2]);
    assert_eq!(canaries(hub.offline(&["b"])), [0, 2]);
    hub.report("a", WEB, Sync::Applied, Health::Degraded);
    assert_eq!(canaries(hub.offline(&[]).healthy("b").advance(2)), [0, 1, 2]);
}

#[test]
fn kind_without_a_stand_in_waits_for_a_return_or_a_skip() {
    let endings: [Scenario; 2] =
        [|hub| hub.offline(&["b"]).settle().advance(2), |hub| hub.act(RolloutAction::Skip { cluster: "b".into() })];
    for end in endings {
        let mut hub = covered_fleet();
        hub.offline(&["a", "b"]).commit(2, "two").settle().advance(60);
        assert_eq!(canaries(&hub), [2]);
        hub.assert_state(RolloutState::Blocked, "`drover rollout skip main/web --cluster b`");
        let rollout = end(&mut hub).fleet.bundles()[WEB].rollout.as_ref().unwrap();
        assert_eq!(rollout.state, State::Done, "{rollout:?}");
    }
}

#[test]
fn kind_of_one_offline_cluster_holds_nobody() {
    let mut hub = covered_fleet();
    assert!(hub.offline(&["c"]).commit(2, "two").settle().advance(2).assigns(["two", "two", "one"]));
}

#[test]
fn frozen_canary_gets_a_stand_in() {
    let mut hub = covered_fleet();
    hub.label("b", "sale", "yes");
    assert_eq!(canaries(freeze_tests::freeze(&mut hub, "sale=yes").commit(2, "two")), [0, 2]);
}
