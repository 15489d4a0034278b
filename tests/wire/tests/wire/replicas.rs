//! A hub of three replicas: any one may die, and whoever is no replica of it hears so.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Where, bundle};
use tests_tools::tools::{self, Program};
use tests_wire::hook;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;

use crate::hooks::{SECRET, private};

fn hub() -> Result<Replicas> {
    Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])
}

fn commit(hub: &Replicas, value: &str) -> Result<String> {
    hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    hub.fleet.repo.commit(value)
}

/// Each replica dies once, while it leads or not; nothing that was answered is lost, and every commit arrives.
#[test]
fn any_replica_may_die() -> Result<()> {
    let mut hub = hub()?;
    hub.fleet.join_all(&["a", "b"])?;
    let (mut made, mut written) = (BTreeSet::new(), Vec::new());
    for round in 0..3 {
        let dies = if round == 1 { hub.leader()? % 3 + 1 } else { hub.leader()? };
        hub.kill(dies);
        // Asked for while nobody may lead: answered once, and then it is there.
        written.push(format!("r{round}"));
        let token = hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", &written[round]])?;
        ensure!(made.insert(token), "another token each time");
        let head = commit(&hub, &format!("round {round}"))?;
        hub.fleet.wait_settled(&head)?;
        hub.begin(dies)?;
        hub.wait_for("all are there again", |all| all.iter().all(|one| one["answers"] == true))?;
    }
    hub.nothing_is_lost(&written, &["a", "b"], &[])
}

/// Whoever published it has died, too, and nobody asks for it: two of three would have the only copies for good.
#[test]
fn what_a_replica_missed_it_fetches() -> Result<()> {
    let mut hub = hub()?;
    let leader = hub.leader()?;
    let away = leader % 3 + 1;
    hub.kill(away);
    let head = commit(&hub, "missed")?;
    hub.fleet.wait("the commit is published", |status| status["sources"][0]["commit"] == *head)?;
    hub.kill(leader);
    hub.begin(leader)?;
    hub.leader()?;
    let fetched = |hub: &Replicas| hub.logs().matches("fetched bodies from other replicas").count();
    let before = fetched(&hub);
    hub.begin(away)?;
    let deadline = std::time::Instant::now() + tests_tools::fleet::WAIT;
    while fetched(&hub) == before {
        ensure!(std::time::Instant::now() < deadline, "it does not fetch what it missed");
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
    Ok(())
}

#[test]
fn a_replica_that_was_removed_ends_and_another_takes_its_place() -> Result<()> {
    let mut hub = hub()?;
    let gone = hub.leader()? % 3 + 1;
    let port = std::fs::read_to_string(hub.dir(gone).join("port"))?;
    let has_port = |one: &&Json| one["address"].as_str().is_some_and(|address| address.ends_with(&format!(":{port}")));
    let id = hub.members()?.iter().find(has_port).and_then(|one| one["replica"].as_str().map(str::to_owned));
    hub.fleet.drover(&["hub", "remove", &id.unwrap_or_default()])?;
    hub.wait_for("two are left", |all| all.len() == 2)?;
    let deadline = std::time::Instant::now() + tests_tools::fleet::WAIT;
    while hub.runs(gone)? {
        ensure!(std::time::Instant::now() < deadline, "it goes on although it was removed");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    hub.join(4)?;
    hub.wait_for("the new one votes", |all| all.len() == 3 && all.iter().all(|one| one["role"] != "learner"))?;
    hub.name_all()?;
    let head = commit(&hub, "two")?;
    hub.fleet.join("a", Where::Memory)?;
    hub.fleet.wait_settled(&head).map(drop)
}

#[test]
fn a_webhook_may_reach_any_replica() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let secret = private(dir.path(), "secret", SECRET)?;
    // Polled once a day: what is seen in time a webhook showed.
    let args = ["--poll", "1d", "--hooks", "127.0.0.1:0", "--hook-secret-file", &secret];
    let mut hub =
        Replicas::start_with(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))], &args)?;
    // The first one led, and comes back as a follower.
    hub.kill(1);
    hub.leader()?;
    hub.begin(1)?;
    hub.wait_for("all are there again", |all| all.iter().all(|one| one["answers"] == true))?;
    let head = commit(&hub, "two")?;
    let body = hook::push(&hub.fleet.repo.dir().display().to_string(), "main");
    let to = hub.fleet.hooks()?.trim_start_matches("http://").parse()?;
    let send =
        |secret| hook::post(&mut hook::connect(to)?, "/hooks/github", &hook::signed(secret, "push", &body), &body);
    let (status, answer) = send("a guess")?;
    ensure!((status, &answer["outcome"]) == (401, &"refused".into()), "{status} {answer}");
    let (status, answer) = send(SECRET)?;
    ensure!((status, &answer["outcome"]) == (202, &"poked".into()), "{status} {answer}");
    ensure!(answer["sources"] == serde_json::json!(["main"]), "{answer}");
    hub.fleet.wait("the commit is seen", |status| status["sources"][0]["commit"] == *head).map(drop)
}

#[test]
fn a_replica_token_is_good_for_one_replica() -> Result<()> {
    let mut hub = Replicas::start(1, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    let token = hub.fleet.drover(&["hub", "add"])?;
    hub.join_with(2, token.trim())?;
    let again = hub.join_with(3, token.trim()).unwrap_err().to_string();
    ensure!(again.contains("was used"), "{again}");
    let elsewhere = Replicas::start(1, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    let other = elsewhere.fleet.drover(&["hub", "add"])?;
    ensure!(other != token, "another hub has other tokens");
    let refused = hub.join_with(4, &token.trim()[..40]).unwrap_err().to_string();
    ensure!(refused.contains("no replica token"), "{refused}");
    Ok(())
}

#[test]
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
            let is_current = |one: &Json| one["commit"] == *head && one["health"] == "Healthy";
            ["a", "b"].iter().all(|cluster| bundle(status, cluster, "main/web").is_some_and(is_current))
        })?;
        Ok(["a", "b"].map(|cluster| bundle(&status, cluster, "main/web").map(|one| one["variant"].clone())))
    };
    let before = deploy(&hub, "unused: 1")?;
    ensure!(before[0] != before[1], "both clusters have the same password");
    hub.kill(hub.leader()?);
    ensure!(deploy(&hub, "unused: 2")? == before, "the new leader generated new passwords");
    Ok(())
}
