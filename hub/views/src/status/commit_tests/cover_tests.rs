//! The canaries of `cover` while clusters leave and return. `take` prefers `c`, and then `b`, whose hardware `a` shares.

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
