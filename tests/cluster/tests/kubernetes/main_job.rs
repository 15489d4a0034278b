//! Drover's main job on real parts: commits go through three hub replicas to an API server. Each step is judged by the
//! objects that the API server holds.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::config_map;
use tests_tools::fleet::{Backend, wait_for_value};
use tests_tools::{Cluster, Options};
use tests_wire::replicas::Replicas;

const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: stores, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: stores}
spec: {waves: [{name: all}]}
";

const DEPLOYMENT: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: IMAGE}]}
---
";

/// The parts of a release that the test changes.
#[derive(Debug, PartialEq)]
struct Release {
    /// The image of each Pod.
    images: Vec<String>,
    /// The name and value of each ConfigMap, ordered by name.
    config_maps: Vec<(String, String)>,
}

impl Release {
    fn new(image: &str, config_maps: &[(&str, &str)]) -> Self {
        let config_maps = config_maps.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self { images: vec![image.to_owned(); 2], config_maps }
    }

    fn read(cluster: &Cluster) -> Result<Self> {
        let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
        let images = list(cluster, "pods")?.iter().map(|pod| text(&pod["spec"]["containers"][0]["image"])).collect();
        let config_maps = list(cluster, "configmaps?fieldSelector=metadata.name!=kube-root-ca.crt")?
            .iter()
            .map(|config_map| (text(&config_map["metadata"]["name"]), text(&config_map["data"]["key"])))
            .collect();
        Ok(Self { images, config_maps })
    }

    /// Commits it, and returns once Drover reports that it is rolled out.
    fn deploy(&self, hub: &Replicas) -> Result<()> {
        let mut manifests = DEPLOYMENT.replace("IMAGE", &self.images[0]);
        manifests.extend(self.config_maps.iter().map(|(name, value)| config_map(name, value)));
        hub.fleet.repo.write("drover.yaml", DECLARATIONS)?;
        hub.fleet.repo.write("web/web.yaml", &manifests)?;
        let commit = hub.fleet.repo.commit(&self.images[0])?;
        hub.fleet.drover(&["wait", "--commit", &commit, "--timeout=4m"]).map(drop)
    }

    fn wait_live(&self, cluster: &Cluster, step: &str) -> Result<()> {
        wait_for_value(step, || Self::read(cluster), |live| live == self).map(drop)
    }
}

fn list(cluster: &Cluster, resource: &str) -> Result<Vec<Json>> {
    let body = cluster.get_raw(&format!("/api/v1/namespaces/shop/{resource}"))?.context("no list")?;
    let list: Json = serde_json::from_str(&body)?;
    list["items"].as_array().cloned().context("the list has no items")
}

#[test]
#[ignore = "needs an API server"]
fn three_replicas_deploy_correct_drift_prune_and_roll_back() -> Result<()> {
    let first = Release::new("web:1.0", &[("banner", "sale"), ("settings", "one")]);
    let second = Release::new("web:2.0", &[("settings", "two")]);
    let cluster = Cluster::start(Options::full("store"))?;
    let (only_the_cluster, _) = DECLARATIONS.split_once("---").context("no second document")?;
    let mut hub = Replicas::start(3, &[("drover.yaml", only_the_cluster)])?;
    hub.fleet.join("store", Backend::Kube(cluster.kubeconfig()))?;
    hub.fleet.wait("the spoke to connect", |status| tests_cluster::site::connected(status, "store"))?;

    first.deploy(&hub)?;
    // No waiting here: a success that Drover reports too early must fail the test.
    assert_eq!(Release::read(&cluster)?, first);

    cluster.kubectl_text(["-n=shop", "patch", "configmap/settings", "-p", r#"{"data":{"key":"edited"}}"#], "")?;
    cluster.kubectl_text(["-n=shop", "delete", "configmap/banner"], "")?;
    first.wait_live(&cluster, "the drift to be corrected")?;

    // The rest depends on the log and the content that the other two replicas have.
    let old_leader = hub.leader()?;
    hub.kill(old_leader);
    ensure!(hub.leader()? != old_leader);
    hub.fleet.wait("the spoke to reconnect", |status| tests_cluster::site::connected(status, "store"))?;
    second.deploy(&hub)?;
    second.wait_live(&cluster, "the update and the prune")?;

    hub.fleet.drover(&["rollback", "web", "--reason", "checkout fails"])?;
    first.wait_live(&cluster, "the rollback")?;

    hub.start_replica(old_leader)?;
    hub.check_consistency(&["checkout fails".to_owned()], &["store"], &["banner"])
}
