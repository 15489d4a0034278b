//! Tests releases whose Pods never start, with real controllers and a real scheduler.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::Site;
use tests_tools::{Options, fleet};

const NO_SUCH_NODE: &str = "nodeSelector: {pool: misspelt}, ";

fn workload(kind: &str, name: &str, spec: &str, pod: &str, tag: u32) -> String {
    format!(
        r#"
apiVersion: apps/v1
kind: {kind}
metadata: {{name: {name}}}
spec:
  {spec}
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{{pod}containers: [{{name: main, image: "registry.example.com/{name}:{tag}"}}]}}
---
"#
    )
}

/// The cases share one cluster and use separate bundles and namespaces.
#[test]
#[ignore = "needs an API server"]
fn stuck_pods_are_explained_and_replaced() -> Result<()> {
    let site = Site::joined(Options::full("stuck"))?;
    reverted_stateful_set_names_its_stuck_pod_and_replaces_it_on_request(&site)?;
    stuck_hook_names_its_cause_and_is_replaced_by_the_fix(&site)?;
    missing_service_account_stays_the_cause_after_the_progress_deadline(&site)
}

fn reverted_stateful_set_names_its_stuck_pod_and_replaces_it_on_request(site: &Site) -> Result<()> {
    let release = |pod, tag| {
        site.write("app/app.yaml", &workload("StatefulSet", "store", "replicas: 2\n  serviceName: store", pod, tag))
    };
    let attempt = || {
        release(NO_SUCH_NODE, 2)?;
        site.fleet.repo.commit("a release that cannot be scheduled")?;
        site.wait_explained("app", &["Unschedulable: 0/1 nodes are available", "Pod store-1"])?;
        release("", 1)
    };
    let uid = |pod| site.object("pod", pod, "shop").map(|pod| pod["metadata"]["uid"].clone());
    site.bundle("app", "  namespace: shop\n")?;
    release("", 1)?;
    site.settle("a good release")?;
    let working = uid("store-0")?;

    attempt()?;
    let stuck = uid("store-1")?;
    site.fleet.repo.commit("revert")?;
    site.wait_explained("app", &["Pod store-1 is stuck on an abandoned revision; delete it, or set replaceStuckPods"])?;
    let explained: Json = serde_json::from_str(&site.fleet.drover(&["explain", site.name(), "app", "-o", "json"])?)?;
    let bundle = &explained["bundles"][0];
    ensure!(bundle["health"] == "Degraded" && bundle["problems"][0]["reason"] == "StuckPod", "{bundle:#}");
    ensure!(uid("store-1")? == stuck, "the Pod was deleted without replaceStuckPods");

    site.bundle("app", "  namespace: shop\n  replaceStuckPods: true\n")?;
    site.settle("opt in")?;
    attempt()?;
    site.settle("revert to a release that has the setting")?;
    ensure!(uid("store-0")? == working, "a ready Pod was replaced");
    fleet::wait_for("the Event", || Ok(site.kubectl(&["get", "events", "-n", "shop"])?.contains("StuckPodDeleted")))
}

fn stuck_hook_names_its_cause_and_is_replaced_by_the_fix(site: &Site) -> Result<()> {
    let release = |pod: &str, tag| {
        let hook = format!(
            "apiVersion: batch/v1\nkind: Job\nmetadata: {{name: migrate, annotations: {{argocd.argoproj.io/hook: PreSync}}}}\n\
             spec: {{template: {{spec: {{{pod}restartPolicy: Never, \
             containers: [{{name: main, image: \"registry.example.com/till:{tag}\"}}]}}}}}}\n---"
        );
        site.write("hook/app.yaml", &(hook + &workload("Deployment", "till", "", "", tag)))
    };
    let image = |kind, name| {
        site.object(kind, name, "hook").map(|found| found["spec"]["template"]["spec"]["containers"][0]["image"].clone())
    };
    site.bundle("hook", "  namespace: hook\n")?;
    release("", 1)?;
    site.settle("a good release")?;
    release(NO_SUCH_NODE, 2)?;
    site.fleet.repo.commit("a hook that cannot be scheduled")?;
    site.wait_explained("hook", &["Pod migrate-", "Unschedulable", "didn't match Pod's node affinity/selector"])?;
    ensure!(image("deployment", "till")? == "registry.example.com/till:1");

    release("", 3)?;
    site.settle("the fix")?;
    let fixed = json!("registry.example.com/till:3");
    ensure!([image("deployment", "till")?, image("job", "migrate")?] == [fixed.clone(), fixed]);
    ensure!(site.object("job", "migrate", "hook")?["status"]["succeeded"] == 1);
    let pending = ["get", "pods", "-n", "hook", "--field-selector=status.phase=Pending", "-o", "name"];
    fleet::wait_for("no Pod to be pending", || Ok(site.kubectl(&pending)?.trim().is_empty()))
}

fn missing_service_account_stays_the_cause_after_the_progress_deadline(site: &Site) -> Result<()> {
    site.bundle("account", "  namespace: account\n")?;
    let pod = "serviceAccountName: nobody, ";
    site.write("account/app.yaml", &workload("Deployment", "till", "progressDeadlineSeconds: 2", pod, 1))?;
    site.fleet.repo.commit("a missing service account")?;
    let args = ["get", "deployments", "-n", "account", "-o", "yaml"];
    fleet::wait_for("the deadline", || Ok(site.kubectl(&args)?.contains("ProgressDeadlineExceeded")))?;
    site.wait_explained("account", &["Degraded", "serviceaccount \"nobody\" not found"]).map(drop)
}
