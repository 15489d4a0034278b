//! Tests rollouts across 300 in-memory and three real clusters: waves survive leader failures, and a release that
//! disconnects its canaries is stopped.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, wait_for};
use tests_tools::{Cluster, Options};
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;
use tests_wire::spoke_pool::SpokePool;

/// Wave name, its real cluster, and its number of in-memory clusters.
const WAVES: [(&str, &str, usize); 3] =
    [("canary", "dc-one", CANARIES), ("half", "dc-two", 140), ("rest", "dc-three", 140)];

/// More than 5% of the fleet, so that the hub may suspect itself when they go silent.
const CANARIES: usize = 20;

/// No cluster here assigns load balancer addresses, so this release cannot become healthy before its spokes are
/// stopped.
const SERVER: &str = "apiVersion: v1
kind: Service
metadata: {name: server}
spec: {type: LoadBalancer, ports: [{port: 80}], selector: {app: server}}
";

fn declarations() -> String {
    let mut text = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: waves}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {wave: canary}}, soak: 10s}
  - {name: half, selector: {matchLabels: {wave: half}}, maxConcurrent: 50%, soak: 10s}
  - {name: rest, selector: {}, maxConcurrent: 50%, soak: 10s}
  deadline: 90s
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: waves, targets: [{selector: {}}]}
"
    .to_owned();
    for (wave, cluster, _) in WAVES {
        text.push_str(&format!(
            "---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {{name: {cluster}, labels: {{wave: {wave}}}}}
"
        ));
    }
    text
}

/// Clusters that go offline together. More than 5% of the fleet, so that the hub suspects itself.
const OFFLINE_COUNT: usize = 20;

/// Three hub replicas, the real clusters and the in-memory clusters.
struct LargeFleet {
    hub: Replicas,
    pool: SpokePool,
    _clusters: Vec<Cluster>,
}

impl LargeFleet {
    fn start() -> Result<Self> {
        let clusters = Cluster::start_all(WAVES.iter().map(|(_, name, _)| Options::bare(name)).collect())?;
        let files = [("drover.yaml", &*declarations()), ("web/web.yaml", &config_map("web", "one"))];
        let mut hub = Replicas::start(3, &files)?;
        let pool = SpokePool::new(&hub.fleet.dir().join("crowd"))?;
        for ((wave, name, count), cluster) in WAVES.into_iter().zip(&clusters) {
            hub.fleet.join(name, Backend::Kube(cluster.kubeconfig()))?;
            if count > 0 {
                let (names, label, uses) = (format!("{wave}-*"), format!("wave={wave}"), count.to_string());
                let token = ["cluster", "join-token", "--names", &names, "--label", &label, "--uses", &uses];
                pool.join(wave, count, hub.fleet.drover(&token)?.trim())?;
            }
        }
        Ok(Self { hub, pool, _clusters: clusters })
    }

    fn commit(&self, value: &str) -> Result<String> {
        self.hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
        self.hub.fleet.repo.commit(value)
    }

    /// `drover rollout describe web -o json`, or `None` while there is no leader.
    fn rollout(&self) -> Option<Json> {
        let text = self.hub.fleet.drover(&["rollout", "describe", "web", "-o", "json"]).ok()?;
        serde_json::from_str(&text).ok()
    }

    /// Waits until the rollout of a commit matches, checking the wave order on every poll.
    fn wait(&self, commit: &str, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<Json> {
        let mut last = Json::Null;
        let waited = wait_for(description, || {
            let Some(rollout) = self.rollout().filter(|item| item["commit"] == commit) else { return Ok(false) };
            last = rollout;
            check_wave_order(&last)?;
            Ok(predicate(&last))
        });
        waited.with_context(|| format!("{last:#}"))?;
        Ok(last)
    }
}

fn waves(rollout: &Json) -> &[Json] {
    rollout["waves"].as_array().map_or(&[], Vec::as_slice)
}

/// Checks that no wave starts before the previous one is done. Uses wave states rather than healthy counts, because
/// some clusters are disconnected just after a replica is killed.
fn check_wave_order(rollout: &Json) -> Result<()> {
    let assigned = |wave: &Json| wave["healthy"].as_u64().unwrap_or(0) + wave["updating"].as_u64().unwrap_or(0);
    let mut are_done = true;
    for wave in waves(rollout) {
        ensure!(are_done || assigned(wave) == 0, "a wave started before the previous one was done: {rollout:#}");
        are_done &= wave["status"] == "done";
    }
    Ok(())
}

fn total() -> usize {
    WAVES.iter().map(|(_, _, count)| count + 1).sum()
}

fn is_done(rollout: &Json, healthy: usize) -> bool {
    rollout["state"] == "done" && rollout["healthy"] == healthy
}

#[test]
#[ignore = "needs an API server"]
fn rolls_out_to_300_clusters_and_stops_when_canaries_disconnect() -> Result<()> {
    let mut run = LargeFleet::start()?;
    let first = run.hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    wait_for("the first release to reach all clusters", || {
        Ok(run.rollout().is_some_and(|item| is_done(&item, total())))
    })?;
    ensure!(
        run.rollout().is_some_and(|item| item["commit"] == first.as_str()),
        "the rollout is for a different commit"
    );
    run.kill_leader_in_each_wave()?;
    let offline: Vec<String> = (0..OFFLINE_COUNT).map(|number| format!("rest-{number:03}")).collect();
    let third = run.roll_out_while_offline(&offline)?;
    run.check_stops_at_canary()?;
    // Returning clusters get the release that completed without them, not the unproven one.
    run.pool.restart_spokes(&offline)?;
    let has = |status: &Json, cluster: &String| {
        tests_tools::fleet::bundle(status, cluster, "main/web").is_some_and(|item| item["commit"] == third.as_str())
    };
    run.hub
        .fleet
        .wait("the offline clusters to catch up", |status| offline.iter().all(|cluster| has(status, cluster)))?;
    Ok(())
}

impl LargeFleet {
    fn kill_leader_in_each_wave(&mut self) -> Result<()> {
        let second = self.commit("two")?;
        for (at, (name, ..)) in WAVES.iter().enumerate() {
            // Each soak outlasts a replica restart, so every wave is observed while it runs.
            let is_running = |item: &Json| {
                waves(item).get(at).is_some_and(|wave| !wave["began"].is_null() && wave["status"] != "done")
            };
            self.wait(&second, &format!("{name} to start"), is_running)?;
            let leader = self.hub.leader()?;
            self.hub.kill(leader);
            self.hub.start_replica(leader)?;
            self.hub.wait_for("all replicas respond again", |replicas| {
                replicas.iter().all(|item| item["reachable"] == true)
            })?;
        }
        let done = self.wait(&second, "the release to reach all clusters", |item| is_done(item, total()))?;
        ensure!(waves(&done).iter().all(|wave| wave["failed"] == 0), "{done:#}");
        self.hub.check_consistency(&[], &WAVES.map(|(_, name, _)| name), &[])
    }

    /// Many clusters go offline at once. No wave passes until an operator resumes the rollout, which then completes
    /// without them.
    fn roll_out_while_offline(&self, offline: &[String]) -> Result<String> {
        self.pool.stop_spokes(offline)?;
        self.hub.wait_on_each("the clusters to be disconnected", |status| {
            let clusters = status["clusters"].as_array().into_iter().flatten();
            clusters.filter(|cluster| cluster["connected"] == false).count() >= offline.len()
        })?;
        let third = self.commit("three")?;
        let held = self.wait(&third, "the hub to report itself impaired", |item| item["impaired"] == true)?;
        ensure!(waves(&held).iter().skip(1).all(|wave| wave["began"].is_null()), "{held:#}");
        self.hub.fleet.drover(&["rollout", "resume", "web", "--reason", "their power is cut"])?;
        // They count as offline after a minute of silence.
        let is_over = |item: &Json| is_done(item, total() - offline.len());
        self.wait(&third, "the rollout to finish", is_over)
            .or_else(|_| self.wait(&third, "the rollout to finish", is_over))?;
        Ok(third)
    }

    /// All canaries disconnect right after receiving a release. Nothing has shown that it works, so it goes no further.
    fn check_stops_at_canary(&mut self) -> Result<()> {
        self.hub.fleet.repo.write("web/server.yaml", SERVER)?;
        let (real, fourth) = (WAVES[0].1, self.commit("four")?);
        let canaries: Vec<String> = (0..CANARIES).map(|number| format!("canary-{number:03}")).collect();
        let has_release = |status: &Json, cluster: &str| {
            tests_tools::fleet::bundle(status, cluster, "main/web")
                .is_some_and(|item| item["commit"] == fourth.as_str())
        };
        let all_have =
            |status: &Json| has_release(status, real) && canaries.iter().all(|cluster| has_release(status, cluster));
        self.hub.fleet.wait("the canaries to receive the release", all_have)?;
        self.hub.fleet.kill_spoke(real);
        self.pool.stop_spokes(&canaries)?;
        let is_gone = |item: &Json| waves(item).first().is_some_and(|wave| wave["offline"] == CANARIES + 1);
        let held = self.wait(&fourth, "the canaries to be missed", |item| is_gone(item) || item["impaired"] == true)?;
        ensure!(waves(&held).iter().skip(1).all(|wave| wave["began"].is_null()), "{held:#}");
        Ok(())
    }
}
