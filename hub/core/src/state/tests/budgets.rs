//! Tests of shared limits: deletions per day and concurrent clusters.

use super::rollout::RolloutFixture;
use super::*;
use crate::leader::wall_clock::Trust;
use crate::state::command::RolloutAction;

const HOUR: u64 = 3_600_000;

#[test]
fn deletions_are_summed_over_the_fleet_and_a_day() {
    let mut hub = Hub::new(&["a"]);
    let [ten, six] = [10, 6].map(|count| ["ConfigMap", "Secret"].map(|kind| hub.facts.variant(kind, &names(count))));
    hub.publish("c1", &[("x", ten[0]), ("y", ten[1])]);
    hub.publish("c2", &[("x", six[0]), ("y", ten[1])]);
    assert!(hub.bundle("x").is_at_goal(), "four deletions are allowed");
    hub.publish("c3", &[("x", six[0]), ("y", six[1])]);
    assert_eq!(hub.bundle("y").deletions.held()[&0].objects, 4, "four more are too many for one day");
    for (hours, is_allowed) in [(22, false), (3, true)] {
        hub.now += hours * HOUR;
        hub.queue.plan_all();
        hub.run();
        assert_eq!(hub.bundle("y").is_at_goal(), is_allowed, "{hours} hours later");
    }
}

/// Four deletions have passed the guard, and four more wait. `during` is the leader's time and trust for the first four.
fn hub_with_held_deletions(during: (i64, Trust)) -> Hub {
    let mut hub = Hub::new(&["a"]);
    let [ten, six] = [10, 6].map(|count| ["ConfigMap", "Secret"].map(|kind| hub.facts.variant(kind, &names(count))));
    hub.publish("c1", &[("x", ten[0]), ("y", ten[1])]);
    set_clock(&mut hub, during);
    hub.publish("c2", &[("x", six[0]), ("y", ten[1])]);
    assert!(hub.bundle("x").is_at_goal(), "four deletions are allowed");
    hub.publish("c3", &[("x", six[0]), ("y", six[1])]);
    assert!(!hub.bundle("y").is_at_goal(), "four more are not");
    hub
}

fn set_clock(hub: &mut Hub, (hours, trust): (i64, Trust)) {
    hub.now = hub.now.saturating_add_signed(hours * HOUR.cast_signed());
    hub.queue.set_trust(trust);
    hub.queue.plan_all();
    hub.run();
}

#[test]
fn only_a_confirmed_time_makes_the_guard_forget_deletions() {
    for doubt in [Trust::Skewed, Trust::Jumped] {
        let mut hub = hub_with_held_deletions((0, Trust::Confirmed));
        for (step, is_allowed) in [
            ((48, doubt), false),
            ((-47, Trust::Confirmed), false),
            ((22, Trust::Confirmed), false),
            ((1, Trust::Confirmed), true),
        ] {
            set_clock(&mut hub, step);
            assert_eq!(hub.bundle("y").is_at_goal(), is_allowed, "{doubt:?} {step:?}");
        }
    }
}

#[test]
fn deletions_under_a_doubted_clock_count_from_its_correction() {
    // The hub has been idle for three days, and the leader's clock is wrong by `error` hours.
    for error in [-48, 48] {
        let mut hub = hub_with_held_deletions((72 + error, Trust::Skewed));
        for (hours, is_allowed) in [(-error, false), (23, false), (1, true)] {
            set_clock(&mut hub, (hours, Trust::Confirmed));
            assert_eq!(hub.bundle("y").is_at_goal(), is_allowed, "{error} {hours}");
        }
    }
}

#[test]
fn rollback_respects_max_concurrent() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let release = fixture.hub.bundle("web").past.releases()[0].release;
    let two = fixture.publish("c2", 3);
    for count in 1..=3 {
        let have: Vec<String> = fixture.clusters_with(two).into_iter().map(str::to_owned).collect();
        assert_eq!(have.len(), count);
        have.iter().for_each(|cluster| fixture.report_healthy(cluster, two));
    }
    fixture.act(RolloutAction::RollBack { to: release }).unwrap();
    for count in 1..=3 {
        let have: Vec<String> = fixture.clusters_with(first).into_iter().map(str::to_owned).collect();
        assert_eq!(have.len(), count, "{:?}", fixture.rollout());
        have.iter().for_each(|cluster| fixture.report_healthy(cluster, first));
    }
}

#[test]
fn previously_unhealthy_cluster_takes_no_slot() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let degraded = Report {
        bundle: "main/web".into(),
        generation: fixture.hub.generation("b"),
        health: Health::Degraded,
        ..fixture.hub.healthy_report(&first)
    };
    fixture.hub.queue.report("b".into(), fixture.hub.session("b"), degraded);
    fixture.hub.run();
    let two = fixture.publish("c2", 3);
    assert_eq!(fixture.hub.bundle("web").reports.health(1), Health::Degraded, "b");
    assert_eq!(fixture.clusters_with(two), ["a"], "there is one slot, and a has it");
}

#[test]
fn stateful_set_and_last_workload_need_approval() {
    let is_held = |before: &[(&str, &str)], after: &[(&str, &str)]| {
        let mut hub = Hub::new(&["a"]);
        for (commit, workloads) in [("c1", before), ("c2", after)] {
            let identity = |api, kind, name: &str| Identity {
                kind: GroupKind::of(api, kind),
                namespace: "shop".into(),
                name: name.into(),
            };
            let workloads = workloads.iter().map(|(kind, name)| identity("apps/v1", *kind, name));
            let pair = hub.facts.of(workloads.chain([identity("v1", "Service", "web")]).collect());
            hub.publish(commit, &[("web", pair)]);
        }
        !hub.fleet.bundles()["main/web"].deletions.held().is_empty()
    };
    let (web, api, db) = (("Deployment", "web"), ("Deployment", "api"), ("StatefulSet", "db"));
    assert!(is_held(&[web], &[]) && is_held(&[web, db], &[web]));
    assert!(!is_held(&[web, api], &[web]) && !is_held(&[web], &[api]));
}
