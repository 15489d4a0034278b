//! Finds external programs, and installs each on first use into a cache that all checkouts and tests share.
//!
//! The cache is `$DROVER_TEST_CACHE`, else `$XDG_CACHE_HOME/drover`, else `~/.cache/drover`. Its folders may be deleted
//! between runs.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail};

pub use crate::pins::Program;
use crate::pins::Source;
use crate::{Tier, install};

/// Written last, so that an interrupted installation is never used.
const COMPLETE_MARKER: &str = ".complete";

/// Names the Chromium or Chrome to use instead of the one on `PATH`.
pub(crate) const CHROMIUM_VARIABLE: &str = "DROVER_TEST_CHROMIUM";

/// The absolute path of a program, which is installed first if necessary.
///
/// # Errors
/// No installer for it is on `PATH`, or the installation fails.
pub fn program(program: Program) -> Result<PathBuf> {
    Tier::permit(program)?;
    if let Some(path) = installed(program)? {
        return Ok(path);
    }
    let name = program.file_name();
    let source = source_to_install(program)?;
    let folder = cached(&source.cache_key(program), |folder| install::install(program, source, folder))?;
    find_in(&folder, name).with_context(|| format!("{} has no {name}; check tests/tools/src/pins.rs", folder.display()))
}

/// Like [`program`], as a static Linux program for a Go architecture such as `arm64`. It is always built from the pinned
/// source, so that images for all architectures contain the same version.
///
/// # Errors
/// The program has no pinned Go module, or the build fails.
pub fn program_for(program: Program, arch: &str) -> Result<PathBuf> {
    let name = program.file_name();
    let Some(&source @ Source::Go(module, package)) = program.sources().last() else {
        bail!("{name} has no pinned Go module in tests/tools/src/pins.rs");
    };
    let env = [("GOOS", "linux"), ("GOARCH", arch), ("CGO_ENABLED", "0")];
    let folder = cached(&format!("{}-linux-{arch}", source.cache_key(program)), |folder| {
        let work = tempfile::tempdir().context("cannot create a folder to build in")?;
        install::compile_go(module, package, work.path(), &folder.join(name), &env)
    })?;
    Ok(folder.join(name))
}

/// The folder of files that a source build keeps beside a program.
///
/// # Errors
/// Those of [`program`].
pub fn data_dir(of: Program) -> Result<PathBuf> {
    Ok(program(of)?.with_file_name(install::DATA_DIR))
}

/// A `PATH` in which these programs come first.
///
/// # Errors
/// Those of [`program`].
pub fn path_with(programs: &[Program]) -> Result<OsString> {
    let mut folders: Vec<PathBuf> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    for one in programs {
        let path = program(*one)?;
        if on_path(one.file_name()).as_ref() != Some(&path) {
            folders.splice(0..0, path.parent().map(Path::to_owned));
        }
    }
    env::join_paths(folders).context("the cache of test tools has a colon in its path; set DROVER_TEST_CACHE")
}

/// The path of a program that needs no installation.
pub(crate) fn installed(program: Program) -> Result<Option<PathBuf>> {
    if let Some(path) = env::var_os(CHROMIUM_VARIABLE).filter(|path| program == Program::Chromium && !path.is_empty()) {
        return Ok(Some(path.into()));
    }
    let cache = cache_dir()?;
    Ok(program.sources().iter().find_map(|source| {
        if let Source::Path = source {
            return on_path(program.file_name());
        }
        let folder = cache.join(source.cache_key(program));
        find_in(&folder, program.file_name()).filter(|_| folder.join(COMPLETE_MARKER).exists())
    }))
}

/// The first source of a program whose installer this machine has.
pub(crate) fn source_to_install(program: Program) -> Result<Source> {
    let sources = program.sources();
    sources.iter().copied().find(|source| source.installer().and_then(on_path).is_some()).with_context(|| {
        let installers: Vec<&str> = sources.iter().filter_map(|source| source.installer()).collect();
        format!("cannot install {}: put {} on PATH", program.file_name(), installers.join(" or "))
    })
}

/// A cache folder that `fill` populates once. Concurrent callers, in any process, wait for the first.
///
/// # Errors
/// The cache is not writable, or `fill` fails.
pub fn cached(key: &str, fill: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let cache = cache_dir()?;
    fs::create_dir_all(&cache).with_context(|| format!("cannot create the cache {}", cache.display()))?;
    let lock_path = cache.join(format!("{key}.lock"));
    let lock = File::create(&lock_path).with_context(|| format!("cannot open {}", lock_path.display()))?;
    lock.lock().with_context(|| format!("cannot lock {}", lock_path.display()))?;
    let folder = cache.join(key);
    if folder.join(COMPLETE_MARKER).exists() {
        return Ok(folder);
    }
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove the incomplete {}", folder.display()))?;
    }
    let begun = Instant::now();
    progress(&format!("installing {key} into {}", cache.display()));
    fill(&folder).with_context(|| format!("cannot install {key}"))?;
    fs::write(folder.join(COMPLETE_MARKER), "").with_context(|| format!("cannot write to {}", folder.display()))?;
    progress(&format!("installed {key} in {} s", begun.elapsed().as_secs()));
    Ok(folder)
}

fn find_in(folder: &Path, name: &str) -> Option<PathBuf> {
    // conda-forge's `bin/nginx` is a wrapper with its own configuration; the server is in `sbin`.
    let folders = ["sbin", "bin", "usr/sbin", "usr/bin", "usr/lib/cni"];
    folders.iter().map(|bin| folder.join(bin).join(name)).find(|path| path.is_file())
}

#[must_use]
pub fn on_path(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os("PATH")?).map(|folder| folder.join(name)).find(|path| path.is_file())
}

/// The cache directory, with one folder per pinned program.
pub(crate) fn cache_dir() -> Result<PathBuf> {
    let from = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let dir = if let Some(dir) = from("DROVER_TEST_CACHE") {
        dir
    } else if let Some(dir) = from("XDG_CACHE_HOME") {
        dir.join("drover")
    } else if let Some(home) = from("HOME") {
        home.join(".cache/drover")
    } else {
        bail!("no place for the built test tools: set DROVER_TEST_CACHE to a folder (HOME is not set either)");
    };
    std::path::absolute(&dir).with_context(|| format!("{} is not a usable path", dir.display()))
}

/// Bypasses the capture of test output, which would show the message too late.
fn progress(text: &str) {
    let _ = writeln!(io::stderr(), "tests-tools: {text}");
}
