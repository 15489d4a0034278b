//! Tests wave membership, maintenance windows and automatic rollback.

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, bundle, wait_for, wait_for_value};
use tests_wire::hub::{Hub, config_map};

use super::policies::{SERVER, rollout, wait};

const CLUSTERS: [(&str, &str); 3] = [("a", "1"), ("b", r#"'"many"'"#), ("c", "1")];

/// Declares one bundle for each policy.
fn declarations(policies: &[(&str, &str)]) -> String {
    let mut text = String::new();
    for (name, spec) in policies {
        text.push_str(&format!(
            "---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {{name: {name}}}
spec: {{{spec}}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {{name: {name}}}
spec: {{path: {name}, namespace: {name}, rollout: {name}, variables: {{size: {{}}}}, targets: [{{selector: {{}}}}]}}
"
        ));
    }
    for (name, size) in CLUSTERS {
        text.push_str(&format!(
            "---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: {name}}}
spec: {{variables: {{size: {size}}}}}
"
        ));
    }
    text
}

fn start(policies: &[(&str, &str)]) -> Result<Hub> {
    let mut files = vec![("drover.yaml".to_owned(), declarations(policies))];
    files.extend(policies.iter().map(|(name, _)| (format!("{name}/web.yaml"), config_map("web", "one"))));
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (&**path, &**text)).collect();
    let mut hub = Hub::start_with(&files)?;
    for (cluster, _) in CLUSTERS {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    Ok(hub)
}

#[test]
#[ignore = "slow end-to-end test"]
fn failed_release_is_rolled_back_and_not_retried() -> Result<()> {
    let policy = r#"waves: [{take: 2, soak: 0s}, {}], onFailure: rollback"#;
    let hub = start(&[("web", policy)])?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    wait(&hub, "web", "done", 3)?;

    hub.fleet.repo.write("web/server.yaml", SERVER)?;
    hub.fleet.repo.commit("two")?;
    let is_rolled_back = |now: &Json| now["status"] == "rolled_back";
    let back = wait_for_value("the rollback", || rollout(&hub, "web"), is_rolled_back)?;
    ensure!(back["message"].as_str().is_some_and(|why| why.contains("Git still asks for that release")), "{back:#}");
    let all_back = |status: &Json| {
        let clusters = status["clusters"].as_array().cloned().unwrap_or_default();
        let is_back = |cluster_status: &Json| {
            cluster_status["bundles"][0]["commit"] == first.as_str()
                && cluster_status["bundles"][0]["health"] == "Healthy"
        };
        clusters.len() == 3 && clusters.iter().all(is_back)
    };
    hub.fleet.wait("all clusters are rolled back", all_back)?;

    // The history records the rollback, the failed cluster and its spoke's error message.
    let history: Json = serde_json::from_str(&hub.fleet.drover(&["history", "web", "-o", "json"])?)?;
    let (back, failed) = (&history["rollouts"][0], &history["rollouts"][1]);
    ensure!(back["is_rollback"] == true && back["state"] == "done" && back["commit"] == first.as_str(), "{history:#}");
    ensure!(failed["failed"][0]["cluster"] == "b", "{history:#}");
    let why = failed["failed"][0]["message"].as_str().context("no message")?;
    ensure!(why.contains("web/server") && why.contains("replicas"), "{why}");
    Ok(())
}

/// Minutes since the Unix epoch.
pub(super) fn unix_minutes() -> Result<u64> {
    Ok(SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs() / 60)
}

#[test]
#[ignore = "slow end-to-end test"]
fn take_selects_a_canary_and_window_opens_on_schedule() -> Result<()> {
    // The first release goes to clusters as they join; approval is required from the second on.
    let hub = start(&[("few", "waves: [{take: 1, soak: 0s}, {}]")])?;
    wait(&hub, "few", "done", 3)?;
    let few = ("few", "waves: [{take: 1, soak: 0s}, {approval: required}]");
    // The window opens in one to two minutes.
    let opens = unix_minutes()? + 2;
    let night =
        format!("waves: [{{windows: [{{schedule: '{} {} * * *', duration: 1h}}]}}]", opens % 60, opens / 60 % 24);
    hub.fleet.repo.write("drover.yaml", &declarations(&[few, ("night", &night)]))?;
    hub.fleet.repo.write("few/web.yaml", &config_map("web", "two"))?;
    hub.fleet.repo.write("night/web.yaml", &config_map("web", "two"))?;
    hub.fleet.repo.commit("two")?;

    let few = wait(&hub, "few", "running", 1)?;
    ensure!(few["waves"][0]["clusters"] == 1 && few["waves"][1]["clusters"] == 2, "{few:#}");
    wait_for("the second wave to wait for approval", || {
        Ok(rollout(&hub, "few")?["waves"][1]["status"] == "awaiting_approval")
    })?;
    let night = rollout(&hub, "night")?;
    ensure!(night["healthy"] == 0 && night["waves"][0]["awaiting_window"] == 3, "{night:#}");
    let explained = hub.fleet.drover(&["explain", "a", "night"])?;
    ensure!(explained.contains("window"), "{explained}");
    wait(&hub, "night", "done", 3)?;
    ensure!(unix_minutes()? >= opens);
    ensure!(rollout(&hub, "few")?["healthy"] == 1, "the second wave started without approval");
    Ok(())
}

/// Declares two waves, of which the second requires approval.
fn approval_declarations(clusters: &[(&str, &str)]) -> String {
    let mut text = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: asks}
spec:
  waves:
  - {name: first, selector: {matchLabels: {wave: first}}, soak: 0s}
  - {name: rest, selector: {}, approval: required}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: asks, targets: [{selector: {}}]}
"
    .to_owned();
    for (name, wave) in clusters {
        text.push_str(&format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}, labels: {{wave: {wave}}}}}\n"
        ));
    }
    text
}

/// Joining clusters neither stop nor restart a running rollout. Each gets the current release of its wave.
#[test]
#[ignore = "slow end-to-end test"]
fn cluster_joining_mid_rollout_gets_the_release_of_its_wave() -> Result<()> {
    let mut clusters = vec![("a", "first"), ("b", "rest")];
    let files = [("drover.yaml", &*approval_declarations(&clusters)), ("web/web.yaml", &*config_map("web", "one"))];
    let mut hub = Hub::start_with(&files)?;
    for (cluster, _) in &clusters {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    let approve = ["rollout", "approve", "web", "--reason", "looked at"];
    wait_for("the first release to reach all clusters", || {
        let now = rollout(&hub, "web").unwrap_or_default();
        if now["waves"][1]["status"] == "awaiting_approval" {
            hub.fleet.drover(&approve)?;
        }
        Ok(now["state"] == "done" && now["healthy"] == 2)
    })?;

    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let second = hub.fleet.repo.commit("two")?;
    let mut before_join = Json::Null;
    wait_for("the second wave to wait for approval", || {
        before_join = rollout(&hub, "web")?;
        Ok(before_join["healthy"] == 1 && before_join["waves"][1]["status"] == "awaiting_approval")
    })?;
    clusters.extend([("c", "first"), ("d", "rest")]);
    hub.fleet.repo.write("drover.yaml", &approval_declarations(&clusters))?;
    let third = hub.fleet.repo.commit("two more clusters")?;
    hub.fleet.wait("the clusters to be declared", |status| status["clusters"].as_array().map_or(0, Vec::len) == 4)?;
    for cluster in ["c", "d"] {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    let healthy_commit = |status: &Json, cluster: &str| {
        bundle(status, cluster, "main/web")
            .filter(|cluster_status| cluster_status["health"] == "Healthy")
            .map(|cluster_status| cluster_status["commit"].clone())
    };
    let both_have = |status: &Json| {
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|cluster| healthy_commit(status, cluster));
        a.is_some() && b.is_some() && a == c && b == d && a != b
    };
    hub.fleet.wait("both new clusters to get the release of their wave", both_have)?;
    let after_join = rollout(&hub, "web")?;
    ensure!(
        after_join["number"] == before_join["number"] && after_join["waves"][1]["status"] == "awaiting_approval",
        "{after_join:#}"
    );

    hub.fleet.drover(&approve)?;
    let done = wait(&hub, "web", "done", 4)?;
    ensure!(done["number"] == before_join["number"], "{done:#}");
    ensure!([&second, &third].iter().any(|commit| done["commit"] == commit.as_str()), "{done:#}");
    Ok(())
}
