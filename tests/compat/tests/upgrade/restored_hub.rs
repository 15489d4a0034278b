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

/// A restored log starts after a snapshot, so that is what a new replica gets first.
#[test]
#[ignore = "needs builds of earlier releases"]
fn snapshots_and_directories_pass_between_releases_in_both_directions() -> Result<()> {
    let (old, new) = (baseline::programs(baseline::LEVEL_11)?, fleet::programs_dir()?);
    let mut drill = Drill::start(Fleet::with_programs(&old)?)?;
    drill.back_up("first")?;
    drill.lose_everything_and_restore("first")?;
    drill.deploy()?;

    drill.hub.fleet.use_programs(&new);
    drill.hub.join(2)?;
    drill.hub.join(3)?;
    drill.wait_for_three_voters()?;

    drill.hub.fleet.use_programs(&old);
    drill.hub.stop(1)?;
    drill.hub.leader()?;
    drill.hub.start_replica(1)?;
    ensure!(drill.hub.leader()? != 1, "the old replica leads again");
    drill.hub.join(4)?;
    drill.hub.wait_for("four replicas", |all| all.len() == 4)?;
    drill.hub.wait_converged()?;
    drill.deploy()?;

    // Until the level is raised, the old release must open the files that the new one created.
    for replica in [2, 3] {
        drill.hub.stop(replica)?;
        drill.hub.start_replica(replica)?;
        drill.hub.wait_converged()?;
    }
    drill.deploy()
}
