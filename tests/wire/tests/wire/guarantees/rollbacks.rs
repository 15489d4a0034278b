//! A rollback goes back, and only back.

use anyhow::{Result, ensure};

use super::shop::{AUTOMATIC, BUNDLES, DEV_FIRST, MANUAL, STORES, Shop, single};

#[test]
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
fn rollback_moves_no_unapproved_wave_forward() -> Result<()> {
    let shop = Shop::new(&single(""))?.start(DEV_FIRST)?;
    let target = shop.release("2")?;
    shop.await_approval("web")?;
    shop.release("3")?;
    shop.reaches(&["dev"], "3")?;
    let answer = shop.output(&format!("rollback web --to {target}"))?;
    shop.reaches(&["dev"], "2")?;
    shop.keeps(&STORES, "1")?;
    ensure!(STORES.iter().all(|store| answer.contains(store)), "the stores are not named: {answer}");
    Ok(())
}

#[test]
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
