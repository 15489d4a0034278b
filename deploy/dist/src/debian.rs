//! Builds the hub image's base layer from Debian packages. No package script runs, so it works for any architecture.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet;

use crate::archive::Archive;

const SUITE: &str = "trixie";
/// With libnss-wrapper the hub gives any uid a passwd entry, without which ssh refuses to run.
const PACKAGES: &str = "base-files,ca-certificates,coreutils,dash,git,libnss-wrapper,openssh-client";
/// Dependencies that only package scripts and Git's Perl commands use, by the start of their name.
const UNUSED_PACKAGES: &[&str] = &[
    "adduser",
    "base-passwd",
    "debconf",
    "git-man",
    "init-system-helpers",
    "libdebconf",
    "liberror-perl",
    "libgdbm",
    "libpam",
    "libperl",
    "libsemanage",
    "login.defs",
    "passwd",
    "perl",
];
const UNUSED_FOLDERS: &[&str] = &["usr/share/doc/", "usr/share/info/", "usr/share/locale/", "usr/share/man/"];
const AUTHORITIES: &str = "usr/share/ca-certificates/mozilla/";

/// The files that package scripts would create.
const GENERATED: &[(&str, &str)] = &[
    ("etc/passwd", "root:x:0:0::/root:/bin/false\ndrover:x:65532:65532::/tmp:/bin/false\n"),
    ("etc/group", "root:x:0:\ndrover:x:65532:\n"),
    ("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n"),
];

/// Fails if one of `programs` needs a newer C library than the layer has.
pub(crate) fn layer(arch: &str, programs: &[&[u8]]) -> Result<Vec<u8>> {
    let work = tempfile::tempdir().context("cannot create a temporary folder")?;
    let mut layer = Archive::default();
    let mut authorities = Vec::new();
    for package in download(arch, work.path())? {
        let control = String::from_utf8(dpkg_deb("--field", &package)?)?;
        let field = |name| control.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        let name = field("Package: ");
        if UNUSED_PACKAGES.iter().any(|unused| name.starts_with(unused)) {
            continue;
        }
        if name == "libc6" {
            let has = minor_version(field("Version: 2.").as_bytes());
            let needed = programs.iter().filter_map(|program| newest_glibc(program)).max();
            ensure!(needed <= has, "the programs need a newer glibc than Debian {SUITE} has; build on an older system");
        }
        for entry in tar::Archive::new(dpkg_deb("--fsys-tarfile", &package)?.as_slice()).entries()? {
            let mut entry = entry?;
            let path = entry.path()?.to_string_lossy().trim_start_matches("./").to_owned();
            if path.starts_with(AUTHORITIES) {
                entry.read_to_end(&mut authorities)?;
            } else if path.ends_with("/copyright") || !UNUSED_FOLDERS.iter().any(|folder| path.starts_with(folder)) {
                layer.copy(&path, &mut entry).with_context(|| format!("cannot copy {path} from {name}"))?;
            }
        }
        // Vulnerability scanners read this folder in images that have no dpkg.
        layer.file(&format!("var/lib/dpkg/status.d/{name}"), 0o644, control.as_bytes())?;
    }
    ensure!(!authorities.is_empty(), "ca-certificates has no certificates in /{AUTHORITIES}");
    layer.file("etc/ssl/certs/ca-certificates.crt", 0o644, &authorities)?;
    for (path, text) in GENERATED {
        layer.file(path, 0o644, text.as_bytes())?;
    }
    layer.finish()
}

/// Downloads the packages and their dependencies, with their signatures verified, and returns the sorted files.
fn download(arch: &str, work: &Path) -> Result<Vec<PathBuf>> {
    let root = work.join("root");
    let mut command = Command::new("mmdebstrap");
    command.args(["--mode=chrootless", "--variant=extract", "--skip=essential/unlink,cleanup,check/qemu"]);
    command.arg(format!("--architectures={arch}")).arg(format!("--include={PACKAGES}")).arg(SUITE).arg(&root);
    fleet::run(command).context("cannot download Debian packages; install mmdebstrap and debian-archive-keyring")?;
    let files = fs::read_dir(root.join("var/cache/apt/archives"))?.flatten().map(|entry| entry.path());
    let mut packages: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|end| end == "deb")).collect();
    packages.sort();
    Ok(packages)
}

fn dpkg_deb(action: &str, package: &Path) -> Result<Vec<u8>> {
    let output = Command::new("dpkg-deb").arg(action).arg(package).output().context("cannot run dpkg-deb")?;
    ensure!(output.status.success(), "dpkg-deb {}: {}", package.display(), String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

/// The highest minor version among the `GLIBC_2.N` symbol versions that a program names.
fn newest_glibc(program: &[u8]) -> Option<u32> {
    program.split(|byte| *byte == 0).filter_map(|name| minor_version(name.strip_prefix(b"GLIBC_2.")?)).max()
}

fn minor_version(text: &[u8]) -> Option<u32> {
    str::from_utf8(text.split(|byte| !byte.is_ascii_digit()).next()?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_newest_glibc_version() {
        assert_eq!(newest_glibc(b"\0GLIBC_2.2.5\0GLIBC_2.34\0GLIBC_2.9\0GCC_3.0\0"), Some(34));
        assert_eq!(newest_glibc(b"static"), None);
        assert_eq!(minor_version(b"41-12+deb13u6"), Some(41));
    }
}
