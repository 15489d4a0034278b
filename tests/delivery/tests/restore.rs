//! Rule 10: a restored hub adopts what the clusters run, and asks before it moves them.

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, IN_SHOP, assert_calm, web, web_and_db, web_with_rest};

#[test]
fn nothing_moves_until_the_hub_is_resumed() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.image("web", "2").push().settle().restore(&backup).settle().resume_hub().settle();
    assert_eq!(fleet.image("web", "3").push().settle().histories("web"), "1,2,3 1,2,3 1,2,3");
    assert_eq!(fleet.restore(&backup).image("web", "4").push().settle().tags("web"), "3 3 3");
}

#[test]
fn a_rollback_that_the_backup_lacks_is_not_undone_unasked() {
    let mut fleet = web("");
    let backup = fleet.image("web", "2").push().settle().log().backup();
    fleet.roll_back("web").settle().restore(&backup).resume_hub().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("1 1 1", Some(Hold::Recovery)));
    assert_eq!(fleet.command("web", &Verb::Resume).settle().tags("web"), "2 2 2");
}

#[test]
fn the_head_needs_its_approvals_again() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.image("web", "2").push().settle().freeze(&["a", "b"], &[]).approve("web");
    let backup = fleet.log().backup();
    fleet.restore(&backup).freeze(&[], &[]).resume_hub().command("web", &Verb::Resume).settle();
    assert_eq!(fleet.tags("web"), "2 1 1");
    assert_eq!(fleet.approve("web").settle().tags("web"), "2 2 2");
}

#[test]
fn a_rollback_returns_to_what_the_clusters_ran_at_the_restore() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.image("web", "2").push().settle().restore(&backup).resume_hub().settle();
    fleet.image("web", "3").push().settle().roll_back("web").settle();
    assert_eq!(fleet.histories("web"), "1,2,3,2 1,2,3,2 1,2,3,2");
}

#[test]
fn a_cluster_that_reports_late_with_other_content_is_held_alone() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.site("b").set_offline(true);
    fleet.image("web", "2").push().settle().restore(&backup).resume_hub().settle().site("b").set_offline(false);
    assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "3 3 1");
    assert_eq!(fleet.command("web", &Verb::Resume).settle().tags("web"), "3 3 3");
}

#[test]
fn a_bundle_that_is_newer_than_the_backup_is_adopted() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.bundle("db", "").image("db", "1").push().settle().restore(&backup).resume_hub().settle();
    assert_eq!(fleet.image("db", "2").push().settle().histories("db"), "1,2 1,2 1,2");
    assert_calm(&fleet);
}

#[test]
fn a_bundle_that_was_removed_since_the_backup_does_not_return() {
    let mut fleet = web_and_db("", "");
    let backup = fleet.log().backup();
    fleet.remove("db").push().approve_deletions("db").settle().restore(&backup).resume_hub().settle();
    assert_eq!([fleet.histories("db"), fleet.bundles()], ["1,- 1,- 1,-", "web web web"]);
}

#[test]
fn the_guard_protects_a_claim_of_content_that_the_restored_hub_never_rendered() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
    fleet.remove("web/claim.yaml").image("web", "2").push().restore(&backup).resume_hub();
    fleet.command("web", &Verb::Resume).settle();
    assert_eq!(fleet.held_deletions("web"), "data data data");
    fleet.approve_deletions("web").settle();
    assert_eq!([fleet.tags("web"), fleet.owners("PersistentVolumeClaim", "data")], ["2 2 2", "- - -"]);
    assert_calm(&fleet);
}

#[test]
fn a_rename_since_the_backup_keeps_the_objects() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.image("web", "2").rename("web", "shop").bundle("shop", "replaces: [web]").push().settle();
    fleet.restore(&backup).resume_hub().settle();
    fleet.write("shop/web.yaml", yaml::deployment("web", "3")).push().settle();
    assert_eq!([fleet.histories("web"), fleet.bundles()], ["1,2,3 1,2,3 1,2,3", "shop shop shop"]);
}

#[test]
fn a_bundle_that_is_newer_than_the_backup_waits_also_if_git_is_read_after_the_reports() {
    let mut fleet = web("");
    let backup = fleet.log().backup();
    fleet.restore(&backup).settle().bundle("db", "").image("db", "1").push().resume_hub().settle();
    assert_eq!((&*fleet.tags("db"), fleet.hold("db", "a")), ("- - -", Some(Hold::Recovery)));
    assert_eq!(fleet.command("db", &Verb::Resume).settle().tags("db"), "1 1 1");
}

#[test]
fn a_restored_hub_may_send_a_rollback_to_content_from_a_former_application() {
    let mut fleet = web_and_db("", "");
    fleet.bundle("db", IN_SHOP).bundle("web", IN_SHOP).image("web", "2").push().settle().roll_back("web").settle();
    assert_eq!(fleet.histories("web"), "1,2,1 1,2,1 1,2,1");
    let delivery = fleet.log().state();
    let web = delivery.named("main/web").unwrap();
    assert!(web.assigned().iter().all(|cluster| delivery.is_own_content(web, &web.entries["main/web"], cluster)));
}
