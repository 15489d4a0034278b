//! Withdrawn stays withdrawn.

use anyhow::{Result, ensure};
use tests_wire::hub::config_map;

use super::shop::{AUTOMATIC, BUNDLES, DEV_FIRST, MANUAL, STORES, Shop, document, single};

#[test]
#[ignore = "slow end-to-end test"]
fn approval_does_not_ship_a_force_pushed_commit() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.fleet.repo.git(&["reset", "--soft", "HEAD~"])?;
    shop.release_rewritten("3")?;
    shop.reaches(&["dev"], "3")?;
    shop.keeps(&STORES, "1")?;
    shop.approve("web-prod")?;
    shop.until("an update", || shop.value("s1", "web"), |version| version != "1")?;
    shop.keeps(&["s1"], "3")?;
    shop.reaches(&STORES, "3")
}

#[test]
#[ignore = "slow end-to-end test"]
fn no_command_ships_a_reverted_commit() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    let reverted = shop.release("2")?;
    shop.await_approval("web-prod")?;
    // The rollout lasts only until the revert has passed the earlier stage.
    shop.run("suspend dev --for 1h --reason repairs")?;
    shop.release("1")?;
    shop.await_output("rollout list", "revert")?;
    shop.keeps(&STORES, "1")?;
    for command in ["approve web-prod", "approve web-prod --commit ID", "hotfix web-prod --commit ID --reason needed"] {
        let refusal = shop.run(&format!("rollout {}", command.replace("ID", &reverted))).err();
        let refusal = refusal.map(|error| error.to_string()).unwrap_or_default();
        ensure!(refusal.contains("Git has reverted a change"), "{command}: {refusal}");
    }
    shop.keeps(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn commit_is_not_approved_while_a_defect_may_hide_its_revert() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.write("web/more.yam", &config_map("more", "1"))?;
    shop.release("1")?;
    let answer = shop.output("rollout approve web-prod")?;
    ensure!(answer.contains("cannot tell whether Git has since reverted"), "{answer}");
    shop.keeps(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn commit_that_was_reverted_among_other_changes_is_not_started_by_an_approval() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.write("web/more.yaml", &config_map("more", "1"))?;
    shop.push()?;
    shop.await_approval("web-prod")?;
    let reverted = shop.release("2")?;
    shop.await_output("rollout diff web-prod", &reverted[..8])?;
    shop.run("suspend dev --for 1h --reason repairs")?;
    shop.write("web/more.yaml", &config_map("more", "2"))?;
    shop.release("1")?;
    let answer = shop.output(&format!("rollout approve web-prod --commit {reverted}"))?;
    ensure!(answer.contains("Git has reverted a change"), "{answer}");
    shop.keeps(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn revert_that_has_passed_the_earlier_stage_leaves_nothing_to_deploy() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.release("1")?;
    shop.reaches(&["dev"], "1")?;
    shop.finish()?;
    let answer = shop.output("rollout approve web-prod")?;
    ensure!(answer.contains("changes no cluster"), "{answer}");
    shop.keeps(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn restored_hub_holds_the_clusters_that_went_back() -> Result<()> {
    let mut shop = Shop::pipeline(AUTOMATIC)?;
    let backup = shop.back_up()?;
    shop.release("2")?;
    shop.finish()?;
    shop.run("rollback web-prod")?;
    shop.reaches(&STORES, "1")?;
    shop.restore(&backup)?;
    shop.keeps(&STORES, "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn aborted_release_stays_out_when_its_bundle_is_renamed() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    shop.release("2")?;
    shop.await_approval("web")?;
    shop.run("rollout abort web")?;
    shop.policy("prod", AUTOMATIC)?;
    shop.edit(BUNDLES, "web}\nspec: {", "front}\nspec: {replaces: [web], ")?;
    shop.push()?;
    shop.await_output("explain s1", "`drover rollout retry main/front`")?;
    shop.keeps(&STORES, "1")?;
    shop.run("rollout retry front")?;
    // The release keeps the policy that it was made with.
    shop.approve("front")?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn aborted_release_stays_out_beside_another_image_and_without_waves() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    shop.release("2")?;
    shop.await_approval("web")?;
    shop.run("rollout abort web")?;
    shop.write("web/templates/proxy.yaml", &config_map("proxy", "2"))?;
    let image = format!("registry.example.com/proxy:2@sha256:{}", "0".repeat(64));
    let commit = shop.fleet.repo.commit(&format!("Update proxy\n\nDrover-Image: proxy {image}"))?;
    shop.await_output("rollout list", &format!("commit {commit:.8} does not revert it"))?;
    shop.policy("prod", "waves: [{}]")?;
    shop.push()?;
    shop.keeps(&STORES, "1")?;
    shop.run("rollout retry web")?;
    // The release keeps the policy that it was made with.
    shop.approve("web")?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn returning_store_skips_a_change_that_git_has_reverted_beneath_another() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    shop.run("suspend s2 --for 1h --reason away")?;
    shop.write("web/templates/other.yaml", &config_map("other", "new"))?;
    shop.release("2")?;
    shop.approve("web")?;
    shop.await_output("rollout list", "incomplete")?;
    shop.release("1")?;
    shop.await_approval("web")?;
    shop.run("resume s2")?;
    shop.keeps(&["s2"], "1")
}

#[test]
#[ignore = "slow end-to-end test"]
fn stage_passes_over_the_commit_between_a_change_and_its_revert() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.write("peak.drover.yaml", &document("Freeze", "peak", "selector: {matchLabels: {env: prod}}, reason: sale"))?;
    shop.write("web/templates/other.yaml", &config_map("other", "new"))?;
    let between = shop.push()?;
    shop.run(&format!("wait --commit {between} --bundle web-dev --timeout 90s"))?;
    shop.run("rollout approve web-prod")?;
    let revert = shop.release("1")?;
    let current = || Ok(shop.json("rollout describe web-prod")?["commit"].take());
    shop.until("the revert in production", current, |commit| *commit == revert).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn wait_fails_for_a_commit_that_is_reverted_beneath_another() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    let reverted = shop.release("2")?;
    shop.await_approval("web")?;
    shop.write("web/templates/other.yaml", &config_map("other", "new"))?;
    let kept = shop.push()?;
    shop.release("1")?;
    shop.approve("web")?;
    shop.finish()?;
    let answer = shop.output(&format!("wait --commit {reverted} --timeout 60s"))?;
    ensure!(answer.contains("reverted the change before it reached s1"), "{answer}");
    shop.run(&format!("wait --commit {kept} --timeout 60s")).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn a_fix_after_an_abort_waits_for_a_person() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    shop.release("2")?;
    shop.await_approval("web")?;
    shop.run("rollout abort web")?;
    shop.write("web/templates/settings.yaml", &config_map("settings", "1"))?;
    shop.push()?;
    shop.keeps(&["dev"], "2")?;
    ensure!(shop.value("dev", "settings")?.is_empty(), "the fix has started by itself");
    shop.run("rollout approve web")?;
    shop.until("the fix in dev", || shop.value("dev", "settings"), |value| value == "1")?;
    shop.keeps(&STORES, "1")?;
    shop.approve("web")?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn restoring_an_object_that_the_failed_release_deleted_is_a_fix() -> Result<()> {
    let settings = config_map("settings", "1");
    let shop = Shop::new(&single(""))?;
    shop.write("web/templates/settings.yaml", &settings)?;
    let shop = shop.start(&format!("{DEV_FIRST}, onFailure: rollback"))?;
    shop.fleet.repo.git(&["rm", "web/templates/settings.yaml"])?;
    shop.write("web/templates/server.yaml", &crate::policies::SERVER.replace("${size|json}", "many"))?;
    shop.push()?;
    shop.await_output("rollout list", "Git still asks")?;
    let withdrawn = shop.json("rollout describe web")?["number"].as_u64().unwrap_or_default();
    shop.write("web/templates/settings.yaml", &settings)?;
    shop.push()?;
    // The Deployment is still invalid, so two rollouts follow: the attempt and its rollback.
    shop.until("another attempt", || shop.json("rollout describe web"), |last| last["number"] == withdrawn + 2)
        .map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_returns_to_a_force_pushed_commit_only_by_name() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(AUTOMATIC)?;
    let removed = shop.release("2")?;
    shop.finish()?;
    shop.fleet.repo.git(&["reset", "--soft", "HEAD~"])?;
    shop.release_rewritten("3")?;
    shop.finish()?;
    let advice = format!("--to {removed:.8}");
    for command in ["rollback web --dry-run", "rollback web"] {
        let answer = shop.output(command)?;
        ensure!(answer.contains("a force-push has removed") && answer.contains(&advice), "{answer}");
    }
    shop.keeps(&STORES, "3")?;
    shop.run(&format!("rollback web {advice}"))?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn reinstalled_store_gets_no_release_that_was_withdrawn_before_it_joined() -> Result<()> {
    let canary_first = "waves: [{selector: {matchLabels: {name: s1}}}, {name: rest, approval: required}]";
    for withdrawal in ["rollback web-dev", "rollout abort web-prod", "rollback web-prod"] {
        let mut shop = Shop::pipeline(canary_first)?;
        shop.release("2")?;
        shop.await_approval("web-prod")?;
        shop.fleet.kill_spoke("s1");
        std::fs::remove_dir_all(shop.fleet.spoke_dir("s1"))?;
        shop.run("cluster replace s1")?;
        shop.run(withdrawal)?;
        shop.fleet.join_all(&["s1"])?;
        shop.installs("s1", "1")?;
    }
    Ok(())
}
