//! Injects disk errors, disk latency, clock jumps and host names into one process.
//!
//! An `LD_PRELOAD` library intercepts libc calls and reads its settings from a file that the test writes.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::run;

/// The faults to inject, in the order in which the library reads them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultConfig {
    /// The errno with which every fsync fails; 0 disables the fault.
    pub sync_errno: i32,
    /// The errno with which every file write fails; 0 disables the fault.
    pub write_errno: i32,
    /// Latency added to every fsync, in steps of 50 ms. Lowering it also ends a running wait.
    pub sync_millis: i64,
    /// Offset added to the wall clock.
    pub clock_millis: i64,
}

/// Controls the faults of one process.
#[derive(Debug)]
pub struct Faults {
    path: PathBuf,
    file: File,
}

impl Faults {
    /// Creates the settings file at `path`, with no faults enabled.
    pub fn new(path: PathBuf) -> Result<Self> {
        let file = File::options().create(true).truncate(true).write(true).open(&path);
        let faults = Self { file: file.with_context(|| format!("cannot create {}", path.display()))?, path };
        faults.set(FaultConfig::default())?;
        Ok(faults)
    }

    /// Replaces all active faults.
    pub fn set(&self, config: FaultConfig) -> Result<()> {
        let FaultConfig { sync_errno, write_errno, sync_millis, clock_millis } = config;
        let fields = [i64::from(sync_errno), i64::from(write_errno), sync_millis, clock_millis];
        let bytes: Vec<u8> = fields.iter().flat_map(|field| field.to_ne_bytes()).collect();
        Ok(self.file.write_all_at(&bytes, 0)?)
    }

    /// Environment variables that enable fault injection in a process. Needs a C compiler.
    pub fn environment(&self) -> Result<[(String, String); 2]> {
        let library = library()?.display().to_string();
        Ok([("LD_PRELOAD".into(), library), ("DROVER_TEST_FAULTS".into(), self.path.display().to_string())])
    }
}

/// Environment variables that give a process its own names under `.test`, as `NAME=IP NAME=IP`. It can resolve no other
/// name under `.test`.
pub fn hosts(entries: &str) -> Result<[(String, String); 2]> {
    Ok([("LD_PRELOAD".into(), library()?.display().to_string()), ("DROVER_TEST_HOSTS".into(), entries.into())])
}

/// Environment variables with which a process is killed after this many writes, truncations and renames of files.
pub fn kill_after(changes: usize) -> Result<[(String, String); 2]> {
    Ok([
        ("LD_PRELOAD".into(), library()?.display().to_string()),
        ("DROVER_TEST_KILL_AFTER".into(), changes.to_string()),
    ])
}

/// Builds the library once per test process.
fn library() -> Result<&'static Path> {
    static BUILT: OnceLock<Result<(tempfile::TempDir, PathBuf), String>> = OnceLock::new();
    let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    built.as_ref().map(|(_, path)| path.as_path()).map_err(|error| anyhow::anyhow!("{error}"))
}

fn build() -> Result<(tempfile::TempDir, PathBuf)> {
    let dir = tempfile::tempdir()?;
    let (source, library) = (dir.path().join("faults.c"), dir.path().join("faults.so"));
    std::fs::write(&source, include_str!("faults.c"))?;
    let mut compile = Command::new("cc");
    compile.args(["-std=c23", "-O1", "-shared", "-fPIC", "-Wall", "-Werror"]);
    compile.arg("-o").arg(&library).arg(&source).arg("-ldl");
    run(compile)?;
    ensure!(library.is_file(), "the C compiler produced no library");
    Ok((dir, library))
}
