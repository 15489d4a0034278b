//! The deletion guard, permits, and the removal of bundles.

use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, HOUR, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{ROLLS_BACK, assert_calm, two_waves, web, web_and_db};

const CLAIM: &str = "PersistentVolumeClaim";

/// `web` with the ConfigMaps `a` to `h`.
fn web_with_pages(policy: &str) -> Fleet {
    let mut fleet = web(policy);
    ('a'..='h').for_each(|name| _ = fleet.config("web", &name.to_string(), "1"));
    fleet.push().settle();
    fleet
}

fn remove_pages<'a>(fleet: &'a mut Fleet, names: &str) -> &'a mut Fleet {
    names.chars().for_each(|name| _ = fleet.remove(&format!("web/{name}.yaml")));
    fleet
}

#[test]
fn a_small_deletion_follows_the_waves_without_an_approval() {
    let mut fleet = web_with_pages("");
    assert_eq!(remove_pages(&mut fleet, "ab").push().run(MINUTE).values("a"), "- 1 1");
    assert_eq!([fleet.settle().values("b"), fleet.values("c")], ["- - -", "1 1 1"]);
    assert_calm(&fleet);
}

#[test]
fn a_claim_holds_its_release_and_one_approval_covers_all_waves() {
    let mut fleet = web("");
    fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
    fleet.remove("web/claim.yaml").image("web", "2").push().settle();
    assert_eq!([fleet.tags("web"), fleet.held_deletions("web")], ["1 1 1", "data data data"]);
    assert_eq!(fleet.hold("web", "canary"), Some(Hold::Obstacle(Obstacle::Refused)));
    assert_eq!(fleet.approve_deletions("web").run(MINUTE).owners(CLAIM, "data"), "- web web");
    assert_eq!([fleet.settle().owners(CLAIM, "data"), fleet.tags("web")], ["- - -", "2 2 2"]);
    assert_calm(&fleet);
}

#[test]
fn a_revert_ends_the_hold_and_keeps_the_claim() {
    let mut fleet = web("");
    let with_claim = fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle().head();
    let uids = fleet.uids(CLAIM, "data");
    fleet.remove("web/claim.yaml").push().settle().check_out(&with_claim).image("web", "2").push().settle();
    assert_eq!(
        [&fleet.tags("web"), &fleet.held_deletions("web"), &fleet.uids(CLAIM, "data")],
        ["2 2 2", "- - -", &uids]
    );
}

#[test]
fn an_approval_does_not_cover_a_later_deletion() {
    let mut fleet = web("");
    fleet.write("web/one.yaml", yaml::volume_claim("one")).write("web/two.yaml", yaml::volume_claim("two"));
    fleet.push().settle().remove("web/one.yaml").push().approve_deletions("web").run(MINUTE);
    fleet.remove("web/two.yaml").push().settle();
    assert_eq!(fleet.owners(CLAIM, "two"), "web web web");
    assert_eq!(fleet.approve_deletions("web").settle().owners(CLAIM, "two"), "- - -");
    assert_calm(&fleet);
}

#[test]
fn an_approval_does_not_cover_an_object_whose_new_owner_has_dropped_it_since() {
    let mut fleet = web("");
    fleet.write("web/one.yaml", yaml::volume_claim("one")).write("web/two.yaml", yaml::volume_claim("two"));
    fleet.bundle("db", "").image("db", "1").push().settle().site("b").set_offline(true);
    fleet.remove("web/one.yaml").rename("web/two.yaml", "db/two.yaml").push().approve_deletions("web").settle();
    fleet.remove("db/two.yaml").push().settle().site("b").set_offline(false);
    assert_eq!([fleet.settle().owners(CLAIM, "two"), fleet.held_deletions("web")], ["db db web", "- - one,two"]);
}

#[test]
fn deletions_add_up_for_a_day() {
    let mut fleet = web_with_pages("");
    assert_eq!(remove_pages(&mut fleet, "abc").push().settle().values("a"), "- - -");
    assert_eq!(remove_pages(&mut fleet, "def").push().settle().held_deletions("web"), "d,e,f d,e,f d,e,f");
    assert_eq!(fleet.run(20 * HOUR).values("d"), "1 1 1");
    assert_eq!(fleet.run(6 * HOUR).values("d"), "- - -");
}

#[test]
fn a_cluster_that_skips_releases_may_delete_what_all_of_them_removed() {
    let mut fleet = web_with_pages("");
    fleet.site("b").set_offline(true);
    for names in ["ab", "cd"] {
        remove_pages(&mut fleet, names).push().settle();
    }
    fleet.site("b").set_offline(false);
    assert_eq!([fleet.settle().values("a"), fleet.values("d")], ["- - -"; 2]);
    assert_calm(&fleet);
}

#[test]
fn a_fix_deletes_what_the_failed_release_could_not() {
    let mut fleet = web_with_pages("");
    assert_eq!(remove_pages(&mut fleet, "ab").image("web", "bad2").push().settle().values("a"), "1 1 1");
    remove_pages(&mut fleet, "c").image("web", "3").push().settle();
    assert_eq!([fleet.values("a"), fleet.values("c")], ["- - -"; 2]);
    assert_calm(&fleet);
}

#[test]
fn a_rollback_keeps_the_claim_whose_deletion_a_failed_release_had_approved() {
    let mut fleet = web(ROLLS_BACK);
    fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
    let uids = fleet.uids(CLAIM, "data");
    fleet.remove("web/claim.yaml").image("web", "bad2").push().approve_deletions("web").settle();
    assert_eq!([&fleet.histories("web"), &fleet.uids(CLAIM, "data")], ["1,bad2,1 1 1", &uids]);
}

#[test]
fn replaced_config_maps_do_not_count() {
    let mut fleet = web("");
    for version in 1..=8 {
        let name = format!("settings-v{version}");
        fleet.write("web/settings.yaml", yaml::config_map(&name, "1")).push().run(10 * MINUTE);
    }
    assert_eq!([fleet.values("settings-v7"), fleet.values("settings-v8")], ["- - -", "1 1 1"]);
}

#[test]
fn a_change_is_judged_by_the_guard_that_was_in_force_before_it() {
    let mut fleet = web_with_pages("guard: {maxDeletedObjects: 0}");
    remove_pages(&mut fleet, "a").policy("default", &two_waves("", "")).push().settle();
    assert_eq!(fleet.held_deletions("web"), "a a a");
    fleet.approve_deletions("web").settle();
    assert_eq!(remove_pages(&mut fleet, "b").push().settle().values("b"), "- - -");
}

#[test]
fn confirm_asks_and_keep_orphans() {
    let mut fleet = web("");
    for policy in ["confirm", "keep"] {
        let manifest = yaml::annotated_config_map(policy, "1", &format!("drover.dev/prune: {policy}"));
        fleet.write(&format!("web/{policy}.yaml"), manifest);
    }
    fleet.push().settle().remove("web/confirm.yaml").remove("web/keep.yaml").push().settle();
    assert_eq!(fleet.held_deletions("web"), "confirm confirm confirm");
    fleet.approve_deletions("web").settle();
    assert_eq!([fleet.values("confirm"), fleet.owners("ConfigMap", "keep")], ["- - -", "nobody nobody nobody"]);
    assert_calm(&fleet);
}

#[test]
fn keep_holds_in_a_cluster_that_never_ran_the_annotation() {
    let mut fleet = web_with_pages("");
    fleet.site("b").set_offline(true);
    fleet.write("web/a.yaml", yaml::annotated_config_map("a", "1", "drover.dev/prune: keep")).push();
    remove_pages(&mut fleet, "a").push().settle().site("b").set_offline(false);
    assert_eq!(fleet.settle().owners("ConfigMap", "a"), "nobody nobody nobody");
    assert_calm(&fleet);
}

#[test]
fn the_last_workload_needs_an_approval() {
    let mut fleet = web_with_pages("");
    assert_eq!(fleet.remove("web/web.yaml").push().settle().held_deletions("web"), "web web web");
}

#[test]
fn a_deleted_folder_needs_an_approval_and_then_leaves_wave_by_wave() {
    let mut fleet = web_and_db("", "");
    assert_eq!(fleet.remove("web").push().settle().held_deletions("web"), "web web web");
    assert_eq!(fleet.approve_deletions("web").run(MINUTE).tags("web"), "- 1 1");
    assert_eq!([fleet.settle().tags("web"), fleet.bundles()], ["- - -", "db db db"]);
    assert!(fleet.log().state().named("main/web").is_none());
    assert_eq!(fleet.bundle("web", "").image("web", "1").push().settle().tags("web"), "1 1 1");
}

#[test]
fn a_folder_that_comes_back_before_the_approval_was_never_gone() {
    let mut fleet = web_and_db("", "");
    let before = fleet.head();
    fleet.remove("web").push().settle().check_out(&before).push().settle();
    assert_eq!([fleet.histories("web"), fleet.held_deletions("web")], ["1 1 1", "- - -"]);
}

#[test]
fn a_removal_that_has_begun_can_be_rolled_back() {
    let mut fleet = web_and_db("", "");
    fleet.remove("web").push().approve_deletions("web").run(MINUTE).roll_back("web").settle();
    assert_eq!(fleet.histories("web"), "1,-,1 1 1");
}

#[test]
fn on_removal_orphan_needs_no_approval() {
    let mut fleet = web_and_db("", "onRemoval: orphan");
    fleet.remove("web").push().settle();
    assert_eq!([fleet.owners("Deployment", "web"), fleet.bundles()], ["nobody nobody nobody", "db db db"]);
}

#[test]
fn no_object_is_deleted_while_another_bundle_has_an_error_that_may_hide_a_move() {
    let mut fleet = web_and_db("", "");
    fleet.config("web", "shared", "1").push().settle();
    let uids = fleet.uids("ConfigMap", "shared");
    fleet.rename("web/shared.yaml", "db/shared.yaml").write("db/db.yaml", "kind: [Deployment").push_with_errors();
    assert_eq!(fleet.settle().owners("ConfigMap", "shared"), "web web web");
    fleet.image("db", "1").push().settle();
    assert_eq!([&fleet.owners("ConfigMap", "shared"), &fleet.uids("ConfigMap", "shared")], ["db db db", &uids]);
}
