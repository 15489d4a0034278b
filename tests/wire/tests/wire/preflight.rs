//! Tests `preflight: false` from the declaration to the spoke.

use anyhow::{Result, ensure};
use tests_tools::fleet::bundle;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::spoke::Spoke;

use super::spoke_monitoring::{start_spoke, wait_metrics};

fn without_preflight() -> String {
    format!("{DECLARATIONS}  preflight: false\n")
}

/// Waits until the spoke has made exactly this many successful dry-runs and applies.
fn wait_requests(address: &str, dry_runs: u32, applies: u32) -> Result<()> {
    let sample = |verb, count| format!("api_requests_total{{verb=\"{verb}\",outcome=\"ok\"}} {count}\n");
    wait_metrics(address, &[&sample("dry_run", dry_runs), &sample("apply", applies)])
}

#[test]
#[ignore = "slow end-to-end test"]
fn bundle_without_preflight_is_applied_without_dry_runs() -> Result<()> {
    let maps = |value| ["one", "two"].map(|name| config_map(name, value)).join("---\n");
    // The API server accepts a dry-run in this namespace from the start.
    let existing = |text: &str| text.replace("namespace: shop", "namespace: default");
    let hub = Hub::start_with(&[("drover.yaml", &existing(DECLARATIONS)), ("web/maps.yaml", &maps("1"))])?;
    let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?;
    let (_spoke, address) = start_spoke(&hub.fleet, &token)?;
    hub.fleet.wait_settled(&hub.head()?)?;
    wait_requests(&address, 2, 2)?;

    // The setting alone applies nothing.
    hub.fleet.wait_settled(&hub.commit("drover.yaml", &existing(&without_preflight()))?)?;
    hub.fleet.repo.write("web/bad.yaml", &config_map("bad", "1").replace("key:", "not valid:"))?;
    hub.commit("web/maps.yaml", &maps("2"))?;
    hub.fleet.wait("the bundle fails", |status| {
        bundle(status, "a", "main/web").is_some_and(|web| web["sync"] == "Failed")
    })?;
    wait_requests(&address, 2, 4)?;
    let explained = hub.fleet.drover(&["explain", "a", "web"])?;
    ensure!(explained.contains("valid config key") && !explained.contains("preflight"), "{explained}");

    hub.fleet.repo.write("drover.yaml", &existing(DECLARATIONS))?;
    hub.fleet.repo.write("web/maps.yaml", &maps("3"))?;
    hub.fleet.wait_settled(&hub.commit("web/bad.yaml", &config_map("bad", "1"))?)?;
    wait_requests(&address, 5, 7)?;

    // A single write needs no dry-run.
    hub.fleet.wait_settled(&hub.commit("web/bad.yaml", &config_map("bad", "2"))?)?;
    wait_requests(&address, 5, 8)
}

/// Such a spoke cannot decode the variant, and would reject every delta that has it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow end-to-end test"]
async fn older_spoke_keeps_its_release_until_it_is_upgraded() -> Result<()> {
    let hub = Hub::start()?;
    let mut spoke = Spoke::join(&hub, "a").await?;
    spoke.hello.apply_rules = 3;
    let mut stream = spoke.connect(&hub).await?;
    spoke.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await?;
    let before = spoke.entries.clone();
    hub.commit("drover.yaml", &without_preflight())?;
    hub.fleet.wait("the bundle is held", |status| {
        bundle(status, "a", "main/web").is_some_and(|web| web["hold"]["kind"] == "spokeTooOld")
    })?;

    drop(stream);
    spoke.hello.apply_rules = 4;
    let mut stream = spoke.connect(&hub).await?;
    spoke.sync_until(&mut stream, |spoke| spoke.entries != before).await
}
