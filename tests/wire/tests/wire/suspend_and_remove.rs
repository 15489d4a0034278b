//! Tests suspension and cluster removal with real processes, including restarts of the hub and the spoke.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;
use spoke_core::port::{OWNER_ANNOTATION, OWNER_LABEL};
use spoke_memory::Memory;
use tests_tools::fleet::{Backend, bundle, program, run, wait_for};
use tests_wire::hub::{Hub, config_map};

const ONLY_B: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: b}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  namespace: shop
  targets: [{name: all, selector: {}}]
";

fn started() -> Result<Hub> {
    let mut hub = Hub::start()?;
    hub.fleet.join("a", Backend::Memory)?;
    hub.fleet.wait_settled(&hub.head()?)?;
    Ok(hub)
}

/// The bundle `web` in cluster `a`.
fn web(status: &Json) -> Json {
    bundle(status, "a", "main/web").cloned().unwrap_or_default()
}

/// Reads the bundle's ConfigMap from cluster `a`, and deletes it if `delete` is set. The spoke must be stopped.
fn object(hub: &Hub, delete: bool) -> Result<Option<Json>> {
    let memory = Memory::open(&hub.fleet.spoke_dir("a").join("cluster"), "a")?;
    let identity = Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: "web".into() };
    Ok(memory.with_state(|state, now| {
        let found = state.object(&identity);
        if delete {
            state.remove(&identity, now);
        }
        found
    }))
}

/// The output of `drover-spoke status`.
fn local_status(hub: &Hub) -> Result<Json> {
    let mut command = Command::new(program("drover-spoke")?);
    command.args(["status", "-o", "json", "--dir"]).arg(hub.fleet.spoke_dir("a"));
    serde_json::from_str(&run(command)?).context("the status is not valid JSON")
}

/// Runs `drover` and returns the `message` field of its JSON output.
fn command_message(hub: &Hub, args: &[&str]) -> Result<String> {
    let response: Json = serde_json::from_str(&hub.fleet.drover(&[args, &["-o", "json"]].concat())?)?;
    Ok(response["message"].as_str().unwrap_or_default().to_owned())
}

fn is_known(hub: &Hub) -> Result<bool> {
    let status = hub.fleet.status()?;
    Ok(status["clusters"].as_array().is_some_and(|items| items.iter().any(|item| item["cluster"] == "a")))
}

#[test]
#[ignore = "slow end-to-end test"]
fn hub_suspension_survives_restarts() -> Result<()> {
    let mut hub = started()?;
    // The spoke learns of the suspension when it reconnects.
    hub.fleet.kill_spoke("a");
    hub.fleet.wait("the spoke disconnects", |status| status["clusters"][0]["connected"] == false)?;
    let message = command_message(&hub, &["suspend", "a", "web", "--for", "1h", "--reason", "an audit"])?;
    ensure!(message.starts_with("suspended main/web in a until ") && message.contains("is not connected"), "{message}");
    hub.fleet.start_spoke("a")?;
    // Until the spoke has received and stored the suspension, it would recreate the object.
    let is_unconfirmed = |web_status: &Json| {
        web_status["suspensions"][0]["message"].as_str().is_none_or(|item| item.contains("not yet confirmed"))
    };
    hub.fleet.wait("the spoke confirms the suspension", |status| {
        web(status)["suspended"] == true && !is_unconfirmed(&web(status))
    })?;
    // Delete the object while the spoke is stopped.
    hub.fleet.kill_spoke("a");
    hub.fleet.wait("the spoke disconnects", |status| status["clusters"][0]["connected"] == false)?;
    let object_before = object(&hub, true)?;
    ensure!(object_before.is_some());
    hub.fleet.start_spoke("a")?;
    let web_status = web(&hub.fleet.wait("drift is reported", |status| web(status)["drifted"] == true)?);
    let suspension = &web_status["suspensions"][0];
    ensure!(
        web_status["suspended"] == true && suspension["at"] == "hub" && suspension["reason"] == "an audit",
        "{web_status}"
    );
    ensure!(suspension["by"].is_string() && suspension["until"].is_string(), "{suspension}");
    // A new release is held.
    let head = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    hub.fleet.wait("the release is held", |status| web(status)["hold"]["kind"] == "suspended")?;
    // The spoke restarts while the hub is down.
    hub.fleet.kill_hub();
    hub.fleet.kill_spoke("a");
    hub.fleet.start_spoke("a")?;
    wait_for("the spoke to restore the suspension", || {
        let local = local_status(&hub).unwrap_or_default();
        Ok(local["suspended"][0]["bundle"] == "main/web" && local["suspended"][0]["at_hub"] == true)
    })?;
    hub.fleet.start_hub()?;
    hub.fleet.wait("the spoke reconnects and is still suspended", |status| {
        status["clusters"][0]["connected"] == true && web(status)["hold"]["kind"] == "suspended"
    })?;
    hub.fleet.kill_spoke("a");
    ensure!(object(&hub, false)?.is_none(), "the object was recreated despite the suspension");
    hub.fleet.start_spoke("a")?;
    let message = command_message(&hub, &["resume", "a", "web", "--reason", "done"])?;
    ensure!(message == "resumed main/web in a", "{message}");
    hub.fleet.wait_settled(&head)?;
    let audit = hub.fleet.drover(&["get", "audit"])?;
    ensure!(audit.contains("suspended main/web in cluster a for 1h") && audit.contains("an audit"), "{audit}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn hub_cannot_resume_a_local_suspension() -> Result<()> {
    let hub = started()?;
    command_message(&hub, &["suspend", "a", "--for", "1h"])?;
    let mut command = Command::new(program("drover-spoke")?);
    command.args(["suspend", "web", "--for", "1h", "--reason", "night", "--dir"]).arg(hub.fleet.spoke_dir("a"));
    run(command)?;
    let both = |status: &Json| web(status)["suspensions"].as_array().is_some_and(|items| items.len() == 2);
    let web_status = web(&hub.fleet.wait("both suspensions are shown", both)?);
    ensure!(
        web_status["suspensions"][0]["at"] == "hub" && web_status["suspensions"][1]["at"] == "cluster",
        "{web_status}"
    );
    let message = command_message(&hub, &["resume", "a"])?;
    ensure!(message.contains("Still suspended locally in the cluster: main/web"), "{message}");
    hub.fleet.wait("one suspension remains", |status| {
        let web_status = web(status);
        web_status["suspended"] == true && web_status["suspensions"].as_array().is_some_and(|items| items.len() == 1)
    })?;
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn removed_cluster_keeps_its_objects_without_owner_labels() -> Result<()> {
    let mut hub = started()?;
    let declared = hub.fleet.drover(&["cluster", "remove", "a"]);
    ensure!(declared.is_err_and(|error| error.to_string().contains("remove its declaration first")));
    hub.commit("drover.yaml", ONLY_B)?;
    hub.fleet.wait("the cluster is undeclared", |status| status["clusters"][0]["hold"].is_string())?;
    // The pending removal is reported, and survives restarts of the hub and the spoke.
    hub.fleet.kill_spoke("a");
    hub.fleet.wait("the spoke disconnects", |status| status["clusters"][0]["connected"] == false)?;
    let message = command_message(&hub, &["cluster", "remove", "a"])?;
    ensure!(
        message.contains("the objects of its 1 bundle stay, without Drover's owner label") && message.contains("--now"),
        "{message}"
    );
    hub.restart()?;
    hub.fleet.wait("the removal is pending", |status| web(status)["hold"]["kind"] == "leaving")?;
    hub.fleet.start_spoke("a")?;
    wait_for("the cluster has left", || Ok(!is_known(&hub)?))?;
    // The ledger is now empty and has no hub id.
    wait_for("the spoke to forget the hub", || {
        let local = local_status(&hub).unwrap_or_default();
        Ok(local["hub"]["id"] == "" && local["bundles"].as_array().is_some_and(Vec::is_empty))
    })?;
    hub.fleet.kill_spoke("a");
    let remaining = object(&hub, false)?.context("the object was deleted")?;
    ensure!(remaining["metadata"]["labels"][OWNER_LABEL].is_null(), "{remaining}");
    ensure!(remaining["metadata"]["annotations"][OWNER_ANNOTATION].is_null(), "{remaining}");
    ensure!(remaining["data"]["key"] == "one", "{remaining}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn removal_with_delete_objects_waits_for_the_guard() -> Result<()> {
    let mut hub = started()?;
    hub.commit("drover.yaml", ONLY_B)?;
    hub.fleet.wait("the cluster is undeclared", |status| status["clusters"][0]["hold"].is_string())?;
    command_message(&hub, &["cluster", "remove", "a", "--delete-objects"])?;
    let web_status =
        web(&hub.fleet.wait("the guard holds the deletion", |status| web(status)["hold"]["kind"] == "guard")?);
    ensure!(web_status["hold"]["objects_total"] == 1 && web_status["sync"] == "Applied", "{web_status}");
    hub.fleet.drover(&["rollout", "approve", "web", "--deletions"])?;
    wait_for("the cluster has left", || Ok(!is_known(&hub)?))?;
    hub.fleet.kill_spoke("a");
    ensure!(object(&hub, false)?.is_none());
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn remove_now_forgets_an_offline_cluster() -> Result<()> {
    let mut hub = started()?;
    hub.commit("drover.yaml", ONLY_B)?;
    hub.fleet.wait("the cluster is undeclared", |status| status["clusters"][0]["hold"].is_string())?;
    hub.fleet.kill_spoke("a");
    hub.fleet.wait("the spoke disconnects", |status| status["clusters"][0]["connected"] == false)?;
    command_message(&hub, &["cluster", "remove", "a"])?;
    let message = command_message(&hub, &["cluster", "remove", "a", "--now"])?;
    ensure!(message.contains("its objects keep their owner labels") && !is_known(&hub)?, "{message}");
    let remaining = object(&hub, false)?.context("the object was deleted")?;
    ensure!(remaining["metadata"]["labels"][OWNER_LABEL].is_string(), "{remaining}");
    Ok(())
}
