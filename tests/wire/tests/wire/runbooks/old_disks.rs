//! Recovering from one replica, after all were started from old snapshots of their volumes.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use tests_tools::fleet::{run, wait_for};
use tests_wire::runbook::{CLUSTERS, Runbook, commands, find};

use super::DISASTER_RECOVERY;
use super::replicas::{add_replica, deploy_without};

const RECOVER: &str = "drover-hub recover";

/// Returns a hub that has forgotten the release that its clusters run, and the number of a later one in Git.
fn start_on_old_disks() -> Result<(Runbook, usize)> {
    let mut runbook = Runbook::start()?;
    let snapshot = |runbook: &Runbook, number| runbook.hub.dir(number).with_extension("snapshot");
    (1..=3).for_each(|number| runbook.hub.kill(number));
    for number in 1..=3 {
        let mut copy = Command::new("cp");
        copy.arg("-a").arg(runbook.hub.dir(number)).arg(snapshot(&runbook, number));
        run(copy)?;
        runbook.hub.start_replica(number)?;
    }
    runbook.deploy()?;
    runbook.deploy()?;
    (1..=3).for_each(|number| runbook.hub.kill(number));
    let release = runbook.push()?;
    for number in 1..=3 {
        fs::remove_dir_all(runbook.hub.dir(number))?;
        fs::rename(snapshot(&runbook, number), runbook.hub.dir(number))?;
        runbook.hub.start_replica(number)?;
    }
    runbook.until("drover hub status", 1, RECOVER)?;
    Ok((runbook, release))
}

fn check_unchanged(runbook: &Runbook, release: usize) -> Result<()> {
    for cluster in CLUSTERS {
        assert_eq!(runbook.releases_in(cluster)?, Vec::from_iter(1..release), "{cluster}");
    }
    Ok(())
}

fn recover(runbook: &mut Runbook, release: usize) -> Result<()> {
    (1..=3).try_for_each(|number| runbook.hub.stop(number))?;
    runbook.at(2)?.follow(&commands(DISASTER_RECOVERY, "Recover from one replica")?)?;
    runbook.until("drover hub status", 0, "`drover hub resume`")?;
    runbook.hub.fleet.wait("the clusters have reported", |status| status["recovery"]["unreported_clusters"] == 0)?;
    check_unchanged(runbook, release)?;
    let resume = commands(DISASTER_RECOVERY, "Resume after a restore or recovery")?;
    runbook.follow(&[find(&resume, "hub resume --dry-run")?, find(&resume, "hub resume --reason")?])?;
    check_unchanged(runbook, release)?;
    runbook.set("BUNDLE", "web").follow(&[find(&resume, "rollout resume")?])?;
    runbook.wait_for_release(release)?;
    for number in [1, 3] {
        fs::remove_dir_all(runbook.hub.dir(number))?;
        add_replica(runbook, number)?;
    }
    runbook.wait_for_voters(3)?;
    deploy_without(runbook, 2)
}

#[test]
#[ignore = "slow end-to-end test"]
fn recover_from_old_disks() -> Result<()> {
    let (mut runbook, release) = start_on_old_disks()?;
    for view in ["drover status", "drover status --all", "drover explain a", "drover explain b web"] {
        let shown = runbook.until(&format!("{view} -o wide"), 0, RECOVER)?;
        ensure!(!shown.stdout.contains("rollout resume"), "{view}: {shown:?}");
    }
    for cluster in CLUSTERS {
        let log = || runbook.hub.fleet.spoke_log(cluster);
        wait_for("the spoke names the remedy", || Ok(log().contains(RECOVER)))?;
        ensure!(!log().contains("delete"), "{}", log());
    }
    recover(&mut runbook, release)
}

#[test]
#[ignore = "slow end-to-end test"]
fn recover_from_old_disks_without_stopping_the_replica() -> Result<()> {
    let (mut runbook, release) = start_on_old_disks()?;
    let steps = commands(DISASTER_RECOVERY, "Recover from one replica")?;
    runbook.at(2)?.expect(find(&steps, RECOVER)?, 1, "another drover-hub is using this directory")?;
    runbook.expect("drover hub status", 1, RECOVER)?;
    check_unchanged(&runbook, release)?;
    recover(&mut runbook, release)
}
