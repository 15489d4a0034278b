//! Tests a repository laid out like popular public ones: Kustomize overlays, an umbrella chart, an operator chart with
//! hooks and CRDs, and a plain-manifest monitoring stack. Drover declarations are added without changing those files.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, Fleet};
use tests_tools::{Cluster, Options};

const CLUSTERS: [&str; 2] = ["prod-eu", "prod-us"];
const DECLARATIONS: &str = r#"
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: prod-eu, labels: {region: eu}}
spec: {variables: {greeting: hallo}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: prod-us, labels: {region: us}}
spec: {variables: {greeting: hello}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: namespaces}
spec: {path: namespaces, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: podinfo}
spec:
  path: overlays
  render: {kustomize: {path: production}}
  variables: {greeting: {}}
  dependsOn: [{bundle: namespaces}]
  targets: [{selector: {}}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: shop}
spec:
  path: umbrella
  namespace: shop
  render: {helm: {chart: ./shop, valuesFiles: [production.yaml]}}
  overrides: [{selector: {matchLabels: {region: us}}, values: {web: {replicas: 3}}}]
  targets: [{selector: {}}]
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: certs}
spec: {path: operator, namespace: certs, targets: [{selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: monitoring}
spec: {path: monitoring, namespace: monitoring, targets: [{selector: {}}]}
"#;

fn get(cluster: &Cluster, namespace: &str, description: &str, path: &str) -> Result<String> {
    let path = format!("jsonpath={{{path}}}");
    cluster.kubectl_text(["-n", namespace, "get", description, "-o", &path], "")
}

#[test]
#[ignore = "needs an API server and Helm"]
fn a_repository_laid_out_like_public_examples_settles() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    fleet.repo.copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/renderers"))?;
    fleet.repo.write("fleet.drover.yaml", DECLARATIONS)?;
    fleet.repo.write("drover.unread", "components\nfiles\nlibrary\n")?;
    fleet.repo.write("namespaces/all.yaml", "apiVersion: v1\nkind: Namespace\nmetadata: {name: production}\n")?;
    let commit = fleet.repo.commit("everything as it is")?;
    fleet.start_hub()?;
    let mut clusters = Vec::new();
    for name in CLUSTERS {
        let cluster = Cluster::start(Options::full(name))?;
        fleet.join(name, Backend::Kube(cluster.kubeconfig()))?;
        clusters.push(cluster);
    }
    fleet.wait("both spokes are connected", |status| {
        status["clusters"].as_array().is_some_and(|all| all.iter().all(|item| item["connected"] == true))
    })?;
    let status = fleet.wait_settled(&commit).with_context(|| fleet.hub_log())?;
    let (eu, us) = (&clusters[0], &clusters[1]);

    // A variable substituted before rendering changes the ConfigMap that Kustomize generates, including its name.
    let settings = |cluster: &Cluster| get(cluster, "production", "configmap", ".items[*].data.message");
    ensure!(settings(eu)?.contains("hallo") && settings(us)?.contains("hello"), "{} {}", settings(eu)?, settings(us)?);
    ensure!(
        get(eu, "production", "deployment/prod-podinfo-v2", ".spec.replicas")? == "4",
        "the overlay was not applied"
    );
    // One release of the chart has two variants.
    ensure!(get(us, "shop", "deployment", ".items[*].spec.replicas")?.contains('3'), "the override was not applied");
    let variants: Vec<&Json> = CLUSTERS
        .iter()
        .filter_map(|name| tests_tools::fleet::bundle(&status, name, "main/shop").map(|bundle| &bundle["variant"]))
        .collect();
    ensure!(variants.len() == 2 && variants[0] != variants[1], "{variants:?}");
    // Install hooks have run; delete hooks have not.
    ensure!(get(eu, "certs", "job/certs-check", ".status.succeeded")? == "1", "the post-install hook did not run");
    ensure!(!get(eu, "certs", "job", ".items[*].metadata.name")?.contains("cleanup"), "a delete hook was applied");
    ensure!(get(eu, "", "crd", ".items[*].metadata.name")?.contains("certificates"), "the chart's CRDs are missing");

    // An upgrade recreates the upgrade hooks and leaves the install hook alone.
    let account = get(eu, "certs", "serviceaccount/certs-setup", ".metadata.uid")?;
    let before = get(eu, "certs", "job/certs-check", ".metadata.uid")?;
    let values = std::fs::read_to_string(fleet.repo.dir().join("operator/values.yaml"))?;
    fleet.repo.write("operator/values.yaml", &values.replace("10", "12"))?;
    let commit = fleet.repo.commit("another timeout")?;
    fleet.wait_settled(&commit)?;
    let after = get(eu, "certs", "job/certs-check", ".metadata.uid")?;
    ensure!(before == after, "the post-install hook ran again");
    ensure!(
        account != get(eu, "certs", "serviceaccount/certs-setup", ".metadata.uid")?,
        "the upgrade hook did not run"
    );
    Ok(())
}
