//! Plays the kubelet for the spoke's Pods in a cluster that has controllers but no nodes.
//!
//! Each Pod becomes a real `drover-spoke` process with the Pod's arguments and environment, an empty folder for its
//! volume and a token of its service account. An image with the tag `missing` cannot be pulled, and one with the tag
//! `mute` gets ready but does nothing. Unlike [`crate::kubelet`], this needs no image and can inject faults.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use proto_model::token::JoinToken;
use serde_json::{Value as Json, json};
use tests_tools::process::Process;
use tests_tools::{Client, fleet, sys};

use crate::site::kubeconfig_of;

const NAMESPACE: &str = "/api/v1/namespaces/drover-system";
const POLL: Duration = Duration::from_millis(150);
const SIGTERM: i32 = 15;

/// Changes the token that a Pod gets, to make joining fail at a chosen step.
pub type TokenEdit = fn(&mut JoinToken);

/// Stops on drop, and kills its processes.
pub struct SpokePods {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    token_edit: Mutex<Option<TokenEdit>>,
    /// The image of each process that is running, including those of deleted Pods.
    images: Mutex<Vec<String>>,
    last_error: Mutex<String>,
}

impl SpokePods {
    pub fn start(cluster: &Client) -> Result<Self> {
        let shared = Arc::new(Shared::default());
        let dir = tempfile::tempdir()?;
        let mut node = Node { pods: BTreeMap::new(), cluster: cluster.clone(), shared: Arc::clone(&shared), dir };
        let thread = thread::spawn(move || {
            while !node.shared.is_stopped.load(Ordering::Relaxed) {
                // A Pod can be deleted at any moment, so an error only means another try.
                if let Err(error) = node.sync() {
                    *node.shared.last_error.lock() = format!("{error:#}");
                }
                thread::sleep(POLL);
            }
        });
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Applies to the Pods that start from now on.
    pub fn edit_token(&self, edit: Option<TokenEdit>) {
        *self.shared.token_edit.lock() = edit;
    }

    /// Waits until exactly one spoke runs, with an image that has this tag.
    pub fn wait_running(&self, tag: &str) -> Result<()> {
        let is_running = || matches!(&self.shared.images.lock()[..], [image] if image.ends_with(&format!(":{tag}")));
        fleet::wait_for(&format!("only the image {tag} to run"), || Ok(is_running()))
            .with_context(|| format!("running: {:?}; {}", self.shared.images.lock(), self.shared.last_error.lock()))
    }
}

impl Drop for SpokePods {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Node {
    /// By name. Declared before `dir`, so that processes stop before their files are removed.
    pods: BTreeMap<String, Pod>,
    cluster: Client,
    shared: Arc<Shared>,
    dir: tempfile::TempDir,
}

struct Pod {
    image: String,
    process: Option<Process>,
    is_terminating: bool,
    /// The Pod is ready or has failed, and its status says so.
    is_settled: bool,
}

impl Node {
    fn get(&self, path: &str) -> Result<Json> {
        let body = self.cluster.get_raw(&format!("{NAMESPACE}/{path}"))?;
        Ok(body.as_deref().map(serde_json::from_str).transpose()?.unwrap_or_default())
    }

    fn sync(&mut self) -> Result<()> {
        let list = self.get("pods")?;
        let wanted: BTreeMap<&str, &Json> =
            items(&list["items"]).map(|pod| (text(&pod["metadata"]["name"]), pod)).collect();
        let mut images = Vec::new();
        for (name, pod) in &mut self.pods {
            let Some(process) = &mut pod.process else { continue };
            if process.exit_status()?.is_some() {
                continue;
            }
            images.push(pod.image.clone());
            if !wanted.contains_key(name.as_str()) && !std::mem::replace(&mut pod.is_terminating, true) {
                sys::send_signal(process.pid(), SIGTERM)?;
            }
        }
        *self.shared.images.lock() = images;
        for (name, manifest) in wanted {
            if !self.pods.contains_key(name) {
                let pod = self.start(name, &manifest["spec"])?;
                self.pods.insert(name.to_owned(), pod);
            }
            let Some(pod) = self.pods.get_mut(name).filter(|pod| !pod.is_settled) else { continue };
            if let Some(status) = pod.status()? {
                let patch = json!({"status": status}).to_string();
                let args = ["-n", "drover-system", "patch", "pod", name, "--subresource=status", "-p", &patch];
                self.cluster.kubectl_text(args, "")?;
                pod.is_settled = true;
            }
        }
        Ok(())
    }

    fn start(&self, name: &str, spec: &Json) -> Result<Pod> {
        let container = &spec["containers"][0];
        let image = text(&container["image"]).to_owned();
        let mut pod = Pod { image, process: None, is_terminating: false, is_settled: false };
        if pod.image.ends_with(":missing") || pod.image.ends_with(":mute") {
            return Ok(pod);
        }
        let program = text(&container["command"][0]).strip_prefix("/usr/local/bin/").context("not in the image")?;
        let (volume, mount) = (self.dir.path().join(name), text(&container["volumeMounts"][0]["mountPath"]));
        let port = format!(":{}", container["ports"][0]["containerPort"]);
        let mut command = Command::new(fleet::program(program)?);
        command.args(items(&container["args"]).map(text).map(|arg| match arg == port {
            true => "127.0.0.1:0".to_owned(),
            false => arg.replace(mount, &volume.to_string_lossy()),
        }));
        let kubeconfig = volume.with_extension("kubeconfig");
        kubeconfig_of(&self.cluster, text(&spec["serviceAccountName"]), &kubeconfig)?;
        // A shorter Lease is handed over sooner.
        command.arg("--kubeconfig").arg(kubeconfig).env_clear().env("DROVER_TEST_LEASE_SECS", "15");
        for variable in items(&container["env"]) {
            if let Some(value) = self.value_of(variable)? {
                command.env(text(&variable["name"]), value);
            }
        }
        pod.process = Some(Process::start(name, command, &volume.with_extension("log"))?);
        Ok(pod)
    }

    fn value_of(&self, variable: &Json) -> Result<Option<String>> {
        let Some(from) = variable["valueFrom"].get("secretKeyRef") else {
            return Ok(Some(text(&variable["value"]).to_owned()));
        };
        let secret = self.get(&format!("secrets/{}", text(&from["name"])))?;
        let value = match secret["data"][text(&from["key"])].as_str() {
            Some(value) => String::from_utf8(STANDARD.decode(value)?)?,
            None if from["optional"] == true => return Ok(None),
            None => bail!("{from} does not exist"),
        };
        let Some(edit) = self.shared.token_edit.lock().filter(|_| variable["name"] == "DROVER_TOKEN") else {
            return Ok(Some(value));
        };
        let mut token = JoinToken::parse(&value)?;
        edit(&mut token);
        Ok(Some(token.encode()))
    }
}

impl Pod {
    /// `None` while the spoke is starting.
    fn status(&mut self) -> Result<Option<Json>> {
        // Ready since long ago, so that no test waits out `minReadySeconds`.
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"});
        let running = json!({"phase": "Running", "conditions": [ready]});
        if self.image.ends_with(":mute") {
            return Ok(Some(running));
        }
        let mut container =
            json!({"name": "spoke", "image": self.image, "imageID": "", "ready": false, "restartCount": 0});
        let Some(process) = &mut self.process else {
            container["state"] = json!({"waiting": {"reason": "ImagePullBackOff", "message": "manifest unknown"}});
            return Ok(Some(json!({"containerStatuses": [container]})));
        };
        let exit = process.exit_status()?;
        let log = std::fs::read_to_string(process.log())?;
        if let Some(exit) = exit {
            container["state"] = json!({"waiting": {"reason": "CrashLoopBackOff"}});
            container["lastState"] = json!({"terminated": {"exitCode": exit.code(), "message": log}});
            return Ok(Some(json!({"phase": "Running", "containerStatuses": [container]})));
        }
        Ok(is_ready(&log).then_some(running))
    }
}

/// Runs the readiness probe at the address in the spoke's log.
fn is_ready(log: &str) -> bool {
    let probe = || {
        let (address, _) = log.split_once("serving metrics and probes address=")?.1.split_once('\n')?;
        let (mut stream, mut response) = (TcpStream::connect(address).ok()?, String::new());
        stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: spoke\r\n\r\n").ok()?;
        stream.read_to_string(&mut response).ok()?;
        Some(response.starts_with("HTTP/1.1 200"))
    };
    probe().unwrap_or(false)
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}
