//! Rule 8: the order of dependent applications, and which of them is blamed.

use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, ROLLS_BACK, assert_calm, three_clusters, two_waves, web_and_db};

const NEEDS_DB: &str = "dependsOn: [{bundle: db}]";

fn gate_db(fleet: &mut Fleet) -> &mut Fleet {
    fleet.policy("gated", &two_waves("", APPROVAL)).bundle("db", "rollout: gated").push()
}

#[test]
fn a_dependent_is_not_installed_or_failed_while_its_dependency_crashes() {
    let mut fleet = three_clusters(ROLLS_BACK);
    fleet.bundle("db", "").image("db", "bad1").bundle("web", NEEDS_DB).image("web", "1").push().settle();
    assert_eq!(fleet.tags("web"), "- - -");
    assert_eq!(fleet.image("db", "2").push().settle().tags("web"), "1 1 1");
}

#[test]
fn a_dependent_waits_for_its_dependencys_change_of_the_same_commit() {
    let mut fleet = web_and_db("", NEEDS_DB);
    gate_db(&mut fleet).image("db", "2").image("web", "2").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("2 1 1", Some(Hold::Dependency)));
    assert_eq!(fleet.approve("db").settle().tags("web"), "2 2 2");
}

#[test]
fn only_until_current_waits_for_earlier_commits() {
    for (until, tags) in [("healthy", "2 2 2"), ("current", "2 1 1")] {
        let mut fleet = web_and_db("", &format!("dependsOn: [{{bundle: db, until: {until}}}]"));
        gate_db(&mut fleet).image("db", "2").push().settle();
        assert_eq!(fleet.image("web", "2").push().settle().tags("web"), tags, "{until}");
    }
}

#[test]
fn a_healthy_dependency_that_breaks_its_dependent_goes_back() {
    let mut fleet = web_and_db(ROLLS_BACK, NEEDS_DB);
    fleet.image("db", "breaks-web").push().settle();
    assert_eq!([fleet.histories("db"), fleet.histories("web")], ["1,breaks-web,1 1 1", "1 1 1"]);
    assert_calm(&fleet);
}

#[test]
fn a_dependent_is_not_blamed_while_its_dependency_is_down() {
    let mut fleet = web_and_db(ROLLS_BACK, NEEDS_DB);
    fleet.image("web", "2").push().run(MINUTE).site("canary").crash("db");
    fleet.run(30).site("canary").crash("web");
    assert_eq!(fleet.settle().tags("web"), "2 1 1");
    fleet.site("canary").repair("db");
    fleet.site("canary").repair("web");
    assert_eq!(fleet.settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn two_suspects_wait_until_one_is_rolled_back() {
    let mut fleet = web_and_db(ROLLS_BACK, NEEDS_DB);
    fleet.image("web", "2").push().run(MINUTE).image("db", "breaks-web").push().settle();
    assert_eq!([fleet.tags("db"), fleet.tags("web")], ["breaks-web 1 1", "2 1 1"]);
    fleet.roll_back("db").settle();
    assert_eq!([fleet.tags("db"), fleet.histories("web")], ["1 1 1", "1,2 1,2 1,2"]);
}

#[test]
fn an_unrelated_bundle_holds_a_release_only_with_watch_all_and_never_fails_it() {
    let all = "breaks-web breaks-web breaks-web";
    for (watch, tags) in [("dependents", all), ("all", "breaks-web 1 1")] {
        let mut fleet = web_and_db(&format!("{ROLLS_BACK}, watch: {watch}"), "");
        assert_eq!(fleet.image("db", "breaks-web").push().settle().tags("db"), tags, "{watch}");
    }
}

#[test]
fn a_change_of_a_cluster_scoped_object_watches_all_bundles() {
    let mut fleet = web_and_db(ROLLS_BACK, "");
    fleet.write("db/role.yaml", "apiVersion: rbac.authorization.k8s.io/v1\nkind: ClusterRole\nmetadata: {name: db}\n");
    assert_eq!(fleet.image("db", "breaks-web").push().settle().tags("db"), "breaks-web 1 1");
}

#[test]
fn a_dependent_restarts_for_a_new_password_only_where_its_dependency_has_it() {
    let mut fleet = web_and_db("", NEEDS_DB);
    let reader = yaml::deployment("web", "1") + "        envFrom: [{configMapRef: {name: login}}]\n";
    fleet.config("db", "login", "one").write("web/web.yaml", reader).push().settle();
    let generations = |fleet: &Fleet| {
        fleet.each(|site| Some(site.object("Deployment", "web")?["metadata"]["generation"].to_string()))
    };
    assert_eq!(generations(&fleet), "2 2 2");
    gate_db(&mut fleet).config("db", "login", "two").push().settle();
    assert_eq!([fleet.values("login"), generations(&fleet)], ["two one one", "3 2 2"]);
    assert_eq!(generations(fleet.approve("db").settle()), "3 3 3");
}

#[test]
fn a_dependency_is_removed_only_after_its_dependent() {
    let mut fleet = web_and_db("", NEEDS_DB);
    fleet.remove("web").remove("db").push().settle().approve_deletions("db").settle();
    assert_eq!(fleet.tags("db"), "1 1 1");
    assert_eq!(fleet.approve_deletions("web").settle().bundles(), "- - -");
}

#[test]
fn a_new_cluster_gets_the_dependency_and_then_the_dependent() {
    let mut fleet = web_and_db("", "dependsOn: [{bundle: db, until: current}]");
    gate_db(&mut fleet).image("db", "2").image("web", "2").push().settle().cluster("c", "").push().settle();
    assert_eq!([fleet.tags("db"), fleet.tags("web")], ["2 1 1 1"; 2]);
}

#[test]
fn a_dependency_in_another_cluster_of_the_site_goes_first() {
    let mut fleet = Fleet::default();
    fleet.cluster("server", "site: oslo, role: db").cluster("till", "site: oslo, role: web");
    fleet.policy("default", "waves: [{}]").policy("gated", "waves: [{approval: required}]");
    fleet.bundle("db", "targets: [{selector: {matchLabels: {role: db}}}], rollout: gated");
    let needs_db = "dependsOn: [{bundle: db, sameLabel: site}]";
    fleet.bundle("web", &format!("targets: [{{selector: {{matchLabels: {{role: web}}}}}}], {needs_db}"));
    for (tag, before) in [("1", "- -"), ("2", "- 1")] {
        assert_eq!(fleet.image("db", tag).image("web", tag).push().settle().tags("web"), before);
        assert_eq!(fleet.approve("db").settle().tags("web"), format!("- {tag}"));
    }
}

#[test]
fn a_dependent_does_not_ship_while_its_dependency_has_an_error() {
    let mut fleet = web_and_db("", NEEDS_DB);
    assert_ne!(fleet.image("web", "2").write("db/db.yaml", "kind: [Deployment").push_with_errors(), "");
    assert_eq!(fleet.settle().tags("web"), "1 1 1");
    assert_eq!(fleet.image("db", "1").push().settle().tags("web"), "2 2 2");
}

#[test]
fn an_image_that_cannot_be_pulled_leaves_no_other_suspect() {
    let mut fleet = web_and_db(ROLLS_BACK, NEEDS_DB);
    fleet.image("db", "2").push().run(30).image("web", "missing2").push().settle();
    assert_eq!([fleet.histories("db"), fleet.histories("web")], ["1,2 1,2 1,2", "1,missing2,1 1 1"]);
}

#[test]
fn a_later_commit_does_not_take_a_dependent_past_its_dependency() {
    let mut fleet = web_and_db(ROLLS_BACK, NEEDS_DB);
    fleet.image("db", "bad2").image("web", "2").push().settle();
    assert_eq!(fleet.config("web", "text", "hello").push().settle().tags("web"), "1 1 1");
    assert_eq!(fleet.image("db", "3").push().settle().tags("web"), "2 2 2");
}
