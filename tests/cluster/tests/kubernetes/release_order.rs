//! Tests on a real API server that one step of a release or removal may need an earlier one.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet};

const NO_FINALIZERS: &str = r#"{"metadata": {"finalizers": null}}"#;

/// The cases share one cluster and use separate bundles.
#[test]
#[ignore = "needs an API server"]
fn steps_wait_for_what_they_need() -> Result<()> {
    let site = Site::joined(Options::full("steps"))?;
    define(&site, "Widget", &["size"])?;
    an_operator_outlives_a_dependent_that_is_approved_later(&site)?;
    an_owner_is_deleted_first(&site)?;
    a_controller_extends_its_kind(&site)?;
    exported_objects_get_their_remedy(&site)
}

/// Waits for a commit, and approves the deletions of these bundles whenever they are held.
pub(crate) fn settle_with_deletions(site: &Site, commit: &str, bundles: &[&str]) -> Result<()> {
    let status = || {
        bundles.iter().for_each(|bundle| drop(approve_deletions(site, bundle)));
        site.fleet.status()
    };
    fleet::wait_for_value("the deletions are done", status, |status| fleet::is_settled(status, commit)).map(drop)
}

fn approve_deletions(site: &Site, bundle: &str) -> Result<String> {
    site.fleet.drover(&["rollout", "approve", bundle, "--deletions", "--reason", "test"])
}

/// Creates or changes a CRD, as a controller would.
fn define(site: &Site, kind: &str, fields: &[&str]) -> Result<()> {
    let plural = format!("{}s", kind.to_lowercase());
    let fields: Json = fields.iter().map(|field| (*field, json!({"type": "integer"}))).collect();
    let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
    let crd = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.example.com")},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]}});
    site.cluster.kubectl_text(["apply", "-f", "-"], &crd.to_string())?;
    site.kubectl(&["wait", "--for=condition=Established", "crd", "--all"]).map(drop)
}

fn widget(name: &str) -> String {
    format!("apiVersion: example.com/v1\nkind: Widget\nmetadata: {{name: {name}}}\n---\n")
}

fn patch_widget(site: &Site, name: &str, patch: &str) -> Result<()> {
    site.kubectl(&["patch", "widget", name, "-n", "default", "--type=merge", "-p", patch]).map(drop)
}

fn wait_terminating(site: &Site, bundle: &str, name: &str) -> Result<()> {
    fleet::wait_for(&format!("{name} is being deleted"), || {
        drop(approve_deletions(site, bundle));
        Ok(!site.object("widget", name, "default")?["metadata"]["deletionTimestamp"].is_null())
    })
}

fn an_operator_outlives_a_dependent_that_is_approved_later(site: &Site) -> Result<()> {
    site.bundle("operator", "  namespace: default\n")?;
    site.write("operator/all.yaml", &config_map("operator", "1"))?;
    site.bundle("queues", "  namespace: default\n  dependsOn: [{bundle: operator}]\n")?;
    site.write("queues/all.yaml", &widget("queue"))?;
    site.settle("an operator and its resource")?;
    patch_widget(site, "queue", r#"{"metadata": {"finalizers": ["example.com/operator"]}}"#)?;

    site.remove("operator")?;
    site.remove("queues")?;
    let commit = site.fleet.repo.commit("remove both")?;
    fleet::wait_for("the operator's deletion is approved", || Ok(approve_deletions(site, "operator").is_ok()))?;
    site.wait_explained("main/operator", &["waiting for bundle main/queues, which depends on this one"])?;
    wait_terminating(site, "queues", "queue")?;
    site.kubectl(&["delete", "configmap", "operator", "-n", "default"])?;
    site.wait_object("drift is still corrected", ("configmap", "operator", "default"), |found| found.is_some())?;
    patch_widget(site, "queue", NO_FINALIZERS)?;
    settle_with_deletions(site, &commit, &[])?;
    site.wait_object("the operator is deleted", ("configmap", "operator", "default"), |found| found.is_none())
}

fn an_owner_is_deleted_first(site: &Site) -> Result<()> {
    site.bundle("sites", "  namespace: default\n")?;
    site.write("sites/keep.yaml", &config_map("sites", "1"))?;
    site.write("sites/oslo.yaml", &[widget("network"), widget("oslo")].concat())?;
    site.settle("a cluster and its network")?;
    patch_widget(site, "oslo", r#"{"metadata": {"finalizers": ["example.com/machines"]}}"#)?;
    let uid = site.object("widget", "oslo", "default")?["metadata"]["uid"].take();
    let owner = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "oslo", "uid": uid});
    patch_widget(site, "network", &json!({"metadata": {"ownerReferences": [owner]}}).to_string())?;

    site.remove("sites/oslo.yaml")?;
    let commit = site.fleet.repo.commit("close the site")?;
    wait_terminating(site, "sites", "oslo")?;
    site.wait_explained("main/sites", &["example.com/machines"])?;
    ensure!(site.get("widget", "network", "default")?.is_some(), "the network was deleted before its cluster");
    patch_widget(site, "oslo", NO_FINALIZERS)?;
    settle_with_deletions(site, &commit, &[])?;
    site.wait_object("the network is deleted", ("widget", "network", "default"), |found| found.is_none())
}

fn a_controller_extends_its_kind(site: &Site) -> Result<()> {
    let release = |fields: &str, spec: &str| {
        let metadata = "{name: shop, annotations: {argocd.argoproj.io/sync-wave: '1'}}";
        let limit = format!("apiVersion: example.com/v1\nkind: Limit\nmetadata: {metadata}\nspec: {spec}\n");
        site.write("limits/all.yaml", &(config_map("template", fields) + &limit))
    };
    define(site, "Limit", &["cpu"])?;
    site.bundle("limits", "  namespace: default\n")?;
    release("cpu", "{cpu: 1}")?;
    site.settle("a template and a resource of its kind")?;

    release("cpu memory", "{cpu: 1, memory: 4}")?;
    let commit = site.fleet.repo.commit("add a field to both")?;
    site.wait_object("the template is applied", ("configmap", "template", "default"), |template| {
        template.is_some_and(|template| template["data"]["key"] == "cpu memory")
    })?;
    define(site, "Limit", &["cpu", "memory"])?;
    site.fleet.wait_settled(&commit)?;
    ensure!(site.object("limit", "shop", "default")?["spec"]["memory"] == 4);
    Ok(())
}

fn exported_objects_get_their_remedy(site: &Site) -> Result<()> {
    site.kubectl(&["create", "job", "original", "-n", "default", "--image=registry.example/run:1"])?;
    site.kubectl(&["create", "service", "nodeport", "original", "-n", "default", "--tcp=80"])?;
    let cases = [
        ("job", "remove spec.selector, the template's controller-uid and job-name labels"),
        ("service", "remove spec.clusterIP, spec.clusterIPs, any nodePort"),
    ];
    for (kind, _) in cases {
        let mut copy = site.object(kind, "original", "default")?;
        copy["metadata"]["name"] = "copy".into();
        site.bundle(kind, "  namespace: default\n")?;
        site.write(&format!("{kind}/copy.json"), &copy.to_string())?;
    }
    site.fleet.repo.commit("add exported objects")?;
    for (kind, remedy) in cases {
        site.wait_explained(&format!("main/{kind}"), &[remedy]).context(kind)?;
    }
    Ok(())
}
