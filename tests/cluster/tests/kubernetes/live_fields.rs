//! Tests live fields on a real API server.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::Site;
use tests_tools::Options;
use tests_tools::fleet::wait_for_value;

const OBJECTS: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: certificates.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Certificate, plural: certificates}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: example.com/v1
kind: Certificate
metadata: {name: web}
spec: {challenge: '${token}'}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {key: one}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {argocd.argoproj.io/hook: PreSync}}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: 'registry.example.com/web:1'}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: 'registry.example.com/web:1', envFrom: [{configMapRef: {name: web}}]}]}
";

const VARIABLES: &str =
    "apiVersion: drover.dev/v1alpha1\nkind: VariableSet\nmetadata: {name: site}\nspec: {fromSecret: [token]}\n";
const SPEC: &str = "  namespace: shop\n  restartOnChange: all\n  variables: {token: {}}\n";
const REPORT: &str = "  report:
  - {name: expires, target: {kind: Certificate}, value: object.status.notAfter}
  - {name: ready, target: {kind: Deployment}, value: object.status.readyReplicas}
  - {name: keys, target: {kind: ConfigMap}, value: size(object.data)}
  - {name: token, target: {kind: Certificate}, value: object.spec.challenge}
  - {name: copy, target: {kind: Certificate}, value: object.status.order}
";

/// Waits for these values or reasons, with `?` after a stale one.
fn expect(site: &Site, expected: &str) -> Result<Json> {
    let text = |field: &Json| {
        let shown = field["value"].as_str().or(field["reason"].as_str()).unwrap_or_default();
        format!("{shown}{}", if field["stale"] == true { "?" } else { "" })
    };
    let read = || {
        let output = site.fleet.drover(&["get", "fields", "-o", "json"])?;
        ensure!(!output.contains("hunter2"), "{output}");
        Ok(serde_json::from_str::<Json>(&output)?["fields"].take())
    };
    wait_for_value(expected, read, |all| all.as_array().into_iter().flatten().map(text).eq(expected.split(' ')))
}

#[test]
#[ignore = "needs an API server"]
fn fields_follow_live_objects_and_change_nothing() -> Result<()> {
    let mut site = Site::joined(Options::full("fields"))?;
    site.kubectl(&[
        "-n",
        "drover-system",
        "create",
        "secret",
        "generic",
        "drover-variables",
        "--from-literal=token=hunter2",
    ])?;
    site.write("site.drover.yaml", VARIABLES)?;
    site.bundle("web", SPEC)?;
    site.write("web/objects.yaml", OBJECTS)?;
    site.settle("a bundle")?;
    let deployed = || {
        let uids = site.kubectl(&["-n", "shop", "get", "pods,jobs", "-o", "jsonpath={.items[*].metadata.uid}"])?;
        anyhow::Ok((uids, site.fleet.cluster("fields")?["generation"].as_u64()))
    };
    let before = deployed()?;
    site.bundle("web", &format!("{SPEC}{REPORT}"))?;
    site.settle("report fields")?;
    let fields = expect(&site, "Expression 1 1 Secret Expression")?;
    ensure!(fields[0]["error"] == "`value`: field \"status\" does not exist", "{fields}");
    ensure!(before.1.is_some() && deployed()? == before, "adding `report` changed the cluster");

    let patch = |kind, patch: Json| {
        site.kubectl(&[
            "-n",
            "shop",
            "patch",
            kind,
            "web",
            "--type=merge",
            "--field-manager=issuer",
            "-p",
            &patch.to_string(),
        ])
    };
    patch("certificate", json!({"status": {"notAfter": "2027-01-20T08:00:00Z", "order": "acme/hunter2"}}))?;
    patch("configmap", json!({"data": {"other": "two"}}))?;
    let fields = expect(&site, "2027-01-20T08:00:00Z 1 2 Secret Secret")?;

    site.kill_spoke()?;
    expect(&site, "2027-01-20T08:00:00Z? 1? 2? Secret? Secret?")?;
    site.kubectl(&["-n", "shop", "delete", "certificate", "web"])?;
    site.start_spoke()?;
    let restarted = expect(&site, "Expression 1 2 Secret Expression")?;
    ensure!(restarted[0]["changed"].as_str() > fields[0]["changed"].as_str(), "{restarted}");
    Ok(())
}
