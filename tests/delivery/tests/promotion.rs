//! Stages that `promotedFrom` joins into one pipeline.

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{IN_PRODUCTION, IN_STAGING, ROLLS_BACK, assert_calm};

/// Declares the stages `web-staging` and `web-prod`. `host` is a variable of the second.
fn declare<'a>(fleet: &'a mut Fleet, host: &str) -> &'a mut Fleet {
    let staging = yaml::bundle("web-staging", &format!("{IN_STAGING}, variables: {{host: staging}}"));
    let spec = format!("{IN_PRODUCTION}, variables: {{host: {host}}}, promotedFrom: web-staging, rollout: manual");
    fleet.write("web/drover.yaml", staging + &yaml::bundle("web-prod", &spec))
}

/// The cluster `staging` soaks for five minutes, and then `a` and `b` need an approval. All run `web:1`.
fn pipeline(policy: &str) -> Fleet {
    let mut fleet = Fleet::default();
    fleet.cluster("staging", "env: staging").cluster("a", "env: production").cluster("b", "env: production");
    fleet.policy("default", &format!("waves: [{{name: all, soak: 5m}}], {policy}"));
    fleet.policy("manual", &format!("waves: [{{name: all, approval: required, soak: 5m}}], {policy}"));
    declare(&mut fleet, "www").image("web", "1").config("web", "host", "${host}").push().settle();
    assert_eq!(fleet.tags("web"), "1 - -");
    fleet.approve("web-prod").settle();
    assert_eq!([fleet.tags("web"), fleet.values("host")], ["1 1 1", "staging www www"]);
    fleet
}

#[test]
fn production_can_be_approved_only_after_staging_has_passed() {
    let mut fleet = pipeline("");
    fleet.image("web", "2").push().run(MINUTE);
    assert!(fleet.refusal("web-prod", &Verb::Approve { commit: None, wave: None }).is_some());
    assert_eq!(fleet.settle().hold("web-prod", "a"), Some(Hold::Approval));
    assert_eq!(fleet.approve("web-prod").settle().tags("web"), "2 2 2");
}

#[test]
fn a_newer_commit_that_fails_in_staging_does_not_hold_a_proven_one() {
    let mut fleet = pipeline(ROLLS_BACK);
    fleet.image("web", "2").push().settle().image("web", "bad3").push().settle();
    assert_eq!(fleet.approve("web-prod").settle().histories("web"), "1,2,bad3,2 1,2 1,2");
}

#[test]
fn a_release_that_begins_to_fail_in_staging_waits() {
    let mut fleet = pipeline(ROLLS_BACK);
    fleet.image("web", "2").push().settle().site("staging").crash("web");
    assert_eq!(fleet.run(MINUTE).approve("web-prod").settle().tags("web"), "2 1 1");
    fleet.site("staging").repair("web");
    assert_eq!(fleet.settle().tags("web"), "2 2 2");
}

#[test]
fn a_value_of_production_goes_to_one_cluster_first() {
    let mut fleet = pipeline("");
    declare(&mut fleet, "shop").push().approve("web-prod").run(MINUTE);
    assert_eq!(fleet.values("host").matches("shop").count(), 1);
    assert_eq!(fleet.settle().values("host"), "staging shop shop");
}

#[test]
fn a_hotfix_skips_staging_but_not_the_approval() {
    let mut fleet = pipeline("");
    fleet.site("staging").set_offline(true);
    let commit = fleet.image("web", "2").push().head();
    assert_eq!(fleet.command("web-prod", &Verb::Hotfix(commit)).settle().tags("web"), "1 1 1");
    assert_eq!(fleet.approve("web-prod").settle().tags("web"), "1 2 2");
}

#[test]
fn a_rollback_of_staging_keeps_the_commit_from_production() {
    let mut fleet = pipeline("");
    fleet.image("web", "2").push().settle().roll_back("web-staging").settle();
    assert!(fleet.refusal("web-prod", &Verb::Approve { commit: None, wave: None }).is_some());
    assert_eq!(fleet.settle().histories("web"), "1,2,1 1 1");
}

#[test]
fn each_stage_is_rolled_back_by_itself() {
    let mut fleet = pipeline("");
    fleet.image("web", "2").push().settle().approve("web-prod").settle();
    assert_eq!(fleet.roll_back("web-prod").settle().tags("web"), "2 1 1");
    assert_eq!(fleet.image("web", "3").push().settle().tags("web"), "3 1 1");
    assert_eq!(fleet.approve("web-prod").settle().tags("web"), "3 3 3");
    assert_eq!(fleet.roll_back("web-staging").settle().tags("web"), "2 3 3");
}

#[test]
fn a_new_production_cluster_gets_the_approved_commit() {
    let mut fleet = pipeline("");
    declare(&mut fleet, "shop").image("web", "2").push().settle().cluster("c", "env: production").push().settle();
    assert_eq!([fleet.tags("web"), fleet.values("host")], ["2 1 1 1", "staging www www www"]);
}

#[test]
fn a_cluster_that_changes_stages_gets_that_stages_release_and_keeps_its_objects() {
    let mut fleet = pipeline("");
    let uids = fleet.image("web", "2").push().settle().uids("Deployment", "web");
    fleet.cluster("a", "env: staging").push().settle();
    assert_eq!([fleet.tags("web"), fleet.values("host")], ["2 2 1", "staging staging www"]);
    fleet.cluster("staging", "env: production").push().settle();
    assert_eq!([fleet.tags("web"), fleet.values("host")], ["1 2 1", "www staging www"]);
    assert_eq!([&fleet.bundles(), &fleet.uids("Deployment", "web")], ["web-prod web-staging web-prod", &uids]);
    assert_calm(&fleet);
}

#[test]
fn a_stage_without_clusters_holds_the_next() {
    let mut fleet = pipeline("");
    fleet.cluster("staging", "env: production").push().settle().image("web", "2").push().settle();
    assert!(fleet.refusal("web-prod", &Verb::Approve { commit: None, wave: None }).is_some());
    assert_eq!(fleet.settle().tags("web"), "1 1 1");
}

#[test]
fn one_cluster_can_have_both_stages_in_different_namespaces() {
    let mut fleet = Fleet::default();
    fleet.cluster("only", "").policy("default", &format!("waves: [{{soak: 5m}}], {ROLLS_BACK}"));
    let staging = yaml::bundle("web-staging", "variables: {name: {default: test, identity: true}}")
        .replace("namespace: shop", "namespace: test");
    let production =
        yaml::bundle("web-prod", "variables: {name: {default: live, identity: true}}, promotedFrom: web-staging");
    fleet.write("web/drover.yaml", staging + &production);
    for tag in ["1", "bad2", "3"] {
        let manifest = yaml::deployment("web", tag).replace("{name: web}", "{name: '${name}'}");
        fleet.write("web/web.yaml", manifest).push().settle();
    }
    assert_eq!([fleet.histories("test"), fleet.histories("live")], ["1,bad2,1,3", "1,3"]);
}

#[test]
fn two_running_bundles_can_become_stages() {
    let mut fleet = Fleet::default();
    fleet.cluster("staging", "env: staging").cluster("a", "env: production").policy("default", "waves: [{soak: 5m}]");
    let declarations = |link: &str| {
        yaml::bundle("web-staging", IN_STAGING) + &yaml::bundle("web-prod", &format!("{IN_PRODUCTION}, {link}"))
    };
    fleet.write("web/drover.yaml", declarations("")).image("web", "1").push().settle();
    fleet.write("web/drover.yaml", declarations("promotedFrom: web-staging")).image("web", "2").push();
    assert_eq!(fleet.run(MINUTE).tags("web"), "2 1");
    assert_eq!(fleet.settle().tags("web"), "2 2");
    fleet.write("web/drover.yaml", declarations("")).image("web", "3").push();
    assert_eq!(fleet.run(MINUTE).histories("web"), "1,2,3 1,2,3");
}

#[test]
fn one_bundle_can_be_split_into_stages() {
    let mut fleet = Fleet::default();
    fleet.cluster("staging", "env: staging").cluster("a", "env: production").policy("default", "waves: [{soak: 5m}]");
    let uids = fleet.bundle("web", "").image("web", "1").push().settle().uids("Deployment", "web");
    let production = yaml::bundle("web", &format!("{IN_PRODUCTION}, promotedFrom: web-staging"));
    fleet.write("web/drover.yaml", yaml::bundle("web-staging", IN_STAGING) + &production).push().settle();
    assert_eq!(fleet.image("web", "2").push().run(MINUTE).tags("web"), "2 1");
    assert_eq!([&fleet.settle().bundles(), &fleet.uids("Deployment", "web")], ["web-staging web", &uids]);
    assert_eq!(fleet.tags("web"), "2 2");
}

#[test]
fn each_stage_approves_its_own_deletions() {
    let mut fleet = pipeline("");
    fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle().approve("web-prod").settle();
    fleet.remove("web/claim.yaml").push().approve_deletions("web-staging").settle().approve("web-prod").settle();
    assert_eq!(fleet.owners("PersistentVolumeClaim", "data"), "- web-prod web-prod");
    assert_eq!(fleet.approve_deletions("web-prod").settle().owners("PersistentVolumeClaim", "data"), "- - -");
}

#[test]
fn a_deleted_folder_leaves_all_stages() {
    let mut fleet = pipeline("");
    fleet.remove("web").push().approve_deletions("web-staging").settle();
    assert_eq!(fleet.tags("web"), "- 1 1");
    assert_eq!(fleet.approve("web-prod").settle().approve_deletions("web-prod").settle().bundles(), "- - -");
}

/// The clusters `dev`, `qa` and `live`, each with its name as the label `env`.
fn three_environments() -> Fleet {
    let mut fleet = Fleet::default();
    fleet.cluster("dev", "env: dev").cluster("qa", "env: qa").cluster("live", "env: live");
    fleet.policy("default", "waves: [{soak: 5m}]").image("web", "1");
    fleet
}

/// Each stage is an environment, with the one that it is promoted from.
fn chain<'a>(fleet: &'a mut Fleet, stages: &[(&str, Option<&str>)]) -> &'a mut Fleet {
    let bundles = stages.iter().map(|(name, upstream)| {
        let link = upstream.map(|upstream| format!("promotedFrom: {upstream}")).unwrap_or_default();
        yaml::bundle(name, &format!("targets: [{{selector: {{matchLabels: {{env: {name}}}}}}}], {link}"))
    });
    fleet.write("web/drover.yaml", bundles.collect::<String>())
}

#[test]
fn two_stages_with_one_upstream_do_not_wait_for_each_other() {
    let mut fleet = three_environments();
    chain(&mut fleet, &[("dev", None), ("qa", Some("dev")), ("live", Some("dev"))]).push().settle();
    assert_eq!(fleet.image("web", "2").push().run(MINUTE).tags("web"), "2 1 1");
    assert_eq!(fleet.run(5 * MINUTE).tags("web"), "2 2 2");
    fleet.settle().roll_back("qa").image("web", "3").push().settle();
    assert_eq!(fleet.tags("web"), "3 1 3");
}

#[test]
fn a_stage_can_be_inserted_and_removed() {
    let mut fleet = three_environments();
    let two = [("dev", None), ("live", Some("dev"))];
    chain(&mut fleet, &two).push().settle();
    chain(&mut fleet, &[("dev", None), ("qa", Some("dev")), ("live", Some("qa"))]).push().settle();
    assert_eq!(fleet.image("web", "2").push().run(7 * MINUTE).histories("web"), "1,2 1,2 1");
    chain(fleet.settle(), &two).image("web", "3").push().settle();
    assert_eq!(fleet.tags("web"), "3 2 3");
    assert_eq!(fleet.approve_deletions("qa").settle().bundles(), "dev - live");
}

#[test]
fn in_one_cluster_a_bad_dependency_stays_in_its_stage() {
    let mut fleet = Fleet::default();
    fleet.cluster("only", "").policy("default", &format!("waves: [{{soak: 5m}}], {ROLLS_BACK}"));
    for (folder, dev, staging) in
        [("db", "", ""), ("web", "dependsOn: [{bundle: db-dev}]", "dependsOn: [{bundle: db-staging}]")]
    {
        let dev = yaml::bundle(
            &format!("{folder}-dev"),
            &format!("variables: {{env: {{default: dev, identity: true}}}}, {dev}"),
        );
        let staging =
            format!("variables: {{env: {{default: staging, identity: true}}}}, promotedFrom: {folder}-dev, {staging}");
        fleet.write(&format!("{folder}/drover.yaml"), dev + &yaml::bundle(&format!("{folder}-staging"), &staging));
    }
    let mut release = |folder: &str, tag: &str| {
        let manifest = yaml::deployment(&format!("{folder}-${{env}}"), tag);
        let quoted = manifest.replace(&format!(" {folder}-${{env}}}}"), &format!(" '{folder}-${{env}}'}}"));
        fleet.write(&format!("{folder}/all.yaml"), quoted);
        if folder == "db" {
            fleet.push().settle();
        }
    };
    release("web", "1");
    release("db", "1");
    release("db", "breaks-web-${env}");
    release("web", "2");
    release("db", "3");
    assert_eq!([fleet.histories("db-dev"), fleet.histories("db-staging")], ["1,breaks-web-dev,1,3", "1,3"]);
    assert_eq!([fleet.histories("web-dev"), fleet.histories("web-staging")], ["1,2"; 2]);
}
