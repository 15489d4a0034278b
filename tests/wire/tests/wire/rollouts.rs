//! A rollout is what the replicas agree on: whoever leads goes on where the last one stopped.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Where, wait_for};
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;

const WAVES: [[&str; 2]; 3] = [["a", "b"], ["c", "d"], ["e", "f"]];

/// Three waves of two clusters each. The soak leaves time to end a leader in each.
fn declarations() -> String {
    let mut text = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: waves}
spec:
  waves:
  - {selector: {matchLabels: {wave: first}}, soak: 10s}
  - {selector: {matchLabels: {wave: second}}, soak: 10s}
  - {selector: {}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: waves, targets: [{selector: {}}]}
"
    .to_owned();
    for (wave, clusters) in ["first", "second", "third"].into_iter().zip(WAVES) {
        for cluster in clusters {
            text.push_str(&format!(
                "---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: {cluster}, labels: {{wave: {wave}}}}}
"
            ));
        }
    }
    text
}

/// Clusters that are assigned the content of a commit.
fn have(status: &Json, commit: &str) -> BTreeSet<String> {
    let clusters = status["clusters"].as_array().into_iter().flatten();
    let has_it = |one: &&Json| one["bundles"].as_array().into_iter().flatten().any(|bundle| bundle["commit"] == commit);
    clusters.filter(has_it).filter_map(|one| one["cluster"].as_str().map(str::to_owned)).collect()
}

#[test]
fn the_leader_dies_in_each_wave_and_each_waits_for_the_one_before() -> Result<()> {
    let files = [("drover.yaml", &*declarations()), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start(3, &files)?;
    hub.fleet.join_all(WAVES.as_flattened())?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?;
    hub.fleet.wait_settled(first.trim())?;

    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let second = hub.fleet.repo.commit("two")?;
    let mut wanted = BTreeSet::new();
    for clusters in WAVES {
        wanted.extend(clusters.map(str::to_owned));
        let status = hub.fleet.wait("the next wave", |status| have(status, &second).is_superset(&wanted))?;
        ensure!(have(&status, &second) == wanted, "another wave began at the same time: {:?}", have(&status, &second));
        let leader = hub.leader()?;
        hub.kill(leader);
        hub.begin(leader)?;
        hub.wait_for("all are there again", |all| all.iter().all(|one| one["answers"] == true))?;
    }
    hub.fleet.wait_settled(&second)?;
    let shown: Json = serde_json::from_str(&hub.fleet.drover(&["rollout", "describe", "web", "-o", "json"])?)?;
    let waves = shown["waves"].as_array().context("a rollout has waves")?;
    ensure!(shown["state"] == "done" && waves.iter().all(|wave| wave["failed"] == 0), "{shown:#}");
    hub.nothing_is_lost(&[], WAVES.as_flattened(), &[])
}

/// Long enough to be told from what two programs need to start.
const NOBODY_LEADS: Duration = Duration::from_secs(15);

fn describe(hub: &Replicas) -> Option<Json> {
    serde_json::from_str(&hub.fleet.drover(&["rollout", "describe", "web", "-o", "json"]).ok()?).ok()
}

/// How long the first wave is still to soak.
fn soaks(hub: &Replicas) -> Option<Duration> {
    describe(hub)?["waves"][0]["soaks_secs"].as_u64().filter(|secs| *secs > 0).map(Duration::from_secs)
}

/// Three replicas, and a first wave that soaks for longer than a test takes.
fn soaking() -> Result<Replicas> {
    let declarations = declarations().replace("soak: 10s", "soak: 10m");
    let mut hub = Replicas::start(3, &[("drover.yaml", &declarations), ("web/web.yaml", &config_map("web", "one"))])?;
    for cluster in WAVES[0] {
        hub.fleet.join(cluster, Where::Memory)?;
    }
    wait_for("the first wave to soak", || Ok(soaks(&hub).is_some()))?;
    Ok(hub)
}

/// Whoever is not heard as a replica goes may have been served by that one.
#[test]
fn silence_beside_a_lost_replica_holds_rollouts_until_the_cluster_is_back() -> Result<()> {
    let mut hub = soaking()?;
    let is_impaired = |hub: &Replicas| describe(hub).and_then(|shown| shown["impaired"].as_bool());
    wait_for("both to be well", || Ok(describe(&hub).is_some_and(|shown| shown["well"] == 2)))?;
    hub.kill(hub.leader()? % 3 + 1);
    hub.fleet.kill_spoke("a");
    wait_for("the hub to doubt itself", || Ok(is_impaired(&hub) == Some(true)))?;
    hub.fleet.start_spoke("a")?;
    wait_for("the doubt to end", || Ok(is_impaired(&hub) == Some(false)))
}

/// While nobody leads, nobody sees how clusters do: that time proves nothing.
#[test]
fn a_soak_stands_still_while_nobody_leads() -> Result<()> {
    let mut hub = soaking()?;
    let begun = Instant::now();
    let before = soaks(&hub).context("it soaks no longer")?;
    for number in [2, 3] {
        hub.kill(number);
    }
    std::thread::sleep(NOBODY_LEADS);
    for number in [2, 3] {
        hub.begin(number)?;
    }
    let mut after = None;
    wait_for("somebody to lead again", || {
        after = soaks(&hub);
        Ok(after.is_some())
    })?;
    let (soaked, led) =
        (before.saturating_sub(after.unwrap_or_default()), begun.elapsed().saturating_sub(NOBODY_LEADS));
    // What is shown may be a moment old.
    ensure!(soaked < led + NOBODY_LEADS / 2, "it soaked for {soaked:?}, and somebody led for {led:?} at most");
    Ok(())
}
