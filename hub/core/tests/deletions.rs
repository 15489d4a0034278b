//! Tests of the deletion guard in the log: approvals, permits and the wall clock.

use hub_core::leader::wall_clock::Trust;
use proto_model::GroupKind;

use crate::hub::*;

#[test]
fn single_protected_object_is_held() {
    let mut hub = Hub::new(&["a"]);
    let two = hub.variant("PersistentVolumeClaim", &names(2));
    let one = hub.variant("PersistentVolumeClaim", &names(1));
    hub.publish("c1", &[("db", two)]);
    hub.publish("c2", &[("db", one)]);
    assert_eq!(hub.held("db")[&0], 1);
    hub.approve("db", "r1");
    let permit = hub.entries("db").permit(0);
    assert!(permit.protected.contains(&GroupKind::of("v1", "PersistentVolumeClaim")));
}

#[test]
fn permits_accumulate_until_the_cluster_settles() {
    let mut hub = Hub::new(&["a"]);
    let pairs: Vec<Pair> = [4, 3, 2].map(|count| hub.variant("ConfigMap", &names(count))).into();
    hub.publish("c1", &[("web", pairs[0])]);
    hub.report("a", "web", 1, Some(pairs[0]));
    hub.publish("c2", &[("web", pairs[1])]);
    hub.publish("c3", &[("web", pairs[2])]);
    assert_eq!(hub.entries("web").permit(0).deletions, 2, "the spoke may have missed c2");
    hub.report("a", "web", 3, Some(pairs[2]));
    hub.publish("c4", &[("web", pairs[0])]);
    assert_eq!(hub.entries("web").permit(0).deletions, 0);
}

#[test]
fn removal_permit_survives_readding_the_bundle() {
    let mut hub = Hub::new(&["a"]);
    let (four, one) = (hub.variant("ConfigMap", &names(4)), hub.variant("Secret", &names(1)));
    hub.publish("c1", &[("web", four)]);
    hub.report("a", "web", 1, Some(four));
    hub.publish("c2", &[]);
    hub.approve("web", "r1");
    assert_eq!(hub.entries("web").permit(0).deletions, 4);
    hub.publish("c3", &[("web", one)]);
    assert_eq!(hub.assigned("web", 0), Some(one));
    assert_eq!(hub.entries("web").permit(0).deletions, 4, "the four deletions were never confirmed");
}

#[test]
fn readded_bundle_survives_a_late_removal_report() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    hub.approve("web", "r1");
    assert!(hub.bundle("web").with_status(Status::Removing).contains(0));
    // The report and the publish share one entry.
    let gone = Report { variant: None, objects: 0, generation: hub.generation("a"), ..healthy_report(&pair) };
    hub.queue_publish("c3", &[("web", pair)], &["a"]);
    hub.queue.report("a".into(), hub.session("a"), Report { bundle: "main/web".into(), ..gone });
    hub.run();
    assert_eq!(hub.assigned("web", 0), Some(pair));
}

#[test]
fn deletions_are_summed_over_the_fleet_and_a_day() {
    let mut hub = Hub::new(&["a"]);
    let [ten, six] = [10, 6].map(|count| ["ConfigMap", "Secret"].map(|kind| hub.variant(kind, &names(count))));
    hub.publish("c1", &[("x", ten[0]), ("y", ten[1])]);
    hub.publish("c2", &[("x", six[0]), ("y", ten[1])]);
    assert!(hub.is_at_goal("x"), "four deletions are allowed");
    hub.publish("c3", &[("x", six[0]), ("y", six[1])]);
    assert_eq!(hub.held("y")[&0], 4, "four more are too many for one day");
    for (hours, is_allowed) in [(22, false), (3, true)] {
        hub.now += hours * HOUR;
        hub.queue.plan_all();
        hub.run();
        assert_eq!(hub.is_at_goal("y"), is_allowed, "{hours} hours later");
    }
}

/// Four deletions have passed the guard, and four more wait. `during` is the leader's time and trust for the first four.
fn hub_with_held_deletions(during: (i64, Trust)) -> Hub {
    let mut hub = Hub::new(&["a"]);
    let [ten, six] = [10, 6].map(|count| ["ConfigMap", "Secret"].map(|kind| hub.variant(kind, &names(count))));
    hub.publish("c1", &[("x", ten[0]), ("y", ten[1])]);
    set_clock(&mut hub, during);
    hub.publish("c2", &[("x", six[0]), ("y", ten[1])]);
    assert!(hub.is_at_goal("x"), "four deletions are allowed");
    hub.publish("c3", &[("x", six[0]), ("y", six[1])]);
    assert!(!hub.is_at_goal("y"), "four more are not");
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
            assert_eq!(hub.is_at_goal("y"), is_allowed, "{doubt:?} {step:?}");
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
            assert_eq!(hub.is_at_goal("y"), is_allowed, "{error} {hours}");
        }
    }
}

#[test]
fn emptied_repository_is_held_until_approved() {
    let mut hub = Hub::new(&["a", "b"]);
    hub.release("c1", 2);
    hub.publish("c2", &[]);
    assert_eq!(hub.held("web"), [(0, 2), (1, 2)].into(), "emptying a cluster is held however few objects it has");
    hub.approve("web", "r1");
    assert_eq!(hub.bundle("web").with_status(Status::Removing).len(), 2);
    assert_eq!(hub.entries("web").permit(0).deletions, 2);
    let generation = hub.generation("a");
    hub.report("a", "web", generation, None);
    assert_eq!(hub.generation("a"), generation + 1, "the cluster's entries have changed");
    hub.report("b", "web", generation, None);
    assert!(hub.fleet.bundle("main/web").is_none(), "dropped once it is removed everywhere");
}

#[test]
fn label_change_is_guarded_like_a_commit() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.release("c1", 2);
    hub.publish_to("c1", &[("web", pair)], &["a"]);
    assert_eq!((hub.held("web"), hub.assigned("web", 1)), ([(1, 2)].into(), Some(pair)));
}

#[test]
fn approval_covers_only_the_reviewed_deletions() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.release("c1", 2);
    hub.publish("c2", &[]);
    let reviewed = hub.approval("web");
    hub.publish_to("c3", &[("web", pair)], &["a"]);
    assert!(hub.request(reviewed).is_err());
    assert_eq!(hub.held("web"), [(1, 2)].into());
}

#[test]
fn repeated_request_returns_the_first_result() {
    let mut hub = Hub::new(&["a"]);
    hub.release("c1", 2);
    hub.publish("c2", &[]);
    let first = hub.approve("web", "r1");
    let audit = hub.fleet.audit().len();
    assert_eq!(hub.approve("web", "r1"), first);
    assert_eq!(hub.fleet.audit().len(), audit);
}

#[test]
fn undeclared_cluster_keeps_its_entries() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.release("c1", 2);
    hub.declare(&["a"]);
    let next = hub.variant("ConfigMap", &names(3));
    hub.publish_to("c2", &[("web", next)], &["a"]);
    assert_eq!((hub.assigned("web", 0), hub.assigned("web", 1)), (Some(next), Some(pair)));
    assert!(hub.held("web").is_empty());
    hub.publish("c3", &[]);
    hub.approve("web", "r1");
    assert_eq!((hub.assigned("web", 0), hub.assigned("web", 1)), (None, Some(pair)));
}
