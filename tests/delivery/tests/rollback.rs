//! Rules 6 and 7: manual rollbacks and aborts, and what a rollback leaves.

use hub_delivery::{Refusal, Verb};
use tests_delivery::fleet::MINUTE;
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, ROLLS_BACK, assert_calm, web, web_with_rest};

const CLAIM: &str = "PersistentVolumeClaim";

#[test]
fn a_rollback_is_immediate_and_holds_even_a_fix_until_unpin() {
    let mut fleet = web("");
    assert_eq!(fleet.image("web", "2").push().settle().roll_back("web").run(30).tags("web"), "1 1 1");
    assert_eq!(fleet.refusal("web", &Verb::RollBack { to: None }), Some(Refusal::AlreadyRolledBack));
    assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "1 1 1");
    assert_eq!(fleet.command("web", &Verb::Unpin).run(MINUTE).tags("web"), "3 1 1");
    assert_eq!(fleet.settle().tags("web"), "3 3 3");
}

#[test]
fn a_revert_in_git_ends_the_stop() {
    let mut fleet = web("");
    fleet.image("web", "2").push().settle().roll_back("web").settle().image("web", "1").push().settle();
    assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "3 3 3");
}

#[test]
fn a_first_release_has_no_way_back() {
    assert_eq!(web("").refusal("web", &Verb::RollBack { to: None }), Some(Refusal::NoWayBack));
}

#[test]
fn a_rollback_to_a_commit_gives_no_wave_a_release_that_it_has_not_passed() {
    let mut fleet = web_with_rest("", APPROVAL);
    let first = fleet.head();
    let unapproved = fleet.image("web", "2").push().settle().head();
    fleet.image("web", "3").push().settle().approve("web").settle();
    assert_eq!(fleet.command("web", &Verb::RollBack { to: Some(unapproved) }).settle().tags("web"), "2 1 1");
    assert_eq!(fleet.command("web", &Verb::RollBack { to: Some(first) }).settle().tags("web"), "1 1 1");
}

#[test]
fn offline_and_suspended_clusters_go_back_later() {
    let mut fleet = web("");
    fleet.image("web", "2").push().settle().site("a").set_offline(true);
    assert_eq!(fleet.suspend(&["b"]).roll_back("web").settle().tags("web"), "1 2 2");
    fleet.site("a").set_offline(false);
    assert_eq!(fleet.suspend(&[]).settle().tags("web"), "1 1 1");
}

#[test]
fn an_abort_moves_nobody_and_holds_later_commits() {
    let mut fleet = web("");
    fleet.image("web", "2").push().run(MINUTE).command("web", &Verb::Abort).settle();
    assert_eq!(fleet.config("web", "text", "hello").push().settle().values("text"), "- - -");
    assert_eq!(fleet.tags("web"), "2 1 1");
    assert_eq!(fleet.approve("web").settle().tags("web"), "2 2 2");
}

#[test]
fn a_rollback_restores_variables_and_deleted_objects_and_deletes_added_ones() {
    let mut fleet = web("");
    fleet.bundle("web", "variables: {text: one}").config("web", "text", "${text}").config("web", "old", "1");
    fleet.push().settle();
    fleet.bundle("web", "variables: {text: two}").remove("web/old.yaml").config("web", "new", "1").push().settle();
    fleet.roll_back("web").settle();
    assert_eq!([fleet.values("text"), fleet.values("old"), fleet.values("new")], ["one one one", "1 1 1", "- - -"]);
    assert_calm(&fleet);
}

#[test]
fn a_rollback_leaves_a_new_claim_through_later_releases_until_its_deletion_is_approved() {
    let mut fleet = web(ROLLS_BACK);
    fleet.image("web", "bad2").write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
    assert_eq!([fleet.tags("web"), fleet.owners(CLAIM, "data")], ["1 1 1", "web - -"]);
    fleet.image("web", "3").remove("web/claim.yaml").push().settle();
    assert_eq!([fleet.tags("web"), fleet.held_deletions("web")], ["3 3 3", "data - -"]);
    assert_eq!(fleet.approve_deletions("web").settle().owners(CLAIM, "data"), "- - -");
    assert_eq!(fleet.held_deletions("web"), "- - -");
    assert_calm(&fleet);
}

#[test]
fn a_fix_uses_the_claim_that_the_rollback_has_left() {
    let mut fleet = web(ROLLS_BACK);
    fleet.image("web", "bad2").write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
    let uid = fleet.site("canary").uid(CLAIM, "data").unwrap();
    fleet.image("web", "3").push().settle();
    assert_eq!(fleet.site("canary").uid(CLAIM, "data"), Some(uid));
    assert_eq!([fleet.owners(CLAIM, "data"), fleet.held_deletions("web")], ["web web web", "- - -"]);

    fleet.remove("web/claim.yaml").push().settle().approve_deletions("web").settle();
    assert_eq!(fleet.owners(CLAIM, "data"), "- - -");
}

#[test]
fn a_rollback_leaves_more_objects_than_the_guard_allows() {
    let mut fleet = web("");
    (0..8).for_each(|number| _ = fleet.config("web", &format!("page{number}"), "1"));
    fleet.image("web", "2").push().settle().roll_back("web").settle();
    assert_eq!([fleet.tags("web"), fleet.values("page0")], ["1 1 1"; 2]);
    assert_eq!(fleet.approve_deletions("web").settle().values("page0"), "- - -");
    assert_calm(&fleet);
}

#[test]
fn a_rollback_runs_the_rollback_hooks_unless_the_policy_asks_for_upgrade_hooks() {
    for (policy, migrations, undone) in [("", "1,2", "1 1 1"), ("rollbackHooks: upgrade", "1,2,1", "- - -")] {
        let mut fleet = web(policy);
        for tag in ["1", "2"] {
            fleet.write("web/migrate.yaml", yaml::hook("migrate", "pre-upgrade", tag));
            fleet.write("web/undo.yaml", yaml::hook("undo", "pre-rollback", tag)).push().settle();
        }
        fleet.roll_back("web").settle();
        let runs = fleet.site("a").tag_history("migrate").join(",").replace("-,", "");
        assert_eq!([runs, fleet.tags("undo")], [migrations, undone], "{policy}");
    }
}

#[test]
fn a_retry_after_a_rollback_needs_its_approval_again() {
    let mut fleet = web_with_rest("", APPROVAL);
    fleet.image("web", "2").push().settle().approve("web").settle().roll_back("web").settle();
    assert_eq!(fleet.command("web", &Verb::Retry { cluster: None }).settle().tags("web"), "2 1 1");
    assert_eq!(fleet.approve("web").settle().tags("web"), "2 2 2");
}
