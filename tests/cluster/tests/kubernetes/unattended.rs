//! Tests unattended spoke behaviour: pruning after a healthy rollout, restoring a deleted namespace, and local status
//! and suspension without a hub.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet};

fn deployment(name: &str, selector: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}}}
spec:
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{nodeSelector: {selector}, containers: [{{name: run, image: registry.example/run}}]}}
---
"
    )
}

const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata: {name: web}\n---\n";

/// Writes the bundle, which includes its own Namespace.
fn write(site: &Site, rest: &str) -> Result<()> {
    site.write("web/all.yaml", &(NAMESPACE.to_owned() + &config_map("config", "ours") + rest))
}

#[test]
#[ignore = "needs an API server"]
fn spoke_manages_its_cluster_unattended() -> Result<()> {
    let mut site = Site::joined(Options::full("alone"))?;
    site.bundle("web", "  namespace: web\n")?;
    write(&site, &deployment("old", "{}"))?;
    site.settle("a bundle")?;
    prunes_after_new_objects_are_healthy(&site)?;
    restores_deleted_namespace(&site)?;
    local_commands_work_without_hub(&mut site)
}

fn prunes_after_new_objects_are_healthy(site: &Site) -> Result<()> {
    write(site, &deployment("new", "{nobody: has-it}"))?;
    site.fleet.repo.commit("add an unschedulable Deployment")?;
    site.wait_explained("web", &["Deployment.apps web/new"])?;
    site.object("deployment", "new", "web")?;
    site.object("deployment", "old", "web").context("the old Deployment was pruned before the new one was healthy")?;
    write(site, &deployment("new", "{}"))?;
    site.settle("make the Deployment schedulable")?;
    site.wait_object("the old Deployment to be pruned", ("deployment", "old", "web"), |found| found.is_none())
}

fn restores_deleted_namespace(site: &Site) -> Result<()> {
    let uid = site.object("namespace", "web", "")?["metadata"]["uid"].clone();
    site.kubectl(&["delete", "namespace", "web", "--wait=false"])?;
    site.wait_object("the namespace to come back", ("namespace", "web", ""), |found| {
        found.is_some_and(|item| item["metadata"]["uid"] != uid)
    })?;
    for (kind, name) in [("configmap", "config"), ("deployment", "new")] {
        site.wait_object("the namespace's objects to be recreated", (kind, name, "web"), |found| found.is_some())?;
    }
    site.wait_sync("main/web", "Applied").map(drop)
}

fn local_commands_work_without_hub(site: &mut Site) -> Result<()> {
    site.fleet.kill_hub();
    site.wait_spoke_status("1 bundle: 1 Applied and Healthy")?;
    let explained = site.spoke(&["explain", "web"])?;
    let explained = String::from_utf8_lossy(&explained.stdout).into_owned();
    ensure!(explained.contains("main/web") && explained.contains("Applied"), "{explained}");
    site.wait_object(
        "drover-status to show the same status",
        ("configmap", "drover-status", "drover-system"),
        |found| {
            let text = found.map(|item| item["data"].to_string()).unwrap_or_default();
            text.contains("main/web") && text.contains("Applied")
        },
    )?;

    // Suspend the whole cluster, as an operator would before a manual change.
    let stopped = site.spoke(&["suspend", "--for", "10m", "--reason", "a test"])?;
    ensure!(stopped.status.success(), "{}", String::from_utf8_lossy(&stopped.stderr));
    let edit = r#"{"data":{"key":"theirs"}}"#;
    site.kubectl(&["patch", "configmap", "config", "-n", "web", "-p", edit])?;
    fleet::wait_for("the spoke to see the edit", || {
        let output = site.spoke(&["status", "-o", "json"])?;
        let status: Json = serde_json::from_slice(&output.stdout).context("no JSON")?;
        Ok(status["bundles"][0]["drifted"] == true)
    })?;
    ensure!(
        site.object("configmap", "config", "web")?["data"]["key"] == "theirs",
        "drift was corrected while suspended"
    );
    site.spoke(&["resume"])?;
    site.wait_object("drift to be corrected", ("configmap", "config", "web"), |found| {
        found.is_some_and(|item| item["data"]["key"] == "ours")
    })
}
