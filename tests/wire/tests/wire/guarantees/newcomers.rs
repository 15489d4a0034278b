//! A new cluster gets what its peers run, with its own values.

use anyhow::{Result, ensure};
use tests_tools::fleet::Repo;
use tests_wire::hub::config_map;

use super::shop::{AUTOMATIC, BUNDLES, DEV_FIRST, MANUAL, SECRET, Shop, cluster, document, single, stages};

const VARIABLES: &str = "variables: {id: {}, tag: '1'}";

/// The version is the default of a variable. Version 2 has reached `dev`.
fn with_new_default(bundles: &str, policy: &str) -> Result<Shop> {
    let shop = Shop::new(bundles)?;
    shop.version("${tag} in ${id}")?;
    let shop = shop.start(policy)?;
    shop.edit(BUNDLES, "tag: '1'", "tag: '2'")?;
    shop.push()?;
    shop.reaches(&["dev"], "2 in dev")?;
    Ok(shop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn joiner_gets_no_unapproved_variable() -> Result<()> {
    let mut shop = with_new_default(&single(VARIABLES), DEV_FIRST)?;
    shop.await_approval("web")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 in s3")?;
    shop.approve("web")?;
    shop.reaches(&["s3"], "2 in s3")
}

#[test]
#[ignore = "slow end-to-end test"]
fn joiner_gets_no_rolled_back_variable() -> Result<()> {
    let mut shop = with_new_default(&single(VARIABLES), DEV_FIRST)?;
    shop.run("rollback web")?;
    shop.reaches(&["dev"], "1 in dev")?;
    shop.come_to_rest()?;
    shop.run("rollback web --unpin")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 in s3")
}

#[test]
#[ignore = "slow end-to-end test"]
fn new_store_follows_its_stage_through_the_waiting_commits() -> Result<()> {
    let mut shop = with_new_default(&stages("web", VARIABLES), MANUAL)?;
    shop.await_approval("web-prod")?;
    let third = shop.release("3 in ${id}")?;
    shop.reaches(&["dev"], "3 in dev")?;
    shop.release("4 in ${id}")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 in s3")?;
    shop.run(&format!("rollout approve web-prod --commit {third}"))?;
    shop.reaches(&["s3"], "3 in s3")
}

/// Each store has a rendering of its own, for its id and for its password.
fn with_chart(production: &str) -> Result<Shop> {
    let mut shop = Shop::new(&stages("web", "variables: {id: {}}, render: {helm: {values: {id: '${id}'}}}"))?;
    shop.chart("web", SECRET)?;
    shop.version("1 in {{ upper .Values.id }}")?;
    shop.start(production)
}

#[test]
#[ignore = "needs Helm"]
fn new_store_has_one_password_of_its_own_through_approval_and_rollback() -> Result<()> {
    let mut shop = with_chart(MANUAL)?;
    shop.release("2 in {{ upper .Values.id }}")?;
    shop.await_approval("web-prod")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 in S3")?;
    let secret = shop.secret("s3")?;
    ensure!(secret != shop.secret("s1")? && secret != shop.secret("s2")?, "the password is a peer's");
    shop.approve("web-prod")?;
    shop.finish()?;
    shop.reaches(&["s3"], "2 in S3")?;
    assert_eq!(shop.secret("s3")?, secret);
    shop.run("rollback web-prod")?;
    shop.reaches(&["s3"], "1 in S3")?;
    assert_eq!(shop.secret("s3")?, secret);
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn new_store_gets_the_pinned_release() -> Result<()> {
    let mut shop = with_chart(AUTOMATIC)?;
    shop.release("2 in {{ upper .Values.id }}")?;
    shop.finish()?;
    shop.run("rollback web-prod")?;
    shop.reaches(&["s1"], "1 in S1")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 in S3")?;
    shop.run("rollback web-prod --unpin")?;
    shop.keeps(&["s3"], "1 in S3")
}

/// A new leader's mirror has only the head. Here a move of the source to a rewritten branch has the same effect.
#[test]
#[ignore = "slow end-to-end test"]
fn proven_commit_is_fetched_if_the_mirror_lacks_it() -> Result<()> {
    let mut shop = with_new_default(&single(VARIABLES), DEV_FIRST)?;
    shop.fleet.kill_hub();
    shop.fleet.repo.git(&["branch", "--move", "old"])?;
    shop.fleet.repo.git(&["checkout", "--orphan", "main"])?;
    shop.fleet.repo.commit("the same files")?;
    shop.fleet.follow(&format!("file://{}", shop.fleet.repo.dir().display()));
    std::fs::remove_dir_all(shop.fleet.hub_dir().join("sources"))?;
    shop.fleet.start_hub()?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 in s3")
}

/// The team's commit does not say which value the root's variable set had at the time.
#[test]
#[ignore = "slow end-to-end test"]
fn value_from_another_source_is_used_only_if_a_peer_runs_it() -> Result<()> {
    let mut shop = Shop::new(&document("VariableSet", "all", "selector: {}, variables: {tag: one}"))?;
    // The team has its own `web`.
    shop.write("drover.unread", "web")?;
    shop.write("db/drover.yaml", &stages("db", ""))?;
    shop.write("db/db.yaml", &config_map("db", "1"))?;
    // Here the team's repository has the bundle `web`.
    shop.write("drover.unread", "web/templates\n")?;
    let team = Repo::new(shop.fleet.dir().join("team"))?;
    let release = |version: &str, policy: &str| {
        team.write(BUNDLES, &(single(VARIABLES) + &document("RolloutPolicy", "prod", policy)))?;
        team.write("web/web.yaml", &config_map("web", &format!("{version} ${{tag}} in ${{id}}")))?;
        team.commit(version)
    };
    let finish = |shop: &Shop, commit: &str| shop.run(&format!("wait --commit {commit} --timeout 90s"));
    let first = release("1", AUTOMATIC)?;
    let may = "{namespaces: ['*'], declare: [Bundle, RolloutPolicy]}";
    let source = format!("url: '{}', ref: main, may: {may}", team.dir().display());
    shop.write("team.drover.yaml", &document("Source", "team", &source))?;
    shop = shop.start(AUTOMATIC)?;
    shop.reaches(&["s1"], "1 one in s1")?;
    finish(&shop, &first)?;
    let second = release("2", DEV_FIRST)?;
    shop.await_approval("web")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1 one in s3")?;
    shop.run("rollout approve team/web")?;
    finish(&shop, &second)?;

    shop.edit(BUNDLES, "tag: one", "tag: two")?;
    shop.push()?;
    shop.await_approval("web")?;
    shop.open_store("s4")?;
    shop.until("the refusal", || Ok(shop.fleet.hub_log().contains("no peer confirms")), |is_logged| *is_logged)?;
    shop.keeps(&["s4"], "")?;
    shop.run("rollout approve team/web")?;
    shop.installs("s4", "2 two in s4")
}

#[test]
#[ignore = "slow end-to-end test"]
fn store_opens_before_a_renamed_stage_is_promoted() -> Result<()> {
    let mut shop = Shop::pipeline(MANUAL)?;
    shop.run("suspend dev --for 1h --reason repairs")?;
    shop.edit(BUNDLES, "web-prod}\nspec: {", "web-stores}\nspec: {replaces: [web-prod], ")?;
    shop.release("2")?;
    shop.await_output("get bundles", "web-stores")?;
    shop.open_store("s3")?;
    shop.installs("s3", "1")?;
    shop.run("resume dev")?;
    shop.approve("web-stores")?;
    shop.finish()?;
    shop.reaches(&["s1", "s2", "s3"], "2")?;
    shop.run("rollback web-stores")?;
    shop.reaches(&["s1", "s2", "s3"], "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn store_returns_from_another_stage_during_an_approval() -> Result<()> {
    let mut shop = Shop::pipeline(MANUAL)?;
    shop.open_store("s3")?;
    shop.finish()?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    for (from, to, version) in [("env: prod", "env: dev", "2"), ("env: dev", "env: prod", "1")] {
        shop.edit("s3.drover.yaml", from, to)?;
        shop.push()?;
        shop.reaches(&["s3"], version)?;
        shop.keeps(&["s1", "s2"], "1")?;
    }
    shop.approve("web-prod")?;
    shop.finish()?;
    shop.reaches(&["s1", "s2", "s3"], "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn store_that_is_declared_during_a_rollout_and_never_joins_delays_nothing() -> Result<()> {
    let shop = Shop::new(&single("variables: {id: {}}"))?.start(AUTOMATIC)?;
    // The first one keeps the rollout open while the others are declared.
    for (count, name) in (1..).zip(["s3", "s4", "s5"]) {
        shop.write(&format!("{name}.drover.yaml"), &cluster(name, "prod"))?;
        shop.push()?;
        let rollouts = shop.await_output("rollout list", &format!("3/{}", 3 + count))?;
        shop.await_output("rollout list", "incomplete")?;
        ensure!(!shop.run("rollout describe web")?.contains("updating"), "{rollouts}");
    }
    Ok(())
}
