//! The work directory of one rendering, with a read-only input folder and a writable home.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Component, Path, PathBuf};

use tempfile::TempDir;

use super::scratch::Scratch;

/// A private folder that is removed on drop.
#[derive(Debug)]
pub(crate) struct WorkDir {
    input: PathBuf,
    home: PathBuf,
    folder: TempDir,
    /// A parent folder that is removed after this one.
    _parent: Option<Scratch>,
}

impl WorkDir {
    pub(super) fn new(parent: &Path, prefix: &str) -> io::Result<Self> {
        let folder = TempDir::with_prefix_in(prefix, parent)?;
        let (input, home) = (folder.path().join("in"), folder.path().join("home"));
        fs::create_dir(&input)?;
        fs::create_dir(&home)?;
        Ok(Self { input, home, folder, _parent: None })
    }

    pub(super) fn keeping(self, parent: Scratch) -> Self {
        Self { _parent: Some(parent), ..self }
    }

    pub(crate) fn input(&self) -> &Path {
        &self.input
    }

    pub(super) fn home(&self) -> &Path {
        &self.home
    }

    /// Writes an input file. The path must be relative and stay inside the input folder.
    pub(crate) fn write_input(&self, path: &str, bytes: &[u8]) -> io::Result<()> {
        let is_inside = Path::new(path).components().all(|part| matches!(part, Component::Normal(_)));
        if !is_inside || path.is_empty() {
            return Err(io::Error::other("the path is outside the work directory"));
        }
        let target = self.input.join(path);
        if let Some(parent) = target.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(target, bytes)
    }

    /// Writes a file with mode 0600 to the program's home, and returns its path.
    pub(super) fn write_private(&self, path: &str, bytes: &[u8]) -> io::Result<PathBuf> {
        let target = self.home.join(path);
        if let Some(parent) = target.parent() {
            fs::create_dir_all(parent)?;
        }
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&target)?;
        file.write_all(bytes)?;
        Ok(target)
    }

    /// Removes the work directory's path from a program's message, leaving paths relative to the source.
    pub(crate) fn strip(&self, text: &str) -> String {
        let input = self.input.to_string_lossy();
        let text = text.replace(&format!("{input}/"), "").replace(&*input, ".");
        text.replace(&*self.folder.path().to_string_lossy(), "")
    }
}

/// Removes the work directories of an earlier process.
pub(super) fn remove_leftovers(parent: &Path, prefix: &str) -> io::Result<()> {
    for entry in fs::read_dir(parent)?.flatten() {
        if entry.file_name().to_string_lossy().starts_with(prefix) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn rejects_paths_outside_the_folder() {
        let parent = tempfile::tempdir().unwrap();
        let work = WorkDir::new(parent.path(), "work-").unwrap();
        work.write_input("a/b.yaml", b"x").unwrap();
        assert_eq!(fs::read(work.input().join("a/b.yaml")).unwrap(), b"x");
        for path in ["../x", "/x", "a/../../x", ""] {
            assert!(work.write_input(path, b"x").is_err(), "{path}");
        }
        drop(work);
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    }

    #[test]
    fn removes_leftover_work_directories() {
        let parent = tempfile::tempdir().unwrap();
        fs::create_dir_all(parent.path().join("work-1/in")).unwrap();
        fs::create_dir(parent.path().join("other")).unwrap();
        remove_leftovers(parent.path(), "work-").unwrap();
        assert!(parent.path().join("other").exists() && !parent.path().join("work-1").exists());
    }
}
