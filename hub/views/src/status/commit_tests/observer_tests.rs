//! Tests rollouts around a cluster whose spoke only observes.

use hub_core::state::rollout::State as Progress;

use super::*;

pub(super) fn observe(hub: &mut Hub, cluster: &str, observing: bool) {
    let command = hub.fleet.mode_of_spoke(cluster, hub.fleet.clusters()[cluster].session_id(), observing);
    hub.apply(command.unwrap());
}

fn assert_rollout(hub: &Hub, contents: [&str; 3], state: &Progress) {
    let bundle = &hub.fleet.bundles()[WEB];
    assert_eq!([0, 1, 2].map(|cluster| hub.fleet.assigned(bundle, cluster).unwrap()), contents.map(pair));
    let rollout = bundle.rollout.as_ref().unwrap();
    assert_eq!((&rollout.state, rollout.failed.0.len()), (state, 0));
}

fn pass_an_hour(hub: &mut Hub) {
    for _ in 0..60 {
        hub.advance(1);
    }
}

#[test]
fn observer_gets_the_goal_last_and_neither_delays_nor_fails_its_wave() {
    let mut hub = Hub::new();
    observe(&mut hub, "c", true);
    hub.on_failure("rollback").commit(2, "two").report("c", WEB, Sync::Waiting, Health::Unknown);
    assert_rollout(&hub, ["two", "one", "one"], &Progress::Running);
    pass_an_hour(hub.healthy("a").healthy("b"));
    assert_rollout(&hub, ["two"; 3], &Progress::Done);
    let views = clusters(&hub.fleet, &hub.replica, &[], &[]).into_iter().flat_map(|cluster| cluster.bundles);
    let holds: Vec<_> = views.map(|view| view.hold.as_ref().map(|hold| hold.kind)).collect();
    assert_eq!(holds, [None, None, Some(HoldKind::Observing)]);
}

#[test]
fn observer_gets_an_update_only_after_its_approval() {
    let mut hub = Hub::new();
    observe(&mut hub, "c", true);
    hub.waves("", APPROVAL, "").commit(2, "two").healthy("a");
    assert_rollout(&hub, ["two", "one", "one"], &Progress::Running);
    hub.act(RolloutAction::Approve { wave: 1 }).healthy("b");
    assert_eq!(hub.fleet.assigned(&hub.fleet.bundles()[WEB], 2), Some(pair("two")));
}

#[test]
fn observing_canary_proves_nothing_until_it_applies() {
    let mut hub = Hub::new();
    hub.waves(r#", "soak": "1m""#, "", "").commit(2, "two");
    observe(&mut hub, "a", true);
    pass_an_hour(hub.report("a", WEB, Sync::Waiting, Health::Unknown));
    assert_rollout(&hub, ["two", "one", "one"], &Progress::Running);
    let status = format!("{:?}", hub.status(2));
    assert!(status.contains("a, which only observes"), "{status}");
    observe(&mut hub, "a", false);
    hub.healthy("a").advance(1).advance(1).settle();
    assert_rollout(&hub, ["two"; 3], &Progress::Done);
}

#[test]
fn clusters_that_have_all_gone_back_to_observing_follow_git_but_keep_no_aborted_release() {
    let mut hub = Hub::new();
    CLUSTERS.into_iter().for_each(|cluster| observe(&mut hub, cluster, true));
    assert!(hub.waves(SOAK, "", "").commit(2, "two").assigns(["two"; 3]));
    assert!(hub.commit(3, "three").assigns(["three"; 3]));
    assert!(hub.act(RolloutAction::Abort).render_again(3, "three-b").assigns(["one"; 3]));
    observe(&mut hub, "a", false);
    assert!(hub.settle().assigns(["one"; 3]));
}
