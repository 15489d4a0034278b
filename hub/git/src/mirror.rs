//! Maintains the mirror: a bare repository with the fetched objects and Drover's own refs.
//!
//! Only the fetch child writes to it, one child at a time, and each cleans up after a killed predecessor. Every fetch
//! adds a pack and none is removed. A mirror with too many packs or bytes is therefore replaced by a fresh clone, which
//! keeps the accepted head. So is a damaged one.

mod damage;

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use gix::ObjectId;
use gix::remote::fetch::Shallow;
use hub_credentials::Credentials;

use crate::error::{FetchError, explain};
use crate::history::{Ancestry, ancestry};
use crate::remote::{Prepared, Remote, Target};
use crate::source::{Fetched, Limits, Location, Reference, Request, Source};
use crate::verify::{self, Keys};
use crate::watchdog::PartialResult;
use crate::{child, copy, limits};

pub(crate) use damage::{guarded, is_suspect, suspect};

const NAME: &str = "mirror.git";
/// The replacement mirror while it is being fetched.
const FRESH: &str = "fresh.git";
/// The replaced mirror, until it is deleted.
const OLD: &str = "old.git";
/// The most recently fetched head.
const HEAD: &str = "refs/drover/head";
/// The accepted head, if it had to be fetched separately.
const ACCEPTED: &str = "refs/drover/accepted";
/// Marker file naming the head and accepted commit whose ancestry search exceeded the limits.
const UNKNOWN: &str = "unknown";
/// Initial fetch depth for a new remote head, enough for an ordinary push or merge. Fetching back to the previous head
/// instead would download everything from a server that no longer has that commit.
const NEW_HEAD_COMMITS: NonZeroU32 = NonZeroU32::MIN.saturating_add(2);
/// Depths at which the accepted head is searched for, in commits. They count from the head because Azure DevOps does
/// not support relative depths.
const SEARCH_DEPTHS: [u32; 4] = [50, 500, 5_000, 60_000];

const _: () = assert!((SEARCH_DEPTHS[3] as usize) < limits::HISTORY_COMMITS_MAX);

/// Opens the mirror in a source's directory.
pub(crate) fn open(dir: &Path) -> gix::Result<gix::Repository> {
    open_at(&dir.join(NAME))
}

/// Opens the mirror in a source's directory, or the directory itself if it is a repository.
pub(crate) fn open_any(dir: &Path) -> gix::Result<gix::Repository> {
    if dir.join(NAME).is_dir() { open(dir) } else { gix::open_opts(dir, trusted()) }
}

fn open_at(git: &Path) -> gix::Result<gix::Repository> {
    gix::open_opts(git, trusted().open_path_as_is(true))
}

/// Trusts the mirror regardless of file ownership and ignores other configuration. Its objects are untrusted and could
/// decompress to any size, so allocations are limited.
fn trusted() -> gix::open::Options {
    let limit = format!("gitoxide.objects.allocLimit={}", limits::UNPACK_BYTES_MAX);
    gix::open::Options::isolated().with_trust(gix::sec::Trust::Full).config_overrides([limit])
}

/// The most recently fetched commit, if it and its tree are present.
pub(crate) fn head_commit(repository: &gix::Repository) -> Option<ObjectId> {
    let commit = repository.try_find_reference(HEAD).ok()??.peel_to_commit().ok()?;
    let tree = commit.tree_id().ok()?;
    repository.has_object(tree).then_some(commit.id)
}

/// The commit or tag object that the most recently fetched ref points to.
pub(crate) fn head_object(repository: &gix::Repository) -> Option<ObjectId> {
    repository.try_find_reference(HEAD).ok()??.target().try_id().map(ToOwned::to_owned)
}

/// Fetches a source into its mirror. Runs in the child.
pub(crate) fn fetch(request: &Request, partial: &PartialResult) -> Result<Fetched, FetchError> {
    sandboxed(request, &[], |job, git| {
        let attempt = || {
            let (fetched, target) = job.fetch(git, &request.limits)?;
            partial.set(&fetched);
            job.fetch_ancestry(git, &target, &fetched.commit)?;
            Ok(fetched)
        };
        match attempt() {
            Err(error @ FetchError::Mirror { .. }) => {
                suspect(&request.source.dir, "");
                if job.repair(git)? { attempt() } else { Err(error) }
            }
            result => result,
        }
    })
}

/// Loads the credentials, enters the sandbox, repairs the mirror and calls `work` with its path. `writable` adds to the
/// folders that the sandbox can write to.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux has the sandbox"))]
pub(crate) fn sandboxed<T>(
    request: &Request,
    writable: &[PathBuf],
    work: impl FnOnce(&FetchJob<'_>, &Path) -> Result<T, FetchError>,
) -> Result<T, FetchError> {
    let source = &request.source;
    let location = Location::parse(&source.url)?;
    let reference = Reference::parse(&location.url(), &source.reference)?;
    let mut credentials = source.credentials.as_deref().map(Credentials::load).transpose()?;
    if let (Some(credentials), Some(token)) = (&mut credentials, &request.app_token) {
        credentials.use_app_token(token);
    }
    let keys = source.signers.as_ref().map(Keys::load).transpose()?;
    let remote = Remote::new(&location, credentials.as_ref())?;
    if let Location::Local(path) = &location
        && !path.is_dir()
    {
        return Err(FetchError::NotARepository {
            url: location.url(),
            reason: " (there is no such directory)".to_owned(),
        });
    }
    let git = recover_replacement(&source.dir)?;
    // Untrusted data is parsed from here on.
    #[cfg(target_os = "linux")]
    crate::sandbox::enter(&source.dir, writable, &location, request.private.as_deref());
    let job = FetchJob { source, reference, remote, keys };
    job.repair(&git)?;
    work(&job, &git)
}

/// One fetch of a source.
pub(crate) struct FetchJob<'a> {
    pub(crate) source: &'a Source,
    pub(crate) reference: Reference,
    pub(crate) remote: Remote<'a>,
    pub(crate) keys: Option<Keys>,
}

impl FetchJob<'_> {
    /// Updates the mirror, or replaces it if it has grown too large.
    fn fetch(&self, git: &Path, limits: &Limits) -> Result<(Fetched, Target), FetchError> {
        let opened = self.open_or_create(git)?;
        let before = head_commit(&opened);
        let (target, mut prepared) =
            self.remote.resolve_for_fetch(&opened, &self.reference, &self.source.reference, HEAD)?;
        let mut rebuilt = None;
        let (packs, bytes) = size(git);
        if packs > limits.mirror_packs_max || bytes > limits.mirror_bytes_max {
            prepared = None;
            if let Err(error) = self.rebuild(git, &target, Shallow::DepthAtRemote(NonZeroU32::MIN)) {
                child::warn(&format!(
                    "cannot shrink the Git mirror ({packs} packs, {bytes} bytes); retrying at the next fetch: {error}"
                ));
            }
            rebuilt = Some(self.open(git)?);
        }
        let repository = rebuilt.as_ref().unwrap_or(&opened);
        if head_commit(repository).is_none() || head_object(repository) != Some(target.id) {
            let shallow = match self.remote.location {
                // A local source is always fetched with full history.
                Location::Local(_) => Shallow::NoChange,
                // The newest commit is enough until an ancestry check needs more.
                _ if before.is_none() => Shallow::DepthAtRemote(NonZeroU32::MIN),
                _ if repository.is_shallow().unwrap_or(true) => Shallow::DepthAtRemote(NEW_HEAD_COMMITS),
                _ => Shallow::NoChange,
            };
            self.receive_or_rebuild(git, repository, &target, prepared, shallow)?;
        }
        let commit = self.head(git)?;
        if let Some(keys) = &self.keys {
            verify(git, &target, keys)?;
        }
        Ok((Fetched { commit: commit.to_string(), unchanged: before == Some(commit) }, target))
    }

    /// Fetches the head. The server's response depends on the mirror's contents, so an unreadable response would repeat
    /// on every retry. An empty mirror gets a different one.
    fn receive_or_rebuild(
        &self,
        git: &Path,
        repository: &gix::Repository,
        target: &Target,
        prepared: Option<Prepared<'_>>,
        shallow: Shallow,
    ) -> Result<(), FetchError> {
        let received = match prepared {
            Some(prepared) => self.remote.receive_prepared(prepared, shallow.clone()),
            None => self.remote.receive(repository, target, HEAD, shallow.clone()),
        };
        match received {
            Err(error @ FetchError::Failed { .. }) if head_object(repository).is_some() => {
                child::warn(&format!("incremental fetch failed; retrying with an empty Git mirror: {error}"));
                let depth = match shallow {
                    Shallow::NoChange => Shallow::DepthAtRemote(NEW_HEAD_COMMITS),
                    depth => depth,
                };
                self.rebuild(git, target, depth)
            }
            result => result,
        }
    }

    /// Replaces the mirror with a newly fetched one.
    fn rebuild(&self, git: &Path, target: &Target, depth: Shallow) -> Result<(), FetchError> {
        self.replace(git, |fresh| self.fill_replacement(git, fresh, target, depth))
    }

    /// Replaces the mirror with the one that `fill` creates. After an error the old mirror stays in place.
    fn replace(&self, git: &Path, fill: impl FnOnce(&Path) -> Result<(), FetchError>) -> Result<(), FetchError> {
        let (fresh, old) = (self.source.dir.join(FRESH), self.source.dir.join(OLD));
        let result = fill(&fresh).and_then(|()| {
            let swap = fs::rename(git, &old).and_then(|()| fs::rename(&fresh, git));
            swap.map_err(|error| unusable(git, error))
        });
        recover_replacement(&self.source.dir)?;
        result
    }

    fn fill_replacement(&self, git: &Path, fresh: &Path, target: &Target, depth: Shallow) -> Result<(), FetchError> {
        self.remote.receive(&self.open_or_create(fresh)?, target, HEAD, depth)?;
        self.head(fresh)?;
        let old = self.open(git)?;
        // Clusters run the accepted commit, so it must stay readable even if the server no longer has it.
        let Some(accepted) = self.accepted().filter(|id| old.has_object(id)) else { return Ok(()) };
        copy::commit(&old, &self.open(fresh)?, accepted, ACCEPTED)
            .map_err(|error| unusable(git, format!("cannot copy commit {accepted}: {}", explain(&error))))
    }

    /// Fetches enough history to tell whether the head descends from the accepted commit.
    fn fetch_ancestry(&self, git: &Path, target: &Target, commit: &str) -> Result<(), FetchError> {
        let (Some(accepted), Ok(id)) = (self.accepted(), ObjectId::from_hex(commit.as_bytes())) else { return Ok(()) };
        if is_ancestry_unknown(self.source, commit) {
            return Ok(());
        }
        self.fetch_accepted(git, accepted)?;
        if !self.deepen(git, target, accepted, id)? {
            mark_ancestry_unknown(self.source, commit);
        }
        Ok(())
    }

    fn accepted(&self) -> Option<ObjectId> {
        ObjectId::from_hex(self.source.accepted.as_ref()?.as_bytes()).ok()
    }

    /// Returns the fetched head, after checking that it is complete.
    fn head(&self, git: &Path) -> Result<ObjectId, FetchError> {
        let repository = open_at(git).map_err(|error| unusable(git, explain(&error)))?;
        head_commit(&repository).ok_or_else(|| FetchError::Failed {
            url: self.remote.location.url(),
            reason: "the ref does not point to a complete commit".to_owned(),
        })
    }

    /// Deepens the history until it shows whether `commit` descends from `accepted`. Returns false if that is still
    /// unknown at the limit, which callers treat as a force-push.
    fn deepen(&self, git: &Path, target: &Target, accepted: ObjectId, commit: ObjectId) -> Result<bool, FetchError> {
        for depth in SEARCH_DEPTHS.into_iter().map(NonZeroU32::new).chain([None]) {
            // Reopened because the shallow boundary has changed.
            let repository = self.open(git)?;
            let found = ancestry(&repository, accepted, commit).map_err(|error| unusable(git, explain(&error)))?;
            match depth.filter(|_| found == Ancestry::Unknown && repository.is_shallow().unwrap_or(true)) {
                Some(depth) => {
                    self.receive_or_rebuild(git, &repository, target, None, Shallow::DepthAtRemote(depth))?
                }
                None => return Ok(found != Ancestry::Unknown),
            }
        }
        Ok(false)
    }

    /// Fetches the accepted commit if it is missing, as in a new mirror after a force-push: the commit that clusters
    /// run must stay readable. If the server no longer has it or does not serve commits by id, a later read reports
    /// that.
    fn fetch_accepted(&self, git: &Path, accepted: ObjectId) -> Result<(), FetchError> {
        let repository = self.open(git)?;
        if !repository.has_object(accepted) {
            let target = Target { spec: accepted.to_string(), id: accepted };
            let shallow = match self.remote.location {
                Location::Local(_) => Shallow::NoChange,
                Location::Http { .. } | Location::Ssh { .. } => Shallow::DepthAtRemote(NonZeroU32::MIN),
            };
            let _ = self.remote.receive(&repository, &target, ACCEPTED, shallow);
        }
        Ok(())
    }

    /// Opens a mirror for fetching.
    fn open(&self, git: &Path) -> Result<gix::Repository, FetchError> {
        let options = trusted().open_path_as_is(true).config_overrides(self.remote.settings());
        gix::open_opts(git, options).map_err(|error| unusable(git, explain(&error)))
    }

    /// For a mirror that has no accepted head to keep.
    pub(crate) fn discard_if_large(&self, git: &Path, limits: &Limits) -> Result<(), FetchError> {
        let (packs, bytes) = size(git);
        if packs > limits.mirror_packs_max || bytes > limits.mirror_bytes_max { remove(git) } else { Ok(()) }
    }

    pub(crate) fn open_or_create(&self, git: &Path) -> Result<gix::Repository, FetchError> {
        let io_error = |error: io::Error| unusable(git, error);
        if git.exists() {
            remove_leftovers(git).map_err(io_error)?;
            return self.open(git);
        }
        fs::create_dir_all(git).map_err(io_error)?;
        let options = gix::open::Options::isolated();
        gix::ThreadSafeRepository::init_opts(git, gix::create::Kind::Bare, gix::create::Options::default(), options)
            .map_err(|error| unusable(git, explain(&error)))?;
        self.open(git)
    }
}

/// Verifies the signature of the fetched commit or tag.
fn verify(git: &Path, target: &Target, keys: &Keys) -> Result<(), FetchError> {
    let repository = open_at(git).map_err(|error| unusable(git, explain(&error)))?;
    let id = head_object(&repository).ok_or_else(|| unusable(git, "its head points to no object"))?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
    verify::verify_head(&repository, id, &target.spec, keys, i64::try_from(now).unwrap_or(i64::MAX))
}

/// Records that the ancestry search for this head exceeded the limits.
pub(crate) fn mark_ancestry_unknown(source: &Source, commit: &str) {
    // If the write fails, the search is merely repeated.
    let _ = fs::write(source.dir.join(UNKNOWN), pair(source, commit));
}

/// Whether [`mark_ancestry_unknown`] recorded this head recently.
fn is_ancestry_unknown(source: &Source, commit: &str) -> bool {
    let path = source.dir.join(UNKNOWN);
    let age = fs::metadata(&path).and_then(|found| found.modified()).map(|at| at.elapsed().unwrap_or_default());
    age.is_ok_and(|age| age.as_secs() < limits::HISTORY_RETRY_SECS)
        && fs::read_to_string(&path).is_ok_and(|recorded| recorded == pair(source, commit))
}

fn pair(source: &Source, commit: &str) -> String {
    format!("{} {commit}", source.accepted.as_deref().unwrap_or_default())
}

/// Cleans up after an interrupted replacement and returns the mirror's path. The old mirror is restored if the new one
/// was not moved into place.
fn recover_replacement(dir: &Path) -> Result<PathBuf, FetchError> {
    let (git, old) = (dir.join(NAME), dir.join(OLD));
    if !git.exists() && old.exists() {
        fs::rename(&old, &git).map_err(|error| unusable(&git, error))?;
    }
    remove(&old)?;
    remove(&dir.join(FRESH))?;
    Ok(git)
}

pub(crate) fn remove(path: &Path) -> Result<(), FetchError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unusable(path, error)),
        _ => Ok(()),
    }
}

/// Returns the number of packs and the total size of the pack directory.
fn size(git: &Path) -> (usize, u64) {
    let files = files(&git.join("objects/pack")).unwrap_or_default();
    let packs = files.iter().filter(|path| path.extension().is_some_and(|e| e == "pack")).count();
    let bytes = files.iter().filter_map(|path| fs::metadata(path).ok()).map(|found| found.len()).sum();
    (packs, bytes)
}

/// Total size of the packs in a source's directory, including incomplete ones.
pub(crate) fn bytes(dir: &Path) -> u64 {
    [NAME, FRESH].iter().map(|name| size(&dir.join(name)).1).sum()
}

/// Removes the leftovers of an aborted fetch.
pub(crate) fn clear(dir: &Path) {
    let _ = remove_leftovers(&dir.join(NAME));
    let _ = remove(&dir.join(FRESH));
}

/// Removes what a killed child left behind: lock files, which would block later fetches, incomplete packs and `.keep`
/// files.
fn remove_leftovers(mirror: &Path) -> io::Result<()> {
    for dir in [mirror.to_owned(), mirror.join("refs/drover"), mirror.join("objects/pack")] {
        for path in files(&dir)? {
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            let is_leftover = name.ends_with(".lock")
                || name.ends_with(".keep")
                || name.starts_with(".tmp")
                || name.starts_with("tmp_");
            if is_leftover && path.is_file() {
                fs::remove_file(&path)?;
            }
        }
    }
    Ok(())
}

fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn unusable(dir: &Path, reason: impl ToString) -> FetchError {
    FetchError::Mirror { dir: dir.to_owned(), reason: reason.to_string() }
}
