//! Scenarios beside real controllers, which run as processes inside the node. Its API server then stores its objects in
//! kine, as k3s does.
//!
//! With `UPDATE=1`, the statuses that they see become the samples in `spoke/core/tests/health/recorded-*.yaml`.

mod argo_rollouts;
mod cluster_api;
mod flagger;
mod prometheus;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value as Json, json};
use tests_tools::process::Process;
use tests_tools::{Program, tools};

use crate::bundle::{Bundle, Release};
use crate::cluster::Cluster;
use crate::manifests::object;
use crate::scenarios::Scenario;
use crate::site::log_folder;

pub(crate) fn all() -> Vec<Scenario> {
    [argo_rollouts::all(), flagger::all(), prometheus::all(), cluster_api::all()].into_iter().flatten().collect()
}

/// The controllers stop when the result is dropped.
pub(crate) fn start(cluster: &Cluster) -> Result<Vec<Process>> {
    Ok(vec![
        argo_rollouts::start(cluster)?,
        flagger::start(cluster)?,
        prometheus::start(cluster)?,
        cluster_api::start(cluster)?,
    ])
}

/// Installs the CRDs that come with a controller, and starts it as an administrator of the cluster.
fn start_controller(cluster: &Cluster, program: Program, arguments: &[&str]) -> Result<Process> {
    let mut crds = String::new();
    for entry in fs::read_dir(tools::data_dir(program)?.join("crds"))? {
        let path = entry?.path();
        if !path.ends_with("kustomization.yaml") {
            crds.push_str("\n---\n");
            crds.push_str(&fs::read_to_string(path)?);
        }
    }
    cluster.run_with_input(&["create", "--validate=false", "-f", "-"], &crds)?;
    cluster.run_with_input(&["wait", "--for=condition=Established", "-f", "-"], &crds)?;
    let mut command = Command::new(tools::program(program)?);
    command.args(arguments).env("KUBECONFIG", &cluster.kubeconfig);
    let log = log_folder()?.join(format!("{}.log", program.file_name()));
    fs::write(&log, "")?;
    Process::start(program.file_name(), command, &log)
}

fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The objects in the first YAML block of a guide that contains `text`.
pub(crate) fn printed(guide: &str, text: &str) -> Result<Vec<Json>> {
    let page = fs::read_to_string(checkout().join("docs/guides").join(guide))?;
    let mut blocks = page.split("```yaml\n").skip(1).filter_map(|rest| Some(rest.split_once("```")?.0));
    let block =
        blocks.find(|block| block.contains(text)).with_context(|| format!("{guide} has no block with {text:?}"))?;
    block.split("\n---\n").map(|document| Ok(serde_saphyr::from_str(document)?)).collect()
}

/// A release whose custom resources only the real cluster gets. A ConfigMap shows it in the other one.
fn release(bundle: &Bundle<'_>, objects: Vec<Json>, custom_kinds: &[&str]) -> Release {
    let mut marker = object("v1", "ConfigMap", "release");
    marker["data"] = json!({"objects": json!(objects).to_string()});
    let mut release = Release { objects, ..Release::of(&bundle.app("")) };
    release.objects.push(marker);
    let deletions = custom_kinds.iter().map(|kind| {
        let patch = json!({"$patch": "delete", "kind": kind, "metadata": {"name": "any"}});
        json!({"target": {"kind": kind}, "patch": patch.to_string()})
    });
    if !custom_kinds.is_empty() {
        let patches = Vec::from_iter(deletions);
        release.spec["overrides"] = json!([{"selector": {"matchLabels": {"wave": "later"}}, "patches": patches}]);
    }
    release
}

fn read(bundle: &Bundle<'_>, resource: &str) -> Result<Json> {
    let text = bundle.site.cluster.run(&["get", resource, "--namespace", bundle.name, "--output=json"])?;
    Ok(serde_json::from_str(&text)?)
}

/// The statuses of one scenario, as samples for the quick tests.
#[derive(Default)]
struct Recording(Vec<String>);

impl Recording {
    /// `heading` is the expected health and a description.
    fn add(&mut self, heading: &str, live: &Json) {
        let metadata = &live["metadata"];
        let mut sample = json!({
            "apiVersion": live["apiVersion"],
            "kind": live["kind"],
            "metadata": {"name": metadata["name"], "namespace": "shop", "generation": metadata["generation"]},
            "status": live["status"],
        });
        if let Some(replicas) = live["spec"].get("replicas") {
            sample["spec"]["replicas"] = replicas.clone();
        }
        self.0.push(format!("# {heading}\n{sample}\n"));
    }

    fn save(self, name: &str) -> Result<()> {
        if std::env::var_os("UPDATE").is_some() {
            fs::write(checkout().join(format!("spoke/core/tests/health/recorded-{name}.yaml")), self.0.join("---\n"))?;
        }
        Ok(())
    }
}
