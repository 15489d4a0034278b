//! Tests the holds that delay a cluster in a rollout: how each is reported and released.

use anyhow::{Context as _, Result, ensure};
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ExecuteRequest, SteerRollout};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, bundle, wait_for};
use tests_tools::sys;
use tests_wire::hub::{Hub, config_map};

use super::policies::{rollout, wait};
use super::rollout_actions::{commit, operate};
use super::waves::unix_minutes;

/// Declares a policy, a bundle, the canary cluster `a`, and cluster `b` with the given spec.
fn declarations(policy: &str, b_spec: &str) -> String {
    let documents = [
        format!("RolloutPolicy\nmetadata: {{name: default}}\nspec: {{{policy}}}"),
        "Bundle\nmetadata: {name: web}\nspec: {path: web, namespace: shop, targets: [{selector: {}}]}".to_owned(),
        "Cluster\nmetadata: {name: a, labels: {tier: canary}}".to_owned(),
        format!("Cluster\nmetadata: {{name: b}}\nspec: {{{b_spec}}}"),
    ];
    documents.map(|item| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {item}\n")).concat()
}

/// Rolls out the first commit to both clusters, then writes these declarations for the next commit.
fn start(policy: &str, b_spec: &str) -> Result<Hub> {
    let first = declarations("waves: [{maxConcurrent: 1}]", "");
    let mut hub = Hub::start_with(&[("drover.yaml", &first), ("web/web.yaml", &config_map("web", "one"))])?;
    for cluster in ["a", "b"] {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    wait(&hub, "web", "done", 2)?;
    hub.fleet.repo.write("drover.yaml", &declarations(policy, b_spec))?;
    Ok(hub)
}

/// Waits until `b` has a hold of this kind, and returns it.
fn wait_for_hold(hub: &Hub, kind: &str) -> Result<Json> {
    let hold = |status: &Json| bundle(status, "b", "main/web").map(|item| item["hold"].clone()).unwrap_or_default();
    hub.fleet.wait(kind, |status| hold(status)["kind"] == kind).map(|status| hold(&status))
}

fn wait_read(hub: &Hub, commit: &str) -> Result<()> {
    hub.fleet.wait("the hub to read the commit", |status| status["sources"][0]["commit"] == commit).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn cluster_window_holds_rollout_until_changed_or_expedited() -> Result<()> {
    let policy = "waves: [{selector: {matchLabels: {tier: canary}}}, {name: nights, windows: cluster}]";
    let now = unix_minutes()? / 60 % 24;
    let window = |hour: u64| format!("maintenance: [{{schedule: '0 {} * * *', duration: 3h}}]", hour % 24);
    let hub = start(policy, &window(now + 12))?;
    commit(&hub, "two")?;
    let hold = wait_for_hold(&hub, "window")?;
    let opens = format!("T{:02}:00:00", (now + 12) % 24);
    ensure!(hold["wave"] == "nights" && hold["until"].as_str().is_some_and(|until| until.contains(&opens)), "{hold}");

    // A newer commit replaces a rollout that only waits for a window, and the next one does not inherit an expedite.
    let third = commit(&hub, "three")?;
    wait_for("the newest commit to start rolling out", || Ok(rollout(&hub, "web")?["commit"] == third.as_str()))?;
    wait_for_hold(&hub, "window")?;
    operate(&hub, &["rollout", "expedite"])?;
    hub.fleet.wait_settled(&third)?;
    commit(&hub, "four")?;
    wait_for_hold(&hub, "window")?;
    hub.fleet.wait_settled(&hub.commit("drover.yaml", &declarations(policy, &window(now)))?).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn cluster_that_disconnects_mid_update_frees_its_slot() -> Result<()> {
    let mut hub = start("waves: [{maxConcurrent: 1, approval: required}]", "")?;
    let second = commit(&hub, "two")?;
    wait_for_hold(&hub, "approval")?;
    // The stream stays open, but the spoke stops responding.
    sys::send_signal(hub.fleet.spoke_pid("a").context("spoke a is not running")?, libc::SIGSTOP)?;
    operate(&hub, &["rollout", "approve"])?;
    ensure!(wait_for_hold(&hub, "slot")?["slots"] == 1);
    hub.fleet.kill_spoke("a");
    hub.fleet.wait("the next cluster to get the slot", |status| {
        bundle(status, "b", "main/web").is_some_and(|item| item["change_commit"] == second.as_str())
    })?;
    hub.fleet.start_spoke("a")?;
    hub.fleet.wait_settled(&second)?;
    let history: Json = serde_json::from_str(&hub.fleet.drover(&["history", "web", "-o", "json"])?)?;
    let approved = &history["rollouts"][0]["waves"][0]["approved"];
    ensure!(approved["actor"] == "admin" && approved["reason"] == "a test", "{history:#}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollback_pins_the_named_commit_despite_later_commits() -> Result<()> {
    let hub = start("waves: [{maxConcurrent: 1}]", "")?;
    let first = hub.head()?;
    for value in ["two", "three"] {
        hub.fleet.wait_settled(&commit(&hub, value)?)?;
    }
    operate(&hub, &["rollback", "--to", &first[..10]])?;
    ensure!(wait(&hub, "web", "done", 2)?["commit"] == first.as_str());
    ensure!(wait_for_hold(&hub, "pinned")?["by"] == "admin");
    wait_read(&hub, &commit(&hub, "four")?)?;
    let fix = commit(&hub, "five")?;
    wait_read(&hub, &fix)?;
    ensure!(wait_for_hold(&hub, "pinned")?["by"] == "admin");
    operate(&hub, &["rollback", "--unpin"])?;
    hub.fleet.wait_settled(&fix).map(drop)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn duplicate_rollout_action_is_executed_once() -> Result<()> {
    let hub = start("waves: [{approval: required}]", "")?;
    commit(&hub, "two")?;
    wait_for_hold(&hub, "approval")?;
    let pause = SteerRollout { bundle: "main/web".into(), order: Order::Pause.into(), ..SteerRollout::default() };
    let command = Some(Command::SteerRollout(pause));
    let request = ExecuteRequest { request_id: "once".into(), reason: "a test".into(), command };
    let first = hub.control(Some(&hub.admin()))?.execute(request.clone()).await?.into_inner();
    wait_for_hold(&hub, "paused")?;
    operate(&hub, &["rollout", "resume"])?;
    let again = hub.control(Some(&hub.admin()))?.execute(request).await?.into_inner();
    ensure!(again.message == first.message && rollout(&hub, "web")?["state"] == "running", "{again:?}");
    Ok(())
}
