//! What operators do to a rollout while it runs.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{bundle, wait_for};
use tests_wire::hub::{Hub, config_map};
use tests_wire::watcher::Watcher;

use super::policies::{SERVER, rollout, wait};

/// One cluster first, and then, once somebody agrees, region by region. Nobody waits for the soak.
const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {wave: first}}}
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

/// Says something about the rollout of `web`, and why.
pub(super) fn say(hub: &Hub, words: &[&str]) -> Result<String> {
    hub.fleet.drover(&[words, &["web", "--reason", "a test"]].concat())
}

/// Waits until the canary has a commit and the others wait for a word.
fn wait_asked(hub: &Hub, commit: &str) -> Result<()> {
    wait_for("the others to wait for a word", || {
        let one = rollout(hub, "web").unwrap_or_default();
        // Who is not there yet when it is agreed to holds nobody up, and gets it later.
        let are_there = one["waves"].as_array().is_some_and(|waves| waves.iter().all(|wave| wave["silent"] == 0));
        Ok(are_there && one["commit"] == commit && one["well"] == 1 && one["waves"][1]["state"] == "approval")
    })
}

/// A hub whose first commit, which is given too, waits for a word.
fn start() -> Result<(Hub, String)> {
    let mut hub = Hub::start_with(&[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join_all(&["a", "b", "c"])?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    wait_asked(&hub, &first)?;
    Ok((hub, first))
}

#[test]
fn a_watch_follows_a_rollout_and_says_by_its_exit_code_how_it_ended() -> Result<()> {
    let (hub, _) = start()?;
    let watch = |name: &str| Watcher::start(&hub.fleet, name, &["rollout", "watch", "web"]);
    let mut first = watch("first")?;
    first.shows("a wave that waits for a word", |one| one["waves"][1]["state"] == "approval")?;
    say(&hub, &["rollout", "approve"])?;
    first.shows("a soak that runs", |one| {
        one["waves"][1]["soaks_secs"].as_u64().is_some_and(|secs| (1..598).contains(&secs))
    })?;
    say(&hub, &["rollout", "pause"])?;
    first.shows("the pause", |one| one["state"] == "paused")?;
    say(&hub, &["rollout", "resume"])?;
    say(&hub, &["rollout", "expedite"])?;
    ensure!(first.exit_code()? == Some(0));
    first.shows("the end", |one| one["state"] == "done" && one["well"] == 3)?;

    wait_asked(&hub, &commit(&hub, "two")?)?;
    let mut second = watch("second")?;
    second.shows("the next rollout", |one| one["state"] == "running")?;
    say(&hub, &["rollout", "abort"])?;
    ensure!(second.exit_code()? == Some(1));
    second.shows("the abort", |one| one["state"] == "aborted")?;

    let invalid = hub.commit("web/server.yaml", &SERVER.replace("${size|json}", "many"))?;
    wait_for("the third rollout", || Ok(rollout(&hub, "web")?["commit"] == invalid.as_str()))?;
    let mut third = watch("third")?;
    ensure!(third.exit_code()? == Some(1));
    third.shows("who failed", |one| one["state"] == "failed" && one["waves"][0]["troubles"][0]["cluster"] == "a")
}

#[test]
fn operators_steer_a_rollout_from_its_canary_to_its_way_back() -> Result<()> {
    let (hub, first) = start()?;
    let status = hub.fleet.status()?;
    let hold = &bundle(&status, "c", "main/web").context("c has no bundle")?["hold"];
    ensure!(hold["kind"] == "wave" && hold["wave"] == "rest, us" && hold["behind"] == "rest, eu", "{hold}");
    say(&hub, &["rollout", "approve"])?;
    say(&hub, &["rollout", "expedite"])?;
    wait(&hub, "web", "done", 3)?;

    // A pause is one, and nobody agrees to what they did not look at.
    let second = commit(&hub, "two")?;
    wait_asked(&hub, &second)?;
    say(&hub, &["rollout", "pause"])?;
    ensure!(wait(&hub, "web", "paused", 1)?["waves"][1]["state"] == "stopped");
    say(&hub, &["rollout", "resume"])?;
    ensure!(say(&hub, &["rollout", "approve", "--commit", "0000000"]).is_err(), "it agrees to another commit");
    say(&hub, &["rollout", "approve", "--commit", &second])?;
    let soaks = wait(&hub, "web", "running", 2)?;
    ensure!(soaks["waves"][1]["title"] == "rest, eu" && soaks["waves"][2]["state"] == "later", "{soaks:#}");

    // What is newer waits, until somebody says otherwise.
    let third = commit(&hub, "three")?;
    wait_for("the third to wait", || Ok(rollout(&hub, "web")?["next"] == true))?;
    say(&hub, &["rollout", "supersede"])?;
    wait_asked(&hub, &third)?;
    say(&hub, &["rollout", "abort"])?;
    wait(&hub, "web", "aborted", 1)?;
    say(&hub, &["rollout", "retry"])?;
    say(&hub, &["rollout", "skip", "--cluster", "c"])?;
    say(&hub, &["rollout", "approve"])?;
    say(&hub, &["rollout", "expedite"])?;
    wait(&hub, "web", "done", 2)?;
    ensure!(hub.fleet.drover(&["explain", "c", "web"])?.contains("somebody left it out of this rollout"));
    say(&hub, &["rollout", "retry", "--cluster", "c"])?;
    wait(&hub, "web", "done", 3)?;

    // Back to what came round before, and held there: the second was cut short.
    say(&hub, &["rollback"])?;
    let back = wait(&hub, "web", "done", 3)?;
    ensure!(back["commit"] == first.as_str() && back["back"] == true, "{back:#}");
    let fourth = commit(&hub, "four")?;
    wait_for("the hub to read it", || Ok(hub.fleet.status()?["sources"][0]["commit"] == fourth.as_str()))?;
    ensure!(wait(&hub, "web", "done", 3)?["commit"] == first.as_str(), "it is held back");
    say(&hub, &["rollback", "--unpin"])?;
    wait_asked(&hub, &fourth)?;
    tells_all(&hub)
}

/// The history has each rollout and how it ended, newest first.
fn tells_all(hub: &Hub) -> Result<()> {
    let history: Json = serde_json::from_str(&hub.fleet.drover(&["history", "web", "-o", "json"])?)?;
    let rollouts = history["rollouts"].as_array().context("no rollouts")?;
    let ended: Vec<&str> = rollouts.iter().filter_map(|one| one["state"].as_str()).collect();
    ensure!(ended == ["running", "done", "done", "aborted", "done"], "{history:#}");
    Ok(())
}
