//! Tests a cluster that a bundle first targets after its second commit, and that shares no content with the others.

use hub_core::state::backfill::GoalId;

use super::*;

const NEWCOMER: u32 = 2;

/// `a` runs commit 2, `b` awaits approval for it, and `c` is not targeted.
fn awaiting_approval() -> Hub {
    let mut hub = Hub::empty();
    hub.overrides.insert("c", "");
    hub.waves("", "", "").commit(1, "one").settle();
    hub.waves("", APPROVAL, "").commit(2, "two").settle();
    hub
}

/// Targets `c`, and answers the request with `own1/c` for commit 1 and `own2/c` for commit 2.
fn join(hub: &mut Hub) -> Command {
    hub.overrides.insert("c", "own2/c");
    let [request] = <[_; 1]>::try_from(hub.publish(3).fleet.backfill_requests("main")).unwrap();
    assert_eq!(Vec::from_iter(request.clusters.keys().copied()), [NEWCOMER]);
    request.commands(|goal, _| Some(pair(&format!("own{:.1}/c", goal.commit)))).remove(0)
}

fn assigned(hub: &Hub) -> Option<Pair> {
    hub.fleet.assigned(&hub.fleet.bundles()[WEB], NEWCOMER)
}

fn revisions(hub: &Hub) -> Vec<BTreeMap<u32, Pair>> {
    let bundle = &hub.fleet.bundles()[WEB];
    bundle
        .past
        .revisions()
        .iter()
        .map(|revision| hub.fleet.delivery().retained_pairs(bundle, GoalId::Revision(revision.id)))
        .collect()
}

#[test]
fn newcomer_gets_the_proven_revision_and_no_other_cluster_changes() {
    let mut hub = awaiting_approval();
    let command = join(&mut hub);
    let mut expected = revisions(&hub);
    assert_eq!(expected[0].insert(NEWCOMER, pair("own1/c")), None);
    hub.apply(command).settle();
    assert_eq!(revisions(&hub), expected);
    assert_eq!(assigned(&hub), Some(pair("own1/c")));
    assert_eq!(hub.fleet.delivery().assigned_commit(&hub.fleet.bundles()[WEB], NEWCOMER), Some(&*id(1)));
    assert_eq!(hub.fleet.backfill_requests("main"), []);
}

#[test]
fn newcomer_gets_the_pinned_revision() {
    let mut hub = awaiting_approval();
    let command = join(hub.roll_back().settle());
    assert_eq!(assigned(hub.apply(command).settle()), Some(pair("own1/c")));
}

#[test]
fn backfill_from_before_a_change_of_values_is_ignored() {
    let mut hub = awaiting_approval();
    let command = join(&mut hub);
    hub.overrides.insert("c", "own2/corrected");
    assert_eq!(assigned(hub.publish(4).apply(command).settle()), None);
    assert_eq!(hub.fleet.backfill_requests("main").len(), 1);
}

#[test]
fn nothing_is_requested_of_another_source() {
    let mut hub = awaiting_approval();
    join(&mut hub);
    assert_eq!(hub.fleet.backfill_requests("mai"), []);
}

#[test]
fn newcomer_does_not_get_the_earlier_content_of_a_peer_from_another_group() {
    for [before, now, other] in [["east1", "west2", "east2"], ["one/east", "two/west", "two/east"]] {
        let mut hub = Hub::empty();
        hub.overrides.insert("c", "");
        hub.waves("", "", "").commit(1, before).settle();
        hub.overrides.extend([("b", now), ("c", now)]);
        hub.waves("", APPROVAL, "").commit(2, other).settle();
        assert_eq!(assigned(&hub), None, "{before}");
        let command = hub.fleet.backfill_requests("main")[0].commands(|_, _| Some(pair("own"))).remove(0);
        assert_eq!(assigned(hub.apply(command)), Some(pair("own")));
    }
}

#[test]
fn newcomer_gets_an_unfinished_release_only_if_that_has_passed_its_wave() {
    for (tier, expected) in [("shop", "own2/c"), ("centre", "own1/c")] {
        let mut hub = Hub::empty();
        hub.overrides.insert("c", "");
        hub.label("a", "tier", "shop").label("b", "tier", "centre").label("c", "tier", tier);
        hub.waves("", "", "").commit(1, "one").settle();
        let wave = |tier: &str| format!(r#"{{"name": "{tier}", "selector": {{"matchLabels": {{"tier": "{tier}"}}}}"#);
        hub.policy = format!(r#"{{"waves": [{}}}, {}{APPROVAL}}}]}}"#, wave("shop"), wave("centre"));
        hub.commit(2, "two").settle().commit(3, "three").act(RolloutAction::Pause);
        hub.overrides.insert("c", "own3/c");
        hub.publish(4).act(RolloutAction::Abort);
        assert_eq!(assigned(&hub), None, "it waits for the backfill");
        let request = hub.fleet.backfill_requests("main").remove(0);
        hub.apply(request.commands(|goal, _| Some(pair(&format!("own{:.1}/c", goal.commit)))).remove(0));
        assert_eq!(assigned(&hub), Some(pair(expected)), "{tier}");
    }
}
