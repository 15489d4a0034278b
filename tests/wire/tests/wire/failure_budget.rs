//! Tests rollout concurrency limits, failure budgets and the replacement of a failed rollout.

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::Backend;
use tests_wire::hub::{Hub, config_map};

use super::policies::{SERVER, wait};

const CLUSTERS: [&str; 4] = ["a", "b", "c", "d"];

fn declarations(size: &str) -> String {
    let mut text = format!(
        "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {{name: careful}}
spec: {{waves: [{{maxConcurrent: 1}}], failureBudget: 1}}
---
apiVersion: drover.dev/v1alpha1
kind: VariableSet
metadata: {{name: sizes}}
spec: {{selector: {{}}, variables: {{size: {size}}}}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {{name: web}}
spec: {{path: web, namespace: web, rollout: careful, variables: {{size: {{}}}}, targets: [{{selector: {{}}}}]}}
"
    );
    for name in CLUSTERS {
        text.push_str(&format!("---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n"));
    }
    text
}

fn history(hub: &Hub) -> Result<Json> {
    Ok(serde_json::from_str(&hub.fleet.drover(&["history", "web", "-o", "json"])?)?)
}

/// An invalid object rolls out to one cluster at a time. The first failure is within the budget; the second stops the
/// rollout, so the other clusters are unchanged. Fixing a shared variable starts a rollout that replaces the failed
/// one.
#[test]
#[ignore = "slow end-to-end test"]
fn rollout_stops_over_failure_budget_and_variable_fix_replaces_it() -> Result<()> {
    let mut hub = Hub::start_with(&[
        ("drover.yaml", &*declarations(r#"'"many"'"#)),
        ("web/web.yaml", &config_map("web", "one")),
    ])?;
    for cluster in CLUSTERS {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    wait(&hub, "web", "done", 4)?;

    hub.fleet.repo.write("web/server.yaml", SERVER)?;
    let second = hub.fleet.repo.commit("a server")?;
    let failed = wait(&hub, "web", "failed", 0)?;
    ensure!(failed["commit"] == second.as_str() && failed["waves"][0]["failed"] == 2, "{failed:#}");
    let rollouts = history(&hub)?;
    let current = &rollouts["rollouts"][0];
    ensure!(current["updated"] == 2 && current["state"] == "failed", "{rollouts:#}");
    let names_deployment = |item: &Json| {
        item["message"].as_str().is_some_and(|names_deployment| names_deployment.contains("Deployment.apps web/server"))
    };
    ensure!(
        current["failed"].as_array().is_some_and(|items| items.len() == 2 && items.iter().all(names_deployment)),
        "{rollouts:#}"
    );

    hub.fleet.repo.write("drover.yaml", &declarations("1"))?;
    let third = hub.fleet.repo.commit("a number")?;
    let done = wait(&hub, "web", "done", 4)?;
    ensure!(done["commit"] == third.as_str(), "{done:#}");
    let rollouts = history(&hub)?;
    ensure!(rollouts["rollouts"][0]["updated"] == 4 && rollouts["rollouts"][1]["state"] == "failed", "{rollouts:#}");
    Ok(())
}
