//! Implements `--hub`: makes the benchmarks start another release's hub.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet;

use crate::{folder, show};

/// Calls `run` once for each hub program, or once with the programs next to this one if there is none.
pub(crate) fn for_each_hub(hubs: &[PathBuf], run: impl Fn() -> Result<()>) -> Result<()> {
    if hubs.is_empty() {
        return run();
    }
    for hub in hubs {
        ensure!(hub.is_file(), "--hub {}: no such file; pass the path of a drover-hub program", hub.display());
    }
    let (_temp_dir, dir) = folder()?;
    let links = dir.join("programs");
    fleet::set_programs_dir(&links)?;
    for hub in hubs {
        fs::create_dir(&links)?;
        link_programs(&hub.canonicalize()?, &links)?;
        show(&[("hub", hub.display().to_string())]);
        run().with_context(|| format!("with the hub {}", hub.display()))?;
        fs::remove_dir_all(&links)?;
    }
    Ok(())
}

/// The spoke stays this release's, like the spokes that run inside the benchmark's own processes.
fn link_programs(hub: &Path, dir: &Path) -> Result<()> {
    let own = std::env::current_exe().context("cannot find the path of this executable")?;
    let cli = Some(hub.with_file_name("drover")).filter(|cli| cli.is_file());
    symlink(hub, dir.join("drover-hub"))?;
    symlink(cli.unwrap_or_else(|| own.with_file_name("drover")), dir.join("drover"))?;
    Ok(symlink(own.with_file_name("drover-spoke"), dir.join("drover-spoke"))?)
}
