//! Tests apply and deletion order, hook order and bundle dependencies against a real API server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tests_cluster::https_server;
use tests_cluster::site::{Site, config_map};
use tests_tools::audit::Entry;
use tests_tools::{Options, fleet};

/// The cases share one cluster and use separate bundles.
#[test]
#[ignore = "needs an API server"]
fn applies_in_order_and_deletes_in_reverse() -> Result<()> {
    let mut site = Site::joined(Options::full("order"))?;
    stages_are_applied_in_order(&site)?;
    deletes_in_reverse_and_waits_for_finalizer(&site)?;
    a_bundle_waits_for_another(&site)?;
    a_definition_must_be_established(&site)?;
    helm_hooks_run_once_per_version(&mut site)?;
    an_api_service_must_be_available(&site)
}

/// One object per stage, in reverse order. The webhook matches a resource that does not exist.
const STAGED: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: staged}
webhooks:
- name: staged.example.com
  sideEffects: None
  failurePolicy: Fail
  admissionReviewVersions: [v1]
  clientConfig: {service: {name: hook, namespace: staged}}
  rules: [{apiGroups: [nobody.example.com], apiVersions: [v1], resources: [nothings], operations: [CREATE]}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: third, annotations: {argocd.argoproj.io/sync-wave: "2"}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: second, annotations: {drover.dev/order: "1"}}
---
apiVersion: example.com/v1
kind: Widget
metadata: {name: widget}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hook}
spec:
  selector: {matchLabels: {app: hook}}
  template:
    metadata: {labels: {app: hook}}
    spec: {containers: [{name: run, image: "registry.example/run:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: hook}
spec: {selector: {app: hook, answers: "yes"}, ports: [{port: 443}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: first}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets, singular: widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object}}
---
apiVersion: v1
kind: Namespace
metadata: {name: staged}
"#;

/// The objects of [`STAGED`] in the expected apply order.
const APPLY_ORDER: [&str; 9] = [
    "namespaces staged",
    "customresourcedefinitions widgets.example.com",
    "configmaps first",
    "services hook",
    "deployments hook",
    "widgets widget",
    "configmaps second",
    "configmaps third",
    "validatingwebhookconfigurations staged",
];

/// The spoke's matching requests for bundle objects after `audit_offset` in the audit log, as `resource name`.
fn requests_since(site: &Site, audit_offset: usize, predicate: impl Fn(&Entry) -> bool) -> Result<Vec<String>> {
    let is_ours = |item: &&Entry| {
        let is_spoke_state = item.namespace == "drover-system" || item.resource == "events";
        item.user_agent.starts_with("drover-spoke/") && !is_spoke_state && !item.uri.contains("dryRun=All")
    };
    let audit = site.cluster.audit()?;
    let ours = audit.iter().skip(audit_offset).filter(is_ours).filter(|item| predicate(item));
    Ok(ours.map(|item| format!("{} {}", item.resource, item.name)).collect())
}

fn is_created(item: &Entry) -> bool {
    item.code == 201
}

fn is_deleted(item: &Entry) -> bool {
    item.verb == "delete" && item.code == 200
}

/// Prevents pod scheduling until `uncordon`.
fn cordon(site: &Site) -> Result<()> {
    site.kubectl(&["cordon", "node-1"]).map(drop)
}

fn uncordon(site: &Site) -> Result<()> {
    site.kubectl(&["uncordon", "node-1"]).map(drop)
}

fn stages_are_applied_in_order(site: &Site) -> Result<()> {
    let audit_offset = site.cluster.audit()?.len();
    cordon(site)?;
    site.bundle("staged", "  namespace: staged\n")?;
    site.write("staged/all.yaml", STAGED)?;
    let commit = site.fleet.repo.commit("an object of each stage")?;

    // Ordering by kind only waits until the Deployment exists. An explicit order number also waits for its health.
    fleet::wait_for("the Widget to be created", || Ok(requests_since(site, audit_offset, is_created)?.len() >= 6))?;
    site.wait_explained("main/staged", &["Deployment.apps staged/hook", "Unschedulable"])?;
    ensure!(
        requests_since(site, audit_offset, is_created)? == APPLY_ORDER[..6],
        "{:?}",
        requests_since(site, audit_offset, is_created)?
    );
    uncordon(site)?;

    // The webhook's Service has no endpoint yet.
    site.wait_explained("main/staged", &["is waiting for an endpoint of its webhook Service staged/hook"])?;
    ensure!(
        requests_since(site, audit_offset, is_created)? == APPLY_ORDER[..8],
        "{:?}",
        requests_since(site, audit_offset, is_created)?
    );
    site.kubectl(&["label", "pods", "-n", "staged", "-l", "app=hook", "answers=yes"])?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
    ensure!(
        requests_since(site, audit_offset, is_created)? == APPLY_ORDER,
        "{:?}",
        requests_since(site, audit_offset, is_created)?
    );
    Ok(())
}

/// The finalizer is on the object that is deleted first.
fn deletes_in_reverse_and_waits_for_finalizer(site: &Site) -> Result<()> {
    let finalizer = r#"{"metadata":{"finalizers":["example.com/waits"]}}"#;
    let webhook = "validatingwebhookconfiguration";
    site.kubectl(&["patch", webhook, "staged", "--type=merge", "-p", finalizer])?;
    let audit_offset = site.cluster.audit()?.len();
    site.remove("staged")?;
    site.fleet.repo.commit("remove the bundle")?;
    site.fleet.wait("the guard holds the deletion", |status| {
        fleet::bundle(status, site.name(), "main/staged").is_some_and(|item| item["hold"]["kind"] == "guard")
    })?;
    site.fleet.drover(&["rollout", "approve", "main/staged", "--deletions", "--reason", "meant"])?;
    site.wait_explained("main/staged", &["is waiting for finalizer example.com/waits"])?;

    // Another bundle is applied in the meantime, but nothing more of this one is deleted.
    site.bundle("beside", "  namespace: beside\n")?;
    site.write("beside/all.yaml", &config_map("beside", "1"))?;
    site.fleet.repo.commit("another bundle")?;
    site.wait_object("the other bundle is applied", ("configmap", "beside", "beside"), |found| found.is_some())?;
    site.wait_sync("main/beside", "Applied")?;
    let deleted = requests_since(site, audit_offset, is_deleted)?;
    ensure!(deleted == APPLY_ORDER[8..], "{deleted:?}");
    let live = site.object(webhook, "staged", "")?;
    ensure!(live["metadata"]["finalizers"][0] == "example.com/waits", "{live}");

    site.kubectl(&["patch", webhook, "staged", "--type=merge", "-p", r#"{"metadata":{"finalizers":null}}"#])?;
    site.fleet.wait("the bundle is removed", |status| fleet::bundle(status, site.name(), "main/staged").is_none())?;
    let deleted = requests_since(site, audit_offset, is_deleted)?;
    ensure!(deleted.iter().rev().eq(APPLY_ORDER.iter()), "{deleted:?}");
    let written = requests_since(site, audit_offset, |item| item.verb == "patch" && item.namespace != "beside")?;
    ensure!(written.is_empty(), "{written:?}");
    Ok(())
}

/// Three bundles that depend on `base`, one per `until` value.
fn dependants(site: &Site, value: &str) -> Result<()> {
    for until in ["installed", "healthy", "current"] {
        let spec = format!("  namespace: {until}\n  dependsOn: [{{bundle: base, until: {until}}}]\n");
        site.bundle(until, &spec)?;
        site.write(&format!("{until}/all.yaml"), &config_map("config", value))?;
    }
    Ok(())
}

fn base(site: &Site, version: u32) -> Result<()> {
    let deployment = format!(
        r#"
apiVersion: apps/v1
kind: Deployment
metadata: {{name: base}}
spec:
  selector: {{matchLabels: {{app: base}}}}
  template:
    metadata: {{labels: {{app: base}}}}
    spec: {{containers: [{{name: run, image: "registry.example/run:{version}"}}]}}
"#
    );
    site.bundle("base", "  namespace: base\n")?;
    site.write("base/all.yaml", &deployment)
}

/// The live values of the dependants `installed`, `healthy` and `current`.
fn values(site: &Site) -> Result<[Option<String>; 3]> {
    let value = |namespace| -> Result<Option<String>> {
        let found = site.get("configmap", "config", namespace)?;
        Ok(found.and_then(|item| item["data"]["key"].as_str().map(str::to_owned)))
    };
    Ok([value("installed")?, value("healthy")?, value("current")?])
}

fn ensure_values(site: &Site, expected: [&str; 3]) -> Result<()> {
    let values = values(site)?;
    ensure!(values.iter().map(|one| one.as_deref().unwrap_or("")).eq(expected), "{values:?}");
    Ok(())
}

fn a_bundle_waits_for_another(site: &Site) -> Result<()> {
    let waits = |until: &str| {
        site.wait_explained(&format!("main/{until}"), &["(dependency)", "for bundle main/base"]).map(drop)
    };
    cordon(site)?;
    base(site, 1)?;
    dependants(site, "1")?;
    let commit = site.fleet.repo.commit("base is not Healthy yet")?;
    ["installed", "healthy", "current"].into_iter().try_for_each(waits)?;
    let hold = &site.wait_sync("main/healthy", "Pending")?["hold"];
    ensure!(hold["kind"] == "dependency" && hold["bundle"] == "main/base", "{hold}");
    ensure_values(site, ["", "", ""])?;
    uncordon(site)?;
    site.fleet.wait_settled(&commit)?;
    ensure_values(site, ["1", "1", "1"])?;

    // No dependant is updated beside a dependency that does not work.
    cordon(site)?;
    base(site, 2)?;
    site.fleet.repo.commit("make base unhealthy")?;
    site.fleet.wait("base is Progressing", |status| {
        fleet::bundle(status, site.name(), "main/base").is_some_and(|item| item["health"] == "Progressing")
    })?;
    dependants(site, "2")?;
    let commit = site.fleet.repo.commit("update all dependants")?;
    ["installed", "healthy", "current"].into_iter().try_for_each(waits)?;
    ensure_values(site, ["1", "1", "1"])?;
    uncordon(site)?;
    site.fleet.wait_settled(&commit)?;

    // `base` is Healthy but not at the latest commit.
    site.spoke(&["suspend", "base", "--for", "10m", "--reason", "a test"])?;
    base(site, 3)?;
    let held = site.fleet.repo.commit("update the suspended base")?;
    site.fleet.wait("the hub has that commit", |status| status["sources"][0]["commit"] == *held)?;
    dependants(site, "3")?;
    let commit = site.fleet.repo.commit("update its dependants")?;
    waits("current")?;
    site.wait_object("the `healthy` dependant is updated", ("configmap", "config", "healthy"), |item| {
        item.unwrap()["data"]["key"] == "3"
    })?;
    ensure!(values(site)?[2].as_deref() == Some("2"), "{:?}", values(site)?);
    site.spoke(&["resume", "base"])?;
    site.fleet.wait_settled(&commit)?;
    ensure_values(site, ["3", "3", "3"])
}

/// Another CRD uses the same short name, so the API server does not establish this one.
fn a_definition_must_be_established(site: &Site) -> Result<()> {
    let definition = |kind: &str| {
        let named = super::spoke_crash::DEFINITION.replace("singular: widget", "shortNames: [gg]");
        named.replace("Widget", kind).replace("widget", &kind.to_lowercase())
    };
    site.cluster.kubectl_text(["create", "-f", "-"], &definition("Gizmo"))?;
    site.kubectl(&["wait", "--for=condition=Established", "crd/gizmos.example.com"])?;
    let audit_offset = site.cluster.audit()?.len();
    site.bundle("defined", "  namespace: default\n")?;
    let gadget = "apiVersion: example.com/v1\nkind: Gadget\nmetadata: {name: one}\n";
    site.write("defined/all.yaml", &(definition("Gadget") + &config_map("after", "1") + gadget))?;
    let commit = site.fleet.repo.commit("a definition whose short name is taken")?;
    site.wait_explained("main/defined", &["gadgets.example.com", "is already in use"])?;
    let expected = ["customresourcedefinitions gadgets.example.com", "configmaps after", "gadgets one"];
    ensure!(
        requests_since(site, audit_offset, is_created)? == expected[..1],
        "{:?}",
        requests_since(site, audit_offset, is_created)?
    );
    site.kubectl(&["delete", "crd", "gizmos.example.com"])?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
    ensure!(
        requests_since(site, audit_offset, is_created)? == expected,
        "{:?}",
        requests_since(site, audit_offset, is_created)?
    );
    Ok(())
}

/// Helm hooks whose names sort differently from their run order, and a workload that needs a per-version node label.
fn hooked(version: u32) -> String {
    let pod = "containers: [{name: run, image: registry.example/run}]";
    let job = |(name, when, weight, delete_policy)| {
        format!(
            "apiVersion: batch/v1
kind: Job
metadata:
  name: {name}
  annotations:
    helm.sh/hook: {when}-install,{when}-upgrade
    helm.sh/hook-weight: '{weight}'
    helm.sh/hook-delete-policy: {delete_policy}
spec: {{template: {{spec: {{restartPolicy: Never, {pod}}}}}}}
---
"
        )
    };
    let hooks = [
        ("announce", "post", 0, "hook-succeeded"),
        ("migrate", "pre", 5, "before-hook-creation"),
        ("save", "pre", -5, "hook-succeeded"),
    ];
    hooks.map(job).concat()
        + &format!(
            "apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template: {{metadata: {{labels: {{app: web}}}}, spec: {{nodeSelector: {{runs-{version}: web}}, {pod}}}}}
"
        )
}

fn helm_hooks_run_once_per_version(site: &mut Site) -> Result<()> {
    let expected = ["jobs save", "jobs migrate", "deployments web", "jobs announce"];
    let is_written = |item: &Entry| item.verb == "patch" && item.code < 300 && item.namespace == "hooked";
    site.bundle("hooked", "  namespace: hooked\n")?;
    for version in [1, 2] {
        let audit_offset = site.cluster.audit()?.len();
        site.write("hooked/all.yaml", &hooked(version))?;
        let commit = site.fleet.repo.commit("hooks around a workload")?;
        fleet::wait_for("the workload to be applied", || {
            Ok(requests_since(site, audit_offset, is_written)?.len() >= 3)
        })?;
        site.wait_explained("main/hooked", &["Deployment.apps hooked/web"])?;
        ensure!(
            requests_since(site, audit_offset, is_written)? == expected[..3],
            "{:?}",
            requests_since(site, audit_offset, is_written)?
        );
        site.kubectl(&["label", "node", "node-1", &format!("runs-{version}=web")])?;
        site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
        let jobs = ["get", "jobs", "-n", "hooked", "-o", "name"];
        fleet::wait_for("hooks with a delete policy to be deleted", || {
            Ok(site.kubectl(&jobs)?.trim() == "job.batch/migrate")
        })?;

        // The spoke must remember that the deleted hooks have run.
        site.kill_spoke()?;
        site.start_spoke()?;
        // Query the spoke directly: the hub may still show the previous process's report.
        fleet::wait_for("the restarted spoke to report Applied and Healthy", || {
            let output_text = String::from_utf8(site.spoke(&["status"])?.stdout)?;
            Ok(output_text
                .lines()
                .any(|line| line.split_whitespace().take(3).eq(["main/hooked", "Applied", "Healthy"])))
        })?;
        ensure!(
            requests_since(site, audit_offset, is_written)? == expected,
            "{:?}",
            requests_since(site, audit_offset, is_written)?
        );
    }
    Ok(())
}

/// The API server itself probes the aggregated server, which serves one group with no kinds.
fn an_api_service_must_be_available(site: &Site) -> Result<()> {
    let is_ready = Arc::<AtomicBool>::default();
    let ready = is_ready.clone();
    let port = https_server::serve(&site.cluster, move |_| {
        let group = "more.example.com/v1";
        let kinds = json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group, "resources": []});
        (if ready.load(Ordering::Relaxed) { 200 } else { 503 }, kinds)
    })?;
    let manifests = format!(
        r#"
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {{name: after}}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {{name: v1.more.example.com}}
spec:
  group: more.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {{name: more, namespace: aggregated, port: {port}}}
---
apiVersion: v1
kind: Service
metadata: {{name: more}}
spec: {{type: ExternalName, externalName: 127.0.0.1}}
"#
    );
    site.bundle("aggregated", "  namespace: aggregated\n")?;
    site.write("aggregated/all.yaml", &manifests)?;
    let commit = site.fleet.repo.commit("add an aggregated API server")?;
    site.wait_explained("main/aggregated", &["APIService.apiregistration.k8s.io v1.more.example.com", "503"])?;
    ensure!(site.get("lease", "after", "aggregated")?.is_none(), "the next stage did not wait for the APIService");
    is_ready.store(true, Ordering::Relaxed);
    // The API server's probes back off, but a change to the Service triggers one immediately.
    site.kubectl(&["annotate", "service", "more", "-n", "aggregated", "example.com/changed=yes"])?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
    site.object("lease", "after", "aggregated").map(drop)
}
