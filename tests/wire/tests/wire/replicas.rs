//! Tests a replicated hub: failover, catch-up, membership changes and replica tokens.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, bundle, wait_for_value};
use tests_tools::tools::{self, Program};
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;
use tests_wire::webhook;

use crate::webhooks::{SECRET, write_private_file};

fn hub() -> Result<Replicas> {
    Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])
}

fn commit(hub: &Replicas, value: &str) -> Result<String> {
    hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    hub.fleet.repo.commit(value)
}

/// Kills a leader or follower in each round. No acknowledged write is lost, and every commit is deployed.
#[test]
#[ignore = "slow end-to-end test"]
fn survives_the_loss_of_any_replica() -> Result<()> {
    let mut hub = hub()?;
    hub.fleet.join_all(&["a", "b"])?;
    let (mut tokens, mut written) = (BTreeSet::new(), Vec::new());
    for round in 0..3 {
        let killed = if round == 1 { hub.leader()? % 3 + 1 } else { hub.leader()? };
        hub.kill(killed);
        // Sent while there may be no leader. It must be acknowledged and stored exactly once.
        written.push(format!("r{round}"));
        let token = hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", &written[round]])?;
        ensure!(tokens.insert(token), "each token must be unique");
        let head = commit(&hub, &format!("round {round}"))?;
        hub.fleet.wait_settled(&head)?;
        hub.start_replica(killed)?;
        hub.wait_for("all replicas respond again", |replicas| replicas.iter().all(|item| item["reachable"] == true))?;
    }
    hub.check_consistency(&written, &["a", "b"], &[])
}

#[test]
#[ignore = "slow end-to-end test"]
fn leader_transfers_leadership_on_sigterm() -> Result<()> {
    // With these timeouts, a busy machine starts no election of its own.
    let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start_with(3, &files, &["--timeouts", "regions"])?;
    let (leader, elections) = (hub.leader()?, hub.elections());
    hub.stop(leader)?;
    ensure!(hub.logs().contains("transferred leadership"), "the leader stopped without a successor: {}", hub.logs());
    let written = ["after the transfer".to_owned()];
    hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", &written[0]])?;
    hub.start_replica(leader)?;
    hub.check_consistency(&written, &[], &[])?;
    ensure!(hub.elections() == elections + 1, "the restart took {} elections", hub.elections() - elections);
    Ok(())
}

/// The publishing leader has restarted and no spoke requests the bodies. Without a background fetch, only two replicas
/// would ever have them. The log names only the variant, which in turn names the objects.
#[test]
#[ignore = "slow end-to-end test"]
fn restarted_replica_fetches_missing_bodies() -> Result<()> {
    const OBJECTS: usize = 30;
    let mut hub = hub()?;
    let leader = hub.leader()?;
    let offline = leader % 3 + 1;
    hub.kill(offline);
    for number in 0..OBJECTS {
        hub.fleet.repo.write(&format!("web/{number}.yaml"), &config_map(&format!("web-{number}"), "missed"))?;
    }
    let head = hub.fleet.repo.commit("missed")?;
    hub.fleet.wait("the commit is published", |status| status["sources"][0]["commit"] == *head)?;
    hub.kill(leader);
    hub.start_replica(leader)?;
    hub.leader()?;
    let before = hub.bodies_fetched();
    hub.start_replica(offline)?;
    let fetched = || Ok(hub.bodies_fetched() - before);
    wait_for_value("the replica to fetch every object", fetched, |count: &usize| *count > OBJECTS).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn removed_replica_exits_and_can_be_replaced() -> Result<()> {
    let mut hub = hub()?;
    let removed = hub.leader()? % 3 + 1;
    let port = std::fs::read_to_string(hub.dir(removed).join("port"))?;
    let has_port =
        |item: &&Json| item["address"].as_str().is_some_and(|address| address.ends_with(&format!(":{port}")));
    let id = hub.members()?.iter().find(has_port).and_then(|item| item["replica"].as_str().map(str::to_owned));
    hub.fleet.drover(&["hub", "remove", &id.unwrap_or_default()])?;
    hub.wait_for("two replicas remain", |replicas| replicas.len() == 2)?;
    let deadline = std::time::Instant::now() + tests_tools::fleet::WAIT;
    while hub.is_running(removed)? {
        ensure!(std::time::Instant::now() < deadline, "the removed replica is still running");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    hub.join(4)?;
    hub.wait_for("the new replica votes", |replicas| {
        replicas.len() == 3 && replicas.iter().all(|item| item["role"] != "learner")
    })?;
    hub.update_context_addresses()?;
    let head = commit(&hub, "two")?;
    hub.fleet.join("a", Backend::Memory)?;
    hub.fleet.wait_settled(&head).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn follower_accepts_webhooks() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let secret = write_private_file(dir.path(), "secret", SECRET)?;
    // The hub polls once a day, so only a webhook can make it fetch during the test.
    let args = ["--poll", "1d", "--hooks", "127.0.0.1:0", "--hook-secret-file", &secret];
    let mut hub =
        Replicas::start_with(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))], &args)?;
    // Replica 1 was the leader, and restarts as a follower.
    hub.kill(1);
    hub.leader()?;
    hub.start_replica(1)?;
    hub.wait_for("all replicas respond again", |replicas| replicas.iter().all(|item| item["reachable"] == true))?;
    let to = hub.fleet.hooks()?.trim_start_matches("http://").parse()?;
    // A new leader knows the secret only once it has started the source's poller. A ping triggers no fetch.
    let headers = webhook::signed_headers(SECRET, "ping", "{}");
    let ping = || webhook::post(&mut webhook::connect(to)?, "/hooks/github", &headers, "{}");
    wait_for_value("the new leader to accept a ping", ping, |response: &webhook::HookResponse| response.0 == 200)?;
    let head = commit(&hub, "two")?;
    let body = webhook::push_payload(&hub.fleet.repo.dir().display().to_string(), "main");
    let send = |secret| {
        webhook::post(
            &mut webhook::connect(to)?,
            "/hooks/github",
            &webhook::signed_headers(secret, "push", &body),
            &body,
        )
    };
    let (status, response) = send("a guess")?;
    ensure!((status, &response["outcome"]) == (401, &"refused".into()), "{status} {response}");
    let (status, response) = send(SECRET)?;
    ensure!((status, &response["outcome"]) == (202, &"poked".into()), "{status} {response}");
    ensure!(response["sources"] == serde_json::json!(["main"]), "{response}");
    hub.fleet.wait("the commit is seen", |status| status["sources"][0]["commit"] == *head).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn replica_token_is_single_use() -> Result<()> {
    let mut hub = Replicas::start(1, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    let token = hub.fleet.drover(&["hub", "add"])?;
    hub.join_with(2, token.trim())?;
    let again = hub.join_with(3, token.trim()).unwrap_err().to_string();
    ensure!(again.contains("already been used"), "{again}");
    let other_hub = Replicas::start(1, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    let other = other_hub.fleet.drover(&["hub", "add"])?;
    ensure!(other != token, "different hubs must issue different tokens");
    let refused = hub.join_with(4, &token.trim()[..40]).unwrap_err().to_string();
    ensure!(refused.contains("invalid replica token"), "{refused}");
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn generated_passwords_survive_a_leader_change() -> Result<()> {
    let secret =
        "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\ndata:\n  password: {{ randAlphaNum 20 | b64enc }}\n";
    let files = [
        ("drover.yaml", DECLARATIONS),
        ("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n"),
        ("web/templates/login.yaml", secret),
    ];
    let mut hub = Replicas::start_with(3, &files[..1], &["--helm", &tools::program(Program::Helm)?.to_string_lossy()])?;
    hub.fleet.join_all(&["a", "b"])?;
    files.iter().try_for_each(|(path, text)| hub.fleet.repo.write(path, text))?;
    // The digest of a variant covers the password.
    let deploy = |hub: &Replicas, values: &str| -> Result<[Option<Json>; 2]> {
        hub.fleet.repo.write("web/values.yaml", values)?;
        let head = hub.fleet.repo.commit(values)?;
        let status = hub.fleet.wait("both clusters run the commit", |status| {
            let is_current = |item: &Json| item["commit"] == *head && item["health"] == "Healthy";
            ["a", "b"].iter().all(|cluster| bundle(status, cluster, "main/web").is_some_and(is_current))
        })?;
        Ok(["a", "b"].map(|cluster| bundle(&status, cluster, "main/web").map(|item| item["variant"].clone())))
    };
    let before = deploy(&hub, "unused: 1")?;
    ensure!(before[0] != before[1], "both clusters have the same password");
    hub.kill(hub.leader()?);
    ensure!(deploy(&hub, "unused: 2")? == before, "the new leader generated new passwords");
    Ok(())
}
