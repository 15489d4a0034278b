//! Manages the scratch folder that contains the work directories: either a configured one or a temporary one.
//!
//! A killed process leaves its temporary folder behind, and that may contain Helm values. The folder is therefore
//! private to the user, and the next process removes any that no process has locked.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use super::{WORK_PREFIX, work_dir};

/// A tmpfs on every common Linux system and in every container.
const MEMORY_FOLDER: &str = "/dev/shm";
const PREFIX: &str = "drover-render-";
/// The file that a process keeps locked in its temporary folder.
const LOCK_FILE: &str = "held";
/// A younger folder may belong to a process that has not locked it yet.
const AGE_MIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Scratch {
    pub(super) folder: PathBuf,
    /// Keeps a temporary folder and its lock alive.
    _temporary: Option<(TempDir, File)>,
}

impl Scratch {
    /// Prepares the folder, removing the leftovers of earlier processes.
    pub(super) fn new(configured: Option<&Path>) -> Result<Self, String> {
        let parent = std::env::temp_dir();
        let created = match configured {
            Some(folder) => Self::configured(folder),
            None => Self::temporary(&parent),
        };
        created.map_err(|error| {
            format!("cannot use scratch folder {} for rendering: {error}", configured.unwrap_or(&parent).display())
        })
    }

    /// A temporary folder whose content never reaches a disk, except through swap.
    pub(super) fn in_memory() -> Result<Self, String> {
        let folder = Path::new(MEMORY_FOLDER);
        let created =
            if is_tmpfs(folder) { Self::temporary(folder) } else { Err(io::Error::other("it is not a tmpfs")) };
        created.map_err(|error| {
            format!("cannot keep decrypted values in {MEMORY_FOLDER}: {error}; mount a writable tmpfs there")
        })
    }

    fn configured(folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        work_dir::remove_leftovers(folder, WORK_PREFIX)?;
        // Programs need absolute paths without symbolic links.
        Ok(Self { folder: folder.canonicalize()?, _temporary: None })
    }

    fn temporary(parent: &Path) -> io::Result<Self> {
        sweep(parent);
        let mut builder = tempfile::Builder::new();
        let created = builder.prefix(PREFIX).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
        let lock = File::create_new(created.path().join(LOCK_FILE))?;
        lock.try_lock()?;
        Ok(Self { folder: created.path().canonicalize()?, _temporary: Some((created, lock)) })
    }
}

#[cfg(target_os = "linux")]
fn is_tmpfs(folder: &Path) -> bool {
    // The types differ between architectures.
    rustix::fs::statfs(folder).is_ok_and(|found| i128::from(found.f_type) == i128::from(libc::TMPFS_MAGIC))
}

/// Only the hub decrypts, and it needs Linux.
#[cfg(not(target_os = "linux"))]
fn is_tmpfs(_folder: &Path) -> bool {
    false
}

/// Removes this user's unlocked temporary folders. Errors are ignored.
fn sweep(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    let own = rustix::process::geteuid().as_raw();
    for entry in entries.flatten() {
        let is_ours = entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.metadata().is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == own && is_old(&metadata));
        if is_ours && !is_locked(&entry.path()) {
            // Another process may be removing it too.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn is_old(metadata: &fs::Metadata) -> bool {
    metadata.modified().is_ok_and(|time| time.elapsed().is_ok_and(|age| age > AGE_MIN))
}

fn is_locked(folder: &Path) -> bool {
    match File::open(folder.join(LOCK_FILE)) {
        Ok(file) => file.try_lock().is_err(),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn age(folder: &Path) {
        File::open(folder).unwrap().set_modified(SystemTime::now() - 2 * AGE_MIN).unwrap();
    }

    #[test]
    fn removes_only_abandoned_folders() {
        let parent = tempfile::tempdir().unwrap();
        let abandoned = parent.path().join(format!("{PREFIX}left"));
        let fresh = parent.path().join(format!("{PREFIX}fresh"));
        for folder in [&abandoned, &fresh] {
            fs::create_dir_all(folder.join("work-1/in")).unwrap();
        }
        fs::write(abandoned.join(LOCK_FILE), "").unwrap();
        age(&abandoned);
        let used = Scratch::temporary(parent.path()).unwrap();
        age(&used.folder);
        let other = Scratch::temporary(parent.path()).unwrap();
        assert!(!abandoned.exists() && fresh.exists() && used.folder.exists() && other.folder.exists());
        assert_eq!(fs::metadata(&other.folder).unwrap().mode() & 0o777, 0o700, "the folder must be private");
    }
}
