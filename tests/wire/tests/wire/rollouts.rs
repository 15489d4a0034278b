//! Tests that rollout state is replicated, so that a new leader continues where the previous one stopped.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, wait_for, wait_for_value};
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;

const WAVES: [[&str; 2]; 3] = [["a", "b"], ["c", "d"], ["e", "f"]];

/// Three waves of two clusters. The soak leaves time to kill the leader in each wave.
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

/// The clusters that are assigned this commit.
fn clusters_at(status: &Json, commit: &str) -> BTreeSet<String> {
    let clusters = status["clusters"].as_array().into_iter().flatten();
    let has_commit =
        |item: &&Json| item["bundles"].as_array().into_iter().flatten().any(|bundle| bundle["commit"] == commit);
    clusters.filter(has_commit).filter_map(|item| item["cluster"].as_str().map(str::to_owned)).collect()
}

#[test]
#[ignore = "slow end-to-end test"]
fn waves_stay_in_order_across_leader_failures() -> Result<()> {
    let files = [("drover.yaml", &*declarations()), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start(3, &files)?;
    hub.fleet.join_all(WAVES.as_flattened())?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?;
    hub.fleet.wait_settled(first.trim())?;

    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let second = hub.fleet.repo.commit("two")?;
    let mut expected = BTreeSet::new();
    for clusters in WAVES {
        expected.extend(clusters.map(str::to_owned));
        let status = hub.fleet.wait("the next wave", |status| clusters_at(status, &second).is_superset(&expected))?;
        ensure!(
            clusters_at(&status, &second) == expected,
            "another wave began at the same time: {:?}",
            clusters_at(&status, &second)
        );
        let leader = hub.leader()?;
        hub.kill(leader);
        hub.start_replica(leader)?;
        hub.wait_for("all replicas respond again", |replicas| replicas.iter().all(|item| item["reachable"] == true))?;
    }
    hub.fleet.wait_settled(&second)?;
    // The rollout ends in a later entry, once the new leader has seen that the last wave's spokes are connected.
    let read = || Ok(describe(&hub).unwrap_or_default());
    let rollout = wait_for_value("the rollout to end", read, |rollout: &Json| rollout["state"] == "done")?;
    let waves = rollout["waves"].as_array().context("a rollout has waves")?;
    ensure!(waves.iter().all(|wave| wave["failed"] == 0), "{rollout:#}");
    hub.check_consistency(&[], WAVES.as_flattened(), &[])
}

/// Long enough to be distinguishable from the startup time of two replicas.
const OUTAGE: Duration = Duration::from_secs(15);

fn describe(hub: &Replicas) -> Option<Json> {
    serde_json::from_str(&hub.fleet.drover(&["rollout", "describe", "web", "-o", "json"]).ok()?).ok()
}

/// The remaining soak time of the first wave.
fn remaining_soak(hub: &Replicas) -> Option<Duration> {
    describe(hub)?["waves"][0]["soak_remaining_secs"].as_u64().filter(|secs| *secs > 0).map(Duration::from_secs)
}

/// Starts three replicas and a first wave whose soak outlasts the test.
fn start_soaking() -> Result<Replicas> {
    let declarations = declarations().replace("soak: 10s", "soak: 10m");
    let mut hub = Replicas::start(3, &[("drover.yaml", &declarations), ("web/web.yaml", &config_map("web", "one"))])?;
    for cluster in WAVES[0] {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    // The first release has passed its waves while they were empty.
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    hub.fleet.repo.commit("two")?;
    let is_soaking =
        |rollout: &Json| rollout["healthy"] == 2 && rollout["waves"][0]["soak_remaining_secs"].as_u64() > Some(0);
    wait_for_value("both clusters of the first wave to soak", || Ok(describe(&hub).unwrap_or_default()), is_soaking)?;
    Ok(hub)
}

/// A cluster that disconnects with its replica may still be running.
#[test]
#[ignore = "slow end-to-end test"]
fn disconnect_during_replica_loss_holds_rollouts_until_reconnect() -> Result<()> {
    let mut hub = start_soaking()?;
    let is_impaired = |hub: &Replicas| describe(hub).and_then(|rollout| rollout["impaired"].as_bool());
    let last_session = |number: &usize| {
        hub.log(*number).lines().filter(|line| line.contains(r#"spoke connected cluster="a""#)).max().map(String::from)
    };
    let serving = (1..=3).max_by_key(last_session).context("no replica")?;
    hub.wait_on_each("a is connected", |status| status["clusters"][0]["connected"] == true)?;
    // Otherwise the spoke could move to another replica first.
    tests_tools::sys::send_signal(hub.fleet.spoke_pid("a").context("no spoke")?, libc::SIGSTOP)?;
    hub.kill(serving);
    hub.fleet.kill_spoke("a");
    wait_for("the hub to report itself impaired", || Ok(is_impaired(&hub) == Some(true)))?;
    hub.fleet.start_spoke("a")?;
    wait_for("the impairment to end", || Ok(is_impaired(&hub) == Some(false)))
}

/// Cluster health is not observed without a leader, so that time must not count towards the soak.
#[test]
#[ignore = "slow end-to-end test"]
fn soak_pauses_without_a_leader() -> Result<()> {
    let mut hub = start_soaking()?;
    let started = Instant::now();
    let before = remaining_soak(&hub).context("the soak has already ended")?;
    for number in [2, 3] {
        hub.kill(number);
    }
    std::thread::sleep(OUTAGE);
    for number in [2, 3] {
        hub.start_replica(number)?;
    }
    let mut after = None;
    wait_for("a new leader", || {
        after = remaining_soak(&hub);
        Ok(after.is_some())
    })?;
    let (soaked, led) = (before.saturating_sub(after.unwrap_or_default()), started.elapsed().saturating_sub(OUTAGE));
    // The reported value may be slightly stale.
    ensure!(soaked < led + OUTAGE / 2, "the soak advanced by {soaked:?}, but there was a leader for at most {led:?}");
    Ok(())
}
