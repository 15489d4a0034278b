//! Reads the memory limit of this process's container or systemd unit, under cgroup v1 or v2.

use std::fs;
use std::path::Path;

/// cgroup v1 reports no limit as a number near `i64::MAX`.
const UNLIMITED_BYTES_MIN: u64 = 1 << 62;

/// `None` if there is no limit, or it cannot be read.
pub(crate) fn memory_limit_bytes() -> Option<u64> {
    memory_limit_in(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// The lowest limit of the cgroup and its ancestors. Without a cgroup namespace, a container has its own cgroup mounted
/// as the root, so the folders below that are missing.
fn memory_limit_in(mount: &Path, memberships: &str) -> Option<u64> {
    let path_of = |controller: &str| {
        memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then(|| Path::new(path.trim_start_matches('/')))
        })
    };
    // A hybrid host has both versions, with the memory controller in v1.
    let (root, path, file) = match path_of("memory") {
        Some(path) => (mount.join("memory"), path, "memory.limit_in_bytes"),
        None => (mount.to_owned(), path_of("")?, "memory.max"),
    };
    let limit = |cgroup: &Path| fs::read_to_string(root.join(cgroup).join(file)).ok()?.trim().parse().ok();
    path.ancestors().filter_map(limit).filter(|bytes| *bytes < UNLIMITED_BYTES_MIN).min()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        memory_limit_in(mount.path(), memberships)
    }

    #[test]
    fn reads_version_2() {
        assert_eq!(limit("0::/\n", &[("memory.max", "2048")]), Some(2048));
        assert_eq!(limit("0::/\n", &[("memory.max", "max")]), None);
        let files = [("a/memory.max", "100"), ("a/b/memory.max", "max"), ("a/b/c/memory.max", "300")];
        assert_eq!(limit("0::/a/b/c\n", &files), Some(100));
    }

    #[test]
    fn reads_version_1_also_on_a_hybrid_host() {
        let (memberships, file) = ("5:cpu,cpuacct:/x\n4:memory:/pods/hub\n0::/\n", "memory/memory.limit_in_bytes");
        assert_eq!(limit(memberships, &[(file, "2048"), ("memory.max", "1")]), Some(2048));
        let unlimited = (file, "9223372036854771712");
        assert_eq!(limit(memberships, &[unlimited]), None);
        assert_eq!(limit(memberships, &[unlimited, ("memory/pods/hub/memory.limit_in_bytes", "512")]), Some(512));
    }

    #[test]
    fn missing_files_mean_no_limit() {
        assert_eq!(limit("0::/a\n", &[]), None);
        assert_eq!(limit("", &[("memory.max", "1")]), None);
    }
}
