//! Sandboxes the fetch child with Landlock, because it parses untrusted data from Git servers.

use std::path::{Path, PathBuf};
use std::{env, fs};

use hub_desired::source::credentials::SYSTEM_CA_PATHS;
use landlock::{
    ABI, Access as _, AccessFs, PathBeneath, PathFd, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetError,
    path_beneath_rules,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::limits;
use crate::source::Location;

/// Locations of programs, libraries, certificates and host and user databases. `/run` and `/var` are excluded because
/// they hold Secrets and the hub's keys.
const SYSTEM: [&str; 11] =
    ["/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/opt", "/nix", "/etc", "/proc", "/dev"];
/// Files in `/etc` that are often symlinks. Their targets are readable too.
const LINKS: [&str; 2] = ["/etc/resolv.conf", "/etc/hosts"];
const ACCESS: ABI = ABI::V5;

/// Limits the address space, and restricts this thread and its children to writing in `dir` and `writable`. For a remote
/// source, reads are limited to `dir` and system files. Inside `private`, only `dir` is ever readable. Older kernels enforce less,
/// and the hub still runs on them.
pub(crate) fn enter(dir: &Path, writable: &[PathBuf], location: &Location, private: Option<&Path>) {
    let max = limits::FETCH_ADDRESS_BYTES_MAX;
    let hard = getrlimit(Resource::As).maximum;
    let _ = setrlimit(Resource::As, Rlimit { current: Some(hard.map_or(max, |hard| hard.min(max))), maximum: hard });
    let _ = restrict(dir, writable, location, private);
}

fn restrict(dir: &Path, writable: &[PathBuf], location: &Location, private: Option<&Path>) -> Result<(), RulesetError> {
    let mut read: Vec<PathBuf> = match location {
        // Worktrees and alternates can point to any directory.
        Location::Local(_) => vec!["/".into()],
        Location::Http { .. } | Location::Ssh { .. } => {
            let programs = env::var_os("PATH").unwrap_or_default();
            let programs = env::split_paths(&programs).filter(|path| path.is_absolute());
            SYSTEM.iter().chain(&LINKS).chain(&SYSTEM_CA_PATHS).map(PathBuf::from).chain(programs).collect()
        }
    };
    if let Some(private) = private.and_then(|private| private.canonicalize().ok()) {
        read = excluding(read, &private);
        // The repository itself may be inside the private directory.
        read.extend(match location {
            Location::Local(path) if path.canonicalize().is_ok_and(|path| path.starts_with(&private)) => {
                Some(path.clone())
            }
            _ => None,
        });
    }
    let file = env::var_os("SSL_CERT_FILE").map(PathBuf::from);
    let folders = env::var_os("SSL_CERT_DIR").map(|all| env::split_paths(&all).collect::<Vec<_>>());
    let authorities = file.into_iter().chain(folders.into_iter().flatten()).filter(|path| path.is_absolute());
    for path in authorities {
        // A folder's certificates may be links to other folders.
        let entries = fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path());
        read.extend(entries.filter(|entry| entry.is_symlink() && entry.is_file()).chain([path]));
    }
    // A work tree can contain the private directory, whose files must stay hidden.
    let writable = match private.and_then(|private| private.canonicalize().ok()) {
        Some(private) => {
            let is_inside = |path: &PathBuf| path.canonicalize().is_ok_and(|path| path.starts_with(&private));
            let (inside, outside): (Vec<_>, Vec<_>) = writable.iter().cloned().partition(is_inside);
            [inside, excluding(outside, &private)].concat()
        }
        None => writable.to_vec(),
    };
    let mut rules = Ruleset::default()
        .handle_access(AccessFs::from_all(ACCESS))?
        .create()?
        .add_rules(path_beneath_rules(read, AccessFs::from_read(ACCESS)))?
        .add_rules(path_beneath_rules(writable, AccessFs::from_all(ACCESS)))?
        .add_rules(path_beneath_rules([dir], AccessFs::from_all(ACCESS)))?;
    if let Ok(null) = PathFd::new("/dev/null") {
        rules = rules.add_rule(PathBeneath::new(null, AccessFs::from_file(ACCESS)))?;
    }
    rules.restrict_self().map(drop)
}

/// Returns `paths` without `private` and its contents. A Landlock rule covers a whole tree, so each ancestor of
/// `private` is replaced by its other entries.
fn excluding(paths: Vec<PathBuf>, private: &Path) -> Vec<PathBuf> {
    let (mut pending, mut found) = (paths, Vec::new());
    while let Some(path) = pending.pop() {
        let Ok(real) = path.canonicalize() else { continue };
        if real.starts_with(private) {
            continue;
        }
        if !private.starts_with(&real) {
            found.push(path);
            continue;
        }
        let entries = fs::read_dir(&real).into_iter().flatten().flatten();
        // A symlink's target is either outside the allowed paths or listed on its own.
        let entries = entries.filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_symlink()));
        pending.extend(entries.map(|entry| entry.path()));
    }
    found
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn excludes_only_the_private_directory() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        for folder in ["a/b/hub/keys", "a/b/c", "a/d", "e", "ahub"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        fs::write(root.join("a/file"), "x").unwrap();
        std::os::unix::fs::symlink("/", root.join("a/root")).unwrap();
        let private = root.join("a/b/hub");
        let mut found = excluding(vec![root.clone()], &private);
        found.sort();
        let expected = ["a/b/c", "a/d", "a/file", "ahub", "e"].map(|path| root.join(path));
        assert_eq!(found, expected);
        assert_eq!(excluding(vec![root.join("e"), private.join("keys"), private.clone()], &private), [root.join("e")]);
    }
}
