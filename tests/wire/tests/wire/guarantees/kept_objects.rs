//! An object that Git says to keep is not deleted, however its commits are pushed.

use anyhow::{Result, ensure};
use tests_wire::hub::config_map;

use super::shop::{AUTOMATIC, Shop, single};

fn with_two_more_objects() -> Result<Shop> {
    let shop = Shop::new(&single(""))?;
    shop.write("web/keys.yaml", &config_map("keys", "1"))?;
    shop.write("web/cache.yaml", &config_map("cache", "1"))?;
    shop.start(AUTOMATIC)
}

fn commit_annotation(shop: &Shop) -> Result<String> {
    shop.edit("web/keys.yaml", "{name: keys}", "{name: keys, annotations: {drover.dev/prune: keep}}")?;
    shop.fleet.repo.commit("keep the keys")
}

#[test]
#[ignore = "slow end-to-end test"]
fn removal_that_is_pushed_together_with_its_annotation_is_held() -> Result<()> {
    let mut shop = with_two_more_objects()?;
    shop.fleet.kill_hub();
    commit_annotation(&shop)?;
    shop.fleet.repo.git(&["rm", "web/keys.yaml"])?;
    let removal = shop.fleet.repo.commit("let go of the keys")?;
    shop.fleet.start_hub()?;
    shop.await_output("explain s1 web", "may have been marked drover.dev/prune: keep")?;
    shop.write("README.md", "This commit touches no bundle.\n")?;
    shop.push()?;
    shop.come_to_rest()?;
    ensure!(shop.value("dev", "keys")? == "1" && shop.value("s1", "keys")? == "1", "the object was deleted");

    // The remedy: push the annotation alone, and then the removal.
    shop.fleet.repo.git(&["revert", "--no-commit", &removal])?;
    shop.push()?;
    shop.finish()?;
    shop.fleet.repo.git(&["rm", "web/keys.yaml", "web/cache.yaml"])?;
    shop.push()?;
    shop.finish()?;
    ensure!(shop.value("s1", "keys")? == "1" && shop.value("s1", "cache")?.is_empty(), "the wrong object was deleted");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn removal_of_an_object_that_was_annotated_during_a_defect_is_held() -> Result<()> {
    let shop = with_two_more_objects()?;
    for (defect, text) in [("web/stray.yaml.bak", &*config_map("stray", "1")), ("web/broken.yaml", "kind: [")] {
        shop.write(defect, text)?;
        shop.push()?;
    }
    commit_annotation(&shop)?;
    shop.write("README.md", "This commit touches no bundle.\n")?;
    shop.push()?;
    for file in ["web/keys.yaml", "web/broken.yaml", "web/stray.yaml.bak"] {
        shop.fleet.repo.git(&["rm", file])?;
        shop.push()?;
    }
    shop.await_output("explain dev web", "may have been marked drover.dev/prune: keep")?;
    shop.come_to_rest()?;
    ensure!(shop.value("dev", "keys")? == "1" && shop.value("s1", "keys")? == "1", "the object was deleted");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn annotation_that_stays_holds_no_other_deletion_of_its_push() -> Result<()> {
    let mut shop = with_two_more_objects()?;
    shop.fleet.kill_hub();
    commit_annotation(&shop)?;
    shop.fleet.repo.git(&["rm", "web/cache.yaml"])?;
    shop.fleet.repo.commit("drop the cache")?;
    shop.fleet.start_hub()?;
    shop.finish()?;
    ensure!(shop.value("s1", "cache")?.is_empty(), "the object was not deleted");
    Ok(())
}
