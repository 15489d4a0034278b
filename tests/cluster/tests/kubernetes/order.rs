//! In which order a real API server gets what a bundle wants, and loses it again; and what waits for
//! another bundle.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tests_cluster::callee;
use tests_cluster::site::{Site, config_map};
use tests_tools::audit::Entry;
use tests_tools::{Options, fleet};

/// One cluster serves all: each case has bundles of its own.
#[test]
fn what_comes_first_is_there_before_the_rest_and_goes_after_it() -> Result<()> {
    let mut site = Site::joined(Options::full("order"))?;
    stages_come_in_order(&site)?;
    they_go_in_reverse_and_a_finalizer_is_waited_for(&site)?;
    a_bundle_waits_for_another(&site)?;
    a_definition_must_be_established(&site)?;
    helm_s_hooks_run_around_each_content_once(&mut site)?;
    an_api_service_must_be_available(&site)
}

/// One object of each stage, the last ones first. What Kubernetes would ask the webhook about does not exist.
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

/// The objects of [`STAGED`] as they must come.
const COMING: [&str; 9] = [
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

/// What the spoke did to objects of bundles since a mark, each as resource and name.
fn done(site: &Site, mark: usize, is_it: impl Fn(&Entry) -> bool) -> Result<Vec<String>> {
    let is_ours = |one: &&Entry| {
        let is_kept_for_itself = one.namespace == "drover-system" || one.resource == "events";
        one.user_agent.starts_with("drover-spoke/") && !is_kept_for_itself && !one.uri.contains("dryRun=All")
    };
    let audit = site.cluster.audit()?;
    let ours = audit.iter().skip(mark).filter(is_ours).filter(|one| is_it(one));
    Ok(ours.map(|one| format!("{} {}", one.resource, one.name)).collect())
}

fn is_made(one: &Entry) -> bool {
    one.code == 201
}

fn is_deleted(one: &Entry) -> bool {
    one.verb == "delete" && one.code == 200
}

/// Pods are taken by no node until `uncordon`.
fn cordon(site: &Site) -> Result<()> {
    site.kubectl(&["cordon", "node-1"]).map(drop)
}

fn uncordon(site: &Site) -> Result<()> {
    site.kubectl(&["uncordon", "node-1"]).map(drop)
}

fn stages_come_in_order(site: &Site) -> Result<()> {
    let mark = site.cluster.audit()?.len();
    cordon(site)?;
    site.bundle("staged", "  namespace: staged\n")?;
    site.write("staged/all.yaml", STAGED)?;
    let commit = site.fleet.repo.commit("an object of each stage")?;

    // Its kind alone lets the Widget come as soon as the Deployment is there. A number asks for its health.
    fleet::wait_for("the Widget to come", || Ok(done(site, mark, is_made)?.len() >= 6))?;
    site.wait_explained("main/staged", &["Deployment.apps staged/hook", "0 of 1 replicas"])?;
    ensure!(done(site, mark, is_made)? == COMING[..6], "{:?}", done(site, mark, is_made)?);
    uncordon(site)?;

    // Nobody answers for the webhook yet: the Service has no pod.
    site.wait_explained("main/staged", &["waits for an endpoint of Service staged/hook"])?;
    ensure!(done(site, mark, is_made)? == COMING[..8], "{:?}", done(site, mark, is_made)?);
    site.kubectl(&["label", "pods", "-n", "staged", "-l", "app=hook", "answers=yes"])?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
    ensure!(done(site, mark, is_made)? == COMING, "{:?}", done(site, mark, is_made)?);
    Ok(())
}

/// The finalizer is on what goes first.
fn they_go_in_reverse_and_a_finalizer_is_waited_for(site: &Site) -> Result<()> {
    let finalizer = r#"{"metadata":{"finalizers":["example.com/waits"]}}"#;
    let webhook = "validatingwebhookconfiguration";
    site.kubectl(&["patch", webhook, "staged", "--type=merge", "-p", finalizer])?;
    let mark = site.cluster.audit()?.len();
    site.remove("staged")?;
    site.fleet.repo.commit("nothing of it")?;
    site.fleet.wait("the guard asks", |status| {
        fleet::bundle(status, site.name(), "main/staged").is_some_and(|one| one["hold"]["kind"] == "guard")
    })?;
    site.fleet.drover(&["rollout", "approve", "main/staged", "--deletions", "--reason", "meant"])?;
    site.wait_explained("main/staged", &["waits for finalizer example.com/waits"])?;

    // Another bundle comes meanwhile; of this one nothing else goes.
    site.bundle("beside", "  namespace: beside\n")?;
    site.write("beside/all.yaml", &config_map("beside", "1"))?;
    site.fleet.repo.commit("another bundle")?;
    site.wait_object("it is there", ("configmap", "beside", "beside"), |found| found.is_some())?;
    site.wait_sync("main/beside", "Applied")?;
    let gone = done(site, mark, is_deleted)?;
    ensure!(gone == COMING[8..], "{gone:?}");
    let live = site.object(webhook, "staged", "")?;
    ensure!(live["metadata"]["finalizers"][0] == "example.com/waits", "{live}");

    site.kubectl(&["patch", webhook, "staged", "--type=merge", "-p", r#"{"metadata":{"finalizers":null}}"#])?;
    site.fleet.wait("all of it is gone", |status| fleet::bundle(status, site.name(), "main/staged").is_none())?;
    let gone = done(site, mark, is_deleted)?;
    ensure!(gone.iter().rev().eq(COMING.iter()), "{gone:?}");
    let written = done(site, mark, |one| one.verb == "patch" && one.namespace != "beside")?;
    ensure!(written.is_empty(), "{written:?}");
    Ok(())
}

/// Three bundles that wait for `base`, one for each word.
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

/// What the dependants have: `installed`, `healthy`, `current`.
fn values(site: &Site) -> Result<[Option<String>; 3]> {
    let value = |namespace| -> Result<Option<String>> {
        let found = site.get("configmap", "config", namespace)?;
        Ok(found.and_then(|one| one["data"]["key"].as_str().map(str::to_owned)))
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
        let words = format!("waits for bundle main/base ({until})");
        site.wait_explained(&format!("main/{until}"), &[&words]).map(drop)
    };
    cordon(site)?;
    base(site, 1)?;
    dependants(site, "1")?;
    let commit = site.fleet.repo.commit("base is not Healthy yet")?;
    ["installed", "healthy", "current"].into_iter().try_for_each(waits)?;
    let hold = &site.wait_sync("main/healthy", "Waiting")?["hold"];
    ensure!(hold["kind"] == "dependency" && hold["bundle"] == "main/base", "{hold}");
    ensure_values(site, ["", "", ""])?;
    uncordon(site)?;
    site.fleet.wait_settled(&commit)?;
    ensure_values(site, ["1", "1", "1"])?;

    // Healthy once is enough for `installed`.
    cordon(site)?;
    base(site, 2)?;
    site.fleet.repo.commit("base is Healthy no more")?;
    site.fleet.wait("base is on its way", |status| {
        fleet::bundle(status, site.name(), "main/base").is_some_and(|one| one["health"] == "Progressing")
    })?;
    dependants(site, "2")?;
    let commit = site.fleet.repo.commit("and all have something new")?;
    ["healthy", "current"].into_iter().try_for_each(waits)?;
    site.wait_sync("main/installed", "Applied")?;
    site.wait_object("the first goes on", ("configmap", "config", "installed"), |one| {
        one.unwrap()["data"]["key"] == "2"
    })?;
    ensure_values(site, ["2", "1", "1"])?;
    uncordon(site)?;
    site.fleet.wait_settled(&commit)?;

    // What runs is Healthy, and it is not what Git has.
    site.spoke(&["suspend", "base", "--for", "10m", "--reason", "a test"])?;
    base(site, 3)?;
    dependants(site, "3")?;
    let commit = site.fleet.repo.commit("base keeps what it has")?;
    waits("current")?;
    site.wait_object("the others go on", ("configmap", "config", "healthy"), |one| one.unwrap()["data"]["key"] == "3")?;
    ensure!(values(site)?[2].as_deref() == Some("2"), "{:?}", values(site)?);
    site.spoke(&["resume", "base"])?;
    site.fleet.wait_settled(&commit)?;
    ensure_values(site, ["3", "3", "3"])
}

/// Another definition has its short name, so that the API server does not establish it.
fn a_definition_must_be_established(site: &Site) -> Result<()> {
    let definition = |kind: &str| {
        let named = super::killed::DEFINITION.replace("singular: widget", "shortNames: [gg]");
        named.replace("Widget", kind).replace("widget", &kind.to_lowercase())
    };
    site.cluster.kubectl_text(["create", "-f", "-"], &definition("Gizmo"))?;
    site.kubectl(&["wait", "--for=condition=Established", "crd/gizmos.example.com"])?;
    let mark = site.cluster.audit()?.len();
    site.bundle("defined", "  namespace: default\n")?;
    let gadget = "apiVersion: example.com/v1\nkind: Gadget\nmetadata: {name: one}\n";
    site.write("defined/all.yaml", &(definition("Gadget") + &config_map("after", "1") + gadget))?;
    let commit = site.fleet.repo.commit("a definition whose short name is taken")?;
    site.wait_explained("main/defined", &["gadgets.example.com", "is already in use"])?;
    let coming = ["customresourcedefinitions gadgets.example.com", "configmaps after", "gadgets one"];
    ensure!(done(site, mark, is_made)? == coming[..1], "{:?}", done(site, mark, is_made)?);
    site.kubectl(&["delete", "crd", "gizmos.example.com"])?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
    ensure!(done(site, mark, is_made)? == coming, "{:?}", done(site, mark, is_made)?);
    Ok(())
}

/// Hooks as charts have them, with names that would sort otherwise, around a workload that waits for a node of its version.
fn hooked(version: u32) -> String {
    let pod = "containers: [{name: run, image: registry.example/run}]";
    let job = |(name, when, weight, goes)| {
        format!(
            "apiVersion: batch/v1
kind: Job
metadata:
  name: {name}
  annotations:
    helm.sh/hook: {when}-install,{when}-upgrade
    helm.sh/hook-weight: '{weight}'
    helm.sh/hook-delete-policy: {goes}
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

fn helm_s_hooks_run_around_each_content_once(site: &mut Site) -> Result<()> {
    let coming = ["jobs save", "jobs migrate", "deployments web", "jobs announce"];
    let is_written = |one: &Entry| one.verb == "patch" && one.code < 300 && one.namespace == "hooked";
    site.bundle("hooked", "  namespace: hooked\n")?;
    for version in [1, 2] {
        let mark = site.cluster.audit()?.len();
        site.write("hooked/all.yaml", &hooked(version))?;
        let commit = site.fleet.repo.commit("hooks around a workload")?;
        fleet::wait_for("the workload to come", || Ok(done(site, mark, is_written)?.len() >= 3))?;
        site.wait_explained("main/hooked", &["Deployment.apps hooked/web"])?;
        ensure!(done(site, mark, is_written)? == coming[..3], "{:?}", done(site, mark, is_written)?);
        site.kubectl(&["label", "node", "node-1", &format!("runs-{version}=web")])?;
        site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
        let jobs = ["get", "jobs", "-n", "hooked", "-o", "name"];
        fleet::wait_for("hooks to go that ask to", || Ok(site.kubectl(&jobs)?.trim() == "job.batch/migrate"))?;

        // That those ran is known without them.
        site.kill_spoke()?;
        site.start_spoke()?;
        // By its own account: the hub may still show what the process before it said.
        fleet::wait_for("the new process to be done with it", || {
            let said = String::from_utf8(site.spoke(&["status"])?.stdout)?;
            Ok(said.lines().any(|line| line.split_whitespace().take(3).eq(["main/hooked", "Applied", "Healthy"])))
        })?;
        ensure!(done(site, mark, is_written)? == coming, "{:?}", done(site, mark, is_written)?);
    }
    Ok(())
}

/// The API server itself finds out whether the other one answers, which has one more group and no kinds.
fn an_api_service_must_be_available(site: &Site) -> Result<()> {
    let is_ready = Arc::<AtomicBool>::default();
    let ready = is_ready.clone();
    let port = callee::serve(&site.cluster, move |_| {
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
    let commit = site.fleet.repo.commit("a server of one more group")?;
    site.wait_explained("main/aggregated", &["APIService.apiregistration.k8s.io v1.more.example.com", "503"])?;
    ensure!(site.get("lease", "after", "aggregated")?.is_none(), "it did not wait");
    is_ready.store(true, Ordering::Relaxed);
    // It asks ever more slowly, and at once when the Service changes.
    site.kubectl(&["annotate", "service", "more", "-n", "aggregated", "example.com/changed=yes"])?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log(site.name()))?;
    site.object("lease", "after", "aggregated").map(drop)
}
