//! Rule 8: the bundles of one application share a policy, an approval, a verdict and a rollback.

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, MINUTE};

use crate::fixtures::{APPROVAL, IN_SHOP, ROLLS_BACK, assert_calm, three_clusters, two_waves, web_and_db};

/// The application `shop`, whose `web` depends on its `db`.
fn shop(policy: &str) -> Fleet {
    let mut fleet = three_clusters(policy);
    fleet.bundle("db", IN_SHOP).image("db", "1");
    fleet.bundle("web", "application: shop, dependsOn: [{bundle: db}]").image("web", "1").push().settle();
    assert_eq!(both(&fleet), ["1 1 1"; 2]);
    fleet
}

/// The tags of `db` and `web`.
fn both(fleet: &Fleet) -> [String; 2] {
    [fleet.tags("db"), fleet.tags("web")]
}

#[test]
fn one_approval_and_one_rollback_cover_all_bundles() {
    let mut fleet = shop("");
    fleet.policy("default", &two_waves("", APPROVAL)).image("db", "2").image("web", "2").push().settle();
    assert_eq!(both(&fleet), ["2 1 1"; 2]);
    assert_eq!(both(fleet.approve("web").settle()), ["2 2 2"; 2]);
    assert_eq!(both(fleet.roll_back("db").settle()), ["1 1 1"; 2]);
    assert_calm(&fleet);
}

#[test]
fn a_failure_of_one_bundle_takes_all_back() {
    let mut fleet = shop(ROLLS_BACK);
    fleet.image("db", "2").image("web", "bad2").push().settle();
    assert_eq!([fleet.histories("db"), fleet.histories("web")], ["1,2,1 1 1", "1,bad2,1 1 1"]);
    assert_eq!(both(fleet.image("web", "3").push().settle()), ["2 2 2", "3 3 3"]);
}

#[test]
fn a_bundle_is_not_updated_beside_a_dependency_that_fails() {
    let mut fleet = shop("");
    assert_eq!(both(fleet.image("db", "bad2").image("web", "2").push().settle()), ["bad2 1 1", "1 1 1"]);
    assert_eq!(both(fleet.image("db", "3").push().settle()), ["3 3 3", "2 2 2"]);
}

#[test]
fn an_unchanged_bundle_that_breaks_fails_the_release() {
    let mut fleet = shop(ROLLS_BACK);
    assert_eq!(fleet.image("db", "breaks-web").push().settle().histories("db"), "1,breaks-web,1 1 1");
    assert_calm(&fleet);
}

#[test]
fn an_unchanged_bundle_is_watched_without_depends_on() {
    let mut fleet = shop(ROLLS_BACK);
    fleet.bundle("web", IN_SHOP).push().settle();
    assert_eq!(fleet.image("db", "breaks-web").push().settle().histories("db"), "1,breaks-web,1 1 1");
}

#[test]
fn half_of_a_commit_does_not_ship_while_the_other_has_an_error() {
    let mut fleet = shop("");
    assert_ne!(fleet.image("db", "2").write("web/web.yaml", "kind: [Deployment").push_with_errors(), "");
    assert_eq!(both(fleet.settle()), ["1 1 1"; 2]);
    assert_eq!(both(fleet.image("web", "2").push().settle()), ["2 2 2"; 2]);
}

#[test]
fn bundles_with_different_policies_are_a_defect() {
    let mut fleet = shop("");
    fleet.policy("fast", "waves: [{}]").bundle("db", "application: shop, rollout: fast").image("db", "2");
    assert_ne!(fleet.push_with_errors(), "");
    assert_eq!(fleet.settle().tags("db"), "1 1 1");
}

#[test]
fn bundles_that_become_an_application_move_nothing_and_then_go_together() {
    let mut fleet = web_and_db(ROLLS_BACK, "");
    let generation = fleet.log().orders(1).generation;
    fleet.bundle("db", IN_SHOP).bundle("web", IN_SHOP).push().settle();
    assert_eq!(fleet.log().orders(1).generation, generation);
    fleet.image("db", "2").image("web", "bad2").push().settle();
    assert_eq!([fleet.histories("db"), fleet.histories("web")], ["1,2,1 1 1", "1,bad2,1 1 1"]);
}

#[test]
fn joining_an_application_does_not_ship_a_release_that_was_rolled_back() {
    let mut fleet = web_and_db("", "");
    fleet.image("web", "2").push().settle().roll_back("web").settle();
    assert_eq!(fleet.bundle("db", IN_SHOP).bundle("web", IN_SHOP).push().settle().tags("web"), "1 1 1");
}

#[test]
fn a_broken_bundle_can_leave_its_application() {
    let mut fleet = shop("");
    fleet.image("web", "bad2").push().settle();
    fleet.bundle("web", "").push().settle();
    assert_eq!(both(fleet.image("db", "2").push().settle()), ["2 2 2", "bad2 1 1"]);
    fleet.image("web", "3").push().settle();
    assert_eq!(fleet.hold("web", "a"), Some(Hold::Recovery));
    assert_eq!(fleet.command("web", &Verb::Resume).settle().tags("web"), "3 3 3");
}

#[test]
fn a_new_bundle_follows_the_waves_of_its_application_and_leaves_with_a_rollback() {
    let mut fleet = shop(ROLLS_BACK);
    fleet.bundle("cache", IN_SHOP).image("cache", "1").image("web", "bad2");
    assert_eq!(fleet.push().run(MINUTE).tags("cache"), "1 - -");
    assert_eq!([fleet.settle().tags("web"), fleet.tags("cache")], ["1 1 1", "- - -"]);
    assert_eq!(fleet.image("web", "3").push().settle().tags("cache"), "1 1 1");
    assert_calm(&fleet);
}

#[test]
fn the_first_installation_of_a_new_bundle_has_until_the_deadline() {
    let mut fleet = shop(ROLLS_BACK);
    fleet.site("canary").crash("cache");
    fleet.bundle("cache", IN_SHOP).image("cache", "1").push();
    fleet.run(10 * MINUTE).site("canary").repair("cache");
    assert_eq!(fleet.settle().histories("cache"), "1 1 1");
}

#[test]
fn a_removed_bundle_needs_an_approval_and_the_others_go_on() {
    let mut fleet = shop("");
    fleet.remove("web").push().settle().approve_deletions("web").settle();
    assert_eq!(fleet.bundles(), "db db db");
    assert_eq!(fleet.image("db", "2").push().settle().tags("db"), "2 2 2");
}

#[test]
fn bundles_can_target_different_clusters() {
    let mut fleet = three_clusters("");
    fleet.bundle("web", IN_SHOP).image("web", "1");
    fleet
        .bundle("db", "application: shop, targets: [{selector: {matchLabels: {ring: rest}}}]")
        .image("db", "1")
        .push()
        .settle();
    assert_eq!(both(&fleet), ["- 1 1", "1 1 1"]);
    let tags = fleet.image("db", "bad2").image("web", "2").push().settle().tags("db");
    assert_eq!(tags.matches("bad2").count(), 1, "the canary has not tried db, so one cluster goes first: {tags}");
}

#[test]
fn bundles_that_become_an_application_during_a_rollout_wait_for_resume() {
    let mut fleet = web_and_db("", "");
    fleet.image("web", "2").push().run(MINUTE).bundle("db", IN_SHOP).bundle("web", IN_SHOP).push().settle();
    assert_eq!(fleet.tags("web"), "2 1 1");
    assert_eq!(fleet.command("web", &Verb::Resume).settle().tags("web"), "2 2 2");
}
