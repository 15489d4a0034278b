//! Tests adoption of objects created by kubectl, Kustomize, Helm, Argo CD and Flux. Adopted objects are not recreated,
//! and fields later removed from Git are pruned even though the previous tool set them.

use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, Program, fleet, tools};

/// A Deployment whose container has a variable, and a Service.
fn manifests(name: &str, labels: &str, with_variable: bool) -> String {
    let variable = if with_variable { ", {name: OLD, value: \"1\"}" } else { "" };
    let port = if with_variable { ", {name: old, port: 81}" } else { "" };
    format!(
        r#"
apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}, labels: {{{labels}}}}}
spec:
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{containers: [{{name: run, image: "registry.example/run:1", env: [{{name: NEW, value: "1"}}{variable}]}}]}}
---
apiVersion: v1
kind: Service
metadata: {{name: {name}, labels: {{{labels}}}}}
spec: {{selector: {{app: {name}}}, ports: [{{name: new, port: 80}}{port}]}}
"#
    )
}

/// The UIDs of the Deployment and the Service.
fn uids(site: &Site, name: &str) -> Result<[String; 2]> {
    let uid = |kind| Ok::<_, anyhow::Error>(site.object(kind, name, name)?["metadata"]["uid"].to_string());
    Ok([uid("deployment")?, uid("service")?])
}

/// Checks that `manager` owns no field that is in Git. It may keep defaulted fields, which belong to the creator.
fn ensure_git_fields_released(object: &Json, manager: &str) -> Result<()> {
    let entries = object["metadata"]["managedFields"].as_array().cloned().unwrap_or_default();
    for entry in entries.iter().filter(|entry| entry["manager"] == manager) {
        let fields = entry["fieldsV1"].to_string();
        for ours in ["f:env", "f:image\"", "f:ports", "f:labels", "f:matchLabels"] {
            ensure!(!fields.contains(ours), "{manager} still has {ours}: {fields}");
        }
    }
    Ok(())
}

/// Adopts the existing objects, then removes a field of each from Git and checks that it is pruned.
fn check_adoption(site: &Site, name: &str, labels: &str, managers: &[&str]) -> Result<()> {
    let before = uids(site, name)?;
    site.bundle(name, &format!("  namespace: {name}\n"))?;
    site.write(&format!("{name}/all.yaml"), &manifests(name, labels, true))?;
    site.settle("the same in Git")?;
    for kind in ["deployment", "service"] {
        let object = site.object(kind, name, name)?;
        for manager in managers {
            ensure_git_fields_released(&object, manager)?;
        }
    }
    site.write(&format!("{name}/all.yaml"), &manifests(name, labels, false))?;
    site.settle("without a field")?;
    let deployment = site.object("deployment", name, name)?;
    let env = &deployment["spec"]["template"]["spec"]["containers"][0]["env"];
    ensure!(env.as_array().is_some_and(|all| all.len() == 1), "{env}");
    let ports = site.object("service", name, name)?["spec"]["ports"].clone();
    ensure!(ports.as_array().is_some_and(|all| all.len() == 1), "{ports}");
    ensure!(uids(site, name)? == before, "the object was recreated");
    Ok(())
}

/// The tools share one cluster and use separate namespaces.
#[test]
#[ignore = "needs an API server and Helm"]
fn adopts_objects_of_other_tools_and_prunes_removed_fields() -> Result<()> {
    let site = Site::joined(Options::full("adoption"))?;
    client_side_apply(&site)?;
    kustomize(&site)?;
    helm_release(&site)?;
    argo_cd_and_flux(&site)
}

fn client_side_apply(site: &Site) -> Result<()> {
    site.kubectl(&["create", "namespace", "by-hand"])?;
    site.cluster.kubectl_text(["apply", "-n", "by-hand", "-f", "-"], &manifests("by-hand", "", true))?;
    check_adoption(site, "by-hand", "", &["kubectl-client-side-apply"])?;
    let annotations = site.object("service", "by-hand", "by-hand")?["metadata"]["annotations"].clone();
    ensure!(annotations.get("kubectl.kubernetes.io/last-applied-configuration").is_none(), "{annotations}");
    Ok(())
}

fn kustomize(site: &Site) -> Result<()> {
    let folder = site.fleet.dir().join("kustomization");
    std::fs::create_dir_all(&folder)?;
    std::fs::write(folder.join("all.yaml"), manifests("kustomized", "", true))?;
    let kustomization = "namespace: kustomized\nresources: [all.yaml]\nlabels: [{pairs: {team: shop}}]\n";
    std::fs::write(folder.join("kustomization.yaml"), kustomization)?;
    site.kubectl(&["create", "namespace", "kustomized"])?;
    site.kubectl(&["apply", "-k", folder.to_str().unwrap()])?;
    check_adoption(site, "kustomized", "team: shop", &["kubectl-client-side-apply"])
}

fn helm(site: &Site, args: &[&str]) -> Result<String> {
    let mut helm = Command::new(tools::program(Program::Helm)?);
    helm.args(args).arg("--kubeconfig").arg(site.cluster.kubeconfig()).env("HOME", site.fleet.dir());
    fleet::run(helm)
}

/// A Helm release owns its objects until its release Secret is deleted.
fn helm_release(site: &Site) -> Result<()> {
    let chart = site.fleet.dir().join("chart");
    std::fs::create_dir_all(chart.join("templates"))?;
    std::fs::write(chart.join("Chart.yaml"), "apiVersion: v2\nname: released\nversion: 1.0.0\n")?;
    let labels = "app.kubernetes.io/managed-by: Helm";
    std::fs::write(chart.join("templates/all.yaml"), manifests("released", labels, true))?;
    helm(site, &["install", "shop", chart.to_str().unwrap(), "-n", "released", "--create-namespace"])?;
    let before = uids(site, "released")?;

    site.bundle("released", "  namespace: released\n")?;
    site.write("released/all.yaml", &manifests("released", labels, true))?;
    site.fleet.repo.commit("add the objects of a Helm release")?;
    site.wait_explained("main/released", &["exists, not ours", "Helm release released/shop"])?;
    ensure!(site.object("service", "released", "released")?["metadata"]["labels"].get("drover.dev/owner").is_none());

    // Deleting the release Secret leaves the objects in place.
    site.kubectl(&["delete", "secret", "-n", "released", "-l", "owner=helm,name=shop"])?;
    // Change the bundle so that the test does not wait for the retry backoff.
    site.write("released/more.yaml", &config_map("more", "1"))?;
    check_adoption(site, "released", labels, &["helm"])?;
    ensure!(uids(site, "released")? == before, "the object was recreated");
    let releases: Json = serde_json::from_str(&helm(site, &["list", "-n", "released", "-o", "json"])?)?;
    ensure!(releases.as_array().is_some_and(Vec::is_empty), "{releases}");
    Ok(())
}

/// Describes how the spoke recognises an in-cluster deployment tool.
struct Tool {
    group: &'static str,
    version: &'static str,
    kind: &'static str,
    plural: &'static str,
    manager: &'static str,
    /// The tracking metadata that the tool adds for `tools/shop`.
    tracking_metadata: &'static str,
    /// The tool's name in the spoke's message.
    display_name: &'static str,
}

const TOOLS: [(&str, Tool); 2] = [
    (
        "argo",
        Tool {
            group: "argoproj.io",
            version: "v1alpha1",
            kind: "Application",
            plural: "applications",
            manager: "argocd-controller",
            tracking_metadata: r#"{"annotations": {"argocd.argoproj.io/tracking-id": "tools_shop:apps/Deployment:argo/argo"}}"#,
            display_name: "Argo CD application tools/shop",
        },
    ),
    (
        "flux",
        Tool {
            group: "kustomize.toolkit.fluxcd.io",
            version: "v1",
            kind: "Kustomization",
            plural: "kustomizations",
            manager: "kustomize-controller",
            tracking_metadata: r#"{"labels": {"kustomize.toolkit.fluxcd.io/name": "shop", "kustomize.toolkit.fluxcd.io/namespace": "tools"}}"#,
            display_name: "Flux Kustomization tools/shop",
        },
    ),
];

/// Creates the tool's CRD, its Application or Kustomization, and objects with its tracking metadata.
fn install(site: &Site, name: &str, tool: &Tool) -> Result<()> {
    let Tool { group, version, kind, plural, manager, tracking_metadata, .. } = tool;
    let definition = format!(
        r#"
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: {plural}.{group}}}
spec:
  group: {group}
  scope: Namespaced
  names: {{kind: {kind}, plural: {plural}}}
  versions:
  - {{name: {version}, served: true, storage: true, schema: {{openAPIV3Schema: {{type: object}}}}}}
"#
    );
    site.cluster.kubectl_text(["create", "-f", "-"], &definition)?;
    site.kubectl(&["wait", "--for=condition=Established", &format!("crd/{plural}.{group}")])?;
    let resource = format!("apiVersion: {group}/{version}\nkind: {kind}\nmetadata: {{name: shop, namespace: tools}}\n");
    site.cluster.kubectl_text(["create", "-f", "-"], &resource)?;
    site.kubectl(&["create", "namespace", name])?;
    let apply = ["apply", "--server-side", "-n", name, "--field-manager", manager, "-f", "-"];
    site.cluster.kubectl_text(apply, &manifests(name, "", true))?;
    let patch = format!("{{\"metadata\": {tracking_metadata}}}");
    for object in ["deployment", "service"] {
        site.kubectl(&["patch", object, name, "-n", name, "--field-manager", manager, "-p", &patch])?;
    }
    Ok(())
}

/// The tool owns its objects until its Application or Kustomization is deleted.
fn argo_cd_and_flux(site: &Site) -> Result<()> {
    site.kubectl(&["create", "namespace", "tools"])?;
    for (name, tool) in &TOOLS {
        install(site, name, tool)?;
        site.bundle(name, &format!("  namespace: {name}\n"))?;
        site.write(&format!("{name}/all.yaml"), &manifests(name, "", true))?;
    }
    site.fleet.repo.commit("add the objects of Argo CD and Flux")?;
    for (name, tool) in &TOOLS {
        site.wait_explained(&format!("main/{name}"), &["exists, not ours", tool.display_name])?;
        for object in ["deployment", "service"] {
            let labels = site.object(object, name, name)?["metadata"]["labels"].clone();
            ensure!(labels.get("drover.dev/owner").is_none(), "{labels}");
        }
        site.kubectl(&["delete", &format!("{}.{}", tool.plural, tool.group), "shop", "-n", "tools"])?;
        // Change the bundle so that the test does not wait for the retry backoff.
        site.write(&format!("{name}/more.yaml"), &config_map("more", "1"))?;
    }
    TOOLS.iter().try_for_each(|(name, tool)| check_adoption(site, name, "", &[tool.manager]))
}
