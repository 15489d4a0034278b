//! `cover` gives each changed override a canary.

use anyhow::{Result, ensure};

use super::shop::{BUNDLES, Shop, single};

const ALL: [&str; 3] = ["dev", "s1", "s2"];

#[test]
#[ignore = "needs Helm"]
fn changed_override_gets_a_canary_until_a_rollout_has_completed() -> Result<()> {
    let overrides =
        ALL.map(|name| format!("{{selector: {{matchLabels: {{name: {name}}}}}, variables: {{size: {name}-small}}}}"));
    let bundle = single(&format!("variables: {{size: {{default: none}}}}, overrides: [{}]", overrides.join(", ")));
    let shop =
        Shop::new(&bundle)?.start("waves: [{name: canary, take: 1, cover: []}, {name: rest, approval: required}]")?;
    // The first release with `cover` has nothing to compare its overrides with.
    shop.release("1 with cover")?;
    shop.approve("web")?;
    shop.finish()?;
    let updated_by = |version: &str| -> Result<Vec<&str>> {
        shop.release(version)?;
        shop.await_approval("web")?;
        shop.come_to_rest()?;
        Ok(ALL.into_iter().filter(|cluster| shop.value(cluster, "web").is_ok_and(|value| value == version)).collect())
    };
    let taken = updated_by("2")?;
    ensure!(taken.len() == 1, "{taken:?}");
    shop.approve("web")?;
    shop.finish()?;

    let other = if taken == ["s1"] { "s2" } else { "s1" };
    shop.edit(BUNDLES, &format!("{other}-small"), "large")?;
    shop.version("3")?;
    let choice = format!("{other} (the changed override for name={other})");
    let plan = shop.in_checkout(&["plan", "--against", "HEAD", "--source"])?;
    ensure!(plan.contains(&choice), "{plan}");
    let covered = updated_by("3")?;
    ensure!(covered.len() == 2 && covered.contains(&other), "{covered:?}");
    shop.await_output("rollout diff web", &choice)?;
    shop.await_output("rollout describe web", &choice)?;

    shop.run("rollout abort web")?;
    shop.release("4")?;
    // After an abort, a newer release waits for a person.
    shop.run("rollback web --unpin")?;
    ensure!(updated_by("4 again")? == covered);
    shop.approve("web")?;
    shop.finish()?;
    ensure!(updated_by("5")? == taken);
    Ok(())
}
