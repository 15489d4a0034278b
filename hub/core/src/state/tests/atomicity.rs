//! Tests of entry size limits, atomic publishes, and the lifetime of approvals and sources.

use super::*;

/// Applies all queued entries and returns them.
fn entries(hub: &mut Hub) -> Vec<Entry> {
    let mut out = Vec::new();
    while let Some(next) = hub.queue.next(&hub.fleet, &hub.facts, &Guard::default(), hub.now) {
        assert_eq!(next.invalid_moves, []);
        hub.fleet.apply(&next.entry).unwrap();
        out.push(next.entry);
    }
    out
}

fn labels(name: &str) -> BTreeMap<String, String> {
    (0..8).map(|n| (format!("label-{n}.example.com/of-some-length"), format!("{name}-{n}"))).collect()
}

#[test]
fn large_fleet_stays_within_entry_limits() {
    let mut hub = Hub::new(&[]);
    let declared: BTreeMap<_, _> =
        (0..1_000).map(|n| format!("cluster-{n}")).map(|name| (name.clone(), labels(&name))).collect();
    while let Some(command) = publish::declare(&hub.fleet, "main", &declared) {
        hub.queue.push(command);
        assert!(entries(&mut hub).iter().all(|entry| entry.encode().len() <= limits::ENTRY_BYTES_MAX));
    }
    assert_eq!(hub.fleet.clusters().len(), 1_000);
    let pair = hub.facts.variant("ConfigMap", &names(6));
    let long = "b".repeat(50);
    let bundles: Vec<String> = (0..150).map(|n| format!("{long}-{n}")).collect();
    let wanted: Vec<(&str, Pair)> = bundles.iter().map(|name| (&**name, pair)).collect();
    let names: Vec<&str> = declared.keys().map(String::as_str).collect();
    for command in hub.commands("c1", &wanted, &names) {
        hub.queue.push(command);
    }
    assert!(entries(&mut hub).iter().all(|entry| entry.encode().len() <= limits::ENTRY_BYTES_MAX));
    assert!(hub.fleet.bundles().values().all(|bundle| bundle.is_at_goal() && bundle.assigned().len() == 1_000));
    // Report every bundle in a few clusters, then remove everything from Git.
    let report = hub.healthy_report(&pair);
    for bundle in &bundles {
        for cluster in 0..5 {
            let report = Report { bundle: format!("main/{bundle}"), ..report.clone() };
            let cluster = format!("cluster-{cluster}");
            hub.queue.report(cluster.clone(), hub.session(&cluster), report);
        }
    }
    for command in hub.commands("c2", &[], &[]) {
        hub.queue.push(command);
    }
    for entry in entries(&mut hub) {
        assert!(entry.encode().len() <= limits::ENTRY_BYTES_MAX, "{}", entry.encode().len());
        let moves = entry.commands.iter().map(|command| match command {
            Command::Move(moves) => moves.clusters.0.len(),
            _ => 0,
        });
        assert!(moves.sum::<u64>() <= limits::MOVES_PER_ENTRY_MAX as u64);
    }
    assert!(hub.fleet.bundles().values().all(|bundle| bundle.deletions.held().len() == 1_000));
    assert_eq!(Fleet::decode(&hub.fleet.encode()).unwrap(), hub.fleet);
}

#[test]
fn many_fallbacks_stay_within_entry_limits() {
    let (mut fixture, first) = rollout::RolloutFixture::new(rollout::CANARY);
    let two = fixture.publish("c2", 3);
    let hub = &mut fixture.hub;
    let names: Vec<String> =
        ["a", "b", "c"].map(str::to_owned).into_iter().chain((0..1_000).map(|n| format!("d{n}"))).collect();
    hub.declare(&names.iter().map(String::as_str).collect::<Vec<_>>());
    // Each new cluster has its own variables.
    let own = |known: &Cluster| match known.number {
        0..3 => two.variables,
        number => Digest::of(&number.to_be_bytes()),
    };
    let clusters = hub.fleet.clusters().values().map(|known| (own(known), known.number));
    let goal =
        clusters.map(|(variables, number)| (Pair { variables, ..two }, [number].into_iter().collect())).collect();
    let wanted = DesiredBundle {
        scope: None,
        path: "web".into(),
        guard: Guard::default(),
        policy: hub.policy.clone(),
        goal,
        site_dependencies: Vec::new(),
        depends_on: Vec::new(),
        keeps_stuck_pods: false,
        overrides: Vec::new(),
        stage: None,
        replaces: Vec::new(),
    };
    let bundles = [("main/web".to_owned(), wanted)].into();
    let head = publish::Head { source: "main".into(), commit: "c3".into(), bundles, ..publish::Head::default() };
    publish::publish(&hub.fleet, &head).into_iter().for_each(|command| hub.queue.push(command));
    assert!(entries(hub).iter().all(|entry| entry.encode().len() <= limits::ENTRY_BYTES_MAX));
    let bundle = hub.bundle("web");
    let have = bundle.assigned().keys().filter_map(|cluster| hub.fleet.assigned(&bundle, *cluster));
    assert_eq!(have.filter(|pair| pair.variant == first.variant).count(), 1_002);
}

#[test]
fn large_cluster_sets_round_trip() {
    // Use every other number, so that the set cannot be stored as ranges.
    let clusters = Bits((0..60_000).filter(|number| number % 2 == 0).collect());
    let moves = command::BundleMoves { bundle: "main/web".into(), clusters, ..Default::default() };
    let entry = Entry { parent: 0, at_unix_millis: 0, commands: vec![Command::Move(moves)] };
    assert_eq!(Entry::decode(&entry.encode()).unwrap(), entry);
}

#[test]
fn publish_with_a_missing_part_changes_nothing() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    let other = hub.facts.variant("ConfigMap", &names(3));
    let mut commands = hub.commands("c2", &[("web", other)], &["a", "b"]);
    assert!(matches!(commands.remove(0), Command::Goal(_)));
    let before = hub.fleet.clone();
    let entry = Entry { parent: before.revision(), at_unix_millis: 0, commands };
    assert!(hub.fleet.apply(&entry).is_err(), "a partial goal would look like a removal");
    assert_eq!(hub.fleet, before);
}

#[test]
fn readded_bundle_survives_a_late_removal_report() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    hub.approve("web", "r1");
    assert!(hub.bundle("web").assignments.removing().contains(0));
    // The report and the publish share one entry.
    let gone = Report { variant: None, objects: 0, generation: hub.generation("a"), ..hub.healthy_report(&pair) };
    for command in hub.commands("c3", &[("web", pair)], &["a"]) {
        hub.queue.push(command);
    }
    hub.queue.report("a".into(), hub.session("a"), Report { bundle: "main/web".into(), ..gone });
    hub.run();
    assert_eq!(hub.fleet.assigned(&hub.bundle("web"), 0), Some(pair));
}

#[test]
fn approval_covers_only_the_reviewed_moves() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    let known = hub.bundle("web");
    let shown = held_digest(&held(&hub.fleet, &known));
    // The held moves change before the approval.
    hub.publish_to("c3", &[("web", pair)], &["a"]);
    let action = OperatorAction::ApproveDeletions { bundle: "main/web".into(), shown };
    assert!(apply(&mut hub.fleet, operator("r1", action)).is_err());
    // They change after the approval, before the move.
    let known = hub.bundle("web");
    let shown = held_digest(&held(&hub.fleet, &known));
    apply(&mut hub.fleet, operator("r2", OperatorAction::ApproveDeletions { bundle: "main/web".into(), shown }))
        .unwrap();
    assert_eq!(hub.bundle("web").deletions.approved().len(), 1);
    for command in hub.commands("c4", &[("web", pair)], &["a", "b"]) {
        apply(&mut hub.fleet, command).unwrap();
    }
    assert!(hub.bundle("web").deletions.approved().is_empty());
    hub.publish_to("c5", &[("web", pair)], &["a"]);
    assert!(hub.bundle("web").deletions.held().contains_key(&1), "held again for a new review");
}

#[test]
fn rewind_approval_is_used_once() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish_to("c2", &[("web", pair)], &["a"]);
    let rewind = |commit: &str| Command::Rewind { source: "main".into(), commit: commit.into() };
    let approve = OperatorAction::ApproveRewind { source: "main".into(), commit: "c1".into() };
    apply(&mut hub.fleet, rewind("c1")).unwrap();
    apply(&mut hub.fleet, operator("r1", approve)).unwrap();
    // Publishing the accepted head again, after a cluster was removed, keeps the approval.
    hub.publish_to("c2", &[("web", pair)], &[]);
    assert!(hub.fleet.sources()["main"].rewind.as_ref().unwrap().approved);
    // The ref returned to the accepted head, so the next rewind needs a new approval.
    apply(&mut hub.fleet, rewind("c2")).unwrap();
    assert_eq!(hub.fleet.sources()["main"].rewind, None);
    apply(&mut hub.fleet, rewind("c1")).unwrap();
    assert!(!hub.fleet.sources()["main"].rewind.as_ref().unwrap().approved);
}

#[test]
fn source_is_dropped_only_without_bundles() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish_to("c1", &[("web", pair)], &["a"]);
    let forget = |source: &str| Command::Forget { source: source.into() };
    assert!(apply(&mut hub.fleet, forget("main")).is_err(), "its bundle is still there");
    assert!(apply(&mut hub.fleet, forget("other")).is_err());
    let url = |url: &str| {
        let (source, url) = ("mainly".into(), url.into());
        Command::Source { source, url, reference: "main".into(), path: String::new(), verified: false }
    };
    apply(&mut hub.fleet, url("/one")).unwrap();
    apply(&mut hub.fleet, forget("mainly")).unwrap();
    assert_eq!(hub.fleet.sources().keys().collect::<Vec<_>>(), ["main"]);
}

#[test]
fn changed_source_url_discards_the_head_and_is_audited() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish_to("c1", &[("web", pair)], &["a"]);
    let from = |url: &str| {
        let (source, url) = ("main".into(), url.into());
        Command::Source { source, url, reference: "main".into(), path: String::new(), verified: false }
    };
    let before = hub.fleet.sources()["main"].url.clone();
    apply(&mut hub.fleet, from(&before)).unwrap();
    assert!(hub.fleet.sources()["main"].head.is_some() && hub.fleet.audit().is_empty());
    apply(&mut hub.fleet, from("/elsewhere")).unwrap();
    assert_eq!(hub.fleet.sources()["main"].head, None);
    assert!(hub.fleet.audit().back().unwrap().action.contains("c1"), "{:?}", hub.fleet.audit());
    assert_eq!(hub.bundle("web").goal().len(), 1, "goals stay until a new head is published");
}
