//! Rule 9: a renamed bundle is the same bundle.

use hub_delivery::Verb;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, ROLLS_BACK, assert_calm, web, web_and_db, web_with_rest};

/// Renames `web` to `shop`. Its Deployment stays `web`.
fn rename(fleet: &mut Fleet) -> &mut Fleet {
    fleet.rename("web", "shop").bundle("shop", "replaces: [web]")
}

fn release<'a>(fleet: &'a mut Fleet, tag: &str) -> &'a mut Fleet {
    fleet.write("shop/web.yaml", yaml::deployment("web", tag)).push().settle()
}

#[test]
fn a_rename_rolls_nothing_out_and_the_next_release_takes_the_objects_along() {
    let mut fleet = web_with_rest("", APPROVAL);
    let uids = fleet.uids("Deployment", "web");
    rename(&mut fleet).push().settle();
    assert_eq!([fleet.hold("shop", "canary"), fleet.hold("shop", "a")], [None; 2]);
    release(&mut fleet, "2").approve("shop").settle();
    assert_eq!([&fleet.histories("web"), &fleet.uids("Deployment", "web")], ["1,2 1,2 1,2", &uids]);
    assert_eq!([fleet.bundles(), fleet.owners("Deployment", "web")], ["shop shop shop"; 2]);
    assert_calm(&fleet);
}

#[test]
fn a_rename_keeps_a_waiting_approval_and_a_pause() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.image("web", "2").push().settle().command("web", &Verb::Pause);
    assert_eq!(rename(&mut fleet).push().settle().approve("shop").settle().tags("web"), "2 1 1");
    assert_eq!(fleet.command("shop", &Verb::Resume).settle().histories("web"), "1,2 1,2 1,2");
    assert_calm(&fleet);
}

#[test]
fn a_rename_does_not_bring_back_a_release_that_was_rolled_back() {
    let mut fleet = web("");
    fleet.image("web", "2").push().settle().roll_back("web").settle();
    assert_eq!(rename(&mut fleet).push().settle().tags("web"), "1 1 1");
}

#[test]
fn a_rollback_crosses_a_rename() {
    let mut fleet = web(ROLLS_BACK);
    let uids = fleet.uids("Deployment", "web");
    assert_eq!(release(rename(&mut fleet), "bad2").histories("web"), "1,bad2,1 1 1");
    assert_calm(&fleet);
    release(&mut fleet, "3").roll_back("shop").settle();
    assert_eq!([&fleet.tags("web"), &fleet.uids("Deployment", "web")], ["1 1 1", &uids]);
    assert_calm(&fleet);
}

#[test]
fn a_rename_without_replaces_is_a_defect_until_the_line_is_added() {
    let mut fleet = web("");
    fleet.image("web", "2").rename("web", "shop").bundle("shop", "");
    assert!(fleet.push_with_errors().contains("replaces: [web]"));
    assert_eq!([fleet.settle().histories("web"), fleet.held_deletions("web")], ["1 1 1", "- - -"]);
    assert_eq!(fleet.bundle("shop", "replaces: [web]").push().settle().histories("web"), "1,2 1,2 1,2");
    assert_calm(&fleet);
}

#[test]
fn a_revert_of_a_rename_asks_for_its_own_replaces_line() {
    let mut fleet = web("");
    let before = fleet.head();
    rename(&mut fleet).push().settle().check_out(&before);
    assert!(fleet.push_with_errors().contains("replaces: [shop]"));
    assert_eq!([fleet.settle().histories("web"), fleet.held_deletions("shop")], ["1 1 1", "- - -"]);
    assert_eq!(fleet.bundle("web", "replaces: [shop]").image("web", "2").push().settle().tags("web"), "2 2 2");
    assert_calm(&fleet);
}

#[test]
fn a_new_bundle_under_the_former_name_waits_for_the_next_release_and_does_not_hold_it() {
    let mut fleet = web("");
    rename(&mut fleet).push().settle().bundle("shop", "").bundle("web", "").config("web", "page", "1");
    assert!(
        fleet
            .write("shop/web.yaml", yaml::deployment("web", "2"))
            .push_with_errors()
            .contains("under the name main/web")
    );
    assert_eq!([fleet.settle().tags("web"), fleet.values("page")], ["2 2 2", "- - -"]);
    assert_eq!(fleet.write("README.md", "The fleet").push().settle().values("page"), "1 1 1");
}

#[test]
fn a_rename_that_drops_an_object_deletes_it() {
    let mut fleet = web("");
    fleet.config("web", "old", "1").push().settle();
    rename(&mut fleet).remove("shop/old.yaml").push().settle();
    assert_eq!([fleet.values("old"), fleet.bundles()], ["- - -", "shop shop shop"]);
    assert_calm(&fleet);
}

#[test]
fn the_replaces_line_can_go_while_a_cluster_is_still_offline() {
    let mut fleet = web("");
    let uids = fleet.uids("Deployment", "web");
    fleet.site("b").set_offline(true);
    release(rename(&mut fleet), "2").bundle("shop", "").push().settle().site("b").set_offline(false);
    assert_eq!([&fleet.settle().tags("web"), &fleet.uids("Deployment", "web")], ["2 2 2", &uids]);
    assert_calm(&fleet);
}

#[test]
fn a_rename_can_be_reverted_halfway() {
    let mut fleet = web("");
    let uids = fleet.uids("Deployment", "web");
    rename(fleet.image("web", "2")).push().run(MINUTE);
    fleet.rename("shop", "web").bundle("web", "replaces: [shop]").image("web", "3").push().settle();
    assert_eq!(
        [&fleet.tags("web"), &fleet.bundles(), &fleet.uids("Deployment", "web")],
        ["3 3 3", "web web web", &uids]
    );
    assert_calm(&fleet);
}

#[test]
fn a_new_cluster_gets_a_release_from_before_the_rename() {
    let mut fleet = web_with_rest("", APPROVAL);
    release(rename(&mut fleet), "2").cluster("c", "").push().settle();
    assert_eq!(fleet.tags("web"), "2 1 1 1");
    assert_eq!(fleet.approve("shop").settle().histories("web"), "1,2 1,2 1,2 1,2");
    assert_calm(&fleet);
}

#[test]
fn a_dependent_follows_its_renamed_dependency_in_every_release() {
    let mut fleet = web_and_db("", "dependsOn: [{bundle: db}]");
    fleet.rename("db", "data").bundle("data", "replaces: [db]").bundle("web", "dependsOn: [{bundle: data}]");
    fleet.push().settle();
    assert_calm(&fleet);
    assert_eq!(fleet.image("web", "2").push().settle().tags("web"), "2 2 2");
    assert_eq!(fleet.write("data/db.yaml", yaml::deployment("db", "2")).push().settle().tags("db"), "2 2 2");
    assert_calm(&fleet);
    assert_eq!(fleet.roll_back("web").settle().tags("web"), "1 1 1");
    assert_eq!(fleet.roll_back("data").settle().tags("db"), "1 1 1");
    assert_calm(&fleet);
}
