//! Benchmarks a spoke whose bundle has 1,000 failing Pods, against the same spoke while those Pods work.
//!
//! The cluster has no controllers. This program creates the ReplicaSets and Pods and writes every status.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{Method, Request};
use serde_json::{Value as Json, json};
use tests_tools::Cluster;
use tests_tools::cluster::Options;
use tests_tools::fleet::{self, Backend, Fleet};

use super::memory::Memory;
use super::requests::{self, SPOKE};
use crate::metrics::Scrape;
use crate::show;

const CLUSTER: &str = "pods";
pub(super) const DEPLOYMENTS: usize = 4;
pub(super) const REPLICAS: usize = 250;
const PHASE: Duration = Duration::from_secs(60);
const SAMPLE: Duration = Duration::from_millis(100);
const APPS: &str = "/apis/apps/v1/namespaces/shop";
const CORE: &str = "/api/v1/namespaces/shop";

struct Testbed {
    fleet: Fleet,
    cluster: Cluster,
    client: kube::Client,
    metrics: SocketAddr,
}

pub(crate) async fn run() -> Result<()> {
    let site = Testbed::start().await?;
    let pod_bytes = site.create_pods().await?;
    site.set_available(REPLICAS).await?;
    site.wait_problem("Healthy", "")?;
    let moment = requests::now();
    tokio::time::sleep(PHASE).await;
    let (healthy_requests, healthy) = (pod_requests(&site.cluster, &moment)?, site.memory()?);

    let pods = (0..DEPLOYMENTS).flat_map(|deployment| (0..REPLICAS).map(move |pod| (deployment, pod)));
    let crash = |(deployment, pod)| site.crash(deployment, pod, 1);
    stream::iter(pods).map(crash).buffer_unordered(8).try_collect::<()>().await?;
    let start = Instant::now();
    site.set_available(0).await?;
    site.wait_problem("Degraded", "CrashLoopBackOff: exit code 1")?;
    let (named_after, moment) = (start.elapsed(), requests::now());
    let reports = site.churn().await?;
    let gap = reports.windows(2).map(|pair| pair[1] - pair[0]).min().context("fewer than two reports")?;
    let failing = site.memory()?;
    let ratio = |failing: u64, healthy: u64| format!("{:.2}", failing as f64 / healthy as f64);
    show(&[
        ("Pods, bytes of each", format!("{}, {pod_bytes}", DEPLOYMENTS * REPLICAS)),
        ("healthy: Pod requests in a minute", healthy_requests.to_string()),
        ("  spoke's memory", healthy.to_string()),
        ("failing: until the hub shows the cause", format!("{:.1} s", named_after.as_secs_f64())),
        ("  Pod requests in a minute", pod_requests(&site.cluster, &moment)?.to_string()),
        ("  reports in a minute, shortest interval", format!("{}, {:.1} s", reports.len(), gap.as_secs_f64())),
        ("  spoke's memory", failing.to_string()),
        ("  ratio of peak memory", ratio(failing.peak, healthy.peak)),
        ("  ratio of anonymous memory at the end", ratio(failing.anonymous, healthy.anonymous)),
    ]);
    Ok(())
}

impl Testbed {
    async fn start() -> Result<Self> {
        let cluster = Cluster::start(Options::bare(CLUSTER))?;
        let mut fleet = Fleet::new()?;
        let declare = |kind, name, spec| json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let bundle = declare("Bundle", "web", json!({"namespace": "shop", "targets": [{"selector": {}}]}));
        fleet.repo.write("drover.yaml", &declare("Cluster", CLUSTER, json!({})).to_string())?;
        fleet.repo.write("web/drover.yaml", &bundle.to_string())?;
        for number in 0..DEPLOYMENTS {
            let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
                "metadata": {"name": format!("web{number}")}, "spec": workload_spec(number)});
            fleet.repo.write(&format!("web/{number}.json"), &deployment.to_string())?;
        }
        fleet.repo.commit("the first")?;
        fleet.hub_args(&["--metrics=127.0.0.1:0"]);
        fleet.start_hub()?;
        fleet.join(CLUSTER, Backend::Kube(cluster.kubeconfig()))?;
        let is_applied =
            |status: &Json| fleet::bundle(status, CLUSTER, "main/web").is_some_and(|one| one["sync"] == "Applied");
        fleet.wait("the bundle is applied", is_applied)?;
        let client = super::bare::client(&cluster.kubeconfig(), "controllers").await?;
        let metrics = fleet.endpoint("metrics")?.trim_start_matches("http://").parse()?;
        Ok(Self { fleet, cluster, client, metrics })
    }

    async fn send(&self, method: Method, path: &str, body: &Json) -> Result<Json> {
        let content_type = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(path).header("content-type", content_type);
        self.client.request(request.body(body.to_string().into_bytes())?).await.with_context(|| path.to_owned())
    }

    /// Returns the size of a failing Pod.
    async fn create_pods(&self) -> Result<usize> {
        self.send(Method::POST, &format!("{CORE}/serviceaccounts"), &json!({"metadata": {"name": "default"}})).await?;
        let owner = |kind, object: &Json| {
            let Json::Object(metadata) = &object["metadata"] else { return Json::Null };
            json!([{"apiVersion": "apps/v1", "kind": kind, "name": metadata["name"], "uid": metadata["uid"], "controller": true}])
        };
        for number in 0..DEPLOYMENTS {
            let deployment = self.send(Method::PATCH, &format!("{APPS}/deployments/web{number}"), &json!({})).await?;
            let labels = json!({"app": format!("web{number}"), "pod-template-hash": "5d8c7b9f6"});
            let metadata = json!({"name": format!("web{number}-5d8c7b9f6"), "labels": labels, "ownerReferences": owner("Deployment", &deployment)});
            let set = json!({"metadata": metadata, "spec": workload_spec(number)});
            let set = self.send(Method::POST, &format!("{APPS}/replicasets"), &set).await?;
            let create = async |pod| {
                let metadata = json!({"name": pod_name(number, pod), "labels": labels, "ownerReferences": owner("ReplicaSet", &set)});
                let pod = json!({"metadata": metadata, "spec": set["spec"]["template"]["spec"]});
                self.send(Method::POST, &format!("{CORE}/pods"), &pod).await.map(drop)
            };
            stream::iter(0..REPLICAS).map(create).buffer_unordered(8).try_collect::<()>().await?;
        }
        self.crash(0, 0, 1).await?;
        Ok(self.cluster.get_raw(&format!("{CORE}/pods/{}", pod_name(0, 0)))?.context("no Pod")?.len())
    }

    async fn set_available(&self, available: usize) -> Result<()> {
        let status = json!({"status": {"observedGeneration": 1, "replicas": REPLICAS, "updatedReplicas": REPLICAS,
            "readyReplicas": available, "availableReplicas": available}});
        for number in 0..DEPLOYMENTS {
            self.send(Method::PATCH, &format!("{APPS}/deployments/web{number}/status"), &status).await?;
        }
        Ok(())
    }

    async fn crash(&self, deployment: usize, pod: usize, exit_code: usize) -> Result<()> {
        let (name, now) = (pod_name(deployment, pod), jiff::Timestamp::now().strftime("%FT%TZ").to_string());
        let id = format!("containerd://{}", "0123456789abcdef".repeat(4));
        let container = |container: &str| {
            let waiting = json!({"reason": "CrashLoopBackOff", "message": format!("back-off 40s restarting failed container={container} pod={name}_shop")});
            let exit = json!({"exitCode": exit_code, "reason": "Error", "startedAt": now, "finishedAt": now, "containerID": id});
            json!({"name": container, "image": "registry.example/web:1", "imageID": id, "containerID": id, "ready": false,
                "restartCount": 3, "state": {"waiting": waiting}, "lastState": {"terminated": exit}})
        };
        let conditions =
            [("Initialized", "True"), ("PodScheduled", "True"), ("ContainersReady", "False"), ("Ready", "False")]
                .map(|(name, status)| json!({"type": name, "status": status, "lastTransitionTime": now}));
        let status = json!({"phase": "Running", "conditions": conditions, "containerStatuses": [container("app"), container("proxy")]});
        self.send(Method::PATCH, &format!("{CORE}/pods/{name}/status"), &json!({"status": status})).await.map(drop)
    }

    /// Each second, changes the replica counts and the exit code of a reported Pod. Returns when reports arrived.
    async fn churn(&self) -> Result<Vec<Duration>> {
        let (start, mut arrivals) = (Instant::now(), Vec::new());
        let (mut count, mut changes) = (Scrape::fetch(self.metrics)?.get("reports_total"), 0);
        let problems = self.explain()?["problems"].to_string();
        let pods = (0..DEPLOYMENTS).flat_map(|deployment| (0..REPLICAS).map(move |pod| (deployment, pod)));
        let named: Vec<_> = pods.filter(|(deployment, pod)| problems.contains(&pod_name(*deployment, *pod))).collect();
        ensure!(!named.is_empty(), "no Pod is named: {problems}");
        while start.elapsed() < PHASE {
            if start.elapsed().as_secs() >= changes as u64 {
                changes += 1;
                self.set_available(changes % 7).await?;
                for (deployment, pod) in &named {
                    self.crash(*deployment, *pod, changes + 1).await?;
                }
            }
            let total = Scrape::fetch(self.metrics)?.get("reports_total");
            arrivals.extend((std::mem::replace(&mut count, total)..total).map(|_| start.elapsed()));
            tokio::time::sleep(SAMPLE).await;
        }
        Ok(arrivals)
    }

    fn wait_problem(&self, health: &str, text: &str) -> Result<()> {
        fleet::wait_for(health, || {
            let bundle = self.explain()?;
            Ok(bundle["health"] == health && bundle["problems"].to_string().contains(text))
        })
    }

    fn explain(&self) -> Result<Json> {
        let mut explained: Json =
            serde_json::from_str(&self.fleet.drover(&["explain", CLUSTER, "web", "-o", "json"])?)?;
        Ok(explained["bundles"][0].take())
    }

    fn memory(&self) -> Result<Memory> {
        Memory::of(self.fleet.spoke_pid(CLUSTER).context("the spoke does not run")?)
    }
}

/// The requests of the spoke for Pods and ReplicaSets since a moment.
pub(super) fn pod_requests(cluster: &Cluster, moment: &str) -> Result<usize> {
    let entries = cluster.audit()?;
    let recent = entries.iter().filter(|entry| entry.user_agent.starts_with(SPOKE) && entry.at.as_str() >= moment);
    Ok(recent.filter(|entry| ["pods", "replicasets"].contains(&entry.resource.as_str())).count())
}

fn pod_name(deployment: usize, pod: usize) -> String {
    format!("web{deployment}-5d8c7b9f6-{pod:05}")
}

/// An application and a proxy, each with 20 environment variables, probes and resources.
pub(super) fn workload_spec(number: usize) -> Json {
    let env: Vec<Json> = (0..20)
        .map(|n| json!({"name": format!("SETTING_{n}"), "value": format!("https://service-{n}.shop.svc:8443")}))
        .collect();
    let probe = json!({"httpGet": {"path": "/healthz", "port": 8080}});
    let container = |name| {
        json!({"name": name, "image": "registry.example/web:1", "env": env, "readinessProbe": probe, "livenessProbe": probe,
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}}})
    };
    let labels = json!({"app": format!("web{number}")});
    json!({"replicas": REPLICAS, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container("app"), container("proxy")]}}})
}
