//! A rollback goes back, and only back.

use anyhow::{Result, ensure};
use tests_wire::hub::config_map;

use super::shop::{AUTOMATIC, BUNDLES, DEV_FIRST, MANUAL, STORES, Shop, single};

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_passes_over_a_rollout_that_awaits_approval() -> Result<()> {
    let shop = Shop::pipeline(AUTOMATIC)?;
    shop.release("2")?;
    shop.finish()?;
    shop.policy("prod", MANUAL)?;
    shop.release("3")?;
    shop.await_approval("web-prod")?;
    shop.run("rollback web-prod")?;
    shop.reaches(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_moves_no_unapproved_wave_forward() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    let target = shop.release("2")?;
    shop.await_approval("web")?;
    shop.release("3")?;
    shop.reaches(&["dev"], "3")?;
    shop.run(&format!("rollback web --to {target}"))?;
    shop.reaches(&["dev"], "2")?;
    shop.keeps(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn rename_keeps_the_way_back() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.edit(BUNDLES, "web-prod}\nspec: {", "web-stores}\nspec: {replaces: [web-prod], ")?;
    shop.push()?;
    shop.keeps(&STORES, "1")?;
    shop.approve("web-stores")?;
    shop.finish()?;
    shop.reaches(&STORES, "2")?;
    shop.run("rollback web-stores")?;
    shop.reaches(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_of_a_rename_counts_all_clusters_as_restored() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    shop.edit(BUNDLES, "web}\nspec: {", "site}\nspec: {replaces: [web], ")?;
    shop.release("2")?;
    shop.finish()?;
    shop.run("rollback site")?;
    shop.reaches(&["dev", "s1", "s2"], "1")?;
    shop.await_output("rollout list site", "3/3 restored")?;
    shop.run("rollback site --unpin")?;
    shop.await_output("rollout list site", "3/3 restored").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn diff_of_a_rename_shows_the_changed_fields() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    shop.policy("prod", MANUAL)?;
    shop.edit(BUNDLES, "web}\nspec: {", "site}\nspec: {replaces: [web], ")?;
    shop.release("2")?;
    shop.await_approval("site")?;
    let diff = shop.run("rollout diff site")?;
    let is_update = diff.contains("! ConfigMap shop/web") && diff.contains("1 → 2");
    ensure!(is_update && !diff.contains("+ ConfigMap") && !diff.contains("- ConfigMap"), "{diff}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_after_a_rename_marks_only_the_undone_release() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    for version in ["2", "3"] {
        shop.release(version)?;
        shop.finish()?;
    }
    shop.edit(BUNDLES, "web}\nspec: {", "site}\nspec: {replaces: [web], ")?;
    shop.release("4")?;
    shop.finish()?;
    shop.run("rollback site")?;
    shop.reaches(&["dev", "s1", "s2"], "3")?;
    let history = shop.await_output("history site", "rolled back by")?;
    ensure!(history.matches("rolled back by").count() == 1, "{history}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_takes_objects_back_across_a_merge_within_an_application() -> Result<()> {
    let shop = Shop::new(&single("application: shop"))?;
    shop.write("worker/drover.yaml", &single("application: shop").replace("name: web", "name: worker"))?;
    shop.write("worker/worker.yaml", &config_map("worker", "1"))?;
    let mut shop = shop.start(AUTOMATIC)?;
    let before = shop.object("s1", "ConfigMap", "worker")?;
    shop.fleet.repo.git(&["rm", "-r", "worker"])?;
    shop.write("web/worker.yaml", &config_map("worker", "2"))?;
    shop.release("2")?;
    shop.finish()?;
    shop.run("rollback web")?;
    shop.reaches(&STORES, "1")?;
    shop.until("the earlier worker", || shop.value("s1", "worker"), |value| value == "1")?;
    assert_eq!(shop.object("s1", "ConfigMap", "worker")?["metadata"]["uid"], before["metadata"]["uid"]);
    shop.open_store("s3")?;
    shop.installs("s3", "1")?;
    shop.until("the worker in the new store", || shop.value("s3", "worker"), |value| value == "1").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn restore_keeps_a_force_push_that_was_approved_after_the_backup() -> Result<()> {
    let mut shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    shop.release("2")?;
    shop.finish()?;
    let backup = shop.back_up()?;
    shop.fleet.repo.git(&["reset", "--soft", "HEAD~"])?;
    shop.write("web/templates/added.yaml", &config_map("added", "3"))?;
    shop.release_rewritten("3")?;
    shop.reaches(&STORES, "3")?;
    let added = shop.until("the new object", || shop.object("s1", "ConfigMap", "added"), |found| !found.is_null())?;

    crate::recovery::restore(&mut shop.fleet, &backup)?;
    shop.await_output("get sources", "source approve")?;
    shop.fleet.wait("all clusters to report", |status| status["recovery"]["unreported_clusters"] == 0)?;
    shop.run("hub resume")?;
    shop.keeps(&STORES, "3")?;
    shop.await_output("explain s1 web", "has not read source main")?;
    shop.run(&format!("source approve main --head {}", shop.fleet.repo.git(&["rev-parse", "HEAD"])?.trim()))?;
    shop.finish()?;
    shop.release("4")?;
    shop.reaches(&STORES, "4")?;
    ensure!(shop.object("s1", "ConfigMap", "added")?["metadata"]["uid"] == added["metadata"]["uid"]);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn unpin_deploys_the_newest_commit_or_none() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    shop.release("bad")?;
    shop.finish()?;
    shop.run("rollback web")?;
    shop.reaches(&STORES, "1")?;
    shop.release("still-bad")?;
    shop.write("web/templates/web.yaml", "kind: [")?;
    shop.push()?;
    let refusal = shop.output("rollback web --unpin")?;
    ensure!(refusal.contains("has an error, so main/web would get an earlier commit"), "{refusal}");
    shop.keeps(&STORES, "1")?;

    shop.version("fixed")?;
    let fix = shop.fleet.repo.commit("fix")?;
    shop.run("source refresh main")?;
    ensure!(shop.run("rollback web --unpin")?.contains("follows Git again"));
    shop.reaches(&STORES, "fixed")?;
    ensure!(shop.run("history web")?.contains(&fix[..8]));
    let journal = std::fs::read(shop.fleet.spoke_dir("s1").join("cluster/cluster.journal"))?;
    ensure!(!String::from_utf8_lossy(&journal).contains("still-bad"), "s1 has run the commit in between");
    Ok(())
}
