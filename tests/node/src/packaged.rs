//! Installs Drover in the cluster from the images and charts of `make dist`, under the restricted Pod Security profile.
//!
//! Nothing here assumes that Pods can reach this machine. The hub reads Git from a volume that it shares with a toolbox
//! Pod, commits are pushed through `kubectl exec`, and the CLI and the console go through `kubectl port-forward`.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::cluster::free_port;
use tests_tools::fleet::{self, Repo};
use tests_tools::node::architecture;
use tests_tools::process::Process;

use crate::cluster::{Cluster, eventually};
use crate::manifests::object;
use crate::site::{CANARY, Installation, LATER, declare_clusters, supply_zone};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The hub's namespace and release.
pub(crate) const HUB: &str = "drover-hub";
pub(crate) const IN_HUB: &str = "--namespace=drover-hub";
/// A Pod of the hub's image, which has Git and the CLI.
pub(crate) const TOOLBOX: &str = "toolbox";
/// An administrator's context in the toolbox, which reaches the hub through its Service.
pub(crate) const TOOLBOX_CONTEXT: &str = "/srv/context.json";
const SOURCE: &str = "/srv/fleet.git";

pub(crate) struct Packaged {
    _port_forward: Process,
    repo: Repo,
    /// Holds the unpacked archive and the context.
    dir: PathBuf,
}

pub(crate) fn chart(dist: &Path, name: &str) -> String {
    dist.join(format!("{name}-{VERSION}.tgz")).display().to_string()
}

fn package(dist: &Path, name: &str, suffix: &str) -> PathBuf {
    dist.join(format!("{name}-{VERSION}-linux-{}.{suffix}", architecture()))
}

pub(crate) fn push_image(cluster: &Cluster, dist: &Path, name: &str) -> Result<()> {
    cluster.push(&package(dist, name, "oci.tar"), &format!("{name}:{VERSION}"))
}

impl Packaged {
    pub(crate) fn install(cluster: &Cluster, dist: &Path) -> Result<Self> {
        let dir = cluster.dir.path().to_owned();
        for name in ["drover-hub", "drover-spoke"] {
            push_image(cluster, dist, name)?;
        }
        let mut tar = Command::new("tar");
        tar.current_dir(&dir).arg("-xf").arg(package(dist, "drover", "tar.gz"));
        fleet::run(tar)?;

        start_toolbox(cluster)?;
        let repo = Repo::new(dir.join("fleet"))?;
        declare_clusters(&repo)?;
        push(&repo, cluster)?;

        let (api_port, web_port) = (free_port()?, free_port()?);
        install_hub(cluster, dist, web_port)?;
        let ports = [format!("{api_port}:7443"), format!("{web_port}:8080")];
        let forward = cluster.kubectl(&["port-forward", IN_HUB, "drover-hub-0", &ports[0], &ports[1]])?;
        let forward = Process::start("port-forward", forward, &dir.join("port-forward.log"))?;
        write_contexts(cluster, &dir.join("context.json"), api_port)?;

        let this = Self { _port_forward: forward, repo, dir };
        this.install_spokes(cluster, dist)?;
        Ok(this)
    }

    fn install_spokes(&self, cluster: &Cluster, dist: &Path) -> Result<()> {
        let token = |name: &str| {
            eventually("a join token", || {
                let mut drover = self.cli();
                drover.args(["cluster", "join-token", "--cluster", name]);
                Ok(fleet::run(drover)?.trim().to_owned())
            })
        };
        let image = cluster.image("drover-spoke");
        let values = json!({"cluster": CANARY, "ask": "logs", "image": {"repository": image}, "token": token(CANARY)?});
        cluster.apply(&[restricted_namespace("drover-system")])?;
        supply_zone(cluster, self.cli())?;
        let (chart, values) = (chart(dist, "drover-spoke"), format!("--set-json={values}"));
        cluster.helm(&["install", "drover-spoke", &chart, "--namespace=drover-system", &values])?;

        let container = json!({
            "image": format!("{image}:{VERSION}"),
            "args": ["--memory", "--cluster", LATER, "--dir", "/srv/state"],
            "env": [{"name": "DROVER_TOKEN", "value": token(LATER)?}],
        });
        cluster.apply(&[restricted_pod(LATER, container, &json!({"name": "srv", "emptyDir": {}}))])
    }
}

impl Installation for Packaged {
    fn repo(&self) -> &Repo {
        &self.repo
    }

    fn push(&self, cluster: &Cluster) -> Result<()> {
        push(&self.repo, cluster)
    }

    fn cli(&self) -> Command {
        let mut drover = Command::new(self.dir.join(format!("drover-{VERSION}/drover")));
        drover.env_clear().env("HOME", &self.dir).env("DROVER_CONTEXT", self.dir.join("context.json"));
        drover
    }

    fn logs(&self, cluster: &Cluster) -> Vec<(String, String)> {
        let hubs = (0..3).map(|index| (format!("hub-{index}"), IN_HUB, format!("{HUB}-{index}")));
        let spokes = [
            (format!("spoke-{CANARY}"), "--namespace=drover-system", "deployment/drover-spoke".to_owned()),
            (format!("spoke-{LATER}"), IN_HUB, LATER.to_owned()),
        ];
        let log = |(name, namespace, pod): (String, &str, String)| {
            (name, cluster.run(&["logs", namespace, &pod]).unwrap_or_else(|error| error.to_string()))
        };
        hubs.chain(spokes).map(log).collect()
    }
}

pub(crate) fn restricted_namespace(name: &str) -> Json {
    let mut namespace = object("v1", "Namespace", name);
    namespace["metadata"]["labels"] = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    namespace
}

/// A Pod in the hub's namespace, with the volume `srv`.
fn restricted_pod(name: &str, mut container: Json, volume: &Json) -> Json {
    container["name"] = name.into();
    container["securityContext"] = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    container["volumeMounts"] = json!([{"name": "srv", "mountPath": "/srv"}]);
    let mut pod = object("v1", "Pod", name);
    pod["metadata"]["namespace"] = HUB.into();
    pod["spec"] = json!({
        "securityContext": {"runAsNonRoot": true, "fsGroup": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
        "volumes": [volume],
    });
    pod
}

fn source_volume() -> Json {
    json!({"name": "srv", "persistentVolumeClaim": {"claimName": "source"}})
}

fn start_toolbox(cluster: &Cluster) -> Result<()> {
    let mut claim = object("v1", "PersistentVolumeClaim", "source");
    claim["metadata"]["namespace"] = HUB.into();
    claim["spec"] = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let container = json!({"image": cluster.image(&format!("{HUB}:{VERSION}")), "command": ["sleep", "infinity"]});
    let objects = [restricted_namespace(HUB), claim, restricted_pod(TOOLBOX, container, &source_volume())];
    // A new namespace has no service account at first.
    eventually("the toolbox to be admitted", || cluster.apply(&objects))?;
    cluster.run(&["wait", IN_HUB, "--for=condition=Ready", "--timeout=4m", "pod", TOOLBOX])?;
    cluster.run(&["exec", IN_HUB, TOOLBOX, "--", "git", "init", "--bare", "--initial-branch=main", SOURCE]).map(drop)
}

fn push(repo: &Repo, cluster: &Cluster) -> Result<()> {
    let kubectl = cluster.kubectl(&["exec", "--stdin", IN_HUB, TOOLBOX, "--"])?;
    // See git-remote-ext(1) for the escapes.
    let words = std::iter::once(kubectl.get_program()).chain(kubectl.get_args());
    let words: Vec<String> = words.map(|word| word.to_string_lossy().replace('%', "%%").replace(' ', "% ")).collect();
    let remote = format!("ext::{} git %s {SOURCE}", words.join(" "));
    repo.git(&["-c", "protocol.ext.allow=always", "push", "--quiet", &remote, "HEAD:main"]).map(drop)
}

fn install_hub(cluster: &Cluster, dist: &Path, web_port: u16) -> Result<()> {
    let values = json!({
        "image": {"repository": cluster.image(HUB)},
        "source": {"url": SOURCE},
        "extraArgs": [format!("--web-url=http://127.0.0.1:{web_port}")],
        "extraVolumes": [source_volume()],
        "extraVolumeMounts": [{"name": "srv", "mountPath": "/srv", "readOnly": true}],
    });
    cluster.helm(&["install", HUB, &chart(dist, HUB), IN_HUB, &format!("--set-json={values}")])?;
    cluster.run(&["rollout", "status", IN_HUB, "--timeout=5m", "statefulset", HUB]).map(drop)
}

/// Creates an administrator as the chart's notes describe, for the toolbox and for this machine.
fn write_contexts(cluster: &Cluster, path: &Path, api_port: u16) -> Result<()> {
    let operator = "drover-hub operator --dir /var/lib/drover-hub/hub --name admin --role admin --context -";
    let arguments: Vec<&str> = ["exec", IN_HUB, "drover-hub-0", "--"].into_iter().chain(operator.split(' ')).collect();
    let context = cluster.run(&arguments)?;
    let write = format!("umask 077 && cat > {TOOLBOX_CONTEXT}");
    cluster.run_with_input(&["exec", "--stdin", IN_HUB, TOOLBOX, "--", "sh", "-c", &write], &context)?;

    let mut context: Json = serde_json::from_str(&context)?;
    ensure!(context["addresses"] == json!(["drover-hub.drover-hub.svc:7443"]), "{}", context["addresses"]);
    context["addresses"] = json!([format!("127.0.0.1:{api_port}")]);
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    Ok(file.write_all(context.to_string().as_bytes())?)
}
