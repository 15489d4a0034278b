//! A test fleet of real processes: a Git repository, a hub and spokes, connected over loopback on free ports.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value as Json;

use crate::process::{self, Process};
pub use crate::programs::program;
use crate::tools::{self, Program};

/// Timeout for anything that a test waits for.
pub const WAIT: Duration = Duration::from_secs(240);
/// Bounds of the poll interval. Each poll starts a process.
const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_millis(500);

/// Paces a polling loop. The interval grows, because polls take CPU from the programs being waited for.
#[derive(Debug)]
struct Poller {
    started: Instant,
}

impl Poller {
    fn new() -> Self {
        Self { started: Instant::now() }
    }

    /// Sleeps until the next poll. Returns false after the timeout.
    fn wait(&self) -> bool {
        let waited = self.started.elapsed();
        std::thread::sleep((waited / 8).clamp(POLL_MIN, POLL_MAX));
        waited < WAIT
    }
}

static PROGRAMS_DIR: OnceLock<PathBuf> = OnceLock::new();

/// Makes every fleet of this process take its programs from another folder.
pub fn set_programs_dir(dir: &Path) -> Result<()> {
    PROGRAMS_DIR.set(dir.to_owned()).map_err(|_| anyhow!("the folder of the programs is already set"))
}

/// The folder that contains Drover's binaries.
pub fn programs_dir() -> Result<PathBuf> {
    if let Some(dir) = PROGRAMS_DIR.get() {
        return Ok(dir.clone());
    }
    Ok(program("drover-hub")?.with_file_name(""))
}

/// Runs a program and returns its stdout. A failure quotes its output.
pub fn run(command: Command) -> Result<String> {
    let command_line = format!("{command:?}");
    let output = process::output(command)?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command_line} exited with {}: {errors}{text}", output.status);
    Ok(text)
}

/// A rollout policy without waves, for tests that are not about rollouts.
pub const AT_ONCE: &str =
    "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\nspec: {waves: [{}]}\n";

/// A Git repository that a hub reads.
#[derive(Debug)]
pub struct Repo {
    dir: PathBuf,
}

impl Repo {
    /// Creates an empty repository with the branch `main`.
    pub fn new(dir: PathBuf) -> Result<Self> {
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        let repo = Self { dir };
        repo.git(&["init", "--quiet", "--initial-branch=main"])?;
        Ok(repo)
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Runs git with a fixed author and without this machine's Git configuration.
    pub fn git(&self, args: &[&str]) -> Result<String> {
        let mut command = Command::new("git");
        command.current_dir(&self.dir).args(args);
        for (key, value) in [
            ("GIT_CONFIG_GLOBAL", "/dev/null"),
            ("GIT_CONFIG_SYSTEM", "/dev/null"),
            ("GIT_AUTHOR_NAME", "Test"),
            ("GIT_AUTHOR_EMAIL", "test@example.com"),
            ("GIT_COMMITTER_NAME", "Test"),
            ("GIT_COMMITTER_EMAIL", "test@example.com"),
        ] {
            command.env(key, value);
        }
        run(command)
    }

    /// Writes a file.
    pub fn write(&self, path: &str, text: &str) -> Result<()> {
        let path = self.dir.join(path);
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent).context("cannot make a folder of the repository")?;
        }
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Copies a folder into it.
    pub fn copy(&self, from: &Path) -> Result<()> {
        let mut command = Command::new("cp");
        command.arg("-r").arg(from.join(".")).arg(&self.dir);
        run(command).map(drop)
    }

    /// Commits everything and returns the full commit id.
    pub fn commit(&self, message: &str) -> Result<String> {
        self.git(&["add", "--all"])?;
        self.git(&["commit", "--quiet", "--allow-empty", "--message", message])?;
        Ok(self.git(&["rev-parse", "HEAD"])?.trim().to_owned())
    }
}

/// The kind of cluster that a spoke manages.
#[derive(Clone, Debug)]
pub enum Backend {
    Memory,
    /// The API server in this kubeconfig.
    Kube(PathBuf),
    /// Hosts, with the pinned `ansible-playbook` unless these further arguments name another.
    Ansible(Vec<String>),
}

/// A hub and its spokes. All processes are killed on drop.
#[derive(Debug)]
pub struct Fleet {
    // Declared before `dir`, so that processes stop before their files are removed.
    spokes: BTreeMap<String, Process>,
    hub: Option<Process>,
    backends: BTreeMap<String, Backend>,
    pub repo: Repo,
    url: Option<String>,
    hub_args: Vec<String>,
    hub_env: Vec<(String, String)>,
    spoke_args: Vec<String>,
    renderers: Vec<String>,
    programs: PathBuf,
    spoke_programs: Option<PathBuf>,
    env: Vec<(String, String)>,
    starts: usize,
    dir: tempfile::TempDir,
}

impl Fleet {
    /// Initializes a hub with a new repository, without starting it.
    pub fn new() -> Result<Self> {
        Self::with_address(|_| Ok("127.0.0.1:0".to_owned()))
    }

    /// Like [`Fleet::new`]. `address` gets the hub's directory and returns the address to advertise.
    pub fn with_address(address: impl FnOnce(&Path) -> Result<String>) -> Result<Self> {
        Self::init(&programs_dir()?, address)
    }

    /// Like [`Fleet::new`], with the programs of another release.
    pub fn with_programs(programs: &Path) -> Result<Self> {
        Self::init(programs, |_| Ok("127.0.0.1:0".to_owned()))
    }

    fn init(programs: &Path, address: impl FnOnce(&Path) -> Result<String>) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a temporary folder")?;
        let repo = Repo::new(dir.path().join("source"))?;
        repo.write("rollout.drover.yaml", AT_ONCE)?;
        let fleet = Self {
            spokes: BTreeMap::new(),
            hub: None,
            backends: BTreeMap::new(),
            repo,
            url: None,
            hub_args: Vec::new(),
            hub_env: Vec::new(),
            spoke_args: Vec::new(),
            renderers: Vec::new(),
            programs: programs.to_owned(),
            spoke_programs: None,
            env: Vec::new(),
            starts: 0,
            dir,
        };
        let mut init = fleet.command("drover-hub");
        init.args(["init", "--advertise", &address(&fleet.hub_dir())?, "--dir"]).arg(fleet.hub_dir());
        init.arg("--context").arg(fleet.context());
        run(init)?;
        crate::ports::reserve_recorded(&fleet.hub_dir().join("port"))?;
        Ok(fleet)
    }

    /// Takes programs from another folder from now on. Running processes are left alone.
    pub fn use_programs(&mut self, programs: &Path) {
        programs.clone_into(&mut self.programs);
        self.spoke_programs = None;
    }

    /// Like [`Fleet::use_programs`], for spokes only.
    pub fn use_spoke_of(&mut self, programs: &Path) {
        self.spoke_programs = Some(programs.to_owned());
    }

    /// Sets environment variables for every program that starts from now on.
    pub fn env(&mut self, env: impl IntoIterator<Item = (String, String)>) {
        self.env.extend(env);
    }

    /// A command for one of Drover's programs.
    #[must_use]
    pub fn command(&self, name: &str) -> Command {
        let other = if name == "drover-spoke" { self.spoke_programs.as_ref() } else { None };
        let mut command = Command::new(other.unwrap_or(&self.programs).join(name));
        for variable in ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY"] {
            command.env_remove(variable).env_remove(variable.to_lowercase());
        }
        command.envs(self.env.iter().cloned());
        command
    }

    /// Makes the hub follow a remote repository from its next start.
    pub fn follow(&mut self, url: &str) {
        self.url = Some(url.to_owned());
    }

    /// Sets extra arguments for `drover-hub run`.
    pub fn hub_args(&mut self, args: &[&str]) {
        self.hub_args = args.iter().map(|arg| (*arg).to_owned()).collect();
    }

    /// Sets extra environment variables for `drover-hub run`.
    pub fn hub_env(&mut self, env: impl IntoIterator<Item = (String, String)>) {
        self.hub_env = env.into_iter().collect();
    }

    /// Sets extra arguments for the spokes that start from now on.
    pub fn spoke_args(&mut self, args: &[&str]) {
        self.spoke_args = args.iter().map(|arg| (*arg).to_owned()).collect();
    }

    /// Gives the hub the pinned Kustomize and Helm from its next start.
    pub fn use_renderers(&mut self) -> Result<()> {
        for (flag, program) in [("--kustomize", Program::Kustomize), ("--helm", Program::Helm)] {
            let path = tools::program(program)?.to_string_lossy().into_owned();
            self.renderers.extend([flag.to_owned(), path]);
        }
        Ok(())
    }

    /// Sets the hub's Helm binary. The file may be created later.
    pub fn use_helm(&mut self, file: &Path) {
        self.renderers.extend(["--helm".to_owned(), file.to_string_lossy().into_owned()]);
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    #[must_use]
    pub fn hub_dir(&self) -> PathBuf {
        self.dir.path().join("hub")
    }

    /// The first administrator's context file.
    #[must_use]
    pub fn context(&self) -> PathBuf {
        self.dir.path().join("context.json")
    }

    /// Makes the administrator bypass the advertised address, and returns the hub's port on loopback.
    pub fn connect_admin_directly(&self) -> Result<u16> {
        let port: u16 = std::fs::read_to_string(self.hub_dir().join("port"))?.trim().parse()?;
        let mut context: Json = serde_json::from_slice(&std::fs::read(self.context())?)?;
        context["addresses"] = vec![format!("127.0.0.1:{port}")].into();
        std::fs::write(self.context(), context.to_string())?;
        Ok(port)
    }

    /// Starts the hub and waits until it is ready.
    pub fn start_hub(&mut self) -> Result<()> {
        self.starts += 1;
        let log = self.dir.path().join(format!("hub-{}.log", self.starts));
        let mut command = self.command("drover-hub");
        command.args(["run", "--listen", "127.0.0.1:0", "--print-ready", "--dir"]);
        let here = self.repo.dir().as_os_str();
        let source = self.url.as_ref().map_or(here, OsStr::new);
        command.arg(self.hub_dir()).arg("--source").arg(source).args(["--ref", "main"]);
        command.args(&self.renderers).args(&self.hub_args).envs(self.hub_env.iter().cloned());
        let mut hub = Process::start("drover-hub", command, &log)?;
        let poller = Poller::new();
        loop {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            if text.contains("\"ready\":true") {
                break;
            }
            if let Some(status) = hub.exit_status()? {
                bail!("drover-hub exited with {status}: {text}");
            }
            ensure!(poller.wait(), "drover-hub is not ready: {text}");
        }
        self.hub = Some(hub);
        Ok(())
    }

    /// Kills the hub with SIGKILL.
    pub fn kill_hub(&mut self) {
        self.hub = None;
    }

    /// The hub's process id, while it runs.
    #[must_use]
    pub fn hub_pid(&self) -> Option<u32> {
        self.hub.as_ref().map(Process::pid)
    }

    /// Whether the hub was started and has not exited.
    pub fn is_hub_running(&mut self) -> Result<bool> {
        let ended = self.hub.as_mut().map(Process::exit_status).transpose()?;
        Ok(ended.is_some_and(|ended| ended.is_none()))
    }

    /// The hub's log since its last start.
    #[must_use]
    pub fn hub_log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("hub-{}.log", self.starts))).unwrap_or_default()
    }

    /// The base URL of the webhook listener. Requires `--hooks` in the hub's arguments.
    pub fn hooks(&self) -> Result<String> {
        self.endpoint("hooks")
    }

    /// The URL of the hub's `hooks` or `metrics` listener.
    ///
    /// # Errors
    /// The hub was started without that flag.
    pub fn endpoint(&self, name: &str) -> Result<String> {
        let log = self.hub_log();
        let line = log.lines().find(|line| line.contains("\"ready\":true")).context("the hub is not ready")?;
        let ready: Json = serde_json::from_str(line)?;
        Ok(format!("http://{}", ready[name].as_str().with_context(|| format!("the hub was started without --{name}"))?))
    }

    /// Creates a join token for a cluster and starts its spoke.
    pub fn join(&mut self, cluster: &str, backend: Backend) -> Result<()> {
        self.join_with(cluster, backend, &[])
    }

    /// Like [`Fleet::join`], with further flags for the token.
    pub fn join_with(&mut self, cluster: &str, backend: Backend, flags: &[&str]) -> Result<()> {
        let token = self.drover(&[&["cluster", "join-token", "--cluster", cluster], flags].concat())?;
        self.backends.insert(cluster.to_owned(), backend);
        self.start_spoke_with(cluster, Some(token.trim()))
    }

    /// Joins in-memory clusters and waits until all are connected, because [`Fleet::wait_settled`] ignores disconnected
    /// ones.
    pub fn join_all(&mut self, clusters: &[&str]) -> Result<()> {
        clusters.iter().try_for_each(|cluster| self.join(cluster, Backend::Memory))?;
        let is_connected = |cluster: &&str| self.cluster(cluster).is_ok_and(|one| one["connected"] == true);
        wait_for("all spokes to connect", || Ok(clusters.iter().all(is_connected)))
    }

    /// Starts the spoke of a cluster that has already joined.
    pub fn start_spoke(&mut self, cluster: &str) -> Result<()> {
        self.start_spoke_with(cluster, None)
    }

    /// Starts a spoke whose directory was copied into [`Fleet::spoke_dir`].
    pub fn adopt_spoke(&mut self, cluster: &str, backend: Backend) -> Result<()> {
        self.backends.insert(cluster.to_owned(), backend);
        self.start_spoke(cluster)
    }

    fn start_spoke_with(&mut self, cluster: &str, token: Option<&str>) -> Result<()> {
        let backend = self.backends.get(cluster).context("this cluster never joined")?;
        let mut command = self.command("drover-spoke");
        command.args(["--cluster", cluster, "--dir"]).arg(self.spoke_dir(cluster));
        match backend {
            Backend::Memory => command.arg("--memory"),
            Backend::Kube(kubeconfig) => command.arg("--kubeconfig").arg(kubeconfig),
            Backend::Ansible(args) => {
                command.arg("--ansible").args(args).env("PATH", tools::path_with(&[Program::AnsiblePlaybook])?)
            }
        };
        command.args(&self.spoke_args);
        if let Some(token) = token {
            command.env("DROVER_TOKEN", token);
        }
        let log = self.dir.path().join(format!("spoke-{cluster}.log"));
        let spoke = Process::start(cluster, command, &log)?;
        self.spokes.insert(cluster.to_owned(), spoke);
        Ok(())
    }

    #[must_use]
    pub fn spoke_dir(&self, cluster: &str) -> PathBuf {
        self.dir.path().join("spokes").join(cluster)
    }

    #[must_use]
    pub fn spoke_log(&self, cluster: &str) -> String {
        let log = self.dir.path().join(format!("spoke-{cluster}.log"));
        std::fs::read_to_string(log).unwrap_or_default()
    }

    /// A spoke's process id, while it runs.
    #[must_use]
    pub fn spoke_pid(&self, cluster: &str) -> Option<u32> {
        self.spokes.get(cluster).map(Process::pid)
    }

    /// Kills a spoke with SIGKILL.
    pub fn kill_spoke(&mut self, cluster: &str) {
        self.spokes.remove(cluster);
    }

    /// Runs `drover` as the first administrator.
    pub fn drover(&self, args: &[&str]) -> Result<String> {
        let mut command = self.command("drover");
        command.args(args).env("DROVER_CONTEXT", self.context());
        run(command)
    }

    /// `drover status -o json`.
    pub fn status(&self) -> Result<Json> {
        serde_json::from_str(&self.drover(&["status", "-o", "json"])?).context("status is not JSON")
    }

    /// `drover get clusters -o json`, the entry of one cluster.
    pub fn cluster(&self, cluster: &str) -> Result<Json> {
        let all: Json = serde_json::from_str(&self.drover(&["get", "clusters", "-o", "json"])?)?;
        let list = all.get("clusters").and_then(Json::as_array).cloned().unwrap_or_default();
        list.into_iter().find(|one| one["cluster"] == cluster).with_context(|| format!("no cluster {cluster} in {all}"))
    }

    /// Polls the status until `condition` holds. A timeout quotes the last status.
    pub fn wait(&self, what: &str, mut condition: impl FnMut(&Json) -> bool) -> Result<Json> {
        let poller = Poller::new();
        loop {
            let status = self.status();
            if let Ok(status) = &status
                && condition(status)
            {
                return Ok(status.clone());
            }
            if !poller.wait() {
                let status = status.map_or_else(|error| error.to_string(), |one| format!("{one:#}"));
                bail!("timed out waiting for {what}\n{status}");
            }
        }
    }

    /// Waits until every connected cluster runs the commit and is Applied and Healthy.
    pub fn wait_settled(&self, commit: &str) -> Result<Json> {
        self.wait(&format!("everything settled at {commit}"), |status| is_settled(status, commit))
    }
}

/// Whether the commit is fully rendered, and every connected cluster in `status` runs it and is Applied and Healthy.
#[must_use]
pub fn is_settled(status: &Json, commit: &str) -> bool {
    let clusters = status["clusters"].as_array().map(Vec::as_slice).unwrap_or_default();
    let connected: Vec<&Json> = clusters.iter().filter(|one| one["connected"] == true).collect();
    status["sources"].as_array().is_some_and(|all| all.iter().all(|one| one["commit"] == commit && !is_rendering(one)))
        && !connected.is_empty()
        && connected.iter().all(|cluster| {
            cluster["bundles"].as_array().is_some_and(|bundles| {
                bundles.iter().all(|bundle| {
                    bundle["commit"] == commit
                        && bundle["sync"] == "Applied"
                        && bundle["health"] == "Healthy"
                        && bundle["hold"].is_null()
                })
            })
        })
}

/// A new bundle whose rendering is slow appears in no cluster yet, only as a defect of its source.
fn is_rendering(source: &Json) -> bool {
    source["defects"].to_string().contains("is still being rendered")
}

/// Finds one bundle of one cluster in `status`.
#[must_use]
pub fn bundle<'a>(status: &'a Json, cluster: &str, bundle: &str) -> Option<&'a Json> {
    let clusters = status["clusters"].as_array()?;
    let cluster = clusters.iter().find(|one| one["cluster"] == cluster)?;
    cluster["bundles"].as_array()?.iter().find(|one| one["bundle"] == bundle)
}

/// Reads a value until `condition` holds for it, and returns it. A timeout quotes the last value.
pub fn wait_for_value<T: std::fmt::Debug>(
    what: &str,
    mut read: impl FnMut() -> Result<T>,
    condition: impl Fn(&T) -> bool,
) -> Result<T> {
    let poller = Poller::new();
    loop {
        let value = read()?;
        if condition(&value) {
            return Ok(value);
        }
        ensure!(poller.wait(), "timed out waiting for {what}; last value: {value:#?}");
    }
}

/// Runs a command once, unless it is a `drover wait` that should time out with `cause`. On a busy machine that can time out
/// before the hub has answered, so it is repeated. Any other exit code is returned at once.
pub fn until_answered(
    code: i32,
    cause: &str,
    run: impl FnMut() -> Result<std::process::Output>,
) -> Result<std::process::Output> {
    const UNREACHABLE: i32 = 3;
    const TIMED_OUT: i32 = 9;
    wait_for_value(cause, run, |output| match output.status.code() {
        _ if code != TIMED_OUT => true,
        Some(TIMED_OUT) => {
            [&output.stdout, &output.stderr].iter().any(|text| String::from_utf8_lossy(text).contains(cause))
        }
        other => other != Some(UNREACHABLE),
    })
}

/// Polls until `condition` holds, for anything that the status does not show.
pub fn wait_for(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let poller = Poller::new();
    while !condition()? {
        ensure!(poller.wait(), "timed out waiting for {what}");
    }
    Ok(())
}
