//! Tests `drover wait`, the exit codes of `drover rollout watch`, and how rollouts in trouble are listed.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use proto_wire::status::status_service_client::StatusServiceClient;
use proto_wire::status::{ListRolloutsRequest, RolloutState};
use serde_json::Value as Json;
use tests_tools::fleet::{program, wait_for};
use tests_wire::hub::{Hub, config_map};
use tests_wire::watcher::Watcher;
use tonic::Code;

use super::policies::{SERVER, rollout};
use super::rollout_actions::{commit, operate};

/// `web` has two waves and rolls back on failure; `agent` updates all clusters at once. Cluster `dark` never joins.
const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec: {waves: [{name: canary, selector: {matchLabels: {site: a}}, soak: 0s}, {name: rest}], onFailure: rollback}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: at-once}
spec: {waves: [{}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: web, rollout: careful, targets: [{selector: {matchLabels: {site: a}}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: agent}
spec: {path: agent, namespace: agent, rollout: at-once, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a, labels: {site: a}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: dark, labels: {site: dark}}
";

fn start() -> Result<Hub> {
    let (web, agent) = (config_map("web", "one"), config_map("agent", "one"));
    let mut hub =
        Hub::start_with(&[("drover.yaml", DECLARATIONS), ("web/web.yaml", &web), ("agent/agent.yaml", &agent)])?;
    hub.fleet.join_all(&["a"])?;
    expect(&hub, &format!("wait --commit {} --max-offline 1 --timeout 1m", hub.head()?), 0, "(offline: dark)")?;
    Ok(hub)
}

/// Runs `drover`, checks its exit code and that it prints `text`, and returns its stdout.
pub(super) fn expect(hub: &Hub, line: &str, code: i32, text: &str) -> Result<String> {
    let output = tests_tools::fleet::until_answered(code, text, || {
        let mut command = Command::new(program("drover")?);
        Ok(command.args(line.split(' ')).env("DROVER_CONTEXT", hub.fleet.context()).output()?)
    })?;
    let stdout = String::from_utf8(output.stdout)?;
    let printed = format!("{}{stdout}", String::from_utf8(output.stderr)?);
    eprintln!("$ drover {line}\n{printed}");
    ensure!(output.status.code() == Some(code) && printed.contains(text), "{line}: {}\n{printed}", output.status);
    Ok(stdout)
}

#[test]
#[ignore = "slow end-to-end test"]
fn wait_reports_offline_clusters_and_defects_and_survives_a_restart() -> Result<()> {
    let mut hub = start()?;
    let wait = format!("wait --commit {}", hub.head()?);
    let json = expect(&hub, &format!("{wait} --timeout 3s -o json"), 9, "1 cluster offline or not joined")?;
    let json: Json = serde_json::from_str(&json)?;
    ensure!(json["state"] == "in_progress" && json["offline_clusters"][0] == "dark", "{json}");
    expect(&hub, &format!("{wait} -l site=a --timeout 1m"), 0, "2 of 2 deployments ready")?;
    expect(&hub, &format!("{wait} -l site=z --timeout 1m"), 1, "no deployment matches")?;
    expect(&hub, &format!("{wait} --bundle wbe --timeout 1m"), 5, "not found")?;
    expect(&hub, "wait --commit main --timeout 1m", 2, "hexadecimal")?;
    let mut in_checkout = Command::new(program("drover")?);
    in_checkout.current_dir(hub.fleet.repo.dir()).env("DROVER_CONTEXT", hub.fleet.context());
    let output = in_checkout.args("wait --commit HEAD -l site=a --timeout 1m".split(' ')).output()?;
    ensure!(output.status.success(), "{output:?}");

    hub.fleet.kill_hub();
    let skipped = hub.commit("agent/agent.yaml", &config_map("agent", "never fetched"))?;
    let second = hub.commit("agent/agent.yaml", &config_map("agent", "two"))?;
    let mut waiting =
        Watcher::start(&hub.fleet, "wait", &["wait", "--commit", &second, "-l", "site=a", "--timeout", "1m"])?;
    let log = hub.fleet.dir().join("wait.log");
    wait_for("the wait to notice the outage", || Ok(std::fs::read_to_string(&log)?.contains("retrying")))?;
    hub.fleet.start_hub()?;
    ensure!(waiting.exit_code()? == Some(0));
    expect(&hub, &format!("rollout watch agent --commit {second}"), 0, "offline: dark")?;
    expect(&hub, &format!("wait --commit {skipped} -l site=a --timeout 1m -o json"), 0, &skipped)?;
    expect(&hub, "history agent", 0, &second[..8])?;
    expect(&hub, "rollout pause agent", 0, "paused")?;
    expect(&hub, "rollout resume agent", 0, "resumed")?;

    // Without --commit, the watch must not report the previous commit.
    let broken = hub.commit("web/web.yaml", "kind: [")?;
    expect(&hub, "rollout watch web", 1, "error in Git: web/web.yaml")?;
    expect(&hub, &format!("wait --commit {broken} --timeout 1m"), 1, "error in Git: web/web.yaml")?;
    expect(&hub, "rollout list", 0, "blocked").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow end-to-end test"]
async fn rollbacks_fail_the_commit_and_show_their_cause() -> Result<()> {
    let hub = start()?;
    let second = commit(&hub, "two")?;
    expect(&hub, &format!("rollout watch web --commit {second} --timeout 1m"), 0, "succeeded")?;
    for _ in 0..2 {
        operate(&hub, &["rollback"])?;
        wait_for("the rollback", || rollout(&hub, "web").map(|one| one["number"] == 3 && one["state"] == "done"))?;
    }
    expect(&hub, &format!("rollout watch web --commit {second}"), 1, "rolled back by admin: a test")?;
    let history = expect(&hub, "history web", 0, "rolled back by admin: a test")?;
    ensure!(history.matches("rollback by admin: a test").count() == 1, "{history}");

    let broken =
        hub.commit("web/web.yaml", &(config_map("web", "three") + "---\n" + &SERVER.replace("${size|json}", "many")))?;
    let wait = format!("wait --commit {broken} --bundle web --timeout 1m");
    expect(&hub, &wait, 1, "not deployed, because an earlier release was rolled back")?;
    operate(&hub, &["rollback", "--unpin"])?;
    expect(&hub, &wait, 1, "Deployment.apps web/server")?;
    wait_for("the rollback", || rollout(&hub, "web").map(|one| one["status"] == "rolled_back"))?;
    expect(&hub, "rollout describe web", 0, "(a); rolled back")?;
    expect(&hub, "rollout list", 0, "rolled back")?;
    check_list(&hub).await?;

    let fix = commit(&hub, "four")?;
    expect(&hub, &format!("wait --commit {fix} --bundle web --timeout 1m"), 0, "succeeded")?;
    expect(&hub, &wait, 1, "(a); rolled back").map(drop)
}

/// Checks order, paging and filters while `web` is rolled back and `agent` is incomplete.
async fn check_list(hub: &Hub) -> Result<()> {
    let client = StatusServiceClient::new(hub.channel(Some(&hub.admin()))?);
    let list =
        async |request: ListRolloutsRequest| client.clone().list_rollouts(request).await.map(|one| one.into_inner());
    let first = list(ListRolloutsRequest { page_size: 1, ..Default::default() }).await?;
    let second = list(ListRolloutsRequest { page_token: first.next_page_token, ..Default::default() }).await?;
    let states: Vec<_> = first.rollouts.iter().chain(&second.rollouts).map(|one| (&*one.bundle, one.state())).collect();
    ensure!(states == [("main/web", RolloutState::RolledBack), ("main/agent", RolloutState::Incomplete)], "{states:?}");
    ensure!(first.total_size == 2 && second.next_page_token.is_empty());
    for request in [
        ListRolloutsRequest { selector: "site=dark".into(), ..Default::default() },
        ListRolloutsRequest { bundles: vec!["agent".into()], ..Default::default() },
        ListRolloutsRequest { states: vec![RolloutState::Incomplete.into()], ..Default::default() },
    ] {
        let found = list(request).await?.rollouts;
        ensure!(found.len() == 1 && found[0].bundle == "main/agent", "{found:?}");
    }
    for (request, code) in [
        (ListRolloutsRequest { selector: "site in".into(), ..Default::default() }, Code::InvalidArgument),
        (ListRolloutsRequest { states: vec![99], ..Default::default() }, Code::InvalidArgument),
        (ListRolloutsRequest { bundles: vec!["wbe".into()], ..Default::default() }, Code::NotFound),
    ] {
        ensure!(list(request).await.err().context("the request succeeded")?.code() == code);
    }
    Ok(())
}
