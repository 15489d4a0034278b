//! Hands a cluster over from other tools with the commands that `drover compare` prints, and goes back to Helm.
//!
//! The tools' objects and field managers are written as their controllers write them. Helm is the real one.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::Site;
use tests_tools::{Options, Program, fleet, process, tools};

use crate::observe::{crd, deployment, object, send, wait_observing};

const FLUX: &str = "kustomize.toolkit.fluxcd.io";

fn comparison(site: &Site) -> Result<Json> {
    let mut command = site.fleet.command("drover");
    command.args(["compare", site.name(), "-o", "json"]).env("DROVER_CONTEXT", site.fleet.context());
    Ok(serde_json::from_slice::<Json>(&process::output(command)?.stdout)?["clusters"][0].take())
}

/// Runs the commands of the next stage in a shell, and returns their subjects.
fn run_stage(site: &Site, stage: &str) -> Result<Vec<String>> {
    let found = comparison(site)?;
    ensure!(found["equal"] == true && found["hand_over"]["stage"] == stage, "{found:#}");
    let run = |step: &Json| {
        let mut shell = Command::new("sh");
        shell.args(["-c", step["command"].as_str().context("no command")?]);
        shell.env("PATH", tools::path_with(&[Program::Kubectl])?).env("KUBECONFIG", site.cluster.kubeconfig());
        shell.env("HOME", site.fleet.dir());
        fleet::run(shell).map(|_| step["text"].as_str().unwrap_or_default().to_owned())
    };
    found["hand_over"]["steps"].as_array().into_iter().flatten().map(run).collect()
}

fn restart(site: &mut Site, arguments: &[&str]) -> Result<()> {
    site.kill_spoke()?;
    site.fleet.spoke_args(arguments);
    site.start_spoke()
}

fn marked(mut object: Json, prefix: &str, owner: &str) -> Json {
    object["metadata"]["labels"] = json!({format!("{prefix}/name"): owner, format!("{prefix}/namespace"): "default"});
    object
}

fn map(name: &str) -> Json {
    object("v1", "ConfigMap", name, json!({"data": {"a": "1"}}))
}

fn job() -> Json {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "app", "image": "app:1"}]});
    object("batch/v1", "Job", "once", json!({"spec": {"suspend": true, "template": {"spec": pod}}}))
}

fn deploy_with_old_tools(site: &Site) -> Result<()> {
    let kinds = [(FLUX, "Kustomization"), ("fluxcd.controlplane.io", "ResourceSet"), ("argoproj.io", "Application")];
    send(site, "create", "test", &kinds.map(|(group, kind)| crd(group, kind)))?;
    site.kubectl(&["wait", "--for=condition=Established", "crd", "--all"])?;
    let unit = |api_version: &str, kind: &str, name: &str| {
        object(api_version, kind, name, json!({"spec": {}, "status": {"inventory": {"entries": []}}}))
    };
    let kustomization = |name: &str| marked(unit(&format!("{FLUX}/v1"), "Kustomization", name), FLUX, "root");
    let set = marked(unit("fluxcd.controlplane.io/v1", "ResourceSet", "generated"), FLUX, "apps");
    let mut flux_job = job();
    flux_job["spec"]["template"]["metadata"] = json!({});
    let workloads = [deployment("web", &["A", "B"]), flux_job].map(|workload| marked(workload, FLUX, "apps"));
    let units = [kustomization("apps"), kustomization("root"), set];
    send(site, "apply --server-side", "kustomize-controller", &[&units[..], &workloads].concat())?;
    send(
        site,
        "apply --server-side",
        "flux-operator",
        &[marked(map("set"), "resourceset.fluxcd.controlplane.io", "generated")],
    )?;
    let application = json!({"metadata": {"finalizers": ["resources-finalizer.argocd.argoproj.io"]},
        "spec": {"destination": {"name": "in-cluster"}}, "status": {"resources": []}});
    let mut labelled = map("argo");
    labelled["metadata"]["labels"] = json!({"argocd.argoproj.io/instance": "shop"});
    send(
        site,
        "create",
        "argocd-controller",
        &[object("argoproj.io/v1alpha1", "Application", "shop", application), labelled],
    )
}

#[test]
#[ignore = "needs an API server and kubectl"]
fn the_printed_commands_release_the_cluster_and_equal_means_no_restart() -> Result<()> {
    let mut site = Site::start(Options::bare("handed"))?;
    site.kubectl(&["create", "namespace", "drover-system"])?;
    deploy_with_old_tools(&site)?;
    site.bundle("web", "  namespace: default\n  adopt: always\n")?;
    for (index, manifest) in [deployment("web", &["A", "B"]), job(), map("set"), map("argo")].iter().enumerate() {
        site.write(&format!("web/{index}.yaml"), &manifest.to_string())?;
    }
    site.fleet.repo.commit("Add the bundle")?;
    let state = |site: &Site| {
        let read = |kind| Ok(site.object(kind, if kind == "job" { "once" } else { "web" }, "default")?["spec"].take());
        ["deployment", "job"].into_iter().map(read).collect::<Result<Vec<_>>>()
    };
    let before = state(&site)?;

    // Each owner holds its objects, even with `adopt: always`.
    site.join(site.cluster.kubeconfig())?;
    site.wait_explained(
        "web",
        &["Kustomization default/apps", "ResourceSet default/generated", "Argo CD application shop"],
    )?;
    restart(&mut site, &["--observe"])?;
    wait_observing(&site, "main/web")?;
    let units = [
        "Kustomization/default/root",
        "Application/default/shop",
        "Kustomization/default/apps",
        "ResourceSet/default/generated",
    ];
    assert_eq!(run_stage(&site, "protect")?, units.map(|unit| format!("patch {unit}")));
    assert_eq!(run_stage(&site, "delete")?, units.map(|unit| format!("delete {unit}")));
    ensure!(run_stage(&site, "released")?.is_empty());
    restart(&mut site, &[])?;
    site.wait_sync("main/web", "Applied")?;
    assert_eq!(state(&site)?, before);

    // Flux is back and owns the fields too, but has not noticed that Git dropped one. Drover would remove it.
    restart(&mut site, &["--observe"])?;
    send(&site, "apply --server-side", "kustomize-controller", &[deployment("web", &["A", "B"])])?;
    site.write("web/0.yaml", &deployment("web", &["A"]).to_string())?;
    site.fleet.repo.commit("Drop a variable")?;
    fleet::wait_for("the restart to be predicted", || Ok(comparison(&site)?["objects"][0]["restarts_pods"] == true))
}

#[test]
#[ignore = "needs an API server"]
fn what_only_the_old_tool_applied_blocks_an_adoption_and_can_be_removed_after_going_back() -> Result<()> {
    let mut site = Site::start(Options::bare("abandoned"))?;
    let with_keys = |keys: Json| object("v1", "ConfigMap", "settings", json!({"data": keys}));
    let flux = |site: &Site, objects: &[Json]| send(site, "apply --server-side", "kustomize-controller", objects);
    flux(&site, &[deployment("web", &["A", "B"])])?;
    site.kubectl(&["create", "namespace", "drover-system"])?;
    site.bundle("web", "  namespace: default\n")?;
    site.write("web/0.yaml", &deployment("web", &["A"]).to_string())?;
    site.write("web/1.yaml", &with_keys(json!({"a": "1", "b": "1"})).to_string())?;
    site.fleet.repo.commit("Add a bundle that lacks a variable")?;
    site.join(site.cluster.kubeconfig())?;
    site.wait_explained("main/web", &["differs at /spec/template/spec/containers/0/env/1"])?;
    site.write("web/0.yaml", &deployment("web", &["A", "B"]).to_string())?;
    site.fleet.repo.commit("Match the old tool")?;
    site.wait_sync("main/web", "Applied")?;

    crate::cluster_removal::leave(&site, &[])?;
    let is_released = |map: Option<&Json>| map.is_some_and(|map| map["metadata"]["labels"].is_null());
    site.wait_object("the release", ("configmap", "settings", "default"), is_released)?;
    flux(&site, &[with_keys(json!({"a": "1", "b": "1"}))])?;
    flux(&site, &[with_keys(json!({"a": "1"}))])?;
    assert_eq!(site.object("configmap", "settings", "default")?["data"], json!({"a": "1"}));
    Ok(())
}

const CHART: &str = r#"{{- $password := .Values.password | default (randAlphaNum 20) -}}
apiVersion: v1
kind: Secret
metadata: {name: login}
data: {password: {{ b64enc $password }} }
---
"#;

#[test]
#[ignore = "needs an API server and Helm"]
fn helm_takes_a_cluster_back_with_its_password_and_all_fields() -> Result<()> {
    let mut site = Site::start(Options::bare("returned"))?;
    site.fleet.kill_hub();
    site.fleet.use_renderers()?;
    site.fleet.start_hub()?;
    site.kubectl(&["create", "namespace", "drover-system"])?;
    site.join(site.cluster.kubeconfig())?;
    let write_chart = |variables: &[&str]| {
        site.write("web/templates/all.yaml", &format!("{CHART}{}\n", deployment("web", variables)))
    };
    site.bundle("web", "  namespace: default\n")?;
    site.write("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
    write_chart(&["A", "B"])?;
    site.fleet.repo.commit("Add the chart")?;
    site.wait_sync("main/web", "Applied")?;
    let state = || {
        let web = site.object("deployment", "web", "default")?;
        anyhow::Ok([
            web["metadata"]["uid"].clone(),
            web["spec"].clone(),
            site.object("secret", "login", "default")?["data"].take(),
        ])
    };
    let before = state()?;

    crate::cluster_removal::leave(&site, &[])?;
    fleet::wait_for("the release of all fields", || {
        Ok(!site
            .kubectl(&["get", "deployment,secret", "-n", "default", "-o", "json", "--show-managed-fields"])?
            .contains("drover/"))
    })?;
    let password = site.kubectl(&[
        "get",
        "secret",
        "login",
        "-n",
        "default",
        "-o",
        "go-template={{.data.password | base64decode}}",
    ])?;
    let upgrade = || {
        let mut helm = Command::new(tools::program(Program::Helm)?);
        helm.args(["upgrade", "--install", "--take-ownership", "web"]).arg(site.fleet.repo.dir().join("web"));
        helm.arg(format!("--set=password={}", password.trim())).arg("--kubeconfig").arg(site.cluster.kubeconfig());
        helm.env("HOME", site.fleet.dir());
        fleet::run(helm)
    };
    upgrade()?;
    assert_eq!(state()?, before);
    write_chart(&["A"])?;
    upgrade()?;
    assert_eq!(state()?[1]["template"]["spec"]["containers"][0]["env"], json!([{"name": "A", "value": "1"}]));
    Ok(())
}
