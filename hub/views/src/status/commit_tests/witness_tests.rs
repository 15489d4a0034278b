//! A soak needs a witness. The lab `a` goes first, then the pilot `b` with a soak, and then `c`.

use super::*;

const PILOT: &str = r#"{"name": "pilot", "selector": {"matchLabels": {"name": "b"}}"#;
const AT_LAB: [&str; 3] = ["two", "one", "one"];

fn with_pilot(fields: &str) -> Hub {
    let mut hub = Hub::new();
    hub.policy = format!(r#"{{"waves": [{CANARY}}}, {PILOT}{fields}}}, {{"name": "rest"}}]}}"#);
    hub
}

/// Each keeps the release from the pilot, with the words that name it.
const OBSTACLES: [(Scenario, &str); 4] = [
    (|hub| hub.offline(&["b"]), "offline"),
    (|hub| freeze_tests::freeze(hub, "name=b"), "frozen"),
    (
        |hub| {
            hub.fleet.edit_for_test().clusters.get_mut("b").unwrap().observing = true;
            hub
        },
        "observe",
    ),
    (
        |hub| {
            hub.overrides.insert("b", "withheld/no store id");
            hub
        },
        "is waiting for b",
    ),
];

#[test]
fn soak_waits_for_its_only_cluster_until_that_is_skipped() {
    for (obstruct, cause) in OBSTACLES {
        let mut hub = with_pilot(SOAK);
        obstruct(&mut hub).commit(2, "two").settle().advance(60);
        let c = |hub: &Hub| hub.fleet.assigned(&hub.fleet.bundles()[WEB], 2);
        let summary = rollout_summaries(&hub.fleet, &hub.replica).remove(0);
        assert_eq!((c(&hub), summary.state), (Some(pair("one")), RolloutState::Blocked), "{summary:?}");
        for text in [cause, "`drover rollout skip main/web --cluster b`"] {
            assert!(summary.message.contains(text), "{}", summary.message);
        }
        assert_eq!(c(hub.act(RolloutAction::Skip { cluster: "b".into() })), Some(pair("two")), "{cause}");
    }
}

#[test]
fn wave_without_a_soak_goes_on() {
    for (obstruct, cause) in OBSTACLES {
        let mut hub = with_pilot("");
        obstruct(&mut hub).commit(2, "two").settle();
        assert_eq!(hub.fleet.assigned(&hub.fleet.bundles()[WEB], 2), Some(pair("two")), "{cause}");
    }
}

#[test]
fn returning_pilot_soaks_for_the_whole_time() {
    let mut hub = with_pilot(SOAK);
    assert!(hub.offline(&["b"]).commit(2, "two").settle().advance(600).assigns(AT_LAB));
    assert!(hub.offline(&[]).settle().advance(9).assigns(["two", "two", "one"]));
    assert!(hub.advance(1).assigns(["two"; 3]));
}

#[test]
fn lab_gets_the_next_commit_while_the_pilot_is_away() {
    let mut hub = with_pilot(SOAK);
    hub.offline(&["b"]).commit(2, "two").settle();
    assert!(hub.commit(3, "three").settle().assigns(["three", "one", "one"]));
}

#[test]
fn last_wave_needs_no_witness() {
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").offline(&["b", "c"]).commit(2, "two").settle();
    assert!(!hub.fleet.bundles()[WEB].is_soaking());
}

#[test]
fn another_group_of_the_wave_is_a_witness() {
    let mut hub = Hub::new();
    let pilots = r#"{"matchExpressions": [{"key": "name", "operator": "NotIn", "values": ["c"]}]}"#;
    hub.policy = format!(r#"{{"waves": [{{"selector": {pilots}, "groupBy": "name"{SOAK}}}, {{}}]}}"#);
    assert!(hub.offline(&["b"]).commit(2, "two").settle().advance(10).assigns(["two", "one", "two"]));
}

#[test]
fn pilot_that_is_labelled_before_the_next_wave_has_updated_a_cluster_goes_first() {
    let mut hub = Hub::new();
    let pilot = format!(r#"{{"name": "pilot", "selector": {{"matchLabels": {{"pilot": "yes"}}}}{SOAK}}}"#);
    hub.policy = format!(r#"{{"waves": [{CANARY}}}, {pilot}, {{"name": "rest"{APPROVAL}}}]}}"#);
    hub.commit(2, "two").settle().label("b", "pilot", "yes").publish(3);
    assert!(hub.act(RolloutAction::Approve { wave: 2 }).settle().assigns(["two", "two", "one"]));
    assert!(hub.advance(10).settle().assigns(["two"; 3]));
    assert_eq!(hub.status(2).state, Succeeded);
}
