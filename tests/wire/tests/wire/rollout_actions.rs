//! Tests operator actions on a running rollout.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{bundle, wait_for};
use tests_wire::hub::{Hub, config_map};
use tests_wire::watcher::Watcher;

use super::policies::{SERVER, rollout, wait};

/// A canary wave, then one region at a time after approval. The soak is longer than any test waits.
const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {wave: first}}, soak: 0s}
  - {name: rest, selector: {}, groupBy: region, approval: required, soak: 10m}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: careful, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a, labels: {wave: first}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: b, labels: {region: eu}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: c, labels: {region: us}}
";

pub(super) fn commit(hub: &Hub, value: &str) -> Result<String> {
    hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    hub.fleet.repo.commit(value)
}

/// Runs a `drover` command on the bundle `web`, with a reason.
pub(super) fn operate(hub: &Hub, args: &[&str]) -> Result<String> {
    hub.fleet.drover(&[args, &["web", "--reason", "a test"]].concat())
}

/// Checks that the CLI refuses an approval for `reason`, without announcing it first.
fn refuses_approval(hub: &Hub, flags: &[&str], reason: &str) -> Result<()> {
    let answer = operate(hub, &[&["rollout", "approve"], flags].concat());
    let error = answer.err().context("the approval was accepted")?.to_string();
    ensure!(error.contains(reason) && !error.contains("approving commit"), "{error}");
    Ok(())
}

/// Waits until the canary runs a commit and the next wave needs approval.
fn wait_for_approval_hold(hub: &Hub, commit: &str) -> Result<()> {
    wait_for("the second wave to wait for approval", || {
        let item = rollout(hub, "web").unwrap_or_default();
        // Wait for all clusters to connect: an approved wave skips disconnected clusters and updates them later.
        let all_connected = item["waves"].as_array().is_some_and(|waves| waves.iter().all(|wave| wave["offline"] == 0));
        Ok(all_connected
            && item["commit"] == commit
            && item["healthy"] == 1
            && item["waves"][1]["status"] == "awaiting_approval")
    })
}

/// Starts a hub whose first commit needs approval. Also returns that commit.
fn start() -> Result<(Hub, String)> {
    let mut hub = Hub::start_with(&[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join_all(&["a", "b", "c"])?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    wait_for_approval_hold(&hub, &first)?;
    Ok((hub, first))
}

#[test]
#[ignore = "slow end-to-end test"]
fn rollout_watch_exit_code_reflects_the_outcome() -> Result<()> {
    let (hub, _) = start()?;
    let watch = |name: &str| Watcher::start(&hub.fleet, name, &["rollout", "watch", "web"]);
    let mut first = watch("first")?;
    first.wait_for_output("a wave that needs approval", |item| item["waves"][1]["status"] == "awaiting_approval")?;
    operate(&hub, &["rollout", "approve"])?;
    first.wait_for_output("a soak that runs", |item| {
        item["waves"][1]["soak_remaining_secs"].as_u64().is_some_and(|secs| (1..598).contains(&secs))
    })?;
    operate(&hub, &["rollout", "pause"])?;
    first.wait_for_output("the pause", |item| item["state"] == "paused")?;
    operate(&hub, &["rollout", "resume"])?;
    operate(&hub, &["rollout", "expedite"])?;
    ensure!(first.exit_code()? == Some(0));
    first.wait_for_output("the end", |item| item["state"] == "done" && item["healthy"] == 3)?;

    wait_for_approval_hold(&hub, &commit(&hub, "two")?)?;
    let mut second = watch("second")?;
    second.wait_for_output("the next rollout", |item| item["state"] == "running")?;
    operate(&hub, &["rollout", "abort"])?;
    ensure!(second.exit_code()? == Some(1));
    second.wait_for_output("the abort", |item| item["state"] == "aborted")?;
    refuses_approval(&hub, &[], "was aborted")?;
    refuses_approval(&hub, &["--wave", "rest"], "was aborted")?;
    refuses_approval(&hub, &["--commit", "HEAD"], "is not a commit id")?;

    let invalid = hub.commit("web/server.yaml", &SERVER.replace("${size|json}", "many"))?;
    wait_for("the third commit", || Ok(hub.fleet.status()?["sources"][0]["commit"] == invalid.as_str()))?;
    operate(&hub, &["rollback", "--unpin"])?;
    let mut third = watch("third")?;
    ensure!(third.exit_code()? == Some(1));
    refuses_approval(&hub, &[], "has failed")?;
    refuses_approval(&hub, &["--wave", "rest"], "has failed")?;
    third.wait_for_output("the failed cluster", |item| {
        item["state"] == "failed" && item["waves"][0]["issues"][0]["cluster"] == "a"
    })
}

#[test]
#[ignore = "slow end-to-end test"]
fn operator_actions_control_a_rollout_from_canary_to_rollback() -> Result<()> {
    let (hub, first) = start()?;
    let status = hub.fleet.status()?;
    let hold = &bundle(&status, "c", "main/web").context("c has no bundle")?["hold"];
    ensure!(hold["kind"] == "approval" && hold["wave"] == "rest, us", "{hold}");
    operate(&hub, &["rollout", "approve"])?;
    operate(&hub, &["rollout", "expedite"])?;
    wait(&hub, "web", "done", 3)?;

    // Pausing stops the wave, and an approval applies only to the commit that it names.
    let second = commit(&hub, "two")?;
    wait_for_approval_hold(&hub, &second)?;
    operate(&hub, &["rollout", "pause"])?;
    ensure!(wait(&hub, "web", "paused", 1)?["waves"][1]["status"] == "paused");
    super::status_details::check_paused_rollout(&hub, &first, &second)?;
    operate(&hub, &["rollout", "resume"])?;
    ensure!(operate(&hub, &["rollout", "approve", "--commit", "0000000"]).is_err(), "approved the wrong commit");
    operate(&hub, &["rollout", "approve", "--commit", &second])?;
    let soaks = wait(&hub, "web", "running", 2)?;
    ensure!(soaks["waves"][1]["title"] == "rest, eu" && soaks["waves"][2]["status"] == "pending", "{soaks:#}");

    // A newer commit starts at the canary, while the older one goes on in the next wave.
    let third = commit(&hub, "three")?;
    wait_for_approval_hold(&hub, &third)?;
    ensure!(operate(&hub, &["rollout", "supersede"]).is_err(), "no wave is waiting to take the newer commit");
    let result: Json = serde_json::from_str(&operate(&hub, &["rollout", "abort", "-o", "json"])?)?;
    ensure!(result["code"] == "RolloutAborted", "{result}");
    ensure!(result["message"] == "main/web: aborted; clusters keep the release that they have", "{result}");
    let audit = hub.fleet.drover(&["get", "audit", "-o", "wide"])?;
    ensure!(audit.contains("approved \"rest\" in rollout 2 of main/web"), "{audit}");
    wait(&hub, "web", "aborted", 1)?;
    operate(&hub, &["rollout", "retry"])?;
    operate(&hub, &["rollout", "skip", "--cluster", "c"])?;
    operate(&hub, &["rollout", "approve"])?;
    operate(&hub, &["rollout", "expedite"])?;
    wait(&hub, "web", "done", 2)?;
    ensure!(hub.fleet.drover(&["explain", "c", "web"])?.contains("an operator skipped this cluster"));
    operate(&hub, &["rollout", "retry", "--cluster", "c"])?;
    wait(&hub, "web", "done", 3)?;

    // Rollback pins the previous completed release. That is the first, because the second was aborted.
    operate(&hub, &["rollback"])?;
    let back = wait(&hub, "web", "done", 3)?;
    ensure!(back["commit"] == first.as_str() && back["is_rollback"] == true, "{back:#}");
    refuses_approval(&hub, &[], "--unpin")?;
    refuses_approval(&hub, &["--commit", &third], "--unpin")?;
    let fourth = commit(&hub, "four")?;
    wait_for("the hub to read the commit", || Ok(hub.fleet.status()?["sources"][0]["commit"] == fourth.as_str()))?;
    ensure!(wait(&hub, "web", "done", 3)?["commit"] == first.as_str(), "the rollback must stay pinned");
    operate(&hub, &["rollback", "--unpin"])?;
    wait_for_approval_hold(&hub, &fourth)?;
    check_history(&hub)
}

/// Checks that the history lists each rollout and its outcome, newest first.
fn check_history(hub: &Hub) -> Result<()> {
    let history: Json = serde_json::from_str(&hub.fleet.drover(&["history", "web", "-o", "json"])?)?;
    let rollouts = history["rollouts"].as_array().context("no rollouts")?;
    let ended: Vec<&str> = rollouts.iter().filter_map(|item| item["state"].as_str()).collect();
    // The abort withdrew the second commit too, which had not finished.
    ensure!(ended == ["running", "done", "done", "aborted", "done"], "{history:#}");
    Ok(())
}
