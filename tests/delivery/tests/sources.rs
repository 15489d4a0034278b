//! A team's source beside the root source.

use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, assert_calm, two_waves, web};

/// The root runs `web:1`, and the source `team` runs `api:1`.
fn with_team(may: &str, spec: &str) -> Fleet {
    let mut fleet = web("");
    fleet.write("team.drover.yaml", yaml::source("team", &format!("namespaces: [shop], {may}")));
    fleet.bundle("team:api", spec).image("team:api", "1").push().settle();
    assert_eq!(fleet.tags("api"), "1 1 1");
    fleet
}

#[test]
fn a_team_follows_the_roots_default_policy() {
    let mut fleet = with_team("", "");
    assert_eq!(fleet.image("team:api", "2").push().run(MINUTE).tags("api"), "2 1 1");
    fleet.policy("default", &two_waves("", APPROVAL)).push().settle();
    assert_eq!(fleet.hold("team/api", "a"), Some(Hold::Approval));
    assert_eq!(fleet.cluster("c", "").push().settle().tags("api"), "2 1 1 1");
    assert_eq!(fleet.approve("team/api").settle().tags("api"), "2 2 2 2");
}

#[test]
fn a_release_with_a_policy_that_is_no_longer_permitted_goes_on_only_under_a_permitted_one() {
    let mut fleet = with_team("rollouts: [default]", "");
    fleet.image("team:api", "2").push().run(MINUTE).policy("strict", &two_waves("", APPROVAL));
    fleet.write("team.drover.yaml", yaml::source("team", "namespaces: [shop], rollouts: [strict]"));
    assert_eq!(fleet.write("team:README.md", "The API").push().settle().tags("api"), "2 1 1");
    assert_eq!(fleet.approve("team/api").settle().tags("api"), "2 2 2");
}

#[test]
fn an_error_in_one_source_holds_nothing_in_another() {
    let mut fleet = with_team("", "");
    fleet.config("web", "old", "1").push().settle();
    assert_ne!(fleet.write("team:api/drover.yaml", "spec: [").remove("web/old.yaml").push_with_errors(), "");
    assert_eq!([fleet.settle().values("old"), fleet.tags("api")], ["- - -", "1 1 1"]);
}

#[test]
fn a_team_cannot_take_an_object_from_the_root_by_declaring_it() {
    let mut fleet = with_team("", "");
    fleet.write("team:api/web.yaml", yaml::deployment("web", "2")).push_with_errors();
    assert_eq!([fleet.settle().histories("web"), fleet.owners("Deployment", "web")], ["1 1 1", "web web web"]);
}

#[test]
fn a_root_release_that_breaks_a_teams_dependent_stays_in_the_canary() {
    let mut fleet = with_team("", "dependsOn: [{bundle: main/web}]");
    assert_eq!(fleet.image("web", "breaks-api").push().settle().tags("web"), "breaks-api 1 1");
    assert_eq!(fleet.image("web", "2").push().settle().tags("web"), "2 2 2");
    assert_calm(&fleet);
}
