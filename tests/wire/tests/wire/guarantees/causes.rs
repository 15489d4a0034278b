//! Every view gives the same cause.

use anyhow::{Result, ensure};

use super::shop::{BUNDLES, CLUSTERS, STORES, Shop, document, single};

#[test]
#[ignore = "slow end-to-end test"]
fn every_view_names_the_value_that_the_canary_lacks() -> Result<()> {
    let waves = "waves: [{name: dev, selector: {matchLabels: {env: dev}}, soak: 10s}, {name: stores}]";
    let shop = Shop::new(&single(""))?.start(waves)?;
    shop.edit(CLUSTERS, "variables: {id: dev}", "")?;
    shop.write("own.drover.yaml", &document("VariableSet", "own", "selector: {}, fromCluster: [id]"))?;
    shop.write(BUNDLES, &single("variables: {id: {}}"))?;
    let commit = shop.release("2 in ${id}")?;
    shop.await_output("explain dev web", "variable id has no value")?;
    shop.keeps(&STORES, "1")?;
    let wait = format!("wait --commit {commit} --timeout 1s");
    for view in ["explain dev web", "explain s1 web", "rollout list", "rollout describe web", "rollout diff web", &wait]
    {
        // On a busy machine, `wait` can time out before the hub has answered.
        let has_answer = |text: &String| view != wait || text.contains("main/web");
        let text = shop.until("an answer", || shop.output(&format!("{view} -o wide")), has_answer)?;
        let is_false = ["is suspended", "offline", "healthy again", "too old"].iter().any(|cause| text.contains(cause));
        ensure!(!is_false && text.contains("value"), "`{view}` gives another cause:\n{text}");
    }
    Ok(())
}
