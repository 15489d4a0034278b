//! Starts a real Kubernetes cluster on this machine: etcd and kube-apiserver, and optionally controllers, scheduler and
//! kwok.

mod client;
mod commands;
mod files;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use parking_lot::Mutex;

use crate::audit::{self, Audit};
use crate::fleet;
use crate::process::{Listening, Process};
use crate::tools::{self, Program};
pub use client::Client;
use files::Files;

/// Startup takes about two seconds, but far longer on a machine that is also compiling.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const READY_POLL: Duration = Duration::from_millis(150);
/// Another process can take a free port before the program binds it.
const PORT_ATTEMPTS: usize = 8;

type CommandOf = fn(&Files) -> Result<Command>;

#[derive(Clone, Debug)]
pub struct Options {
    /// Names the cluster and its context in the kubeconfig: lower-case letters, digits and dashes.
    pub name: String,
    /// Also runs controllers, scheduler and one fake node, so that workloads become Available (560 MB instead of 320
    /// MB). Without them no pods are created, and a deleted namespace never goes away.
    pub workloads: bool,
    pub server: Program,
    /// A new or empty work directory to keep afterwards. `None` uses a temporary one.
    pub dir: Option<PathBuf>,
}

impl Options {
    /// etcd and kube-apiserver.
    #[must_use]
    pub fn bare(name: &str) -> Self {
        Self { name: name.into(), workloads: false, server: Program::KubeApiserver, dir: None }
    }

    /// With controllers, scheduler and a node.
    #[must_use]
    pub fn full(name: &str) -> Self {
        Self { workloads: true, ..Self::bare(name) }
    }

    /// Installs the programs that this cluster needs.
    pub fn install_tools(&self) -> Result<()> {
        let mut programs = vec![Program::Etcd, self.server, Program::Kubectl];
        if self.workloads {
            programs.extend([Program::KubeControllerManager, Program::KubeScheduler, Program::Kwok]);
        }
        programs.into_iter().try_for_each(|program| tools::program(program).map(drop))
    }
}

/// A running cluster. Its processes are killed on drop, or when this process exits.
#[derive(Debug)]
pub struct Cluster {
    name: String,
    client: Client,
    workloads: bool,
    server: Program,
    port: u16,
    etcd_port: u16,
    apiserver: Process,
    etcd: Process,
    others: Vec<Process>,
    audit: Mutex<Audit>,
    // Dropped last, so that no process writes to the directory while it is removed.
    files: Files,
}

impl Cluster {
    /// Installs missing tools, starts a cluster and waits until it is ready. Errors quote the end of the failing
    /// program's log.
    pub fn start(options: Options) -> Result<Self> {
        options.install_tools()?;
        let (name, workloads) = (options.name, options.workloads);
        let known = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if name.is_empty() || !name.bytes().all(known) {
            bail!("invalid cluster name {name:?}: use lower-case letters, digits and dashes");
        }
        let files = Files::create(&name, options.dir.as_deref())?;
        let (etcd, etcd_port) = start_on_free_port("etcd", &files.log("etcd"), |port| commands::etcd(&files, port))?;
        let (apiserver, port) = start_on_free_port("kube-apiserver", &files.log("kube-apiserver"), |port| {
            commands::apiserver(options.server, &files, port, etcd_port, workloads)
        })?;
        files.write_kubeconfigs(&name, port)?;
        let client = Client { dir: files.dir().to_owned() };
        let mut cluster = Self {
            name,
            client,
            workloads,
            port,
            etcd_port,
            apiserver,
            etcd,
            others: Vec::new(),
            server: options.server,
            audit: Mutex::default(),
            files,
        };
        cluster.wait_ready()?;
        if workloads {
            cluster.start_workloads()?;
        }
        Ok(cluster)
    }

    /// Starts several clusters in parallel. After an error none is left running.
    pub fn start_all(options: Vec<Options>) -> Result<Vec<Self>> {
        thread::scope(|scope| {
            let starts: Vec<_> = options.into_iter().map(|options| scope.spawn(|| Self::start(options))).collect();
            let results = starts.into_iter().map(|start| {
                start.join().map_err(|_| anyhow!("starting a cluster panicked; see the message above"))?
            });
            // Join all threads before returning the first error.
            results.collect::<Vec<_>>().into_iter().collect()
        })
    }

    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The process ids of the cluster's programs.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        [&self.apiserver, &self.etcd].into_iter().chain(&self.others).map(Process::pid).collect()
    }

    /// All requests that kube-apiserver has answered, and all watches that it has started, in order.
    pub fn audit(&self) -> Result<Vec<audit::Entry>> {
        let mut audit = self.audit.lock();
        Ok(audit.follow(&self.files.audit_log())?.to_vec())
    }

    /// Kills kube-apiserver. Its port stays closed until [`Cluster::start_apiserver`], and etcd keeps the data.
    pub fn stop_apiserver(&mut self) {
        self.apiserver.kill();
    }

    /// Restarts kube-apiserver with the same port and certificate, and waits until it is ready.
    pub fn start_apiserver(&mut self) -> Result<()> {
        if self.apiserver.exit_status()?.is_none() {
            bail!("kube-apiserver of cluster {} still runs: stop it first", self.name);
        }
        let command = || commands::apiserver(self.server, &self.files, self.port, self.etcd_port, self.workloads);
        self.apiserver = restart("kube-apiserver", &self.files.log("kube-apiserver"), self.port, command)?;
        self.wait_ready()
    }

    /// Copies etcd's data to a new folder. The API server is down during the copy.
    pub fn back_up(&mut self, to: &Path) -> Result<()> {
        self.with_data(|data| copy(data, to))
    }

    /// Restores etcd's data from [`Cluster::back_up`]. `None` resets the cluster to empty, with the same address and
    /// certificates.
    pub fn restore(&mut self, backup: Option<&Path>) -> Result<()> {
        self.with_data(|data| {
            fs::remove_dir_all(data).context("remove etcd's data")?;
            backup.map_or(Ok(()), |backup| copy(backup, data))
        })
    }

    /// Stops etcd and kube-apiserver, calls `change` with etcd's data folder, and restarts them.
    fn with_data(&mut self, change: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        self.stop_apiserver();
        self.etcd.kill();
        change(&self.files.path("etcd"))?;
        let command = || commands::etcd(&self.files, self.etcd_port);
        self.etcd = restart("etcd", &self.files.log("etcd"), self.etcd_port, command)?;
        self.start_apiserver()
    }

    /// Kills all processes at once, like a machine failure. The files stay until the value is dropped.
    pub fn kill(&mut self) {
        let mut all: Vec<&mut Process> =
            [&mut self.apiserver, &mut self.etcd].into_iter().chain(&mut self.others).collect();
        for process in &mut all {
            process.begin_kill();
        }
        for process in all {
            process.kill();
        }
    }

    /// Waits until the API server is ready and the `default` namespace exists.
    fn wait_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            self.apiserver.ensure_running()?;
            self.etcd.ensure_running()?;
            if ["/readyz", "/api/v1/namespaces/default"].iter().all(|path| matches!(self.get_raw(path), Ok(Some(_)))) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(self.apiserver.failure(&format!("was not ready within {START_TIMEOUT:?}")));
            }
            thread::sleep(READY_POLL);
        }
    }

    /// Adds the controllers to a bare cluster. Pods are then created, but neither scheduled nor run.
    pub fn start_controllers(&mut self) -> Result<()> {
        let (name, command) = ("kube-controller-manager", commands::controller_manager(&self.files)?);
        self.others.push(Process::start(name, command, &self.files.log(name))?);
        Ok(())
    }

    fn start_workloads(&mut self) -> Result<()> {
        let programs: [(&str, CommandOf); 3] = [
            ("kube-controller-manager", commands::controller_manager),
            ("kube-scheduler", commands::scheduler),
            ("kwok", commands::kwok),
        ];
        for (name, command) in programs {
            let command = command(&self.files)?;
            self.others.push(Process::start(name, command, &self.files.log(name))?);
        }
        self.kubectl_text(["create", "-f", "-"], files::NODE)?;
        let timeout = format!("--timeout={}s", START_TIMEOUT.as_secs());
        let waited = self.kubectl_text(["wait", "--for=condition=Ready", "node/node-1", &timeout], "");
        for process in &mut self.others {
            process.ensure_running()?;
        }
        waited
            .with_context(|| format!("the fake node did not become Ready; see kwok.log in {}", self.dir().display()))?;
        Ok(())
    }
}

impl std::ops::Deref for Cluster {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Starts a program on a free port, retrying if another process takes the port first.
fn start_on_free_port(name: &str, log: &Path, command: impl Fn(u16) -> Result<Command>) -> Result<(Process, u16)> {
    for _ in 0..PORT_ATTEMPTS {
        let port = free_port().context("cannot find a free port on 127.0.0.1")?;
        let mut process = Process::start(name, command(port)?, log)?;
        if process.wait_listening(port, START_TIMEOUT)? == Listening::Yes {
            return Ok((process, port));
        }
    }
    bail!("{name} found its port taken {PORT_ATTEMPTS} times in a row; see {}", log.display())
}

/// Restarts a program on its previous port.
fn restart(name: &str, log: &Path, port: u16, command: impl Fn() -> Result<Command>) -> Result<Process> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let mut process = Process::start(name, command()?, log)?;
        match process.wait_listening(port, START_TIMEOUT)? {
            Listening::Yes => return Ok(process),
            // An outgoing connection may hold the port briefly.
            Listening::PortTaken if Instant::now() < deadline => thread::sleep(READY_POLL),
            Listening::PortTaken => bail!(process.failure("cannot bind its previous port")),
        }
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    command.arg("-r").arg(from).arg(to);
    fleet::run(command).map(drop)
}

/// A free loopback port, which stays [reserved](crate::ports) until this process exits.
pub fn free_port() -> std::io::Result<u16> {
    crate::ports::reserve(0)
}
