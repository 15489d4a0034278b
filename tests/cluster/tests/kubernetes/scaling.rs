//! Tests that Drover leaves `replicas` to a real HorizontalPodAutoscaler or a simulated KEDA while it updates other
//! fields.

use anyhow::{Result, ensure};
use tests_cluster::site::Site;
use tests_tools::Options;

fn deployment(image: u32) -> String {
    format!(
        r#"
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: 1
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec: {{containers: [{{name: run, image: "registry.example/run:{image}"}}]}}
"#
    )
}

/// Without metrics, the autoscaler only enforces `minReplicas`.
const AUTOSCALER: &str = r#"
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec: {minReplicas: 3, maxReplicas: 5, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
"#;

const KEDA: &str = r#"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: scaledobjects.keda.sh}
spec:
  group: keda.sh
  scope: Namespaced
  names: {kind: ScaledObject, plural: scaledobjects, singular: scaledobject}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"#;

const SCALED_OBJECT: &str = r#"
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {name: web, namespace: keda}
spec: {scaleTargetRef: {name: web}}
"#;

/// Both cases share one cluster, because the autoscaler is slow to act.
#[test]
#[ignore = "needs an API server"]
fn autoscalers_keep_control_of_replicas() -> Result<()> {
    let site = Site::joined(Options::full("scaling"))?;
    site.cluster.kubectl_text(["create", "-f", "-"], KEDA)?;
    for name in ["hpa", "keda"] {
        site.bundle(name, &format!("  namespace: {name}\n"))?;
        site.write(&format!("{name}/web.yaml"), &deployment(1))?;
    }
    site.write("hpa/scaler.yaml", AUTOSCALER)?;
    site.settle("two workloads of one replica")?;

    site.cluster.kubectl_text(["create", "-f", "-"], SCALED_OBJECT)?;
    let patch = ["patch", "deployment", "web", "-n", "keda", "--subresource=scale", "--type=merge"];
    site.kubectl(&[&patch[..], &["--field-manager=keda", r#"-p={"spec":{"replicas":3}}"#]].concat())?;
    for name in ["keda", "hpa"] {
        site.wait_object("the Deployment has three replicas", ("deployment", "web", name), |found| {
            found.is_some_and(|item| item["status"]["readyReplicas"] == 3)
        })?;
    }

    for image in 2..4 {
        for name in ["hpa", "keda"] {
            site.write(&format!("{name}/web.yaml"), &deployment(image))?;
        }
        site.settle("another image")?;
    }
    ["hpa", "keda"].into_iter().try_for_each(|name| ensure_scaled_once(&site, name))
}

/// The Deployment was created, scaled once and updated twice. Reverting the scale would add a generation.
fn ensure_scaled_once(site: &Site, name: &str) -> Result<()> {
    let found = site.object("deployment", "web", name)?;
    ensure!(found["spec"]["replicas"] == 3, "{name}: {}", found["spec"]);
    let audit = site.cluster.audit()?;
    let writes = audit.iter().filter(|item| {
        let is_write = ["patch", "update"].contains(&item.verb.as_str()) && !item.uri.contains("dryRun");
        is_write && item.resource == "deployments" && item.namespace == name && item.subresource != "status"
    });
    let writes: Vec<String> =
        writes.map(|item| format!("{} {} {} {}", item.at, item.verb, item.uri, item.user_agent)).collect();
    ensure!(found["metadata"]["generation"] == 4, "{name}: {}\n{writes:#?}", found["metadata"]);
    let scaled = writes.iter().filter(|item| item.contains("/scale")).count();
    ensure!(scaled == 1, "{name} was scaled {scaled} times: {writes:#?}");
    Ok(())
}
