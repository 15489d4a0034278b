//! Withdrawn stays withdrawn.

use anyhow::{Result, ensure};

use super::shop::{AUTOMATIC, BUNDLES, DEV_FIRST, MANUAL, STORES, Shop, single};

#[test]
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
fn approving_a_reverted_commit_warns() -> Result<()> {
    let shop = Shop::pipeline(MANUAL)?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.release("1")?;
    shop.reaches(&["dev"], "1")?;
    shop.keeps(&STORES, "1")?;
    let answer = shop.output("rollout approve web-prod")?;
    ensure!(answer.contains("revert"), "no warning: {answer}");
    Ok(())
}

#[test]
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
fn aborted_release_stays_out_when_it_moves_to_another_bundle() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    shop.release("2")?;
    shop.await_approval("web")?;
    shop.run("rollout abort web")?;
    shop.policy("prod", AUTOMATIC)?;
    shop.edit(BUNDLES, "name: web", "name: front")?;
    shop.push()?;
    shop.await_output("rollout list", "`drover rollout retry main/front`")?;
    shop.keeps(&STORES, "1")?;
    shop.run("rollout retry front")?;
    shop.reaches(&STORES, "2")
}
