//! Rules 1 to 3: releases, waves, soaks and reverts.

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::MINUTE;
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, CANARY, assert_calm, three_clusters, two_waves, web, web_with_rest};

#[test]
fn the_next_wave_starts_when_the_soak_ends() {
    let mut fleet = web("");
    assert_eq!(fleet.image("web", "2").push().run(5 * MINUTE - 1).tags("web"), "2 1 1");
    assert_eq!(fleet.run(15).tags("web"), "2 2 2");
}

#[test]
fn a_first_wave_can_do_without_a_soak() {
    for (soak, after_half_a_minute) in [("soak: 1m", "2 1 1"), ("soak: 0s", "2 2 2")] {
        let mut fleet = web("");
        let waves = format!("waves: [{{name: canary, selector: {{matchLabels: {{ring: canary}}}}, {soak}}}, {{}}]");
        fleet.policy("default", &waves).image("web", "2").push();
        assert_eq!(fleet.run(30).tags("web"), after_half_a_minute, "{soak}");
        assert_eq!(fleet.run(MINUTE).tags("web"), "2 2 2");
    }
}

#[test]
fn a_single_wave_updates_all_clusters_at_once_and_can_be_rolled_back() {
    let mut fleet = web("");
    assert_eq!(fleet.policy("default", "waves: [{}]").image("web", "2").push().run(1).tags("web"), "2 2 2");
    assert_eq!(fleet.settle().roll_back("web").run(10).tags("web"), "1 1 1");
}

#[test]
fn max_concurrent_starts_one_cluster_after_another() {
    let mut fleet = web("");
    fleet.policy("default", "waves: [{maxConcurrent: 1}]").image("web", "2").push();
    assert_eq!(fleet.tags("web").matches('2').count(), 1);
    assert_eq!(fleet.run(MINUTE).tags("web"), "2 2 2");
}

#[test]
fn groups_go_one_after_another() {
    let mut fleet = web_with_rest("", "groupBy: region, soak: 10m");
    fleet.cluster("a", "region: eu").cluster("b", "region: us").push().settle();
    assert_eq!(fleet.image("web", "2").push().run(10 * MINUTE).tags("web"), "2 2 1");
    assert_eq!(fleet.run(10 * MINUTE).tags("web"), "2 2 2");
}

#[test]
fn cover_adds_a_canary_for_each_kind_of_hardware() {
    let mut fleet = three_clusters("");
    fleet.cluster("canary", "hardware: till").cluster("a", "hardware: till").cluster("b", "hardware: kiosk");
    fleet.policy("default", "waves: [{name: canary, take: 1, cover: [hardware], soak: 10m}, {name: rest}]");
    fleet.bundle("web", "").image("web", "1").push().settle();
    let tags = fleet.image("web", "2").push().run(MINUTE).tags("web");
    assert!(["2 1 2", "1 2 2"].contains(&&*tags), "{tags}");
}

#[test]
fn frequent_commits_starve_no_wave() {
    let mut fleet = web("");
    for tag in 2..=15 {
        fleet.image("web", &tag.to_string()).push().run(2 * MINUTE);
    }
    assert!(fleet.site("a").tag_history("web").len() >= 3, "{}", fleet.histories("web"));
    assert_eq!(fleet.settle().tags("web"), "15 15 15");
}

#[test]
fn a_release_that_pushed_another_aside_finishes_unless_it_is_superseded() {
    let mut fleet = web("");
    for tag in ["2", "3", "4"] {
        fleet.image("web", tag).push().run(30);
    }
    assert_eq!(fleet.tags("web"), "3 1 1");
    assert_eq!(fleet.command("web", &Verb::Supersede).settle().histories("web"), "1,2,3,4 1,4 1,4");
}

#[test]
fn no_further_cluster_gets_a_reverted_change() {
    let mut fleet = web("");
    fleet.image("web", "2").push().run(MINUTE).image("web", "1").push().settle();
    assert_eq!(fleet.histories("web"), "1,2,1 1 1");
}

#[test]
fn a_reverted_variable_cannot_be_approved() {
    let mut fleet = three_clusters("");
    fleet.bundle("web", "variables: {tag: v1}").image("web", "${tag}").push().settle();
    fleet.policy("default", &two_waves("", APPROVAL)).bundle("web", "variables: {tag: v2}").push().settle();
    let commit = Some(fleet.head());
    fleet.bundle("web", "variables: {tag: v1}").push();
    assert!(fleet.refusal("web", &Verb::Approve { commit, wave: None }).is_some());
    assert_eq!(fleet.settle().histories("web"), "v1,v2,v1 v1 v1");
}

#[test]
fn a_commit_that_a_force_push_has_removed_goes_no_further() {
    let mut fleet = web_with_rest("", APPROVAL);
    let base = fleet.head();
    let commit = Some(fleet.image("web", "2").push().settle().head());
    fleet.image("web", "3").force_push(&base);
    assert!(fleet.refusal("web", &Verb::Approve { commit, wave: None }).is_some());
    assert_eq!(fleet.settle().approve("web").settle().histories("web"), "1,2,3 1,3 1,3");
}

#[test]
fn a_value_that_the_canary_does_not_use_goes_to_one_cluster_first() {
    let mut fleet = three_clusters("");
    let spec = |tag: &str| {
        let only_rest = "selector: {matchLabels: {ring: rest}}";
        format!("variables: {{tag: v1}}, overrides: [{{{only_rest}, variables: {{tag: {tag}}}}}]")
    };
    fleet.bundle("web", &spec("v1")).image("web", "${tag}").push().settle();
    assert_eq!(fleet.bundle("web", &spec("v2")).push().run(4 * MINUTE).tags("web").matches("v2").count(), 1);
    assert_eq!(fleet.settle().tags("web"), "v1 v2 v2");
    assert_eq!(fleet.bundle("web", &spec("bad3")).push().settle().tags("web").matches("bad3").count(), 1);
}

#[test]
fn a_release_keeps_its_policy_except_for_an_added_approval() {
    let mut fleet = web("");
    fleet.image("web", "2").push().run(MINUTE);
    fleet.policy("default", &two_waves("", "").replace("5m", "1h")).push();
    assert_eq!(fleet.run(5 * MINUTE).tags("web"), "2 2 2");

    fleet.policy("default", &two_waves("", "")).image("web", "3").push().run(MINUTE);
    fleet.policy("default", &two_waves("", APPROVAL)).push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("3 2 2", Some(Hold::Approval)));
    assert_eq!(fleet.approve("web").settle().tags("web"), "3 3 3");
}

#[test]
fn clusters_that_match_no_wave_go_last() {
    let mut fleet = web("");
    fleet.policy("default", &format!("waves: [{CANARY}]")).image("web", "2").push();
    assert_eq!(fleet.run(4 * MINUTE).tags("web"), "2 1 1");
    assert_eq!(fleet.settle().tags("web"), "2 2 2");
}

#[test]
fn a_long_history_is_forgotten_and_the_last_release_can_still_be_rolled_back() {
    let mut fleet = web("");
    fleet.policy("default", "waves: [{}]");
    let mut bodies = Vec::new();
    for tag in 2..=60 {
        fleet.image("web", &tag.to_string()).push().run(10);
        bodies.push(fleet.log().state().referenced().len());
    }
    assert_eq!(bodies[45], bodies[58]);
    assert_eq!(fleet.roll_back("web").settle().tags("web"), "59 59 59");
    assert_calm(&fleet);
}

#[test]
fn objects_with_a_version_or_hash_in_their_name_revert_no_release() {
    for suffixes in [["v2", "v3", "v4"], ["5h2k9d8fct", "7bmg4t6c2h", "f9k8d5b7mt"]] {
        let mut fleet = web_with_rest("", APPROVAL);
        let mut commits = Vec::new();
        for suffix in suffixes {
            let settings = format!("settings-{suffix}");
            let reader = format!("        envFrom: [{{configMapRef: {{name: {settings}}}}}]\n");
            fleet.write("web/web.yaml", yaml::deployment("web", suffix) + &reader);
            fleet.write("web/settings.yaml", yaml::config_map(&settings, suffix));
            let job = yaml::hook(&format!("migrate-{suffix}"), "pre-upgrade", suffix);
            commits.push(fleet.write("web/migrate.yaml", job).push().run(10 * MINUTE).head());
        }
        for commit in commits {
            fleet.command("web", &Verb::Approve { commit: Some(commit), wave: None }).run(10 * MINUTE);
        }
        assert_eq!(fleet.site("a").tag_history("web")[1..], suffixes);
        assert_calm(&fleet);
    }
}

#[test]
fn removing_an_added_object_reverts_its_release() {
    let mut fleet = web_with_rest("", APPROVAL);
    let commit = Some(fleet.config("web", "flag", "on").push().settle().head());
    fleet.remove("web/flag.yaml").push();
    assert!(fleet.refusal("web", &Verb::Approve { commit, wave: None }).is_some());
    assert_eq!(fleet.settle().values("flag"), "- - -");
}

#[test]
fn the_first_of_several_waves_soaks_for_a_minute_unless_it_says_otherwise() {
    for (soak, after_50_secs) in [("", "2 1 1"), ("soak: 0s", "2 2 2")] {
        let mut fleet = web("");
        fleet.policy("default", &format!("waves: [{{take: 1, {soak}}}, {{}}]")).image("web", "2").push().run(50);
        assert_eq!(fleet.tags("web"), after_50_secs);
        assert_eq!(fleet.run(60).tags("web"), "2 2 2");
    }
}
