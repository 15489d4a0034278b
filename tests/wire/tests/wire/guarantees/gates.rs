//! Nothing skips a gate, and a restore proves nothing.

use anyhow::Result;

use super::shop::{AUTOMATIC, CLUSTERS, MANUAL, STORES, Shop, document, single, stages};

/// Each store is changed in turn, so one of the changes leaves out the cluster that `take` would choose from both.
#[test]
#[ignore = "slow end-to-end test"]
fn approval_covers_a_regional_change() -> Result<()> {
    let shop = Shop::new(&stages("web", "variables: {tag: '1'}"))?;
    shop.version("${tag}")?;
    let shop = shop.start(MANUAL)?;
    for store in STORES {
        let spec = format!("selector: {{matchLabels: {{name: {store}}}}}, variables: {{tag: '2'}}");
        shop.write(&format!("{store}.drover.yaml"), &document("VariableSet", store, &spec))?;
        shop.push()?;
        shop.keeps(&[store], "1")?;
        shop.approve("web-prod")?;
        shop.reaches(&[store], "2")?;
        shop.finish()?;
    }
    Ok(())
}

fn approval_survives(empty_the_canary: impl Fn(&Shop) -> Result<String>) -> Result<()> {
    let shop = Shop::pipeline(&MANUAL.replace("take: 1", "selector: {matchLabels: {name: s1}}"))?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    empty_the_canary(&shop)?;
    shop.keeps(&STORES, "1")?;
    shop.approve("web-prod")?;
    shop.reaches(&["s2"], "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn approval_survives_skipping_the_only_canary() -> Result<()> {
    approval_survives(|shop| shop.run("rollout skip web-prod --cluster s1"))
}

#[test]
#[ignore = "slow end-to-end test"]
fn approval_survives_relabelling_the_only_canary() -> Result<()> {
    approval_survives(|shop| {
        shop.edit(CLUSTERS, "labels: {name: s1, ", "labels: {")?;
        shop.push()
    })
}

/// Restores a backup from before version 2, which soaks in dev.
fn restore_during_a_soak(is_aborted: bool) -> Result<()> {
    let mut shop = Shop::pipeline(AUTOMATIC)?;
    let backup = shop.back_up()?;
    shop.policy("dev", "waves: [{name: all, soak: 24h}]")?;
    shop.release("2")?;
    shop.reaches(&["dev"], "2")?;
    if is_aborted {
        shop.run("rollout abort web-dev")?;
        shop.keeps(&STORES, "1")?;
    }
    shop.restore(&backup)?;
    shop.keeps(&STORES, "1")?;
    shop.run("rollout resume web-prod")?;
    shop.keeps(&STORES, "1")?;
    // The head is a new release, and what dev has run so far proves nothing.
    shop.run("rollout expedite web-dev --reason tested")?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn restore_keeps_the_soak() -> Result<()> {
    restore_during_a_soak(false)
}

#[test]
#[ignore = "slow end-to-end test"]
fn restore_does_not_promote_an_aborted_release() -> Result<()> {
    restore_during_a_soak(true)
}

#[test]
#[ignore = "slow end-to-end test"]
fn canary_that_is_labelled_during_the_approval_goes_first() -> Result<()> {
    let canary = "{name: canary, selector: {matchLabels: {canary: first}}, approval: required, soak: 24h}";
    let shop = Shop::pipeline(&format!("waves: [{canary}, {{name: rest}}]"))?;
    shop.release("2")?;
    shop.await_approval("web-prod")?;
    shop.edit(CLUSTERS, "{name: s2, env", "{name: s2, canary: first, env")?;
    shop.push()?;
    shop.keeps(&STORES, "1")?;
    shop.approve("web-prod")?;
    shop.reaches(&["s2"], "2")?;
    shop.keeps(&["s1"], "1")?;
    shop.run("rollout expedite web-prod --reason tested")?;
    shop.reaches(&STORES, "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn cluster_without_the_window_that_its_wave_asks_for_waits() -> Result<()> {
    let shop = Shop::new(&single(""))?.start("waves: [{name: all, windows: cluster}]")?;
    let always = "maintenance: [{schedule: '* * * * *', duration: 1h}]";
    shop.edit(CLUSTERS, "variables: {id: dev}", &format!("variables: {{id: dev}}, {always}"))?;
    shop.release("2")?;
    shop.reaches(&["dev"], "2")?;
    shop.keeps(&STORES, "1")?;
    shop.await_output("explain s1 web", "the cluster has no maintenance window")?;
    shop.edit(CLUSTERS, "variables: {id: s1}", &format!("variables: {{id: s1}}, {always}"))?;
    shop.push()?;
    shop.reaches(&["s1"], "2")?;
    shop.keeps(&["s2"], "1")
}
