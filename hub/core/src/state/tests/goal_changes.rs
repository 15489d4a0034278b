//! What a rollout makes of goals that change under it, and of operators who meet it in odd states.

use proto_model::Permit;

use super::rollout::{CANARY, Paced};
use super::*;
use crate::state::command::{Counted, Order, Recounted};
use crate::state::rollout::State;

const ALL: [&str; 3] = ["a", "b", "c"];

impl Paced {
    /// Publishes what each of some clusters should have.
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

/// The cluster that a wave takes where it takes one, and the others.
fn canary() -> (&'static str, Vec<&'static str>) {
    let mut all = ALL;
    all.sort_by_key(|cluster| Digest::of(cluster.as_bytes()));
    (all[0], all[1..].to_vec())
}

fn with(pair: Pair, variables: &[u8]) -> Pair {
    Pair { variables: Digest::of(variables), ..pair }
}

#[test]
fn what_nobody_tried_skips_no_wave_that_had_nothing_to_do() {
    let policy = r#"{"waves": [{"take": 1, "soak": "10m"}, {"approval": "required"}], "offline": "wait"}"#;
    let (mut paced, first) = Paced::new(policy);
    let (canary, others) = canary();
    paced.silent(&others);
    // One region's variables: its wave is agreed to, and nobody of it is there.
    paced.publish_each("c2", &[(first, &[canary]), (with(first, b"new"), &others)]);
    paced.order(Order::Approve { wave: 1 }).unwrap();
    let three = paced.publish("c3", 4);
    paced.silent(&[]);
    assert_eq!(paced.have(three), [canary]);
    paced.is_well(canary, three);
    paced.after(10);
    assert_eq!(paced.have(three), [canary], "the word was about something else");
    paced.order(Order::Approve { wave: 1 }).unwrap();
    assert_eq!(paced.have(three).len(), 3);
}

#[test]
fn going_back_without_a_name_goes_to_what_was_before() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let name = |paced: &Paced| paced.hub.bundle("web").find_release("");
    let before = paced.hub.bundle("web").releases[0].release;
    let two = paced.publish("c2", 3);
    let canary = paced.have(two)[0].to_owned();
    paced.is_well(&canary, two);
    paced.publish("c3", 4);
    assert!(paced.hub.bundle("web").next.is_some(), "something newer waits");
    assert_eq!(name(&paced), Ok(before));
    paced.order(Order::RollBack { to: before }).unwrap();
    assert_eq!(name(&paced), Ok(before), "asked again it means the same");
    paced.are_well(first);
    assert_eq!(paced.have(first).len(), 3);
}

#[test]
fn going_back_without_a_name_passes_by_what_only_waited() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let before = paced.hub.bundle("web").releases[0].release;
    let two = paced.publish("c2", 3);
    let canary = paced.have(two)[0].to_owned();
    paced.is_well(&canary, two);
    paced.publish("c3", 4);
    let four = paced.publish("c4", 5);
    paced.order(Order::Supersede).unwrap();
    assert_eq!(paced.have(four).len(), 1);
    assert_eq!(paced.hub.bundle("web").find_release(""), Ok(before), "nobody ever had the third");
}

#[test]
fn a_rollout_of_variables_names_the_commit_that_changed_them() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let release = paced.hub.bundle("web").release;
    let two = with(first, b"two");
    paced.hub.publish("c2", &[("web", two)]);
    assert_eq!((paced.rollout().commit.as_str(), paced.rollout().release), ("c2", release));
    let canary = paced.have(two)[0].to_owned();
    paced.is_well(&canary, two);
    paced.hub.publish("c3", &[("web", with(first, b"three"))]);
    assert_eq!(paced.rollout().commit, "c2");
    paced.order(Order::Supersede).unwrap();
    assert_eq!(paced.rollout().commit, "c3", "it waited");
    let named = |commit: &str| paced.hub.bundle("web").find_release(commit);
    assert_eq!((named("c2"), named("c3")), (Ok(release), Ok(release)));
}

#[test]
fn going_back_undoes_variables_where_nothing_else_changed() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = with(paced.publish("c2", 3), b"good");
    paced.hub.publish("c3", &[("web", two)]);
    paced.are_well(two);
    let bad = with(two, b"bad");
    paced.hub.publish("c4", &[("web", bad)]);
    paced.are_well(bad);
    let to = paced.hub.bundle("web").find_release("").unwrap();
    paced.order(Order::RollBack { to }).unwrap();
    assert_eq!((paced.have(two).len(), paced.have(first).len()), (3, 0));
}

#[test]
fn a_bad_value_is_not_tried_again_and_a_good_one_is() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = with(first, b"bad");
    paced.hub.publish("c2", &[("web", bad)]);
    assert_eq!(paced.have(bad).len(), 1);
    paced.after(15);
    assert_eq!(paced.have(first).len(), 3);
    paced.are_well(first);
    paced.after(15);
    assert_eq!(paced.have(bad).len(), 0, "it goes round and round");
    paced.hub.publish("c3", &[("web", with(first, b"good"))]);
    assert_eq!(paced.have(with(first, b"good")).len(), 1);
}

#[test]
fn a_fix_may_bring_what_went_well() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let of = |paced: &mut Paced, count| paced.hub.world.variant("ConfigMap", &names(count));
    let (good, bad, fixed) = (of(&mut paced, 3), of(&mut paced, 4), of(&mut paced, 5));
    paced.publish_each("c2", &[(good, &["a", "b"]), (bad, &["c"])]);
    paced.is_well("a", good);
    paced.is_well("b", good);
    paced.after(15);
    assert!(matches!(paced.state(), State::Failed(_)));
    paced.publish_each("c3", &[(good, &["a", "b"]), (fixed, &["c"])]);
    assert_eq!(paced.have(fixed), ["c"]);
}

#[test]
fn what_was_aborted_before_anybody_had_it_stays_away() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"approval": "required"}]}"#);
    let two = paced.publish("c2", 3);
    paced.order(Order::Abort).unwrap();
    paced.hub.declare(&["a", "b", "c", "d"]);
    paced.hub.publish("c3", &[("web", two)]);
    assert!(matches!(paced.state(), State::Aborted(_)));
    paced.order(Order::Retry { cluster: None }).unwrap();
    paced.order(Order::Approve { wave: 0 }).unwrap();
    assert_eq!(paced.have(two).len(), 4);
}

#[test]
fn what_was_taken_back_by_hand_waits_for_a_word_once_git_is_followed_again() {
    let (mut paced, first) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let to = paced.hub.bundle("web").releases[0].release;
    paced.order(Order::RollBack { to }).unwrap();
    paced.are_well(first);
    paced.order(Order::Unpin).unwrap();
    assert_eq!(paced.have(two).len(), 0);
    paced.order(Order::Retry { cluster: None }).unwrap();
    assert_eq!(paced.have(two).len(), 1);
}

#[test]
fn a_removal_gives_its_slot_back_when_all_is_gone() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    paced.hub.publish_to("c2", &[("web", first)], &["a"]);
    paced.hub.approve("web", "r1");
    let removing = |paced: &Paced| paced.hub.bundle("web").removing.0.len();
    assert_eq!(removing(&paced), 1, "one at a time");
    for _ in 0..2 {
        let cluster = paced.hub.bundle("web").removing.0.min().unwrap();
        let (name, _) = paced.hub.fleet.by_number(cluster).map(|(name, one)| (name.to_owned(), one.clone())).unwrap();
        let generation = paced.hub.generation(&name);
        paced.hub.report(&name, "web", generation, None);
    }
    assert_eq!((removing(&paced), paced.hub.bundle("web").assigned.len()), (0, 1));
    assert_eq!((paced.state(), paced.rollout().failed.0.len()), (State::Done, 0));
    assert!(!paced.rollout().counts_time(), "{:?}", paced.rollout());
}

#[test]
fn a_removal_ends_where_its_cluster_was_silent_meanwhile() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 1}]}"#);
    paced.hub.publish_to("c2", &[("web", first)], &["a"]);
    paced.hub.approve("web", "r1");
    let cluster = paced.hub.bundle("web").removing.0.min().unwrap();
    let name = paced.hub.fleet.by_number(cluster).unwrap().0.to_owned();
    paced.silent(&[&name]);
    let generation = paced.hub.generation(&name);
    paced.hub.report(&name, "web", generation, None);
    assert_eq!(paced.hub.bundle("web").removing.0.len(), 0, "it keeps its slot while it is not heard");
    paced.silent(&[]);
    assert_eq!(paced.hub.bundle("web").removing.0.len(), 1);
}

#[test]
fn going_back_keeps_what_a_later_cluster_has() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let of = |paced: &mut Paced, count| paced.hub.world.variant("ConfigMap", &names(count));
    let (eu, us, newer) = (of(&mut paced, 3), of(&mut paced, 4), of(&mut paced, 5));
    paced.publish_each("c2", &[(eu, &["a"]), (us, &["b"])]);
    let to = paced.hub.bundle("web").releases.back().unwrap().release;
    paced.publish_each("c3", &[(newer, &ALL)]);
    paced.are_well(newer);
    let bundle = paced.hub.bundle("web");
    let back = paced.hub.fleet.as_of(&bundle, bundle.kept(&to).unwrap());
    assert_eq!(back.iter().map(|(_, pair)| *pair).collect::<Vec<_>>(), [eu, us, newer]);
}

#[test]
fn a_way_back_waits_for_nobody() {
    let policy = r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback", "offline": "wait"}"#;
    let (mut paced, _) = Paced::new(policy);
    let bad = paced.publish("c2", 3);
    let canary = paced.have(bad)[0].to_owned();
    paced.silent(&[&canary]);
    paced.after(15);
    let fix = paced.publish("c3", 4);
    paced.after(1);
    paced.silent(&[]);
    assert_eq!(paced.have(fix), [canary.as_str()], "{:?}", paced.rollout());
}

#[test]
fn a_first_release_that_fails_stays_until_it_is_mended() {
    let mut hub = Hub::new(&ALL);
    hub.policy =
        Some(Arc::new(serde_json::from_str(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#).unwrap()));
    let bad = hub.world.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", bad)]);
    let mut paced = Paced::over(hub);
    paced.after(0);
    paced.after(15);
    assert!(matches!(paced.state(), State::Aborted(_)), "it is not tried again");
    assert_eq!((paced.have(bad).len(), paced.hub.bundle("web").held.len()), (1, 0), "nothing is emptied");
    let fix = paced.publish("c2", 3);
    assert_eq!(paced.have(fix).len(), 1);
}

#[test]
fn who_joins_while_the_others_are_held_back_gets_what_they_have() {
    let (mut paced, first) = Paced::new(CANARY);
    paced.publish("c2", 3);
    let to = paced.hub.bundle("web").releases[0].release;
    paced.order(Order::RollBack { to }).unwrap();
    paced.are_well(first);
    paced.hub.declare(&["a", "b", "c", "d"]);
    paced.publish("c3", 4);
    assert_eq!(paced.have(first).len(), 4);
}

#[test]
fn a_dark_canary_is_replaced_by_another() {
    let (mut paced, _) = Paced::new(CANARY);
    let (canary, _) = canary();
    paced.silent(&[canary]);
    let two = paced.publish("c2", 3);
    let had = paced.have(two).into_iter().map(str::to_owned).collect::<Vec<_>>();
    assert!(had.len() == 1 && had[0] != canary, "{had:?}");
    paced.is_well(&had[0], two);
    paced.after(10);
    assert_eq!(paced.have(two).len(), 2, "the others follow");
    paced.silent(&[]);
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn operators_are_taken_at_their_word() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 2}], "failureBudget": 1}"#);
    let two = paced.publish("c2", 3);
    let had: Vec<String> = paced.have(two).into_iter().map(str::to_owned).collect();
    paced.after(15);
    assert!(matches!(paced.state(), State::Failed(_)), "both are late");
    paced.order(Order::Pause).unwrap();
    paced.order(Order::Resume).unwrap();
    assert!(matches!(paced.state(), State::Failed(_)), "a pause forgives nobody");
    paced.order(Order::Abort).unwrap();
    paced.order(Order::Retry { cluster: None }).unwrap();
    assert_eq!((paced.state(), paced.rollout().failed.0.len()), (State::Running, 0), "they have their time again");
    // Who is left out takes no slot, and fails nothing.
    had.iter().for_each(|cluster| drop(paced.order(Order::Skip { cluster: cluster.clone() }).unwrap()));
    assert_eq!(paced.have(two).len(), 3);
    paced.after(14);
    assert_eq!(paced.state(), State::Running);
    let refused = paced.order(Order::Skip { cluster: "x".into() }).unwrap_err().to_string();
    assert!(refused.contains('x'), "{refused}");
}

#[test]
fn the_release_that_is_fled_is_not_what_was_before_it() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"take": 1}, {"approval": "required"}]}"#);
    let before = paced.hub.bundle("web").releases[0].release;
    let two = paced.publish("c2", 3);
    assert_eq!(paced.have(two).len(), 1);
    paced.order(Order::Abort).unwrap();
    // A cluster joins, so that the same release comes again.
    paced.hub.declare(&["a", "b", "c", "d"]);
    paced.hub.publish("c3", &[("web", two)]);
    assert_eq!(paced.hub.bundle("web").find_release(""), Ok(before));
}

#[test]
fn who_joins_during_a_way_back_gets_nothing_that_failed() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    paced.hub.declare(&["a", "b", "c", "d", "e"]);
    let bad = paced.hub.world.variant("ConfigMap", &names(3));
    paced.publish_each("c2", &[(bad, &["a", "b", "c", "d"])]);
    paced.after(15);
    assert!(paced.rollout().is_back && paced.have(bad) == ["d"], "it had nothing before");
    let fix = paced.hub.world.variant("ConfigMap", &names(4));
    paced.publish_each("c3", &[(fix, &["a", "b", "c", "d", "e"])]);
    assert_eq!(paced.have(bad), ["d"]);
    paced.are_well(first);
    paced.is_well("d", bad);
    assert_eq!((paced.have(fix).len(), paced.have(bad).len()), (5, 0));
}

#[test]
fn a_dark_site_that_fails_a_rollout_does_not_begin_it_again_and_again() {
    let policy = r#"{"waves": [{"take": 1}, {}], "offline": "fail", "onFailure": "rollback"}"#;
    let (mut paced, first) = Paced::new(policy);
    let (canary, others) = canary();
    paced.silent(&others[..1]);
    let two = paced.publish("c2", 3);
    paced.is_well(canary, two);
    paced.is_well(canary, first);
    paced.after(1);
    assert!(matches!(paced.state(), State::Aborted(_)), "{:?}", paced.rollout());
}

#[test]
fn two_bad_releases_are_both_remembered() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = paced.publish("c2", 3);
    paced.after(15);
    paced.are_well(first);
    let worse = paced.publish("c3", 4);
    assert_eq!(paced.have(worse).len(), 1);
    paced.after(15);
    paced.are_well(first);
    paced.hub.publish("c4", &[("web", bad)]);
    assert_eq!(paced.have(bad).len(), 0);
}

/// What it was given may be why it is not heard.
#[test]
fn a_silenced_canary_goes_back_once_it_is_there() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = paced.publish("c2", 3);
    let canary = paced.have(bad)[0].to_owned();
    paced.silent(&[&canary]);
    paced.after(15);
    assert_eq!(paced.have(bad), [canary.as_str()]);
    paced.silent(&[]);
    assert_eq!(paced.have(first).len(), 3);
    paced.is_well(&canary, first);
    assert_eq!(paced.have(bad).len(), 0);
}

#[test]
fn a_good_value_is_not_taken_for_a_bad_one_that_is_gone() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let (canary, others) = canary();
    paced.hub.publish("c2", &[("web", with(first, b"bad"))]);
    paced.after(15);
    paced.are_well(first);
    // The cluster in which it failed leaves, and the others get another value.
    paced.hub.declare(&others);
    paced.hub.act(Deed::RemoveCluster(canary.into())).unwrap();
    let good = with(first, b"good");
    paced.hub.publish("c3", &[("web", good)]);
    assert_eq!(paced.have(good).len(), 1);
}

/// What a new cluster says under an old name.
fn emptied(cluster: &str) -> Recounted {
    let gone = vec!["main/web".to_owned()];
    Recounted { cluster: cluster.into(), session: 0, generation: 0, held: Vec::new(), gone, is_last: true }
}

/// The others went back from what failed, which is given too; `d` is to keep it.
fn left_with_what_failed() -> (Paced, Pair) {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}], "onFailure": "rollback"}"#);
    paced.hub.declare(&["a", "b", "c", "d"]);
    let bad = paced.hub.world.variant("ConfigMap", &names(3));
    paced.publish_each("c2", &[(bad, &["a", "b", "c", "d"])]);
    paced.after(15);
    assert!(paced.rollout().is_back && paced.have(bad) == ["d"], "it had nothing before");
    (paced, bad)
}

#[test]
fn who_turns_out_to_have_something_else_than_what_failed_keeps_that() {
    let (mut paced, _) = left_with_what_failed();
    let other = paced.hub.world.variant("ConfigMap", &names(1));
    let held = Counted { bundle: "main/web".into(), run: Some(other), permit: Permit::default(), objects: None };
    paced.hub.waiting.push(Command::Recount(Recounted { held: vec![held], gone: Vec::new(), ..emptied("d") }));
    paced.hub.run();
    assert_eq!(paced.have(other), ["d"]);
}

#[test]
fn a_new_cluster_under_an_old_name_is_not_given_what_failed_there() {
    let (mut paced, bad) = left_with_what_failed();
    paced.hub.act(Deed::ReplaceCluster("d".into())).unwrap();
    let mut same = emptied("d");
    same.gone.clear();
    same.held.push(Counted { bundle: "main/web".into(), run: Some(bad), permit: Permit::default(), objects: None });
    paced.hub.waiting.push(Command::Recount(same));
    paced.hub.run();
    assert_eq!(paced.have(bad), ["d"], "it is the same cluster, and keeps it");
    assert!(paced.hub.bundle("web").removing.is_empty());
    paced.hub.act(Deed::ReplaceCluster("d".into())).unwrap();
    paced.hub.waiting.push(Command::Recount(emptied("d")));
    paced.hub.run();
    assert_eq!(paced.have(bad), Vec::<&str>::new());
}

#[test]
fn nobody_waits_for_the_cluster_before_to_go_back() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let release = paced.hub.bundle("web").releases[0].release;
    let bad = paced.publish("c2", 3);
    paced.order(Order::Abort).unwrap();
    paced.silent(&["a"]);
    paced.order(Order::RollBack { to: release }).unwrap();
    paced.order(Order::Unpin).unwrap();
    ["b", "c"].iter().for_each(|cluster| paced.is_well(cluster, first));
    assert!(paced.have(bad) == ["a"] && paced.hub.bundle("web").next.is_some(), "{:?}", paced.rollout());
    paced.hub.act(Deed::ReplaceCluster("a".into())).unwrap();
    paced.hub.waiting.push(Command::Recount(emptied("a")));
    paced.hub.run();
    assert!(paced.hub.bundle("web").next.is_none(), "{:?}", paced.rollout());
}

#[test]
fn who_falls_silent_after_it_let_go_is_seen_at_once() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 2}]}"#);
    let two = paced.hub.world.variant("ConfigMap", &names(3));
    paced.hub.publish_to("c2", &[("web", two)], &["a"]);
    paced.hub.approve("web", "r1");
    let cluster = paced.hub.bundle("web").removing.0.min().unwrap();
    let name = paced.hub.fleet.by_number(cluster).unwrap().0.to_owned();
    let generation = paced.hub.generation(&name);
    paced.hub.report(&name, "web", generation, None);
    assert_eq!(paced.state(), State::Running, "another one is not well yet");
    paced.silent(&[&name]);
    assert!(paced.rollout().late.contains_key(&cluster), "what was taken away may have been what it is heard by");
}

#[test]
fn what_failed_in_the_canary_does_not_reach_others_because_the_canary_gets_something_else() {
    let (mut paced, _) = Paced::new(CANARY);
    let bad = paced.publish("c2", 3);
    paced.after(15);
    let (canary, others) = canary();
    let fix = paced.hub.world.variant("ConfigMap", &names(4));
    paced.publish_each("c3", &[(fix, &[canary]), (bad, &others)]);
    paced.after(30);
    assert_eq!((paced.have(bad), matches!(paced.state(), State::Aborted(_))), (vec![canary], true));
    paced.order(Order::Retry { cluster: None }).unwrap();
    paced.is_well(canary, fix);
    paced.after(10);
    assert_eq!((paced.have(bad).len(), paced.have(fix)), (2, vec![canary]), "somebody wants it all the same");
}
