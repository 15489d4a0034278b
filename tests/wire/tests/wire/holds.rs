//! What holds a cluster back in a rollout, what it says of that, and what lets it go.

use anyhow::{Context as _, Result, ensure};
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ExecuteRequest, SteerRollout};
use serde_json::Value as Json;
use tests_tools::fleet::{Where, bundle, wait_for};
use tests_tools::sys;
use tests_wire::hub::{Hub, config_map};

use super::paces::minutes;
use super::policies::{rollout, wait};
use super::steering::{commit, say};

/// A bundle with a policy for the clusters `a`, a canary, and `b`, with the spec of that one.
fn declarations(policy: &str, of_b: &str) -> String {
    let documents = [
        format!("RolloutPolicy\nmetadata: {{name: default}}\nspec: {{{policy}}}"),
        "Bundle\nmetadata: {name: web}\nspec: {path: web, namespace: shop, targets: [{selector: {}}]}".to_owned(),
        "Cluster\nmetadata: {name: a, labels: {tier: canary}}".to_owned(),
        format!("Cluster\nmetadata: {{name: b}}\nspec: {{{of_b}}}"),
    ];
    documents.map(|one| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {one}\n")).concat()
}

/// Both have the first commit; the next one brings these declarations.
fn start(policy: &str, of_b: &str) -> Result<Hub> {
    let first = declarations("waves: [{maxConcurrent: 1}]", "");
    let mut hub = Hub::start_with(&[("drover.yaml", &first), ("web/web.yaml", &config_map("web", "one"))])?;
    for cluster in ["a", "b"] {
        hub.fleet.join(cluster, Where::Memory)?;
    }
    wait(&hub, "web", "done", 2)?;
    hub.fleet.repo.write("drover.yaml", &declarations(policy, of_b))?;
    Ok(hub)
}

/// Waits until `b` has a hold of a kind, and gives it.
fn held(hub: &Hub, kind: &str) -> Result<Json> {
    let hold = |status: &Json| bundle(status, "b", "main/web").map(|one| one["hold"].clone()).unwrap_or_default();
    hub.fleet.wait(kind, |status| hold(status)["kind"] == kind).map(|status| hold(&status))
}

fn wait_read(hub: &Hub, commit: &str) -> Result<()> {
    hub.fleet.wait("the hub to read it", |status| status["sources"][0]["commit"] == commit).map(drop)
}

#[test]
fn a_cluster_s_own_window_holds_it_until_it_is_moved_or_somebody_is_in_a_hurry() -> Result<()> {
    let policy = "waves: [{selector: {matchLabels: {tier: canary}}}, {name: nights, windows: cluster}]";
    let now = minutes()? / 60 % 24;
    let window = |hour: u64| format!("maintenance: [{{schedule: '0 {} * * *', duration: 3h}}]", hour % 24);
    let hub = start(policy, &window(now + 12))?;
    commit(&hub, "two")?;
    let hold = held(&hub, "window")?;
    let opens = format!("T{:02}:00:00", (now + 12) % 24);
    ensure!(hold["wave"] == "nights" && hold["until"].as_str().is_some_and(|until| until.contains(&opens)), "{hold}");

    // Of what is merged meanwhile the newest follows, and is in no hurry.
    wait_read(&hub, &commit(&hub, "three")?)?;
    let fourth = commit(&hub, "four")?;
    wait_read(&hub, &fourth)?;
    let second = wait(&hub, "web", "running", 1)?["number"].as_u64().context("no number")?;
    say(&hub, &["rollout", "expedite"])?;
    wait_for("the newest to set out", || Ok(rollout(&hub, "web")?["commit"] == fourth.as_str()))?;
    ensure!(wait(&hub, "web", "running", 1)?["number"] == second + 1);
    held(&hub, "window")?;
    hub.fleet.wait_settled(&hub.commit("drover.yaml", &declarations(policy, &window(now)))?).map(drop)
}

#[test]
fn who_is_gone_with_the_release_in_its_hands_keeps_its_slot() -> Result<()> {
    let mut hub = start("waves: [{maxConcurrent: 1, approval: required}]", "")?;
    let second = commit(&hub, "two")?;
    held(&hub, "approval")?;
    // Its stream stands, and it says nothing.
    sys::send_signal(hub.fleet.spoke_pid("a").context("a does not run")?, libc::SIGSTOP)?;
    say(&hub, &["rollout", "approve"])?;
    held(&hub, "slot")?;
    hub.fleet.kill_spoke("a");
    wait_for("it to count as silent", || Ok(rollout(&hub, "web")?["waves"][0]["silent"] == 1))?;
    ensure!(held(&hub, "slot")?["slots"] == 1);
    hub.fleet.start_spoke("a")?;
    hub.fleet.wait_settled(&second)?;
    let history: Json = serde_json::from_str(&hub.fleet.drover(&["history", "web", "-o", "json"])?)?;
    let approved = &history["rollouts"][0]["waves"][0]["approved"];
    ensure!(approved["who"] == "admin" && approved["why"] == "a test", "{history:#}");
    Ok(())
}

#[test]
fn a_way_back_leads_to_the_commit_that_is_named_and_no_later_commit_undoes_it() -> Result<()> {
    let hub = start("waves: [{maxConcurrent: 1}]", "")?;
    let first = hub.head()?;
    for value in ["two", "three"] {
        hub.fleet.wait_settled(&commit(&hub, value)?)?;
    }
    say(&hub, &["rollback", "--to", &first[..10]])?;
    ensure!(wait(&hub, "web", "done", 2)?["commit"] == first.as_str());
    ensure!(held(&hub, "pinned")?["by"] == "admin");
    wait_read(&hub, &commit(&hub, "four")?)?;
    wait_read(&hub, &commit(&hub, "three")?)?;
    say(&hub, &["rollback", "--unpin"])?;
    ensure!(held(&hub, "aborted")?["by"] == "drover-hub");
    Ok(())
}

#[tokio::test]
async fn an_order_that_arrives_twice_is_carried_out_once() -> Result<()> {
    let hub = start("waves: [{approval: required}]", "")?;
    commit(&hub, "two")?;
    held(&hub, "approval")?;
    let pause = SteerRollout { bundle: "main/web".into(), order: Order::Pause.into(), ..SteerRollout::default() };
    let command = Some(Command::SteerRollout(pause));
    let request = ExecuteRequest { request_id: "once".into(), reason: "a test".into(), command };
    let first = hub.control(Some(&hub.admin()))?.execute(request.clone()).await?.into_inner();
    held(&hub, "paused")?;
    say(&hub, &["rollout", "resume"])?;
    let again = hub.control(Some(&hub.admin()))?.execute(request).await?.into_inner();
    ensure!(again.message == first.message && rollout(&hub, "web")?["state"] == "running", "{again:?}");
    Ok(())
}
