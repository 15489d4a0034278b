//! Tests the `onFailure` and `offline` settings of a rollout policy.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::wait_for;
use tests_wire::hub::{Hub, config_map};

/// One bundle per policy. Cluster `b` has a `size` that is not a valid replica count.
const POLICIES: [(&str, &str); 3] =
    [("continues", "onFailure: continue"), ("waits", "offline: wait"), ("fails", "offline: fail")];
const CLUSTERS: [(&str, &str, &str); 4] =
    [("a", "first", "1"), ("b", "first", r#"'"many"'"#), ("c", "first", "1"), ("d", "rest", "1")];

/// Fails to apply unless `size` is a number.
pub(super) const SERVER: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: server}
spec:
  replicas: ${size|json}
  selector: {matchLabels: {app: server}}
  template:
    metadata: {labels: {app: server}}
    spec: {containers: [{name: server, image: registry.example/server}]}
";

fn declarations() -> String {
    let mut text = String::new();
    for (name, setting) in POLICIES {
        text.push_str(&format!(
            "---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {{name: {name}}}
spec:
  waves: [{{name: first, selector: {{matchLabels: {{wave: first}}}}, soak: 0s}}, {{name: rest, selector: {{}}}}]
  {setting}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {{name: {name}}}
spec: {{path: {name}, namespace: {name}, rollout: {name}, variables: {{size: {{}}}}, targets: [{{selector: {{}}}}]}}
"
        ));
    }
    for (name, wave, size) in CLUSTERS {
        text.push_str(&format!(
            "---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: {name}, labels: {{wave: {wave}}}}}
spec: {{variables: {{size: {size}}}}}
"
        ));
    }
    text
}

fn change_all(hub: &Hub, value: &str) -> Result<()> {
    for (name, _) in POLICIES {
        hub.fleet.repo.write(&format!("{name}/web.yaml"), &config_map("web", value))?;
    }
    Ok(())
}

pub(super) fn rollout(hub: &Hub, bundle: &str) -> Result<Json> {
    Ok(serde_json::from_str(&hub.fleet.drover(&["rollout", "describe", bundle, "-o", "json"])?)?)
}

/// Waits until a bundle's rollout has this state and this number of healthy clusters.
pub(super) fn wait(hub: &Hub, bundle: &str, state: &str, healthy: u64) -> Result<Json> {
    let mut last = Json::Null;
    let waited = wait_for(&format!("{bundle} to be {state}"), || {
        // No rollout exists until the hub has read the first commit.
        last = rollout(hub, bundle).unwrap_or_default();
        Ok(last["state"] == state && last["healthy"] == healthy)
    });
    waited.with_context(|| format!("{last:#}"))?;
    Ok(last)
}

#[test]
#[ignore = "slow end-to-end test"]
fn policy_controls_handling_of_failed_and_offline_clusters() -> Result<()> {
    let mut files = vec![("drover.yaml".to_owned(), declarations())];
    files.extend(POLICIES.map(|(name, _)| (format!("{name}/web.yaml"), config_map("web", "one"))));
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (&**path, &**text)).collect();
    let mut hub = Hub::start_with(&files)?;
    hub.fleet.join_all(&CLUSTERS.map(|(cluster, ..)| cluster))?;
    hub.fleet.wait_settled(hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    hub.fleet.kill_spoke("c");
    change_all(&hub, "two")?;
    hub.fleet.repo.write("continues/server.yaml", SERVER)?;
    let second = hub.fleet.repo.commit("two")?;

    // A cluster counts as offline after a minute, which is as long as one wait.
    let fails = wait(&hub, "fails", "failed", 2).or_else(|_| wait(&hub, "fails", "failed", 2))?;
    ensure!(fails["failed_wave"] == "first" && fails["waves"][0]["issues"][0]["cluster"] == "c", "{fails:#}");
    let waits = wait(&hub, "waits", "running", 2)?;
    let awaited = &waits["waves"][0]["issues"][0];
    ensure!(awaited["cluster"] == "c" && awaited["awaited"] == true, "{waits:#}");
    ensure!(waits["waves"][1]["status"] == "pending", "{waits:#}");
    let continues = wait(&hub, "continues", "done", 2)?;
    ensure!(continues["continues_on_failure"] == true && continues["waves"][0]["failed"] == 1, "{continues:#}");

    hub.fleet.start_spoke("c")?;
    wait(&hub, "waits", "done", 4)?;
    hub.fleet.drover(&["rollout", "resume", "fails", "--reason", "c is back"])?;
    let fails = wait(&hub, "fails", "done", 4)?;
    ensure!(fails["commit"] == second.as_str(), "{fails:#}");
    Ok(())
}
