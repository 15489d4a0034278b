//! Runs the arm64 spoke and CLI under qemu-user, against a native hub and a real API server.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet};

const CONFIG: (&str, &str, &str) = ("configmap", "web", "default");

/// Writes a script for each program, so that the kernel needs no binfmt_misc entry.
fn emulate(folder: &Path) -> Result<()> {
    std::env::var_os("DROVER_ARM64").context("DROVER_ARM64 is not set; run `make test-arm64`")?;
    for name in ["drover", "drover-hub", "drover-spoke"] {
        // The spoke is static.
        let libraries = if name == "drover-spoke" { "" } else { "-L /usr/aarch64-linux-gnu" };
        fs::write(
            folder.join(name),
            format!("#!/bin/sh\nexec qemu-aarch64 {libraries} \"$DROVER_ARM64/{name}\" \"$@\"\n"),
        )?;
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs the programs of `make test-arm64`"]
fn the_spoke_deploys_prunes_and_corrects_drift_after_a_restart() -> Result<()> {
    let scripts = tempfile::tempdir()?;
    emulate(scripts.path())?;
    // A running hub starts copies of itself, which qemu-user does not follow.
    fleet::Fleet::with_programs(scripts.path()).context("`drover-hub init` failed; is qemu-user installed?")?;
    let mut site = Site::start(Options::bare("edge"))?;
    site.fleet.use_programs(scripts.path());
    site.join(site.cluster.kubeconfig())?;
    site.bundle("web", "  namespace: default\n")?;
    site.write("web/web.yaml", &(config_map("web", "one") + &config_map("old", "one")))?;
    site.settle("a first release")?;
    assert_eq!(site.object("configmap", "old", "default")?["data"]["key"], "one");
    site.write("web/web.yaml", &config_map("web", "two"))?;
    site.settle("a second release")?;
    site.wait_object("the pruning", ("configmap", "old", "default"), |found| found.is_none())?;

    site.kill_spoke()?;
    site.fleet.kill_hub();
    site.kubectl(&["delete", "configmap", "web", "-n", "default"])?;
    site.start_spoke()?;
    site.wait_object("the correction", CONFIG, |found| found.is_some_and(|web| web["data"]["key"] == "two"))
}
