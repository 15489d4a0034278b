//! Tests rollouts and rollbacks around a cluster that lacks a value of its own.

use super::*;

fn runs(hub: &Hub) -> [Option<Pair>; 3] {
    [0, 1, 2].map(|cluster| hub.fleet.assigned(&hub.fleet.bundles()[WEB], cluster))
}

fn each(contents: [&str; 3]) -> [Option<Pair>; 3] {
    contents.map(|content| (!content.is_empty()).then(|| pair(content)))
}

fn roll_back(hub: &mut Hub) {
    let to = hub.fleet.find_rollback_target(&hub.fleet.bundles()[WEB], "").unwrap();
    hub.act(RolloutAction::RollBack { to }).settle();
}

#[test]
fn withheld_cluster_keeps_its_release_and_catches_up() {
    let mut hub = Hub::new();
    hub.overrides.insert("c", "withheld");
    hub.on_failure("pause").commit(2, "two").settle();
    assert_eq!(runs(&hub), each(["two", "two", "one"]));
    let views = clusters(&hub.fleet, &hub.replica, &[], &[]).into_iter().flat_map(|cluster| cluster.bundles);
    let holds: Vec<_> = views.map(|view| view.hold.as_ref().map(|hold| hold.kind)).collect();
    assert_eq!(holds, [None, None, Some(HoldKind::ClusterValue)]);
    let bundle = &hub.fleet.bundles()[WEB];
    assert_eq!(Vec::from_iter(bundle.proofs.proven().keys().copied()), [0, 1]);
    assert_eq!(changes::rollout_transitions(&hub.fleet, bundle).len(), 2);
    hub.overrides.clear();
    assert_eq!(runs(hub.publish(2).settle()), each(["two"; 3]));
}

#[test]
fn rollback_skips_the_revision_in_which_a_value_went_missing() {
    let mut hub = Hub::new();
    hub.on_failure("pause").commit(2, "two").settle();
    hub.overrides.insert("c", "withheld");
    hub.publish(2).settle();
    roll_back(&mut hub);
    assert_eq!(runs(&hub), each(["one"; 3]));
}

#[test]
fn first_values_add_no_revision_and_a_rollback_lends_none() {
    let mut hub = Hub::empty();
    hub.overrides.extend([("b", "withheld"), ("c", "withheld")]);
    hub.on_failure("pause").commit(1, "one/a").settle();
    hub.overrides.insert("b", "one/b");
    hub.publish(1).settle();
    assert_eq!(hub.fleet.bundles()[WEB].past.revisions().iter().count(), 1);
    hub.overrides.insert("b", "withheld");
    hub.commit(2, "two/a").settle();
    roll_back(&mut hub);
    assert_eq!(runs(&hub), each(["one/a", "one/b", ""]));
}

#[test]
fn rollback_restores_what_a_cluster_kept_while_it_lacked_a_value() {
    let mut hub = Hub::new();
    hub.overrides.insert("c", "withheld");
    hub.on_failure("pause").commit(2, "two").settle();
    hub.overrides.insert("c", "own");
    hub.commit(3, "three").settle();
    assert_eq!(runs(&hub), each(["three", "three", "own"]));
    roll_back(&mut hub);
    assert_eq!(runs(&hub), each(["two", "two", "one"]));
}

#[test]
fn cluster_that_a_rollback_left_out_says_so() {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "withheld");
    hub.on_failure("pause").commit(1, "one").settle();
    hub.overrides.insert("c", "own");
    hub.commit(2, "two").settle();
    roll_back(&mut hub);
    assert_eq!(runs(&hub), each(["one", "one", "own"]));
    let hold = clusters(&hub.fleet, &hub.replica, &[], &[])[2].bundles[0].hold.clone().unwrap();
    assert!(hold.message.to_string().starts_with("not rolled back"), "{hold:?}");
}
