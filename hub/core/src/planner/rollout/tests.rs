//! Tests of each rollout rule, on a few clusters whose health and connectivity the test controls.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use proto_model::Digest;

use super::*;

const MINUTE: u64 = 60_000;
const NONE: [u32; 0] = [];

/// Some clusters, numbered from 0, and one rollout across them.
struct Fixture {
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

impl Fixture {
    /// One off-goal cluster for each `tier` label value.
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

    fn see<T>(&self, evaluation: impl FnOnce(&Sight<'_>) -> T) -> T {
        let clusters = (0..).zip(self.names.iter().zip(&self.labels));
        let deferred = &self.rollout.aside;
        let clusters = clusters.map(|(number, (name, labels))| Candidate {
            number,
            name,
            labels,
            is_aside: deferred.contains(number),
        });
        let clusters: Vec<_> = clusters.collect();
        evaluation(&Sight {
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

    /// Advances time, evaluates the rollout and applies the result. Returns the clusters that were assigned the goal.
    fn after(&mut self, minutes: u64) -> Vec<u32> {
        self.now += minutes * MINUTE;
        let next = self.see(|inputs| look(&self.rollout, inputs));
        next.steps.iter().for_each(|step| self.rollout.take(step, self.now));
        self.rollout.give(&next.start, self.now);
        self.off -= &next.start;
        let again = self.see(|inputs| look(&self.rollout, inputs));
        assert_eq!(
            (again.steps, again.start),
            (Vec::new(), RoaringBitmap::new()),
            "the evaluation must reach a fixed point"
        );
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
        self.see(|inputs| awaited(&self.rollout, inputs, &place(wave))).iter().collect()
    }

    fn why(&self, cluster: u32) -> Option<Wait> {
        self.see(|inputs| why(&self.rollout, inputs, cluster))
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
fn wave_starts_after_the_previous_soak() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge", "edge"]);
    assert_eq!(fixture.after(0), [0]);
    assert_eq!(fixture.after(1), NONE, "not healthy yet");
    fixture.are_well([0]);
    let waits =
        Wait::Wave { place: place(1), at: Some(place(0)), soaks_until_millis: Some(11 * MINUTE), is_asked: false };
    assert_eq!(fixture.why(1), Some(waits));
    assert_eq!(fixture.see(|inputs| look(&fixture.rollout, inputs)).again_at_millis, Some(11 * MINUTE));
    assert_eq!(fixture.after(9), NONE);
    assert_eq!(fixture.after(1), [1, 2]);
    fixture.are_well([1, 2]);
    fixture.after(5);
    assert_eq!(fixture.rollout.state, State::Done);
}

#[test]
fn lost_health_restarts_the_soak() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge"]);
    fixture.after(0);
    fixture.are_well([0]);
    fixture.after(9);
    // Health flaps between two evaluations.
    fixture.is_ill(0);
    fixture.are_well([0]);
    assert_eq!(fixture.after(9), NONE);
    assert_eq!(fixture.after(1), [1]);
}

#[test]
fn offline_cluster_is_not_healthy() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge"]);
    fixture.after(0);
    fixture.are_well([0]);
    fixture.silent.insert(0);
    assert_eq!(fixture.after(2), NONE);
    assert_eq!(fixture.after(10), NONE, "the canary went offline before its soak ended");
    fixture.silent.clear();
    assert_eq!(fixture.after(1), NONE);
    assert_eq!(fixture.after(10), [1]);
}

#[test]
fn going_offline_after_the_soak_is_not_a_failure() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}, "soak": "10m"}, {"maxConcurrent": 1, "soak": "10m"}],
        "deadline": "1h"}"#;
    let mut fixture = Fixture::new(policy, &["canary", "edge", "edge"]);
    fixture.after(0);
    fixture.are_well([0]);
    assert_eq!(fixture.after(10), [1]);
    fixture.are_well([1]);
    assert_eq!(fixture.after(1), [2]);
    // One cluster of a passed wave, then one of the current wave.
    fixture.silent.insert(0);
    fixture.after(5);
    fixture.silent.insert(1);
    fixture.after(1);
    assert_eq!(fixture.rollout.late.keys().copied().collect::<Vec<_>>(), [1, 2]);
    fixture.silent.remove(1);
    fixture.after(1);
    fixture.after(12);
    fixture.silent.insert(1);
    fixture.after(1);
    assert_eq!(fixture.rollout.late.keys().copied().collect::<Vec<_>>(), [2]);
    fixture.are_well([2]);
    fixture.after(16);
    assert_eq!((&fixture.rollout.state, fixture.rollout.failed.is_empty()), (&State::Done, true));
}

#[test]
fn updated_cluster_that_goes_offline_keeps_its_slot_until_the_deadline() {
    let policy = r#"{"waves": [{"maxConcurrent": 1}], "deadline": "15m"}"#;
    let mut fixture = Fixture::new(policy, &["edge", "edge", "edge"]);
    assert_eq!(fixture.after(0), [0]);
    fixture.silent.insert(0);
    assert_eq!(fixture.after(14), NONE);
    assert_eq!(fixture.why(1), Some(Wait::Slot { slots: 1 }));
    assert_eq!(fixture.after(1), NONE);
    assert_eq!(fixture.rollout.failed.0.iter().collect::<Vec<_>>(), [0]);
    assert_eq!(fixture.rollout.state, State::Failed(place(0)));
    assert_eq!(fixture.why(1), Some(Wait::Failed(place(0))));
}

#[test]
fn failures_within_the_budget_do_not_stop_the_rollout() {
    let policy = r#"{"waves": [{"maxConcurrent": 2}], "failureBudget": 1}"#;
    let mut fixture = Fixture::new(policy, &["edge"; 4]);
    assert_eq!(fixture.after(0), [0, 1]);
    fixture.broken.insert(0);
    assert_eq!(fixture.after(0), [2], "a failed cluster takes no slot");
    fixture.broken.insert(2);
    assert_eq!(fixture.after(0), NONE, "the second is one too many");
    assert_eq!(fixture.rollout.state, State::Failed(place(0)));
}

#[test]
fn on_failure_continue_finishes_and_records_failures() {
    let policy = r#"{"waves": [{"maxConcurrent": 1}], "onFailure": "continue"}"#;
    let mut fixture = Fixture::new(policy, &["edge"; 3]);
    fixture.after(0);
    fixture.broken.insert(0);
    assert_eq!(fixture.after(0), [1]);
    fixture.are_well([1]);
    assert_eq!(fixture.after(0), [2]);
    fixture.are_well([2]);
    fixture.after(0);
    assert_eq!((&fixture.rollout.state, fixture.rollout.failed.0.len()), (&State::Done, 1));
}

#[test]
fn offline_clusters_are_deferred_and_catch_up() {
    let mut fixture = Fixture::new(TWO, &["canary", "canary", "edge", "edge"]);
    fixture.silent.insert(1);
    assert_eq!(fixture.after(0), [0]);
    assert_eq!((fixture.why(1), fixture.awaited(0)), (Some(Wait::Offline), Vec::new()));
    fixture.are_well([0]);
    assert_eq!(fixture.after(10), [2, 3]);
    fixture.silent.clear();
    assert_eq!(fixture.after(1), [1], "its wave has passed");
    fixture.are_well([1, 2, 3]);
    fixture.after(5);
    assert_eq!(fixture.rollout.state, State::Done);
}

#[test]
fn untried_goal_waits_for_an_offline_canary() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge"]);
    fixture.silent.insert(0);
    assert_eq!(fixture.after(60), NONE);
    assert_eq!(fixture.awaited(0), [0]);
    fixture.silent.clear();
    assert_eq!(fixture.after(0), [0]);
}

#[test]
fn untried_goal_waits_for_a_suspended_canary() {
    for offline in ["skip", "wait", "fail"] {
        let mut fixture =
            Fixture::new(&TWO.replacen('{', &format!(r#"{{"offline": "{offline}","#), 1), &["canary", "edge"]);
        fixture.suspended.insert(0);
        assert_eq!((fixture.after(60), fixture.awaited(0)), (vec![], vec![0]), "{offline}");
        let mut without = Fixture { rollout: fixture.rollout.clone(), ..Fixture::new(TWO, &["canary", "edge"]) };
        without.suspended.insert(0);
        without.rollout.skipped.0.insert(0);
        assert_eq!(without.after(0), [1], "{offline}: the canary was skipped");
        fixture.suspended.clear();
        assert_eq!(fixture.after(0), [0], "{offline}");
    }
}

#[test]
fn offline_policy_can_wait_or_fail() {
    let mut fixture = Fixture::new(r#"{"waves": [{}], "offline": "wait"}"#, &["edge", "edge"]);
    fixture.silent.insert(0);
    assert_eq!(fixture.after(0), [1]);
    assert_eq!(fixture.awaited(0), [0]);
    fixture.are_well([1]);
    fixture.after(60);
    assert_eq!(fixture.rollout.state, State::Running);
    let mut fixture = Fixture::new(r#"{"waves": [{}], "offline": "fail"}"#, &["edge", "edge"]);
    fixture.silent.insert(0);
    assert_eq!(fixture.after(0), NONE);
    assert_eq!(fixture.rollout.state, State::Failed(place(0)));
}

#[test]
fn unenrolled_cluster_neither_blocks_nor_fails() {
    for offline in ["skip", "wait", "fail"] {
        let policy = format!(r#"{{"waves": [{{}}], "offline": "{offline}"}}"#);
        let mut fixture = Fixture::new(&policy, &["edge", "edge"]);
        fixture.silent.insert(0);
        fixture.unjoined.insert(0);
        assert_eq!(fixture.after(0), [1], "{offline}");
        fixture.are_well([1]);
        fixture.after(1);
        assert_eq!(fixture.rollout.state, State::Done, "{offline}");
        (fixture.silent, fixture.unjoined) = (RoaringBitmap::new(), RoaringBitmap::new());
        assert_eq!(fixture.after(1), [0], "{offline}: the cluster is updated once it enrolls");
    }
}

#[test]
fn wave_waits_for_required_approval() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}, {"approval": "required"}]}"#;
    let mut fixture = Fixture::new(policy, &["canary", "edge"]);
    fixture.after(0);
    fixture.are_well([0]);
    assert_eq!(fixture.after(0), NONE);
    assert_eq!(fixture.why(1), Some(Wait::Approval { wave: 1 }));
    fixture.rollout.approved.insert(1, Said::default());
    assert_eq!(fixture.after(0), [1]);
}

#[test]
fn wave_of_offline_clusters_still_needs_approval() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}, {"approval": "required"}]}"#;
    let mut fixture = Fixture::new(policy, &["canary", "edge", "edge"]);
    (fixture.silent, fixture.unjoined) = ([1, 2].into_iter().collect(), [2].into_iter().collect());
    fixture.after(0);
    fixture.are_well([0]);
    fixture.after(60);
    assert_eq!(fixture.see(|inputs| stand(&fixture.rollout, inputs, &place(1))).0, Stand::Approval);
    (fixture.silent, fixture.unjoined) = (RoaringBitmap::new(), RoaringBitmap::new());
    assert_eq!(fixture.after(1), NONE);
    (fixture.silent, fixture.unjoined) = ([1, 2].into_iter().collect(), [2].into_iter().collect());
    fixture.rollout.approved.insert(1, Said::default());
    fixture.after(1);
    assert_eq!(fixture.rollout.state, State::Done, "after the approval, offline clusters are not waited for");
    fixture.silent.clear();
    assert_eq!(fixture.after(1), [1, 2]);
}

#[test]
fn groups_run_in_sequence() {
    let policy = r#"{"waves": [{"groupBy": "tier", "soak": "5m"}]}"#;
    let mut fixture = Fixture::new(policy, &["north", "south", "north"]);
    assert_eq!(fixture.after(0), [0, 2]);
    fixture.are_well([0, 2]);
    assert_eq!(fixture.after(4), NONE);
    assert_eq!(fixture.after(1), [1]);
}

#[test]
fn take_selects_stable_clusters_by_name() {
    let policy = r#"{"waves": [{"take": 1}, {"take": "10%"}, {}]}"#;
    let fixture = Fixture::new(policy, &["edge"; 20]);
    let sizes =
        |fixture: &Fixture| fixture.see(|inputs| inputs.places.values().map(RoaringBitmap::len).collect::<Vec<_>>());
    assert_eq!(sizes(&fixture), [1, 1, 18]);
    let first = fixture.see(|inputs| inputs.places.get(&place(0)).cloned());
    let again = Fixture::new(policy, &["edge"; 19]).see(|inputs| inputs.places.get(&place(0)).cloned());
    assert!(first == again || first.unwrap().contains(19));
}

#[test]
fn take_defers_all_offline_clusters_in_one_step() {
    let mut fixture = Fixture::new(r#"{"waves": [{"take": 1, "soak": "5m"}, {}]}"#, &["edge"; 20]);
    let first = fixture.see(|inputs| inputs.places[&place(0)].min().unwrap());
    fixture.silent = (0..20).filter(|number| number % 2 == first % 2).collect();
    let next = fixture.see(|inputs| look(&fixture.rollout, inputs));
    assert!(next.steps.contains(&Step::Aside(Bits(fixture.silent.clone()))), "{:?}", next.steps);
}

#[test]
fn no_update_starts_outside_a_window() {
    let policy = r#"{"waves": [{"windows": "cluster"}]}"#;
    let mut fixture = Fixture::new(policy, &["edge", "edge"]);
    fixture.shut.insert(0);
    assert_eq!(fixture.after(0), [1]);
    assert_eq!(fixture.why(0), Some(Wait::Window));
    fixture.shut = [1].into_iter().collect();
    assert_eq!(fixture.after(0), [0], "a started update continues outside its window");
}

#[test]
fn deadline_does_not_run_while_a_dependency_blocks() {
    let mut fixture = Fixture::new(r#"{"waves": [{}], "deadline": "15m"}"#, &["edge"]);
    fixture.blocked.insert(0);
    fixture.after(0);
    fixture.after(60);
    fixture.blocked.clear();
    fixture.after(1);
    fixture.after(14);
    assert_eq!(fixture.rollout.state, State::Running);
    fixture.after(1);
    assert_eq!(fixture.rollout.state, State::Failed(place(0)));
}

#[test]
fn held_clusters_block_their_wave_and_excluded_ones_do_not() {
    let mut fixture = Fixture::new(TWO, &["canary", "canary", "edge"]);
    (fixture.held, fixture.left_alone) = ([0].into_iter().collect(), [1].into_iter().collect());
    assert_eq!(fixture.after(60), NONE);
    fixture.held.clear();
    assert_eq!(fixture.after(0), [0]);
    fixture.are_well([0]);
    assert_eq!(fixture.after(10), [2]);
}

#[test]
fn impaired_hub_starts_and_fails_nothing() {
    let mut fixture = Fixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#, &["edge", "edge"]);
    fixture.after(0);
    fixture.are_well([0]);
    (fixture.silent, fixture.is_impaired) = ((0..2).collect(), true);
    assert_eq!(fixture.after(60), NONE);
    assert!(fixture.rollout.failed.is_empty() && fixture.rollout.late.is_empty());
    (fixture.silent, fixture.is_impaired) = (RoaringBitmap::new(), false);
    assert_eq!(fixture.after(0), [1]);
}

#[test]
fn clusters_that_match_no_wave_come_last() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}]}"#;
    let mut fixture = Fixture::new(policy, &["edge", "canary"]);
    assert_eq!(fixture.after(0), [1]);
    fixture.are_well([1]);
    assert_eq!(fixture.after(0), [0]);
}

#[test]
fn cluster_that_changes_wave_soaks_with_the_new_one() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge", "edge"]);
    assert_eq!(fixture.after(0), [0]);
    fixture.are_well([0]);
    assert_eq!(fixture.after(10), [1, 2]);
    fixture.are_well([1, 2]);
    fixture.after(4);
    fixture.labels[0].insert("tier".into(), "edge".into());
    fixture.after(1);
    assert_eq!(fixture.rollout.state, State::Running, "the soak restarts with the new member");
    fixture.after(5);
    assert_eq!(fixture.rollout.state, State::Done);
}
