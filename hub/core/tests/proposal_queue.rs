//! Tests of batching, fairness, large decisions and stale input in the leader's proposal queue.

use hub_core::leader::callers::Callers;

use crate::hub::*;

#[test]
fn batches_attaches_and_isolates_refused_commands() {
    let mut hub = Hub::new(&[]);

    for cluster in ["a", "b"] {
        hub.queue.push(enrol(cluster));
        hub.queue.push(attach(cluster, 1));
    }
    hub.queue.push(attach("nobody", 1));
    hub.queue.push(attach("a", 1));
    hub.queue.push(attach("b", 2));
    let mut sizes = Vec::new();
    while let Some(next) = hub.next() {
        sizes.push((next.entry.commands.len(), hub.fleet.apply(&next.entry).is_ok()));
    }
    assert_eq!(sizes, [(5, true), (1, false), (1, false), (1, true)]);
    assert_eq!((hub.fleet.clusters()["a"].session, hub.fleet.clusters()["b"].session), (1, 2));
}

#[test]
fn ignores_report_from_an_earlier_session() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.variant("ConfigMap", &names(1));
    hub.publish("c1", &[("web", pair)]);

    let (before, generation) = (hub.session("a"), hub.generation("a"));
    hub.queue.push(attach("a", before.number + 1));
    hub.run();
    let now = hub.session("a");
    let healthy = Report { bundle: "main/web".into(), generation, ..healthy_report(&pair) };
    let degraded = Report { health: Health::Degraded, ..healthy.clone() };
    // The previous replica forwards its cached report, both before and after the newer one is applied.
    hub.queue.report("a".into(), now, degraded.clone());
    hub.queue.report("a".into(), before, healthy.clone());
    hub.run();
    assert!(hub.has_health("web", 0, Health::Degraded));
    assert!(!hub_core::leader::proposals::changes_fleet(&hub.fleet, "a", before, &healthy));
    hub.queue.report("a".into(), before, healthy);
    hub.run();
    assert!(hub.has_health("web", 0, Health::Degraded));
}

#[test]
fn only_affected_reports_start_or_stop_to_count() {
    use hub_core::leader::proposals::{affected_reports, changes_fleet};

    let mut hub = Hub::new(&["a", "b"]);
    let web = hub.variant("ConfigMap", &names(1));
    let db = [1, 2].map(|count| hub.variant("Service", &names(count)));
    hub.publish("c1", &[("web", web), ("db", db[0])]);

    let healthy = Report { bundle: "main/web".into(), generation: hub.generation("a"), ..healthy_report(&web) };
    let reports = [
        Report { health: Health::Degraded, installed: false, ..healthy.clone() },
        Report { health: Health::Degraded, ..healthy.clone() },
        healthy.clone(),
        Report { drifted: true, ..healthy.clone() },
        Report { suspended: true, ..healthy.clone() },
        Report { health: Health::Progressing, installed: false, ..healthy.clone() },
    ];
    let session = hub.session("a");
    for report in reports.iter().chain([&healthy]) {
        let before = hub.fleet.clone();
        hub.queue.report("a".into(), session, report.clone());
        hub.run();
        assert!(changes_fleet(&before, "a", session, report) && !changes_fleet(&hub.fleet, "a", session, report));
        assert_eq!(affected_reports(&before, &hub.fleet), [("a", "main/web")], "{report:?}");
    }
    assert_eq!(affected_reports(&hub.fleet, &hub.fleet), []);

    let before = hub.fleet.clone();
    hub.queue.push(attach("a", session.number + 1));
    hub.run();
    assert_eq!(affected_reports(&before, &hub.fleet), [("a", "main/db"), ("a", "main/web")]);
    let before = hub.fleet.clone();
    hub.publish("c2", &[("web", web), ("db", db[1])]);
    assert_eq!(affected_reports(&before, &hub.fleet), [("a", "main/db"), ("b", "main/db")]);
}

/// A partitioned replica forwards an old report with the same session and content.
#[test]
fn ignores_stale_report_before_and_after_a_newer_one() {
    let mut hub = Hub::new(&["a"]);
    let (one, two) = (hub.variant("ConfigMap", &names(2)), hub.variant("ConfigMap", &names(3)));
    for (commit, pair) in [("c1", one), ("c2", two), ("c3", one)] {
        hub.publish(commit, &[("web", pair)]);
    }
    assert_eq!(hub.generation("a"), 3);
    hub.report("a", "web", 1, Some(one));
    assert!(!hub.has_health("web", 0, Health::Healthy));
    let session = hub.session("a");
    let newer =
        Report { bundle: "main/web".into(), generation: 3, health: Health::Progressing, ..healthy_report(&one) };
    hub.queue.report("a".into(), session, newer.clone());
    hub.run();
    hub.report("a", "web", 1, Some(one));
    assert!(hub.has_health("web", 0, Health::Progressing));
    // Reports on the current assignment still count.
    hub.queue.report("a".into(), session, Report { health: Health::Healthy, ..newer });
    hub.run();
    assert!(hub.has_health("web", 0, Health::Healthy));
}

#[test]
fn ignores_health_of_an_older_generation() {
    let mut hub = Hub::new(&["a"]);
    let (first, second) = (hub.variant("ConfigMap", &names(1)), hub.variant("ConfigMap", &names(2)));
    hub.publish("c1", &[("web", first)]);
    hub.report("a", "web", 1, Some(first));
    assert!(hub.has_health("web", 0, Health::Healthy));
    hub.publish("c2", &[("web", second)]);
    hub.publish("c3", &[("web", first)]);
    assert_eq!(hub.generation("a"), 3);
    hub.report("a", "web", 1, Some(first));
    assert!(!hub.has_health("web", 0, Health::Healthy), "a report for generation 1 does not count for 3");
    hub.report("a", "web", 3, Some(first));
    assert!(hub.has_health("web", 0, Health::Healthy));
}

fn large_hub() -> Hub {
    let all = Vec::from_iter((0..5_000).map(|number| format!("c{number:04}")));
    Hub::new(&Vec::from_iter(all.iter().map(String::as_str)))
}

#[test]
fn backlog_of_commands_starves_neither_reports_nor_moves() {
    let (mut hub, _) = Hub::running(r#"{"waves": [{"take": 1, "soak": "0s"}, {}]}"#);
    let two = hub.release("c2", 3);
    let canary = hub.clusters_with(two).remove(0);
    let report = Report { bundle: "main/web".into(), generation: hub.generation(&canary), ..healthy_report(&two) };
    hub.queue.report(canary.clone(), hub.session(&canary), report);
    // Each is refused, and so takes an entry of its own.
    (0..100).for_each(|_| hub.queue.push(attach("nobody", 1)));
    for _ in 0..3 {
        let next = hub.next().unwrap();
        drop(hub.fleet.apply(&next.entry));
    }
    assert!(hub.is_at_goal("web") && !hub.queue.is_empty());
}

#[test]
fn reports_of_the_first_clusters_do_not_starve_the_last() {
    let mut hub = large_hub();
    let pair = hub.release("c1", 1);
    for health in [Health::Progressing, Health::Degraded] {
        let report = Report { bundle: "main/web".into(), health, ..healthy_report(&pair) };
        for name in hub.fleet.clusters().keys() {
            hub.queue.report(name.clone(), hub.session(name), report.clone());
        }
        let next = hub.next().unwrap();
        hub.fleet.apply(&next.entry).unwrap();
    }
    assert!(hub.has_health("web", 4_999, Health::Degraded));
}

#[test]
fn a_decision_that_spans_entries_takes_effect_whole_or_not_at_all() {
    let mut hub = large_hub();
    let bundles = ["u", "v", "w", "x", "y", "z"].map(|name| (name, hub.variant("ConfigMap", &[name.into()])));
    let all = Vec::from_iter(hub.fleet.clusters().keys().cloned());
    hub.queue_publish("c1", &bundles, &Vec::from_iter(all.iter().map(String::as_str)));
    let first = hub.next().unwrap().entry;
    assert!(matches!(&first.commands[..], [Command::Rows(part)] if !part.is_last));
    let (second, third) = (hub.next().unwrap().entry, hub.next().unwrap().entry);
    hub.fleet.apply(&first).unwrap();
    assert!(hub.fleet.apply(&Entry { parent: second.parent, ..third }).is_err(), "a part is missing");
    assert_eq!((hub.fleet.bundles().count(), &hub.fleet.sources()["main"].head), (0, &None));

    // The next leader has only a snapshot.
    (hub.fleet, hub.queue) = (Fleet::decode(&hub.fleet.encode()).unwrap(), ProposalQueue::new());
    hub.publish("c1", &bundles);
    assert!(bundles.iter().all(|(name, _)| hub.is_at_goal(name)));
    assert_eq!(hub.generation("c0000"), 1);
}

#[test]
fn an_operator_does_not_wait_for_a_publish_or_for_spokes() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.variant("ConfigMap", &names(2));
    let mut callers = Callers::default();
    hub.queue_publish("c1", &[("web", pair)], &["a"]);
    callers.push(&Command::Publish(Publish::default()), 0);
    for (caller, command) in (1..).zip([attach("a", 2), operator("r", OperatorAction::Backup)]) {
        callers.push(&command, caller);
        hub.queue.push(command);
    }
    let mut order = Vec::new();
    while let Some(next) = hub.next() {
        hub.fleet.apply(&next.entry).unwrap();
        order.extend(callers.take(&next.entry));
    }
    assert_eq!(order, [2, 0, 1]);
}

#[test]
fn the_first_rows_after_a_conversion_replace_the_converted_facts() {
    let (mut hub, pair) = Hub::running(CANARY);
    let (facts, generation) = (hub.fleet.delivery().clone(), hub.generation("a"));
    let mut differing = facts.clone();
    differing.counters.commit += 7;
    let mut other_replica = hub.fleet.clone().with_converted(differing);
    hub.fleet = hub.fleet.with_converted(facts);
    while let Some(next) = hub.next() {
        hub.fleet.apply(&next.entry).unwrap();
        other_replica.apply(&next.entry).unwrap();
    }
    assert_eq!(other_replica, hub.fleet);
    assert_eq!((hub.clusters_with(pair).len(), hub.generation("a")), (3, generation));
}
