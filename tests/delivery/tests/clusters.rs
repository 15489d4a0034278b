//! Rule 5: clusters that are away, join, return, change their labels or leave.

use hub_delivery::Verb;
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::MINUTE;
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, ROLLS_BACK, assert_calm, three_clusters, two_waves, web, web_with_rest};

#[test]
fn an_offline_cluster_returns_to_what_its_wave_has_passed() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.site("b").set_offline(true);
    for tag in ["2", "3"] {
        fleet.image("web", tag).push().settle().approve("web").settle();
    }
    assert_eq!(fleet.hold("web", "b"), Some(Hold::Offline));
    fleet.image("web", "4").push().settle().site("b").set_offline(false);
    assert_eq!(fleet.settle().histories("web"), "1,2,3,4 1,2,3 1,3");
}

#[test]
fn a_wave_whose_clusters_are_all_away_waits_until_they_are_skipped() {
    let mut fleet = web("");
    fleet.site("canary").set_offline(true);
    assert_eq!(fleet.image("web", "2").push().settle().tags("web"), "1 1 1");
    assert_eq!(fleet.skip("web", "canary").settle().tags("web"), "1 2 2");
}

#[test]
fn offline_wait_holds_the_next_wave() {
    let mut fleet = web("offline: wait");
    fleet.cluster("a", "ring: canary").push().settle().site("a").set_offline(true);
    assert_eq!(fleet.image("web", "2").push().settle().tags("web"), "2 1 1");
    fleet.site("a").set_offline(false);
    assert_eq!(fleet.settle().tags("web"), "2 2 2");
}

#[test]
fn time_offline_counts_neither_for_the_soak_nor_for_the_deadline() {
    let mut fleet = web(ROLLS_BACK);
    fleet.image("web", "2").push().site("canary").set_offline(true);
    fleet.settle().site("canary").set_offline(false);
    assert_eq!(fleet.run(4 * MINUTE).tags("web"), "2 1 1");
    assert_eq!(fleet.settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn a_wave_goes_on_without_a_cluster_that_is_suspended_on_site() {
    let mut fleet = web(ROLLS_BACK);
    fleet.site("b").set_suspended(true);
    fleet.image("web", "2").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "b")), ("2 2 1", Some(Hold::Suspended)));
    fleet.site("b").set_suspended(false);
    assert_eq!(fleet.settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn a_new_cluster_gets_the_approved_release_with_its_own_values() {
    let mut fleet = three_clusters("");
    fleet.bundle("web", "variables: {city: none}").image("web", "1").config("web", "text", "old-${city}");
    fleet.push().settle().policy("default", &two_waves("", APPROVAL));
    fleet.image("web", "2").config("web", "text", "new-${city}").push().settle();
    fleet.cluster_with("c", "", "variables: {city: oslo}").push().settle();
    assert_eq!([fleet.histories("web"), fleet.values("text")], ["1,2 1 1 1", "new-none old-none old-none old-oslo"]);
    assert_eq!(fleet.approve("web").settle().values("text"), "new-none new-none new-none new-oslo");
}

#[test]
fn a_new_cluster_needs_no_approval_for_what_its_wave_has_passed() {
    let mut fleet = web_with_rest("", APPROVAL);
    assert_eq!(fleet.cluster("c", "").push().run(MINUTE).tags("web"), "1 1 1 1");
}

#[test]
fn a_cluster_that_joins_after_a_rollback_gets_the_restored_release() {
    let mut fleet = web("");
    fleet.image("web", "2").push().settle().roll_back("web").settle().cluster("c", "").push().settle();
    assert_eq!(fleet.site("c").tag_history("web"), ["1"]);
}

#[test]
fn a_cluster_that_joined_after_a_release_goes_back_with_the_others() {
    let mut fleet = web("");
    fleet.image("web", "2").push().settle().cluster("c", "").push().settle();
    assert_eq!(fleet.roll_back("web").settle().tags("web"), "1 1 1 1");
}

#[test]
fn a_replaced_cluster_gets_the_last_good_release_even_during_a_pause() {
    let mut fleet = web("");
    fleet.image("web", "bad2").push().settle().command("web", &Verb::Pause);
    assert_eq!(fleet.replace_cluster("canary").replace_cluster("a").settle().histories("web"), "1 1 1");
    assert_calm(&fleet);
}

#[test]
fn a_label_brings_a_bundle_and_its_removal_waits_for_the_guard() {
    let mut fleet = three_clusters("");
    fleet.bundle("web", "targets: [{selector: {matchLabels: {shop: open}}}]").image("web", "1");
    assert_eq!(fleet.cluster("a", "shop: open").push().settle().tags("web"), "- 1 -");
    assert_eq!(fleet.cluster("b", "shop: open").push().settle().tags("web"), "- 1 1");
    assert_eq!(fleet.cluster("a", "shop: closed").push().settle().held_deletions("web"), "- web -");
    assert_eq!(fleet.approve_deletions("web").settle().bundles(), "- - web");
    assert_eq!(fleet.cluster("a", "shop: open").push().settle().histories("web"), "- 1,-,1 1");
}

#[test]
fn a_canary_that_moves_to_a_later_wave_does_not_go_back() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.image("web", "2").push().settle().cluster("canary", "").cluster("a", "ring: canary").push().settle();
    assert_eq!(fleet.histories("web"), "1,2 1,2 1");
}

#[test]
fn a_cluster_that_lacks_a_value_is_left_behind_until_it_has_one() {
    let mut fleet = web("");
    fleet.bundle("web", "variables: {city: {}}").config("web", "text", "${city}").image("web", "2");
    fleet.cluster_with("canary", "ring: canary", "variables: {city: rome}");
    fleet.cluster_with("a", "", "variables: {city: oslo}").push_with_errors();
    assert_eq!(fleet.settle().tags("web"), "2 2 1");
    assert_eq!(fleet.hold("web", "b"), Some(Hold::Obstacle(Obstacle::Unfit)));
    fleet.cluster_with("b", "", "variables: {city: bern}").push().settle();
    assert_eq!([fleet.tags("web"), fleet.values("text")], ["2 2 2", "rome oslo bern"]);
}

#[test]
fn a_spoke_that_is_too_old_is_left_behind_until_its_upgrade() {
    let mut fleet = web("");
    fleet.set_apply_rules("b", 1).bundle("web", "preflight: false").image("web", "2").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "b")), ("2 2 1", Some(Hold::Obstacle(Obstacle::Unfit))));
    assert_eq!(fleet.set_apply_rules("b", proto_model::variant::APPLY_RULES).settle().tags("web"), "2 2 2");
}

#[test]
fn a_variable_set_rolls_out_in_waves() {
    let mut fleet = three_clusters("");
    fleet.bundle("web", "variables: {tag: v1}").image("web", "${tag}").push().settle();
    fleet.write("tags.drover.yaml", yaml::variable_set("tags", "variables: {tag: v2}")).push();
    assert_eq!(fleet.run(MINUTE).tags("web"), "v2 v1 v1");
    assert_eq!(fleet.cluster("c", "").push().run(MINUTE).tags("web"), "v2 v1 v1 v1");
    assert_eq!(fleet.settle().tags("web"), "v2 v2 v2 v2");
}

#[test]
fn a_cluster_that_git_no_longer_declares_keeps_what_it_runs() {
    let mut fleet = web("");
    assert_eq!(fleet.remove("b.drover.yaml").image("web", "2").push().settle().tags("web"), "2 2 1");
    assert_eq!(fleet.cluster("b", "").push().settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn a_removed_cluster_loses_or_orphans_its_objects() {
    let mut fleet = web("");
    fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
    fleet.take_bundles_from("a", false).take_bundles_from("b", true).settle();
    assert_eq!(fleet.held_deletions("web"), "- data,web -");
    fleet.approve_deletions("web").settle();
    assert_eq!([fleet.bundles(), fleet.owners("Deployment", "web")], ["web - -", "web - nobody"]);
    assert_eq!(fleet.owners("PersistentVolumeClaim", "data"), "web - nobody");
    fleet.forget_cluster("a").forget_cluster("b").image("web", "2").push().settle();
    assert_eq!(fleet.tags("web"), "2 - 1");
}

#[test]
fn a_comment_and_then_a_join_make_no_release() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.write("web/web.yaml", format!("# a comment\n{}", yaml::deployment("web", "1"))).push();
    fleet.cluster("new", "ring: rest").push().settle();
    assert_eq!(fleet.tags("web"), "1 1 1 1");
    assert_eq!(fleet.log().state().records.values().map(|record| record.releases.len()).sum::<usize>(), 1);
}

#[test]
fn an_edit_that_concerns_only_a_later_cluster_becomes_a_release_when_it_joins() {
    let mut fleet = three_clusters("");
    let targets = |rings: &str| {
        format!("targets: [{{selector: {{matchExpressions: [{{key: ring, operator: In, values: [{rings}]}}]}}}}]")
    };
    fleet.bundle("web", &targets("canary, rest")).image("web", "1").push().settle();
    fleet.policy("default", &two_waves("", APPROVAL)).bundle("web", &targets("canary, rest, lab")).push();
    fleet.cluster("new", "ring: lab").push().settle();
    assert_eq!(fleet.tags("web"), "1 1 1 -");
    assert_eq!(fleet.approve("web").settle().tags("web"), "1 1 1 1");
}

#[test]
fn wider_targets_are_a_release_while_the_last_one_awaits_its_approval() {
    let mut fleet = three_clusters("");
    fleet.policy("default", &two_waves("", APPROVAL));
    fleet.bundle("web", "targets: [{selector: {matchLabels: {ring: canary}}}]").image("web", "1").push().settle();
    fleet.bundle("web", "").push().settle();
    assert_eq!(fleet.tags("web"), "1 - -");
    assert_eq!(fleet.approve("web").settle().tags("web"), "1 1 1");
}
