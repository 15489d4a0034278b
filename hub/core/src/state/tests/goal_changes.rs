//! Tests of goals that change during a rollout, and of operator actions in unusual states.

use proto_model::Permit;

use super::rollout::{CANARY, RolloutFixture};
use super::*;
use crate::state::command::{Counted, Order, Recounted};
use crate::state::rollout::State;

const ALL: [&str; 3] = ["a", "b", "c"];

impl RolloutFixture {
    /// Publishes a different pair for each set of clusters.
    fn publish_each(&mut self, commit: &str, wanted: &[(Pair, &[&str])]) {
        let number = |name: &&str| self.hub.fleet.clusters[*name].number;
        let goal = wanted.iter().map(|(pair, names)| (*pair, names.iter().map(number).collect())).collect();
        let wanted = Wanted { path: "web".into(), guard: Guard::default(), policy: self.hub.policy.clone(), goal };
        let bundles = [("main/web".to_owned(), wanted)].into();
        let head = publish::Head { source: "main".into(), commit: commit.into(), bundles, ..publish::Head::default() };
        publish::publish(&self.hub.fleet, &head).into_iter().for_each(|command| self.hub.waiting.push(command));
        self.hub.run();
    }

    fn are_well(&mut self, pair: Pair) {
        ALL.iter().for_each(|cluster| self.is_well(cluster, pair));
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
    fixture.silent(&others);
    // Change one region's variables. Its wave is approved while all its clusters are offline.
    fixture.publish_each("c2", &[(first, &[canary]), (with(first, b"new"), &others)]);
    fixture.order(Order::Approve { wave: 1 }).unwrap();
    let three = fixture.publish("c3", 4);
    fixture.silent(&[]);
    assert_eq!(fixture.have(three), [canary]);
    fixture.is_well(canary, three);
    fixture.after(10);
    assert_eq!(fixture.have(three), [canary], "the approval was for different content");
    fixture.order(Order::Approve { wave: 1 }).unwrap();
    assert_eq!(fixture.have(three).len(), 3);
}

#[test]
fn default_rollback_target_is_the_previous_release() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let name = |fixture: &RolloutFixture| fixture.hub.bundle("web").find_release("");
    let before = fixture.hub.bundle("web").releases[0].release;
    let two = fixture.publish("c2", 3);
    let canary = fixture.have(two)[0].to_owned();
    fixture.is_well(&canary, two);
    fixture.publish("c3", 4);
    assert!(fixture.hub.bundle("web").next.is_some(), "a newer goal is queued");
    assert_eq!(name(&fixture), Ok(before));
    fixture.order(Order::RollBack { to: before }).unwrap();
    assert_eq!(name(&fixture), Ok(before), "the target is the same during the rollback");
    fixture.are_well(first);
    assert_eq!(fixture.have(first).len(), 3);
}

#[test]
fn default_rollback_target_skips_releases_that_were_only_queued() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let before = fixture.hub.bundle("web").releases[0].release;
    let two = fixture.publish("c2", 3);
    let canary = fixture.have(two)[0].to_owned();
    fixture.is_well(&canary, two);
    fixture.publish("c3", 4);
    let four = fixture.publish("c4", 5);
    fixture.order(Order::Supersede).unwrap();
    assert_eq!(fixture.have(four).len(), 1);
    assert_eq!(fixture.hub.bundle("web").find_release(""), Ok(before), "the third commit was never deployed");
}

#[test]
fn variables_rollout_names_the_commit_that_changed_them() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let release = fixture.hub.bundle("web").release;
    let two = with(first, b"two");
    fixture.hub.publish("c2", &[("web", two)]);
    assert_eq!((fixture.rollout().commit.as_str(), fixture.rollout().release), ("c2", release));
    let canary = fixture.have(two)[0].to_owned();
    fixture.is_well(&canary, two);
    fixture.hub.publish("c3", &[("web", with(first, b"three"))]);
    assert_eq!(fixture.rollout().commit, "c2");
    fixture.order(Order::Supersede).unwrap();
    assert_eq!(fixture.rollout().commit, "c3", "the queued commit");
    let named = |commit: &str| fixture.hub.bundle("web").find_release(commit);
    assert_eq!((named("c2"), named("c3")), (Ok(release), Ok(release)));
}

#[test]
fn rollback_reverts_a_variables_only_change() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = with(fixture.publish("c2", 3), b"good");
    fixture.hub.publish("c3", &[("web", two)]);
    fixture.are_well(two);
    let bad = with(two, b"bad");
    fixture.hub.publish("c4", &[("web", bad)]);
    fixture.are_well(bad);
    let to = fixture.hub.bundle("web").find_release("").unwrap();
    fixture.order(Order::RollBack { to }).unwrap();
    assert_eq!((fixture.have(two).len(), fixture.have(first).len()), (3, 0));
}

#[test]
fn failed_variable_value_is_blocked_and_a_new_one_is_tried() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = with(first, b"bad");
    fixture.hub.publish("c2", &[("web", bad)]);
    assert_eq!(fixture.have(bad).len(), 1);
    fixture.after(15);
    assert_eq!(fixture.have(first).len(), 3);
    fixture.are_well(first);
    fixture.after(15);
    assert_eq!(fixture.have(bad).len(), 0, "the failed value must not be retried");
    fixture.hub.publish("c3", &[("web", with(first, b"good"))]);
    assert_eq!(fixture.have(with(first, b"good")).len(), 1);
}

#[test]
fn fix_may_include_variants_that_succeeded() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let of = |fixture: &mut RolloutFixture, count| fixture.hub.facts.variant("ConfigMap", &names(count));
    let (good, bad, fixed) = (of(&mut fixture, 3), of(&mut fixture, 4), of(&mut fixture, 5));
    fixture.publish_each("c2", &[(good, &["a", "b"]), (bad, &["c"])]);
    fixture.is_well("a", good);
    fixture.is_well("b", good);
    fixture.after(15);
    assert!(matches!(fixture.state(), State::Failed(_)));
    fixture.publish_each("c3", &[(good, &["a", "b"]), (fixed, &["c"])]);
    assert_eq!(fixture.have(fixed), ["c"]);
}

#[test]
fn content_aborted_before_deployment_stays_blocked() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"approval": "required"}]}"#);
    let two = fixture.publish("c2", 3);
    fixture.order(Order::Abort).unwrap();
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.hub.publish("c3", &[("web", two)]);
    assert!(matches!(fixture.state(), State::Aborted(_)));
    fixture.order(Order::Retry { cluster: None }).unwrap();
    fixture.order(Order::Approve { wave: 0 }).unwrap();
    assert_eq!(fixture.have(two).len(), 4);
}

#[test]
fn rolled_back_content_needs_a_retry_after_unpin() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    let two = fixture.publish("c2", 3);
    let to = fixture.hub.bundle("web").releases[0].release;
    fixture.order(Order::RollBack { to }).unwrap();
    fixture.are_well(first);
    fixture.order(Order::Unpin).unwrap();
    assert_eq!(fixture.have(two).len(), 0);
    fixture.order(Order::Retry { cluster: None }).unwrap();
    assert_eq!(fixture.have(two).len(), 1);
}

#[test]
fn completed_removal_frees_its_slot() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    fixture.hub.publish_to("c2", &[("web", first)], &["a"]);
    fixture.hub.approve("web", "r1");
    let removing = |fixture: &RolloutFixture| fixture.hub.bundle("web").removing.0.len();
    assert_eq!(removing(&fixture), 1, "one at a time");
    for _ in 0..2 {
        let cluster = fixture.hub.bundle("web").removing.0.min().unwrap();
        let (name, _) = fixture.hub.fleet.by_number(cluster).map(|(name, one)| (name.to_owned(), one.clone())).unwrap();
        let generation = fixture.hub.generation(&name);
        fixture.hub.report(&name, "web", generation, None);
    }
    assert_eq!((removing(&fixture), fixture.hub.bundle("web").assigned.len()), (0, 1));
    assert_eq!((fixture.state(), fixture.rollout().failed.0.len()), (State::Done, 0));
    assert!(!fixture.rollout().counts_time(), "{:?}", fixture.rollout());
}

#[test]
fn removal_completes_after_its_cluster_reconnects() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    fixture.hub.publish_to("c2", &[("web", first)], &["a"]);
    fixture.hub.approve("web", "r1");
    let cluster = fixture.hub.bundle("web").removing.0.min().unwrap();
    let name = fixture.hub.fleet.by_number(cluster).unwrap().0.to_owned();
    fixture.silent(&[&name]);
    let generation = fixture.hub.generation(&name);
    fixture.hub.report(&name, "web", generation, None);
    assert_eq!(fixture.hub.bundle("web").removing.0.len(), 0, "an offline cluster keeps its slot");
    fixture.silent(&[]);
    assert_eq!(fixture.hub.bundle("web").removing.0.len(), 1);
}

#[test]
fn rollback_keeps_the_assignment_of_a_newer_cluster() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let of = |fixture: &mut RolloutFixture, count| fixture.hub.facts.variant("ConfigMap", &names(count));
    let (eu, us, newer) = (of(&mut fixture, 3), of(&mut fixture, 4), of(&mut fixture, 5));
    fixture.publish_each("c2", &[(eu, &["a"]), (us, &["b"])]);
    let to = fixture.hub.bundle("web").releases.back().unwrap().release;
    fixture.publish_each("c3", &[(newer, &ALL)]);
    fixture.are_well(newer);
    let bundle = fixture.hub.bundle("web");
    let back = fixture.hub.fleet.as_of(&bundle, bundle.kept(&to).unwrap());
    assert_eq!(back.iter().map(|(_, pair)| *pair).collect::<Vec<_>>(), [eu, us, newer]);
}

#[test]
fn rollback_does_not_wait_for_offline_clusters() {
    let policy = r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback", "offline": "wait"}"#;
    let (mut fixture, _) = RolloutFixture::new(policy);
    let bad = fixture.publish("c2", 3);
    let canary = fixture.have(bad)[0].to_owned();
    fixture.silent(&[&canary]);
    fixture.after(15);
    let fix = fixture.publish("c3", 4);
    fixture.after(1);
    fixture.silent(&[]);
    assert_eq!(fixture.have(fix), [canary.as_str()], "{:?}", fixture.rollout());
}

#[test]
fn failed_first_release_stays_until_fixed() {
    let mut hub = Hub::new(&ALL);
    hub.policy =
        Some(Arc::new(serde_json::from_str(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#).unwrap()));
    let bad = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", bad)]);
    let mut fixture = RolloutFixture::over(hub);
    fixture.after(0);
    fixture.after(15);
    assert!(matches!(fixture.state(), State::Aborted(_)), "it is not tried again");
    assert_eq!((fixture.have(bad).len(), fixture.hub.bundle("web").held.len()), (1, 0), "nothing is emptied");
    let fix = fixture.publish("c2", 3);
    assert_eq!(fixture.have(fix).len(), 1);
}

#[test]
fn new_cluster_gets_the_pinned_release() {
    let (mut fixture, first) = RolloutFixture::new(CANARY);
    fixture.publish("c2", 3);
    let to = fixture.hub.bundle("web").releases[0].release;
    fixture.order(Order::RollBack { to }).unwrap();
    fixture.are_well(first);
    fixture.hub.declare(&["a", "b", "c", "d"]);
    fixture.publish("c3", 4);
    assert_eq!(fixture.have(first).len(), 4);
}

#[test]
fn offline_canary_is_replaced() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let (canary, _) = canary();
    fixture.silent(&[canary]);
    let two = fixture.publish("c2", 3);
    let had = fixture.have(two).into_iter().map(str::to_owned).collect::<Vec<_>>();
    assert!(had.len() == 1 && had[0] != canary, "{had:?}");
    fixture.is_well(&had[0], two);
    fixture.after(10);
    assert_eq!(fixture.have(two).len(), 2, "the others follow");
    fixture.silent(&[]);
    assert_eq!(fixture.have(two).len(), 3);
}

#[test]
fn pause_abort_retry_and_skip_after_a_failure() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 2}], "failureBudget": 1}"#);
    let two = fixture.publish("c2", 3);
    let had: Vec<String> = fixture.have(two).into_iter().map(str::to_owned).collect();
    fixture.after(15);
    assert!(matches!(fixture.state(), State::Failed(_)), "both missed the deadline");
    fixture.order(Order::Pause).unwrap();
    fixture.order(Order::Resume).unwrap();
    assert!(matches!(fixture.state(), State::Failed(_)), "a pause does not accept failures");
    fixture.order(Order::Abort).unwrap();
    fixture.order(Order::Retry { cluster: None }).unwrap();
    assert_eq!((fixture.state(), fixture.rollout().failed.0.len()), (State::Running, 0), "the deadlines restarted");
    // A skipped cluster takes no slot and cannot fail.
    had.iter().for_each(|cluster| drop(fixture.order(Order::Skip { cluster: cluster.clone() }).unwrap()));
    assert_eq!(fixture.have(two).len(), 3);
    fixture.after(14);
    assert_eq!(fixture.state(), State::Running);
    let refused = fixture.order(Order::Skip { cluster: "x".into() }).unwrap_err().to_string();
    assert!(refused.contains('x'), "{refused}");
}

#[test]
fn default_rollback_target_is_not_the_republished_release() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {"approval": "required"}]}"#);
    let before = fixture.hub.bundle("web").releases[0].release;
    let two = fixture.publish("c2", 3);
    assert_eq!(fixture.have(two).len(), 1);
    fixture.order(Order::Abort).unwrap();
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
    fixture.after(15);
    assert!(fixture.rollout().is_back && fixture.have(bad) == ["d"], "it had nothing before");
    let fix = fixture.hub.facts.variant("ConfigMap", &names(4));
    fixture.publish_each("c3", &[(fix, &["a", "b", "c", "d", "e"])]);
    assert_eq!(fixture.have(bad), ["d"]);
    fixture.are_well(first);
    fixture.is_well("d", bad);
    assert_eq!((fixture.have(fix).len(), fixture.have(bad).len()), (5, 0));
}

#[test]
fn offline_failure_does_not_restart_the_rollout_repeatedly() {
    let policy = r#"{"waves": [{"take": 1}, {}], "offline": "fail", "onFailure": "rollback"}"#;
    let (mut fixture, first) = RolloutFixture::new(policy);
    let (canary, others) = canary();
    fixture.silent(&others[..1]);
    let two = fixture.publish("c2", 3);
    fixture.is_well(canary, two);
    fixture.is_well(canary, first);
    fixture.after(1);
    assert!(matches!(fixture.state(), State::Aborted(_)), "{:?}", fixture.rollout());
}

#[test]
fn remembers_two_failed_releases() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = fixture.publish("c2", 3);
    fixture.after(15);
    fixture.are_well(first);
    let worse = fixture.publish("c3", 4);
    assert_eq!(fixture.have(worse).len(), 1);
    fixture.after(15);
    fixture.are_well(first);
    fixture.hub.publish("c4", &[("web", bad)]);
    assert_eq!(fixture.have(bad).len(), 0);
}

/// The release itself may have taken the canary offline.
#[test]
fn offline_canary_is_rolled_back_on_reconnect() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = fixture.publish("c2", 3);
    let canary = fixture.have(bad)[0].to_owned();
    fixture.silent(&[&canary]);
    fixture.after(15);
    assert_eq!(fixture.have(bad), [canary.as_str()]);
    fixture.silent(&[]);
    assert_eq!(fixture.have(first).len(), 3);
    fixture.is_well(&canary, first);
    assert_eq!(fixture.have(bad).len(), 0);
}

#[test]
fn new_value_is_tried_after_the_failed_cluster_is_removed() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let (canary, others) = canary();
    fixture.hub.publish("c2", &[("web", with(first, b"bad"))]);
    fixture.after(15);
    fixture.are_well(first);
    // The failed cluster is removed, and the others get a different value.
    fixture.hub.declare(&others);
    fixture.hub.act(Deed::RemoveCluster(canary.into())).unwrap();
    let good = with(first, b"good");
    fixture.hub.publish("c3", &[("web", good)]);
    assert_eq!(fixture.have(good).len(), 1);
}

/// The resync of an empty cluster that reuses a name.
fn emptied(cluster: &str) -> Recounted {
    let gone = vec!["main/web".to_owned()];
    Recounted { cluster: cluster.into(), session: 0, generation: 0, held: Vec::new(), gone, is_last: true }
}

/// Returns a rollback in progress and the failed pair, which `d` keeps because it had nothing before.
fn left_with_what_failed() -> (RolloutFixture, Pair) {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    fixture.hub.declare(&["a", "b", "c", "d"]);
    let bad = fixture.hub.facts.variant("ConfigMap", &names(3));
    fixture.publish_each("c2", &[(bad, &["a", "b", "c", "d"])]);
    fixture.after(15);
    assert!(fixture.rollout().is_back && fixture.have(bad) == ["d"], "it had nothing before");
    (fixture, bad)
}

#[test]
fn resynced_cluster_keeps_content_other_than_the_failed_one() {
    let (mut fixture, _) = left_with_what_failed();
    let other = fixture.hub.facts.variant("ConfigMap", &names(1));
    let held = Counted { bundle: "main/web".into(), run: Some(other), permit: Permit::default(), objects: None };
    fixture.hub.waiting.push(Command::Recount(Recounted { held: vec![held], gone: Vec::new(), ..emptied("d") }));
    fixture.hub.run();
    assert_eq!(fixture.have(other), ["d"]);
}

#[test]
fn replacement_cluster_does_not_get_the_failed_content() {
    let (mut fixture, bad) = left_with_what_failed();
    fixture.hub.act(Deed::ReplaceCluster("d".into())).unwrap();
    let mut same = emptied("d");
    same.gone.clear();
    same.held.push(Counted { bundle: "main/web".into(), run: Some(bad), permit: Permit::default(), objects: None });
    fixture.hub.waiting.push(Command::Recount(same));
    fixture.hub.run();
    assert_eq!(fixture.have(bad), ["d"], "it is the same cluster, and keeps it");
    assert!(fixture.hub.bundle("web").removing.is_empty());
    fixture.hub.act(Deed::ReplaceCluster("d".into())).unwrap();
    fixture.hub.waiting.push(Command::Recount(emptied("d")));
    fixture.hub.run();
    assert_eq!(fixture.have(bad), Vec::<&str>::new());
}

#[test]
fn rollback_does_not_wait_for_a_replaced_cluster() {
    let (mut fixture, first) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let release = fixture.hub.bundle("web").releases[0].release;
    let bad = fixture.publish("c2", 3);
    fixture.order(Order::Abort).unwrap();
    fixture.silent(&["a"]);
    fixture.order(Order::RollBack { to: release }).unwrap();
    fixture.order(Order::Unpin).unwrap();
    ["b", "c"].iter().for_each(|cluster| fixture.is_well(cluster, first));
    assert!(fixture.have(bad) == ["a"] && fixture.hub.bundle("web").next.is_some(), "{:?}", fixture.rollout());
    fixture.hub.act(Deed::ReplaceCluster("a".into())).unwrap();
    fixture.hub.waiting.push(Command::Recount(emptied("a")));
    fixture.hub.run();
    assert!(fixture.hub.bundle("web").next.is_none(), "{:?}", fixture.rollout());
}

#[test]
fn going_offline_after_a_removal_is_detected_immediately() {
    let (mut fixture, _) = RolloutFixture::new(r#"{"waves": [{"maxConcurrent": 2}]}"#);
    let two = fixture.hub.facts.variant("ConfigMap", &names(3));
    fixture.hub.publish_to("c2", &[("web", two)], &["a"]);
    fixture.hub.approve("web", "r1");
    let cluster = fixture.hub.bundle("web").removing.0.min().unwrap();
    let name = fixture.hub.fleet.by_number(cluster).unwrap().0.to_owned();
    let generation = fixture.hub.generation(&name);
    fixture.hub.report(&name, "web", generation, None);
    assert_eq!(fixture.state(), State::Running, "another cluster is not healthy yet");
    fixture.silent(&[&name]);
    assert!(fixture.rollout().late.contains_key(&cluster), "the removal may have broken the cluster's connection");
}

#[test]
fn fixing_only_the_canary_does_not_release_failed_content_to_others() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    let bad = fixture.publish("c2", 3);
    fixture.after(15);
    let (canary, others) = canary();
    let fix = fixture.hub.facts.variant("ConfigMap", &names(4));
    fixture.publish_each("c3", &[(fix, &[canary]), (bad, &others)]);
    fixture.after(30);
    assert_eq!((fixture.have(bad), matches!(fixture.state(), State::Aborted(_))), (vec![canary], true));
    fixture.order(Order::Retry { cluster: None }).unwrap();
    fixture.is_well(canary, fix);
    fixture.after(10);
    assert_eq!((fixture.have(bad).len(), fixture.have(fix)), (2, vec![canary]), "the operator retried it");
}
