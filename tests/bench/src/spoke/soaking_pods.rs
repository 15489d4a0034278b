//! Benchmarks a spoke while a release of 1,000 Pods soaks: its peak memory, and its Pod requests
//! once the rollout has ended.
//!
//! The controllers are real, and kwok simulates the Pods.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::Cluster;
use tests_tools::cluster::Options;
use tests_tools::fleet::{self, Backend, Fleet};

use super::failing_pods::{DEPLOYMENTS, REPLICAS, pod_requests, workload_spec};
use super::memory::Memory;
use super::requests;
use crate::show;

const CLUSTER: &str = "pods";
/// Room for the old and the new Pods at once.
const NODES: usize = 20;
const SOAK: Duration = Duration::from_secs(60);
/// A spoke may read Pods for this long after the end of a rollout.
const WIND_DOWN: Duration = Duration::from_secs(30);
const IDLE: Duration = Duration::from_secs(60);

struct Site {
    fleet: Fleet,
    cluster: Cluster,
}

pub(crate) fn run() -> Result<()> {
    let site = Site::start()?;
    site.update()?;
    thread::sleep(WIND_DOWN);
    let moment = requests::now();
    thread::sleep(IDLE);
    show(&[("  Pod requests in a minute afterwards", format!("{}; target 0", pod_requests(&site.cluster, &moment)?))]);
    Ok(())
}

fn add_nodes(cluster: &Cluster) -> Result<()> {
    let size = json!({"cpu": "32", "memory": "128Gi", "pods": "110"});
    let node = |number| {
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("worker-{number}")},
            "spec": {"podCIDR": format!("10.244.{number}.0/24")}, "status": {"capacity": size, "allocatable": size}})
    };
    let list = json!({"apiVersion": "v1", "kind": "List", "items": (0..NODES).map(node).collect::<Vec<_>>()});
    cluster.kubectl_text(["create", "--validate=false", "-f", "-"], &list.to_string()).map(drop)
}

impl Site {
    fn start() -> Result<Self> {
        let cluster = Cluster::start(Options::full(CLUSTER))?;
        add_nodes(&cluster)?;
        let mut site = Self { fleet: Fleet::new()?, cluster };
        let commit = site.commit("1", &json!({"name": "all"}))?;
        site.fleet.start_hub()?;
        site.fleet.join(CLUSTER, Backend::Kube(site.cluster.kubeconfig()))?;
        site.wait(&commit)?;
        Ok(site)
    }

    /// Replaces every Pod, and prints the spoke's memory at the end of the soak.
    fn update(&self) -> Result<()> {
        let moment = requests::now();
        let started = Instant::now();
        self.wait(&self.commit("2", &json!({"name": "all", "soak": format!("{}s", SOAK.as_secs())}))?)?;
        let took = started.elapsed();
        ensure!(took > SOAK, "the rollout ended after {took:?}, without its soak");
        let memory = Memory::of(self.fleet.spoke_pid(CLUSTER).context("the spoke does not run")?)?;

        let path = "/api/v1/namespaces/shop/pods?labelSelector=version=2&fieldSelector=status.phase=Running";
        let list = self.cluster.get_raw(path)?.context("no Pods")?;
        let pods = serde_json::from_str::<Json>(&list)?["items"].as_array().map_or(0, Vec::len);
        ensure!(pods == DEPLOYMENTS * REPLICAS, "{pods} Pods run the release");
        show(&[
            ("memory", memory.to_string()),
            ("  Pods, bytes of each", format!("{pods}, {}", list.len() / pods)),
            (
                "  Pod requests during the rollout",
                format!("{} in {} s", pod_requests(&self.cluster, &moment)?, took.as_secs()),
            ),
        ]);
        Ok(())
    }

    fn commit(&self, version: &str, wave: &Json) -> Result<String> {
        let write = |path: &str, api_version: &str, kind: &str, name: &str, spec: Json| {
            let object = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec});
            self.fleet.repo.write(path, &object.to_string())
        };
        for (path, kind, name, spec) in [
            ("drover.yaml", "Cluster", CLUSTER, json!({})),
            ("rollout.drover.yaml", "RolloutPolicy", "default", json!({"waves": [wave]})),
            ("web/drover.yaml", "Bundle", "web", json!({"namespace": "shop", "targets": [{"selector": {}}]})),
        ] {
            write(path, "drover.dev/v1alpha1", kind, name, spec)?;
        }
        for number in 0..DEPLOYMENTS {
            let name = format!("web{number}");
            let mut spec = workload_spec(number);
            spec["strategy"] = json!({"rollingUpdate": {"maxSurge": "100%"}});
            spec["template"]["metadata"]["labels"]["version"] = version.into();
            spec["template"]["spec"]["containers"][0]["image"] = format!("registry.example/web:{version}").into();
            write(&format!("web/{name}.json"), "apps/v1", "Deployment", &name, spec)?;
            let service = json!({"selector": {"app": name}, "ports": [{"port": 8080}]});
            write(&format!("web/{name}-service.json"), "v1", "Service", &name, service)?;
        }
        self.fleet.repo.commit(&format!("Release {version}"))
    }

    /// Waits for the end of the commit's rollout, soak included.
    fn wait(&self, commit: &str) -> Result<()> {
        self.fleet.drover(&["wait", "--commit", commit, "--timeout=10m"])?;
        fleet::wait_for("the rollout to end", || {
            let history: Json = serde_json::from_str(&self.fleet.drover(&["history", "web", "-o", "json"])?)?;
            Ok(history["rollouts"].as_array().into_iter().flatten().all(|rollout| rollout["state"] == "done"))
        })
    }
}
