//! A real Kubernetes cluster of one machine: etcd and kube-apiserver, and on request everything that workloads need.

mod client;
mod commands;
mod files;

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};

use crate::audit::{self, Audit};
use crate::fleet;
use crate::process::{Listening, Process};
use crate::tools::{self, Program};
pub use client::Client;
use files::Files;

/// A cluster is up in two seconds; machines that compile beside it take their time.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Between two questions whether the server is ready.
const READY_POLL: Duration = Duration::from_millis(150);
/// The port that the system offers is free only until someone else takes it.
const PORT_ATTEMPTS: usize = 8;

type CommandOf = fn(&Files) -> Result<Command>;

/// What a cluster is to be like.
#[derive(Clone, Debug)]
pub struct Options {
    /// Names the cluster and its context in the kubeconfig: lower-case letters, digits and dashes.
    pub name: String,
    /// Runs controllers, scheduler and one fake node, so that workloads become Available (560 MB instead of 320 MB).
    /// Without them objects are only stored: nothing makes pods, and a deleted namespace stays.
    pub workloads: bool,
    /// The work directory, new or empty, kept at the end; `None`: a temporary one, removed at the end.
    pub dir: Option<PathBuf>,
}

impl Options {
    /// etcd and kube-apiserver.
    #[must_use]
    pub fn bare(name: &str) -> Self {
        Self { name: name.into(), workloads: false, dir: None }
    }

    /// With controllers, scheduler and a node.
    #[must_use]
    pub fn full(name: &str) -> Self {
        Self { workloads: true, ..Self::bare(name) }
    }

    /// Installs the programs that such a cluster runs.
    ///
    /// # Errors
    /// Those of [`tools::program`].
    pub fn install_tools(&self) -> Result<()> {
        let mut programs = vec![Program::Etcd, Program::KubeApiserver, Program::Kubectl];
        if self.workloads {
            programs.extend([Program::KubeControllerManager, Program::KubeScheduler, Program::Kwok]);
        }
        programs.into_iter().try_for_each(|program| tools::program(program).map(drop))
    }
}

/// A running cluster; all its processes end with the value, and with this process.
#[derive(Debug)]
pub struct Cluster {
    name: String,
    client: Client,
    workloads: bool,
    port: u16,
    etcd_port: u16,
    apiserver: Process,
    etcd: Process,
    others: Vec<Process>,
    audit: Mutex<Audit>,
    // Last, so that nobody writes into a directory that is being removed.
    files: Files,
}

impl Cluster {
    /// Builds the tools if need be, starts a cluster and waits until it is ready.
    ///
    /// # Errors
    /// If the tools cannot be built, or a program does not come up in time; the error quotes the end of its log.
    pub fn start(options: Options) -> Result<Self> {
        options.install_tools()?;
        let (name, workloads) = (options.name, options.workloads);
        let known = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if name.is_empty() || !name.bytes().all(known) {
            bail!("a cluster cannot be called {name:?}: use lower-case letters, digits and dashes");
        }
        let files = Files::create(&name, options.dir.as_deref())?;
        let (etcd, etcd_port) = start_on_free_port("etcd", &files.log("etcd"), |port| commands::etcd(&files, port))?;
        let (apiserver, port) = start_on_free_port("kube-apiserver", &files.log("kube-apiserver"), |port| {
            commands::apiserver(&files, port, etcd_port, workloads)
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
            audit: Mutex::default(),
            files,
        };
        cluster.wait_ready()?;
        if workloads {
            cluster.start_workloads()?;
        }
        Ok(cluster)
    }

    /// Starts several clusters at the same time.
    ///
    /// # Errors
    /// Those of [`Cluster::start`]; then none is left running.
    pub fn start_all(options: Vec<Options>) -> Result<Vec<Self>> {
        thread::scope(|scope| {
            let starts: Vec<_> = options.into_iter().map(|options| scope.spawn(|| Self::start(options))).collect();
            let ended = starts.into_iter().map(|start| {
                start.join().map_err(|_| anyhow!("starting a cluster panicked; its message stands above"))?
            });
            // All are joined before the first error is handed on.
            ended.collect::<Vec<_>>().into_iter().collect()
        })
    }

    /// The name, which is that of the context in the kubeconfig too.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The process ids of everything that was started and not stopped.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        [&self.apiserver, &self.etcd].into_iter().chain(&self.others).map(Process::pid).collect()
    }

    /// The requests that kube-apiserver has answered since the cluster began (watches: has begun to answer), in order.
    ///
    /// # Errors
    /// If the audit log cannot be read.
    pub fn audit(&self) -> Result<Vec<audit::Entry>> {
        let mut audit = self.audit.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(audit.follow(&self.files.audit_log())?.to_vec())
    }

    /// Kills kube-apiserver. Its port stays closed until [`Cluster::start_apiserver`], and etcd keeps the data.
    pub fn stop_apiserver(&mut self) {
        self.apiserver.kill();
    }

    /// Starts kube-apiserver again, on the same port with the same certificate, and waits until it is ready.
    ///
    /// # Errors
    /// If it still runs or does not come up in time.
    pub fn start_apiserver(&mut self) -> Result<()> {
        if self.apiserver.ended()?.is_none() {
            bail!("kube-apiserver of cluster {} still runs: stop it first", self.name);
        }
        let command = || commands::apiserver(&self.files, self.port, self.etcd_port, self.workloads);
        self.apiserver = start_again("kube-apiserver", &self.files.log("kube-apiserver"), self.port, command)?;
        self.wait_ready()
    }

    /// Copies etcd's data to a folder that does not exist yet. The cluster is away meanwhile.
    ///
    /// # Errors
    /// The disk, or a program that does not come up again.
    pub fn back_up(&mut self, to: &Path) -> Result<()> {
        self.with_data(|data| copy(data, to))
    }

    /// Puts etcd's data back to what [`Cluster::back_up`] copied; `None`: the cluster is as one that was just installed,
    /// with the same address and certificates.
    ///
    /// # Errors
    /// The disk, or a program that does not come up again.
    pub fn put_back(&mut self, backup: Option<&Path>) -> Result<()> {
        self.with_data(|data| {
            fs::remove_dir_all(data).context("remove etcd's data")?;
            backup.map_or(Ok(()), |backup| copy(backup, data))
        })
    }

    /// Does something with the folder of etcd's data while neither etcd nor kube-apiserver runs.
    fn with_data(&mut self, act: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        self.stop_apiserver();
        self.etcd.kill();
        act(&self.files.path("etcd"))?;
        let command = || commands::etcd(&self.files, self.etcd_port);
        self.etcd = start_again("etcd", &self.files.log("etcd"), self.etcd_port, command)?;
        self.start_apiserver()
    }

    /// Kills everything at once, as if the machine were gone; the files stay until the value is dropped.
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

    /// Waits until requests succeed, and until there is a namespace to make objects in.
    fn wait_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            self.apiserver.must_run()?;
            self.etcd.must_run()?;
            if ["/readyz", "/api/v1/namespaces/default"].iter().all(|path| matches!(self.get_raw(path), Ok(Some(_)))) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(self.apiserver.failure(&format!("was not ready within {START_TIMEOUT:?}")));
            }
            thread::sleep(READY_POLL);
        }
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
            process.must_run()?;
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

/// Starts a program on a port that the system chooses, and on another one if that is taken meanwhile.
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

/// Starts a program again on the port that it had.
fn start_again(name: &str, log: &Path, port: u16, command: impl Fn() -> Result<Command>) -> Result<Process> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let mut process = Process::start(name, command()?, log)?;
        match process.wait_listening(port, START_TIMEOUT)? {
            Listening::Yes => return Ok(process),
            // An outgoing connection of some program may hold the port for a moment.
            Listening::PortTaken if Instant::now() < deadline => thread::sleep(READY_POLL),
            Listening::PortTaken => bail!(process.failure("does not get its port back")),
        }
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    command.arg("-r").arg(from).arg(to);
    fleet::run(command).map(drop)
}

/// A port of 127.0.0.1 that is free at this moment.
///
/// # Errors
/// No socket can be opened.
pub fn free_port() -> std::io::Result<u16> {
    Ok(TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port())
}
