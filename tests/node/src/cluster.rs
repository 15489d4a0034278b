//! The cluster under test and its registry. It is always named explicitly: the caller's own kubeconfig is never used.

use std::io::{Seek as _, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::node::{self, ADDRESS_VARIABLE, KUBECONFIG_VARIABLE, REGISTRY_VARIABLE};
use tests_tools::{Program, fleet, tools};

/// Long, because most polls start a process and all scenarios poll at once.
const POLL: Duration = Duration::from_secs(2);
/// The Pod in the namespace `default` from which Services are called.
const CLIENT: &str = "drover-test-client";

pub(crate) struct Cluster {
    pub(crate) kubeconfig: PathBuf,
    pub(crate) registry: String,
    /// `None` in a cluster that the caller supplied.
    pub(crate) node_address: Option<IpAddr>,
    /// Scratch space, and the home of Helm.
    pub(crate) dir: tempfile::TempDir,
}

impl Cluster {
    /// Refuses a cluster that already has a spoke. Pushes the BusyBox image and starts the client Pod.
    pub(crate) fn from_environment() -> Result<Self> {
        let variable = |name: &str| {
            env::var(name).ok().filter(|value| !value.is_empty()).with_context(|| {
                format!("{name} is not set; run `make test-node`, or see \"Real Pods\" in CONTRIBUTING.md")
            })
        };
        let cluster = Self {
            kubeconfig: std::path::absolute(variable(KUBECONFIG_VARIABLE)?)?,
            registry: variable(REGISTRY_VARIABLE)?,
            node_address: variable(ADDRESS_VARIABLE).ok().map(|address| address.parse()).transpose()?,
            dir: tempfile::tempdir()?,
        };
        ensure!(
            cluster.run(&["get", "namespace", "drover-system", "--ignore-not-found"])?.is_empty(),
            "the cluster of {} has the namespace drover-system; these tests need a new throwaway cluster",
            cluster.kubeconfig.display()
        );
        cluster.push(&node::busybox_image()?, "busybox:1")?;
        let spec = json!({"containers": [{"name": "client", "image": cluster.image("busybox:1")}]});
        let metadata = json!({"name": CLIENT, "namespace": "default"});
        cluster.apply(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})])?;
        Ok(cluster)
    }

    /// The full name of `NAME:TAG`.
    pub(crate) fn image(&self, name: &str) -> String {
        format!("{}/{name}", self.registry)
    }

    pub(crate) fn push(&self, archive: &Path, name: &str) -> Result<()> {
        let mut crane = Command::new(tools::program(Program::Crane)?);
        crane.arg("push").arg(archive).arg(self.image(name));
        fleet::run(crane).map(drop)
    }

    pub(crate) fn kubectl(&self, arguments: &[&str]) -> Result<Command> {
        let mut kubectl = Command::new(tools::program(Program::Kubectl)?);
        kubectl.env("KUBECACHEDIR", self.dir.path().join("kubectl")).env("KUBERC", "off");
        kubectl.arg("--kubeconfig").arg(&self.kubeconfig).args(arguments);
        Ok(kubectl)
    }

    /// Runs kubectl and returns its output.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        fleet::run(self.kubectl(arguments)?)
    }

    pub(crate) fn run_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        let mut file = tempfile::tempfile()?;
        file.write_all(input.as_bytes())?;
        file.rewind()?;
        let mut kubectl = self.kubectl(arguments)?;
        kubectl.stdin(file);
        fleet::run(kubectl)
    }

    pub(crate) fn apply(&self, objects: &[Json]) -> Result<()> {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        self.run_with_input(&["apply", "--server-side", "--validate=false", "-f", "-"], &list.to_string()).map(drop)
    }

    pub(crate) fn pods(&self, namespace: &str) -> Result<Vec<Json>> {
        self.list(&format!("/api/v1/namespaces/{namespace}/pods"))
    }

    pub(crate) fn list(&self, path: &str) -> Result<Vec<Json>> {
        let list = self.run(&["get", "--raw", path])?;
        Ok(serde_json::from_value(serde_json::from_str::<Json>(&list)?["items"].take())?)
    }

    /// The response of a Service to a Pod, through cluster DNS and kube-proxy. `None` if it does not answer.
    pub(crate) fn request(&self, namespace: &str, service: &str) -> Result<Option<String>> {
        let script = format!("timeout 5 wget -q -O - http://{service}.{namespace}.svc || true");
        let body = self.run(&["exec", "--namespace=default", CLIENT, "--", "sh", "-c", &script])?;
        Ok(Some(body.trim().to_owned()).filter(|body| !body.is_empty()))
    }

    pub(crate) fn helm(&self, arguments: &[&str]) -> Result<String> {
        let mut helm = Command::new(tools::program(Program::Helm)?);
        helm.env("HOME", self.dir.path()).arg("--kubeconfig").arg(&self.kubeconfig).args(arguments);
        fleet::run(helm)
    }
}

/// Repeats a check until it succeeds. A timeout quotes its last error.
pub(crate) fn eventually<T>(what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match check() {
            Ok(value) => return Ok(value),
            Err(error) if started.elapsed() > fleet::WAIT => {
                return Err(error.context(format!("timed out waiting for {what}")));
            }
            Err(_) => thread::sleep(POLL),
        }
    }
}
