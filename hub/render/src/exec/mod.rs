//! Finds Helm and Kustomize, checks their versions, and runs them in a sandbox.
//!
//! Each run re-executes this binary as a child ([`child`]), which drops file and network access ([`sandbox`]) before it
//! executes the program. The parent enforces the limits on time, memory and output ([`run`]), and shares the
//! container's memory between runs ([`Budget`]).
//!
//! **Invariant:** on Linux, a program can read only its work directory, its own executable and the system libraries.
//! Other systems run only the CLI, and have no sandbox.

mod child;
mod pull;
mod run;
#[cfg_attr(not(target_os = "linux"), path = "no_sandbox.rs")]
mod sandbox;
mod scratch;
mod spawn;
mod version;
mod work_dir;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use proto_model::Digest;
use proto_os::budget::Budget;

pub use child::{CHILD_ARG, child_main};
pub(crate) use run::Failure;
pub use run::Limits;
pub(crate) use work_dir::WorkDir;

use crate::decryption::Decryption;
use crate::limits;
use child::{Enforced, NetworkAccess, Request};
use run::{Job, Secret, run};
use scratch::Scratch;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tool {
    Helm,
    Kustomize,
}

impl Tool {
    /// The name of its executable and of the flag that sets its path.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Helm => "helm",
            Self::Kustomize => "kustomize",
        }
    }
}

impl fmt::Display for Tool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Helm's executable; `None` searches `PATH`.
    pub helm: Option<PathBuf>,
    /// Kustomize's executable; `None` searches `PATH`.
    pub kustomize: Option<PathBuf>,
    /// The folder for work directories, cleaned before its first use; `None` uses a temporary folder.
    pub scratch: Option<PathBuf>,
    /// Per run.
    pub limits: Limits,
    /// The memory limit of this process and all its runs together, if there is one.
    pub container_bytes: Option<u64>,
}

/// Runs Helm and Kustomize. Each is located again before every run, and its version is queried again when its file
/// changes. Transient failures are not cached.
#[derive(Debug, Default)]
pub struct Programs {
    options: Options,
    budget: Arc<Budget>,
    scratch: Mutex<Option<Arc<Scratch>>>,
    helm: Mutex<Option<Executable>>,
    kustomize: Mutex<Option<Executable>>,
    enforced: OnceLock<Enforced>,
    helm_runs: AtomicU64,
    /// Caches the APIs that the CRDs of a rendering define, because many charts depend on the same few bundles.
    pub(crate) crd_apis: Mutex<BTreeMap<Digest, BTreeSet<String>>>,
    pub(crate) late_cache: crate::late_cache::LateCache,
}

#[derive(Clone, Debug)]
struct Executable {
    path: PathBuf,
    stamp: FileStamp,
    /// The version, or why it is not supported.
    version: Result<String, String>,
}

/// Detects that a file was replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileStamp {
    inode: u64,
    bytes: u64,
    /// Seconds and nanoseconds.
    modified: (i64, i64),
}

const WORK_PREFIX: &str = "work-";

/// The options that differ between runs.
struct RunOptions<'a> {
    online: Option<NetworkAccess>,
    stdin: Option<Secret>,
    /// The run is cancelled when this returns `false`.
    is_wanted: &'a dyn Fn() -> bool,
    is_background: bool,
}

impl Default for RunOptions<'_> {
    fn default() -> Self {
        Self { online: None, stdin: None, is_wanted: &|| true, is_background: false }
    }
}

/// Runs programs for one rendering, until it is cancelled.
#[derive(Clone, Copy)]
pub(crate) struct Runner<'a> {
    pub(crate) programs: &'a Programs,
    pub(crate) is_wanted: &'a (dyn Fn() -> bool + Sync),
    pub(crate) decryption: Decryption<'a>,
    /// Whether the files have decrypted values, which must not be written to disk.
    pub(crate) has_plaintext: bool,
    /// Whether Helm skips a chart's schema, which placeholders may violate.
    pub(crate) skips_schema: bool,
    /// Whether programs leave the CPU to other work.
    pub(crate) is_background: bool,
}

impl<'a> Runner<'a> {
    pub(crate) fn new(
        programs: &'a Programs,
        is_wanted: &'a (dyn Fn() -> bool + Sync),
        decryption: Decryption<'a>,
    ) -> Self {
        Self { programs, is_wanted, decryption, has_plaintext: false, skips_schema: false, is_background: false }
    }

    /// Creates an empty work directory, in memory if it will hold decrypted values.
    pub(crate) fn work_dir(&self) -> Result<WorkDir, Failure> {
        if !self.has_plaintext {
            return self.programs.work_dir();
        }
        let scratch = Scratch::in_memory().map_err(Failure::Start)?;
        let created = WorkDir::new(&scratch.folder, WORK_PREFIX).map_err(|error| {
            Failure::Start(format!("cannot create a work directory in {}: {error}", scratch.folder.display()))
        });
        Ok(created?.keeping(scratch))
    }

    /// Runs a program in the input folder of `work_dir` and returns its stdout. Fails if the program is no longer at
    /// `version`, because its output would be cached under the wrong digest.
    pub(crate) fn run(
        &self,
        tool: Tool,
        version: Option<&str>,
        work_dir: &WorkDir,
        args: Vec<String>,
    ) -> Result<Vec<u8>, Failure> {
        let (path, now) = self.programs.locate(tool).map_err(Failure::Start)?;
        if let Some(version) = version.filter(|version| *version != now) {
            return Err(Failure::Start(format!(
                "its version changed from {version} to {now}; the rendering will be retried"
            )));
        }
        self.programs.helm_runs.fetch_add(u64::from(matches!(tool, Tool::Helm)), Ordering::Relaxed);
        let options =
            RunOptions { is_wanted: self.is_wanted, is_background: self.is_background, ..RunOptions::default() };
        self.programs.run_with(Some(&path), work_dir, args, options)
    }
}

impl Programs {
    /// Does no I/O; programs are located on first use.
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self { budget: Arc::new(Budget::new(options.container_bytes)), options, ..Self::default() }
    }

    /// For other child processes in the same container.
    pub fn budget(&self) -> Arc<Budget> {
        Arc::clone(&self.budget)
    }

    /// The number of runs of `helm template` since the last call.
    pub fn take_helm_runs(&self) -> u64 {
        self.helm_runs.swap(0, Ordering::Relaxed)
    }

    /// Helm's version, such as `4.3.1`; `None` if it is missing or unsupported.
    #[must_use]
    pub fn helm_version(&self) -> Option<String> {
        self.locate(Tool::Helm).ok().map(|(_, version)| version)
    }

    /// Kustomize's version, such as `5.8.1`; `None` if it is missing or unsupported.
    #[must_use]
    pub fn kustomize_version(&self) -> Option<String> {
        self.locate(Tool::Kustomize).ok().map(|(_, version)| version)
    }

    /// Why a program cannot be used, with the next step; `None` if it is usable.
    #[must_use]
    pub fn problem(&self, tool: Tool) -> Option<String> {
        self.locate(tool).err()
    }

    /// Warnings about sandbox restrictions that this system cannot enforce, to be logged once.
    #[must_use]
    pub fn sandbox_warnings(&self) -> Vec<&'static str> {
        self.enforced().warnings()
    }

    /// Creates an empty work directory for one rendering.
    pub(crate) fn work_dir(&self) -> Result<WorkDir, Failure> {
        let scratch = self.scratch().map_err(Failure::Start)?;
        WorkDir::new(&scratch.folder, WORK_PREFIX).map_err(|error| {
            // The scratch folder may have been removed. The next call recreates it.
            *self.scratch.lock() = None;
            Failure::Start(format!("cannot create a work directory in {}: {error}", scratch.folder.display()))
        })
    }

    fn scratch(&self) -> Result<Arc<Scratch>, String> {
        let mut slot = self.scratch.lock();
        if let Some(scratch) = &*slot {
            return Ok(Arc::clone(scratch));
        }
        let created = Arc::new(Scratch::new(self.options.scratch.as_deref())?);
        Ok(Arc::clone(slot.insert(created)))
    }

    /// Runs a program with network access and an optional secret on stdin, and returns its stdout.
    fn run_online(
        &self,
        tool: Tool,
        work_dir: &WorkDir,
        args: Vec<String>,
        online: NetworkAccess,
        stdin: Option<Secret>,
    ) -> Result<Vec<u8>, Failure> {
        let (path, _) = self.locate(tool).map_err(Failure::Start)?;
        self.run_with(Some(&path), work_dir, args, RunOptions { online: Some(online), stdin, ..RunOptions::default() })
    }

    fn run_file(&self, program: Option<&Path>, work_dir: &WorkDir, args: Vec<String>) -> Result<Vec<u8>, Failure> {
        self.run_with(program, work_dir, args, RunOptions::default())
    }

    fn run_with(
        &self,
        program: Option<&Path>,
        work_dir: &WorkDir,
        args: Vec<String>,
        options: RunOptions<'_>,
    ) -> Result<Vec<u8>, Failure> {
        let RunOptions { online, stdin, is_wanted, is_background } = options;
        let mut run_limits = self.options.limits;
        run_limits.memory_bytes = run_limits.memory_bytes.min(self.budget.capacity());
        let mut env = environment(work_dir.home(), &run_limits);
        env.extend(online.iter().flat_map(|online| online.variables.clone()));
        let request = Request {
            parent: std::process::id(),
            program: program.map(Path::to_owned),
            args,
            online,
            read: program.into_iter().map(Path::to_owned).chain([work_dir.input().to_owned()]).collect(),
            write: vec![work_dir.home().to_owned()],
            cpu_secs: run_limits.cpu_secs,
            file_bytes: limits::RENDER_FILE_BYTES_MAX,
            address_bytes: limits::RENDER_ADDRESS_BYTES_MAX,
            files_open: limits::RENDER_FILES_OPEN_MAX,
            is_background,
        };
        let child = &sandbox::own_executable().map_err(|error| Failure::Start(error.to_string()))?;
        run(&Job { request, folder: work_dir.input(), env, stdin, limits: run_limits, child, is_wanted }, &self.budget)
    }

    fn enforced(&self) -> Enforced {
        *self.enforced.get_or_init(|| {
            let stdout = self.work_dir().and_then(|work_dir| self.run_file(None, &work_dir, Vec::new()));
            stdout.ok().and_then(|line| serde_json::from_slice(&line).ok()).unwrap_or_default()
        })
    }

    /// The path and version of a program.
    fn locate(&self, tool: Tool) -> Result<(PathBuf, String), String> {
        let (slot, configured) = match tool {
            Tool::Helm => (&self.helm, &self.options.helm),
            Tool::Kustomize => (&self.kustomize, &self.options.kustomize),
        };
        let path = find(tool, configured.as_deref())?;
        let stamp = FileStamp::of(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        // Holding the lock makes other threads wait for the version instead of querying it too.
        let mut slot = slot.lock();
        let known = slot.take().filter(|found| found.path == path && found.stamp == stamp);
        let found = match known {
            Some(found) => found,
            None => Executable { version: self.query_version(tool, &path)?, stamp, path: path.clone() },
        };
        let version = slot.insert(found).version.clone();
        version.map(|version| (path, version))
    }

    /// Queries a program's version. The inner error means that it is unsupported; the outer one is transient and must
    /// not be cached.
    fn query_version(&self, tool: Tool, path: &Path) -> Result<Result<String, String>, String> {
        let args = version::version_args(tool).iter().map(|arg| (*arg).to_owned()).collect();
        let with_path = |reason: String| format!("{} {reason}", path.display());
        let explain = |reason: String| with_path(version::wrapper_problem(tool, path, reason));
        match self.work_dir().and_then(|work_dir| self.run_file(Some(path), &work_dir, args)) {
            Ok(stdout) => Ok(version::check(tool, &String::from_utf8_lossy(&stdout)).map_err(with_path)),
            Err(failure) => {
                let reason = format!("failed to report its version: {failure}");
                if failure.is_transient() { Err(with_path(reason)) } else { Ok(Err(explain(reason))) }
            }
        }
    }
}

impl FileStamp {
    fn of(path: &Path) -> std::io::Result<Self> {
        let found = std::fs::metadata(path)?;
        Ok(Self { inode: found.ino(), bytes: found.len(), modified: (found.mtime(), found.mtime_nsec()) })
    }
}

/// The canonical path of a program. The sandbox needs it without symbolic links.
fn find(tool: Tool, configured: Option<&Path>) -> Result<PathBuf, String> {
    let Some(configured) = configured else {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let found = std::env::split_paths(&path).map(|folder| folder.join(tool.name())).find(|file| file.is_file());
        let found = found.and_then(|file| file.canonicalize().ok());
        return found.ok_or_else(|| format!("{tool} is not in PATH; install it, or pass --{tool} FILE"));
    };
    match configured.canonicalize() {
        Ok(file) if file.is_file() => Ok(file),
        Ok(_) => Err(format!("--{tool} {} is not a file; pass the path of the executable", configured.display())),
        Err(error) => Err(format!("--{tool} {}: {error}; pass the path of the executable", configured.display())),
    }
}

/// The complete environment of a program.
fn environment(home: &Path, run_limits: &Limits) -> Vec<(String, String)> {
    let folder = |name: &str| home.join(name).to_string_lossy().into_owned();
    vec![
        ("HOME".to_owned(), folder("")),
        ("TMPDIR".to_owned(), folder("")),
        ("LC_ALL".to_owned(), "C".into()),
        ("TZ".to_owned(), "UTC".into()),
        ("HELM_CACHE_HOME".to_owned(), folder("helm/cache")),
        ("HELM_CONFIG_HOME".to_owned(), folder("helm/config")),
        ("HELM_DATA_HOME".to_owned(), folder("helm/data")),
        ("KUSTOMIZE_PLUGIN_HOME".to_owned(), folder("kustomize")),
        // Makes Go collect garbage before it reaches the memory limit.
        ("GOMEMLIMIT".to_owned(), (run_limits.memory_bytes / 4 * 3).to_string()),
    ]
}
