//! Tests the health that `drover-spoke health` and `drover status` report for objects with real controller status.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::Site;
use tests_tools::{Options, fleet};

#[test]
#[ignore = "needs an API server"]
fn reports_health_of_live_objects() -> Result<()> {
    let site = Site::joined(Options::full("health"))?;
    site.cluster.kubectl_text(["create", "-f", "-"], &definition("cert-manager.io", "Certificate"))?;
    site.cluster.kubectl_text(["create", "-f", "-"], &definition("example.com", "Database"))?;
    let crds = ["crd/certificates.cert-manager.io", "crd/databases.example.com"];
    site.kubectl(&["wait", "--for=condition=Established", "--timeout=240s", crds[0], crds[1]])?;
    assesses_kubectl_output(&site)?;
    health_checks_from_git_apply(&site)
}

/// A CRD for which the test acts as the controller.
fn definition(group: &str, kind: &str) -> String {
    let singular = kind.to_lowercase();
    format!(
        r"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: {singular}s.{group}}}
spec:
  group: {group}
  scope: Namespaced
  names: {{kind: {kind}, plural: {singular}s, singular: {singular}}}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {{status: {{}}}}
    schema: {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}
"
    )
}

fn deployment(name: &str, spec: &str, pod: &str) -> String {
    format!(
        r#"
apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}}}
spec:
  {spec}
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{{pod} containers: [{{name: run, image: "registry.example/run:1"}}]}}
---
"#
    )
}

/// There is no volume provisioner. One claim's StorageClass delays provisioning until a pod uses the claim.
const OTHERS: &str = r#"
apiVersion: batch/v1
kind: Job
metadata: {name: suspended}
spec:
  suspend: true
  template: {spec: {restartPolicy: Never, containers: [{name: run, image: "registry.example/run:1"}]}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: late}
provisioner: example.com/nobody
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: at-once}
provisioner: example.com/nobody
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: late}
spec: {storageClassName: late, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: at-once}
spec: {storageClassName: at-once, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: tls}
"#;

/// Writes a status as a controller would.
fn write_status(site: &Site, (kind, name, namespace): (&str, &str, &str), status: &Json) -> Result<()> {
    let patch = json!({"status": status}).to_string();
    let args = ["patch", kind, name, "-n", namespace, "--subresource=status", "--type=merge", "-p", &patch];
    site.kubectl(&args).map(drop)
}

fn assesses_kubectl_output(site: &Site) -> Result<()> {
    site.kubectl(&["create", "namespace", "judged"])?;
    let manifests = [
        deployment("available", "replicas: 2", ""),
        deployment("failing", "progressDeadlineSeconds: 1", "nodeSelector: {nobody: has}, "),
        deployment("none", "replicas: 0", ""),
        OTHERS.to_owned(),
    ];
    site.cluster.kubectl_text(["create", "-n", "judged", "-f", "-"], &manifests.concat())?;
    // cert-manager sets Issuing to False when an attempt has failed.
    let conditions = ["Ready", "Issuing"].map(|name| {
        json!({"type": name, "status": "False", "reason": "Failed",
            "message": "Failed to verify ACME account", "lastTransitionTime": "2026-01-01T00:00:00Z"})
    });
    let certificate = json!({"conditions": conditions});
    write_status(site, ("certificates.cert-manager.io", "tls", "judged"), &certificate)?;
    // Wait until the controllers have finished with these objects.
    let waited = [
        "--for=condition=Available deployment/available",
        "--for=condition=Progressing=False deployment/failing",
        "--for=condition=Available deployment/none",
        "--for=condition=Suspended job/suspended",
        r"--for=jsonpath={.metadata.annotations.volume\.kubernetes\.io/storage-provisioner} pvc/at-once",
    ];
    for item in waited {
        let args = ["wait", "-n", "judged", "--timeout=300s"].into_iter().chain(item.split(' '));
        site.kubectl(&args.collect::<Vec<_>>())?;
    }
    let kinds = "deployments,jobs,persistentvolumeclaims,certificates.cert-manager.io";
    let file = site.fleet.dir().join("live.yaml");
    std::fs::write(&file, site.kubectl(&["get", kinds, "-n", "judged", "-o", "yaml"])?)?;
    let mut command = Command::new(fleet::program("drover-spoke")?);
    command.args(["health", "-o", "json", "-f"]).arg(&file);
    let verdicts: Vec<Json> = serde_json::from_str(&fleet::run(command)?)?;
    let verdicts: Vec<[&str; 3]> = verdicts
        .iter()
        .map(|item| ["object", "health", "reason"].map(|key| item[key].as_str().unwrap_or("?")))
        .collect();
    let expected = [
        ["Deployment.apps judged/available", "Healthy", ""],
        [
            "Deployment.apps judged/failing",
            "Degraded",
            "condition Progressing is False: ProgressDeadlineExceeded: ReplicaSet \"failing-",
        ],
        ["Deployment.apps judged/none", "Healthy", ""],
        ["Job.batch judged/suspended", "Healthy", ""],
        ["PersistentVolumeClaim judged/at-once", "Progressing", "phase Pending"],
        ["PersistentVolumeClaim judged/late", "Healthy", ""],
        [
            "Certificate.cert-manager.io judged/tls",
            "Degraded",
            "condition Ready is False: Failed: Failed to verify ACME account",
        ],
    ];
    let predicate = |(item, expected): (&[&str; 3], &[&str; 3])| {
        // Match the reason by prefix, because the ReplicaSet name is generated.
        item[..2] == expected[..2] && item[2].starts_with(expected[2]) && item[2].is_empty() == expected[2].is_empty()
    };
    ensure!(verdicts.len() == expected.len() && verdicts.iter().zip(&expected).all(predicate), "{verdicts:#?}");
    Ok(())
}

/// A fleet-wide check covers all databases, and one bundle overrides it.
fn health_checks_from_git_apply(site: &Site) -> Result<()> {
    let check = r#"
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: databases}
spec:
  apiVersion: example.com/v1
  kind: Database
  healthy: object.status.phase == 'Running'
  degraded: has(object.status.phase) && object.status.phase == 'Adrift'
"#;
    let own = "
  health:
    checks: [{apiVersion: example.com/v1, kind: Database, healthy: object.status.replicas >= 2}]
";
    site.write("checks.drover.yaml", check)?;
    for (name, spec) in [("common", ""), ("special", own)] {
        site.bundle(name, &format!("  namespace: {name}\n{spec}"))?;
        let database = "apiVersion: example.com/v1\nkind: Database\nmetadata: {name: main}\n";
        site.write(&format!("{name}/all.yaml"), database)?;
    }
    let commit = site.fleet.repo.commit("two databases")?;
    let is_shown = |common: &str, special: &str| {
        let expected = [("main/common", common), ("main/special", special)];
        let shown = site.fleet.wait(&format!("{expected:?}"), |status| {
            expected.iter().all(|(name, health)| {
                let bundle = fleet::bundle(status, site.name(), name);
                bundle.is_some_and(|item| {
                    item["health"] == *health && item["sync"] == "Applied" && item["commit"] == commit.as_str()
                })
            })
        });
        shown.with_context(|| site.fleet.spoke_log(site.name())).map(drop)
    };
    let report = |status: &Json| {
        ["common", "special"]
            .iter()
            .try_for_each(|namespace| write_status(site, ("databases.example.com", "main", namespace), status))
    };
    is_shown("Progressing", "Progressing")?;
    report(&json!({"phase": "Adrift", "replicas": 2}))?;
    is_shown("Degraded", "Healthy")?;
    report(&json!({"phase": "Running", "replicas": 1}))?;
    is_shown("Healthy", "Progressing")?;
    // Without a check, health comes from the object's conditions, and this object has none.
    site.remove("checks.drover.yaml")?;
    report(&json!({"phase": "Adrift", "replicas": 2}))?;
    site.settle("without the fleet's check")
}
