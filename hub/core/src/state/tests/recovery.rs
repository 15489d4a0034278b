//! A hub that comes back with an older state.

use proto_model::Permit;

use super::*;
use command::{Counted, Recounted};

fn recounted(hub: &Hub, cluster: &str, held: Vec<Counted>, gone: &[&str]) -> Recounted {
    let session = hub.fleet.clusters[cluster].session;
    let gone = gone.iter().map(|name| format!("main/{name}")).collect();
    Recounted { cluster: cluster.into(), session, generation: 40, held, gone, is_last: true }
}

fn counted(bundle: &str, pair: Pair) -> Counted {
    Counted { bundle: format!("main/{bundle}"), run: Some(pair), permit: Permit::default(), objects: None }
}

/// A hub with `web` and `old`, recovered from the state that it had then; what came after it is forgotten.
fn recovered(hub: &mut Hub, web: Pair, old: Pair) {
    hub.publish("c1", &[("web", web), ("old", old)]);
    hub.fleet = hub.fleet.clone().recovered(hub.now + 5_000);
    hub.waiting = Waiting::new();
    hub.run();
}

fn resume(hub: &mut Hub) {
    let act = Act { request: "go".into(), who: "ada".into(), why: String::new(), deed: Deed::ResumeHub };
    assert!(hub.waiting.operate(act));
    hub.run();
}

fn assigned(hub: &Hub, bundle: &str, cluster: &str) -> Option<Pair> {
    let bundle = hub.fleet.bundles.get(&format!("main/{bundle}"))?;
    hub.fleet.assigned(bundle, hub.fleet.clusters[cluster].number)
}

#[test]
fn what_clusters_hold_is_kept_until_somebody_says_so() {
    let mut hub = Hub::new(&["a", "b"]);
    let [first, second, old, new] =
        [["w1"], ["w2"], ["o"], ["n"]].map(|one| hub.world.variant("Service", &one.map(str::to_owned)));
    recovered(&mut hub, first, old);
    let epoch = hub.fleet.epoch;
    assert!(epoch > 1 && hub.fleet.clone().recovered(hub.now + 9_000).epoch > epoch, "another one each time");
    // Since then `web` had become another one, `old` had gone, and `new` had come.
    hub.publish("c2", &[("web", second), ("new", new)]);
    assert_eq!(assigned(&hub, "web", "a"), Some(first), "nothing moves");
    let told = recounted(&hub, "a", vec![counted("web", second), counted("new", new)], &["old"]);
    hub.waiting.push(Command::Recount(told));
    hub.run();
    let a = &hub.fleet.clusters["a"];
    assert!(a.generation > 40 && hub.fleet.is_counted(a));
    assert_eq!((assigned(&hub, "web", "a"), assigned(&hub, "old", "a")), (Some(second), None));
    resume(&mut hub);
    // It runs what it should; the other one has not said anything yet, and is left as it is.
    assert_eq!(assigned(&hub, "new", "a"), Some(new));
    assert_eq!((assigned(&hub, "web", "b"), assigned(&hub, "new", "b")), (Some(first), None));
    let told = recounted(&hub, "b", Vec::new(), &[]);
    hub.waiting.push(Command::Recount(told));
    hub.run();
    assert_eq!((assigned(&hub, "web", "b"), assigned(&hub, "new", "b")), (Some(second), Some(new)));
}

#[test]
fn a_new_guard_counts_once_all_say_that_they_are_there() {
    let mut hub = Hub::new(&["a"]);
    let [first, second] = [["w1"], ["w2"]].map(|one| hub.world.variant("Service", &one.map(str::to_owned)));
    recovered(&mut hub, first, first);
    let strict = hub.publish_strictly("c2", second, &["a"]);
    assert_eq!(hub.bundle("web").guard, Guard::default(), "as far as the hub knows, nobody is there");
    let told = recounted(&hub, "a", vec![counted("web", second)], &[]);
    hub.waiting.push(Command::Recount(told));
    hub.run();
    assert_eq!(hub.bundle("web").guard, strict);
}

#[test]
fn an_old_goal_brings_nothing_back() {
    let mut hub = Hub::new(&["a"]);
    let [first, second, old] = [["w1"], ["w2"], ["o"]].map(|one| hub.world.variant("Service", &one.map(str::to_owned)));
    recovered(&mut hub, first, old);
    let told = recounted(&hub, "a", vec![counted("web", second)], &[]);
    hub.waiting.push(Command::Recount(told));
    hub.run();
    resume(&mut hub);
    assert_eq!(assigned(&hub, "web", "a"), Some(second), "Git was not read since: {:?}", hub.fleet.bundles["main/web"]);
    assert_eq!(hub.fleet.bundles.values().filter(|bundle| bundle.stale).count(), 2);
    hub.publish("c1", &[("web", first), ("old", old)]);
    assert_eq!(assigned(&hub, "web", "a"), Some(first), "it says so again");
    assert!(!hub.fleet.bundles.values().any(|bundle| bundle.stale));
}

#[test]
fn what_nobody_wants_goes_when_somebody_says_so() {
    let mut hub = Hub::new(&["a"]);
    let [web, old, found] = [["w1"], ["o"], ["f"]].map(|one| hub.world.variant("ConfigMap", &one.map(str::to_owned)));
    recovered(&mut hub, web, old);
    // Its variant is lost, and what it gives the cluster its spoke has told.
    let lost = Pair { variant: Digest::of(b"lost"), ..found };
    let objects = Digest::of(b"objects");
    let told = Counted { objects: Some(objects), ..counted("found", lost) };
    let told = recounted(&hub, "a", vec![told], &[]);
    hub.waiting.push(Command::Recount(told));
    hub.run();
    assert!(hub.bundle("found").stale, "Git may want it");
    hub.publish("c1", &[("web", web), ("old", old)]);
    assert_eq!(hub.fleet.lost.get(&lost), Some(&Some(objects)));
    assert!(!hub.fleet.variants().contains(&lost.variant) && hub.fleet.referenced().contains(&objects));
    hub.world.0.insert(lost.variant, hub.world.0[&found.variant].clone());
    resume(&mut hub);
    let bundle = &hub.fleet.bundles["main/found"];
    assert_eq!((assigned(&hub, "found", "a"), bundle.held.len()), (Some(lost), 1), "held, and shown");
    let shown = guard::held_digest(&guard::held(&hub.fleet, bundle));
    let deed = Deed::ApproveDeletions { bundle: "main/found".into(), shown };
    assert!(hub.waiting.operate(Act { request: "yes".into(), who: "ada".into(), why: String::new(), deed }));
    hub.run();
    assert_eq!(assigned(&hub, "found", "a"), None);
}

#[test]
fn a_session_that_is_over_says_nothing() {
    let mut hub = Hub::new(&["a"]);
    let web = hub.world.variant("Service", &["w".to_owned()]);
    recovered(&mut hub, web, web);
    let late = Recounted { session: 7, ..recounted(&hub, "a", Vec::new(), &["web"]) };
    let entry = Entry { parent: hub.fleet.revision, at_unix_millis: hub.now, commands: vec![Command::Recount(late)] };
    assert!(hub.fleet.apply(&entry).is_err());
    let entry = Entry {
        parent: hub.fleet.revision,
        at_unix_millis: hub.now,
        commands: vec![Command::Operator(Act {
            request: "go".into(),
            who: "ada".into(),
            why: String::new(),
            deed: Deed::ResumeHub,
        })],
    };
    hub.fleet.apply(&entry).unwrap();
    let again = Act { request: "again".into(), who: "ada".into(), why: String::new(), deed: Deed::ResumeHub };
    let again = Entry { parent: hub.fleet.revision, at_unix_millis: 0, commands: vec![Command::Operator(again)] };
    assert!(hub.fleet.apply(&again).is_err_and(|refused| refused.to_string().contains("nothing is held")));
}

#[test]
fn what_came_while_the_hub_was_lost_may_have_been_taken_over_however_many_commits_follow() {
    let (mut paced, _) = rollout::Paced::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    let to = paced.hub.bundle("web").release;
    paced.hub.fleet = paced.hub.fleet.clone().recovered(paced.hub.now + 5_000);
    let more = paced.publish("c2", 3);
    for cluster in ["a", "b", "c"] {
        let told = recounted(&paced.hub, cluster, vec![counted("web", more)], &[]);
        paced.hub.waiting.push(Command::Recount(told));
    }
    resume(&mut paced.hub);
    paced.order(command::Order::RollBack { to }).unwrap();
    for objects in (4..).take(limits::RELEASES_KEPT + 2) {
        assert_eq!((paced.have(more).len(), paced.hub.bundle("web").held.len()), (3, 3), "{objects}");
        paced.publish(&format!("c{objects}"), objects);
    }
}
