//! Tests of batching, fairness and stale input in the leader's proposal queue.

use super::*;

fn enrol(cluster: &str) -> Command {
    Command::Enrol { cluster: cluster.into(), token: "t".into(), key: Digest::of(cluster.as_bytes()) }
}

fn attach(cluster: &str, session: u64) -> Command {
    Command::Attach {
        cluster: cluster.into(),
        session,
        presented: 0,
        uid: "u".into(),
        incarnation: 0,
        backend: <_>::default(),
    }
}

fn join(hub: &mut Hub, cluster: &str) {
    hub.queue.push(Command::Token(Token { names: vec!["*".into()], ..token(100) }));
    hub.queue.push(enrol(cluster));
    hub.run();
}

#[test]
fn batches_attaches_and_isolates_refused_commands() {
    let mut hub = Hub::new(&[]);
    let admits = Token { names: vec!["*".into()], ..token(100) };
    hub.queue.push(Command::Token(admits));
    for cluster in ["a", "b"] {
        hub.queue.push(enrol(cluster));
        hub.queue.push(attach(cluster, 1));
    }
    hub.queue.push(attach("nobody", 1));
    hub.queue.push(attach("a", 1));
    hub.queue.push(attach("b", 2));
    let mut sizes = Vec::new();
    while let Some(next) = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now) {
        sizes.push((next.entry.commands.len(), hub.fleet.apply(&next.entry).is_ok()));
    }
    assert_eq!(sizes, [(5, true), (1, false), (1, false), (1, true)]);
    assert_eq!((hub.fleet.clusters()["a"].session, hub.fleet.clusters()["b"].session), (1, 2));
}

#[test]
fn steady_commands_do_not_starve_moves() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    for command in hub.commands("c1", &[("web", pair)], &["a"]) {
        hub.queue.push(command);
    }
    for turn in 0..3 {
        // Keep the command queue non-empty.
        hub.queue.push(Command::Token(Token { id: format!("t{turn}"), ..token(1) }));
        let next = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now).unwrap();
        hub.fleet.apply(&next.entry).unwrap();
    }
    assert!(hub.bundle("web").is_at_goal());
    assert!(!hub.queue.is_empty());
}

#[test]
fn backlog_of_commands_starves_neither_reports_nor_moves() {
    let mut hub = Hub::new(&["a"]);
    let [first, second] = [1, 2].map(|count| hub.facts.variant("ConfigMap", &names(count)));
    hub.publish("c1", &[("web", first), ("db", first)]);
    join(&mut hub, "a");
    let report = Report { bundle: "main/db".into(), generation: hub.generation("a"), ..hub.healthy_report(&first) };
    hub.queue.report("a".into(), hub.session("a"), report);
    for command in hub.commands("c2", &[("web", second), ("db", first)], &["a"]) {
        hub.queue.push(command);
    }
    // Each is refused, and so takes an entry of its own.
    (0..100).for_each(|_| hub.queue.push(attach("nobody", 1)));
    for _ in 0..=limits::BACKLOG_ENTRIES_PER_PLAN {
        let next = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now).unwrap();
        drop(hub.fleet.apply(&next.entry));
    }
    assert_eq!(hub.bundle("db").reports.health(0), Health::Healthy);
    assert!(hub.bundle("web").is_at_goal() && !hub.queue.is_empty());
}

#[test]
fn reports_of_the_first_clusters_do_not_starve_the_last() {
    let all = Vec::from_iter((0..1_500).map(|number| format!("c{number:04}")));
    let all = Vec::from_iter(all.iter().map(String::as_str));
    let mut hub = Hub::new(&[]);
    let declared = all.iter().map(|name| ((*name).to_owned(), BTreeMap::new())).collect();
    while let Some(command) = publish::declare(&hub.fleet, "main", &declared) {
        hub.queue.push(command);
        hub.run();
    }
    let pair = hub.facts.variant("ConfigMap", &names(1));
    hub.commands("c1", &[("web", pair)], &all).into_iter().for_each(|command| hub.queue.push(command));
    hub.run();
    for health in [Health::Progressing, Health::Degraded] {
        let report = Report { bundle: "main/web".into(), generation: 1, health, ..hub.healthy_report(&pair) };
        all.iter().for_each(|name| hub.queue.report((*name).into(), hub.session(name), report.clone()));
        let next = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now).unwrap();
        hub.fleet.apply(&next.entry).unwrap();
    }
    assert_eq!(hub.bundle("web").reports.health(hub.fleet.clusters()["c1499"].number), Health::Degraded);
}

#[test]
fn queued_moves_are_replanned_when_their_bundle_changes() {
    let mut hub = Hub::new(&[]);
    let all: Vec<String> = (0..3_000).map(|n| format!("c{n}")).collect();
    let declared = all.iter().map(|name| (name.clone(), BTreeMap::from([("a".into(), "b".into())]))).collect();
    while let Some(command) = publish::declare(&hub.fleet, "main", &declared) {
        hub.queue.push(command);
        hub.run();
    }
    let (all, pair) = (all.iter().map(String::as_str).collect::<Vec<_>>(), hub.facts.variant("ConfigMap", &names(2)));
    for command in hub.commands("c1", &[("x", pair), ("y", pair)], &all) {
        hub.queue.push(command);
    }
    while hub.fleet.bundles().get("main/x").is_none_or(|bundle| bundle.assigned().is_empty()) {
        let next = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now).unwrap();
        hub.fleet.apply(&next.entry).unwrap();
    }
    assert!(hub.bundle("y").assigned().is_empty(), "no room for both in one entry");
    let other = hub.facts.variant("ConfigMap", &names(3));
    for command in hub.commands("c2", &[("x", pair), ("y", other)], &all) {
        hub.queue.push(command);
    }
    hub.run();
    assert_eq!(hub.fleet.assigned(&hub.bundle("y"), 0), Some(other));
    assert_eq!(hub.generation("c0"), 2, "once for each bundle");
}

#[test]
fn expired_tokens_free_capacity() {
    let mut fleet = Fleet::new("h");
    for n in 1..limits::FEW_JOIN_TOKENS {
        let admits = Token { id: format!("t{n}"), names: vec!["*".into()], expires_unix_millis: 10, ..token(1) };
        apply(&mut fleet, Command::Token(admits)).unwrap();
    }
    apply(&mut fleet, Command::Enrol { cluster: "a".into(), token: "t1".into(), key: Digest([1; 32]) }).unwrap();
    let more = |id: &str| Command::Token(Token { id: id.into(), ..token(1) });
    apply(&mut fleet, more("early")).unwrap();
    assert_eq!(fleet.tokens().len(), limits::FEW_JOIN_TOKENS, "no token has expired yet");
    fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis: 20, commands: vec![more("late")] }).unwrap();
    assert_eq!(Vec::from_iter(fleet.tokens().keys()), ["early", "late", "t1"], "a used token lists its clusters");
}

#[test]
fn there_is_a_token_for_every_cluster_and_revoked_ones_make_room() {
    let mut fleet = Fleet::new("h");
    let create =
        |n: usize| operator(&format!("r{n}"), OperatorAction::CreateToken(Token { id: format!("t{n}"), ..token(1) }));
    for n in 0..limits::JOIN_TOKENS_MAX {
        apply(&mut fleet, create(n)).unwrap();
    }
    assert!(fleet.tokens().len() > limits::CLUSTERS_MAX && fleet.requests().is_empty());
    apply(&mut fleet, create(0)).unwrap();
    assert!(apply(&mut fleet, create(limits::JOIN_TOKENS_MAX)).is_err());
    apply(&mut fleet, operator("revoke", OperatorAction::RevokeToken("t7".into()))).unwrap();
    apply(&mut fleet, create(limits::JOIN_TOKENS_MAX)).unwrap();
    assert!(!fleet.tokens().contains_key("t7") && fleet.tokens().contains_key("t8"));
}

#[test]
fn ignores_report_from_an_earlier_session() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(1));
    hub.publish("c1", &[("web", pair)]);
    join(&mut hub, "a");
    let (before, generation) = (hub.session("a"), hub.generation("a"));
    hub.queue.push(attach("a", before.number + 1));
    hub.run();
    let now = hub.session("a");
    let healthy = Report { bundle: "main/web".into(), generation, ..hub.healthy_report(&pair) };
    let degraded = Report { health: Health::Degraded, ..healthy.clone() };
    // The previous replica forwards its cached report, both before and after the newer one is applied.
    hub.queue.report("a".into(), now, degraded.clone());
    hub.queue.report("a".into(), before, healthy.clone());
    hub.run();
    assert_eq!(hub.bundle("web").reports.health(0), Health::Degraded);
    assert!(!crate::leader::proposals::changes_fleet(&hub.fleet, "a", before, &healthy));
    hub.queue.report("a".into(), before, healthy);
    hub.run();
    assert_eq!(hub.bundle("web").reports.health(0), Health::Degraded);
}

#[test]
fn only_affected_reports_start_or_stop_to_count() {
    use crate::leader::proposals::{affected_reports, changes_fleet};

    let mut hub = Hub::new(&["a", "b"]);
    let web = hub.facts.variant("ConfigMap", &names(1));
    let db = [1, 2].map(|count| hub.facts.variant("Service", &names(count)));
    hub.publish("c1", &[("web", web), ("db", db[0])]);
    join(&mut hub, "a");
    let healthy = Report { bundle: "main/web".into(), generation: hub.generation("a"), ..hub.healthy_report(&web) };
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

#[test]
fn refuses_attach_for_another_incarnation() {
    let mut hub = Hub::new(&["a"]);
    join(&mut hub, "a");
    let late = |incarnation| Command::Attach {
        cluster: "a".into(),
        session: 9,
        presented: 8,
        uid: "old".into(),
        incarnation,
        backend: <_>::default(),
    };
    let incarnation = hub.fleet.clusters()["a"].incarnation;
    let entry = |hub: &Hub, command| Entry { parent: hub.fleet.revision(), at_unix_millis: 0, commands: vec![command] };
    let refused = hub.fleet.apply(&entry(&hub, late(incarnation + 1)));
    assert!(refused.is_err_and(|error| error.to_string().contains("replaced")));
    assert_eq!(hub.fleet.apply(&entry(&hub, late(incarnation))), Ok(vec![CommandOutput::Done]));
}

/// A partitioned replica forwards an old report with the same session and content.
#[test]
fn ignores_stale_report_before_and_after_a_newer_one() {
    let mut hub = Hub::new(&["a"]);
    let (one, two) = (hub.facts.variant("ConfigMap", &names(2)), hub.facts.variant("ConfigMap", &names(3)));
    for (commit, pair) in [("c1", one), ("c2", two), ("c3", one)] {
        hub.publish(commit, &[("web", pair)]);
    }
    assert_eq!(hub.generation("a"), 3);
    hub.report("a", "web", 1, Some(one));
    assert_eq!(hub.bundle("web").reports.health(0), Health::Unknown);
    let session = hub.session("a");
    let newer =
        Report { bundle: "main/web".into(), generation: 3, health: Health::Progressing, ..hub.healthy_report(&one) };
    hub.queue.report("a".into(), session, newer.clone());
    hub.run();
    hub.report("a", "web", 1, Some(one));
    assert_eq!(hub.bundle("web").reports.health(0), Health::Progressing);
    // Reports on the current assignment still count.
    hub.queue.report("a".into(), session, Report { health: Health::Healthy, ..newer });
    hub.run();
    assert!(hub.bundle("web").reports.is_settled(0));
}

#[test]
fn an_operator_does_not_wait_for_a_publish_or_for_spokes() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    let mut callers = crate::leader::callers::Callers::default();
    let commands = hub
        .commands("c1", &[("web", pair)], &["a"])
        .into_iter()
        .chain([attach("a", 1), operator("r", OperatorAction::Backup)]);
    for (caller, command) in commands.enumerate() {
        callers.push(&command, caller);
        hub.queue.push(command);
    }
    let mut order = Vec::new();
    while let Some(next) = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now) {
        drop(hub.fleet.apply(&next.entry));
        order.extend(callers.take(&next.entry));
    }
    assert_eq!(order, [3, 0, 1, 2]);
}
