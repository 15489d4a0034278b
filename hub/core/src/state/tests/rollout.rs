//! Bundles with a rollout policy: what moves when, through publishes, reports and time.

use proto_model::variant::Until;

use super::*;
use crate::state::command::Order;
use crate::state::rollout::State;

const MINUTE: u64 = 60_000;

/// One cluster first, then the others after ten minutes.
pub(super) const CANARY: &str = r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#;

/// Three clusters that run `web`, and the time.
pub(super) struct Paced {
    pub(super) hub: Hub,
    mono: u64,
}

impl Paced {
    pub(super) fn new(policy: &str) -> (Self, Pair) {
        let mut hub = Hub::new(&["a", "b", "c"]);
        let first = hub.world.variant("ConfigMap", &names(2));
        hub.publish("c1", &[("web", first)]);
        hub.policy = Some(Arc::new(serde_json::from_str(policy).unwrap()));
        let mut paced = Self::over(hub);
        paced.after(0);
        ["a", "b", "c"].iter().for_each(|cluster| paced.is_well(cluster, first));
        (paced, first)
    }

    pub(super) fn over(hub: Hub) -> Self {
        Self { hub, mono: 0 }
    }

    pub(super) fn after(&mut self, minutes: u64) {
        self.mono += minutes * MINUTE;
        let _ = self.hub.waiting.mind_clocks(&self.hub.fleet, self.hub.now, self.mono);
        self.hub.run();
    }

    /// These clusters are not heard, and the others are.
    pub(super) fn silent(&mut self, clusters: &[&str]) {
        let numbers = clusters.iter().filter_map(|name| self.hub.fleet.clusters.get(*name));
        let silent: roaring::RoaringBitmap = numbers.map(|known| known.number).collect();
        let heard = crate::planner::Heard { away: silent.clone(), silent, ..Default::default() };
        self.hub.waiting.look_around(&self.hub.fleet, heard, Arc::default(), Some(0));
        self.after(0);
    }

    /// Clusters that are assigned a pair.
    pub(super) fn have(&self, pair: Pair) -> Vec<&str> {
        let bundle = self.hub.bundle("web");
        let has = |(_, known): &(&String, &Cluster)| self.hub.fleet.assigned(&bundle, known.number) == Some(pair);
        self.hub.fleet.clusters.iter().filter(has).map(|(name, _)| name.as_str()).collect()
    }

    pub(super) fn is_well(&mut self, cluster: &str, pair: Pair) {
        let generation = self.hub.generation(cluster);
        self.hub.report(cluster, "web", generation, Some(pair));
    }

    pub(super) fn publish(&mut self, commit: &str, names: usize) -> Pair {
        let pair = self.hub.world.variant("ConfigMap", &super::names(names));
        self.hub.publish(commit, &[("web", pair)]);
        pair
    }

    pub(super) fn rollout(&self) -> crate::state::rollout::Rollout {
        (**self.hub.bundle("web").rollout.as_ref().unwrap()).clone()
    }
}

#[test]
fn a_commit_reaches_one_cluster_and_the_others_after_its_soak() {
    let (mut paced, _) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let first: Vec<String> = paced.have(two).into_iter().map(str::to_owned).collect();
    assert_eq!(first.len(), 1);
    paced.after(1);
    paced.is_well(&first[0], two);
    paced.after(9);
    assert_eq!(paced.have(two).len(), 1);
    paced.after(1);
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn a_fix_takes_the_place_of_what_fails_in_the_first_wave() {
    let (mut paced, _) = Paced::new(CANARY);
    let bad = paced.publish("c2", 3);
    paced.after(15);
    assert!(matches!(paced.rollout().state, State::Failed(_)));
    assert_eq!(paced.have(bad).len(), 1);
    let fix = paced.publish("c3", 4);
    assert_eq!((paced.have(fix).len(), paced.have(bad).len()), (1, 0));
    assert_eq!(paced.rollout().number, 2);
}

#[test]
fn a_commit_in_the_middle_waits_for_the_end() {
    let policy = r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#;
    let (mut paced, _) = Paced::new(policy);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.is_well(&first, two);
    assert_eq!(paced.have(two).len(), 2, "the second wave has begun");
    let three = paced.publish("c3", 4);
    assert_eq!(paced.have(three), Vec::<&str>::new());
    let newest = paced.publish("c4", 5);
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, two);
    }
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, two);
    }
    assert_eq!((paced.have(newest).len(), paced.have(three).len(), paced.have(two).len()), (1, 0, 2));
    let revision = paced.hub.fleet.revision;
    paced.publish("c4", 5);
    assert_eq!(paced.hub.fleet.revision, revision, "it is wanted already");
}

#[test]
fn a_new_leader_counts_no_time_without_a_leader() {
    let (mut paced, _) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.is_well(&first, two);
    paced.after(6);
    paced.hub.waiting = Waiting::new();
    paced.after(60);
    paced.after(3);
    assert_eq!(paced.have(two).len(), 1);
    paced.after(10);
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn a_new_leader_goes_on_with_a_soak() {
    let (mut paced, _) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.is_well(&first, two);
    for _ in 0..9 {
        paced.after(1);
    }
    paced.hub.waiting = Waiting::new();
    paced.after(60);
    paced.after(1);
    assert_eq!(paced.have(two).len(), 3, "nothing else happened meanwhile, and the time counts");
}

impl Paced {
    pub(super) fn order(&mut self, order: Order) -> Result<String, Refused> {
        let goal = self.hub.fleet.subject(&self.hub.bundle("web"), &order);
        let request = format!("request-{}", self.hub.fleet.revision);
        let deed = Deed::Rollout { bundle: "main/web".into(), goal, order };
        let act = Act { request, who: "ann".into(), why: "it hurts".into(), deed };
        assert!(self.hub.waiting.operate(act));
        let next = self.hub.waiting.next(&self.hub.fleet, &self.hub.world, &Guard::default(), self.hub.now).unwrap();
        let answers = self.hub.fleet.apply(&next.entry)?;
        self.hub.run();
        match &answers[..] {
            [.., Answer::Operator { message, .. }] => Ok(message.clone()),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn somebody_stops_it_for_a_while() {
    let (mut paced, _) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.order(Order::Pause).unwrap();
    paced.is_well(&first, two);
    paced.after(60);
    assert_eq!(paced.have(two).len(), 1);
    paced.order(Order::Resume).unwrap();
    paced.after(0);
    assert_eq!(paced.have(two).len(), 3);
    let told = paced.hub.fleet.audit.iter().map(|line| (&*line.what, &*line.why)).next_back();
    assert_eq!(told, Some(("resumed the rollout of main/web: number 1, release 019bdd38a00b, wave 1", "it hurts")));
}

#[test]
fn what_was_aborted_does_not_come_back_by_itself() {
    let (mut paced, _) = Paced::new(CANARY);
    let bad = paced.publish("c2", 3);
    paced.order(Order::Abort).unwrap();
    let good = paced.publish("c3", 4);
    assert_eq!(paced.have(good).len(), 1, "something else begins");
    paced.publish("c4", 3);
    assert_eq!(paced.have(bad), Vec::<&str>::new());
    assert!(matches!(paced.rollout().state, State::Aborted(_)));
    paced.order(Order::Retry { cluster: None }).unwrap();
    assert_eq!(paced.have(bad).len(), 1);
}

#[test]
fn a_failure_is_forgiven_or_waited_for_anew() {
    let (mut paced, _) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.after(15);
    paced.order(Order::Retry { cluster: Some(first.clone()) }).unwrap();
    assert_eq!(paced.rollout().state, State::Running);
    paced.after(15);
    assert!(matches!(paced.rollout().state, State::Failed(_)));
    paced.order(Order::Resume).unwrap();
    paced.after(10);
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn a_newer_commit_need_not_wait_for_the_end() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.is_well(&first, two);
    assert!(paced.order(Order::Supersede).is_err(), "nothing waits");
    let three = paced.publish("c3", 4);
    assert_eq!(paced.have(three).len(), 0);
    paced.order(Order::Supersede).unwrap();
    assert_eq!(paced.have(three).len(), 1);
}

#[test]
fn haste_lifts_the_soak() {
    let (mut paced, _) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.is_well(&first, two);
    assert_eq!(paced.have(two).len(), 1);
    paced.order(Order::Expedite).unwrap();
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn what_fails_goes_back_where_the_policy_says_so() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"take": 1}, {}], "onFailure": "rollback"}"#);
    let bad = paced.publish("c2", 3);
    let canary = paced.have(bad)[0].to_owned();
    paced.is_well(&canary, bad);
    assert_eq!(paced.have(bad).len(), 3);
    paced.after(15);
    assert_eq!(paced.have(bad), [&*canary], "those that got it last go back first");
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, first);
    }
    assert_eq!(paced.have(first).len(), 3);
    paced.is_well(&canary, first);
    paced.after(60);
    assert_eq!(paced.have(first).len(), 3, "it is not tried again");
    assert!(matches!(paced.rollout().state, State::Aborted(_)));
    let fix = paced.publish("c3", 4);
    assert_eq!(paced.have(fix).len(), 1);
}

#[test]
fn what_was_rolled_back_stays_back_until_somebody_says_so() {
    let (mut paced, _) = Paced::new(CANARY);
    paced.hub.policy = Some(Arc::new(serde_json::from_str(r#"{"waves": [{"maxConcurrent": 9}]}"#).unwrap()));
    let two = paced.publish("c2", 3);
    let three = paced.publish("c3", 4);
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, three);
    }
    let kept = |hub: &Hub| hub.bundle("web").releases.iter().find(|one| one.commit == "c2").map(|one| one.release);
    let release = kept(&paced.hub).unwrap();
    let said = paced.order(Order::RollBack { to: release }).unwrap();
    assert!(said.contains("of commit c2"), "{said}");
    assert_eq!(paced.have(two).len(), 3);
    let four = paced.publish("c4", 5);
    for cluster in ["a", "b", "c"] {
        paced.is_well(cluster, two);
    }
    paced.after(60);
    assert_eq!((paced.have(two).len(), paced.have(four).len()), (3, 0));
    paced.order(Order::Unpin).unwrap();
    assert_eq!(paced.have(four).len(), 3);
}

/// Whether there are values for all that a release uses was looked at before, and nobody looks again.
#[test]
fn going_back_is_about_the_very_variables_that_were_looked_at() {
    let (mut paced, first) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let release = paced.hub.bundle("web").releases[0].release;
    // The third takes the place of the second before that has proved itself.
    paced.publish("c2", 3);
    let three = Pair { variables: Digest::of(b"none"), ..paced.hub.world.variant("ConfigMap", &names(4)) };
    paced.hub.publish("c3", &[("web", three)]);
    let order = Order::RollBack { to: release };
    let seen = |hub: &Hub| {
        let bundle = hub.bundle("web");
        let pairs = hub.fleet.as_of(&bundle, bundle.kept(&release).unwrap());
        (pairs[0].1, hub.fleet.subject(&bundle, &order))
    };
    let (had, shown) = seen(&paced.hub);
    assert_eq!(had, first);
    ["a", "b", "c"].iter().for_each(|cluster| paced.is_well(cluster, three));
    let four = Pair { variables: Digest::of(b"later"), ..paced.hub.world.variant("ConfigMap", &names(5)) };
    paced.hub.publish("c4", &[("web", four)]);
    let (would_have, about) = seen(&paced.hub);
    assert_eq!(would_have, Pair { variables: four.variables, ..first }, "nobody remembers what they had");
    assert_ne!(about, shown);
}

/// Those that follow one by one are not kept waiting for ever by the first that does not get well.
#[test]
fn who_follows_later_fails_in_time_as_well() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 1}], "deadline": "15m"}"#);
    paced.silent(&["b", "c"]);
    let two = paced.publish("c2", 3);
    let first = paced.have(two)[0].to_owned();
    paced.is_well(&first, two);
    assert_eq!((paced.rollout().state, paced.have(two).len()), (State::Done, 1), "the others are away");
    paced.silent(&[]);
    assert_eq!(paced.have(two).len(), 2);
    paced.after(14);
    assert_eq!(paced.have(two).len(), 2);
    paced.after(1);
    assert_eq!(paced.have(two).len(), 3);
}

#[test]
fn time_runs_once_what_must_come_first_is_there() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}], "deadline": "15m"}"#);
    let (web, db) = (paced.hub.world.variant("ConfigMap", &names(3)), paced.hub.world.variant("Secret", &names(1)));
    let first = Dependency { bundle: "main/db".into(), until: Until::Installed };
    paced.hub.world.1.insert(web.variant, vec![first]);
    paced.hub.publish("c2", &[("web", web), ("db", db)]);
    paced.after(14);
    assert_eq!(paced.rollout().waiting.0.len(), 3);
    for cluster in ["a", "b", "c"] {
        let generation = paced.hub.generation(cluster);
        paced.hub.report(cluster, "db", generation, Some(db));
    }
    assert!(paced.rollout().waiting.is_empty());
    paced.after(14);
    assert_eq!(paced.rollout().state, State::Running);
    paced.after(1);
    assert!(matches!(paced.rollout().state, State::Failed(_)));
}

#[test]
fn a_cluster_that_joins_while_something_is_tried_gets_what_has_proved_itself() {
    let (mut paced, first) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    assert_eq!(paced.have(two).len(), 1);
    paced.hub.declare(&["a", "b", "c", "d"]);
    paced.publish("c2", 3);
    assert!(paced.have(first).contains(&"d"), "{:?}", paced.have(first));
    assert_eq!((paced.have(first).len(), paced.have(two).len()), (3, 1), "nothing else moves for that");
}

#[test]
fn a_site_that_comes_back_gets_what_has_proved_itself_and_not_what_is_tried() {
    let (mut paced, first) = Paced::new(CANARY);
    let two = paced.publish("c2", 3);
    let canary = paced.have(two)[0].to_owned();
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|one| *one != canary).collect();
    paced.silent(&others[..1]);
    for cluster in [&canary, others[1]] {
        paced.is_well(cluster, two);
        paced.after(10);
    }
    assert_eq!((paced.rollout().state.clone(), paced.have(first)), (State::Done, vec![others[0]]));
    let three = paced.publish("c3", 4);
    assert_eq!(paced.have(three), [canary.as_str()]);
    paced.silent(&[]);
    assert_eq!((paced.have(first).len(), paced.have(two).len(), paced.have(three).len()), (0, 2, 1));
    // What would delete something waits for its turn.
    assert!(paced.hub.bundle("web").missed.is_empty());
}

#[test]
fn a_site_that_comes_back_loses_nothing_before_its_turn() {
    let (mut paced, first) = Paced::new(CANARY);
    let less = paced.publish("c2", 1);
    let canary = paced.have(less)[0].to_owned();
    let others: Vec<&str> = ["a", "b", "c"].into_iter().filter(|one| *one != canary).collect();
    paced.silent(&others[..1]);
    for cluster in [&canary, others[1]] {
        paced.is_well(cluster, less);
        paced.after(10);
    }
    paced.publish("c3", 4);
    paced.silent(&[]);
    assert_eq!(paced.have(first), [others[0]]);
}

#[test]
fn an_operator_who_knows_better_ends_the_doubt_about_the_hub() {
    let (mut paced, _) = Paced::new(CANARY);
    let in_doubt = |paced: &mut Paced| {
        let heard = crate::planner::Heard { is_impaired: true, ..crate::planner::Heard::default() };
        paced.hub.waiting.look_around(&paced.hub.fleet, heard, Arc::default(), Some(0));
        paced.after(1);
    };
    in_doubt(&mut paced);
    let two = paced.publish("c2", 3);
    in_doubt(&mut paced);
    assert_eq!(paced.have(two).len(), 0);
    let said = paced.order(Order::Resume).unwrap();
    assert!(said.contains("for 10 minutes silence counts for what it is"), "{said}");
    in_doubt(&mut paced);
    assert_eq!(paced.have(two).len(), 1);
}

#[test]
fn after_a_recovery_every_soak_and_deadline_begins_anew() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 2, "soak": "10m"}, {}]}"#);
    let two = paced.publish("c2", 3);
    let [well, late] =
        <[String; 2]>::try_from(paced.have(two).into_iter().map(str::to_owned).collect::<Vec<_>>()).unwrap();
    paced.is_well(&well, two);
    paced.after(8);
    paced.hub.fleet = paced.hub.fleet.clone().recovered(paced.hub.now + 1);
    // Something that says how much time has gone by.
    paced.order(Order::Approve { wave: 1 }).unwrap();
    paced.after(8);
    paced.hub.act(Deed::ResumeHub).unwrap();
    let (clock, rollout) = (paced.hub.fleet.clock_millis, paced.rollout());
    let late = rollout.late.get(&paced.hub.fleet.clusters[&late].number).copied();
    assert!(clock > 0 && (rollout.well_since, late) == (clock, Some(clock)), "{rollout:?}");
}

#[test]
fn who_was_silent_and_is_wanted_no_more_is_heard_all_the_same() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    paced.hub.declare(&["a", "b", "c", "d"]);
    paced.silent(&["d"]);
    let two = paced.publish("c2", 3);
    assert_eq!(paced.rollout().aside.0.len(), 1);
    paced.hub.publish_to("c3", &[("web", two)], &["a", "b", "c"]);
    paced.silent(&[]);
    let Hub { fleet, waiting, world, .. } = &paced.hub;
    let (mut nothing, guard) = (crate::planner::Survey::default(), Guard::default());
    let all = crate::planner::plan(&mut nothing, fleet, world, &guard, waiting.around(), fleet.bundles.keys());
    assert_eq!((all.groups, paced.rollout().aside.0.len()), (Vec::new(), 0));
}

#[test]
fn who_was_set_aside_and_says_after_a_recovery_that_it_has_its_goal_is_back() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"maxConcurrent": 9}]}"#);
    let two = paced.publish("c2", 3);
    ["a", "b", "c"].iter().for_each(|cluster| paced.is_well(cluster, two));
    assert_eq!(paced.rollout().state, State::Done);
    let bundle = Arc::make_mut(&mut paced.hub.fleet.bundles["main/web"]);
    Arc::make_mut(bundle.rollout.as_mut().unwrap()).aside.0.insert(0);
    paced.hub.waiting.plan_all();
    paced.after(0);
    assert!(paced.rollout().aside.is_empty());
}

#[test]
fn a_wave_ends_with_its_soak_however_long_the_next_one_waits_for_a_word() {
    let (mut paced, _) = Paced::new(r#"{"waves": [{"take": 1, "soak": "10m"}, {"approval": "required"}]}"#);
    let two = paced.publish("c2", 3);
    let canary = paced.have(two)[0].to_owned();
    paced.is_well(&canary, two);
    paced.hub.now += 10 * MINUTE;
    paced.after(10);
    let soaked = paced.hub.fleet.at_unix_millis;
    paced.hub.now += 60 * MINUTE;
    paced.order(Order::Approve { wave: 1 }).unwrap();
    let past = paced.hub.fleet.past(&paced.hub.bundle("web"), &paced.rollout(), 0);
    let [canary, rest] = &past.waves[..] else { panic!("{past:?}") };
    assert!(canary.began_unix_millis < soaked && rest.began_unix_millis >= soaked + 60 * MINUTE, "{past:?}");
    assert_eq!((canary.ended_unix_millis, rest.ended_unix_millis), (soaked, 0));
}
