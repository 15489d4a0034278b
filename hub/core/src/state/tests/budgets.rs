//! What is counted together: objects that go within a day, and clusters that are under way at a time.

use super::rollout::Paced;
use super::*;
use crate::state::command::Order;

const HOUR: u64 = 3_600_000;

#[test]
fn what_each_bundle_may_lose_is_summed_over_the_fleet_and_over_a_day() {
    let mut hub = Hub::new(&["a"]);
    let [ten, six] = [10, 6].map(|count| ["ConfigMap", "Secret"].map(|kind| hub.world.variant(kind, &names(count))));
    hub.publish("c1", &[("x", ten[0]), ("y", ten[1])]);
    hub.publish("c2", &[("x", six[0]), ("y", ten[1])]);
    assert!(hub.bundle("x").is_at_goal(), "four may go");
    hub.publish("c3", &[("x", six[0]), ("y", six[1])]);
    assert_eq!(hub.bundle("y").held[&0].objects, 4, "four more are too many for one day");
    for (hours, goes) in [(22, false), (3, true)] {
        hub.now += hours * HOUR;
        hub.waiting.plan_all();
        hub.run();
        assert_eq!(hub.bundle("y").is_at_goal(), goes, "{hours} hours later");
    }
}

#[test]
fn a_way_back_has_as_many_under_way_at_a_time_as_the_way_there() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let release = paced.hub.bundle("web").releases[0].release;
    let two = paced.publish("c2", 3);
    for count in 1..=3 {
        let have: Vec<String> = paced.have(two).into_iter().map(str::to_owned).collect();
        assert_eq!(have.len(), count);
        have.iter().for_each(|cluster| paced.is_well(cluster, two));
    }
    paced.order(Order::RollBack { to: release }).unwrap();
    for count in 1..=3 {
        let have: Vec<String> = paced.have(first).into_iter().map(str::to_owned).collect();
        assert_eq!(have.len(), count, "{:?}", paced.rollout());
        have.iter().for_each(|cluster| paced.is_well(cluster, first));
    }
}

#[test]
fn who_was_unhealthy_before_takes_no_slot() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let degraded = Report {
        bundle: "main/web".into(),
        generation: paced.hub.generation("b"),
        health: Health::Degraded,
        ..paced.hub.a_report(&first)
    };
    paced.hub.waiting.report("b".into(), paced.hub.session("b"), degraded);
    paced.hub.run();
    let two = paced.publish("c2", 3);
    assert_eq!(paced.hub.bundle("web").health(1), Health::Degraded, "b");
    assert_eq!(paced.have(two), ["a"], "there is one slot, and a has it");
}

#[test]
fn a_stateful_set_and_a_bundle_s_last_workload_need_approval() {
    let is_held = |before: &[(&str, &str)], after: &[(&str, &str)]| {
        let mut hub = Hub::new(&["a"]);
        for (commit, workloads) in [("c1", before), ("c2", after)] {
            let identity = |api, kind, name: &str| Identity {
                kind: GroupKind::of(api, kind),
                namespace: "shop".into(),
                name: name.into(),
            };
            let workloads = workloads.iter().map(|(kind, name)| identity("apps/v1", *kind, name));
            let pair = hub.world.of(workloads.chain([identity("v1", "Service", "web")]).collect());
            hub.publish(commit, &[("web", pair)]);
        }
        !hub.fleet.bundles["main/web"].held.is_empty()
    };
    let (web, api, db) = (("Deployment", "web"), ("Deployment", "api"), ("StatefulSet", "db"));
    assert!(is_held(&[web], &[]) && is_held(&[web, db], &[web]));
    assert!(!is_held(&[web, api], &[web]) && !is_held(&[web], &[api]));
}
