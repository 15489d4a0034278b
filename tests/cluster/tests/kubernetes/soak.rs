//! Tests that a wave's soak time follows the workload health reported by real controllers.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::Site;
use tests_tools::{Options, fleet};

const SOAK_SECS: u64 = 3_600;
const OUTAGE_SECS: u64 = 10;
const ROUNDING_SECS: u64 = 3;

#[test]
#[ignore = "needs an API server"]
fn soak_starts_again_after_a_workload_had_no_pod() -> Result<()> {
    let site = Site::joined(Options::full("soak"))?;
    let policy = format!("kind: RolloutPolicy\nmetadata: {{name: slow}}\nspec: {{waves: [{{soak: {SOAK_SECS}s}}]}}\n");
    site.write("slow.drover.yaml", &format!("apiVersion: drover.dev/v1alpha1\n{policy}"))?;
    site.bundle("web", "  namespace: shop\n  rollout: slow\n")?;
    site.write("web/all.yaml", &super::spoke_crash::deployment("web", 1))?;
    site.settle("a workload")?;
    let soaked_secs = || -> Result<Option<u64>> {
        let shown: Json = serde_json::from_str(&site.fleet.drover(&["rollout", "describe", "web", "-o", "json"])?)?;
        let wave = &shown["waves"][0];
        Ok(wave["soak_remaining_secs"]
            .as_u64()
            .filter(|_| wave["status"] == "soaking")
            .map(|left| SOAK_SECS.saturating_sub(left)))
    };
    fleet::wait_for("the wave to soak for 8 seconds", || Ok(soaked_secs()? >= Some(8)))?;

    site.kubectl(&["cordon", "node-1"])?;
    site.kubectl(&["delete", "pods", "--all", "-n", "shop", "--wait=false"])?;
    fleet::wait_for("the soak to stop", || Ok(soaked_secs()?.is_none()))?;
    std::thread::sleep(Duration::from_secs(OUTAGE_SECS));
    let repaired_at = Instant::now();
    site.kubectl(&["uncordon", "node-1"])?;
    fleet::wait_for("the soak to go on", || Ok(soaked_secs()?.is_some()))?;
    let after = soaked_secs()?.context("the soak stopped again")?;
    let available_secs = repaired_at.elapsed().as_secs();
    ensure!(after <= available_secs + ROUNDING_SECS, "the soak is at {after} s, {available_secs} s after the repair");
    Ok(())
}
