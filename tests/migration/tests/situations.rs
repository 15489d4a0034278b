//! Upgrades in the middle of things.
//!
//! The clusters are `canary`, `a` and `b`, and had run `web:1`. The canary soaks for five minutes, and the others follow one
//! at a time. In a pipeline, the canary is the stage `web-dev`, and the others are `web-prod`, which needs an approval.

use hub_delivery::{Refusal, Verb};
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use tests_migration::upgraded::{MINUTE, Upgraded};

const APPROVE: Verb = Verb::Approve { commit: None, wave: None };
const RETRY: Verb = Verb::Retry { cluster: None };
const ROLL_BACK: Verb = Verb::RollBack { to: None };

/// The clusters run these tags at the upgrade, and still do an hour later.
#[track_caller]
fn at_rest(situation: &str, tags: &str) -> Upgraded {
    let mut hub = Upgraded::from_situation(situation);
    let converted = hub.delivery.clone();
    assert_eq!(hub.settle().tags("web"), tags);
    assert!(hub.delivery.changed_clusters(&converted).is_empty(), "an entry has changed");
    hub
}

#[test]
fn a_settled_fleet_takes_the_next_commit_through_its_waves() {
    // Tags 2 and 3 have completed.
    let mut hub = at_rest("settled", "3 3 3");
    assert_eq!(hub.push("web", "4").run(4 * MINUTE).tags("web"), "4 3 3");
    assert_eq!(hub.settle().tags("web"), "4 4 4");
}

#[test]
fn earlier_revisions_are_ways_back() {
    let mut hub = at_rest("settled", "3 3 3");
    assert_eq!(hub.command("web", &ROLL_BACK).settle().tags("web"), "2 2 2");
    let to = Some(hub.first_commit());
    assert_eq!(hub.command("web", &Verb::RollBack { to }).settle().tags("web"), "1 1 1");
}

#[test]
fn a_wave_goes_on_without_another_soak() {
    // `a` has not reported on tag 2 yet.
    let mut hub = Upgraded::from_situation("wave");
    assert_eq!(hub.tags("web"), "2 2 1");
    assert_eq!(hub.run(0).tags("web"), "2 2 2");
}

#[test]
fn a_soak_keeps_its_three_minutes() {
    let mut hub = Upgraded::from_situation("soak");
    assert_eq!(hub.run(2 * MINUTE - 1).tags("web"), "2 1 1");
    assert_eq!(hub.run(1).tags("web"), "2 2 2");
}

#[test]
fn a_wave_with_take_keeps_its_canary() {
    let mut hub = Upgraded::from_situation("take");
    let before = hub.tags("web");
    assert_eq!(before.matches('2').count(), 1);
    assert_eq!(hub.run(MINUTE).tags("web"), before);
    assert_eq!(hub.settle().tags("web"), "2 2 2");
}

#[test]
fn a_queued_commit_follows_the_rollout() {
    // Tag 3 was queued when tag 2 had reached `a`.
    let mut hub = Upgraded::from_situation("queued");
    assert_eq!(hub.run(MINUTE).tags("web"), "3 2 2");
    assert_eq!(hub.settle().tags("web"), "3 3 3");
}

#[test]
fn a_wave_still_needs_its_approval() {
    let mut hub = at_rest("approval", "2 1 1");
    assert_eq!(hub.hold("web", "a"), Some(Hold::Approval));
    assert_eq!(hub.command("web", &APPROVE).run(0).tags("web"), "2 2 2");
}

#[test]
fn an_approval_from_during_the_soak_stays_valid() {
    assert_eq!(Upgraded::from_situation("approved").settle().tags("web"), "2 2 2");
}

#[test]
fn one_of_two_approvals_counts_once() {
    let mut hub = at_rest("half-approved", "2 1 1");
    assert_eq!(hub.command_by("ann", "web", &APPROVE), Err(Refusal::AlreadyApproved("user:ann".into())));
    assert_eq!(hub.command("web", &APPROVE).run(0).tags("web"), "2 2 2");
}

#[test]
fn a_pause_lasts_until_resume() {
    let mut hub = at_rest("paused", "2 1 1");
    assert_eq!(hub.command("web", &Verb::Resume).run(0).tags("web"), "2 2 2");
}

#[test]
fn a_skipped_cluster_stays_out() {
    let mut hub = Upgraded::from_situation("skipped");
    assert_eq!(hub.settle().tags("web"), "2 1 2");
    assert_eq!(hub.push("web", "3").settle().tags("web"), "3 3 3");
}

#[test]
fn a_skip_outlasts_its_rollout() {
    // `a` was skipped for tag 2, and tag 3 awaits its approval.
    assert_eq!(at_rest("skipped-before", "3 1 2").command("web", &APPROVE).settle().tags("web"), "3 3 3");
}

#[test]
fn an_offline_cluster_catches_up_with_the_last_completed_release() {
    // `b` has missed tag 2, and tag 3 awaits its approval.
    let mut hub = at_rest("offline", "3 2 1");
    assert_eq!(hub.reconnect_all().settle().tags("web"), "3 2 2");
}

#[test]
fn a_freeze_holds_the_rollout_until_it_ends() {
    let mut hub = at_rest("frozen", "2 1 1");
    hub.now.freezes.clear();
    assert_eq!(hub.run(0).tags("web"), "2 2 2");
}

#[test]
fn after_a_failed_canary_the_next_commit_is_tried() {
    let mut hub = at_rest("failed-canary", "bad 1 1");
    assert_eq!(hub.hold("web", "a"), Some(Hold::Failed));
    assert_eq!(hub.push("web", "3").settle().tags("web"), "3 3 3");
}

#[test]
fn after_a_failure_in_a_later_wave_the_next_commit_needs_a_person() {
    // Tag 2 has failed in `a`.
    let mut hub = at_rest("failed-later", "2 2 1");
    assert_eq!(hub.push("web", "3").settle().tags("web"), "2 2 1");
    assert_eq!(hub.command("web", &APPROVE).settle().tags("web"), "3 3 3");
}

#[test]
fn an_abort_lasts_until_a_retry() {
    let mut hub = at_rest("aborted", "2 1 1");
    assert_eq!(hub.command("web", &RETRY).settle().tags("web"), "2 2 2");
}

#[test]
fn a_revert_ends_an_abort() {
    assert_eq!(at_rest("aborted", "2 1 1").push("web", "1").settle().tags("web"), "1 1 1");
}

#[test]
fn a_failure_after_the_upgrade_rolls_back() {
    // The canary has not reported on the bad tag yet.
    let mut hub = Upgraded::from_situation("about-to-fail");
    assert_eq!(hub.tags("web"), "bad 1 1");
    assert_eq!(hub.settle().tags("web"), "1 1 1");
}

#[test]
fn a_release_that_was_rolled_back_stays_out() {
    let mut hub = at_rest("rolled-back", "1 1 1");
    assert_eq!(hub.push("web", "3").settle().tags("web"), "3 3 3");
}

#[test]
fn a_rollback_reaches_the_cluster_that_was_offline() {
    // Tag 2 had completed.
    let mut hub = at_rest("rolling-back", "1 1 2");
    assert_eq!(hub.reconnect_all().settle().tags("web"), "1 1 1");
}

#[test]
fn a_paused_rollback_waits_for_resume() {
    let mut hub = Upgraded::from_situation("paused-rollback");
    let before = hub.tags("web");
    assert!(before.contains('2'));
    assert_eq!(hub.settle().tags("web"), before);
    assert_eq!(hub.command("web", &Verb::Resume).settle().tags("web"), "1 1 1");
}

#[test]
fn a_pin_holds_queued_and_later_commits() {
    // Tag 2 was rolled back, and tag 3 is queued.
    let mut hub = at_rest("pinned", "1 1 1");
    assert_eq!(hub.push("web", "1").push("web", "4").settle().tags("web"), "1 1 1");
    assert_eq!(hub.command("web", &Verb::Unpin).settle().tags("web"), "4 4 4");
}

#[test]
fn a_rename_with_a_new_tag_finishes() {
    let mut hub = Upgraded::from_situation("renaming");
    assert_eq!([hub.run(MINUTE).tags("web"), hub.names()], ["2 1 1", "shop web web"]);
    assert_eq!([hub.settle().tags("web"), hub.names()], ["2 2 2", "shop shop shop"]);
}

#[test]
fn a_plain_rename_finishes_with_the_next_release() {
    let mut hub = at_rest("renaming-only", "1 1 1");
    assert_eq!(hub.names(), "shop web web");
    assert_eq!([hub.push("shop", "2").settle().tags("web"), hub.names()], ["2 2 2", "shop shop shop"]);
}

#[test]
fn a_pin_outlasts_a_rename() {
    // Tag 2 was rolled back, and the rename comes with tag 3.
    let mut hub = at_rest("pinned-and-renamed", "1 1 1");
    assert_eq!([hub.command("shop", &Verb::Unpin).settle().tags("web"), hub.names()], ["3 3 3", "shop shop shop"]);
}

#[test]
fn a_finished_rename_keeps_its_way_back() {
    let mut hub = at_rest("renamed", "2 2 2");
    assert_eq!([hub.command("shop", &ROLL_BACK).settle().tags("web"), hub.names()], ["1 1 1", "shop shop shop"]);
}

#[test]
fn no_rollback_deletes_an_object_that_has_moved() {
    // The Deployment `worker` has moved from the bundle `jobs` to `web`.
    let mut hub = at_rest("moved", "1 1 1");
    assert_eq!(hub.command("web", &ROLL_BACK).settle().tags("worker"), "1 1 1");
}

#[test]
fn a_candidate_is_promoted_after_its_soak() {
    let mut hub = Upgraded::from_situation("promotion");
    assert_eq!(hub.delivery.records.len(), 1);
    assert_eq!(hub.run(MINUTE).command_by("bob", "web-prod", &APPROVE), Err(Refusal::NothingToApprove));
    assert_eq!(hub.settle().tags("web"), "2 1 1");
    assert_eq!(hub.command("web-prod", &APPROVE).settle().tags("web"), "2 2 2");
}

#[test]
fn a_paused_stage_promotes_nothing() {
    // Production needs no approval here.
    let mut hub = at_rest("paused-stage", "2 1 1");
    assert_eq!(hub.command("web-dev", &Verb::Resume).command("web-prod", &Verb::Resume).settle().tags("web"), "2 2 2");
}

#[test]
fn stages_keep_their_own_releases() {
    // Tag 2 is approved for production and has reached `a`, and tag 3 soaks in dev.
    let mut hub = Upgraded::from_situation("two-stages");
    assert_eq!(hub.tags("web"), "3 2 1");
    assert_eq!(hub.settle().tags("web"), "3 2 2");
    assert_eq!(hub.command("web-prod", &APPROVE).settle().tags("web"), "3 3 3");
}

#[test]
fn a_held_deletion_stays_held() {
    // Tag 2 comes with the removal of a PersistentVolumeClaim.
    let mut hub = at_rest("held-deletion", "1 1 1");
    assert_eq!(hub.hold("web", "canary"), Some(Hold::Obstacle(Obstacle::Refused)));
    assert_eq!(hub.approve_deletions("web"), 3);
    assert_eq!(hub.settle().tags("web"), "2 2 2");
}

#[test]
fn an_approved_deletion_needs_no_second_approval() {
    let mut hub = Upgraded::from_situation("approved-deletion");
    assert_eq!(hub.tags("web"), "2 1 1");
    assert_eq!(hub.settle().tags("web"), "2 2 2");
}

#[test]
fn deletions_still_count() {
    // A commit has removed one of four ConfigMaps.
    let hub = at_rest("counted-deletion", "1 1 1");
    let deleted = &hub.delivery.named("main/web").unwrap().deleted;
    assert_eq!(Vec::from_iter(deleted.iter().map(|((_, count), clusters)| (*count, clusters.len()))), [(1, 3)]);
}
