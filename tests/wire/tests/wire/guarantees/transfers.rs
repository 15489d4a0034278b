//! Dependencies and transfers work across stages, keep generated values, and take no cluster through an older release.

use anyhow::Result;
use tests_wire::hub::config_map;

use super::shop::{AUTOMATIC, BUNDLES, CLUSTERS, MANUAL, SECRET, STORES, Shop, cluster, document, single, stages};

/// Adds a second pipeline, `db`.
fn with_db(web: &str) -> Result<Shop> {
    let shop = Shop::new(web)?;
    shop.write("db/drover.yaml", &stages("db", ""))?;
    shop.write("db/templates/db.yaml", &config_map("db", "1"))?;
    Ok(shop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn object_moves_to_a_bundle_that_is_promoted_first() -> Result<()> {
    let shop = with_db(&stages("web", "").replace("rollout: dev", "rollout: slow"))?;
    shop.policy("slow", AUTOMATIC)?;
    shop.write("web/shared.yaml", &config_map("shared", "old"))?;
    let shop = shop.start(AUTOMATIC)?;
    let uid = || anyhow::Ok(shop.object("s1", "ConfigMap", "shared")?["metadata"]["uid"].as_str().unwrap().to_owned());
    let before = uid()?;
    shop.policy("slow", "waves: [{name: all, soak: 24h}]")?;
    shop.fleet.repo.git(&["rm", "web/shared.yaml"])?;
    shop.write("db/shared.yaml", &config_map("shared", "moved"))?;
    let commit = shop.push()?;
    shop.run(&format!("wait --commit {commit} --bundle db-dev --timeout 90s"))?;
    shop.come_to_rest()?;
    shop.run("rollout expedite web-dev --reason tested")?;
    shop.finish()?;
    assert_eq!([shop.value("s1", "shared")?, shop.value("s2", "shared")?], ["moved"; 2]);
    assert_eq!(uid()?, before);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn promotion_waits_for_its_dependency() -> Result<()> {
    let shop = with_db(&stages("web", "dependsOn: [{bundle: db-ENV, until: current}]"))?.start(MANUAL)?;
    shop.write("db/templates/db.yaml", &config_map("db", "2"))?;
    shop.release("2")?;
    shop.await_approval("db-prod")?;
    shop.approve("web-prod")?;
    shop.keeps(&STORES, "1")?;
    shop.approve("db-prod")?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn site_dependency_waits_for_a_promotion() -> Result<()> {
    let spec = "namespace: shop, rollout: prod, targets: [{selector: {matchLabels: {env: till}}}], \
        dependsOn: [{bundle: db-prod, sameLabel: site}]";
    let shop = with_db(&document("Bundle", "web", spec))?;
    shop.edit(CLUSTERS, "s1, env: prod", "s1, env: prod, site: x")?;
    shop.edit(CLUSTERS, "s2, env: prod", "s2, env: till, site: x")?;
    let shop = shop.start(AUTOMATIC)?;
    shop.policy("dev", MANUAL)?;
    shop.write("db/templates/db.yaml", &config_map("db", "2"))?;
    shop.release("2")?;
    shop.keeps(&["s2"], "1")?;
    shop.approve("db-dev")?;
    shop.reaches(&["s2"], "2")?;
    assert_eq!(shop.value("s1", "db")?, "2");
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn password_survives_a_change_of_stage() -> Result<()> {
    let mut shop = Shop::new(&stages("web", ""))?;
    shop.chart("web", SECRET)?;
    let shop = shop.start(AUTOMATIC)?;
    let secret = shop.secret("s1")?;
    shop.edit(CLUSTERS, "s1, env: prod", "s1, env: dev")?;
    shop.push()?;
    shop.finish()?;
    assert_eq!(shop.secret("s1")?, secret);
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn store_that_is_relabelled_gets_what_its_new_stage_runs() -> Result<()> {
    let mut shop = Shop::new(&stages("web", ""))?;
    shop.chart("web", SECRET)?;
    shop.edit(CLUSTERS, "s1, env: prod", "s1, env: dev")?;
    let shop = shop.start(MANUAL)?;
    let secret = shop.secret("s1")?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.reaches(&["s1"], "2")?;
    shop.edit(CLUSTERS, "s1, env: dev", "s1, env: prod")?;
    shop.push()?;
    shop.reaches(&["s1"], "1")?;
    shop.keeps(&STORES, "1")?;
    assert_eq!(shop.secret("s1")?, secret);
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn password_follows_a_rename_and_a_move_but_not_a_namesake() -> Result<()> {
    let bundle = |name: &str, namespace: &str| {
        document("Bundle", name, &format!("namespace: {namespace}, targets: [{{selector: {{}}}}]"))
    };
    let mut shop = Shop::new(&bundle("web", "other"))?;
    shop.chart("web", SECRET)?;
    let mut shop = shop.start(AUTOMATIC)?;
    let deploy = |shop: &Shop| {
        shop.push()?;
        shop.finish()?;
        shop.secret("s1")
    };
    shop.chart("db", SECRET)?;
    shop.write("db/templates/db.yaml", &config_map("db", "1"))?;
    shop.write("db/drover.yaml", &bundle("db", "shop"))?;
    let secret = deploy(&shop)?;
    let namesake = shop.object("s1", "Secret", "other/db")?["data"].take();
    assert!(namesake.is_object() && namesake != secret, "{namesake}");

    shop.write("db/drover.yaml", &bundle("renamed", "shop, replaces: [db]"))?;
    assert_eq!(deploy(&shop)?, secret);

    shop.chart("db", "")?;
    shop.chart("login", SECRET)?;
    shop.write("login/drover.yaml", &bundle("login", "shop"))?;
    assert_eq!(deploy(&shop)?, secret);
    Ok(())
}

/// The first update splits off a bundle for `dev`, and the second merges it back, into the last wave.
#[test]
#[ignore = "needs Helm"]
fn imported_promotion_downgrades_no_cluster() -> Result<()> {
    let mut shop = Shop::new("")?;
    for file in [BUNDLES, CLUSTERS] {
        std::fs::remove_file(shop.fleet.repo.dir().join(file))?;
    }
    for version in ["1", "2"] {
        shop.chart(&format!("charts/{version}"), &config_map("web", version))?;
    }
    import(&shop, &["dev", "s1", "s2"], "1", &[])?;
    let shop = shop.start(AUTOMATIC)?;
    import(&shop, &["dev"], "2", &["--update"])?;
    shop.push()?;
    shop.finish()?;
    shop.reaches(&["dev"], "2")?;
    let waves = "waves: [{name: stores, selector: {matchLabels: {cluster-name: s1}}, soak: 24h}, {name: rest}]";
    shop.write("rollout.drover.yaml", &document("RolloutPolicy", "default", waves))?;
    import(&shop, &STORES, "2", &["--update"])?;
    shop.push()?;
    shop.reaches(&["s1"], "2")?;
    shop.keeps(&["dev"], "2")?;
    shop.keeps(&["s2"], "1")
}

/// Gives clusters a version of the chart in Flux's files, and imports those.
fn import(shop: &Shop, clusters: &[&str], version: &str, flags: &[&str]) -> Result<()> {
    let source = "sourceRef: {kind: GitRepository, name: flux-system, namespace: flux-system}";
    let release = format!(
        "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: web, namespace: shop}}\n\
         spec: {{chart: {{spec: {{chart: ./charts/{version}, {source}}}}}}}\n"
    );
    clusters.iter().try_for_each(|cluster| shop.write(&format!("clusters/{cluster}/web.yaml"), &release))?;
    shop.in_checkout(&[&["import", "--from=flux"], flags].concat()).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn cluster_that_git_no_longer_declares_keeps_its_objects_through_a_rename() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    let uid = || anyhow::Ok(shop.object("s2", "ConfigMap", "web")?["metadata"]["uid"].take());
    let before = uid()?;
    shop.edit(CLUSTERS, &cluster("s2", "prod"), "")?;
    shop.push()?;
    shop.write(BUNDLES, &single("replaces: [web]").replace("name: web", "name: front"))?;
    shop.release("2")?;
    shop.reaches(&["dev", "s1"], "2")?;
    // The hub may refuse this, because there is nothing to delete.
    shop.output("rollout approve web --deletions")?;
    shop.keeps(&["s2"], "1")?;
    shop.write("s2.drover.yaml", &cluster("s2", "prod"))?;
    shop.push()?;
    shop.reaches(&["s2"], "2")?;
    assert_eq!(uid()?, before);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn preview_of_a_rollback_leaves_out_a_moved_object() -> Result<()> {
    let shop = with_db(&stages("web", ""))?;
    shop.write("web/shared.yaml", &config_map("shared", "old"))?;
    let shop = shop.start(AUTOMATIC)?;
    shop.fleet.repo.git(&["mv", "web/shared.yaml", "db/shared.yaml"])?;
    shop.write("db/templates/db.yaml", &config_map("db", "2"))?;
    shop.release("2")?;
    shop.finish()?;
    for (bundle, changed) in [("web-prod", "shop/web"), ("db-prod", "shop/db")] {
        let preview = shop.run(&format!("rollback {bundle} --dry-run"))?;
        assert!(preview.contains(changed) && !preview.contains("shop/shared"), "{preview}");
    }
    Ok(())
}
