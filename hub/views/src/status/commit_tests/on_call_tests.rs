//! Tests what the person on call reads: the assessment of a bundle, the commit that failed, and restored releases.

use proto_model::verdict::Verdict;

use super::*;
use crate::status::index::{Filter, ReplicaChanges, StatusIndex};

fn summary(hub: &Hub) -> RolloutSummary {
    rollout_summaries(&hub.fleet, &hub.replica).remove(0)
}

/// The severity and the headline.
fn assess(hub: &Hub, selector: &str) -> (Severity, String) {
    let mut index = StatusIndex::default();
    index.update(&hub.fleet, &hub.replica, &ReplicaChanges::default());
    let selection = index.select(&Filter { selector: selector.parse().unwrap(), ..Filter::default() });
    let assessment = selection.assess_bundle(&selection.by_bundle()[0], None).unwrap();
    (assessment.severity, assessment.headline.map(String::from).unwrap_or_default())
}

#[test]
fn bundle_has_the_severity_of_its_worst_cluster_unless_that_is_only_offline() {
    let cases: [(Scenario, Severity, &str); 8] = [
        (|hub| hub, Severity::Settled, ""),
        (|hub| hub.offline(&["c"]), Severity::Settled, ""),
        (|hub| hub.offline(&["a", "b", "c"]), Severity::Unknown, "a: the spoke is not connected"),
        (|hub| hub.offline(&["c"]).commit(2, "two").settle(), Severity::Behind, "c: the spoke is not connected"),
        (|hub| hub.waves("", "", "").commit(2, "two"), Severity::Progressing, "a: "),
        (|hub| hub.waves("", APPROVAL, "").commit(2, "two").settle(), Severity::Behind, "b: wave"),
        (|hub| hub.offline(&["a"]).commit(2, "bad").degrade("b"), Severity::Degraded, "b: bad image"),
        (|hub| hub.defect(2, Some(WEB), "invalid YAML"), Severity::Behind, "error in Git: invalid YAML"),
    ];
    for (at, (scenario, severity, headline)) in cases.into_iter().enumerate() {
        let found = assess(scenario(&mut Hub::new()), "");
        let is_expected = found.1.starts_with(headline) && found.1.is_empty() == headline.is_empty();
        assert!(found.0 == severity && is_expected, "case {at}: {found:?}");
    }
}

#[test]
fn selector_narrows_the_assessment_and_the_counts() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "bad").degrade("a");
    let counts = |selector: &str| {
        let query = BundleQuery { selector: selector.parse().unwrap(), ..BundleQuery::default() };
        Vec::from_iter(
            bundles(&hub.fleet, &hub.replica, &query).iter().map(|one| [one.clusters, one.healthy, one.held]),
        )
    };
    assert_eq!([counts(""), counts("name=b"), counts("name=z")], [vec![[3, 2, 2]], vec![[1, 1, 1]], vec![]]);
    assert_eq!([assess(&hub, "").0, assess(&hub, "name=b").0], [Severity::Degraded, Severity::Behind]);
}

#[test]
fn failure_names_its_commit_until_a_fix_starts() {
    let mut hub = Hub::new();
    assert_eq!(summary(hub.on_failure("rollback").commit(2, "bad")).failed_commit(), "");
    assert_eq!(summary(hub.judge("a", Verdict::Failing)).failed_commit(), id(2), "failing");
    assert_eq!(summary(hub.advance(16)).failed_commit(), id(2), "being rolled back");
    assert_eq!(summary(hub.settle()).failed_commit(), id(2), "rolled back");
    assert_eq!(summary(hub.on_failure("pause").commit(3, "worse")).failed_commit(), "");
    assert_eq!(summary(hub.degrade("a")).failed_commit(), id(3), "failed");
    assert_eq!(summary(hub.commit(4, "fix").settle()).failed_commit(), "");
    assert_eq!(summary(hub.roll_back().settle()).failed_commit(), "", "an operator's rollback is no failure");
}

#[test]
fn rollback_counts_the_restored_clusters() {
    let mut hub = Hub::new();
    assert_eq!(summary(&hub).restored_clusters, None);
    assert_eq!(summary(hub.on_failure("rollback").commit(2, "bad").degrade("a")).restored_clusters, Some(2));
    let done = summary(hub.settle());
    assert_eq!((done.state, done.restored_clusters), (RolloutState::RolledBack, Some(3)));
}

#[test]
fn offline_cluster_makes_a_rollout_incomplete_only_if_it_needs_something() {
    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "two").settle().offline(&["c"]).assert_state(RolloutState::Succeeded, "");
    hub.overrides.insert("c", "two");
    hub.commit(3, "three").settle().assert_state(RolloutState::Succeeded, "");
    hub.overrides.clear();
    hub.commit(4, "four").settle().assert_state(RolloutState::Incomplete, "1 cluster offline");
    // It has the assignment, and has not reported on it.
    hub.offline(&[]).offline(&["c"]).assert_state(RolloutState::Incomplete, "1 cluster offline");
}

#[test]
fn rollback_has_ended_when_an_offline_cluster_never_had_the_release() {
    let mut hub = Hub::new();
    hub.waves("", "", "").offline(&["c"]).commit(2, "two").settle().commit(3, "bad").settle();
    let done = summary(hub.roll_back().settle());
    assert!(hub.assigns(["two", "two", "one"]));
    assert!(done.state == RolloutState::RolledBack && !done.message.contains("not rolled back"), "{done:?}");
    assert_eq!(done.notes, ["c: never had the undone release, and has yet to get the restored one"]);
    assert_eq!(summary(hub.offline(&[])).state, RolloutState::RolledBack, "while it catches up");
    assert!(summary(hub.settle()).notes.is_empty() && hub.assigns(["two"; 3]));

    let mut hub = Hub::new();
    hub.waves("", "", "").commit(2, "bad").settle().offline(&["c"]).roll_back().settle();
    hub.assert_state(RolloutState::RollingBack, "not rolled back: c (offline)");
}
