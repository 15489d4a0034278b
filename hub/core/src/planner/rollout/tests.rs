//! Tests of each rollout rule, on a few clusters whose health and connectivity the test controls.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use hub_desired::waves::{Candidate, assign_groups};
use proto_model::Digest;

use super::*;
use crate::planner::decision::Route;
use crate::state::rollout::Attribution;

const MINUTE: u64 = 60_000;
const NONE: [u32; 0] = [];

/// Some clusters, numbered from 0, and one rollout across them.
struct Fixture {
    rollout: Rollout,
    names: Vec<String>,
    labels: Vec<BTreeMap<String, String>>,
    off_goal: RoaringBitmap,
    held: RoaringBitmap,
    excluded: RoaringBitmap,
    suspended: RoaringBitmap,
    disconnected: RoaringBitmap,
    offline: RoaringBitmap,
    unenrolled: RoaringBitmap,
    healthy: RoaringBitmap,
    apply_failed: RoaringBitmap,
    blocked: RoaringBitmap,
    window_closed: RoaringBitmap,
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
            off_goal: (0..u32::try_from(tiers.len()).unwrap()).collect(),
            held: none(),
            excluded: none(),
            suspended: none(),
            disconnected: none(),
            offline: none(),
            unenrolled: none(),
            healthy: none(),
            apply_failed: none(),
            blocked: none(),
            window_closed: none(),
            now: 0,
            is_impaired: false,
        }
    }

    fn with_inputs<T>(&self, evaluation: impl FnOnce(&RolloutInputs<'_>) -> T) -> T {
        let clusters = (0..).zip(self.names.iter().zip(&self.labels));
        let deferred = &self.rollout.deferred;
        let clusters = clusters.map(|(number, (name, labels))| Candidate {
            number,
            name,
            labels,
            is_deferred: deferred.contains(number),
        });
        let clusters: Vec<_> = clusters.collect();
        let mut holds = Holds::new(if self.rollout.is_rollback { Route::Rollback } else { Route::Wave });
        holds.add(Reason::Guard, self.held.clone());
        holds.add(Reason::Undeclared, self.excluded.clone());
        holds.add(Reason::Suspended, self.suspended.clone());
        holds.add(Reason::Skipped, self.rollout.skipped.0.clone());
        holds.add(Reason::DependencyInCluster, self.blocked.clone());
        evaluation(&RolloutInputs {
            has_waiting_fix: false,
            has_later_stage: false,
            absent_canaries: &WaveMembers::new(),
            missed: &RoaringBitmap::new(),
            with_untried_values: &RoaringBitmap::new(),
            failing: &RoaringBitmap::new(),
            handed_over: &RoaringBitmap::new(),
            groups: &assign_groups(&self.rollout.policy, &clusters),
            off_goal: &self.off_goal,
            targeted: &(clusters.iter().map(|cluster| cluster.number).collect::<RoaringBitmap>() - &self.excluded),
            holds: &holds,
            connectivity: &Connectivity {
                disconnected: &self.disconnected | &self.offline,
                offline: self.offline.clone(),
                unenrolled: self.unenrolled.clone(),
                is_impaired: self.is_impaired,
            },
            healthy: &self.healthy,
            apply_failed: &self.apply_failed,
            window_closed: &self.window_closed,
            now_millis: self.now,
        })
    }

    /// Advances time, evaluates the rollout and applies the result. Returns the clusters that were assigned the goal.
    fn after(&mut self, minutes: u64) -> Vec<u32> {
        self.now += minutes * MINUTE;
        let next = self.with_inputs(|inputs| evaluate(&self.rollout, inputs));
        next.steps.iter().for_each(|step| self.rollout.apply_step(step, self.now));
        self.rollout.record_assigned(&next.start, self.now);
        self.off_goal -= &next.start;
        let again = self.with_inputs(|inputs| evaluate(&self.rollout, inputs));
        assert_eq!(
            (again.steps, again.start),
            (Vec::new(), RoaringBitmap::new()),
            "the evaluation must reach a fixed point"
        );
        next.start.iter().collect()
    }

    fn report_healthy(&mut self, clusters: impl IntoIterator<Item = u32>) {
        for cluster in clusters {
            self.healthy.insert(cluster);
            self.rollout.record_health(cluster, true, self.now);
        }
    }

    fn report_unhealthy(&mut self, cluster: u32) {
        self.healthy.remove(cluster);
        self.rollout.record_health(cluster, false, self.now);
    }

    fn awaited(&self, wave: u32) -> Vec<u32> {
        self.with_inputs(|inputs| awaited(&self.rollout, inputs, &first_group(wave))).iter().collect()
    }

    fn wait_reason(&self, cluster: u32) -> Option<Reason> {
        self.with_inputs(|inputs| evaluate(&self.rollout, inputs).holds.reasons(cluster).next())
    }
}

fn first_group(wave: u32) -> WaveGroup {
    WaveGroup { wave, group: String::new() }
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
    fixture.report_healthy([0]);
    assert_eq!(fixture.wait_reason(1), Some(Reason::Wave));
    assert_eq!(fixture.with_inputs(|inputs| evaluate(&fixture.rollout, inputs)).again_at_millis, Some(11 * MINUTE));
    assert_eq!(fixture.after(9), NONE);
    assert_eq!(fixture.after(1), [1, 2]);
    fixture.report_healthy([1, 2]);
    fixture.after(5);
    assert_eq!(fixture.rollout.state, State::Done);
}

#[test]
fn lost_health_restarts_the_soak() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge"]);
    fixture.after(0);
    fixture.report_healthy([0]);
    fixture.after(9);
    // Health flaps between two evaluations.
    fixture.report_unhealthy(0);
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(9), NONE);
    assert_eq!(fixture.after(1), [1]);
}

#[test]
fn offline_cluster_is_not_healthy() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge"]);
    fixture.after(0);
    fixture.report_healthy([0]);
    fixture.offline.insert(0);
    assert_eq!(fixture.after(2), NONE);
    assert_eq!(fixture.after(10), NONE, "the canary went offline before its soak ended");
    fixture.offline.clear();
    assert_eq!(fixture.after(1), NONE);
    assert_eq!(fixture.after(10), [1]);
}

#[test]
fn going_offline_after_the_soak_is_not_a_failure() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}, "soak": "10m"}, {"maxConcurrent": 1, "soak": "10m"}],
        "deadline": "1h"}"#;
    let mut fixture = Fixture::new(policy, &["canary", "edge", "edge"]);
    fixture.after(0);
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(10), [1]);
    fixture.report_healthy([1]);
    assert_eq!(fixture.after(1), [2]);
    // One cluster of a passed wave, then one of the current wave.
    fixture.offline.insert(0);
    fixture.after(5);
    fixture.offline.insert(1);
    fixture.after(1);
    assert_eq!(fixture.rollout.unhealthy.keys().copied().collect::<Vec<_>>(), [1, 2]);
    fixture.offline.remove(1);
    fixture.after(1);
    fixture.after(12);
    fixture.offline.insert(1);
    fixture.after(1);
    assert_eq!(fixture.rollout.unhealthy.keys().copied().collect::<Vec<_>>(), [2]);
    fixture.report_healthy([2]);
    fixture.after(16);
    assert_eq!((&fixture.rollout.state, fixture.rollout.failed.is_empty()), (&State::Done, true));
}

#[test]
fn updated_cluster_that_goes_offline_keeps_its_slot_until_the_deadline() {
    let policy = r#"{"waves": [{"maxConcurrent": 1}], "deadline": "15m"}"#;
    let mut fixture = Fixture::new(policy, &["edge", "edge", "edge"]);
    assert_eq!(fixture.after(0), [0]);
    fixture.offline.insert(0);
    assert_eq!(fixture.after(14), NONE);
    assert_eq!(fixture.wait_reason(1), None, "it only waits for a slot");
    assert_eq!(fixture.after(1), NONE);
    assert_eq!(fixture.rollout.failed.0.iter().collect::<Vec<_>>(), [0]);
    assert_eq!(fixture.rollout.state, State::Failed(first_group(0)));
    assert_eq!(fixture.wait_reason(1), Some(Reason::Stopped));
}

#[test]
fn failures_within_the_budget_do_not_stop_the_rollout() {
    let policy = r#"{"waves": [{"maxConcurrent": 2}], "failureBudget": 1}"#;
    let mut fixture = Fixture::new(policy, &["edge"; 4]);
    assert_eq!(fixture.after(0), [0, 1]);
    fixture.apply_failed.insert(0);
    assert_eq!(fixture.after(0), [2], "a failed cluster takes no slot");
    fixture.apply_failed.insert(2);
    assert_eq!(fixture.after(0), NONE, "the second is one too many");
    assert_eq!(fixture.rollout.state, State::Failed(first_group(0)));
}

#[test]
fn on_failure_continue_finishes_and_records_failures() {
    let policy = r#"{"waves": [{"maxConcurrent": 1}], "onFailure": "continue"}"#;
    let mut fixture = Fixture::new(policy, &["edge"; 3]);
    fixture.after(0);
    fixture.apply_failed.insert(0);
    assert_eq!(fixture.after(0), [1]);
    fixture.report_healthy([1]);
    assert_eq!(fixture.after(0), [2]);
    fixture.report_healthy([2]);
    fixture.after(0);
    assert_eq!((&fixture.rollout.state, fixture.rollout.failed.0.len()), (&State::Done, 1));
}

#[test]
fn offline_clusters_are_deferred_and_catch_up() {
    let mut fixture = Fixture::new(TWO, &["canary", "canary", "edge", "edge"]);
    fixture.offline.insert(1);
    assert_eq!(fixture.after(0), [0]);
    assert_eq!((fixture.wait_reason(1), fixture.awaited(0)), (Some(Reason::Offline), Vec::new()));
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(10), [2, 3]);
    fixture.offline.clear();
    assert_eq!(fixture.after(1), [1], "its wave has passed");
    fixture.report_healthy([1, 2, 3]);
    fixture.after(5);
    assert_eq!(fixture.rollout.state, State::Done);
}

#[test]
fn untried_goal_waits_for_an_offline_canary() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge"]);
    fixture.offline.insert(0);
    assert_eq!(fixture.after(60), NONE);
    assert_eq!(fixture.awaited(0), [0]);
    fixture.offline.clear();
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
    fixture.offline.insert(0);
    assert_eq!(fixture.after(0), [1]);
    assert_eq!(fixture.awaited(0), [0]);
    fixture.report_healthy([1]);
    fixture.after(60);
    assert_eq!(fixture.rollout.state, State::Running);
    let mut fixture = Fixture::new(r#"{"waves": [{}], "offline": "fail"}"#, &["edge", "edge"]);
    fixture.offline.insert(0);
    assert_eq!(fixture.after(0), NONE);
    assert_eq!(fixture.rollout.state, State::Failed(first_group(0)));
}

#[test]
fn unenrolled_cluster_neither_blocks_nor_fails() {
    for offline in ["skip", "wait", "fail"] {
        let policy = format!(r#"{{"waves": [{{}}], "offline": "{offline}"}}"#);
        let mut fixture = Fixture::new(&policy, &["edge", "edge"]);
        fixture.offline.insert(0);
        fixture.unenrolled.insert(0);
        assert_eq!(fixture.after(0), [1], "{offline}");
        fixture.report_healthy([1]);
        fixture.after(1);
        assert_eq!(fixture.rollout.state, State::Done, "{offline}");
        (fixture.offline, fixture.unenrolled) = (RoaringBitmap::new(), RoaringBitmap::new());
        assert_eq!(fixture.after(1), [0], "{offline}: the cluster is updated once it enrolls");
    }
}

#[test]
fn wave_waits_for_required_approval() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}, {"approval": "required"}]}"#;
    let mut fixture = Fixture::new(policy, &["canary", "edge"]);
    fixture.after(0);
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(0), NONE);
    assert_eq!(fixture.wait_reason(1), Some(Reason::Approval));
    fixture.rollout.approved.insert(1, Attribution::default());
    assert_eq!(fixture.after(0), [1]);
}

#[test]
fn wave_of_offline_clusters_still_needs_approval() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}, {"approval": "required"}]}"#;
    let mut fixture = Fixture::new(policy, &["canary", "edge", "edge"]);
    (fixture.offline, fixture.unenrolled) = ([1, 2].into_iter().collect(), [2].into_iter().collect());
    fixture.after(0);
    fixture.report_healthy([0]);
    fixture.after(60);
    assert_eq!(
        fixture.with_inputs(|inputs| wave_state(&fixture.rollout, inputs, &first_group(1))).0,
        WaveState::Approval
    );
    (fixture.offline, fixture.unenrolled) = (RoaringBitmap::new(), RoaringBitmap::new());
    assert_eq!(fixture.after(1), NONE);
    (fixture.offline, fixture.unenrolled) = ([1, 2].into_iter().collect(), [2].into_iter().collect());
    fixture.rollout.approved.insert(1, Attribution::default());
    fixture.after(1);
    assert_eq!(fixture.rollout.state, State::Done, "after the approval, offline clusters are not waited for");
    fixture.offline.clear();
    assert_eq!(fixture.after(1), [1, 2]);
}

#[test]
fn groups_run_in_sequence() {
    let policy = r#"{"waves": [{"groupBy": "tier", "soak": "5m"}]}"#;
    let mut fixture = Fixture::new(policy, &["north", "south", "north"]);
    assert_eq!(fixture.after(0), [0, 2]);
    fixture.report_healthy([0, 2]);
    assert_eq!(fixture.after(4), NONE);
    assert_eq!(fixture.after(1), [1]);
}

#[test]
fn take_selects_stable_clusters_by_name() {
    let policy = r#"{"waves": [{"take": 1}, {"take": "10%"}, {}]}"#;
    let fixture = Fixture::new(policy, &["edge"; 20]);
    let sizes = |fixture: &Fixture| {
        fixture.with_inputs(|inputs| inputs.groups.values().map(RoaringBitmap::len).collect::<Vec<_>>())
    };
    assert_eq!(sizes(&fixture), [1, 1, 18]);
    let first = fixture.with_inputs(|inputs| inputs.groups.get(&first_group(0)).cloned());
    let again = Fixture::new(policy, &["edge"; 19]).with_inputs(|inputs| inputs.groups.get(&first_group(0)).cloned());
    assert!(first == again || first.unwrap().contains(19));
}

#[test]
fn take_defers_all_offline_clusters_in_one_step() {
    let mut fixture = Fixture::new(r#"{"waves": [{"take": 1, "soak": "5m"}, {}]}"#, &["edge"; 20]);
    let first = fixture.with_inputs(|inputs| inputs.groups[&first_group(0)].min().unwrap());
    fixture.offline = (0..20).filter(|number| number % 2 == first % 2).collect();
    let next = fixture.with_inputs(|inputs| evaluate(&fixture.rollout, inputs));
    assert!(next.steps.contains(&Step::Defer(Bits(fixture.offline.clone()))), "{:?}", next.steps);
}

#[test]
fn no_update_starts_outside_a_window() {
    let policy = r#"{"waves": [{"windows": "cluster"}]}"#;
    let mut fixture = Fixture::new(policy, &["edge", "edge"]);
    fixture.window_closed.insert(0);
    assert_eq!(fixture.after(0), [1]);
    assert_eq!(fixture.wait_reason(0), Some(Reason::Window));
    fixture.window_closed = [1].into_iter().collect();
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
    assert_eq!(fixture.rollout.state, State::Failed(first_group(0)));
}

#[test]
fn held_clusters_block_their_wave_and_excluded_ones_do_not() {
    let mut fixture = Fixture::new(TWO, &["canary", "canary", "edge"]);
    (fixture.held, fixture.excluded) = ([0].into_iter().collect(), [1].into_iter().collect());
    assert_eq!(fixture.after(60), NONE);
    fixture.held.clear();
    assert_eq!(fixture.after(0), [0]);
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(10), [2]);
}

#[test]
fn impaired_hub_starts_and_fails_nothing() {
    let mut fixture = Fixture::new(r#"{"waves": [{"maxConcurrent": 1}]}"#, &["edge", "edge"]);
    fixture.after(0);
    fixture.report_healthy([0]);
    (fixture.offline, fixture.is_impaired) = ((0..2).collect(), true);
    assert_eq!(fixture.after(60), NONE);
    assert!(fixture.rollout.failed.is_empty() && fixture.rollout.unhealthy.is_empty());
    (fixture.offline, fixture.is_impaired) = (RoaringBitmap::new(), false);
    assert_eq!(fixture.after(0), [1]);
}

#[test]
fn impaired_hub_rolls_back_wave_by_wave_and_fails_nothing() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}]}"#;
    let mut fixture = Fixture::new(policy, &["edge", "canary"]);
    (fixture.rollout.is_rollback, fixture.is_impaired) = (true, true);
    assert_eq!(fixture.after(0), [0]);
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(0), [1]);
    assert_eq!(fixture.after(600), NONE);
    assert!(fixture.rollout.failed.is_empty());
}

#[test]
fn clusters_that_match_no_wave_come_last() {
    let policy = r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}]}"#;
    let mut fixture = Fixture::new(policy, &["edge", "canary"]);
    assert_eq!(fixture.after(0), [1]);
    fixture.report_healthy([1]);
    assert_eq!(fixture.after(0), [0]);
}

#[test]
fn cluster_that_changes_wave_soaks_with_the_new_one() {
    let mut fixture = Fixture::new(TWO, &["canary", "edge", "edge"]);
    assert_eq!(fixture.after(0), [0]);
    fixture.report_healthy([0]);
    assert_eq!(fixture.after(10), [1, 2]);
    fixture.report_healthy([1, 2]);
    fixture.after(4);
    fixture.labels[0].insert("tier".into(), "edge".into());
    fixture.after(1);
    assert_eq!(fixture.rollout.state, State::Running, "the soak restarts with the new member");
    fixture.after(5);
    assert_eq!(fixture.rollout.state, State::Done);
}
