//! A test fixture with one real cluster, its own hub and a real spoke process.

use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Backend, Fleet};
use tests_tools::{Client, Cluster, Options};

/// A fleet of one cluster.
#[derive(Debug)]
pub struct Site {
    /// Hub, spoke and repository.
    pub fleet: Fleet,
    pub cluster: Cluster,
    name: String,
}

impl Site {
    /// Starts a cluster and a hub, but no spoke.
    pub fn start(options: Options) -> Result<Self> {
        let name = options.name.clone();
        let cluster = Cluster::start(options)?;
        let mut fleet = Fleet::new()?;
        let declared = format!("apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n");
        fleet.repo.write("drover.yaml", &declared)?;
        fleet.repo.commit("a cluster")?;
        fleet.start_hub()?;
        Ok(Self { fleet, cluster, name })
    }

    /// Starts a cluster, a hub and a spoke with administrator permissions.
    pub fn joined(options: Options) -> Result<Self> {
        let mut site = Self::start(options)?;
        let kubeconfig = site.cluster.kubeconfig();
        site.join(kubeconfig)?;
        Ok(site)
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Enrols and starts the spoke, and waits until it is connected.
    pub fn join(&mut self, kubeconfig: PathBuf) -> Result<()> {
        let name = self.name.clone();
        self.fleet.join(&name, Backend::Kube(kubeconfig))?;
        self.fleet.wait("the spoke is connected", |status| connected(status, &name)).map(drop)
    }

    /// Kills the spoke with SIGKILL and waits until the hub reports it as disconnected.
    pub fn kill_spoke(&mut self) -> Result<()> {
        let name = self.name.clone();
        self.fleet.kill_spoke(&name);
        self.fleet.wait("the spoke is disconnected", |status| !connected(status, &name)).map(drop)
    }

    pub fn start_spoke(&mut self) -> Result<()> {
        let name = self.name.clone();
        self.fleet.start_spoke(&name)
    }

    /// Declares a bundle in a folder of the same name. `spec` holds additional, already indented lines of its spec.
    pub fn bundle(&self, name: &str, spec: &str) -> Result<()> {
        let text = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec:\n  targets: [{{selector: {{}}}}]\n{spec}"
        );
        self.fleet.repo.write(&format!("{name}/drover.yaml"), &text)
    }

    /// Writes a file in the repository.
    pub fn write(&self, path: &str, manifest: &str) -> Result<()> {
        self.fleet.repo.write(path, manifest)
    }

    pub fn remove(&self, path: &str) -> Result<()> {
        self.fleet.repo.git(&["rm", "-rq", path]).map(drop)
    }

    /// Commits and waits until all bundles are Applied and Healthy.
    pub fn settle(&self, message: &str) -> Result<()> {
        let commit = self.fleet.repo.commit(message)?;
        let settled = self.fleet.wait_settled(&commit).map(drop);
        settled.with_context(|| format!("{message}\n{}", self.fleet.spoke_log(&self.name)))
    }

    /// Waits until `drover explain` for the bundle prints all of `parts`.
    pub fn wait_explained(&self, bundle: &str, parts: &[&str]) -> Result<String> {
        let mut output_text = String::new();
        let waited = fleet::wait_for(&format!("drover explain to print {parts:?}"), || {
            if let Ok(text) = self.fleet.drover(&["explain", &self.name, bundle]) {
                output_text = text;
            }
            Ok(parts.iter().all(|part| output_text.contains(part)))
        });
        waited.with_context(|| format!("{output_text}\n{}", self.fleet.spoke_log(&self.name)))?;
        Ok(output_text)
    }

    /// Waits for the commit, and starts its release if that waits for an earlier one.
    pub fn supersede(&self, bundle: &str, commit: &str) -> Result<()> {
        self.fleet.wait("the hub has the commit", |status| status["sources"][0]["commit"] == commit)?;
        let rollout = || self.fleet.drover(&["rollout", "describe", bundle, "-o", "json"]).unwrap_or_default();
        if serde_json::from_str::<Json>(&rollout()).is_ok_and(|rollout| rollout["has_queued"] == true) {
            self.fleet.drover(&["rollout", "supersede", bundle])?;
        }
        Ok(())
    }

    /// Waits until the hub reports this sync state for the bundle.
    pub fn wait_sync(&self, bundle: &str, sync: &str) -> Result<Json> {
        let status = self.fleet.wait(&format!("{bundle} is {sync}"), |status| {
            fleet::bundle(status, &self.name, bundle).is_some_and(|item| item["sync"] == sync)
        })?;
        fleet::bundle(&status, &self.name, bundle).cloned().context("no such bundle")
    }

    /// Runs kubectl and returns its output.
    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.cluster.kubectl_text(args, "")
    }

    /// Reads an object, or returns `None` if it does not exist.
    pub fn get(&self, kind: &str, name: &str, namespace: &str) -> Result<Option<Json>> {
        let api = match kind {
            "configmap" | "secret" | "service" => Some("api/v1"),
            "deployment" | "daemonset" | "statefulset" => Some("apis/apps/v1"),
            "job" => Some("apis/batch/v1"),
            _ => None,
        };
        if let Some(api) = api {
            let body = self.cluster.get_raw(&format!("/{api}/namespaces/{namespace}/{kind}s/{name}"))?;
            return Ok(body.as_deref().map(serde_json::from_str).transpose()?);
        }
        let args = ["get", kind, name, "-n", namespace, "-o", "json", "--show-managed-fields", "--ignore-not-found"];
        let text = self.kubectl(&args)?;
        if text.trim().is_empty() { Ok(None) } else { Ok(Some(serde_json::from_str(&text)?)) }
    }

    /// Reads an object that must exist.
    pub fn object(&self, kind: &str, name: &str, namespace: &str) -> Result<Json> {
        self.get(kind, name, namespace)?.with_context(|| format!("{kind} {namespace}/{name} does not exist"))
    }

    /// Waits until the object, or its absence, matches the predicate.
    pub fn wait_object(
        &self,
        description: &str,
        (kind, name, namespace): (&str, &str, &str),
        is_so: impl Fn(Option<&Json>) -> bool,
    ) -> Result<()> {
        let mut last = None;
        let waited = fleet::wait_for(description, || {
            last = self.get(kind, name, namespace)?;
            Ok(is_so(last.as_ref()))
        });
        waited.with_context(|| format!("{last:#?}\n{}", self.fleet.spoke_log(&self.name)))
    }

    /// Runs a `drover-spoke` command against the running spoke, as `kubectl exec` would.
    pub fn spoke(&self, args: &[&str]) -> Result<Output> {
        let mut command = std::process::Command::new(fleet::program("drover-spoke")?);
        command.args(args).arg("--dir").arg(self.fleet.spoke_dir(&self.name));
        tests_tools::process::output(command)
    }

    /// Waits until the output of `drover-spoke status` contains `part`.
    pub fn wait_spoke_status(&self, part: &str) -> Result<String> {
        let mut output_text = String::new();
        let waited = fleet::wait_for(&format!("drover-spoke status to print {part:?}"), || {
            output_text = String::from_utf8_lossy(&self.spoke(&["status"])?.stdout).into_owned();
            Ok(output_text.contains(part))
        });
        waited.with_context(|| format!("{output_text}\n{}", self.fleet.spoke_log(&self.name)))?;
        Ok(output_text)
    }
}

/// Whether the hub status shows the cluster as connected.
#[must_use]
pub fn connected(status: &Json, name: &str) -> bool {
    let all = status["clusters"].as_array().map(Vec::as_slice).unwrap_or_default();
    all.iter().any(|item| item["cluster"] == name && item["connected"] == true)
}

/// Writes a kubeconfig for a service account in `drover-system`.
pub fn kubeconfig_of(cluster: &Client, account: &str, to: &Path) -> Result<()> {
    let token = cluster.kubectl_text(["-n", "drover-system", "create", "token", account], "")?;
    let mut config = admin_config(cluster)?;
    for user in config["users"].as_array_mut().context("a kubeconfig without users")? {
        user["user"] = json!({"token": token.trim()});
    }
    std::fs::write(to, config.to_string()).context("write a kubeconfig")
}

pub fn admin_config(cluster: &Client) -> Result<Json> {
    let text = cluster.kubectl_text(["config", "view", "--raw", "--flatten", "-o", "json"], "")?;
    serde_json::from_str(&text).context("the kubeconfig is not valid JSON")
}

/// A ConfigMap with one value.
#[must_use]
pub fn config_map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{key: \"{value}\"}}\n---\n")
}

/// Fails if the field manager still owns fields of the object.
pub fn ensure_no_manager(object: &Json, manager: &str) -> Result<()> {
    let entries = object["metadata"]["managedFields"].as_array().cloned().unwrap_or_default();
    let names: Vec<&str> = entries.iter().filter_map(|entry| entry["manager"].as_str()).collect();
    ensure!(!names.is_empty(), "the object was read without managedFields");
    if names.contains(&manager) {
        bail!("{manager} still has fields: {names:?}");
    }
    Ok(())
}
