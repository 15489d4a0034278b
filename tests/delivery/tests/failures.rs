//! Rules 4, 6 and 7: how real failures become doubt, failed releases and stops.

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{ROLLS_BACK, assert_calm, three_clusters, two_waves, web, web_with_rest};

const RETRY: Verb = Verb::Retry { cluster: None };

#[test]
fn a_crash_stays_in_the_canary_until_a_fix_arrives() {
    let mut fleet = web("");
    fleet.image("web", "bad2").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("bad2 1 1", Some(Hold::Failed)));
    assert_eq!(fleet.image("web", "3").push().settle().histories("web"), "1,bad2,3 1,3 1,3");
    assert_calm(&fleet);
}

#[test]
fn a_crashing_update_goes_back_after_the_crash_grace() {
    let mut fleet = web(ROLLS_BACK);
    assert_eq!(fleet.image("web", "bad2").push().run(2 * MINUTE - 1).tags("web"), "bad2 1 1");
    assert_eq!(fleet.run(MINUTE).tags("web"), "1 1 1");
    assert_eq!(fleet.settle().histories("web"), "1,bad2,1 1 1");
    assert_calm(&fleet);
}

#[test]
fn a_crash_that_ends_within_the_grace_only_restarts_the_soak() {
    let mut fleet = web(ROLLS_BACK);
    fleet.image("web", "2").push().run(4 * MINUTE).site("canary").crash("web");
    fleet.run(MINUTE).site("canary").repair("web");
    assert_eq!(fleet.run(4 * MINUTE).tags("web"), "2 1 1");
    assert_eq!(fleet.settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn a_crash_late_in_the_soak_fails_the_release() {
    let mut fleet = web(ROLLS_BACK);
    fleet.image("web", "2").push().run(4 * MINUTE).site("canary").crash("web");
    assert_eq!(fleet.settle().histories("web"), "1,2,1 1 1");
}

#[test]
fn a_crash_after_the_rollout_moves_nothing_back() {
    let mut fleet = web(ROLLS_BACK);
    fleet.image("web", "2").push().settle().site("a").crash("web");
    assert_eq!(fleet.settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn a_first_installation_has_until_the_deadline() {
    let mut fleet = three_clusters(ROLLS_BACK);
    fleet.push().site("canary").crash("web");
    fleet.bundle("web", "").image("web", "1").push().run(10 * MINUTE).site("canary").repair("web");
    assert_eq!(fleet.settle().tags("web"), "1 1 1");
}

#[test]
fn a_first_installation_that_fails_stays_where_it_is() {
    let mut fleet = three_clusters(ROLLS_BACK);
    fleet.bundle("web", "").image("web", "bad1").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("bad1 - -", Some(Hold::Withdrawn)));
    assert_eq!(fleet.image("web", "2").push().settle().histories("web"), "bad1,2 2 2");
}

#[test]
fn an_update_that_never_starts_goes_back_at_the_deadline() {
    let mut fleet = web(ROLLS_BACK);
    fleet.write("web/web.yaml", yaml::deployment("web", "slow2") + "  progressDeadlineSeconds: 3600\n").push();
    assert_eq!(fleet.run(14 * MINUTE).tags("web"), "slow2 1 1");
    assert_eq!(fleet.run(2 * MINUTE).tags("web"), "1 1 1");
}

#[test]
fn a_manifest_that_the_api_server_rejects_fails_the_release_at_once() {
    let mut fleet = web(ROLLS_BACK);
    let other_selector = yaml::deployment("web", "2").replace("app: web", "app: shop");
    fleet.write("web/web.yaml", other_selector).push().run(30);
    assert_eq!((&*fleet.histories("web"), fleet.hold("web", "a")), ("1 1 1", Some(Hold::Withdrawn)));
    assert_calm(&fleet);
}

#[test]
fn an_unrelated_commit_does_not_carry_a_crash_past_the_canary() {
    for policy in ["", ROLLS_BACK] {
        let mut fleet = web(policy);
        fleet.image("web", "bad2").push().settle().config("web", "text", "hello").push().settle();
        assert_eq!(
            [fleet.site("a").tag_history("web").join(","), fleet.site("b").tag_history("web").join(",")],
            ["1"; 2]
        );
        assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "3 3 3", "{policy}");
    }
}

/// `web:2` works in the canary, and crashes in `a`.
fn failure_in_the_second_wave(policy: &str) -> Fleet {
    let mut fleet = web_with_rest(policy, "soak: 5m");
    fleet.image("web", "2").push().run(6 * MINUTE).site("a").crash("web");
    fleet.settle().site("a").repair("web");
    fleet.settle();
    fleet
}

#[test]
fn a_failure_in_a_later_wave_takes_all_waves_back_and_waits_for_a_related_change() {
    let mut fleet = failure_in_the_second_wave(ROLLS_BACK);
    assert_eq!(fleet.histories("web"), "1,2,1 1,2,1 1,2,1");
    fleet.config("web", "text", "hello").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("2 1 1", Some(Hold::Stopped)));
    assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "3 3 3");
}

#[test]
fn an_approval_lets_an_unrelated_commit_past_the_stop() {
    let mut fleet = failure_in_the_second_wave(ROLLS_BACK);
    fleet.config("web", "text", "hello").push().settle().approve("web").settle();
    assert_eq!([fleet.tags("web"), fleet.values("text")], ["2 2 2", "hello hello hello"]);
}

#[test]
fn retry_deploys_the_failed_release_again() {
    let mut fleet = failure_in_the_second_wave(ROLLS_BACK);
    assert_eq!(fleet.command("web", &RETRY).settle().tags("web"), "2 2 2");
}

#[test]
fn a_failure_within_the_budget_goes_back_alone() {
    let fleet = failure_in_the_second_wave(&format!("{ROLLS_BACK}, failureBudget: 1"));
    assert_eq!(fleet.histories("web"), "1,2 1,2,1 1,2");
}

#[test]
fn resume_goes_on_without_the_failed_cluster() {
    let mut fleet = web("");
    fleet.cluster("a", "ring: canary").push().settle();
    fleet.image("web", "2").push().run(MINUTE).site("canary").crash("web");
    assert_eq!(fleet.settle().tags("web"), "2 2 1");
    assert_eq!(fleet.command("web", &Verb::Resume).settle().tags("web"), "2 2 2");
}

#[test]
fn with_continue_a_failure_holds_nothing() {
    let mut fleet = web("onFailure: continue");
    assert_eq!(fleet.image("web", "bad2").push().settle().tags("web"), "bad2 bad2 bad2");
}

#[test]
fn a_canary_that_was_already_broken_proves_nothing() {
    let mut fleet = web(ROLLS_BACK);
    fleet.site("canary").crash("web");
    fleet.settle().config("web", "text", "hello").push().settle();
    assert_eq!(fleet.values("text"), "hello - -");
    fleet.site("canary").repair("web");
    assert_eq!(fleet.settle().values("text"), "hello hello hello");
}

#[test]
fn a_failed_hook_fails_the_release_at_once() {
    let mut fleet = web(ROLLS_BACK);
    fleet.write("web/hook.yaml", yaml::hook("migrate", "pre-upgrade", "bad")).image("web", "2").push().run(MINUTE);
    assert_eq!((&*fleet.histories("web"), fleet.hold("web", "a")), ("1 1 1", Some(Hold::Withdrawn)));
    assert_calm(&fleet);
}

#[test]
fn pause_after_hooks_keeps_a_release_whose_migration_has_run() {
    let mut fleet = web(&format!("{ROLLS_BACK}, pauseAfterHooks: true"));
    assert_eq!(fleet.image("web", "bad2").push().settle().tags("web"), "1 1 1");
    fleet.write("web/hook.yaml", yaml::hook("migrate", "pre-upgrade", "3")).image("web", "bad3").push().settle();
    assert_eq!([fleet.tags("migrate"), fleet.tags("web")], ["3 - -", "bad3 1 1"]);
}

#[test]
fn a_site_that_is_cut_off_goes_back_by_itself_and_tries_again_on_retry() {
    let mut fleet = web("");
    fleet.policy("default", &two_waves("revertIfCutOff: 2m", "")).image("web", "2").push().settle();
    fleet.image("web", "cutoff3").push().settle();
    assert_eq!(fleet.histories("web"), "1,2,cutoff3,2 1,2 1,2");
    assert_eq!(fleet.hold("web", "a"), Some(Hold::Failed));
    assert_eq!(fleet.command("web", &RETRY).settle().histories("web"), "1,2,cutoff3,2,cutoff3,2 1,2 1,2");
    assert_eq!(fleet.image("web", "4").push().settle().tags("web"), "4 4 4");
    assert_calm(&fleet);
}

#[test]
fn a_site_that_has_reverted_itself_is_calm_after_the_automatic_rollback() {
    let mut fleet = web(&format!("{ROLLS_BACK}, revertIfCutOff: 2m"));
    fleet.image("web", "cutoff2").config("web", "text", "hello").push().settle();
    assert_eq!([fleet.histories("web"), fleet.values("text")], ["1,cutoff2,1 1 1", "- - -"]);
    assert_calm(&fleet);
}
