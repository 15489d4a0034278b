//! Tests of goals that change during a rollout, and of operator actions in unusual states.

use proto_model::Permit;

use super::rollout::{CANARY, RolloutFixture};
use super::*;
use crate::state::command::{ResyncedBundle, ResyncedCluster, RolloutAction};
use crate::state::rollout::State;

const ALL: [&str; 3] = ["a", "b", "c"];

impl RolloutFixture {
    /// Publishes a different pair for each set of clusters.
    fn publish_each(&mut self, commit: &str, wanted: &[(Pair, &[&str])]) {
        let number = |name: &&str| self.hub.fleet.clusters()[*name].number;
        let goal = wanted.iter().map(|(pair, names)| (*pair, names.iter().map(number).collect())).collect();
        let wanted = DesiredBundle {
            scope: None,
            path: "web".into(),
            guard: Guard::default(),
            policy: self.hub.policy.clone(),
            goal,
            site_dependencies: Vec::new(),
            depends_on: Vec::new(),
            keeps_stuck_pods: false,
            overrides: Vec::new(),
            stage: None,
            replaces: Vec::new(),
        };
        let bundles = [("main/web".to_owned(), wanted)].into();
        let head = publish::Head { source: "main".into(), commit: commit.into(), bundles, ..publish::Head::default() };
        publish::publish(&self.hub.fleet, &head).into_iter().for_each(|command| self.hub.queue.push(command));
        self.hub.run();
    }

    fn report_all_healthy(&mut self, pair: Pair) {
        ALL.iter().for_each(|cluster| self.report_healthy(cluster, pair));
    }

    fn state(&self) -> State {
        self.rollout().state
    }
}

/// The cluster that `take: 1` selects, and the others.
fn canary() -> (&'static str, Vec<&'static str>) {
    let mut all = ALL;
    all.sort_by_key(|cluster| Digest::of(cluster.as_bytes()));
    (all[0], all[1..].to_vec())
}

fn with(pair: Pair, variables: &[u8]) -> Pair {
    Pair { variables: Digest::of(variables), ..pair }
}

#[test]
fn new_content_does_not_skip_a_wave_that_had_no_changes() {
    let policy = r#"{"waves": [{"take": 1, "soak": "10m"}, {"approval": "required"}], "offline": "wait"}"#;
    let (mut fixture, first) = RolloutFixture::new(policy);
    let (canary, others) = canary();
    fixture.set_offline(&others);
    // Change one region's variables. Its wave is approved while all its clusters are offline.
    fixture.publish_each("c2", &[(first, &[canary]), (with(first, b"new"), &others)]);
    fixture.act(RolloutAction::Approve { wave: 1 }).unwrap();
    let three = fixture.publish("c3", 4);
    fixture.set_offline(&[]);
    assert_eq!(fixture.clusters_with(three), [canary]);
    fixture.report_healthy(canary, three);
    fixture.advance(10);
    assert_eq!(fixture.clusters_with(three), [canary], "the approval was for different content");
    fixture.act(RolloutAction::Approve { wave: 1 }).unwrap();
    assert_eq!(fixture.clusters_with(three).len(), 3);
}

#[test]
fn default_rollback_target_is_the_previous_release() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let name = |fixture: &RolloutFixture| fixture.hub.bundle("web").find_release("");
    let before = fixture.hub.bundle("web").past.releases()[0].release;
    let two = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&canary, two);
    fixture.publish("c3", 4);
    assert!(fixture.hub.bundle("web").goals.queued().is_some(), "a newer goal is queued");
    assert_eq!(name(&fixture), Ok(before));
    fixture.act(RolloutAction::RollBack { to: before }).unwrap();
    assert_eq!(name(&fixture), Ok(before), "the target is the same during the rollback");
    fixture.report_all_healthy(first);
    assert_eq!(fixture.clusters_with(first).len(), 3);
}

#[test]
fn default_rollback_target_skips_releases_that_were_only_queued() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let before = fixture.hub.bundle("web").past.releases()[0].release;
    let two = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&canary, two);
    fixture.publish("c3", 4);
    let four = fixture.publish("c4", 5);
    fixture.act(RolloutAction::Supersede).unwrap();
    assert_eq!(fixture.clusters_with(four).len(), 1);
    assert_eq!(fixture.hub.bundle("web").find_release(""), Ok(before), "the third commit was never deployed");
}

#[test]
fn variables_rollout_names_the_commit_that_changed_them() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let release = fixture.hub.bundle("web").past.release();
    let two = with(first, b"two");
    fixture.hub.publish("c2", &[("web", two)]);
    assert_eq!((fixture.rollout().commit.as_str(), fixture.rollout().release), ("c2", release));
    let canary = fixture.clusters_with(two)[0].to_owned();
    fixture.report_healthy(&canary, two);
    fixture.hub.publish("c3", &[("web", with(first, b"three"))]);
    assert_eq!(fixture.rollout().commit, "c2");
    fixture.act(RolloutAction::Supersede).unwrap();
    assert_eq!(fixture.rollout().commit, "c3", "the queued commit");
    let named = |commit: &str| fixture.hub.bundle("web").find_release(commit);
    assert_eq!((named("c2"), named("c3")), (Ok(release), Ok(release)));
}

#[test]
fn rollback_reverts_a_variables_only_change() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = with(fixture.publish("c2", 3), b"good");
    fixture.hub.publish("c3", &[("web", two)]);
    fixture.report_all_healthy(two);
    let bad = with(two, b"bad");
    fixture.hub.publish("c4", &[("web", bad)]);
    fixture.report_all_healthy(bad);
    let to = fixture.hub.bundle("web").find_release("").unwrap();
    fixture.act(RolloutAction::RollBack { to }).unwrap();
    assert_eq!((fixture.clusters_with(two).len(), fixture.clusters_with(first).len()), (3, 0));
}

#[test]
fn failed_variable_value_is_blocked_and_a_new_one_is_tried() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = with(first, b"bad");
    fixture.hub.publish("c2", &[("web", bad)]);
    assert_eq!(fixture.clusters_with(bad).len(), 1);
    fixture.advance(15);
    assert_eq!(fixture.clusters_with(first).len(), 3);
    fixture.report_all_healthy(first);
    fixture.advance(15);
    assert_eq!(fixture.clusters_with(bad).len(), 0, "the failed value must not be retried");
    fixture.hub.publish("c3", &[("web", with(first, b"good"))]);
    assert_eq!(fixture.clusters_with(with(first, b"good")).len(), 1);
}

#[test]
fn fix_may_include_variants_that_succeeded() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let of = |fixture: &mut RolloutFixture, count| fixture.hub.facts.variant("ConfigMap", &names(count));
    let (good, bad, fixed) = (of(&mut fixture, 3), of(&mut fixture, 4), of(&mut fixture, 5));
    fixture.publish_each("c2", &[(good, &["a", "b"]), (bad, &["c"])]);
    fixture.report_healthy("a", good);
    fixture.report_healthy("b", good);
    fixture.advance(15);
    assert!(matches!(fixture.state(), State::Failed(_)));
    fixture.publish_each("c3", &[(good, &["a", "b"]), (fixed, &["c"])]);
    assert_eq!(fixture.clusters_with(fixed), ["c"]);
}

#[test]
fn content_aborted_before_deployment_stays_blocked() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"approval": "required"}]}"#);
    let two = fixture.publish("c2", 3);
    fixture.act(RolloutAction::Abort).unwrap();
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.hub.publish("c3", &[("web", two)]);
    assert!(matches!(fixture.state(), State::Aborted(_)));
    fixture.act(RolloutAction::Retry { cluster: None }).unwrap();
    fixture.act(RolloutAction::Approve { wave: 0 }).unwrap();
    assert_eq!(fixture.clusters_with(two).len(), 4);
}

#[test]
fn rolled_back_content_needs_a_retry_after_unpin() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let to = fixture.hub.bundle("web").past.releases()[0].release;
    fixture.act(RolloutAction::RollBack { to }).unwrap();
    fixture.report_all_healthy(first);
    fixture.act(RolloutAction::Unpin).unwrap();
    assert_eq!(fixture.clusters_with(two).len(), 0);
    fixture.act(RolloutAction::Retry { cluster: None }).unwrap();
    assert_eq!(fixture.clusters_with(two).len(), 1);
}

#[test]
fn completed_removal_frees_its_slot() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    fixture.hub.publish_to("c2", &[("web", first)], &["a"]);
    fixture.hub.approve("web", "r1");
    let removing = |fixture: &RolloutFixture| fixture.hub.bundle("web").assignments.removing().0.len();
    assert_eq!(removing(&fixture), 1, "one at a time");
    for _ in 0..2 {
        let cluster = fixture.hub.bundle("web").assignments.removing().0.min().unwrap();
        let (name, _) = fixture.hub.fleet.by_number(cluster).map(|(name, one)| (name.to_owned(), one.clone())).unwrap();
        let generation = fixture.hub.generation(&name);
        fixture.hub.report(&name, "web", generation, None);
    }
    assert_eq!((removing(&fixture), fixture.hub.bundle("web").assigned().len()), (0, 1));
    assert_eq!((fixture.state(), fixture.rollout().failed.0.len()), (State::Done, 0));
    assert!(!fixture.rollout().needs_clock(), "{:?}", fixture.rollout());
}

#[test]
fn removal_completes_after_its_cluster_reconnects() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}], "offline": "fail"}"#);
    fixture.hub.publish_to("c2", &[("web", first)], &["a"]);
    fixture.hub.approve("web", "r1");
    let cluster = fixture.hub.bundle("web").assignments.removing().0.min().unwrap();
    let name = fixture.hub.fleet.by_number(cluster).unwrap().0.to_owned();
    fixture.set_offline(&[&name]);
    let generation = fixture.hub.generation(&name);
    fixture.hub.report(&name, "web", generation, None);
    assert_eq!(fixture.hub.bundle("web").assignments.removing().0.len(), 0, "an offline cluster keeps its slot");
    fixture.set_offline(&[]);
    assert_eq!(fixture.hub.bundle("web").assignments.removing().0.len(), 1);
}

#[test]
fn rollback_keeps_the_assignment_of_a_newer_cluster() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let of = |fixture: &mut RolloutFixture, count| fixture.hub.facts.variant("ConfigMap", &names(count));
    let (eu, us, newer) = (of(&mut fixture, 3), of(&mut fixture, 4), of(&mut fixture, 5));
    fixture.publish_each("c2", &[(eu, &["a"]), (us, &["b"])]);
    let to = fixture.hub.bundle("web").past.releases().back().unwrap().release;
    fixture.publish_each("c3", &[(newer, &ALL)]);
    fixture.report_all_healthy(newer);
    let bundle = fixture.hub.bundle("web");
    let back = fixture.hub.fleet.delivery().rollback_pairs(&bundle, bundle.past.retained_release(&to).unwrap());
    assert_eq!(back.iter().map(|(_, pair)| *pair).collect::<Vec<_>>(), [eu, us, newer]);
}

#[test]
fn rollback_does_not_wait_for_offline_clusters() {
    let policy = r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback", "offline": "wait"}"#;
    let (mut fixture, _) = RolloutFixture::new(policy);
    let bad = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(bad)[0].to_owned();
    fixture.set_offline(&[&canary]);
    fixture.advance(15);
    let fix = fixture.publish("c3", 4);
    fixture.advance(1);
    fixture.set_offline(&[]);
    assert_eq!(fixture.clusters_with(fix), [canary.as_str()], "{:?}", fixture.rollout());
}

#[test]
fn failed_first_release_stays_until_fixed() {
    let mut hub = Hub::new(&ALL);
    hub.policy =
        Some(Arc::new(serde_json::from_str(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#).unwrap()));
    let bad = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", bad)]);
    let mut fixture = RolloutFixture::over(hub);
    fixture.advance(0);
    fixture.advance(15);
    assert!(matches!(fixture.state(), State::Failed { .. }), "it is not tried again: {:?}", fixture.state());
    assert_eq!(
        (fixture.clusters_with(bad).len(), fixture.hub.bundle("web").deletions.held().len()),
        (1, 0),
        "nothing is emptied"
    );
    let fix = fixture.publish("c2", 3);
    assert_eq!(fixture.clusters_with(fix).len(), 1);
}

#[test]
fn new_cluster_gets_the_pinned_release() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    fixture.publish("c2", 3);
    let to = fixture.hub.bundle("web").past.releases()[0].release;
    fixture.act(RolloutAction::RollBack { to }).unwrap();
    fixture.report_all_healthy(first);
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(first).len(), 4);
}

#[test]
fn offline_canary_is_replaced() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let (canary, _) = canary();
    fixture.set_offline(&[canary]);
    let two = fixture.publish("c2", 3);
    let had = fixture.clusters_with(two).into_iter().map(str::to_owned).collect::<Vec<_>>();
    assert!(had.len() == 1 && had[0] != canary, "{had:?}");
    fixture.report_healthy(&had[0], two);
    fixture.advance(10);
    assert_eq!(fixture.clusters_with(two).len(), 2, "the others follow");
    fixture.set_offline(&[]);
    assert_eq!(fixture.clusters_with(two).len(), 3);
}

#[test]
fn pause_abort_retry_and_skip_after_a_failure() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 2}], "failureBudget": 1}"#);
    let two = fixture.publish("c2", 3);
    let had: Vec<String> = fixture.clusters_with(two).into_iter().map(str::to_owned).collect();
    fixture.advance(15);
    assert!(matches!(fixture.state(), State::Failed(_)), "both missed the deadline");
    fixture.act(RolloutAction::Pause).unwrap();
    fixture.act(RolloutAction::Resume).unwrap();
    assert!(matches!(fixture.state(), State::Failed(_)), "a pause does not accept failures");
    fixture.act(RolloutAction::Abort).unwrap();
    fixture.act(RolloutAction::Retry { cluster: None }).unwrap();
    assert_eq!((fixture.state(), fixture.rollout().failed.0.len()), (State::Running, 0), "the deadlines restarted");
    // A skipped cluster takes no slot and cannot fail.
    had.iter().for_each(|cluster| drop(fixture.act(RolloutAction::Skip { cluster: cluster.clone() }).unwrap()));
    assert_eq!(fixture.clusters_with(two).len(), 3);
    fixture.advance(14);
    assert_eq!(fixture.state(), State::Running);
    let refused = fixture.act(RolloutAction::Skip { cluster: "x".into() }).unwrap_err().to_string();
    assert!(refused.contains('x'), "{refused}");
}

#[test]
fn default_rollback_target_is_not_the_republished_release() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"approval": "required"}]}"#);
    let before = fixture.hub.bundle("web").past.releases()[0].release;
    let two = fixture.publish("c2", 3);
    assert_eq!(fixture.clusters_with(two).len(), 1);
    fixture.act(RolloutAction::Abort).unwrap();
    // A new cluster causes the same release to be published again.
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.hub.publish("c3", &[("web", two)]);
    assert_eq!(fixture.hub.bundle("web").find_release(""), Ok(before));
}

#[test]
fn cluster_joining_during_a_rollback_gets_no_failed_content() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    fixture.hub.declare(&["a", "b", "c", "d", "e"]);
    let bad = fixture.hub.facts.variant("ConfigMap", &names(3));
    fixture.publish_each("c2", &[(bad, &["a", "b", "c", "d"])]);
    fixture.advance(15);
    assert!(fixture.rollout().is_rollback && fixture.clusters_with(bad) == ["d"], "it had nothing before");
    let fix = fixture.hub.facts.variant("ConfigMap", &names(4));
    fixture.publish_each("c3", &[(fix, &["a", "b", "c", "d", "e"])]);
    assert_eq!(fixture.clusters_with(bad), ["d"]);
    fixture.report_all_healthy(first);
    fixture.report_healthy("d", bad);
    assert_eq!((fixture.clusters_with(fix).len(), fixture.clusters_with(bad).len()), (5, 0));
}

#[test]
fn offline_failure_does_not_restart_the_rollout_repeatedly() {
    let policy = r#"{"waves": [{"take": 1}, {}], "offline": "fail", "onFailure": "rollback"}"#;
    let (mut fixture, first) = RolloutFixture::new(policy);
    let (canary, others) = canary();
    fixture.set_offline(&others[..1]);
    let two = fixture.publish("c2", 3);
    fixture.report_healthy(canary, two);
    fixture.report_healthy(canary, first);
    fixture.advance(1);
    assert!(matches!(fixture.state(), State::Aborted(_)), "{:?}", fixture.rollout());
}

#[test]
fn remembers_two_failed_releases() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = fixture.publish("c2", 3);
    fixture.advance(15);
    fixture.report_all_healthy(first);
    let worse = fixture.publish("c3", 4);
    assert_eq!(fixture.clusters_with(worse).len(), 1);
    fixture.advance(15);
    fixture.report_all_healthy(first);
    fixture.hub.publish("c4", &[("web", bad)]);
    assert_eq!(fixture.clusters_with(bad).len(), 0);
}

/// The release itself may have taken the canary offline.
#[test]
fn offline_canary_is_rolled_back_on_reconnect() {
    let (mut fixture, first) =
        RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback", "offline": "fail"}"#);
    let bad = fixture.publish("c2", 3);
    let canary = fixture.clusters_with(bad)[0].to_owned();
    fixture.set_offline(&[&canary]);
    fixture.advance(15);
    assert_eq!(fixture.clusters_with(bad), [canary.as_str()]);
    fixture.set_offline(&[]);
    assert_eq!(fixture.clusters_with(first).len(), 3);
    fixture.report_healthy(&canary, first);
    assert_eq!(fixture.clusters_with(bad).len(), 0);
}

#[test]
fn new_value_is_tried_after_the_failed_cluster_is_removed() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let (canary, others) = canary();
    fixture.hub.publish("c2", &[("web", with(first, b"bad"))]);
    fixture.advance(15);
    fixture.report_all_healthy(first);
    // The failed cluster is removed, and the others get a different value.
    fixture.hub.declare(&others);
    fixture.hub.request(OperatorAction::RemoveCluster(canary.into())).unwrap();
    let good = with(first, b"good");
    fixture.hub.publish("c3", &[("web", good)]);
    assert_eq!(fixture.clusters_with(good).len(), 1);
}

/// The resync of an empty cluster that reuses a name.
fn emptied(cluster: &str) -> ResyncedCluster {
    let gone = vec!["main/web".to_owned()];
    ResyncedCluster {
        cluster: cluster.into(),
        session: 0,
        generation: 0,
        held: Vec::new(),
        gone,
        is_last: true,
        returned: None,
    }
}

/// Returns a rollback in progress and the failed pair, which `d` keeps because it had nothing before.
fn rollback_with_stranded_cluster() -> (RolloutFixture, Pair) {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    fixture.hub.declare(&["a", "b", "c", "d"]);
    let bad = fixture.hub.facts.variant("ConfigMap", &names(3));
    fixture.publish_each("c2", &[(bad, &["a", "b", "c", "d"])]);
    fixture.advance(15);
    assert!(fixture.rollout().is_rollback && fixture.clusters_with(bad) == ["d"], "it had nothing before");
    (fixture, bad)
}

#[test]
fn resynced_cluster_keeps_content_other_than_the_failed_one() {
    let (mut fixture, _) = rollback_with_stranded_cluster();
    let other = fixture.hub.facts.variant("ConfigMap", &names(1));
    let held = ResyncedBundle { bundle: "main/web".into(), run: Some(other), permit: Permit::default(), objects: None };
    fixture.hub.queue.push(Command::Recount(ResyncedCluster { held: vec![held], gone: Vec::new(), ..emptied("d") }));
    fixture.hub.run();
    assert_eq!(fixture.clusters_with(other), ["d"]);
}

#[test]
fn replacement_cluster_does_not_get_the_failed_content() {
    let (mut fixture, bad) = rollback_with_stranded_cluster();
    fixture.hub.request(OperatorAction::ReplaceCluster("d".into())).unwrap();
    let mut same = emptied("d");
    same.gone.clear();
    same.held.push(ResyncedBundle {
        bundle: "main/web".into(),
        run: Some(bad),
        permit: Permit::default(),
        objects: None,
    });
    fixture.hub.queue.push(Command::Recount(same));
    fixture.hub.run();
    assert_eq!(fixture.clusters_with(bad), ["d"], "it is the same cluster, and keeps it");
    assert!(fixture.hub.bundle("web").assignments.removing().is_empty());
    fixture.hub.request(OperatorAction::ReplaceCluster("d".into())).unwrap();
    fixture.hub.queue.push(Command::Recount(emptied("d")));
    fixture.hub.run();
    assert_eq!(fixture.clusters_with(bad), Vec::<&str>::new());
}

#[test]
fn rollback_does_not_wait_for_a_replaced_cluster() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let release = fixture.hub.bundle("web").past.releases()[0].release;
    let bad = fixture.publish("c2", 3);
    fixture.act(RolloutAction::Abort).unwrap();
    fixture.set_offline(&["a"]);
    fixture.act(RolloutAction::RollBack { to: release }).unwrap();
    fixture.act(RolloutAction::Unpin).unwrap();
    ["b", "c"].iter().for_each(|cluster| fixture.report_healthy(cluster, first));
    assert!(
        fixture.clusters_with(bad) == ["a"] && fixture.hub.bundle("web").goals.queued().is_some(),
        "{:?}",
        fixture.rollout()
    );
    fixture.hub.request(OperatorAction::ReplaceCluster("a".into())).unwrap();
    fixture.hub.queue.push(Command::Recount(emptied("a")));
    fixture.hub.run();
    assert!(fixture.hub.bundle("web").goals.queued().is_none(), "{:?}", fixture.rollout());
}

#[test]
fn going_offline_after_a_removal_is_detected_immediately() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 2}]}"#);
    let two = fixture.hub.facts.variant("ConfigMap", &names(3));
    fixture.hub.publish_to("c2", &[("web", two)], &["a"]);
    fixture.hub.approve("web", "r1");
    let cluster = fixture.hub.bundle("web").assignments.removing().0.min().unwrap();
    let name = fixture.hub.fleet.by_number(cluster).unwrap().0.to_owned();
    let generation = fixture.hub.generation(&name);
    fixture.hub.report(&name, "web", generation, None);
    assert_eq!(fixture.state(), State::Running, "another cluster is not healthy yet");
    fixture.set_offline(&[&name]);
    assert!(fixture.rollout().unhealthy.contains_key(&cluster), "the removal may have broken the cluster's connection");
}

#[test]
fn fixing_only_the_canary_does_not_release_failed_content_to_others() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let bad = fixture.publish("c2", 3);
    fixture.advance(15);
    let (canary, others) = canary();
    let fix = fixture.hub.facts.variant("ConfigMap", &names(4));
    fixture.publish_each("c3", &[(fix, &[canary]), (bad, &others)]);
    fixture.advance(30);
    assert_eq!((fixture.clusters_with(bad), matches!(fixture.state(), State::Aborted(_))), (vec![canary], true));
    fixture.act(RolloutAction::Retry { cluster: None }).unwrap();
    fixture.report_healthy(canary, fix);
    fixture.advance(10);
    assert_eq!(
        (fixture.clusters_with(bad).len(), fixture.clusters_with(fix)),
        (2, vec![canary]),
        "the operator retried it"
    );
}
