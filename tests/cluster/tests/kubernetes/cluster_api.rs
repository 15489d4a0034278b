//! Tests the enrollment of Cluster API clusters, with real API servers, a real hub and real spokes.
//!
//! Cluster API itself does not run. The test plays its controllers and the infrastructure provider: it starts the API
//! servers, and writes the `Cluster` objects, their status and their kubeconfig Secrets. [`SpokePods`] plays the kubelet.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, admin_config, config_map, connected};
use tests_cluster::spoke_pods::SpokePods;
use tests_tools::fleet::{self, Fleet};
use tests_tools::{Cluster, Options};

const DECLARATIONS: &str = "
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: mgmt}
spec:
  mayEnroll:
  - names: [shop-*]
    namespaces: [shops, team]
    labels: {tier: store}
    allowedLabels: {region: [eu, us]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: till}
spec: {path: till, namespace: shop, targets: [{selector: {matchLabels: {tier: store}}}]}
";
const TILL: &str = "/api/v1/namespaces/shop/configmaps/till";
const SYSTEM: &str = "/api/v1/namespaces/drover-system";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/drover-system/deployments/drover-spoke";
const LABELS: &str = "enroll.drover.dev/labels";

fn read(cluster: &Cluster, path: &str) -> Result<Json> {
    Ok(cluster.get_raw(path)?.as_deref().map(serde_json::from_str).transpose()?.unwrap_or_default())
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.kubectl_text(line.split(' '), "")
}

/// The management cluster, and the version of Cluster API that it serves.
struct Provider {
    cluster: Cluster,
    version: &'static str,
}

impl Provider {
    fn apply(&self, object: &Json) -> Result<()> {
        self.cluster.kubectl_text(["apply", "-f", "-"], &object.to_string()).map(drop)
    }

    /// Installs or upgrades the CRD. It has no schema, so the test writes an object together with its status.
    fn serve(&mut self, version: &'static str) -> Result<()> {
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let versions = ["v1beta1", "v1beta2"]
            .map(|name| json!({"name": name, "served": name == version, "storage": name == version, "schema": schema}));
        self.version = version;
        self.apply(&json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "clusters.cluster.x-k8s.io"},
            "spec": {"group": "cluster.x-k8s.io", "scope": "Namespaced", "versions": versions,
                     "names": {"kind": "Cluster", "plural": "clusters"}},
        }))?;
        let is_served = || read(&self.cluster, &self.path("shops/")).is_ok_and(|list| !list.is_null());
        fleet::wait_for("the CRD to be served", || Ok(is_served()))
    }

    /// `object` is `namespace/name`.
    fn path(&self, object: &str) -> String {
        format!("/apis/cluster.x-k8s.io/{}/namespaces/{}", self.version, object.replace('/', "/clusters/"))
    }

    fn create(&self, object: &str, kubeconfig: &Json, annotations: &Json, is_ready: bool) -> Result<()> {
        let (namespace, name) = object.split_once('/').context("no namespace")?;
        self.apply(&json!({
            "apiVersion": "v1", "kind": "Secret", "type": "cluster.x-k8s.io/secret",
            "metadata": {"name": format!("{name}-kubeconfig"), "namespace": namespace},
            "stringData": {"value": kubeconfig.to_string()},
        }))?;
        let manifest = json!({
            "apiVersion": format!("cluster.x-k8s.io/{}", self.version), "kind": "Cluster",
            "metadata": {"name": name, "namespace": namespace, "annotations": annotations},
            "status": self.status(is_ready),
        });
        let path = self.path(&format!("{namespace}/"));
        self.cluster.kubectl_text(["create", "--raw", &path, "-f", "-"], &manifest.to_string()).map(drop)
    }

    fn status(&self, is_ready: bool) -> Json {
        match self.version {
            "v1beta1" => json!({"controlPlaneReady": is_ready}),
            _ => json!({"initialization": {"controlPlaneInitialized": is_ready}}),
        }
    }

    fn patch(&self, object: &str, patch: &Json) -> Result<()> {
        let (namespace, name) = object.split_once('/').context("no namespace")?;
        let resource = format!("clusters.{}.cluster.x-k8s.io", self.version);
        kubectl(&self.cluster, &format!("-n {namespace} patch {resource} {name} --type=merge -p {patch}")).map(drop)
    }

    fn delete(&self, object: &str) -> Result<()> {
        kubectl(&self.cluster, &format!("delete --raw {}", self.path(object))).map(drop)
    }

    /// Waits for the annotations that the spoke writes, and returns all annotations.
    fn wait(&self, object: &str, state: &str, part: &str) -> Result<Json> {
        let is_shown = |metadata: &Json| {
            let annotation = |key: &str| &metadata["annotations"][format!("enroll.drover.dev/{key}")];
            annotation("state") == state
                && annotation("message").as_str().is_some_and(|message| message.contains(part))
                && (state != "Enrolled" || *annotation("enrolled") == metadata["uid"])
        };
        let metadata = || Ok(read(&self.cluster, &self.path(object))?["metadata"].clone());
        Ok(fleet::wait_for_value(&format!("{object} to be {state}: {part}"), metadata, is_shown)?["annotations"]
            .clone())
    }
}

/// The management cluster's entries in the audit log.
fn audit(fleet: &Fleet) -> Result<Vec<String>> {
    let log: Json = serde_json::from_str(&fleet.drover(&["get", "audit", "-o", "json"])?)?;
    let own = log["audit"].as_array().context("no audit log")?.iter().filter(|entry| entry["actor"] == "cluster:mgmt");
    Ok(own.map(|entry| entry["action"].to_string()).collect())
}

/// Waits until the cluster runs its bundle, and returns the UID of the bundle's object.
fn wait_deployed(fleet: &Fleet, cluster: &Cluster, region: &str) -> Result<Json> {
    let till = fleet::wait_for_value("the bundle's object", || read(cluster, TILL), |object| !object.is_null())?;
    let is_healthy =
        |status: &Json| fleet::bundle(status, "shop-1", "main/till").is_some_and(|one| one["health"] == "Healthy");
    fleet.wait("shop-1 to be healthy", |status| connected(status, "shop-1") && is_healthy(status))?;
    let labels = json!({"tier": "store", "region": region, "drover.dev/enrolled-by": "mgmt"});
    fleet::wait_for_value("the labels", || fleet.cluster("shop-1"), |one| one["labels"] == labels)?;
    Ok(till["metadata"]["uid"].clone())
}

/// Joins with a restricted spoke, which needs the most permissions to be right.
fn join_management_cluster(fleet: &Fleet, cluster: &Cluster) -> Result<()> {
    let line = "cluster join mgmt --image registry.example.com/drover-spoke --restricted --impersonate deployer \
                --cluster-api --cluster-api-image-pull-secret pull --kubeconfig";
    let kubeconfig = cluster.kubeconfig().to_string_lossy().into_owned();
    fleet.drover(&line.split(' ').chain([kubeconfig.as_str()]).collect::<Vec<_>>())?;
    kubectl(cluster, "-n drover-system create secret docker-registry pull --docker-username=a --docker-password=b")?;
    kubectl(cluster, "create clusterrole kubeconfigs --verb=get --resource=secrets")?;
    for namespace in ["shops", "team"] {
        kubectl(cluster, &format!("create namespace {namespace}"))?;
        let binding = "create rolebinding drover --clusterrole=kubeconfigs --serviceaccount=drover-system:drover-spoke";
        kubectl(cluster, &format!("-n {namespace} {binding}"))?;
    }
    Ok(())
}

/// Each of these objects leads to `other`, which must stay empty.
fn check_refusals(fleet: &Fleet, provider: &Provider, other: &Cluster) -> Result<()> {
    let (valid, marker) = (admin_config(other)?, fleet.dir().join("plugin-ran"));
    let with = |part: &str, field: &str, value: Json| {
        let mut config = valid.clone();
        config[format!("{part}s")][0][part][field] = value;
        config
    };
    let exec =
        json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "/bin/sh", "args": ["-c", ": >$0", marker]});
    let cases = [
        ("shops/lab-1", valid.clone(), json!({}), "cluster mgmt may not enroll lab-1 from namespace shops"),
        ("shops/shop-2", valid.clone(), json!({LABELS: "tier=core"}), "may not give the label tier=core"),
        ("team/shop-1", valid.clone(), json!({}), "the name shop-1 belongs to another Kubernetes cluster"),
        ("shops/shop-3", with("user", "exec", exec), json!({}), "shop-3-kubeconfig uses exec"),
        ("shops/shop-4", with("user", "tokenFile", json!(fleet.context())), json!({}), "uses tokenFile"),
    ];
    for (object, kubeconfig, annotations, _) in &cases {
        provider.create(object, kubeconfig, annotations, true)?;
    }
    for (object, _, _, message) in &cases {
        provider.wait(object, "Refused", message)?;
    }
    let events = || kubectl(&provider.cluster, "-n shops get events --field-selector=involvedObject.name=lab-1");
    fleet::wait_for_value("the Event", events, |text| {
        text.contains("EnrollmentRefused") && text.contains("mayEnroll")
    })?;
    ensure!(!marker.exists(), "the kubeconfig's program ran");
    ensure!(read(other, SYSTEM)?.is_null(), "a refused cluster was changed");
    cases.iter().try_for_each(|(object, ..)| provider.delete(object))
}

/// The object comes back for another Kubernetes cluster, which gets the name only from an operator.
fn check_recreation(fleet: &mut Fleet, provider: &Provider, second: &mut Cluster) -> Result<()> {
    provider.delete("shops/shop-1")?;
    provider.create("shops/shop-1", &admin_config(second)?, &json!({LABELS: "region=eu"}), true)?;
    provider.wait("shops/shop-1", "Refused", "run `drover cluster replace shop-1`")?;
    ensure!(read(second, SYSTEM)?.is_null() && audit(fleet)?.len() == 1, "the name was taken over");
    fleet.wait("the first cluster to keep the name", |status| connected(status, "shop-1"))?;
    fleet.drover(&["cluster", "replace", "shop-1"])?;

    // No Pod runs yet, so the attempts repeat. They restore the Deployment, with the same token.
    let template = || anyhow::Ok(read(second, DEPLOYMENT)?["spec"]["template"].clone());
    let first = fleet::wait_for_value("the Deployment", template, |one| !one.is_null())?;
    fleet.kill_hub();
    provider.wait("shops/shop-1", "Waiting", "not connected to the hub")?;
    kubectl(second, &format!("delete --raw {DEPLOYMENT}"))?;
    fleet.start_hub()?;
    let restored = fleet::wait_for_value("the Deployment to be restored", template, |one| !one.is_null())?;
    ensure!(restored == first && audit(fleet)?.len() == 2, "a repeated attempt got another token");
    // Other labels need another token, which restarts the Pod.
    provider.patch("shops/shop-1", &json!({"metadata": {"annotations": {LABELS: "region=us"}}}))?;
    fleet::wait_for_value("the new token", template, |one| *one != first)?;

    second.start_controllers()?;
    let _kubelet = SpokePods::start(second)?;
    provider.wait("shops/shop-1", "Enrolled", "in the fleet as shop-1")?;
    wait_deployed(fleet, second, "us").map(drop)
}

#[test]
#[ignore = "needs an API server"]
fn ready_cluster_api_object_leads_to_a_cluster_that_runs_its_bundles() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.repo.write("drover.yaml", DECLARATIONS)?;
    fleet.repo.write("till/till.yaml", &config_map("till", "one"))?;
    let commit = fleet.repo.commit("a management cluster")?;
    fleet.start_hub()?;
    let clusters = Cluster::start_all(["mgmt", "first", "second"].map(Options::bare).into())?;
    let [mut cluster, mut first, mut second] = <[Cluster; 3]>::try_from(clusters).ok().context("no clusters")?;
    cluster.start_controllers()?;
    first.start_controllers()?;
    let _kubelets = [SpokePods::start(&cluster)?, SpokePods::start(&first)?];
    join_management_cluster(&fleet, &cluster)?;
    fleet.wait("the grant to be published", |status| status["sources"][0]["commit"] == commit)?;

    // The CRD arrives after the spoke.
    let mut provider = Provider { cluster, version: "" };
    provider.serve("v1beta1")?;
    provider.create("shops/shop-1", &admin_config(&first)?, &json!({LABELS: "region=eu"}), false)?;
    provider.wait("shops/shop-1", "Waiting", "the control plane is not initialized")?;
    ensure!(read(&first, SYSTEM)?.is_null() && audit(&fleet)?.is_empty());
    provider.patch("shops/shop-1", &json!({"status": provider.status(true)}))?;
    let till = wait_deployed(&fleet, &first, "eu")?;
    let annotations = provider.wait("shops/shop-1", "Enrolled", "in the fleet as shop-1")?;
    let entries = audit(&fleet)?;
    ensure!(
        matches!(&entries[..], [one] if one.contains("for shop-1 (Cluster API object shops/shop-1)")),
        "{entries:?}"
    );
    ensure!(read(&first, &format!("{SYSTEM}/secrets/drover-join"))?.is_null(), "the used token was kept");
    ensure!(read(&first, &format!("{SYSTEM}/secrets/pull"))?["type"] == "kubernetes.io/dockerconfigjson");
    let spoke = read(&first, DEPLOYMENT)?["spec"].clone();

    provider.serve("v1beta2")?;
    check_refusals(&fleet, &provider, &second)?;

    // Like `clusterctl move`: a copy of the object with a new UID, for the same cluster.
    provider.delete("shops/shop-1")?;
    provider.create("shops/shop-1", &admin_config(&first)?, &annotations, true)?;
    provider.wait("shops/shop-1", "Enrolled", "in the fleet as shop-1")?;
    ensure!(audit(&fleet)? == entries, "a refusal or the move created a token");

    check_recreation(&mut fleet, &provider, &mut second)?;
    ensure!(read(&first, TILL)?["metadata"]["uid"] == till, "the first cluster lost its workload");
    ensure!(read(&first, DEPLOYMENT)?["spec"] == spoke, "the first cluster's spoke was changed");
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn a_removed_file_deletes_no_cluster_without_approval() -> Result<()> {
    const KINDS: [(&str, &str); 2] =
        [("cluster.x-k8s.io", "Cluster"), ("infrastructure.cluster.x-k8s.io", "DemoCluster")];
    let site = Site::joined(Options::bare("mgmt"))?;
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let resources = KINDS.map(|(group, kind)| format!("{}s.{group}", kind.to_lowercase()));
    for ((group, kind), resource) in KINDS.into_iter().zip(&resources) {
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": resource},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": resource.split('.').next()},
                     "versions": [{"name": "v1beta2", "served": true, "storage": true, "schema": schema}]},
        });
        site.write(&format!("stores/{kind}.json"), &definition.to_string())?;
    }
    let objects =
        KINDS.map(|(group, kind)| format!("{{apiVersion: {group}/v1beta2, kind: {kind}, metadata: {{name: oslo}}}}\n"));
    site.write("stores/oslo.yaml", &objects.join("---\n"))?;
    let checks = KINDS.map(|(group, kind)| format!("{{apiVersion: {group}/v1beta2, kind: {kind}, healthy: 'true'}}"));
    site.bundle("stores", &format!("  namespace: stores\n  health: {{checks: [{}]}}\n", checks.join(", ")))?;
    site.settle("a cluster")?;

    site.fleet.repo.git(&["rm", "stores/oslo.yaml"])?;
    site.fleet.repo.commit("a slip")?;
    site.wait_explained("main/stores", &["held by the deletion guard", "Cluster.cluster.x-k8s.io stores/oslo"])?;
    for resource in &resources {
        site.object(resource, "oslo", "stores")?;
    }
    site.fleet.drover(&["rollout", "approve", "main/stores", "--deletions", "--reason", "the store has closed"])?;
    for resource in &resources {
        site.wait_object("the approved deletion", (resource, "oslo", "stores"), |found| found.is_none())?;
    }
    Ok(())
}
