//! Checks every prerequisite of a tier of tests, and reports all missing ones together.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

use crate::{Program, Tier, pins, process, sys, tools};

/// kube-apiserver alone keeps some hundred connections to etcd and its watchers.
const DESCRIPTORS_MIN: u64 = 4096;
/// Rust programs keep the soft limit. Go programs raise their own.
const DESCRIPTORS_SOFT_MIN: u64 = 1024;

const GIB: u64 = 1 << 30;
/// Work directories: etcd reserves 64 MB for each cluster, and audit logs grow.
const WORK_DISK_BYTES: u64 = 2 * GIB;
/// The built programs.
const TOOLS_DISK_BYTES: u64 = GIB;
/// The sources that a build downloads.
const MODULES_DISK_BYTES: u64 = 2 * GIB;
/// What the Go compiler caches.
const COMPILED_DISK_BYTES: u64 = 5 * GIB;

/// One prerequisite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub name: &'static str,
    /// The version or amount found, or the problem and its remedy.
    pub found: Result<String, String>,
}

#[must_use]
pub fn check(tier: Tier) -> Vec<Check> {
    let missing = missing_tools(tier);
    let mut checks = vec![
        Check { name: "cargo", found: first_line("cargo", &["--version"], "install Rust with rustup") },
        Check { name: "cc", found: first_line("cc", &["--version"], "install a C compiler (Debian: apt install gcc)") },
        Check { name: "git", found: first_line("git", &["--version"], "install Git (Debian: apt install git)") },
        Check { name: "test tools", found: installable(&missing) },
    ];
    if tier == Tier::System || missing.iter().copied().any(is_built_with_go) {
        checks.push(Check { name: "go", found: go() });
    }
    if tier == Tier::System {
        checks.push(Check { name: "file descriptors", found: descriptors() });
        checks.push(Check { name: "free disk", found: disk(&missing) });
    }
    checks
}

/// Fails with one error that lists every missing prerequisite.
pub fn require(tier: Tier) -> Result<()> {
    let missing: Vec<String> =
        check(tier).into_iter().filter_map(|check| Some(format!("  {}: {}", check.name, check.found.err()?))).collect();
    if missing.is_empty() {
        return Ok(());
    }
    bail!("this machine lacks prerequisites for the tests:\n{}", missing.join("\n"))
}

/// Runs a program and returns its first line of output.
fn first_line(program: &str, args: &[&str], remedy: &str) -> Result<String, String> {
    let mut command = Command::new(program);
    command.args(args).env("GOTOOLCHAIN", "local");
    match process::output(command) {
        Ok(output) if output.status.success() => {
            Ok(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
        }
        Ok(output) => Err(format!("`{program} {}` fails ({}); {remedy}", args.join(" "), output.status)),
        Err(error) => Err(format!("{error:#}; {remedy}")),
    }
}

fn missing_tools(tier: Tier) -> Vec<Program> {
    let all = tier.programs().into_iter();
    all.filter(|program| !matches!(tools::installed(*program), Ok(Some(_)))).collect()
}

fn is_built_with_go(program: Program) -> bool {
    tools::source_to_install(program).is_ok_and(|source| source.installer() == Some("go"))
}

fn installable(missing: &[Program]) -> Result<String, String> {
    let errors = missing.iter().filter_map(|program| tools::source_to_install(*program).err());
    let errors: Vec<String> = errors.map(|error| error.to_string()).collect();
    if errors.is_empty() { Ok(format!("{} still to install", missing.len())) } else { Err(errors.join("; ")) }
}

fn go() -> Result<String, String> {
    let (major, minor) = pins::go_version().ok_or("no go.mod of tests/tools names a Go version; add its `go` line")?;
    let remedy = format!("install Go {major}.{minor} or newer from https://go.dev/dl and put it into PATH");
    let version = first_line("go", &["env", "GOVERSION"], &remedy)?;
    match pins::parse_go_version(version.trim_start_matches("go")) {
        Some(found) if found >= (major, minor) => Ok(version),
        _ => Err(format!("{version} is too old; {remedy}")),
    }
}

fn descriptors() -> Result<String, String> {
    let (soft, hard) = sys::descriptor_limits().map_err(|error| format!("cannot be read: {error}"))?;
    if hard < DESCRIPTORS_MIN || soft < DESCRIPTORS_SOFT_MIN {
        return Err(format!(
            "limits are {soft} (soft) and {hard} (hard), needed are {DESCRIPTORS_SOFT_MIN} and {DESCRIPTORS_MIN}; \
             raise them with `ulimit -n` or in /etc/security/limits.conf"
        ));
    }
    Ok(format!("{soft} (soft), {hard} (hard)"))
}

/// Adds up the space needed on each file system, because the caches often share one.
fn disk(missing: &[Program]) -> Result<String, String> {
    let mut needs = vec![(env::temp_dir(), WORK_DISK_BYTES)];
    if !missing.is_empty() {
        needs.push((tools::cache_dir().map_err(|error| format!("{error:#}"))?, TOOLS_DISK_BYTES));
        // A missing Go is reported by its own check.
        for (name, bytes) in [("GOMODCACHE", MODULES_DISK_BYTES), ("GOCACHE", COMPILED_DISK_BYTES)] {
            needs.extend(first_line("go", &["env", name], "").ok().map(|path| (PathBuf::from(path), bytes)));
        }
    }
    let mut file_systems: BTreeMap<u64, (PathBuf, u64)> = BTreeMap::new();
    for (path, bytes) in needs {
        let (path, device) = existing(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        file_systems.entry(device).or_insert((path, 0)).1 += bytes;
    }
    let (mut fine, mut short) = (Vec::new(), Vec::new());
    for (path, needed) in file_systems.into_values() {
        let free = sys::free_disk_bytes(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let list = if free < needed { &mut short } else { &mut fine };
        list.push(format!("{} GiB free of {} GiB needed at {}", free / GIB, needed / GIB, path.display()));
    }
    if short.is_empty() {
        return Ok(fine.join(", "));
    }
    Err(format!(
        "{}; free some space, or point TMPDIR, DROVER_TEST_CACHE, GOCACHE and GOMODCACHE elsewhere",
        short.join(", ")
    ))
}

/// Returns the nearest existing ancestor and its device id. Caches do not exist before their first use.
fn existing(path: &Path) -> io::Result<(PathBuf, u64)> {
    for folder in path.ancestors() {
        match fs::metadata(folder) {
            Ok(metadata) => return Ok((folder.to_path_buf(), metadata.dev())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}
