//! The parent's side of a fetch: starts the child, enforces the timeout and the memory budget, and parses the response.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use proto_os::budget::{Budget, POLL_INTERVAL, Reservation, anonymous_bytes};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::de::DeserializeOwned;
use tokio::fs;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::child::{CHILD_ARG, RESPONSE, WARNING};
use crate::error::{FetchError, STDERR_CHARS_MAX, printable};
use crate::github_app::{AppTokens, GitHubApp, Permission};
use crate::rate_limit::RateLimits;
use crate::source::{Fetched, Limits, Location, Reference, Request, Signers, Source};
use crate::{limits, local, mirror, probe};

/// Child output beyond this size is discarded.
const OUTPUT_BYTES_MAX: usize = 64 * 1024;
/// Environment variables that the child inherits, to find programs and certificates.
const INHERITED_ENV: [&str; 3] = ["PATH", "SSL_CERT_FILE", "SSL_CERT_DIR"];
/// Also inherited for HTTPS sources.
const PROXIES: [&str; 6] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY", "no_proxy", "NO_PROXY"];

/// Fetches in child processes.
#[derive(Debug, Clone)]
pub struct Fetcher {
    program: OsString,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    deadline: Duration,
    limits: Limits,
    private: Option<PathBuf>,
    app_tokens: AppTokens,
    rate_limits: RateLimits,
    probe_clients: probe::Clients,
    budget: Arc<Budget>,
}

impl Default for Fetcher {
    /// Runs this same binary as the child (see [`crate::child_main`]), with a timeout of [`limits::FETCH_SECS_MAX`].
    fn default() -> Self {
        // The running executable, even if an upgrade has replaced the file on disk.
        Self::new("/proc/self/exe", [CHILD_ARG])
    }
}

impl Fetcher {
    /// Uses another program as the child. It must call [`crate::child_main`] or [`crate::child_run`].
    pub fn new(program: impl Into<OsString>, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        let args = args.into_iter().map(Into::into).collect();
        let deadline = Duration::from_secs(limits::FETCH_SECS_MAX);
        let (limits, private) = (Limits::default(), None);
        Self {
            program: program.into(),
            args,
            env: Vec::new(),
            deadline,
            limits,
            private,
            app_tokens: AppTokens::default(),
            rate_limits: RateLimits::default(),
            probe_clients: probe::Clients::default(),
            budget: Arc::default(),
        }
    }

    /// Overrides the timeout.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self.limits.deadline_millis = u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX);
        self
    }

    /// Overrides [`limits::FETCH_BYTES_MAX`].
    #[must_use]
    pub fn bytes_max(mut self, bytes: u64) -> Self {
        self.limits.fetch_bytes_max = bytes;
        self
    }

    /// Overrides [`limits::MIRROR_BYTES_MAX`].
    #[must_use]
    pub fn mirror_bytes_max(mut self, bytes: u64) -> Self {
        self.limits.mirror_bytes_max = bytes;
        self
    }

    /// Overrides [`limits::FETCH_MEMORY_BYTES_MAX`].
    #[must_use]
    pub fn memory_bytes_max(mut self, bytes: u64) -> Self {
        self.limits.memory_bytes_max = bytes;
        self
    }

    /// Takes the children's memory from `budget`, because under cgroup v2 the kernel kills the whole container.
    #[must_use]
    pub fn budget(mut self, budget: Arc<Budget>) -> Self {
        self.budget = budget;
        self
    }

    /// Hides a directory from the child, except for the source's own mirror inside it.
    #[must_use]
    pub fn private(mut self, dir: impl Into<PathBuf>) -> Self {
        self.private = Some(dir.into());
        self
    }

    /// Adds a variable to the child's environment.
    #[must_use]
    pub fn env(mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.env.push((name.as_ref().to_owned(), value.as_ref().to_owned()));
        self
    }

    /// Updates the mirror. An unchanged local source is detected without starting a child. The mirror stays readable
    /// after an error.
    pub async fn fetch(&self, source: &Source) -> Result<Fetched, FetchError> {
        let location = Location::parse(&source.url)?;
        if cfg!(not(target_os = "linux")) {
            let reason = "fetching needs the sandbox of Linux: run the hub there".to_owned();
            return Err(FetchError::Unsupported { url: location.url(), reason });
        }
        let reference = Reference::parse(&location.url(), &source.reference)?;
        // The mirror's head may have failed signature verification, so signed sources always go through the child.
        if let Location::Local(path) = &location
            && source.signers.is_none()
        {
            let (path, dir) = (path.clone(), source.dir.clone());
            let unchanged = spawn_blocking(move || local::unchanged(&path, &reference, &dir)).await;
            if let Ok(Some(commit)) = unchanged {
                return Ok(Fetched { commit, unchanged: true });
            }
        }
        let source = prepare_source(source, &location).await?;
        self.run_with_token(&source, &location, Permission::ReadContents, None).await
    }

    pub(crate) fn rate_limits(&self) -> &RateLimits {
        &self.rate_limits
    }

    pub(crate) fn probe_clients(&self) -> &probe::Clients {
        &self.probe_clients
    }

    pub(crate) fn probe_timeout(&self) -> Duration {
        self.deadline.min(Duration::from_secs(limits::PROBE_SECS_MAX))
    }

    pub(crate) fn app_tokens(&self) -> &AppTokens {
        &self.app_tokens
    }

    /// Runs a child, with a token that has the permission if the credentials are those of a GitHub App.
    pub(crate) async fn run_with_token<T: DeserializeOwned>(
        &self,
        source: &Source,
        location: &Location,
        permission: Permission,
        update: Option<serde_json::Value>,
    ) -> Result<T, FetchError> {
        self.rate_limits.check_git(&source.url)?;
        let Some((app, repository)) = github_app(source, location).await? else {
            return self.run_child(source, location, None, update).await;
        };
        let token = self.app_tokens.get(&app, &repository, permission).await?;
        match self.run_child(source, location, Some(token.secret.to_string()), update.clone()).await {
            // The token may have been revoked, or be for a deleted repository of the same name.
            Err(FetchError::AccessDenied { .. } | FetchError::NotARepository { .. }) if token.is_cached => {
                let token = self.app_tokens.renew(&app, &repository, permission).await?;
                self.run_child(source, location, Some(token.secret.to_string()), update).await
            }
            result => result,
        }
    }

    async fn run_child<T: DeserializeOwned>(
        &self,
        source: &Source,
        location: &Location,
        app_token: Option<String>,
        update: Option<serde_json::Value>,
    ) -> Result<T, FetchError> {
        let private = self.private.as_deref().map(absolute).transpose()?;
        let memory_bytes_max = self.limits.memory_bytes_max.min(self.budget.capacity());
        let limits = Limits { memory_bytes_max, ..self.limits };
        let request = Request { source: source.clone(), limits, private, app_token, update };
        // A child whose reservation cannot grow starts again with its whole limit.
        for bytes in [0, memory_bytes_max] {
            let Ok(memory) = timeout(self.deadline, self.reserve(bytes)).await else { break };
            match Box::pin(self.run_within(memory, &request, location)).await {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => {}
                // gix drops the headers of an error. If the server wants a longer pause, the next probe learns it.
                Err(FetchError::Throttled { .. }) => return Err(self.rate_limits.pause_git(&source.url, None)),
                Err(error) => {
                    suspect_mirror(&request, &error).await;
                    return Err(error);
                }
            }
        }
        Err(failed(source, "renderings and other fetches left it no memory in time; raise the hub's memory limit"))
    }

    async fn reserve(&self, bytes: u64) -> Reservation<'_> {
        loop {
            if let Some(memory) = self.budget.try_reserve(bytes) {
                return memory;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// `None` if the child was stopped, because others hold the memory that it needs.
    async fn run_within<T: DeserializeOwned>(
        &self,
        mut memory: Reservation<'_>,
        request: &Request,
        location: &Location,
    ) -> Result<Option<T>, FetchError> {
        let mut child = self.start(&request.source, location)?;
        let pid = child.0.id().unwrap_or_default();
        let is_late = tokio::select! {
            biased;
            response = exchange(&mut child.0, request) => return response.map(Some),
            () = sleep(self.deadline) => true,
            () = outgrown(&mut memory, pid, request.limits.memory_bytes_max) => false,
        };
        // Wait, so that the child is gone before the next fetch starts.
        child.kill();
        let _ = child.0.wait().await;
        match is_late {
            true => Err(FetchError::TimedOut { url: request.source.url.clone(), secs: self.deadline.as_secs() }),
            false => Ok(None),
        }
    }

    fn start(&self, source: &Source, location: &Location) -> Result<ProcessGroup, FetchError> {
        let mut command = Command::new(&self.program);
        command.args(&self.args).env_clear().current_dir(&source.dir).process_group(0);
        let proxies = matches!(location, Location::Http { loopback: false, .. });
        for name in INHERITED_ENV.iter().chain(PROXIES.iter().filter(|_| proxies)) {
            if let Some(value) = std::env::var_os(name) {
                command.env(name, value);
            }
        }
        command
            .env("HOME", &source.dir)
            .env("LC_ALL", "C")
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_CONFIG_GLOBAL", source.dir.join(GIT_CONFIG))
            .env("GIT_TERMINAL_PROMPT", "0")
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command.spawn().map(ProcessGroup).map_err(|error| failed(source, &format!("cannot start it: {error}")))
    }
}

/// A damaged pack can crash the child, and an image update reports unreadable objects as a failed fetch.
async fn suspect_mirror(request: &Request, error: &FetchError) {
    let is_update = request.update.is_some();
    if matches!((error, is_update), (FetchError::Child { .. }, _) | (FetchError::Failed { .. }, true)) {
        let dir = request.source.dir.clone();
        let _ = spawn_blocking(move || mirror::suspect(&dir, "")).await;
    }
}

/// Grows the reservation with the child, and resolves when that fails. The child's watchdog enforces `limit_bytes`.
async fn outgrown(memory: &mut Reservation<'_>, pid: u32, limit_bytes: u64) {
    loop {
        sleep(POLL_INTERVAL).await;
        let bytes = anonymous_bytes(pid);
        if bytes > limits::FETCH_UNRESERVED_BYTES_MAX && !memory.cover(bytes, limit_bytes) {
            return;
        }
    }
}

/// Creates the mirror's directory, and returns the source as the child needs it.
pub(crate) async fn prepare_source(source: &Source, location: &Location) -> Result<Source, FetchError> {
    // The child runs in the mirror's directory, so all paths must be absolute.
    let source = Source { url: location.url(), dir: absolute(&source.dir)?, ..source.clone() };
    let source = match &source.credentials {
        Some(path) => Source { credentials: Some(absolute(path)?), ..source },
        None => source,
    };
    let source = match &source.signers {
        Some(Signers::File(path)) => Source { signers: Some(Signers::File(absolute(path)?)), ..source },
        _ => source,
    };
    prepare(&source.dir, location).await?;
    Ok(source)
}

/// The GitHub App in the credentials of an HTTP source, and the source's repository as `OWNER/NAME`.
pub(crate) async fn github_app(
    source: &Source,
    location: &Location,
) -> Result<Option<(GitHubApp, String)>, FetchError> {
    let (Location::Http { url, .. }, Some(folder)) = (location, source.credentials.clone()) else { return Ok(None) };
    let server = url.clone();
    let app = spawn_blocking(move || GitHubApp::load(&folder, &server)).await;
    let app = app.map_err(|error| failed(source, &error.to_string()))??;
    let path = url.splitn(4, '/').nth(3).unwrap_or_default().trim_end_matches('/');
    Ok(app.map(|app| (app, path.strip_suffix(".git").unwrap_or(path).to_owned())))
}

/// A child and its subprocesses (ssh or git-upload-pack). Dropping it kills the process group.
struct ProcessGroup(Child);

impl ProcessGroup {
    fn kill(&self) {
        // `None` once the child was reaped, because its pid may have been reused.
        let id = self.0.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        if let Some(id) = id {
            let _ = kill_process_group(id, Signal::KILL);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.kill();
    }
}

const GIT_CONFIG: &str = "git.config";

/// Creates the mirror's directory and the configuration for `git-upload-pack`. Git would refuse a local repository
/// owned by another user, but the operator chose this source, so it is marked safe. A push to the branch that is
/// checked out also updates the work tree, and fails if that has uncommitted changes.
async fn prepare(dir: &Path, location: &Location) -> Result<(), FetchError> {
    let mirror = |error: std::io::Error| FetchError::Mirror { dir: dir.to_owned(), reason: error.to_string() };
    fs::create_dir_all(dir).await.map_err(mirror)?;
    let config = match location {
        Location::Local(_) => {
            "[safe]\n\tdirectory = *\n[receive]\n\tdenyCurrentBranch = updateInstead\n\tautoGc = false\n"
        }
        Location::Http { .. } | Location::Ssh { .. } => "",
    };
    fs::write(dir.join(GIT_CONFIG), config).await.map_err(mirror)
}

async fn exchange<T: DeserializeOwned>(child: &mut Child, request: &Request) -> Result<T, FetchError> {
    let bytes_max = if request.update.is_some() { limits::IMAGE_REPORT_BYTES_MAX } else { OUTPUT_BYTES_MAX };
    let source = &request.source;
    let mut request = serde_json::to_vec(request).map_err(|error| failed(source, &error.to_string()))?;
    request.push(b'\n');
    let (Some(mut stdin), Some(stdout), Some(stderr)) = (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(failed(source, "its pipes are missing"));
    };
    // If the child exited early, its exit status reports that.
    let _ = stdin.write_all(&request).await;
    let (out, stderr_text) = tokio::join!(read_all(stdout, bytes_max), read_all(stderr, OUTPUT_BYTES_MAX));
    let status = child.wait().await.map_err(|error| failed(source, &error.to_string()))?;
    drop(stdin);
    let out = String::from_utf8_lossy(&out);
    for warning in out.lines().filter_map(|line| line.strip_prefix(WARNING)) {
        tracing::warn!(dir = %source.dir.display(), "{warning}");
    }
    if let Some(response) = out.lines().find_map(|line| line.strip_prefix(RESPONSE)) {
        return serde_json::from_str(response).map_err(|error| failed(source, &error.to_string()))?;
    }
    let stderr_text = printable(String::from_utf8_lossy(&stderr_text).trim(), STDERR_CHARS_MAX);
    Err(failed(source, &format!("it exited without a response ({status}): {stderr_text}")))
}

/// Reads to the end so that the child never blocks, and keeps only the beginning.
async fn read_all(mut from: impl AsyncRead + Unpin, bytes_max: usize) -> Vec<u8> {
    let mut kept = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        let length = bytes_max.saturating_sub(kept.len()).min(count);
        kept.extend_from_slice(&buffer[..length]);
    }
    kept
}

fn failed(source: &Source, reason: &str) -> FetchError {
    FetchError::Child { url: source.url.clone(), reason: reason.to_owned() }
}

pub(crate) fn absolute(path: &Path) -> Result<PathBuf, FetchError> {
    std::path::absolute(path).map_err(|error| FetchError::Mirror { dir: path.to_owned(), reason: error.to_string() })
}
