//! Hubs that an earlier release restored from a backup.

use anyhow::{Context as _, Result, ensure};
use tests_compat::baseline;
use tests_tools::fleet::{self, Fleet};
use tests_wire::drill::Drill;

/// 0.2.0 left it without backups and voters.
#[test]
#[ignore = "needs builds of earlier releases"]
fn upgrade_repairs_it() -> Result<()> {
    let mut drill = Drill::start(Fleet::with_programs(&baseline::programs(baseline::LEVEL_9)?)?)?;
    drill.back_up("first")?;
    drill.deploy()?;
    drill.lose_everything_and_restore("first")?;
    (0..3).try_for_each(|_| drill.deploy())?;
    let error = drill.back_up("second").err().context("0.2.0 took a backup")?.to_string();
    ensure!(error.contains("still fetching"), "{error}");
    drill.hub.join(2)?;
    drill.hub.join(3)?;

    drill.hub.fleet.use_programs(&fleet::programs_dir()?);
    for replica in [3, 2, 1] {
        drill.hub.kill(replica);
        drill.hub.start_replica(replica)?;
    }
    drill.wait_for_three_voters()?;
    drill.back_up("third")?;
    drill.hub.kill(drill.hub.leader()?);
    drill.deploy()
}

/// A restored log starts after a snapshot, so a new replica gets the old state first, and converts it by itself.
#[test]
#[ignore = "needs builds of earlier releases"]
fn new_replicas_start_from_a_snapshot_of_444127f0() -> Result<()> {
    let mut drill = Drill::start(Fleet::with_programs(&baseline::programs(baseline::LEVEL_12)?)?)?;
    drill.back_up("first")?;
    drill.lose_everything_and_restore("first")?;
    drill.deploy()?;

    drill.hub.kill(1);
    drill.hub.fleet.use_programs(&fleet::programs_dir()?);
    drill.hub.start_replica(1)?;
    drill.hub.leader()?;
    drill.hub.join(2)?;
    drill.hub.join(3)?;
    drill.wait_for_three_voters()?;
    drill.hub.wait_converged()?;
    drill.hub.kill(1);
    drill.deploy()
}
