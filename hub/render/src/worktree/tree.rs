//! Reads a working tree into a snapshot: first all paths, then the content of the requested files.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use hub_desired::source::inventory::Inventory;
use hub_desired::source::tree::{File, GIT_MODULES, Mode, Snapshot, Submodules, path_of};

use crate::limits;

#[derive(Debug, thiserror::Error)]
pub enum TreeError {
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("{}: not a folder; pass the folder that the source reads", .0.display())]
    NotAFolder(PathBuf),
    #[error("{}: the folder has more than {max} files", .0.display(), max = limits::TREE_PATHS_MAX)]
    TooMany(PathBuf),
}

/// Lists the paths below a folder, without content. Each path serves as its file's id, which is enough within one
/// snapshot.
pub fn paths(root: &Path) -> Result<Snapshot, TreeError> {
    if !root.is_dir() {
        return Err(TreeError::NotAFolder(root.into()));
    }
    let mut snapshot = Snapshot::default();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let path = root.join(&folder);
        let failed = |error| TreeError::Io { path: path.clone(), error };
        for entry in fs::read_dir(&path).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name();
            if name == ".git" {
                continue;
            }
            let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
            let (below, is_valid_name) = path_of(&prefix, name.as_encoded_bytes());
            let kind = entry.file_type().map_err(failed)?;
            let mode = if !is_valid_name {
                Mode::InvalidName
            } else if kind.is_symlink() {
                Mode::Symlink
            } else if kind.is_dir() && entry.path().join(".git").exists() {
                Mode::Submodule
            } else if kind.is_dir() {
                folders.push(below);
                continue;
            } else if kind.is_file() {
                // Like Git, look only at the owner's bit.
                let is_executable = entry.metadata().map_err(failed)?.permissions().mode() & 0o100 != 0;
                if is_executable { Mode::Executable } else { Mode::Regular }
            } else {
                continue;
            };
            snapshot.files.insert(below.clone(), File { id: below, mode, bytes: None });
            if snapshot.files.len() > limits::TREE_PATHS_MAX {
                return Err(TreeError::TooMany(root.into()));
            }
        }
    }
    let submodules = modules(root);
    // A clone without `--recurse-submodules` has an empty folder for each.
    for path in submodules.lines.keys().filter(|path| path.split('/').all(|part| !matches!(part, "" | "." | ".."))) {
        if fs::read_dir(root.join(path)).is_ok_and(|mut entries| entries.next().is_none()) {
            snapshot.files.entry(path.clone()).or_insert(File { id: path.clone(), mode: Mode::Submodule, bytes: None });
        }
    }
    if snapshot.files.values().any(|file| file.mode == Mode::Submodule) {
        snapshot.submodules = submodules;
    }
    Ok(snapshot)
}

/// Reads `.gitmodules` of the repository that contains `root`. An unreadable file counts as empty.
fn modules(root: &Path) -> Submodules {
    let Ok(root) = root.canonicalize() else { return Submodules::default() };
    let Some(repository) = root.ancestors().find(|above| above.join(".git").exists()) else {
        return Submodules::default();
    };
    let folder = root.strip_prefix(repository).unwrap_or(Path::new("")).to_string_lossy();
    let file = repository.join(GIT_MODULES);
    let is_small = fs::metadata(&file).is_ok_and(|found| found.len() <= limits::FILE_BYTES_MAX as u64);
    let bytes = if is_small { fs::read(&file).unwrap_or_default() } else { Vec::new() };
    Submodules::read(&bytes, &folder)
}

/// Looks at each file that may be a manifest or a declaration. One that cannot be read is neither.
pub(super) fn inspect(root: &Path, snapshot: &Snapshot) -> Inventory {
    let mut inventory = Inventory::default();
    for path in inventory.outdated(snapshot, None) {
        let full_path = root.join(&path);
        if fs::metadata(&full_path).is_ok_and(|found| found.len() <= limits::FILE_BYTES_MAX as u64) {
            inventory.inspect(&path, &fs::read(full_path).unwrap_or_default());
        }
    }
    inventory
}

/// Reads the content of `paths`. As in the hub, files over the size limit get none, and a link gets the path that it names.
pub fn read(root: &Path, snapshot: &mut Snapshot, paths: BTreeSet<String>) -> Result<(), TreeError> {
    for path in &paths {
        let Some(file) = snapshot.files.get_mut(path).filter(|file| file.mode.is_file() || file.mode == Mode::Symlink)
        else {
            continue;
        };
        let full_path = root.join(path);
        let failed = |error| TreeError::Io { path: full_path.clone(), error };
        if file.mode == Mode::Symlink {
            file.bytes = Some(fs::read_link(&full_path).map_err(failed)?.as_os_str().as_encoded_bytes().into());
            continue;
        }
        let length = fs::metadata(&full_path).map_err(failed)?.len();
        if usize::try_from(length).is_ok_and(|length| length <= limits::FILE_BYTES_MAX) {
            file.bytes = Some(fs::read(&full_path).map_err(failed)?.into());
        }
    }
    snapshot.requested.extend(paths);
    Ok(())
}
