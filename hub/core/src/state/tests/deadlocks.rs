//! Tests of rollouts that wait in a cycle for their own queued goal.

use proto_model::variant::Until;

use super::rollout::RolloutFixture;
use super::*;
use crate::state::command::RolloutAction;

const TWO_WAVES: &str = r#"{"waves": [{"take": 1}, {}], "deadline": "10h"}"#;

fn config_maps(hub: &mut Hub, names: &[&str]) -> Pair {
    hub.facts.variant("ConfigMap", &names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
}

fn report(hub: &mut Hub, cluster: &str, bundle: &str, sync: Sync) {
    let pair = hub.fleet.assigned(&hub.bundle(bundle), hub.fleet.clusters()[cluster].number).unwrap();
    let (bundle, generation, installed) = (format!("main/{bundle}"), hub.generation(cluster), sync == Sync::Applied);
    let health = if installed { Health::Healthy } else { Health::Progressing };
    let report = Report { bundle, generation, sync, health, installed, ..hub.healthy_report(&pair) };
    hub.queue.report(cluster.into(), hub.session(cluster), report);
    hub.run();
}

fn wait(fixture: &mut RolloutFixture, minutes: u64) {
    (0..minutes).for_each(|_| fixture.advance(1));
}

/// The reasons of the hub's own requests.
fn interventions(hub: &Hub) -> Vec<&str> {
    let lines = hub.fleet.audit().iter().filter(|line| line.actor == stored_text::DEADLOCK_DETECTION);
    lines.map(|line| line.reason.as_str()).collect()
}

/// `web` depends on `db`, which fails on an object that `web` has too. The queued goal of `web`, which is returned, has
/// these objects.
fn blocked_by_dependency(queued: &[&str], is_rollback: bool) -> (RolloutFixture, Pair) {
    let mut hub = Hub::new(&["a", "b"]);
    hub.policy = Some(Arc::new(serde_json::from_str(TWO_WAVES).unwrap()));
    let [web, db, next] = [&["w", "both"][..], &["d", "both"], queued].map(|names| config_maps(&mut hub, names));
    hub.facts.1.insert(web.variant, vec![Dependency { bundle: "main/db".into(), until: Until::Installed }]);
    let mut fixture = RolloutFixture::over(hub);
    fixture.advance(0);
    fixture.hub.publish("c1", &[("web", web), ("db", db)]);
    let to = fixture.hub.bundle("web").past.release();
    let first = fixture.clusters_with(web)[0].to_owned();
    report(&mut fixture.hub, &first, "db", Sync::Applied);
    if is_rollback {
        fixture.act(RolloutAction::RollBack { to }).unwrap();
    } else {
        report(&mut fixture.hub, &first, "web", Sync::Applied);
    }
    report(&mut fixture.hub, if first == "a" { "b" } else { "a" }, "db", Sync::Failed);
    fixture.hub.publish("c2", &[("web", next), ("db", db)]);
    assert!(fixture.hub.bundle("web").goals.queued().is_some() && fixture.rollout().blocked.0.len() == 1);
    (fixture, next)
}

#[test]
fn fix_supersedes_a_rollout_whose_dependency_needs_it() {
    let (mut fixture, fix) = blocked_by_dependency(&["w"], false);
    wait(&mut fixture, 1);
    assert_eq!(fixture.clusters_with(fix).len(), 0, "a cycle must be seen twice");
    wait(&mut fixture, 5);
    assert_eq!(fixture.clusters_with(fix).len(), 1, "the fix starts at the first wave");
    let reason = "the rollout waits for main/db, which needs the release that is queued behind it";
    assert_eq!(interventions(&fixture.hub), [reason]);
    assert!(fixture.hub.bundle("web").proofs.rejected_in().is_empty(), "nothing failed");
}

#[test]
fn queued_goal_that_does_not_help_stays_queued() {
    let (mut fixture, unrelated) = blocked_by_dependency(&["both", "other"], false);
    wait(&mut fixture, 10);
    assert_eq!((fixture.clusters_with(unrelated).len(), interventions(&fixture.hub).len()), (0, 0));
}

#[test]
fn rollback_is_superseded_only_once_it_is_unpinned() {
    let (mut fixture, fix) = blocked_by_dependency(&["w"], true);
    wait(&mut fixture, 10);
    assert!(interventions(&fixture.hub).is_empty() && fixture.rollout().is_rollback);
    fixture.act(RolloutAction::Unpin).unwrap();
    assert_eq!((fixture.clusters_with(fix).len(), interventions(&fixture.hub).len()), (1, 0));
}

/// `old` is split into `web` and `db`, which both get one new object. `db` fails on it in the first cluster, so it
/// never takes its part of `old` in the second, where `web` has to move with both.
#[test]
fn fix_starts_where_the_older_goal_claims_an_object_of_another_bundle() {
    let mut hub = Hub::new(&["a", "b"]);
    let all = [&["w", "d"][..], &["w", "both"], &["d", "both"], &["w"]];
    let [old, web, db, fix] = all.map(|names| config_maps(&mut hub, names));
    hub.publish("c1", &[("old", old)]);
    hub.policy = Some(Arc::new(serde_json::from_str(TWO_WAVES).unwrap()));
    let mut fixture = RolloutFixture::over(hub);
    fixture.advance(0);
    fixture.hub.publish("c2", &[("web", web), ("db", db)]);
    let first = fixture.clusters_with(web)[0].to_owned();
    report(&mut fixture.hub, &first, "db", Sync::Failed);
    report(&mut fixture.hub, &first, "web", Sync::Applied);
    fixture.hub.publish("c3", &[("web", fix), ("db", db)]);
    assert_eq!((fixture.clusters_with(fix), fixture.clusters_with(web).len()), (vec![first.as_str()], 0));
    wait(&mut fixture, 5);
    assert_eq!((fixture.clusters_with(fix), interventions(&fixture.hub).len()), (vec![first.as_str()], 0));
}

/// The server pairs the other commands of an entry with their callers by position.
#[test]
fn no_caller_waits_for_the_request() {
    let (mut fixture, _) = blocked_by_dependency(&["w"], false);
    wait(&mut fixture, 1);
    let Hub { fleet, queue, facts, now, .. } = &mut fixture.hub;
    let _ = queue.poll_timers(fleet, *now, 2 * limits::DEADLOCK_CHECK_SECS * 1_000);
    let commands = queue.next(fleet, facts, &Guard::default(), *now).unwrap().entry.commands;
    assert!(matches!(commands[..], [.., Command::Operator(_), Command::Decided(_)]), "{commands:?}");
    assert!(commands.iter().all(Command::is_leader_generated));
}
