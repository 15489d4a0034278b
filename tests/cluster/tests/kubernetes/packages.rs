//! Tests the output of `make dist`: the archive, and the images with the packaged charts. `make test-dist` runs them.

use std::fs;
use std::io::{self, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tests_cluster::kubelet::Kubelet;
use tests_tools::fleet::{self, Repo};
use tests_tools::gitea::{Gitea, ssh_key};
use tests_tools::process::Process;
use tests_tools::sshd::Sshd;
use tests_tools::{Cluster, Options};

use crate::hub_chart::{helm, restricted_namespace};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const HUBS: &str = "drover-hub-";

fn dist() -> Result<PathBuf> {
    Ok(std::env::var_os("DROVER_DIST").context("DROVER_DIST is not set; run `make test-dist`")?.into())
}

fn package(name: &str, suffix: &str) -> Result<PathBuf> {
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    Ok(dist()?.join(format!("{name}-{VERSION}-linux-{arch}.{suffix}")))
}

/// Unpacks the archive and returns its CLI, which takes `dir` as its home.
fn install(dir: &Path) -> Result<impl Fn(&[&str]) -> Command + use<>> {
    let mut tar = Command::new("tar");
    tar.current_dir(dir).arg("-xf").arg(package("drover", "tar.gz")?);
    fleet::run(tar)?;
    let dir = dir.to_owned();
    Ok(move |arguments: &[&str]| {
        let mut drover = Command::new(dir.join(format!("drover-{VERSION}/drover")));
        drover.current_dir(&dir).env_clear().env("HOME", &dir).env("PATH", "/usr/bin:/bin").args(arguments);
        drover
    })
}

#[test]
#[ignore = "needs the packages of `make test-dist`"]
fn the_archive_runs_the_demo_outside_the_checkout() -> Result<()> {
    let mut check = Command::new("sha256sum");
    check.current_dir(dist()?).args(["--check", "--strict", "SHA256SUMS"]);
    ensure!(fleet::run(check)?.lines().count() >= 5, "an archive, two images and two charts");
    let dir = tempfile::tempdir()?;
    fleet::run(install(dir.path())?(&["up", "--until-settled", "2m"])).map(drop)
}

/// Forwards connections to the ready replicas in turn, as a Service does.
fn load_balancer(host: &str, backends: Arc<Mutex<Vec<String>>>) -> Result<String> {
    let listener = TcpListener::bind((host, 0))?;
    let address = listener.local_addr()?.to_string();
    let pipe = |mut from: TcpStream, mut to: TcpStream| {
        thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Both);
        })
    };
    thread::spawn(move || {
        for (turn, client) in listener.incoming().flatten().enumerate() {
            let ready = backends.lock().clone();
            let backend = ready.get(turn % ready.len().max(1)).map(|host| TcpStream::connect((host.as_str(), 7443)));
            if let Some(Ok(server)) = backend {
                pipe(client.try_clone().unwrap(), server.try_clone().unwrap());
                pipe(server, client);
            }
        }
    });
    Ok(address)
}

/// One cluster that runs a hub of three replicas and its own spoke.
struct Installation {
    kubelet: Kubelet,
    backends: Arc<Mutex<Vec<String>>>,
    cluster: Cluster,
    gitea: Gitea,
    repo: Repo,
    dir: tempfile::TempDir,
}

impl Installation {
    fn start() -> Result<Self> {
        let (cluster, dir) = (Cluster::start(Options::full("images"))?, tempfile::tempdir()?);
        let mut kubelet = Kubelet::new(&cluster)?;
        for name in ["drover-hub", "drover-spoke"] {
            kubelet.load(&format!("{name}:{VERSION}"), &package(name, "oci.tar")?)?;
        }
        let (gitea, repo) = (Gitea::start()?, Repo::new(dir.path().join("fleet"))?);
        let this = Self { kubelet, backends: Arc::default(), cluster, gitea, repo, dir };
        this.gitea.create("fleet")?;
        this.push("one")?;

        let key = this.dir.path().join("key");
        ssh_key(&key)?;
        this.gitea.add_ssh_key(&fs::read_to_string(key.with_extension("pub"))?)?;
        restricted_namespace(&this.cluster, "hub")?;
        let data = json!({"ssh-key": fs::read_to_string(key)?, "known_hosts": this.gitea.known_hosts()?});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "git"}, "stringData": data});
        this.cluster.kubectl_text(["create", "-n=hub", "-f", "-"], &secret.to_string())?;

        // The Pods share one network, so each listens on its own address. The uid is one that OpenShift could assign.
        let values = json!({
            "image": {"repository": "drover-hub"},
            "advertise": [load_balancer(&this.kubelet.spare_address(), this.backends.clone())?],
            "source": {"url": this.gitea.ssh("fleet"), "credentials": "git"},
            "credentials": {"git": "git"},
            "web": {"host": "drover.example.com"},
            "listenAddress": "$(POD_IP)",
            "podSecurityContext": {"runAsUser": 1_000_680_000},
            "extraArgs": ["--poll=1s"],
        });
        let chart = dist()?.join(format!("drover-hub-{VERSION}.tgz")).display().to_string();
        helm(&this.cluster, &["install", "drover-hub", &chart, "-n=hub", &format!("--set-json={values}")])?;
        Ok(this)
    }

    /// Commits a Helm chart and a kustomization that each render a ConfigMap with this value.
    fn push(&self, value: &str) -> Result<()> {
        let head = "---\napiVersion: drover.dev/v1alpha1\nkind";
        let bundle = |name| {
            format!(
                "{head}: Bundle\nmetadata: {{name: {name}}}\nspec: {{path: {name}, namespace: shop, targets: [{{selector: {{}}}}]}}\n"
            )
        };
        let cluster = format!("{head}: Cluster\nmetadata: {{name: edge}}\n");
        let map = |name: &str, value: &str| {
            format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata:\n  value: {value}\n")
        };
        for (path, text) in [
            ("drover.yaml", cluster + &bundle("chart") + &bundle("overlay")),
            ("rollout.drover.yaml", fleet::AT_ONCE.into()),
            ("chart/Chart.yaml", "apiVersion: v2\nname: chart\nversion: 1.0.0\n".into()),
            ("chart/values.yaml", format!("value: {value}\n")),
            ("chart/templates/map.yaml", map("chart", "{{ .Values.value }}")),
            ("overlay/kustomization.yaml", "namePrefix: over\nresources: [map.yaml]\n".into()),
            ("overlay/map.yaml", map("lay", value)),
        ] {
            self.repo.write(path, &text)?;
        }
        self.repo.commit(value)?;
        self.gitea.git(self.repo.dir(), &["push", "-q", &self.gitea.https("fleet"), "HEAD:main"]).map(drop)
    }

    fn run_until(&mut self, what: &str, mut condition: impl FnMut(&Kubelet, &Cluster) -> Result<bool>) -> Result<()> {
        self.kubelet.run_until(what, |kubelet| {
            *self.backends.lock() = kubelet.ready(HUBS);
            condition(kubelet, &self.cluster)
        })
    }

    fn wait_deployed(&mut self, value: &str) -> Result<()> {
        self.run_until(&format!("the ConfigMaps to say {value}"), |kubelet, cluster| {
            let has_value = |name| {
                let found = cluster.get_raw(&format!("/api/v1/namespaces/shop/configmaps/{name}")).ok().flatten();
                found.is_some_and(|text| serde_json::from_str::<Json>(&text).unwrap()["data"]["value"] == value)
            };
            let ready = [HUBS, "drover-spoke-"].map(|prefix| kubelet.ready(prefix).len());
            Ok(has_value("chart") && has_value("overlay") && ready == [3, 1])
        })
    }

    /// Deletes Pods, and waits until the kubelet has stopped the old processes.
    fn delete_pods(&mut self, arguments: &[&str]) -> Result<()> {
        self.cluster.kubectl_text([&["delete", "pods", "--force"], arguments].concat(), "")?;
        self.kubelet.sync()
    }
}

#[test]
#[ignore = "needs the packages of `make test-dist`"]
fn the_images_run_the_charts_and_survive_restarts() -> Result<()> {
    let mut site = Installation::start()?;
    site.run_until("three ready replicas", |kubelet, _| Ok(kubelet.ready(HUBS).len() == 3))?;

    // The commands of the chart's notes.
    let drover = install(site.dir.path())?;
    let operator = "drover-hub operator --dir /var/lib/drover-hub/hub --name admin --role admin --context -";
    let context = fleet::run(site.kubelet.exec("drover-hub-0", &operator.split(' ').collect::<Vec<_>>())?)?;
    let config = site.dir.path().join(".config/drover");
    fs::create_dir_all(&config)?;
    fs::write(config.join("context.json"), context)?;
    fs::set_permissions(config.join("context.json"), std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
    let mut join = drover(&["cluster", "join", "edge", "--image", &format!("drover-spoke:{VERSION}"), "--kubeconfig"]);
    join.arg(site.cluster.kubeconfig());
    let mut join = Process::start("join", join, &site.dir.path().join("join.log"))?;
    site.run_until("the join to end", |_, _| Ok(join.exit_status()?.is_some()))?;
    ensure!(join.exit_status()?.unwrap().success(), "{}", fs::read_to_string(join.log())?);
    site.wait_deployed("one")?;
    let account = "system:serviceaccount:drover-system:drover-spoke";
    let audit = site.cluster.audit()?;
    ensure!(audit.iter().any(|entry| entry.user == account && entry.uri.contains("/shop/configmaps/chart")));
    // The source is fetched with ssh, which runs under this uid only with the passwd entry that the hub gives it.
    for program in [&["git", "--version"][..], &["helm", "version"], &["kustomize", "version"]] {
        fleet::run(site.kubelet.exec("drover-hub-1", program)?)?;
    }
    ensure!(fleet::run(site.kubelet.exec("drover-hub-1", &["touch", "/usr/local/bin/file"])?).is_err());

    // Every Pod restarts at once, with a new address and empty temporary volumes.
    site.delete_pods(&["--all", "--all-namespaces"])?;
    site.push("two")?;
    site.wait_deployed("two")?;

    // The replica that created the hub loses its volume.
    let volume = site.kubelet.volume("data-drover-hub-0");
    fs::rename(&volume, volume.with_extension("lost"))?;
    site.delete_pods(&["-n=hub", "drover-hub-0"])?;
    site.push("three")?;
    site.wait_deployed("three")?;
    ensure!(site.kubelet.log("drover-hub-0").contains("joined the hub"), "{}", site.kubelet.log("drover-hub-0"));
    site.run_until("three replicas in the hub's status", |_, _| {
        let status = fleet::run(drover(&["hub", "status", "-o", "json"])).unwrap_or_default();
        Ok(status.matches("\"role\"").count() == 3 && !status.contains("learner"))
    })
}

/// The successful fetches of the replica at `address`, from its metrics.
fn fetches(address: &str) -> Result<u64> {
    let mut stream = TcpStream::connect((address, 9090))?;
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    let metrics = io::read_to_string(stream)?;
    Ok(metrics.lines().find_map(|line| line.strip_prefix("drover_hub_fetches_total ")).context("no metric")?.parse()?)
}

#[test]
#[ignore = "needs the packages of `make test-dist`"]
fn polling_over_ssh_leaves_no_zombies_in_the_hubs_pod() -> Result<()> {
    let (cluster, sshd, dir) = (Cluster::start(Options::full("zombies"))?, Sshd::start()?, tempfile::tempdir()?);
    let mut kubelet = Kubelet::new(&cluster)?;
    kubelet.load(&format!("drover-hub:{VERSION}"), &package("drover-hub", "oci.tar")?)?;
    let repo = Repo::new(dir.path().join("fleet"))?;
    repo.write("rollout.drover.yaml", fleet::AT_ONCE)?;
    repo.commit("first")?;

    restricted_namespace(&cluster, "hub")?;
    let data = sshd.credentials()?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "git"}, "stringData": data});
    cluster.kubectl_text(["create", "-n=hub", "-f", "-"], &secret.to_string())?;
    let values = json!({
        "replicas": 1,
        "image": {"repository": "drover-hub"},
        "advertise": [format!("{}:7443", kubelet.spare_address())],
        "source": {"url": sshd.git_url(repo.dir()), "credentials": "git"},
        "credentials": {"git": "git"},
        "web": {"host": "drover.example.com"},
        "listenAddress": "$(POD_IP)",
        "extraArgs": ["--poll=1s"],
    });
    let chart = dist()?.join(format!("drover-hub-{VERSION}.tgz")).display().to_string();
    helm(&cluster, &["install", "drover-hub", &chart, "-n=hub", &format!("--set-json={values}")])?;

    kubelet.run_until("a ready replica", |kubelet| Ok(kubelet.ready(HUBS).len() == 1))?;
    kubelet.run_until("ten fetches", |kubelet| {
        kubelet.ready(HUBS).first().map_or(Ok(false), |address| Ok(fetches(address)? >= 10))
    })?;
    // Any process is a zombie for a moment, but one that nobody reaps stays.
    kubelet.run_until("a Pod without zombies", |kubelet| Ok(kubelet.zombies("drover-hub-0")? == 0))
}
