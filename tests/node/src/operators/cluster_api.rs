//! The Cluster of the provisioning guide, with the real core controller of Cluster API and its webhooks.
//!
//! The scenario plays the infrastructure and control plane providers, and the node itself is the new cluster.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::process::Process;
use tests_tools::{Program, tools};

use super::{Recording, printed, read, release, start_controller};
use crate::bundle::Bundle;
use crate::cluster::{Cluster, eventually};
use crate::manifests::object;
use crate::scenarios::{Needs, Scenario};

pub(super) fn start(cluster: &Cluster) -> Result<Process> {
    let certificates = format!("--webhook-cert-dir={}", cluster.kubeconfig.with_file_name("pki").display());
    let flags = ["--webhook-cert-name=server.crt", "--webhook-key-name=server.key", "--diagnostics-address=0"];
    let controller = start_controller(cluster, Program::ClusterApi, &[&flags[..], &[&certificates]].concat())?;
    let view = cluster.run(&["config", "view", "--flatten", "--output=json"])?;
    let authority = serde_json::from_str::<Json>(&view)?["clusters"][0]["cluster"]["certificate-authority-data"].take();
    let address = cluster.node_address.context("the controllers need the test's own node")?;
    let manifests = fs::read_to_string(tools::data_dir(Program::ClusterApi)?.join("webhooks/manifests.yaml"))?;
    for document in manifests.split("---\n").filter(|document| !document.trim().is_empty()) {
        let mut configuration: Json = serde_saphyr::from_str(document)?;
        for webhook in configuration["webhooks"].as_array_mut().into_iter().flatten() {
            let path = webhook["clientConfig"]["service"]["path"].as_str().context("a webhook has no path")?;
            webhook["clientConfig"] = json!({"url": format!("https://{address}:9443{path}"), "caBundle": authority});
        }
        cluster.apply(&[configuration])?;
    }
    Ok(controller)
}

pub(super) fn all() -> Vec<Scenario> {
    vec![Scenario::new("stores", Needs::OwnNode, cluster_is_healthy_once_it_is_available)]
}

/// Defines the kind of one of the Cluster's references, and creates its object.
fn provide(bundle: &Bundle<'_>, reference: &Json, status: &Json) -> Result<()> {
    let [group, kind, name] = ["apiGroup", "kind", "name"].map(|field| reference[field].as_str().unwrap_or_default());
    let plural = format!("{}s", kind.to_lowercase());
    let mut crd = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", &format!("{plural}.{group}"));
    crd["metadata"]["labels"] = json!({"cluster.x-k8s.io/v1beta2": "v1beta2"});
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    crd["spec"] = json!({"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1beta2", "served": true, "storage": true, "schema": schema}]});
    let mut provided = object(&format!("{group}/v1beta2"), kind, name);
    provided["metadata"]["namespace"] = bundle.name.into();
    provided["spec"] = json!({"controlPlaneEndpoint": {"host": "stores.example.com", "port": 6443}});
    provided["status"] = status.clone();
    bundle.site.cluster.apply(&[crd])?;
    eventually("the provider's kind", || bundle.site.cluster.apply(std::slice::from_ref(&provided)))
}

fn cluster_is_healthy_once_it_is_available(bundle: &Bundle<'_>) -> Result<()> {
    let (cluster, mut recording) = (&bundle.site.cluster, Recording::default());
    let objects = printed("provisioned-clusters.md", "cluster.x-k8s.io/v1beta2")?;
    let (spec, name) = (objects[0]["spec"].clone(), objects[0]["metadata"]["name"].as_str().context("no name")?);
    let resource = format!("clusters.cluster.x-k8s.io/{name}");
    let mut secret = object("v1", "Secret", &format!("{name}-kubeconfig"));
    secret["metadata"]["namespace"] = bundle.name.into();
    secret["metadata"]["labels"] = json!({"cluster.x-k8s.io/cluster-name": name});
    secret["stringData"] = json!({"value": cluster.run(&["config", "view", "--flatten"])?});

    let commit = bundle.commit(&release(bundle, objects.clone(), &["Cluster"]))?;
    let waiting = eventually("the Cluster's first status", || {
        let live = read(bundle, &resource)?;
        ensure!(live["status"]["phase"] == "Provisioning", "{}", live["status"]);
        Ok(live)
    })?;
    recording.add("Progressing: Cluster without its infrastructure", &waiting);
    bundle.ensure_pending(&commit, 10)?;

    let condition = |name: &str| json!([{"type": name, "status": "True", "reason": name, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}]);
    cluster.apply(&[secret])?;
    let provisioned = json!({"initialization": {"provisioned": true}, "conditions": condition("Ready")});
    provide(bundle, &spec["infrastructureRef"], &provisioned)?;
    let initialized =
        json!({"initialization": {"controlPlaneInitialized": true}, "conditions": condition("Available")});
    provide(bundle, &spec["controlPlaneRef"], &initialized)?;
    bundle.wait_succeeded(&commit)?;
    recording.add("Healthy: available Cluster", &read(bundle, &resource)?);
    recording.save("cluster-api")
}
