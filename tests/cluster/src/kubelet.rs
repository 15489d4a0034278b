//! Runs the Pods of a test cluster from unpacked images, in bubblewrap.
//!
//! Containers get their Pod's command, environment, volumes and user, as PID 1 on a read-only root. They share this
//! machine's network, in which each Pod has a loopback address of its own. Probes are sent only on request, and limits
//! and seccomp profiles are not applied.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;
use tests_tools::cluster::Client;
use tests_tools::process::Process;
use tests_tools::{Program, fleet, sys, tools};

const SIGTERM: i32 = 15;

pub struct Kubelet {
    cluster: Client,
    /// The first three numbers of the Pods' addresses.
    network: String,
    /// The root folder and configuration of each image, by reference.
    images: BTreeMap<String, (PathBuf, Json)>,
    pods: BTreeMap<String, Pod>,
    /// The last number of each Pod's address. It changes when the Pod is recreated.
    addresses: BTreeMap<String, u8>,
    started: u8,
    dir: tempfile::TempDir,
}

struct Pod {
    object: Json,
    /// Counts the init containers first.
    container: usize,
    process: Process,
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

fn containers(pod: &Json) -> Vec<&Json> {
    items(&pod["spec"]["initContainers"]).chain(items(&pod["spec"]["containers"])).collect()
}

impl Kubelet {
    pub fn new(cluster: &Client) -> Result<Self> {
        let [_, _, high, low] = std::process::id().to_be_bytes();
        Ok(Self {
            cluster: cluster.clone(),
            network: format!("127.{}.{low}", high | 1),
            images: BTreeMap::new(),
            pods: BTreeMap::new(),
            addresses: BTreeMap::new(),
            started: 1,
            dir: tempfile::tempdir()?,
        })
    }

    /// An address that no Pod gets.
    #[must_use]
    pub fn spare_address(&self) -> String {
        format!("{}.1", self.network)
    }

    /// Unpacks an OCI archive as the image `reference`.
    pub fn load(&mut self, reference: &str, archive: &Path) -> Result<()> {
        let layout = self.dir.path().join(format!("image-{}", self.images.len()));
        untar(archive, &layout)?;
        let blob = |descriptor: &Json| layout.join("blobs").join(text(&descriptor["digest"]).replace(':', "/"));
        let read = |path: PathBuf| anyhow::Ok(serde_json::from_slice::<Json>(&fs::read(path)?)?);
        let manifest = read(blob(&read(layout.join("index.json"))?["manifests"][0]))?;
        let root = layout.join("root");
        items(&manifest["layers"]).try_for_each(|layer| untar(&blob(layer), &root))?;
        self.images.insert(reference.to_owned(), (root, read(blob(&manifest["config"]))?["config"].take()));
        Ok(())
    }

    /// Stops deleted Pods, starts new ones and advances init containers. Fails if a container has crashed.
    pub fn sync(&mut self) -> Result<()> {
        let list = self.get("/api/v1/pods")?.context("cannot list Pods")?;
        let is_wanted = |pod: &&Json| {
            pod["metadata"]["deletionTimestamp"].is_null()
                && containers(pod).iter().all(|one| self.images.contains_key(text(&one["image"])))
        };
        let wanted: BTreeMap<String, &Json> =
            items(&list["items"]).filter(is_wanted).map(|pod| (text(&pod["metadata"]["name"]).into(), pod)).collect();
        for (name, mut pod) in std::mem::take(&mut self.pods) {
            if wanted.get(&name).is_none_or(|new| new["metadata"]["uid"] != pod.object["metadata"]["uid"]) {
                self.terminate(&name, pod)?;
                continue;
            }
            if let Some(status) = pod.process.exit_status()? {
                pod.container += 1;
                let was_init = pod.container < containers(&pod.object).len();
                ensure!(status.success() && was_init, "a container of {name} ended: {status}\n{}", self.log(&name));
                pod.process = self.start(&pod.object, pod.container)?;
            }
            self.pods.insert(name, pod);
        }
        for (name, object) in wanted {
            if !self.pods.contains_key(&name) {
                self.started += 1;
                self.addresses.insert(name.clone(), self.started);
                let pod = Pod { object: object.clone(), container: 0, process: self.start(object, 0)? };
                self.pods.insert(name, pod);
            }
        }
        self.write_hosts()
    }

    fn terminate(&mut self, name: &str, mut pod: Pod) -> Result<()> {
        sys::children(pod.process.pid())?.into_iter().try_for_each(|pid| sys::send_signal(pid, SIGTERM))?;
        fleet::wait_for(&format!("{name} to exit after SIGTERM"), || Ok(pod.process.exit_status()?.is_some()))?;
        self.addresses.remove(name);
        Ok(())
    }

    /// Keeps the Pods running until `condition` holds.
    pub fn run_until(&mut self, what: &str, mut condition: impl FnMut(&Self) -> Result<bool>) -> Result<()> {
        let result = fleet::wait_for(what, || self.sync().and_then(|()| condition(self)));
        result.with_context(|| self.pods.keys().map(|pod| format!("== {pod}\n{}", self.log(pod))).collect::<String>())
    }

    #[must_use]
    pub fn log(&self, pod: &str) -> String {
        fs::read_to_string(self.dir.path().join(format!("{pod}.log"))).unwrap_or_default()
    }

    /// The folder behind a PersistentVolumeClaim.
    #[must_use]
    pub fn volume(&self, claim: &str) -> PathBuf {
        self.dir.path().join("claims").join(claim)
    }

    /// The addresses of the Pods with this name prefix whose probes all succeed.
    #[must_use]
    pub fn ready(&self, prefix: &str) -> Vec<String> {
        let pods = self.pods.iter().filter(|(name, _)| name.starts_with(prefix));
        let passes = |(name, pod): &(&String, &Pod)| {
            let container = containers(&pod.object)[pod.container];
            let probes = ["startupProbe", "livenessProbe", "readinessProbe"].map(|probe| &container[probe]["httpGet"]);
            let passes = |probe: &Json| http_probe(&self.address(name), container, probe).unwrap_or(false);
            !probes[2].is_null() && probes.into_iter().filter(|probe| !probe.is_null()).all(passes)
        };
        pods.filter(passes).map(|(name, _)| self.address(name)).collect()
    }

    /// A command with the file system and user of a Pod's current container, as with `kubectl exec`.
    pub fn exec(&self, pod: &str, arguments: &[&str]) -> Result<Command> {
        let pod = self.pods.get(pod).with_context(|| format!("{pod} does not run"))?;
        let (mut command, _) = self.sandbox(&pod.object, containers(&pod.object)[pod.container])?;
        command.args(arguments);
        Ok(command)
    }

    /// The children of process 1 in a Pod's current container that have exited and are not reaped.
    pub fn zombies(&self, pod: &str) -> Result<usize> {
        let pod = self.pods.get(pod).with_context(|| format!("{pod} does not run"))?;
        let first = *sys::children(pod.process.pid())?.first().context("the container has no process")?;
        let is_zombie = |pid: &u32| {
            fs::read_to_string(format!("/proc/{pid}/status")).is_ok_and(|status| status.contains("State:\tZ"))
        };
        Ok(sys::children(first)?.into_iter().filter(is_zombie).count())
    }

    fn address(&self, pod: &str) -> String {
        format!("{}.{}", self.network, self.addresses.get(pod).copied().unwrap_or_default())
    }

    /// Rewrites the file in place, because the containers have it mounted.
    fn write_hosts(&self) -> Result<()> {
        let mut hosts = String::from("127.0.0.1 localhost\n");
        for (name, Pod { object, .. }) in
            self.pods.iter().filter(|(_, pod)| pod.object["spec"]["subdomain"].is_string())
        {
            let (service, namespace) = (text(&object["spec"]["subdomain"]), text(&object["metadata"]["namespace"]));
            let found = self.get(&format!("/api/v1/namespaces/{namespace}/services/{service}"))?.unwrap_or_default();
            if found["spec"]["clusterIP"] == "None" && found["spec"]["publishNotReadyAddresses"] == true {
                hosts.push_str(&format!("{} {name}.{service}.{namespace}.svc\n", self.address(name)));
            }
        }
        let path = self.dir.path().join("hosts");
        if fs::read_to_string(&path).ok().as_ref() != Some(&hosts) {
            fs::write(path, hosts)?;
        }
        Ok(())
    }

    fn get(&self, path: &str) -> Result<Option<Json>> {
        Ok(self.cluster.get_raw(path)?.map(|body| serde_json::from_str(&body)).transpose()?)
    }

    fn start(&self, pod: &Json, index: usize) -> Result<Process> {
        let (name, container) = (text(&pod["metadata"]["name"]), containers(pod)[index]);
        if index == 0 {
            self.write_hosts()?;
            items(&pod["spec"]["volumes"]).try_for_each(|volume| self.prepare_volume(pod, volume))?;
        }
        let (mut command, env) = self.sandbox(pod, container)?;
        let entry_point = &self.images[text(&container["image"])].1["Entrypoint"];
        let program = if container["command"].is_null() { entry_point } else { &container["command"] };
        for argument in items(program).chain(items(&container["args"])) {
            // `:PORT` means all of the Pod's addresses, and would take the port from the other Pods here.
            let host = if text(argument).starts_with(':') { self.address(name) } else { String::new() };
            command.arg(host + &expand(text(argument), &env));
        }
        Process::start(name, command, &self.dir.path().join(format!("{name}.log")))
    }

    fn sandbox(&self, pod: &Json, container: &Json) -> Result<(Command, BTreeMap<String, String>)> {
        let (root, config) = &self.images[text(&container["image"])];
        let (user, group) = text(&config["User"]).split_once(':').context("the image has no numeric user")?;
        let user = pod["spec"]["securityContext"]["runAsUser"].as_u64().map_or(user.to_owned(), |id| id.to_string());
        ensure!(user != "0" && container["securityContext"]["readOnlyRootFilesystem"] == true, "{container}");
        let mut command = Command::new(tools::program(Program::Bubblewrap)?);
        command.args(["--unshare-user", "--disable-userns", "--unshare-pid", "--as-pid-1", "--die-with-parent"]);
        command.args(["--uid", &user, "--gid", group, "--cap-drop", "ALL", "--clearenv", "--chdir", "/"]);
        command.arg("--ro-bind").arg(root).args(["/", "--proc", "/proc", "--dev", "/dev"]);
        // Mount points cannot be created once the root is read-only.
        let inside = |path: &str| root.join(path.trim_start_matches('/'));
        ["/proc", "/dev", "/etc"].iter().try_for_each(|path| fs::create_dir_all(inside(path)))?;
        fs::write(inside("/etc/hosts"), "")?;
        command.arg("--ro-bind").arg(self.dir.path().join("hosts")).arg("/etc/hosts");
        // Without a name server, a name that is not in the hosts file fails at once.
        fs::write(inside("/etc/resolv.conf"), format!("nameserver {}\n", self.spare_address()))?;
        for mount in items(&container["volumeMounts"]) {
            let volume = items(&pod["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"]);
            let path = text(&mount["mountPath"]);
            fs::create_dir_all(inside(path))?;
            command.arg(if mount["readOnly"] == true { "--ro-bind" } else { "--bind" });
            command.arg(self.folder(pod, volume.context("a mount has no volume")?)).arg(path);
        }
        let env = self.environment(pod, container, config)?;
        for (name, value) in &env {
            command.args(["--setenv", name, value]);
        }
        Ok((command, env))
    }

    fn environment(&self, pod: &Json, container: &Json, config: &Json) -> Result<BTreeMap<String, String>> {
        let kubeconfig = fs::read_to_string(self.cluster.kubeconfig())?;
        let server = kubeconfig.lines().find_map(|line| line.trim().strip_prefix("server: https://")?.split_once(':'));
        let (host, port) = server.context("the kubeconfig has no server")?;
        let own = [("KUBERNETES_SERVICE_HOST", host), ("KUBERNETES_SERVICE_PORT", port)];
        let given = items(&config["Env"]).filter_map(|line| text(line).split_once('=')).chain(own);
        let mut env: BTreeMap<String, String> = given.map(|(name, value)| (name.into(), value.into())).collect();
        for variable in items(&container["env"]) {
            let (field, secret) = (&variable["valueFrom"]["fieldRef"], &variable["valueFrom"]["secretKeyRef"]);
            let value = if field.is_object() {
                self.field(pod, text(&field["fieldPath"]))?
            } else if secret.is_object() {
                match self.secret(pod, text(&secret["name"]))?.remove(text(&secret["key"])) {
                    Some(bytes) => String::from_utf8(bytes)?,
                    None if secret["optional"] == true => continue,
                    None => bail!("the Secret of {variable} is missing"),
                }
            } else {
                expand(text(&variable["value"]), &env)
            };
            env.insert(text(&variable["name"]).into(), value);
        }
        Ok(env)
    }

    fn field(&self, pod: &Json, path: &str) -> Result<String> {
        let value = match path.strip_prefix("metadata.labels['").and_then(|rest| rest.strip_suffix("']")) {
            _ if path == "status.podIP" => return Ok(self.address(text(&pod["metadata"]["name"]))),
            Some(label) => pod["metadata"]["labels"].get(label),
            None => pod.pointer(&format!("/{}", path.replace('.', "/"))),
        };
        Ok(text(value.with_context(|| format!("the Pod has no {path}"))?).to_owned())
    }

    fn secret(&self, pod: &Json, name: &str) -> Result<BTreeMap<String, Vec<u8>>> {
        let path = format!("/api/v1/namespaces/{}/secrets/{name}", text(&pod["metadata"]["namespace"]));
        let secret = self.get(&path)?.unwrap_or_default();
        let data = secret["data"].as_object().into_iter().flatten();
        data.map(|(key, value)| Ok((key.clone(), STANDARD.decode(text(value))?))).collect()
    }

    fn folder(&self, pod: &Json, volume: &Json) -> PathBuf {
        match volume["persistentVolumeClaim"]["claimName"].as_str() {
            Some(claim) => self.volume(claim),
            None => self.dir.path().join(text(&pod["metadata"]["uid"])).join(text(&volume["name"])),
        }
    }

    fn prepare_volume(&self, pod: &Json, volume: &Json) -> Result<()> {
        let folder = self.folder(pod, volume);
        fs::create_dir_all(&folder)?;
        let (files, mode) = if let Some(name) = volume["secret"]["secretName"].as_str() {
            (self.secret(pod, name)?, &volume["secret"]["defaultMode"])
        } else if text(&volume["name"]).starts_with("kube-api-access-") {
            let (namespace, account) = (text(&pod["metadata"]["namespace"]), text(&pod["spec"]["serviceAccountName"]));
            let token = self.cluster.kubectl_text(["create", "token", "-n", namespace, account], "")?;
            let ca = fs::read(self.cluster.dir().join("apiserver.crt"))?;
            let files = [("token", token.trim().into()), ("ca.crt", ca), ("namespace", namespace.into())];
            (files.map(|(name, bytes)| (name.to_owned(), bytes)).into(), &volume["projected"]["defaultMode"])
        } else {
            ensure!(volume["emptyDir"].is_object() || volume["persistentVolumeClaim"].is_object(), "{volume}");
            // As a volume driver does that ignores `fsGroupChangePolicy`.
            let mut chmod = Command::new("chmod");
            chmod.args(["-R", "g+rwX"]).arg(&folder);
            return fleet::run(chmod).map(drop);
        };
        // The kubelet's layout, in which each key is a link.
        fs::create_dir_all(folder.join("..data"))?;
        for (name, bytes) in files {
            let path = Path::new("..data").join(&name);
            fs::write(folder.join(&path), bytes)?;
            let mode = u32::try_from(mode.as_u64().context("the volume has no mode")?)?;
            fs::set_permissions(folder.join(&path), fs::Permissions::from_mode(mode))?;
            std::os::unix::fs::symlink(path, folder.join(name))?;
        }
        Ok(())
    }
}

/// Replaces `$(NAME)`.
fn expand(text: &str, env: &BTreeMap<String, String>) -> String {
    env.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("$({name})"), value))
}

fn http_probe(address: &str, container: &Json, probe: &Json) -> Result<bool> {
    let named = items(&container["ports"]).find(|port| port["name"] == probe["port"]);
    let port = named.map_or(&probe["port"], |port| &port["containerPort"]);
    let mut stream = TcpStream::connect(format!("{address}:{port}"))?;
    write!(stream, "GET {} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n", text(&probe["path"]))?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.starts_with("HTTP/1.1 200"))
}

fn untar(archive: &Path, into: &Path) -> Result<()> {
    fs::create_dir_all(into)?;
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--no-same-owner", "--file"]).arg(archive).arg("--directory").arg(into);
    fleet::run(tar).map(drop)
}
