//! Each rule of a rollout, on a few clusters that a test makes well, broken or silent.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use proto_model::Digest;

use super::*;

const MINUTE: u64 = 60_000;
const NOBODY: [u32; 0] = [];

/// Some clusters, numbered from 0, and one rollout across them.
struct Field {
    rollout: Rollout,
    names: Vec<String>,
    labels: Vec<BTreeMap<String, String>>,
    off: RoaringBitmap,
    held: RoaringBitmap,
    left_alone: RoaringBitmap,
    suspended: RoaringBitmap,
    away: RoaringBitmap,
    silent: RoaringBitmap,
    unjoined: RoaringBitmap,
    well: RoaringBitmap,
    broken: RoaringBitmap,
    blocked: RoaringBitmap,
    shut: RoaringBitmap,
    now: u64,
    is_impaired: bool,
}

impl Field {
    /// Clusters by the value of their label `tier`, all of them off the goal.
    fn new(policy: &str, tiers: &[&str]) -> Self {
        let policy: RolloutPolicySpec = serde_json::from_str(policy).unwrap();
        let label = |tier: &&str| BTreeMap::from([("tier".to_owned(), (*tier).to_owned())]);
        let none = RoaringBitmap::new;
        Self {
            rollout: Rollout::new(1, Digest::of(b"goal"), Digest::default(), policy),
            names: (0..tiers.len()).map(|number| format!("c{number}")).collect(),
            labels: tiers.iter().map(label).collect(),
            off: (0..u32::try_from(tiers.len()).unwrap()).collect(),
            held: none(),
            left_alone: none(),
            suspended: none(),
            away: none(),
            silent: none(),
            unjoined: none(),
            well: none(),
            broken: none(),
            blocked: none(),
            shut: none(),
            now: 0,
            is_impaired: false,
        }
    }

    fn see<T>(&self, look: impl FnOnce(&Sight<'_>) -> T) -> T {
        let clusters = (0..).zip(self.names.iter().zip(&self.labels));
        let aside = &self.rollout.aside;
        let clusters = clusters.map(|(number, (name, labels))| Candidate {
            number,
            name,
            labels,
            is_aside: aside.contains(number),
        });
        let clusters: Vec<_> = clusters.collect();
        look(&Sight {
            places: &places(&self.rollout.policy, &clusters),
            off: &self.off,
            held: &self.held,
            left_alone: &(&self.left_alone | &self.suspended),
            suspended: &self.suspended,
            away: &(&self.away | &self.silent),
            silent: &self.silent,
            unjoined: &self.unjoined,
            well: &self.well,
            broken: &self.broken,
            blocked: &self.blocked,
            shut: &self.shut,
            now_millis: self.now,
            is_impaired: self.is_impaired,
        })
    }

    /// Looks after some minutes, and carries out what comes next: who was given the goal.
    fn after(&mut self, minutes: u64) -> Vec<u32> {
        self.now += minutes * MINUTE;
        let next = self.see(|sight| look(&self.rollout, sight));
        next.steps.iter().for_each(|step| self.rollout.take(step, self.now));
        self.rollout.give(&next.start, self.now);
        self.off -= &next.start;
        let again = self.see(|sight| look(&self.rollout, sight));
        assert_eq!((again.steps, again.start), (Vec::new(), RoaringBitmap::new()), "once is enough");
        next.start.iter().collect()
    }

    fn are_well(&mut self, clusters: impl IntoIterator<Item = u32>) {
        for cluster in clusters {
            self.well.insert(cluster);
            self.rollout.hear(cluster, true, self.now);
        }
    }

    fn is_ill(&mut self, cluster: u32) {
        self.well.remove(cluster);
        self.rollout.hear(cluster, false, self.now);
    }

    fn awaited(&self, wave: u32) -> Vec<u32> {
        self.see(|sight| awaited(&self.rollout, sight, &place(wave))).iter().collect()
    }

    fn why(&self, cluster: u32) -> Option<Wait> {
        self.see(|sight| why(&self.rollout, sight, cluster))
    }
}

fn place(wave: u32) -> Place {
    Place { wave, group: String::new() }
}

const TWO: &str = r#"{"waves": [
    {"selector": {"matchLabels": {"tier": "canary"}}, "soak": "10m"},
    {"selector": {}, "soak": "5m"}
]}"#;

#[test]
fn a_wave_begins_when_the_one_before_has_soaked() {
    let mut field = Field::new(TWO, &["canary", "edge", "edge"]);
    assert_eq!(field.after(0), [0]);
    assert_eq!(field.after(1), NOBODY, "not well yet");
    field.are_well([0]);
    let waits =
        Wait::Wave { place: place(1), at: Some(place(0)), soaks_until_millis: Some(11 * MINUTE), is_asked: false };
    assert_eq!(field.why(1), Some(waits));
    assert_eq!(field.see(|sight| look(&field.rollout, sight)).again_at_millis, Some(11 * MINUTE));
    assert_eq!(field.after(9), NOBODY);
    assert_eq!(field.after(1), [1, 2]);
    field.are_well([1, 2]);
    field.after(5);
    assert_eq!(field.rollout.state, State::Done);
}

#[test]
fn health_that_is_lost_starts_the_soak_anew() {
    let mut field = Field::new(TWO, &["canary", "edge"]);
    field.after(0);
    field.are_well([0]);
    field.after(9);
    // Between two looks.
    field.is_ill(0);
    field.are_well([0]);
    assert_eq!(field.after(9), NOBODY);
    assert_eq!(field.after(1), [1]);
}

#[test]
fn silence_is_no_health() {
    let mut field = Field::new(TWO, &["canary", "edge"]);
    field.after(0);
    field.are_well([0]);
    field.silent.insert(0);
    assert_eq!(field.after(2), NOBODY);
    assert_eq!(field.after(10), NOBODY, "what it said before it fell silent has not soaked");
    field.silent.clear();
    assert_eq!(field.after(1), NOBODY);
    assert_eq!(field.after(10), [1]);
}

#[test]
fn who_goes_dark_after_it_has_soaked_says_nothing() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}, "soak": "10m"}, {"maxConcurrent": 1, "soak": "10m"}],
        "deadline": "1h"}"#;
    let mut field = Field::new(policy, &["canary", "edge", "edge"]);
    field.after(0);
    field.are_well([0]);
    assert_eq!(field.after(10), [1]);
    field.are_well([1]);
    assert_eq!(field.after(1), [2]);
    // One whose wave has passed, and one of the wave under way.
    field.silent.insert(0);
    field.after(5);
    field.silent.insert(1);
    field.after(1);
    assert_eq!(field.rollout.late.keys().copied().collect::<Vec<_>>(), [1, 2]);
    field.silent.remove(1);
    field.after(1);
    field.after(12);
    field.silent.insert(1);
    field.after(1);
    assert_eq!(field.rollout.late.keys().copied().collect::<Vec<_>>(), [2]);
    field.are_well([2]);
    field.after(16);
    assert_eq!((&field.rollout.state, field.rollout.failed.is_empty()), (&State::Done, true));
}

#[test]
fn who_falls_silent_with_the_goal_keeps_its_slot_and_fails_in_time() {
    let policy = r#"{"waves": [{"maxConcurrent": 1}], "deadline": "15m"}"#;
    let mut field = Field::new(policy, &["edge", "edge", "edge"]);
    assert_eq!(field.after(0), [0]);
    field.silent.insert(0);
    assert_eq!(field.after(14), NOBODY);
    assert_eq!(field.why(1), Some(Wait::Slot { slots: 1 }));
    assert_eq!(field.after(1), NOBODY);
    assert_eq!(field.rollout.failed.0.iter().collect::<Vec<_>>(), [0]);
    assert_eq!(field.rollout.state, State::Failed(place(0)));
    assert_eq!(field.why(1), Some(Wait::Failed(place(0))));
}

#[test]
fn failures_within_the_budget_do_not_stop_it() {
    let policy = r#"{"waves": [{"maxConcurrent": 2}], "failureBudget": 1}"#;
    let mut field = Field::new(policy, &["edge"; 4]);
    assert_eq!(field.after(0), [0, 1]);
    field.broken.insert(0);
    assert_eq!(field.after(0), [2], "who failed takes no slot");
    field.broken.insert(2);
    assert_eq!(field.after(0), NOBODY, "the second is one too many");
    assert_eq!(field.rollout.state, State::Failed(place(0)));
}

#[test]
fn who_goes_on_whatever_fails_says_so() {
    let policy = r#"{"waves": [{"maxConcurrent": 1}], "onFailure": "continue"}"#;
    let mut field = Field::new(policy, &["edge"; 3]);
    field.after(0);
    field.broken.insert(0);
    assert_eq!(field.after(0), [1]);
    field.are_well([1]);
    assert_eq!(field.after(0), [2]);
    field.are_well([2]);
    field.after(0);
    assert_eq!((&field.rollout.state, field.rollout.failed.0.len()), (&State::Done, 1));
}

#[test]
fn sites_that_were_away_before_hold_nobody_up_and_follow_later() {
    let mut field = Field::new(TWO, &["canary", "canary", "edge", "edge"]);
    field.silent.insert(1);
    assert_eq!(field.after(0), [0]);
    assert_eq!((field.why(1), field.awaited(0)), (Some(Wait::Offline), Vec::new()));
    field.are_well([0]);
    assert_eq!(field.after(10), [2, 3]);
    field.silent.clear();
    assert_eq!(field.after(1), [1], "its wave has proved the goal");
    field.are_well([1, 2, 3]);
    field.after(5);
    assert_eq!(field.rollout.state, State::Done);
}

#[test]
fn a_goal_that_nobody_tried_waits_for_a_canary_that_is_away() {
    let mut field = Field::new(TWO, &["canary", "edge"]);
    field.silent.insert(0);
    assert_eq!(field.after(60), NOBODY);
    assert_eq!(field.awaited(0), [0]);
    field.silent.clear();
    assert_eq!(field.after(0), [0]);
}

#[test]
fn a_goal_that_nobody_tried_waits_for_a_canary_that_is_suspended() {
    for offline in ["skip", "wait", "fail"] {
        let mut field =
            Field::new(&TWO.replacen('{', &format!(r#"{{"offline": "{offline}","#), 1), &["canary", "edge"]);
        field.suspended.insert(0);
        assert_eq!((field.after(60), field.awaited(0)), (vec![], vec![0]), "{offline}");
        let mut without = Field { rollout: field.rollout.clone(), ..Field::new(TWO, &["canary", "edge"]) };
        without.suspended.insert(0);
        without.rollout.skipped.0.insert(0);
        assert_eq!(without.after(0), [1], "{offline}: somebody left it out");
        field.suspended.clear();
        assert_eq!(field.after(0), [0], "{offline}");
    }
}

#[test]
fn a_policy_can_wait_for_sites_that_are_away_or_count_them() {
    let mut field = Field::new(r#"{"waves": [{}], "offline": "wait"}"#, &["edge", "edge"]);
    field.silent.insert(0);
    assert_eq!(field.after(0), [1]);
    assert_eq!(field.awaited(0), [0]);
    field.are_well([1]);
    field.after(60);
    assert_eq!(field.rollout.state, State::Running);
    let mut field = Field::new(r#"{"waves": [{}], "offline": "fail"}"#, &["edge", "edge"]);
    field.silent.insert(0);
    assert_eq!(field.after(0), NOBODY);
    assert_eq!(field.rollout.state, State::Failed(place(0)));
}

#[test]
fn who_never_joined_holds_nobody_up_and_fails_nothing_whatever_the_policy_says() {
    for offline in ["skip", "wait", "fail"] {
        let policy = format!(r#"{{"waves": [{{}}], "offline": "{offline}"}}"#);
        let mut field = Field::new(&policy, &["edge", "edge"]);
        field.silent.insert(0);
        field.unjoined.insert(0);
        assert_eq!(field.after(0), [1], "{offline}");
        field.are_well([1]);
        field.after(1);
        assert_eq!(field.rollout.state, State::Done, "{offline}");
        (field.silent, field.unjoined) = (RoaringBitmap::new(), RoaringBitmap::new());
        assert_eq!(field.after(1), [0], "{offline}: it gets it once it is there");
    }
}

#[test]
fn a_wave_waits_for_the_word_that_it_asks_for() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}, {"approval": "required"}]}"#;
    let mut field = Field::new(policy, &["canary", "edge"]);
    field.after(0);
    field.are_well([0]);
    assert_eq!(field.after(0), NOBODY);
    assert_eq!(field.why(1), Some(Wait::Approval { wave: 1 }));
    field.rollout.approved.insert(1, Said::default());
    assert_eq!(field.after(0), [1]);
}

#[test]
fn nobody_gets_later_what_its_wave_was_never_asked_for() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}, {"approval": "required"}]}"#;
    let mut field = Field::new(policy, &["canary", "edge", "edge"]);
    (field.silent, field.unjoined) = ([1, 2].into_iter().collect(), [2].into_iter().collect());
    field.after(0);
    field.are_well([0]);
    field.after(60);
    assert_eq!(field.see(|sight| stand(&field.rollout, sight, &place(1))).0, Stand::Approval);
    (field.silent, field.unjoined) = (RoaringBitmap::new(), RoaringBitmap::new());
    assert_eq!(field.after(1), NOBODY);
    (field.silent, field.unjoined) = ([1, 2].into_iter().collect(), [2].into_iter().collect());
    field.rollout.approved.insert(1, Said::default());
    field.after(1);
    assert_eq!(field.rollout.state, State::Done, "with the word nobody is waited for");
    field.silent.clear();
    assert_eq!(field.after(1), [1, 2]);
}

#[test]
fn groups_go_one_after_another() {
    let policy = r#"{"waves": [{"groupBy": "tier", "soak": "5m"}]}"#;
    let mut field = Field::new(policy, &["north", "south", "north"]);
    assert_eq!(field.after(0), [0, 2]);
    field.are_well([0, 2]);
    assert_eq!(field.after(4), NOBODY);
    assert_eq!(field.after(1), [1]);
}

#[test]
fn a_few_are_chosen_by_name_and_stay_chosen() {
    let policy = r#"{"waves": [{"take": 1}, {"take": "10%"}, {}]}"#;
    let field = Field::new(policy, &["edge"; 20]);
    let sizes = |field: &Field| field.see(|sight| sight.places.values().map(RoaringBitmap::len).collect::<Vec<_>>());
    assert_eq!(sizes(&field), [1, 1, 18]);
    let first = field.see(|sight| sight.places.get(&place(0)).cloned());
    let again = Field::new(policy, &["edge"; 19]).see(|sight| sight.places.get(&place(0)).cloned());
    assert!(first == again || first.unwrap().contains(19));
}

#[test]
fn where_a_few_are_chosen_all_that_are_away_are_known_at_once() {
    let mut field = Field::new(r#"{"waves": [{"take": 1, "soak": "5m"}, {}]}"#, &["edge"; 20]);
    let first = field.see(|sight| sight.places[&place(0)].min().unwrap());
    field.silent = (0..20).filter(|number| number % 2 == first % 2).collect();
    let next = field.see(|sight| look(&field.rollout, sight));
    assert!(next.steps.contains(&Step::Aside(Bits(field.silent.clone()))), "{:?}", next.steps);
}

#[test]
fn nothing_new_begins_outside_a_window() {
    let policy = r#"{"waves": [{"windows": "cluster"}]}"#;
    let mut field = Field::new(policy, &["edge", "edge"]);
    field.shut.insert(0);
    assert_eq!(field.after(0), [1]);
    assert_eq!(field.why(0), Some(Wait::Window));
    field.shut = [1].into_iter().collect();
    assert_eq!(field.after(0), [0], "what was begun is ended");
}

#[test]
fn time_does_not_run_while_another_bundle_must_come_first() {
    let mut field = Field::new(r#"{"waves": [{}], "deadline": "15m"}"#, &["edge"]);
    field.blocked.insert(0);
    field.after(0);
    field.after(60);
    field.blocked.clear();
    field.after(1);
    field.after(14);
    assert_eq!(field.rollout.state, State::Running);
    field.after(1);
    assert_eq!(field.rollout.state, State::Failed(place(0)));
}

#[test]
fn what_the_guard_holds_keeps_its_wave_open_and_what_is_left_alone_does_not() {
    let mut field = Field::new(TWO, &["canary", "canary", "edge"]);
    (field.held, field.left_alone) = ([0].into_iter().collect(), [1].into_iter().collect());
    assert_eq!(field.after(60), NOBODY);
    field.held.clear();
    assert_eq!(field.after(0), [0]);
    field.are_well([0]);
    assert_eq!(field.after(10), [2]);
}

#[test]
fn an_impaired_hub_calls_nobody_silent_and_begins_nothing() {
    let mut field = Field::new(r#"{"waves": [{"maxConcurrent": 1}]}"#, &["edge", "edge"]);
    field.after(0);
    field.are_well([0]);
    (field.silent, field.is_impaired) = ((0..2).collect(), true);
    assert_eq!(field.after(60), NOBODY);
    assert!(field.rollout.failed.is_empty() && field.rollout.late.is_empty());
    (field.silent, field.is_impaired) = (RoaringBitmap::new(), false);
    assert_eq!(field.after(0), [1]);
}

#[test]
fn clusters_that_match_no_wave_come_last() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}]}"#;
    let mut field = Field::new(policy, &["edge", "canary"]);
    assert_eq!(field.after(0), [1]);
    field.are_well([1]);
    assert_eq!(field.after(0), [0]);
}

#[test]
fn whoever_changes_its_wave_soaks_with_the_new_one() {
    let mut field = Field::new(TWO, &["canary", "edge", "edge"]);
    assert_eq!(field.after(0), [0]);
    field.are_well([0]);
    assert_eq!(field.after(10), [1, 2]);
    field.are_well([1, 2]);
    field.after(4);
    field.labels[0].insert("tier".into(), "edge".into());
    field.after(1);
    assert_eq!(field.rollout.state, State::Running, "nobody says how long it has been well");
    field.after(5);
    assert_eq!(field.rollout.state, State::Done);
}
