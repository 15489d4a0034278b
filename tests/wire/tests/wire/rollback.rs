//! Tests that `drover rollback` restores variables, by reading the clusters' own stores.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{bundle, wait_for};
use tests_wire::hub::Hub;

use super::policies::rollout;
use super::wait::expect;

fn declarations(tag: &str, staging: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: prod, labels: {{env: prod}}}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: staging, labels: {{env: staging}}}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {{name: one-wave}}
spec: {{waves: [{{name: all}}]}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {{name: web}}
spec:
  path: web
  rollout: one-wave
  namespace: shop
  variables: {{tag: {{default: '{tag}'}}}}
  overrides: [{{selector: {{matchLabels: {{env: staging}}}}, variables: {{tag: '{staging}'}}}}]
  targets: [{{selector: {{}}}}]
"
    )
}

fn manifest(mode: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: web}}\ndata: {{image: 'web:${{tag}}/{mode};'}}\n")
}

fn start() -> Result<Hub> {
    let mut hub = Hub::start_with(&[("drover.yaml", &declarations("1.0", "1.0")), ("web/web.yaml", &manifest("a"))])?;
    hub.fleet.join_all(&["prod", "staging"])?;
    deployed(&hub, &hub.head()?)?;
    Ok(hub)
}

fn deployed(hub: &Hub, commit: &str) -> Result<()> {
    expect(hub, &format!("wait --commit {commit} --timeout 1m"), 0, "succeeded").map(drop)
}

fn release(hub: &Hub, (tag, staging): (&str, &str), mode: &str) -> Result<String> {
    hub.fleet.repo.write("web/web.yaml", &manifest(mode))?;
    let commit = hub.commit("drover.yaml", &declarations(tag, staging))?;
    deployed(hub, &commit)?;
    Ok(commit)
}

/// The image that the in-memory cluster stored last.
fn image(hub: &Hub, cluster: &str) -> Result<String> {
    let journal = std::fs::read(hub.fleet.spoke_dir(cluster).join("cluster/cluster.journal"))?;
    let journal = String::from_utf8_lossy(&journal);
    let images = journal.split("web:").skip(1).filter(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    Ok(images.last().and_then(|rest| rest.split(';').next()).context("no image")?.to_owned())
}

fn roll_back(hub: &Hub, line: &str, text: &str, expected: &str) -> Result<()> {
    expect(hub, line, 0, text)?;
    wait_for("the rollback", || Ok(rollout(hub, "web")?["status"] == "rolled_back"))?;
    for cluster in ["prod", "staging"] {
        wait_for(&format!("{expected} in {cluster}"), || Ok(image(hub, cluster)? == expected))?;
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_restores_the_variables_of_the_named_commit() -> Result<()> {
    let mut hub = start()?;
    let first = release(&hub, ("1.1", "1.1"), "a")?;
    release(&hub, ("1.2", "1.2"), "a")?;
    let undone = release(&hub, ("1.3", "1.3"), "a")?;
    roll_back(&hub, &format!("rollback web --to {}", &first[..8]), &first, "1.1/a")?;
    let number = rollout(&hub, "web")?["number"].clone();
    roll_back(&hub, "rollback web", "nothing was changed", "1.1/a")?;
    ensure!(rollout(&hub, "web")?["number"] == number);
    expect(&hub, "explain prod web --variables", 0, "1.3 (desired; the cluster has 1.1)")?;

    expect(&hub, "rollback web --unpin", 0, "stays pinned, because Git has no commit after")?;
    hub.fleet.repo.write("web/web.yaml", &manifest("b"))?;
    let second = hub.commit("drover.yaml", &declarations("2.0", "2.0"))?;
    hub.fleet.wait("the fix", |status| status["sources"][0]["commit"] == *second)?;
    expect(&hub, "rollback web --unpin", 0, "follows Git again")?;
    deployed(&hub, &second)?;
    release(&hub, ("2.1", "2.1"), "c")?;
    release(&hub, ("2.2", "2.2"), "d")?;
    hub.restart()?;
    roll_back(&hub, &format!("rollback web --to {second}"), &second, "2.0/b")?;
    expect(&hub, &format!("rollback web --to {undone}"), 1, "so no cluster returns to it")?;
    expect(&hub, "rollback web --to=", 2, "a value is required")?;
    expect(&hub, "rollback web --to 0000000", 1, "no rollout, commit or release").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn views_agree_on_each_clusters_commit_and_name_those_that_are_not_rolled_back() -> Result<()> {
    let hub = start()?;
    let (first, second) = (hub.head()?, release(&hub, ("1.0", "1.9"), "a")?);
    let head = hub.commit("README.md", "unrelated")?;
    let status = hub.fleet.wait_settled(&head)?;
    for (cluster, commit) in [("prod", &first), ("staging", &second)] {
        let row = bundle(&status, cluster, "main/web").context("no row")?;
        ensure!(row["change_commit"] == **commit && row["commit"] == *head, "{row}");
        for line in ["status --cluster", "explain", "get assignments"] {
            expect(&hub, &format!("{line} {cluster}"), 0, &commit[..8])?;
        }
        let summary = expect(&hub, &format!("status --summary -l env={cluster} -o json"), 0, commit)?;
        ensure!(!summary.contains(if cluster == "prod" { &second } else { &first }), "{summary}");
    }
    expect(&hub, "get bundles", 0, &second[..8])?;

    expect(&hub, "suspend staging --for 1h --reason test", 0, "")?;
    expect(&hub, "rollback web", 0, "warning: staging is not rolled back: suspended")?;
    wait_for("the waves to end", || Ok(rollout(&hub, "web")?["state"] == "done"))?;
    let state: Json = serde_json::from_str(&expect(&hub, "rollout describe web -o json", 0, "rolling_back")?)?;
    ensure!(state["not_rolled_back"][0]["cluster"] == "staging" && image(&hub, "staging")? == "1.9/a", "{state}");
    expect(&hub, "history web", 0, "not rolled back in 1 cluster")?;
    expect(&hub, "resume staging", 0, "")?;
    roll_back(&hub, "rollback web", "nothing was changed", "1.0/a")?;
    expect(&hub, "history web", 0, "rolled back by admin").map(drop)
}
