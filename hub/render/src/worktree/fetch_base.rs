//! Downloads a remote Kustomize base or a bundle's `from` for `drover lock`. Like Kustomize, it uses the user's own Git
//! and credentials. The hub never runs this.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use hub_desired::desired::remote::RemoteBase;
use hub_desired::desired::vendored::select;
use hub_desired::source::credentials::Access;
use hub_desired::source::tree::{File, Mode, Snapshot};
use tempfile::TempDir;

use super::{artifact, tree};
use crate::chart_cache::ChartCache;
use crate::engine::input::Files;
use crate::error::too_large;
use crate::limits;
use crate::redact::one_line;

/// Downloads an OCI artifact by its URL and its tag or digest. Returns the digest of the manifest, and the layer.
pub type PullArtifact<'a> = &'a dyn Fn(&str, &str, Access) -> Result<(String, Vec<u8>), String>;

pub(super) struct Fetcher<'a> {
    pull: PullArtifact<'a>,
    charts: &'a ChartCache,
    /// Those of the last URL, by URL and reference. Bases arrive sorted, and hundreds can share one repository.
    checkouts: BTreeMap<(String, String), Checkout>,
}

struct Checkout {
    commit: String,
    snapshot: Snapshot,
    /// `None` for an artifact, whose content is all in the snapshot.
    folder: Option<TempDir>,
}

impl<'a> Fetcher<'a> {
    pub(super) fn new(pull: PullArtifact<'a>, charts: &'a ChartCache) -> Self {
        Self { pull, charts, checkouts: BTreeMap::new() }
    }

    /// The files that a base reads, and their commit. `pinned` is fetched instead of the base's reference.
    pub(super) fn fetch(&mut self, base: &RemoteBase, pinned: Option<&str>) -> Result<(Files, Option<String>), String> {
        let Some(reference) = &base.reference else { return Ok((download(base)?, None)) };
        let key = (base.url.clone(), pinned.unwrap_or(reference).to_owned());
        self.checkouts.retain(|(url, _), _| *url == base.url);
        let mut checkout = match self.checkouts.remove(&key) {
            Some(known) => known,
            None => self.checkout(base, &key.1)?,
        };
        let fetched = (checkout.files(base)?, Some(checkout.commit.clone()));
        self.checkouts.insert(key, checkout);
        Ok(fetched)
    }

    fn checkout(&self, base: &RemoteBase, reference: &str) -> Result<Checkout, String> {
        if base.is_artifact() {
            let access = base.credentials.as_deref().map(|name| self.charts.credentials(name)).transpose()?;
            let (commit, layer) = (self.pull)(&base.url, reference, access.unwrap_or_default())?;
            return Ok(Checkout { commit, snapshot: artifact::unpack(&layer)?, folder: None });
        }
        let folder = temporary()?;
        let commit = check_out(folder.path(), &base.url, reference)?;
        let mut snapshot = tree::paths(folder.path()).map_err(|error| error.to_string())?;
        // A checkout shows a submodule only as an empty folder.
        let entries = git(folder.path(), &["ls-files", "--stage", "-z"])?;
        for (_, path) in entries.split('\0').filter_map(|entry| entry.strip_prefix("160000 ")?.split_once('\t')) {
            snapshot.files.insert(path.to_owned(), File { id: String::new(), mode: Mode::Submodule, bytes: None });
        }
        Ok(Checkout { commit, snapshot, folder: Some(folder) })
    }
}

impl Checkout {
    fn files(&mut self, base: &RemoteBase) -> Result<Files, String> {
        let mut selection = select(base, &self.snapshot);
        while !selection.needed_files.is_empty() {
            self.load(selection.needed_files)?;
            selection = select(base, &self.snapshot);
        }
        // A broken link is listed after the missing files that it explains.
        if let Some(error) = selection.errors.last() {
            return Err(one_line(error));
        }
        let (mut files, mut total) = (Files::new(), 0);
        let (files_max, bytes_max) = (limits::CHART_FILES_MAX, limits::BUNDLE_BYTES_MAX);
        for file in selection.files {
            self.load(BTreeSet::from([file.stored_path().clone()]))?;
            let bytes =
                self.snapshot.read(file.stored_path()).ok_or_else(|| format!("{}: {}", file.path, too_large()))?;
            total += if files.insert(file.path, bytes.clone()).is_none() { bytes.len() } else { 0 };
            if files.len() > files_max || total > bytes_max {
                return Err(format!(
                    "it has more than {files_max} files or {bytes_max} bytes; choose a smaller folder"
                ));
            }
        }
        Ok(files)
    }

    fn load(&mut self, paths: BTreeSet<String>) -> Result<(), String> {
        let paths = &paths - &self.snapshot.requested;
        match &self.folder {
            Some(folder) => tree::read(folder.path(), &mut self.snapshot, paths).map_err(|error| error.to_string())?,
            None => self.snapshot.requested.extend(paths),
        }
        Ok(())
    }
}

fn temporary() -> Result<TempDir, String> {
    tempfile::tempdir().map_err(|error| format!("cannot create a temporary folder: {error}"))
}

fn download(base: &RemoteBase) -> Result<Files, String> {
    let folder = temporary()?;
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--silent", "--show-error", "--globoff", "--location", "--proto-redir", "=https"]);
    curl.args(["--max-filesize", &limits::FILE_BYTES_MAX.to_string(), "--url", &base.url]);
    run(curl.arg("--output").arg(folder.path().join(&base.path)))?;
    read(folder.path())
}

/// Reads the files of a folder. Links are left out.
pub(super) fn read(folder: &Path) -> Result<Files, String> {
    let mut snapshot = tree::paths(folder).map_err(|error| error.to_string())?;
    snapshot.files.retain(|_, file| file.mode.is_file());
    let paths = snapshot.files.keys().cloned().collect();
    tree::read(folder, &mut snapshot, paths).map_err(|error| error.to_string())?;
    let files = snapshot.files.into_iter();
    files
        .map(|(path, file)| Ok((path.clone(), file.bytes.ok_or_else(|| format!("{path}: {}", too_large()))?)))
        .collect()
}

fn git(folder: &Path, args: &[&str]) -> Result<String, String> {
    let mut git = Command::new("git");
    // Inside a Git hook, these point to the user's own repository.
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY"] {
        git.env_remove(name);
    }
    run(git.current_dir(folder).args(["-c", "core.autocrlf=false", "-c", "core.symlinks=true"]).args(args))
}

fn check_out(folder: &Path, url: &str, reference: &str) -> Result<String, String> {
    let git = |args: &[&str]| git(folder, args);
    git(&["init", "--quiet"])?;
    let mut revision = "FETCH_HEAD";
    if git(&["fetch", "--quiet", "--depth=1", "--", url, reference]).is_err() {
        // Abbreviated commits and some servers need the whole history.
        git(&["fetch", "--quiet", "--tags", "--", url, "+refs/heads/*:refs/remotes/*", "+HEAD:refs/default"])?;
        revision = if reference == "HEAD" { "refs/default" } else { reference.trim_start_matches("refs/heads/") };
    }
    let commit = git(&["rev-parse", "--verify", "--end-of-options", &format!("{revision}^{{commit}}")]);
    let commit =
        commit.map_err(|_| format!("the repository has no branch, tag or commit {reference}; correct the ref"))?;
    git(&["checkout", "--quiet", "--detach", &commit])?;
    Ok(commit)
}

fn run(command: &mut Command) -> Result<String, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("cannot start {name}: {error}; install it"))?;
    if !output.status.success() {
        return Err(format!(
            "{}; check the URL and your access to it",
            one_line(&String::from_utf8_lossy(&output.stderr))
        ));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
