//! Tests of hub recovery from an older state.

use command::{ResyncedBundle, ResyncedCluster};
use proto_model::Permit;

use super::*;

fn resync(hub: &Hub, cluster: &str, held: Vec<ResyncedBundle>, gone: &[&str]) -> ResyncedCluster {
    let session = hub.fleet.clusters()[cluster].session;
    let gone = gone.iter().map(|name| format!("main/{name}")).collect();
    ResyncedCluster { cluster: cluster.into(), session, generation: 40, held, gone, is_last: true, returned: None }
}

fn resynced_bundle(bundle: &str, pair: Pair) -> ResyncedBundle {
    ResyncedBundle { bundle: format!("main/{bundle}"), run: Some(pair), permit: Permit::default(), objects: None }
}

/// Publishes `web` and `old`, then recovers the hub from that state.
fn recovered(hub: &mut Hub, web: Pair, old: Pair) {
    hub.publish("c1", &[("web", web), ("old", old)]);
    hub.fleet = hub.fleet.clone().recovered(hub.now + 5_000);
    hub.queue = ProposalQueue::new();
    hub.run();
}

fn resume(hub: &mut Hub) {
    let request = OperatorRequest {
        groups: Vec::new(),
        request: "go".into(),
        actor: "ada".into(),
        reason: String::new(),
        action: OperatorAction::ResumeHub,
    };
    assert!(hub.queue.push_request(request));
    hub.run();
}

fn assigned(hub: &Hub, bundle: &str, cluster: &str) -> Option<Pair> {
    let bundle = hub.fleet.bundles().get(&format!("main/{bundle}"))?;
    hub.fleet.assigned(bundle, hub.fleet.clusters()[cluster].number)
}

#[test]
fn adopts_spoke_assignments_and_moves_nothing_until_resumed() {
    let mut hub = Hub::new(&["a", "b"]);
    let [first, second, old, new] =
        [["w1"], ["w2"], ["o"], ["n"]].map(|one| hub.facts.variant("Service", &one.map(str::to_owned)));
    recovered(&mut hub, first, old);
    let epoch = hub.fleet.epoch();
    assert!(
        epoch > 1 && hub.fleet.clone().recovered(hub.now + 9_000).epoch() > epoch,
        "each recovery gets a new epoch"
    );
    // Since the backup, `web` was changed, `old` was removed and `new` was added.
    hub.publish("c2", &[("web", second), ("new", new)]);
    assert_eq!(assigned(&hub, "web", "a"), Some(first), "nothing moves");
    let reported = resync(&hub, "a", vec![resynced_bundle("web", second), resynced_bundle("new", new)], &["old"]);
    hub.queue.push(Command::Recount(reported));
    hub.run();
    let a = &hub.fleet.clusters()["a"];
    assert!(a.generation > 40 && hub.fleet.is_resynced(a));
    assert_eq!((assigned(&hub, "web", "a"), assigned(&hub, "old", "a")), (Some(second), None));
    resume(&mut hub);
    // Cluster `a` is at its goal. Cluster `b` has not resynchronized and stays unchanged.
    assert_eq!(assigned(&hub, "new", "a"), Some(new));
    assert_eq!((assigned(&hub, "web", "b"), assigned(&hub, "new", "b")), (Some(first), None));
    let reported = resync(&hub, "b", Vec::new(), &[]);
    hub.queue.push(Command::Recount(reported));
    hub.run();
    assert_eq!((assigned(&hub, "web", "b"), assigned(&hub, "new", "b")), (Some(second), Some(new)));
}

#[test]
fn new_guard_activates_once_all_clusters_resync_at_the_goal() {
    let mut hub = Hub::new(&["a"]);
    let [first, second] = [["w1"], ["w2"]].map(|one| hub.facts.variant("Service", &one.map(str::to_owned)));
    recovered(&mut hub, first, first);
    let strict = hub.publish_strictly("c2", second, &["a"]);
    assert_eq!(*hub.bundle("web").deletions.guard(), Guard::default(), "no cluster is known to be at the goal");
    let reported = resync(&hub, "a", vec![resynced_bundle("web", second)], &[]);
    hub.queue.push(Command::Recount(reported));
    hub.run();
    assert_eq!(*hub.bundle("web").deletions.guard(), strict);
}

#[test]
fn stale_goal_is_not_deployed() {
    let mut hub = Hub::new(&["a"]);
    let [first, second, old] = [["w1"], ["w2"], ["o"]].map(|one| hub.facts.variant("Service", &one.map(str::to_owned)));
    recovered(&mut hub, first, old);
    let reported = resync(&hub, "a", vec![resynced_bundle("web", second)], &[]);
    hub.queue.push(Command::Recount(reported));
    hub.run();
    resume(&mut hub);
    assert_eq!(
        assigned(&hub, "web", "a"),
        Some(second),
        "Git was not read since: {:?}",
        hub.fleet.bundles()["main/web"]
    );
    assert_eq!(hub.fleet.bundles().values().filter(|bundle| bundle.goals.stale()).count(), 2);
    hub.publish("c1", &[("web", first), ("old", old)]);
    assert_eq!(assigned(&hub, "web", "a"), Some(first), "the source was published again");
    assert!(!hub.fleet.bundles().values().any(|bundle| bundle.goals.stale()));
}

#[test]
fn unclaimed_bundle_is_removed_after_approval() {
    let mut hub = Hub::new(&["a"]);
    let [web, old, found] = [["w1"], ["o"], ["f"]].map(|one| hub.facts.variant("ConfigMap", &one.map(str::to_owned)));
    recovered(&mut hub, web, old);
    // The variant is lost, and the spoke has reported its objects.
    let lost = Pair { variant: Digest::of(b"lost"), ..found };
    let objects = Digest::of(b"objects");
    let reported = ResyncedBundle { objects: Some(objects), ..resynced_bundle("found", lost) };
    let reported = resync(&hub, "a", vec![reported], &[]);
    hub.queue.push(Command::Recount(reported));
    hub.run();
    assert!(hub.bundle("found").goals.stale(), "Git may declare it");
    hub.publish("c1", &[("web", web), ("old", old)]);
    assert_eq!(hub.fleet.lost().get(&lost), Some(&Some(objects)));
    assert!(!hub.fleet.variants().contains(&lost.variant) && hub.fleet.referenced().contains(&objects));
    hub.facts.0.insert(lost.variant, hub.facts.0[&found.variant].clone());
    resume(&mut hub);
    let bundle = &hub.fleet.bundles()["main/found"];
    assert_eq!((assigned(&hub, "found", "a"), bundle.deletions.held().len()), (Some(lost), 1), "held, and shown");
    let shown = held_digest(&held(&hub.fleet, bundle));
    let action = OperatorAction::ApproveDeletions { bundle: "main/found".into(), shown };
    assert!(hub.queue.push_request(OperatorRequest {
        groups: Vec::new(),
        request: "yes".into(),
        actor: "ada".into(),
        reason: String::new(),
        action
    }));
    hub.run();
    assert_eq!(assigned(&hub, "found", "a"), None);
}

#[test]
fn refuses_resync_from_an_old_session_and_a_second_resume() {
    let mut hub = Hub::new(&["a"]);
    let web = hub.facts.variant("Service", &["w".to_owned()]);
    recovered(&mut hub, web, web);
    let late = ResyncedCluster { session: 7, ..resync(&hub, "a", Vec::new(), &["web"]) };
    let entry = Entry { parent: hub.fleet.revision(), at_unix_millis: hub.now, commands: vec![Command::Recount(late)] };
    assert!(hub.fleet.apply(&entry).is_err());
    let entry = Entry {
        parent: hub.fleet.revision(),
        at_unix_millis: hub.now,
        commands: vec![Command::Operator(OperatorRequest {
            groups: Vec::new(),
            request: "go".into(),
            actor: "ada".into(),
            reason: String::new(),
            action: OperatorAction::ResumeHub,
        })],
    };
    hub.fleet.apply(&entry).unwrap();
    let again = OperatorRequest {
        groups: Vec::new(),
        request: "again".into(),
        actor: "ada".into(),
        reason: String::new(),
        action: OperatorAction::ResumeHub,
    };
    let again = Entry { parent: hub.fleet.revision(), at_unix_millis: 0, commands: vec![Command::Operator(again)] };
    assert!(hub.fleet.apply(&again).is_err_and(|refused| refused.to_string().contains("nothing to resume")));
}

#[test]
fn rollback_of_resynced_content_stays_held_across_many_commits() {
    let (mut fixture, _) = rollout::RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let to = fixture.hub.bundle("web").past.release();
    fixture.hub.fleet = fixture.hub.fleet.clone().recovered(fixture.hub.now + 5_000);
    let more = fixture.publish("c2", 3);
    for cluster in ["a", "b", "c"] {
        let reported = resync(&fixture.hub, cluster, vec![resynced_bundle("web", more)], &[]);
        fixture.hub.queue.push(Command::Recount(reported));
    }
    resume(&mut fixture.hub);
    fixture.act(command::RolloutAction::RollBack { to }).unwrap();
    for objects in (4..).take(limits::RELEASES_KEPT + 2) {
        assert_eq!(
            (fixture.clusters_with(more).len(), fixture.hub.bundle("web").deletions.held().len()),
            (3, 3),
            "{objects}"
        );
        fixture.publish(&format!("c{objects}"), objects);
    }
}

/// After the backup, an object moves from `web` to `old` and starts to move back, so both have their recovered
/// assignments again. Returns the deletions that `old` is permitted once `web` drops the object.
fn permit_of_previous_owner(has_settled: bool) -> u64 {
    let mut hub = Hub::new(&["a"]);
    let [both, one] = [2, 1].map(|count| hub.facts.variant("ConfigMap", &names(count)));
    let old = hub.facts.variant("Service", &names(1));
    hub.publish("c1", &[("web", both), ("old", old)]);
    hub.report("a", "old", 1, Some(old));
    recovered(&mut hub, both, old);
    let reported = resync(&hub, "a", Vec::new(), &[]);
    hub.queue.push(Command::Recount(reported));
    resume(&mut hub);
    if has_settled {
        hub.report("a", "old", 41, Some(old));
    }
    hub.publish("c2", &[("web", one), ("old", old)]);
    assert_eq!(hub.bundle("web").assignments.permit(0).deletions, 1);
    hub.bundle("old").assignments.permit(0).deletions
}

#[test]
fn unchanged_assignment_may_finish_a_forgotten_transfer() {
    assert_eq!(permit_of_previous_owner(false), 1);
    assert_eq!(permit_of_previous_owner(true), 0, "the bundle holds nothing for another");
}
